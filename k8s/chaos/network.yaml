# Partitions one pod from its peers but not from clients. It must reject reads and writes that lack a quorum.
apiVersion: chaos-mesh.org/v1alpha1
kind: NetworkChaos
metadata:
  name: dht-partition
  namespace: dht
spec:
  action: partition
  direction: both
  mode: one
  duration: 1m
  selector:
    namespaces:
      - dht
    labelSelectors:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node
  target:
    mode: all
    selector:
      namespaces:
        - dht
      labelSelectors:
        app.kubernetes.io/name: dht
        app.kubernetes.io/instance: dht
        app.kubernetes.io/component: node
---
# Adds latency and jitter between all pods.
apiVersion: chaos-mesh.org/v1alpha1
kind: NetworkChaos
metadata:
  name: dht-delay
  namespace: dht
spec:
  action: delay
  direction: to
  mode: all
  duration: 2m
  delay:
    latency: 50ms
    jitter: 20ms
    correlation: "25"
  selector:
    namespaces:
      - dht
    labelSelectors:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node
  target:
    mode: all
    selector:
      namespaces:
        - dht
      labelSelectors:
        app.kubernetes.io/name: dht
        app.kubernetes.io/instance: dht
        app.kubernetes.io/component: node

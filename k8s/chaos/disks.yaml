# Delays half of the I/O on one volume by 300 ms. Reads should prefer other replicas, and the node should stay alive.
apiVersion: chaos-mesh.org/v1alpha1
kind: IOChaos
metadata:
  name: dht-disk-slow
  namespace: dht
spec:
  action: latency
  mode: one
  containerNames:
    - dht
  volumePath: /var/lib/dht
  path: /var/lib/dht/**/*
  delay: 300ms
  percent: 50
  duration: 2m
  selector:
    namespaces:
      - dht
    labelSelectors:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node
---
# Fails writes on one volume with ENOSPC. The node should become read-only and then recover automatically.
apiVersion: chaos-mesh.org/v1alpha1
kind: IOChaos
metadata:
  name: dht-disk-full
  namespace: dht
spec:
  action: fault
  mode: one
  containerNames:
    - dht
  volumePath: /var/lib/dht
  path: /var/lib/dht/**/*
  methods:
    - WRITE
  errno: 28
  percent: 100
  duration: 1m
  selector:
    namespaces:
      - dht
    labelSelectors:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node
---
# Corrupts 1% of the reads on one volume. Checksums should detect this, and other replicas should serve the data.
apiVersion: chaos-mesh.org/v1alpha1
kind: IOChaos
metadata:
  name: dht-disk-rotten
  namespace: dht
spec:
  action: mistake
  mode: one
  containerNames:
    - dht
  volumePath: /var/lib/dht
  path: /var/lib/dht/**/*
  methods:
    - READ
  mistake:
    filling: random
    maxOccurrences: 1
    maxLength: 8
  percent: 1
  duration: 1m
  selector:
    namespaces:
      - dht
    labelSelectors:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node

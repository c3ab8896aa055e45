# Force-deletes one pod. The StatefulSet recreates it with the same name and volume.
apiVersion: chaos-mesh.org/v1alpha1
kind: PodChaos
metadata:
  name: dht-pod-kill
  namespace: dht
spec:
  action: pod-kill
  gracePeriod: 0
  mode: one
  selector:
    namespaces:
      - dht
    labelSelectors:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node
---
# Sends SIGKILL to one container. The pod keeps its address and volume.
apiVersion: chaos-mesh.org/v1alpha1
kind: PodChaos
metadata:
  name: dht-container-kill
  namespace: dht
spec:
  action: container-kill
  mode: one
  containerNames:
    - dht
  selector:
    namespaces:
      - dht
    labelSelectors:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node
---
# Makes one pod unavailable for two minutes. This is below membership.outAfterSeconds, so no data is re-replicated.
apiVersion: chaos-mesh.org/v1alpha1
kind: PodChaos
metadata:
  name: dht-pod-failure
  namespace: dht
spec:
  action: pod-failure
  mode: one
  duration: 2m
  selector:
    namespaces:
      - dht
    labelSelectors:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node

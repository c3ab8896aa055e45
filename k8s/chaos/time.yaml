# Sets one node's wall clock back an hour. Timeouts use a monotonic clock and versions a hybrid logical clock, so
# neither should be affected.
apiVersion: chaos-mesh.org/v1alpha1
kind: TimeChaos
metadata:
  name: dht-clock-back
  namespace: dht
spec:
  mode: one
  containerNames:
    - dht
  timeOffset: -1h
  clockIds:
    - CLOCK_REALTIME
  duration: 2m
  selector:
    namespaces:
      - dht
    labelSelectors:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node

# For staging clusters: kills one container every ten minutes until this Schedule is deleted.
apiVersion: chaos-mesh.org/v1alpha1
kind: Schedule
metadata:
  name: dht-kill-often
  namespace: dht
spec:
  schedule: "*/10 * * * *"
  concurrencyPolicy: Forbid
  historyLimit: 3
  startingDeadlineSeconds: 60
  type: PodChaos
  podChaos:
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

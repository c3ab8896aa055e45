# Runs the experiments in sequence, with recovery time between them. Takes about twelve minutes.
apiVersion: chaos-mesh.org/v1alpha1
kind: Workflow
metadata:
  name: dht-tour
  namespace: dht
spec:
  entry: tour
  templates:
    - name: tour
      templateType: Serial
      deadline: 15m
      children:
        - kill
        - recover
        - partition
        - recover
        - disk-slow
        - recover
        - clock-back
    - name: recover
      templateType: Suspend
      deadline: 90s
    - name: kill
      templateType: PodChaos
      deadline: 30s
      podChaos:
        action: pod-kill
        gracePeriod: 0
        mode: one
        selector: &ring
          namespaces:
            - dht
          labelSelectors:
            app.kubernetes.io/name: dht
            app.kubernetes.io/instance: dht
            app.kubernetes.io/component: node
    - name: partition
      templateType: NetworkChaos
      deadline: 60s
      networkChaos:
        action: partition
        direction: both
        mode: one
        selector: *ring
        target:
          mode: all
          selector: *ring
    - name: disk-slow
      templateType: IOChaos
      deadline: 2m
      ioChaos:
        action: latency
        mode: one
        containerNames:
          - dht
        volumePath: /var/lib/dht
        path: /var/lib/dht/**/*
        delay: 300ms
        percent: 50
        selector: *ring
    - name: clock-back
      templateType: TimeChaos
      deadline: 2m
      timeChaos:
        mode: one
        containerNames:
          - dht
        timeOffset: -1h
        clockIds:
          - CLOCK_REALTIME
        selector: *ring

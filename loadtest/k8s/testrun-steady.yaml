# Runs the `steady` scenario from a pod. To run another scenario, change script.localFile.
# Parallelism above 1 multiplies the load, and each runner evaluates the thresholds independently.
apiVersion: k6.io/v1alpha1
kind: TestRun
metadata:
  name: dht-steady
spec:
  parallelism: 1
  script:
    localFile: /loadtest/scenarios/steady.ts
  arguments: --no-usage-report
  cleanup: post
  runner:
    image: grafana/k6:2.2.0
    automountServiceAccountToken: "false"
    env:
      - name: BASE_URL
        value: http://dht
      - name: ADMIN_URL
        value: http://dht-0.dht-headless:9464,http://dht-1.dht-headless:9464,http://dht-2.dht-headless:9464
      - name: TOKEN
        valueFrom:
          secretKeyRef: { name: dht-cluster, key: rootKey }
      - name: PROFILE
        value: ci
      # Change the seed for each run to avoid reusing the keys of the previous run.
      - name: SEED
        value: "1"
      - name: ENVIRONMENT
        value: '{"target":"Service dht, in-cluster","replicas":3}'
    resources:
      requests:
        cpu: "1"
        memory: 512Mi
      limits:
        memory: 2Gi
    securityContext:
      runAsNonRoot: true
      runAsUser: 12345
      runAsGroup: 12345
      seccompProfile:
        type: RuntimeDefault
    containerSecurityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop: [ALL]
    volumes:
      - name: lib
        configMap: { name: dht-loadtest-lib }
      - name: k6
        configMap: { name: dht-loadtest-k6 }
      - name: scenarios
        configMap: { name: dht-loadtest-scenarios }
      - name: profiles
        configMap: { name: dht-loadtest-profiles }
    volumeMounts:
      - { name: lib, mountPath: /loadtest/lib, readOnly: true }
      - { name: k6, mountPath: /loadtest/k6, readOnly: true }
      - { name: scenarios, mountPath: /loadtest/scenarios, readOnly: true }
      - { name: profiles, mountPath: /loadtest/profiles, readOnly: true }
  starter:
    automountServiceAccountToken: "false"
    securityContext:
      runAsNonRoot: true
      runAsUser: 12345
      seccompProfile:
        type: RuntimeDefault
    containerSecurityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop: [ALL]

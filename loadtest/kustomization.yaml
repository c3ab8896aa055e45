# Runs a load test inside Kubernetes with the k6-operator:
# https://grafana.com/docs/k6/latest/set-up/set-up-distributed-k6/
#   kubectl apply -k loadtest && kubectl -n dht logs -f -l k6_cr=dht-steady,runner=true
# This file is not in k8s/ because kustomize only loads files below its own directory.
# A test checks that the file lists are complete.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dht
resources:
  - k8s/testrun-steady.yaml
generatorOptions:
  # kustomize cannot rewrite ConfigMap references in the operator's custom resource.
  disableNameSuffixHash: true
  labels:
    app.kubernetes.io/name: dht-loadtest
configMapGenerator:
  - name: dht-loadtest-lib
    files:
      - lib/idempotency-key.ts
      - lib/journeys.ts
      - lib/key-checker.ts
      - lib/keys.ts
      - lib/log-lines.ts
      - lib/payload.ts
      - lib/profile.ts
      - lib/report-text.ts
      - lib/report.ts
      - lib/responses.ts
      - lib/thresholds.ts
  - name: dht-loadtest-k6
    files:
      - k6/config.ts
      - k6/metrics.ts
      - k6/mixed-load.ts
      - k6/observer.ts
      - k6/requests.ts
      - k6/run.ts
      - k6/sigv4.ts
      - k6/store.ts
  - name: dht-loadtest-scenarios
    files:
      - scenarios/during-chaos.ts
      - scenarios/hot-keys.ts
      - scenarios/large.ts
      - scenarios/list-head-conditional.ts
      - scenarios/mixed-sizes.ts
      - scenarios/ramp.ts
      - scenarios/read-your-writes.ts
      - scenarios/scale-out.ts
      - scenarios/smoke.ts
      - scenarios/soak.ts
      - scenarios/spike.ts
      - scenarios/steady.ts
      - scenarios/verify.ts
  - name: dht-loadtest-profiles
    files:
      - profiles/ci.json
      - profiles/full.json
      - profiles/smoke.json

# The chart's defaults as plain manifests: `npm run generate -- k8s` writes dht.yaml, a test holds it against the chart.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - namespace.yaml
  - dht.yaml

# The chart defaults as plain manifests. `npm run generate -- k8s` writes dht.yaml, and a test verifies that it is
# current.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - namespace.yaml
  - dht.yaml

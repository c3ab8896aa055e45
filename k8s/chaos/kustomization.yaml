# Chaos Mesh experiments for the release dht in the namespace dht; see README.md. The chart does not install them. For
# another release, change `namespace` here and app.kubernetes.io/instance in the selectors.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dht
resources:
  - workflow.yaml

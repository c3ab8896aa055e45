# A single node without a persistent volume, for local development. Deleting the pod deletes its data.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
patches:
  - target:
      kind: StatefulSet
      name: dht
    patch: |
      - op: replace
        path: /spec/replicas
        value: 1
      - op: remove
        path: /spec/volumeClaimTemplates
      - op: remove
        path: /spec/persistentVolumeClaimRetentionPolicy
      - op: add
        path: /spec/template/spec/volumes/-
        value:
          name: data
          emptyDir: {}

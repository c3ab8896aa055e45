apiVersion: v2
name: dht
description: An S3-compatible, strongly consistent object store on a consistent-hashing ring
type: application
version: 0.7.0
appVersion: "0.7.0"
# The "-0" allows versions with a vendor suffix, such as 1.31.2-gke.1.
kubeVersion: ">=1.29.0-0"
keywords:
  - storage
  - dht
  - consistent-hashing
annotations:
  category: storage
  license: Apache-2.0
  artifacthub.io/license: Apache-2.0
  artifacthub.io/changes: |
    - kind: changed
      description: A scale-down is checked first, and can be undone at any point.
    - kind: fixed
      description: Running pods restore the cluster's Secret after a forced upgrade has replaced it.
    - kind: removed
      description: Upgrades from chart 0.5.0. Upgrade to 0.6.0 first.

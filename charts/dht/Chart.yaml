apiVersion: v2
name: dht
description: An S3-compatible, strongly consistent object store on a consistent-hashing ring
type: application
version: 0.6.0
appVersion: "0.6.0"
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
      description: Each pod converts its volume, which ends rollback to 0.5.0. Read CHANGELOG.md first.
    - kind: added
      description: The takeover of a single-pod MinIO, and generated credentials for applications.
    - kind: removed
      description: The canary, and upgrades from chart 0.4.0. Upgrade to 0.5.0 first.

apiVersion: v2
name: dht
description: An S3-compatible, strongly consistent object store on a consistent-hashing ring
type: application
version: 0.8.0
appVersion: "0.8.0"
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
    - kind: added
      description: Upgrades from every earlier chart. Before 0.7.0, all pods must be stopped first.
    - kind: added
      description: A Buckets dashboard and a quota alert. A monitor sees bucket names with metrics.tokenSecret.
    - kind: changed
      description: The runbooks are one page. To link the alerts to your own copy, set metrics.prometheusRule.runbookUrl.
    - kind: fixed
      description: The NetworkPolicy allows DNS on OpenShift.
    - kind: removed
      description: The canary values, which had no effect. Remove them before the upgrade.

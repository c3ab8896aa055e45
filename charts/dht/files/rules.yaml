# Prometheus alerting and recording rules. The chart replaces job="dht" with the job of the release.
# Without the chart, load this file unchanged and give your scrape job this name.
# Cross-node aggregations group by namespace and job, so clusters are never mixed.
groups:
  - name: dht-availability
    rules:
      - alert: DhtTargetDown
        expr: |
          up{job="dht"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A node cannot be scraped."
          description: "Prometheus has been unable to scrape {{ $labels.instance }} of {{ $labels.job }} for 5 minutes. The process is down or its admin port is unreachable."
          runbook: docs/operations/runbooks.md#a-node-is-down
      - alert: DhtAllTargetsMissing
        expr: |
          absent(up{job="dht"} == 1)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No node can be scraped."
          description: "Prometheus has scraped no node for 5 minutes. All nodes are down or the scrape configuration is missing. Alerts based on node metrics cannot fire."
          runbook: docs/operations/runbooks.md#prometheus-cannot-scrape-the-servers
      - alert: DhtMajorityDown
        expr: |
          sum by (namespace, job) (up{job="dht"}) * 2 <= count by (namespace, job) (up{job="dht"})
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "At least half of the nodes are down."
          description: "At least half of the nodes of {{ $labels.job }} are unreachable. Most reads and writes fail."
          runbook: docs/operations/runbooks.md#too-many-nodes-are-down
      - alert: DhtReplicasNotReady
        expr: |
          kube_statefulset_status_replicas_ready{statefulset="dht"} < on (namespace, statefulset) kube_statefulset_replicas{statefulset="dht"} and on (namespace, statefulset) changes(kube_statefulset_status_replicas_updated{statefulset="dht"}[15m]) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The StatefulSet has unready pods."
          description: "{{ $labels.statefulset }} has had fewer ready pods than desired for 15 minutes, and no rolling update is progressing. Requires kube-state-metrics."
          runbook: docs/operations/runbooks.md#a-node-does-not-become-ready
      - alert: DhtNodeRestarting
        expr: |
          changes(process_start_time_seconds{job="dht"}[1h]) > 3 or increase(dht_drive_restarts_total{job="dht"}[1h]) > 3
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A node is restarting repeatedly."
          description: "{{ $labels.instance }} restarted more than three times in the last hour."
          runbook: docs/operations/runbooks.md#a-node-keeps-restarting
  - name: dht-ring
    rules:
      - alert: DhtRingSplitBrain
        expr: |
          count by (namespace, job) (count by (namespace, job, cluster_id) (dht_node_info{job="dht"} == 1)) > 1
            or max by (namespace, job) (dht_cluster_health_cause{job="dht",cause="split-brain"}) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "One deployment contains multiple clusters."
          description: "Nodes of {{ $labels.job }} report different cluster IDs, or a conflict with another cluster. Separate clusters never merge."
          runbook: docs/operations/runbooks.md#split-brain
      - alert: DhtMemberDown
        expr: |
          max by (namespace, job) (sum by (namespace, job, instance, drive) (dht_ring_members{job="dht",state=~"down|unknown"})) > 0
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "A member is down and has not been removed."
          description: "A member of {{ $labels.job }} has been down or in an unknown state for 20 minutes without being removed automatically."
          runbook: docs/operations/runbooks.md#a-node-is-down
      - alert: DhtRingDiverged
        expr: |
          max by (namespace, job) (dht_ring_epoch{job="dht"} and on (namespace, job, instance) dht_node_state{job="dht",state="serving"} == 1) != min by (namespace, job) (dht_ring_epoch{job="dht"} and on (namespace, job, instance) dht_node_state{job="dht",state="serving"} == 1)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Nodes disagree on the layout."
          description: "Serving nodes of {{ $labels.job }} have reported different layout epochs for 15 minutes."
          runbook: docs/operations/runbooks.md#nodes-cannot-reach-each-other
      - alert: DhtMembersFlapping
        expr: |
          max by (namespace, job) (changes(dht_ring_members{job="dht",state="suspect"}[15m])) > 20
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Members are flapping."
          description: "Members of {{ $labels.job }} repeatedly enter and leave the suspect state, which indicates a slow node or an unreliable network."
          runbook: docs/operations/runbooks.md#a-node-responds-slowly
      - alert: DhtFailureDetectionSlow
        expr: |
          histogram_quantile(0.9, sum by (namespace, job, le) (rate(dht_failure_detector_detection_duration_seconds_bucket{job="dht"}[1h]))) > 10
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Failure detection is slow."
          description: "The p90 failure detection time of {{ $labels.job }} was {{ $value }} s in the last hour; 1 to 3 s is typical."
          runbook: docs/operations/runbooks.md#a-node-responds-slowly
      - alert: DhtProbeTimeouts
        expr: |
          sum by (namespace, job, instance) (rate(dht_failure_detector_probes_total{job="dht",kind="direct",result="timeout"}[10m])) / sum by (namespace, job, instance) (rate(dht_failure_detector_probes_total{job="dht",kind="direct"}[10m])) > 0.2
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A node's probes are timing out."
          description: "{{ $value | humanizePercentage }} of the direct probes from {{ $labels.instance }} are timing out. The node, a probed member or the network is slow."
          runbook: docs/operations/runbooks.md#a-node-responds-slowly
      - alert: DhtRangesUnavailable
        expr: |
          max by (namespace, job) (dht_ring_ranges{job="dht",status="unavailable"}) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Some token ranges are unavailable."
          description: "{{ $value }} token ranges of {{ $labels.job }} have no quorum, or too few confirmed shards or copies. Requests for their keys may return 503. Keep all disks."
          runbook: docs/operations/runbooks.md#too-many-nodes-are-down
      - alert: DhtRangesDegraded
        expr: |
          max by (namespace, job) (dht_ring_ranges{job="dht",status="degraded"}) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Some token ranges have a replica down."
          description: "{{ $value }} token ranges of {{ $labels.job }} have had a replica down for 30 minutes."
          runbook: docs/operations/runbooks.md#a-node-is-down
      # Nodes record the best tolerance only with Kubernetes API access. The second condition covers other clusters.
      - alert: DhtHostToleranceReduced
        expr: |
          max by (namespace, job) (dht_cluster_tolerated_outages{job="dht",domain="host"})
            and max by (namespace, job) (dht_cluster_health_cause{job="dht",cause="host-tolerance-reduced"}) == 1
          or max by (namespace, job) (dht_cluster_tolerated_outages{job="dht",domain="host"})
            < max by (namespace, job) (max_over_time(dht_cluster_tolerated_outages{job="dht",domain="host"}[1d]))
            < max by (namespace, job) (dht_cluster_tolerated_outages{job="dht",domain="drive"})
            unless max by (namespace, job) (dht_ring_safe{job="dht"}) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The placement tolerates fewer host outages than before."
          description: "Replicas of {{ $labels.job }} share a host, so it now tolerates {{ $value }} host outages."
          runbook: docs/operations/runbooks.md#copies-share-a-host
      - alert: DhtScaleDownBlocked
        expr: |
          max by (namespace, job, reason) (dht_kubernetes_scale_down_deadline_timestamp_seconds{job="dht"}) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A scale-down cannot hand off its data."
          description: "{{ if eq $labels.reason \"space\" }}The data does not fit on the remaining pods{{ else if eq $labels.reason \"members\" }}Some remaining pods are down{{ else }}Too few pods would remain{{ end }}. Kubernetes kills the surplus pods at {{ $value | humanizeTimestamp }}, which can interrupt service. To undo the scale-down, restore replicaCount in the values, or run kubectl scale statefulset/NAME --replicas=PREVIOUS_COUNT; dht status prints both values."
          runbook: docs/operations/runbooks.md#a-scale-down-is-blocked
      - alert: DhtNodeNotServing
        expr: |
          max by (namespace, job, instance, drive) (dht_node_state{job="dht",state="serving"}) == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "A node is running but not serving."
          description: "{{ with $labels.drive }}{{ $labels.instance | stripPort }}:{{ reReplaceAll \"/[.]dht$\" \"\" . }}{{ else }}{{ $labels.instance }}{{ end }} has not been in the serving state for 30 minutes."
          runbook: docs/operations/runbooks.md#a-node-does-not-become-ready
      - alert: DhtForeignPeerRejected
        expr: |
          sum by (namespace, job) (increase(dht_peer_handshake_failures_total{job="dht",reason="cluster_id"}[15m])) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "A node from another cluster tried to connect."
          description: "{{ $labels.job }} rejected a peer with a different cluster ID. The usual causes are a reused address and incorrect seeds."
          runbook: docs/operations/runbooks.md#another-cluster-tries-to-connect
      - alert: DhtPeerHandshakeRefused
        expr: |
          sum by (namespace, job) (increase(dht_peer_handshake_failures_total{job="dht",reason=~"auth|version|protocol"}[10m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Peer handshakes are failing."
          description: "Nodes of {{ $labels.job }} are rejecting peers because of a cluster secret, certificate or protocol version mismatch."
          runbook: docs/operations/runbooks.md#nodes-have-different-secrets-or-releases
      - alert: DhtRedundancyDegraded
        expr: |
          min by (namespace, job) (dht_ring_safe{job="dht"}) == 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The cluster is not fully replicated."
          description: "{{ $labels.job }} has had missing replicas or down members for one hour. Do not remove any node."
          runbook: docs/operations/runbooks.md#the-cluster-stays-degraded
  - name: dht-replication
    rules:
      - alert: DhtUnderReplicatedNotRecovering
        expr: |
          max by (namespace, job) (dht_replication_under_replicated_objects{job="dht"}) > 0 and max by (namespace, job) (deriv(dht_replication_under_replicated_objects{job="dht"}[30m])) >= 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Under-replicated objects are not being repaired."
          description: "{{ $labels.job }} has {{ $value }} under-replicated objects, and the count is not decreasing."
          runbook: docs/operations/runbooks.md#repair-makes-no-progress
      - alert: DhtShardToleranceExhausted
        expr: |
          max by (namespace, job) (dht_coding_tolerated_losses{job="dht"}) == 0 and max by (namespace, job) (dht_coding_data_shards{job="dht"}) > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "One more lost node may lose coded data."
          description: "{{ $labels.job }} has had no spare shard in some token range for 15 minutes. Do not stop any node."
          runbook: docs/operations/runbooks.md#no-shard-is-spare
      - alert: DhtShardRebuildStalled
        expr: |
          max by (namespace, job) (dht_coding_rebuild_pending_shards{job="dht"}) > 0 and max by (namespace, job) (dht_coding_rebuild_pending_shards{job="dht"} offset 30m) <= max by (namespace, job) (dht_coding_rebuild_pending_shards{job="dht"})
        for: 45m
        labels:
          severity: warning
        annotations:
          summary: "Missing shards are not being rebuilt."
          description: "{{ $labels.job }} has about {{ $value }} shards to rebuild, and the count is not decreasing."
          runbook: docs/operations/runbooks.md#repair-makes-no-progress
      - alert: DhtRecodingStalled
        expr: |
          max by (namespace, job) (dht_coding_recode_pending_bytes{job="dht"}) > 0 and max by (namespace, job) (dht_coding_recode_pending_bytes{job="dht"} offset 6h) <= max by (namespace, job) (dht_coding_recode_pending_bytes{job="dht"}) and max by (namespace, job) (dht_ring_safe{job="dht"}) == 1
        for: 12h
        labels:
          severity: warning
        annotations:
          summary: "Objects are not being recoded."
          description: "{{ $labels.job }} is healthy, but {{ $value | humanize1024 }}B of objects remain stored with another code."
          runbook: docs/operations/runbooks.md#recoding-has-stalled
      - alert: DhtRepairStale
        expr: |
          max by (namespace, job, instance, drive) (dht_resync_oldest_seconds{job="dht"}) > 3600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A repair has been pending for over an hour."
          description: "{{ with $labels.drive }}{{ $labels.instance | stripPort }}:{{ reReplaceAll \"/[.]dht$\" \"\" . }}{{ else }}{{ $labels.instance }}{{ end }} has been unable to fetch a missing replica for more than one hour."
          runbook: docs/operations/runbooks.md#repair-makes-no-progress
      - alert: DhtHintsStale
        expr: |
          max by (namespace, job, instance, drive) (time() - dht_hints_oldest_timestamp_seconds{job="dht"}) > 1800 and max by (namespace, job, instance, drive) (dht_hints_queued{job="dht"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Hints have been undelivered for 30 minutes."
          description: "{{ with $labels.drive }}{{ $labels.instance | stripPort }}:{{ reReplaceAll \"/[.]dht$\" \"\" . }}{{ else }}{{ $labels.instance }}{{ end }} has held hints for an unreachable member for more than 30 minutes."
          runbook: docs/operations/runbooks.md#a-node-is-down
      - alert: DhtAntiEntropyStale
        expr: |
          max by (namespace, job, instance, drive) (time() - dht_anti_entropy_last_success_timestamp_seconds{job="dht"}) > 86400 and on (namespace, job, instance, drive) dht_replication_factor{job="dht"} > 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Anti-entropy has not completed for a day."
          description: "{{ with $labels.drive }}{{ $labels.instance | stripPort }}:{{ reReplaceAll \"/[.]dht$\" \"\" . }}{{ else }}{{ $labels.instance }}{{ end }} has not completed anti-entropy with all of its peer replicas in 24 hours."
          runbook: docs/operations/runbooks.md#repair-makes-no-progress
      - alert: DhtRebalanceStuck
        expr: |
          min by (namespace, job) (dht_rebalance_active{job="dht"}) == 1 and sum by (namespace, job) (rate(dht_rebalance_transferred_bytes_total{job="dht"}[30m])) == 0 and sum by (namespace, job) (delta(dht_rebalance_pending_objects{job="dht"}[30m])) >= 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Rebalancing is stuck."
          description: "{{ $labels.job }} is rebalancing but has made no progress for 30 minutes."
          runbook: docs/operations/runbooks.md#a-rebalance-is-stuck
  - name: dht-gateway
    rules:
      - record: job:dht_gateway_request_errors:ratio_rate5m
        expr: |
          sum by (namespace, job) (rate(dht_gateway_requests_total{job="dht",code=~"5.."}[5m])) / (sum by (namespace, job) (rate(dht_gateway_requests_total{job="dht"}[5m])) > 0)
      - record: job:dht_gateway_request_errors:ratio_rate30m
        expr: |
          sum by (namespace, job) (rate(dht_gateway_requests_total{job="dht",code=~"5.."}[30m])) / (sum by (namespace, job) (rate(dht_gateway_requests_total{job="dht"}[30m])) > 0)
      - record: job:dht_gateway_request_errors:ratio_rate1h
        expr: |
          sum by (namespace, job) (rate(dht_gateway_requests_total{job="dht",code=~"5.."}[1h])) / (sum by (namespace, job) (rate(dht_gateway_requests_total{job="dht"}[1h])) > 0)
      - record: job:dht_gateway_request_errors:ratio_rate6h
        expr: |
          sum by (namespace, job) (rate(dht_gateway_requests_total{job="dht",code=~"5.."}[6h])) / (sum by (namespace, job) (rate(dht_gateway_requests_total{job="dht"}[6h])) > 0)
      - alert: DhtGatewayErrorBudgetBurnFast
        expr: |
          job:dht_gateway_request_errors:ratio_rate1h{job="dht"} > 14.4 * 0.001 and job:dht_gateway_request_errors:ratio_rate5m{job="dht"} > 14.4 * 0.001 and on (namespace, job) sum by (namespace, job) (increase(dht_gateway_requests_total{job="dht",code=~"5.."}[1h])) > 5
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The error budget is burning quickly."
          description: "{{ $value | humanizePercentage }} of requests to {{ $labels.job }} failed in the last hour. At this rate, the 30-day error budget of 0.1% lasts at most two days."
          runbook: docs/operations/runbooks.md#requests-fail
      - alert: DhtGatewayErrorBudgetBurnSlow
        expr: |
          job:dht_gateway_request_errors:ratio_rate6h{job="dht"} > 6 * 0.001 and job:dht_gateway_request_errors:ratio_rate30m{job="dht"} > 6 * 0.001 and on (namespace, job) sum by (namespace, job) (increase(dht_gateway_requests_total{job="dht",code=~"5.."}[6h])) > 5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The error budget is burning steadily."
          description: "{{ $value | humanizePercentage }} of requests to {{ $labels.job }} failed in the last 6 hours. At this rate, the 30-day error budget of 0.1% lasts at most five days."
          runbook: docs/operations/runbooks.md#requests-fail
      - alert: DhtGatewayLatencyHigh
        expr: |
          histogram_quantile(0.99, sum by (namespace, job, method, le) (rate(dht_gateway_request_duration_seconds_bucket{job="dht",method=~"HEAD|DELETE"}[5m]))) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "HEAD or DELETE p99 latency exceeds one second."
          description: "The p99 latency of {{ $labels.method }} requests to {{ $labels.job }} is {{ $value }} s. Uploads and downloads are excluded because their latency depends on object size."
          runbook: docs/operations/runbooks.md#a-node-responds-slowly
      - alert: DhtGatewayQuorumFailures
        expr: |
          sum by (namespace, job, op) (rate(dht_gateway_quorum_failures_total{job="dht"}[5m])) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Requests are failing to reach a quorum."
          description: "{{ $value }} {{ $labels.op }} requests per second to {{ $labels.job }} are failing to reach a quorum."
          runbook: docs/operations/runbooks.md#too-many-nodes-are-down
      - alert: DhtGatewayOverloaded
        expr: |
          sum by (namespace, job, instance) (rate(dht_gateway_rejected_requests_total{job="dht",reason="overload"}[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A node is shedding load."
          description: "{{ $labels.instance }} has been rejecting requests because of overload for 15 minutes."
          runbook: docs/operations/runbooks.md#a-node-is-overloaded
  - name: dht-storage
    rules:
      - alert: DhtStorageCorruption
        expr: |
          sum by (namespace, job, instance, drive) (increase(dht_storage_corruptions_total{job="dht"}[15m])) > 0 or sum by (namespace, job, instance, drive) (dht_storage_corruptions_total{job="dht",stage="startup"}) > 0 and on (namespace, job, instance, drive) time() - process_start_time_seconds{job="dht"} < 3600
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Data corruption was detected on disk."
          description: "{{ with $labels.drive }}{{ $labels.instance | stripPort }}:{{ reReplaceAll \"/[.]dht$\" \"\" . }}{{ else }}{{ $labels.instance }}{{ end }} detected a checksum mismatch. Corrupt data is repaired automatically from another replica."
          runbook: docs/operations/runbooks.md#a-disk-has-corrupt-data
      - alert: DhtStorageReadOnly
        expr: |
          max by (namespace, job, instance, drive) (dht_storage_read_only{job="dht"}) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A node is read-only."
          description: "{{ with $labels.drive }}{{ $labels.instance | stripPort }}:{{ reReplaceAll \"/[.]dht$\" \"\" . }}{{ else }}{{ $labels.instance }}{{ end }} is rejecting new objects to protect its volume."
          runbook: docs/operations/runbooks.md#a-disk-is-full
      - alert: DhtDriveDown
        expr: |
          max by (namespace, job, host, path) (dht_cluster_drive_offline{job="dht"}) == 1 or (min by (namespace, job, host, path) (label_replace(label_replace(dht_drive_up{job="dht"}, "host", "$1", "instance", "(.*?)(:[0-9]+)?"), "path", "$1", "drive", "(.*?)(/[.]dht)?")) == 0 unless on (namespace, job) dht_cluster_drive_offline{job="dht"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A drive is not serving."
          description: "{{ $labels.host }}:{{ $labels.path }} is down or not ready. The dht status command shows why."
          runbook: docs/operations/runbooks.md#a-node-is-down
      - alert: DhtDiskNearlyFull
        expr: |
          min by (namespace, job, instance, drive) (((dht_storage_disk_available_bytes{job="dht"} + dht_storage_disk_reclaimable_bytes{job="dht"} or dht_storage_disk_available_bytes{job="dht"}) < (dht_storage_disk_reserve_bytes{job="dht"} or 0.08 * dht_storage_disk_capacity_bytes{job="dht"}) + clamp_max(0.02 * dht_storage_disk_capacity_bytes{job="dht"}, 100 * 2 ^ 30)) / (dht_storage_disk_capacity_bytes{job="dht"} > 0)) or min by (namespace, job, instance, drive) ((dht_storage_inodes_available{job="dht"} < 100000) / (dht_storage_inode_capacity{job="dht"} > 0)) < 0.1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A volume is nearly full."
          description: "Only {{ $value | humanizePercentage }} of the space or inodes is free on the volume of {{ with $labels.drive }}{{ $labels.instance | stripPort }}:{{ reReplaceAll \"/[.]dht$\" \"\" . }}{{ else }}{{ $labels.instance }}{{ end }}."
          runbook: docs/operations/runbooks.md#a-disk-is-full
      - alert: DhtDiskFillingUp
        expr: |
          min by (namespace, job, instance, drive) (((dht_storage_disk_available_bytes{job="dht"} + dht_storage_disk_reclaimable_bytes{job="dht"} or dht_storage_disk_available_bytes{job="dht"}) < (dht_storage_disk_reserve_bytes{job="dht"} or 0.08 * dht_storage_disk_capacity_bytes{job="dht"}) + 0.3 * dht_storage_disk_capacity_bytes{job="dht"}) / (dht_storage_disk_capacity_bytes{job="dht"} > 0)) and min by (namespace, job, instance, drive) ((predict_linear(dht_storage_disk_available_bytes{job="dht"}[6h], 24 * 3600) + predict_linear(dht_storage_disk_reclaimable_bytes{job="dht"}[6h], 24 * 3600) or predict_linear(dht_storage_disk_available_bytes{job="dht"}[6h], 24 * 3600)) - (dht_storage_disk_reserve_bytes{job="dht"} or 0.08 * dht_storage_disk_capacity_bytes{job="dht"})) < 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A volume is predicted to fill within 24 hours."
          description: "{{ with $labels.drive }}{{ $labels.instance | stripPort }}:{{ reReplaceAll \"/[.]dht$\" \"\" . }}{{ else }}{{ $labels.instance }}{{ end }} has {{ $value | humanizePercentage }} free space and will run out within 24 hours at the rate of the last 6 hours."
          runbook: docs/operations/runbooks.md#a-disk-is-full
      - alert: DhtStorageSlow
        expr: |
          histogram_quantile(0.99, sum by (namespace, job, instance, drive, le) (rate(dht_storage_operation_duration_seconds_bucket{job="dht",op="fsync"}[5m]))) > 0.5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A disk is slow."
          description: "The p99 fsync latency of {{ with $labels.drive }}{{ $labels.instance | stripPort }}:{{ reReplaceAll \"/[.]dht$\" \"\" . }}{{ else }}{{ $labels.instance }}{{ end }} is {{ $value }} s."
          runbook: docs/operations/runbooks.md#a-disk-is-slow
  - name: dht-jobs
    rules:
      - alert: DhtGarbageCollectionBacklog
        expr: |
          max by (namespace, job, instance) (dht_jobs_backlog_age_seconds{job="dht",kind="gc"}) > 900
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Garbage collection is behind."
          description: "{{ $labels.instance }} has multipart upload data that has been due for collection for more than 15 minutes."
          runbook: docs/operations/runbooks.md#a-background-job-is-behind
      - alert: DhtRecoveryBacklog
        expr: |
          max by (namespace, job, instance) (dht_jobs_backlog_age_seconds{job="dht",kind="recovery"}) > 900
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Interrupted writes are not being finished."
          description: "{{ $labels.instance }} has been unable to finish an interrupted write for more than 15 minutes."
          runbook: docs/operations/runbooks.md#a-background-job-is-behind
      - alert: DhtOutboxBacklog
        expr: |
          max by (namespace, job, instance) (dht_jobs_backlog_age_seconds{job="dht",kind="outbox"}) > 900
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Events are not being delivered."
          description: "{{ $labels.instance }} has changes that a subscription has not received for more than 15 minutes."
          runbook: docs/operations/runbooks.md#events-are-not-delivered
      - alert: DhtBucketNearQuota
        expr: |
          max by (namespace, job, bucket) (dht_bucket_quota_used_ratio{job="dht"}) >= 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A bucket has nearly used its quota."
          description: "{{ if eq $labels.bucket `(other)` }}A bucket{{ else }}The bucket {{ $labels.bucket }}{{ end }} uses {{ $value | humanizePercentage }} of its quota. At 100%, its uploads fail."
          runbook: docs/operations/runbooks.md#a-bucket-is-near-its-quota
      - alert: DhtBucketReplicationIncomplete
        expr: |
          sum by (namespace, job) (increase(dht_jobs_bucket_replication_total{job="dht",result="failed"}[10m])) > 0 or sum by (namespace, job) (increase(dht_jobs_bucket_replication_total{job="dht",result="skipped"}[25h])) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Objects are missing from the off-site copy."
          description: "Bucket replication in {{ or $labels.namespace $labels.job }} keeps failing, or has skipped objects that it cannot replicate."
          runbook: docs/operations/runbooks.md#the-off-site-copy-is-incomplete
      - alert: DhtOffsiteCopyUnverified
        expr: |
          max by (namespace, job) (dht_jobs_replication_gaps{job="dht"}) > 0 or max by (namespace, job) (dht_jobs_replication_verification_age_seconds{job="dht"}) > 172800
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "An off-site copy is not known to be complete."
          description: "The scheduled verification in {{ or $labels.namespace $labels.job }} has found objects that a restore would miss, or has not finished for two days."
          runbook: docs/operations/runbooks.md#the-off-site-copy-is-incomplete
      - alert: DhtDeclarationNotApplied
        expr: |
          max by (namespace, job) (dht_declaration_state{job="dht",state!~"off|applied"}) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The declared buckets, users or policies are not in effect."
          description: "A node in {{ or $labels.namespace $labels.job }} has a declaration that is invalid, outdated or in conflict with the cluster."
          runbook: docs/operations/runbooks.md#a-declaration-is-not-applied
      - alert: DhtDependencyUnavailable
        expr: |
          max by (namespace, job, dependency) (dht_dependency_unavailable{job="dht"}) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "A dependency is unavailable."
          description: "Nodes of {{ $labels.job }} cannot use their {{ $labels.dependency }}, so some requests fail or are about to. dht status gives the reason."
          runbook: docs/operations/runbooks.md#a-dependency-is-unavailable
      - alert: DhtWebhookFailing
        expr: |
          sum by (namespace, job) (increase(dht_jobs_notifications_total{job="dht",result="failed"}[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A webhook or broker is not accepting events."
          description: "Bucket notifications in {{ or $labels.namespace $labels.job }} keep failing. Events are kept, and writes fail once a bucket's backlog reaches its limit."
          runbook: docs/operations/runbooks.md#events-are-not-delivered
      - alert: DhtDataLost
        expr: |
          max by (namespace, job) (dht_lost_items{job="dht"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Some stored data has no intact copy."
          description: "At least {{ $value }} objects, parts or records in {{ or $labels.namespace $labels.job }} are lost. dht lost names them."
          runbook: docs/operations/runbooks.md#objects-are-lost-or-damaged
      - alert: DhtObjectsDamaged
        expr: |
          max by (namespace, job) (dht_fsck_damaged_versions{job="dht"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "dht fsck has found damaged object versions."
          description: "{{ $value }} object versions in {{ or $labels.namespace $labels.job }} cannot be read completely."
          runbook: docs/operations/runbooks.md#objects-are-lost-or-damaged
      - alert: DhtLifecycleBacklog
        expr: |
          max by (namespace, job, instance) (dht_jobs_scan_age_seconds{job="dht"}) > 86400 or max by (namespace, job, instance) (dht_jobs_backlog_items{job="dht",kind=~"lifecycle|orphans"}) > 0
        for: 3h
        labels:
          severity: warning
        annotations:
          summary: "Lifecycle rules are not being applied."
          description: "{{ $labels.instance }} has not finished a scan for a day, or its scans keep failing to delete what is due."
          runbook: docs/operations/runbooks.md#a-background-job-is-behind
      - alert: DhtUsageStale
        expr: |
          max by (namespace, job) (dht_jobs_usage_age_seconds{job="dht"}) > 21600
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Bucket usage has not been measured for six hours."
          description: "The published sizes and object counts of buckets in {{ or $labels.namespace $labels.job }} are more than six hours old."
          runbook: docs/operations/runbooks.md#a-background-job-is-behind
  - name: dht-runtime
    rules:
      - alert: DhtClockSkew
        expr: |
          max by (namespace, job, instance) (abs(dht_clock_skew_seconds{job="dht"})) > 5 or min by (namespace, job, instance) (dht_clock_confirmed{job="dht"}) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A node's clock is wrong or unconfirmed."
          description: "The clock of {{ $labels.instance }} differs from its peers' or from the last trusted time by more than five seconds, or no majority of clocks confirms the time."
          runbook: docs/operations/runbooks.md#a-clock-is-wrong
      - alert: DhtEventLoopBlocked
        expr: |
          max by (namespace, job, instance) (nodejs_eventloop_lag_p99_seconds{job="dht"}) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A node's event loop is lagging."
          description: "The p99 event loop lag of {{ $labels.instance }} is {{ $value }} s. Peers may mark the node as suspect."
          runbook: docs/operations/runbooks.md#a-node-responds-slowly
      - alert: DhtKubernetesApiFailing
        expr: |
          sum by (namespace, job, instance) (rate(dht_kubernetes_requests_total{job="dht",code!~"2..|404"}[10m])) > 0 unless on (namespace, job, instance) sum by (namespace, job, instance) (rate(dht_kubernetes_requests_total{job="dht",code=~"2..|404"}[10m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A node cannot access the Kubernetes API."
          description: "All Kubernetes API requests from {{ $labels.instance }} have failed for 15 minutes."
          runbook: docs/operations/runbooks.md#a-pod-cannot-use-the-kubernetes-api

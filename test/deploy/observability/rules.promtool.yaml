# promtool unit tests. Each alert has a case in which it fires and one, often a rolling restart, in which it does not.
rule_files: [../../../charts/dht/files/rules.yaml]
evaluation_interval: 1m
tests:
  - name: DhtTargetDown fires
    interval: 1m
    input_series:
      - { series: 'up{namespace="s",job="dht",instance="a"}', values: '1x5 0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtTargetDown",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtTargetDown does not fire
    interval: 1m
    input_series:
      - { series: 'up{namespace="s",job="dht",instance="a"}', values: '1x10 0x2 1x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtTargetDown",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtAllTargetsMissing fires
    interval: 1m
    input_series:
      - { series: 'up{namespace="s",job="dht",instance="a"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtAllTargetsMissing",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtAllTargetsMissing does not fire
    interval: 1m
    input_series:
      - { series: 'up{namespace="s",job="dht",instance="a"}', values: '1x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtAllTargetsMissing",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtMajorityDown fires
    interval: 1m
    input_series:
      - { series: 'up{namespace="s",job="dht",instance="a"}', values: '1x60' }
      - { series: 'up{namespace="s",job="dht",instance="b"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtMajorityDown",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtMajorityDown does not fire
    interval: 1m
    input_series:
      - { series: 'up{namespace="s",job="dht",instance="a"}', values: '1x60' }
      - { series: 'up{namespace="s",job="dht",instance="b"}', values: '1x60' }
      - { series: 'up{namespace="s",job="dht",instance="c"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtMajorityDown",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtReplicasNotReady fires
    interval: 1m
    input_series:
      - { series: 'kube_statefulset_status_replicas_ready{namespace="s",statefulset="dht"}', values: '2x90' }
      - { series: 'kube_statefulset_replicas{namespace="s",statefulset="dht"}', values: '3x90' }
      - { series: 'kube_statefulset_status_replicas_updated{namespace="s",statefulset="dht"}', values: '3x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtReplicasNotReady",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtReplicasNotReady does not fire
    interval: 1m
    input_series:
      - { series: 'kube_statefulset_status_replicas_ready{namespace="s",statefulset="dht"}', values: '19x90' }
      - { series: 'kube_statefulset_replicas{namespace="s",statefulset="dht"}', values: '20x90' }
      - { series: 'kube_statefulset_status_replicas_updated{namespace="s",statefulset="dht"}', values: '0+0.2x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtReplicasNotReady",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtNodeRestarting fires
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{namespace="s",job="dht",instance="a"}', values: '0x10 1x10 2x10 3x10 4x30' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtNodeRestarting",alertstate="firing"}) or vector(0)', eval_time: 58m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtNodeRestarting fires for a drive whose process keeps running
    interval: 1m
    input_series:
      - { series: 'dht_drive_restarts_total{namespace="s",job="dht",instance="a",drive="/data1"}', values: '0x10 1x10 2x10 3x10 4x30' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtNodeRestarting",alertstate="firing"}) or vector(0)', eval_time: 58m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtNodeRestarting does not fire
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{namespace="s",job="dht",instance="a"}', values: '0x30 900x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtNodeRestarting",alertstate="firing"}) or vector(0)', eval_time: 58m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtRingSplitBrain fires
    interval: 1m
    input_series:
      - { series: 'dht_node_info{namespace="s",job="dht",instance="a",cluster_id="x"}', values: '1x30' }
      - { series: 'dht_node_info{namespace="s",job="dht",instance="b",cluster_id="y"}', values: '1x30' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRingSplitBrain",alertstate="firing"}) or vector(0)', eval_time: 10m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtRingSplitBrain fires if only one of the clusters is scraped
    interval: 1m
    input_series:
      - { series: 'dht_cluster_health_cause{namespace="s",job="dht",instance="a",cause="split-brain"}', values: '1x30' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRingSplitBrain",alertstate="firing"}) or vector(0)', eval_time: 10m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtRingSplitBrain does not fire
    interval: 1m
    input_series:
      - { series: 'dht_node_info{namespace="s",job="dht",instance="a",cluster_id="x"}', values: '1x30' }
      - { series: 'dht_node_info{namespace="s",job="dht",instance="b",cluster_id="x"}', values: '1x30' }
      - { series: 'dht_node_info{namespace="s",job="other",instance="a",cluster_id="y"}', values: '1x30' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRingSplitBrain",alertstate="firing"}) or vector(0)', eval_time: 10m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtRingSplitBrain ignores the previous cluster ID of a node
    interval: 1m
    input_series:
      - { series: 'dht_node_info{namespace="s",job="dht",instance="a",cluster_id="x"}', values: '1x30' }
      - { series: 'dht_node_info{namespace="s",job="dht",instance="b",cluster_id="x"}', values: '_x5 1x25' }
      - { series: 'dht_node_info{namespace="s",job="dht",instance="b",cluster_id="y"}', values: '1x5 0x25' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRingSplitBrain",alertstate="firing"}) or vector(0)', eval_time: 10m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtFailureDetectionSlow fires
    interval: 1m
    input_series:
      - { series: 'dht_failure_detector_detection_duration_seconds_bucket{namespace="s",job="dht",instance="a",le="10"}', values: '0x90' }
      - { series: 'dht_failure_detector_detection_duration_seconds_bucket{namespace="s",job="dht",instance="a",le="15"}', values: '0x10 1x80' }
      - { series: 'dht_failure_detector_detection_duration_seconds_bucket{namespace="s",job="dht",instance="a",le="+Inf"}', values: '0x10 1x80' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtFailureDetectionSlow",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
      - { expr: 'count(ALERTS{alertname="DhtFailureDetectionSlow",alertstate="firing"}) or vector(0)', eval_time: 85m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtFailureDetectionSlow does not fire
    interval: 1m
    input_series:
      - { series: 'dht_failure_detector_detection_duration_seconds_bucket{namespace="s",job="dht",instance="a",le="2"}', values: '0x10 20x80' }
      - { series: 'dht_failure_detector_detection_duration_seconds_bucket{namespace="s",job="dht",instance="a",le="15"}', values: '0x10 21x80' }
      - { series: 'dht_failure_detector_detection_duration_seconds_bucket{namespace="s",job="dht",instance="a",le="+Inf"}', values: '0x10 21x80' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtFailureDetectionSlow",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtProbeTimeouts fires
    interval: 1m
    input_series:
      - { series: 'dht_failure_detector_probes_total{namespace="s",job="dht",instance="a",kind="direct",result="ack"}', values: '0+180x60' }
      - { series: 'dht_failure_detector_probes_total{namespace="s",job="dht",instance="a",kind="direct",result="timeout"}', values: '0+60x60' }
      - { series: 'dht_failure_detector_probes_total{namespace="s",job="dht",instance="b",kind="direct",result="ack"}', values: '0+240x60' }
      - { series: 'dht_failure_detector_probes_total{namespace="s",job="dht",instance="b",kind="direct",result="timeout"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtProbeTimeouts",alertstate="firing",instance="a"}) or vector(0)', eval_time: 30m, exp_samples: [{ labels: '{}', value: 1 }] }
      - { expr: 'count(ALERTS{alertname="DhtProbeTimeouts",alertstate="firing"}) or vector(0)', eval_time: 30m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtProbeTimeouts does not fire for a dead member or during a rolling restart
    interval: 1m
    input_series:
      - { series: 'dht_failure_detector_probes_total{namespace="s",job="dht",instance="a",kind="direct",result="ack"}', values: '0+120x60' }
      - { series: 'dht_failure_detector_probes_total{namespace="s",job="dht",instance="a",kind="direct",result="error"}', values: '0+120x60' }
      - { series: 'dht_failure_detector_probes_total{namespace="s",job="dht",instance="a",kind="direct",result="timeout"}', values: '0x20 10 20 30 30x40' }
      - { series: 'dht_failure_detector_probes_total{namespace="s",job="dht",instance="a",kind="indirect",result="timeout"}', values: '0+120x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtProbeTimeouts",alertstate="firing"}) or vector(0)', eval_time: 30m, exp_samples: [{ labels: '{}', value: 0 }] }
      - { expr: 'count(ALERTS{alertname="DhtProbeTimeouts",alertstate="firing"}) or vector(0)', eval_time: 55m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtMemberDown fires
    interval: 1m
    input_series:
      - { series: 'dht_ring_members{namespace="s",job="dht",instance="a",state="down"}', values: '1x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtMemberDown",alertstate="firing"}) or vector(0)', eval_time: 30m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtMemberDown does not fire
    interval: 1m
    input_series:
      - { series: 'dht_ring_members{namespace="s",job="dht",instance="a",state="down"}', values: '0x5 1x9 0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtMemberDown",alertstate="firing"}) or vector(0)', eval_time: 30m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtRingDiverged fires
    interval: 1m
    input_series:
      - { series: 'dht_ring_epoch{namespace="s",job="dht",instance="a"}', values: '5x60' }
      - { series: 'dht_ring_epoch{namespace="s",job="dht",instance="b"}', values: '6x60' }
      - { series: 'dht_node_state{namespace="s",job="dht",instance="a",state="serving"}', values: '1x60' }
      - { series: 'dht_node_state{namespace="s",job="dht",instance="b",state="serving"}', values: '1x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRingDiverged",alertstate="firing"}) or vector(0)', eval_time: 40m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtRingDiverged does not fire
    interval: 1m
    input_series:
      - { series: 'dht_ring_epoch{namespace="s",job="dht",instance="a"}', values: '0x60' }
      - { series: 'dht_ring_epoch{namespace="s",job="dht",instance="b"}', values: '6x60' }
      - { series: 'dht_node_state{namespace="s",job="dht",instance="a",state="serving"}', values: '0x60' }
      - { series: 'dht_node_state{namespace="s",job="dht",instance="b",state="serving"}', values: '1x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRingDiverged",alertstate="firing"}) or vector(0)', eval_time: 40m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtRangesUnavailable fires
    interval: 1m
    input_series:
      - { series: 'dht_ring_ranges{namespace="s",job="dht",instance="a",status="unavailable"}', values: '3x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRangesUnavailable",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtRangesUnavailable does not fire
    interval: 1m
    input_series:
      - { series: 'dht_ring_ranges{namespace="s",job="dht",instance="a",status="unavailable"}', values: '0x5 1x1 0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRangesUnavailable",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtRangesDegraded fires
    interval: 1m
    input_series:
      - { series: 'dht_ring_ranges{namespace="s",job="dht",instance="a",status="degraded"}', values: '3x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRangesDegraded",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtRangesDegraded does not fire
    interval: 1m
    input_series:
      - { series: 'dht_ring_ranges{namespace="s",job="dht",instance="a",status="degraded"}', values: '3x20 0x2 3x20 0x20' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRangesDegraded",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtNodeNotServing fires
    interval: 1m
    input_series:
      - { series: 'dht_node_state{namespace="s",job="dht",instance="a",state="serving"}', values: '0x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtNodeNotServing",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtNodeNotServing does not fire
    interval: 1m
    input_series:
      - { series: 'dht_node_state{namespace="s",job="dht",instance="a",state="serving"}', values: '0x10 1x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtNodeNotServing",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtForeignPeerRejected fires
    interval: 1m
    input_series:
      - { series: 'dht_peer_handshake_failures_total{namespace="s",job="dht",instance="a",reason="cluster_id"}', values: '0x10 1x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtForeignPeerRejected",alertstate="firing"}) or vector(0)', eval_time: 15m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtForeignPeerRejected does not fire
    interval: 1m
    input_series:
      - { series: 'dht_peer_handshake_failures_total{namespace="s",job="dht",instance="a",reason="cluster_id"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtForeignPeerRejected",alertstate="firing"}) or vector(0)', eval_time: 15m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtPeerHandshakeRefused fires
    interval: 1m
    input_series:
      - { series: 'dht_peer_handshake_failures_total{namespace="s",job="dht",instance="a",reason="auth"}', values: '0+1x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtPeerHandshakeRefused",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtPeerHandshakeRefused does not fire
    interval: 1m
    input_series:
      - { series: 'dht_peer_handshake_failures_total{namespace="s",job="dht",instance="a",reason="auth"}', values: '0x10 1x80' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtPeerHandshakeRefused",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtRedundancyDegraded fires
    interval: 1m
    input_series:
      - { series: 'dht_ring_safe{namespace="s",job="dht",instance="a"}', values: '0x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRedundancyDegraded",alertstate="firing"}) or vector(0)', eval_time: 100m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtRedundancyDegraded does not fire
    interval: 1m
    input_series:
      - { series: 'dht_ring_safe{namespace="s",job="dht",instance="a"}', values: '0x30 1x2 0x40 1x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRedundancyDegraded",alertstate="firing"}) or vector(0)', eval_time: 100m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtUnderReplicatedNotRecovering fires
    interval: 1m
    input_series:
      - { series: 'dht_replication_under_replicated_objects{namespace="s",job="dht",instance="a"}', values: '10x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtUnderReplicatedNotRecovering",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtUnderReplicatedNotRecovering does not fire
    interval: 1m
    input_series:
      - { series: 'dht_replication_under_replicated_objects{namespace="s",job="dht",instance="a"}', values: '1000-5x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtUnderReplicatedNotRecovering",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtShardToleranceExhausted fires
    interval: 1m
    input_series:
      - { series: 'dht_coding_tolerated_losses{namespace="s",job="dht",instance="a"}', values: '0x30' }
      - { series: 'dht_coding_data_shards{namespace="s",job="dht",instance="a"}', values: '4x30' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtShardToleranceExhausted",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtShardToleranceExhausted does not fire without a code
    interval: 1m
    input_series:
      - { series: 'dht_coding_tolerated_losses{namespace="s",job="dht",instance="a"}', values: '0x30' }
      - { series: 'dht_coding_data_shards{namespace="s",job="dht",instance="a"}', values: '0x30' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtShardToleranceExhausted",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtShardToleranceExhausted does not fire for the view of an isolated node
    interval: 1m
    input_series:
      - { series: 'dht_coding_tolerated_losses{namespace="s",job="dht",instance="a"}', values: '0x30' }
      - { series: 'dht_coding_tolerated_losses{namespace="s",job="dht",instance="b"}', values: '1x30' }
      - { series: 'dht_coding_data_shards{namespace="s",job="dht",instance="a"}', values: '4x30' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtShardToleranceExhausted",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtShardRebuildStalled fires
    interval: 1m
    input_series:
      - { series: 'dht_coding_rebuild_pending_shards{namespace="s",job="dht",instance="a"}', values: '0x30 500x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtShardRebuildStalled",alertstate="firing"}) or vector(0)', eval_time: 85m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtShardRebuildStalled does not fire
    interval: 1m
    input_series:
      - { series: 'dht_coding_rebuild_pending_shards{namespace="s",job="dht",instance="a"}', values: '0x30 500-1x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtShardRebuildStalled",alertstate="firing"}) or vector(0)', eval_time: 85m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtRecodingStalled fires
    interval: 5m
    input_series:
      - { series: 'dht_coding_recode_pending_bytes{namespace="s",job="dht",instance="a"}', values: '1000x230' }
      - { series: 'dht_ring_safe{namespace="s",job="dht",instance="a"}', values: '1x230' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRecodingStalled",alertstate="firing"}) or vector(0)', eval_time: 19h, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtRecodingStalled does not fire
    interval: 5m
    input_series:
      - { series: 'dht_coding_recode_pending_bytes{namespace="s",job="dht",instance="a"}', values: '1000-1x230' }
      - { series: 'dht_ring_safe{namespace="s",job="dht",instance="a"}', values: '1x230' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRecodingStalled",alertstate="firing"}) or vector(0)', eval_time: 19h, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtRepairStale fires
    interval: 1m
    input_series:
      - { series: 'dht_resync_oldest_seconds{namespace="s",job="dht",instance="a"}', values: '0+60x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRepairStale",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtRepairStale does not fire
    interval: 1m
    input_series:
      - { series: 'dht_resync_oldest_seconds{namespace="s",job="dht",instance="a"}', values: '0+60x20 0x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRepairStale",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtHintsStale fires
    interval: 1m
    input_series:
      - { series: 'dht_hints_oldest_timestamp_seconds{namespace="s",job="dht",instance="a"}', values: '0x120' }
      - { series: 'dht_hints_queued{namespace="s",job="dht",instance="a"}', values: '4x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtHintsStale",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtHintsStale does not fire
    interval: 1m
    input_series:
      - { series: 'dht_hints_oldest_timestamp_seconds{namespace="s",job="dht",instance="a"}', values: '0x120' }
      - { series: 'dht_hints_queued{namespace="s",job="dht",instance="a"}', values: '0x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtHintsStale",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtGarbageCollectionBacklog fires
    interval: 1m
    input_series:
      - { series: 'dht_jobs_backlog_age_seconds{namespace="s",job="dht",instance="a",kind="gc"}', values: '0+60x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGarbageCollectionBacklog",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtGarbageCollectionBacklog does not fire
    interval: 1m
    input_series:
      - { series: 'dht_jobs_backlog_age_seconds{namespace="s",job="dht",instance="a",kind="gc"}', values: '0+60x14 0x110' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGarbageCollectionBacklog",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtRecoveryBacklog fires
    interval: 1m
    input_series:
      - { series: 'dht_jobs_backlog_age_seconds{namespace="s",job="dht",instance="a",kind="recovery"}', values: '0+60x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRecoveryBacklog",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtRecoveryBacklog does not fire
    interval: 1m
    input_series:
      - { series: 'dht_jobs_backlog_age_seconds{namespace="s",job="dht",instance="a",kind="recovery"}', values: '0+60x14 0x110' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRecoveryBacklog",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtOutboxBacklog fires
    interval: 1m
    input_series:
      - { series: 'dht_jobs_backlog_age_seconds{namespace="s",job="dht",instance="a",kind="outbox"}', values: '0+60x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtOutboxBacklog",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtOutboxBacklog does not fire
    interval: 1m
    input_series:
      - { series: 'dht_jobs_backlog_age_seconds{namespace="s",job="dht",instance="a",kind="outbox"}', values: '0+60x14 0x110' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtOutboxBacklog",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtBucketNearQuota fires for a named bucket
    interval: 1m
    input_series:
      - { series: 'dht_bucket_quota_used_ratio{namespace="s",job="dht",instance="a",bucket="a"}', values: '0.9x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtBucketNearQuota",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtBucketNearQuota fires without bucket names
    interval: 1m
    input_series:
      - { series: 'dht_bucket_quota_used_ratio{namespace="s",job="dht",instance="a",bucket="(other)"}', values: '0.9x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtBucketNearQuota",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtBucketNearQuota does not fire
    interval: 1m
    input_series:
      - { series: 'dht_bucket_quota_used_ratio{namespace="s",job="dht",instance="a",bucket="(other)"}', values: '0.89x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtBucketNearQuota",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtBucketReplicationIncomplete fires on failures
    interval: 1m
    input_series:
      - { series: 'dht_jobs_bucket_replication_total{namespace="s",job="dht",instance="a",result="failed"}', values: '0+1x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtBucketReplicationIncomplete",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtBucketReplicationIncomplete fires on a skipped object
    interval: 1m
    input_series:
      - { series: 'dht_jobs_bucket_replication_total{namespace="s",job="dht",instance="a",result="skipped"}', values: '0x10 1x110' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtBucketReplicationIncomplete",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtBucketReplicationIncomplete does not fire
    interval: 1m
    input_series:
      - { series: 'dht_jobs_bucket_replication_total{namespace="s",job="dht",instance="a",result="failed"}', values: '0+1x10 10x110' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtBucketReplicationIncomplete",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtOffsiteCopyUnverified fires on gaps
    interval: 1m
    input_series:
      - { series: 'dht_jobs_replication_gaps{namespace="s",job="dht",instance="a"}', values: '1x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtOffsiteCopyUnverified",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtOffsiteCopyUnverified fires without a recent result
    interval: 1m
    input_series:
      - { series: 'dht_jobs_replication_verification_age_seconds{namespace="s",job="dht",instance="a"}', values: '172800+60x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtOffsiteCopyUnverified",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtOffsiteCopyUnverified does not fire
    interval: 1m
    input_series:
      - { series: 'dht_jobs_replication_gaps{namespace="s",job="dht",instance="a"}', values: '5x40 0x80' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtOffsiteCopyUnverified",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtDeclarationNotApplied fires
    interval: 1m
    input_series:
      - { series: 'dht_declaration_state{namespace="s",job="dht",instance="a",state="applied"}', values: '1x120' }
      - { series: 'dht_declaration_state{namespace="s",job="dht",instance="b",state="older"}', values: '1x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDeclarationNotApplied",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtDeclarationNotApplied does not fire
    interval: 1m
    input_series:
      - { series: 'dht_declaration_state{namespace="s",job="dht",instance="a",state="applied"}', values: '1x120' }
      - { series: 'dht_declaration_state{namespace="s",job="dht",instance="b",state="older"}', values: '0x84 1x35' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDeclarationNotApplied",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtDependencyUnavailable fires
    interval: 1m
    input_series:
      - { series: 'dht_dependency_unavailable{namespace="s",job="dht",instance="a",dependency="vault"}', values: '0 1x9' }
      - { series: 'dht_dependency_unavailable{namespace="s",job="dht",instance="b",dependency="vault"}', values: '0x10' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDependencyUnavailable",alertstate="firing"}) or vector(0)', eval_time: 5m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtDependencyUnavailable does not fire
    interval: 1m
    input_series:
      - { series: 'dht_dependency_unavailable{namespace="s",job="dht",instance="a",dependency="vault"}', values: '0x3 1 1 0x4' }
      - { series: 'dht_dependency_unavailable{namespace="s",job="dht",instance="b",dependency="vault"}', values: '0x10' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDependencyUnavailable",alertstate="firing"}) or vector(0)', eval_time: 5m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtWebhookFailing fires
    interval: 1m
    input_series:
      - { series: 'dht_jobs_notifications_total{namespace="s",job="dht",instance="a",result="failed"}', values: '0+1x30' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtWebhookFailing",alertstate="firing"}) or vector(0)', eval_time: 25m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtWebhookFailing does not fire
    interval: 1m
    input_series:
      - { series: 'dht_jobs_notifications_total{namespace="s",job="dht",instance="a",result="failed"}', values: '0+1x5 5x25' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtWebhookFailing",alertstate="firing"}) or vector(0)', eval_time: 25m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtDataLost fires
    interval: 1m
    input_series:
      - { series: 'dht_lost_items{namespace="s",job="dht",instance="a"}', values: '0x5 2x10' }
      - { series: 'dht_lost_items{namespace="s",job="dht",instance="b"}', values: '0x15' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDataLost",alertstate="firing"}) or vector(0)', eval_time: 10m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtDataLost does not fire after the damage is cleared
    interval: 1m
    input_series:
      - { series: 'dht_lost_items{namespace="s",job="dht",instance="a"}', values: '2x5 0x10' }
      - { series: 'dht_lost_items{namespace="s",job="dht",instance="b"}', values: '0x15' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDataLost",alertstate="firing"}) or vector(0)', eval_time: 10m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtObjectsDamaged fires
    interval: 1m
    input_series:
      - { series: 'dht_fsck_damaged_versions{namespace="s",job="dht",instance="a"}', values: '0x5 2x10' }
      - { series: 'dht_fsck_damaged_versions{namespace="s",job="dht",instance="b"}', values: '0x15' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtObjectsDamaged",alertstate="firing"}) or vector(0)', eval_time: 10m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtObjectsDamaged does not fire after the damage is cleared
    interval: 1m
    input_series:
      - { series: 'dht_fsck_damaged_versions{namespace="s",job="dht",instance="a"}', values: '2x5 0x10' }
      - { series: 'dht_fsck_damaged_versions{namespace="s",job="dht",instance="b"}', values: '0x15' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtObjectsDamaged",alertstate="firing"}) or vector(0)', eval_time: 10m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtLifecycleBacklog fires on dht_jobs_backlog_items
    interval: 1m
    input_series:
      - { series: 'dht_jobs_backlog_items{namespace="s",job="dht",instance="a",kind="lifecycle"}', values: '3x400' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtLifecycleBacklog",alertstate="firing"}) or vector(0)', eval_time: 4h, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtLifecycleBacklog does not fire on dht_jobs_backlog_items
    interval: 1m
    input_series:
      - { series: 'dht_jobs_backlog_items{namespace="s",job="dht",instance="a",kind="lifecycle"}', values: '3x100 0x300' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtLifecycleBacklog",alertstate="firing"}) or vector(0)', eval_time: 4h, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtLifecycleBacklog fires on dht_jobs_scan_age_seconds
    interval: 1m
    input_series:
      - { series: 'dht_jobs_scan_age_seconds{namespace="s",job="dht",instance="a"}', values: '90000+60x400' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtLifecycleBacklog",alertstate="firing"}) or vector(0)', eval_time: 4h, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtLifecycleBacklog does not fire on dht_jobs_scan_age_seconds
    interval: 1m
    input_series:
      - { series: 'dht_jobs_scan_age_seconds{namespace="s",job="dht",instance="a"}', values: '0+60x400' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtLifecycleBacklog",alertstate="firing"}) or vector(0)', eval_time: 4h, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtUsageStale fires
    interval: 1m
    input_series:
      - { series: 'dht_jobs_usage_age_seconds{namespace="s",job="dht",instance="a"}', values: '20000+60x400' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtUsageStale",alertstate="firing"}) or vector(0)', eval_time: 4h, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtUsageStale does not fire
    interval: 1m
    input_series:
      - { series: 'dht_jobs_usage_age_seconds{namespace="s",job="dht",instance="a"}', values: '0+60x300 0x100' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtUsageStale",alertstate="firing"}) or vector(0)', eval_time: 4h, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtAntiEntropyStale fires
    interval: 1m
    input_series:
      - { series: 'dht_anti_entropy_last_success_timestamp_seconds{namespace="s",job="dht",instance="a"}', values: '0x1600' }
      - { series: 'dht_replication_factor{namespace="s",job="dht",instance="a"}', values: '3x1600' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtAntiEntropyStale",alertstate="firing"}) or vector(0)', eval_time: 26h, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtAntiEntropyStale does not fire
    interval: 1m
    input_series:
      - { series: 'dht_anti_entropy_last_success_timestamp_seconds{namespace="s",job="dht",instance="a"}', values: '0x1600' }
      - { series: 'dht_replication_factor{namespace="s",job="dht",instance="a"}', values: '1x1600' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtAntiEntropyStale",alertstate="firing"}) or vector(0)', eval_time: 26h, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtRebalanceStuck fires
    interval: 1m
    input_series:
      - { series: 'dht_rebalance_active{namespace="s",job="dht",instance="a"}', values: '1x120' }
      - { series: 'dht_rebalance_transferred_bytes_total{namespace="s",job="dht",instance="a",direction="in"}', values: '5x120' }
      - { series: 'dht_rebalance_pending_objects{namespace="s",job="dht",instance="a"}', values: '9x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRebalanceStuck",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtRebalanceStuck does not fire
    interval: 1m
    input_series:
      - { series: 'dht_rebalance_active{namespace="s",job="dht",instance="a"}', values: '1x120' }
      - { series: 'dht_rebalance_transferred_bytes_total{namespace="s",job="dht",instance="a",direction="in"}', values: '0+5x120' }
      - { series: 'dht_rebalance_pending_objects{namespace="s",job="dht",instance="a"}', values: '9x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtRebalanceStuck",alertstate="firing"}) or vector(0)', eval_time: 90m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtGatewayErrorBudgetBurnFast fires
    interval: 1m
    input_series:
      - { series: 'dht_gateway_requests_total{namespace="s",job="dht",instance="a",code="200"}', values: '0+60x500' }
      - { series: 'dht_gateway_requests_total{namespace="s",job="dht",instance="a",code="503"}', values: '0+6x500' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGatewayErrorBudgetBurnFast",alertstate="firing"}) or vector(0)', eval_time: 400m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtGatewayErrorBudgetBurnFast does not fire
    interval: 1m
    input_series:
      - { series: 'dht_gateway_requests_total{namespace="s",job="dht",instance="a",code="200"}', values: '0+60x500' }
      - { series: 'dht_gateway_requests_total{namespace="s",job="dht",instance="a",code="503"}', values: '0x390 1x109' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGatewayErrorBudgetBurnFast",alertstate="firing"}) or vector(0)', eval_time: 400m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtGatewayErrorBudgetBurnSlow fires
    interval: 1m
    input_series:
      - { series: 'dht_gateway_requests_total{namespace="s",job="dht",instance="a",code="200"}', values: '0+60x500' }
      - { series: 'dht_gateway_requests_total{namespace="s",job="dht",instance="a",code="503"}', values: '0+6x500' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGatewayErrorBudgetBurnSlow",alertstate="firing"}) or vector(0)', eval_time: 400m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtGatewayErrorBudgetBurnSlow does not fire
    interval: 1m
    input_series:
      - { series: 'dht_gateway_requests_total{namespace="s",job="dht",instance="a",code="200"}', values: '0+60x500' }
      - { series: 'dht_gateway_requests_total{namespace="s",job="dht",instance="a",code="503"}', values: '0x390 1x109' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGatewayErrorBudgetBurnSlow",alertstate="firing"}) or vector(0)', eval_time: 400m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtGatewayLatencyHigh fires
    interval: 1m
    input_series:
      - { series: 'dht_gateway_request_duration_seconds_bucket{namespace="s",job="dht",instance="a",method="HEAD",le="0.1"}', values: '0x90' }
      - { series: 'dht_gateway_request_duration_seconds_bucket{namespace="s",job="dht",instance="a",method="HEAD",le="2"}', values: '0+9x90' }
      - { series: 'dht_gateway_request_duration_seconds_bucket{namespace="s",job="dht",instance="a",method="HEAD",le="+Inf"}', values: '0+9x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGatewayLatencyHigh",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtGatewayLatencyHigh does not fire
    interval: 1m
    input_series:
      - { series: 'dht_gateway_request_duration_seconds_bucket{namespace="s",job="dht",instance="a",method="PUT",le="0.1"}', values: '0x90' }
      - { series: 'dht_gateway_request_duration_seconds_bucket{namespace="s",job="dht",instance="a",method="PUT",le="2"}', values: '0+9x90' }
      - { series: 'dht_gateway_request_duration_seconds_bucket{namespace="s",job="dht",instance="a",method="PUT",le="+Inf"}', values: '0+9x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGatewayLatencyHigh",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtGatewayQuorumFailures fires
    interval: 1m
    input_series:
      - { series: 'dht_gateway_quorum_failures_total{namespace="s",job="dht",instance="a",op="put"}', values: '0+1x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGatewayQuorumFailures",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtGatewayQuorumFailures does not fire
    interval: 1m
    input_series:
      - { series: 'dht_gateway_quorum_failures_total{namespace="s",job="dht",instance="a",op="put"}', values: '0x5 9x85' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGatewayQuorumFailures",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtGatewayOverloaded fires
    interval: 1m
    input_series:
      - { series: 'dht_gateway_rejected_requests_total{namespace="s",job="dht",instance="a",reason="overload"}', values: '0+1x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGatewayOverloaded",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtGatewayOverloaded does not fire
    interval: 1m
    input_series:
      - { series: 'dht_gateway_rejected_requests_total{namespace="s",job="dht",instance="a",reason="overload"}', values: '0x5 9x85' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtGatewayOverloaded",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtStorageCorruption fires
    interval: 1m
    input_series:
      - { series: 'dht_storage_corruptions_total{namespace="s",job="dht",instance="a",stage="read"}', values: '0x10 1x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtStorageCorruption",alertstate="firing"}) or vector(0)', eval_time: 15m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtStorageCorruption does not fire
    interval: 1m
    input_series:
      - { series: 'dht_storage_corruptions_total{namespace="s",job="dht",instance="a",stage="read"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtStorageCorruption",alertstate="firing"}) or vector(0)', eval_time: 15m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtStorageCorruption fires
    interval: 1m
    input_series:
      - { series: 'dht_storage_corruptions_total{namespace="s",job="dht",instance="a",stage="startup"}', values: '2x60' }
      - { series: 'process_start_time_seconds{namespace="s",job="dht",instance="a"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtStorageCorruption",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtStorageReadOnly fires
    interval: 1m
    input_series:
      - { series: 'dht_storage_read_only{namespace="s",job="dht",instance="a"}', values: '1x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtStorageReadOnly",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtStorageReadOnly does not fire
    interval: 1m
    input_series:
      - { series: 'dht_storage_read_only{namespace="s",job="dht",instance="a"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtStorageReadOnly",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtDriveDown fires
    interval: 1m
    input_series:
      - { series: 'dht_drive_up{namespace="s",job="dht",instance="a",drive="/a"}', values: '1x60' }
      - { series: 'dht_drive_up{namespace="s",job="dht",instance="a",drive="/b"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDriveDown",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtDriveDown names each drive once, as HOST:/path
    interval: 1m
    input_series:
      - { series: 'dht_drive_up{namespace="s",job="dht",instance="10.0.0.2:9464",drive="/d/.dht"}', values: '0x60' }
      - { series: 'dht_cluster_drive_offline{namespace="s",job="dht",instance="a",host="b",path="/d"}', values: '1x60' }
      - { series: 'dht_cluster_drive_offline{namespace="s",job="dht",instance="c",host="b",path="/d"}', values: '1x60' }
    promql_expr_test:
      - { expr: 'count by (host, path) (ALERTS{alertname="DhtDriveDown",alertstate="firing"})', eval_time: 20m, exp_samples: [{ labels: '{host="b",path="/d"}', value: 1 }] }
  - name: DhtDriveDown does not fire
    interval: 1m
    input_series:
      - { series: 'dht_drive_up{namespace="s",job="dht",instance="a",drive="/a"}', values: '1x60' }
      - { series: 'dht_drive_up{namespace="s",job="dht",instance="a",drive="/b"}', values: '1x17 0x2 1x40' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDriveDown",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtDiskNearlyFull fires
    interval: 1m
    input_series:
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="a"}', values: '50x500' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="a"}', values: '1000x500' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDiskNearlyFull",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtDiskNearlyFull fires when inodes run out
    interval: 1m
    input_series:
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="a"}', values: '500x500' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="a"}', values: '1000x500' }
      - { series: 'dht_storage_inodes_available{namespace="s",job="dht",instance="a"}', values: '50x500' }
      - { series: 'dht_storage_inode_capacity{namespace="s",job="dht",instance="a"}', values: '1000x500' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDiskNearlyFull",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtDiskNearlyFull does not fire
    interval: 1m
    input_series:
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="a"}', values: '500x500' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="a"}', values: '1000x500' }
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="b"}', values: '0x500' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="b"}', values: '0x500' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDiskNearlyFull",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtDiskNearlyFull does not fire well above the reserve
    interval: 1m
    input_series:
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="a"}', values: '14x500' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="a"}', values: '200x500' }
      - { series: 'dht_storage_disk_reserve_bytes{namespace="s",job="dht",instance="a"}', values: '1x500' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDiskNearlyFull",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtDiskNearlyFull fires near a large reserve
    interval: 1m
    input_series:
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="a"}', values: '52x500' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="a"}', values: '200x500' }
      - { series: 'dht_storage_disk_reserve_bytes{namespace="s",job="dht",instance="a"}', values: '50x500' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDiskNearlyFull",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtDiskNearlyFull does not fire while deleted space can be freed
    interval: 1m
    input_series:
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="a"}', values: '50x700' }
      - { series: 'dht_storage_disk_reclaimable_bytes{namespace="s",job="dht",instance="a"}', values: '300x700' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="a"}', values: '1000x700' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDiskNearlyFull",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtDiskNearlyFull fires if too little can be freed
    interval: 1m
    input_series:
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="a"}', values: '50x700' }
      - { series: 'dht_storage_disk_reclaimable_bytes{namespace="s",job="dht",instance="a"}', values: '30x700' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="a"}', values: '1000x700' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDiskNearlyFull",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtDiskFillingUp does not fire while only deleted space grows
    interval: 1m
    input_series:
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="a"}', values: '400-0.5x700' }
      - { series: 'dht_storage_disk_reclaimable_bytes{namespace="s",job="dht",instance="a"}', values: '0+0.5x700' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="a"}', values: '1000x700' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDiskFillingUp",alertstate="firing"}) or vector(0)', eval_time: 10h, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtDiskFillingUp fires while uploads use up the deleted space
    interval: 1m
    input_series:
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="a"}', values: '90x700' }
      - { series: 'dht_storage_disk_reclaimable_bytes{namespace="s",job="dht",instance="a"}', values: '350-0.5x700' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="a"}', values: '1000x700' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDiskFillingUp",alertstate="firing"}) or vector(0)', eval_time: 10h, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtDiskFillingUp fires
    interval: 1m
    input_series:
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="a"}', values: '400-0.5x700' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="a"}', values: '1000x700' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDiskFillingUp",alertstate="firing"}) or vector(0)', eval_time: 10h, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtDiskFillingUp does not fire
    interval: 1m
    input_series:
      - { series: 'dht_storage_disk_available_bytes{namespace="s",job="dht",instance="a"}', values: '200x700' }
      - { series: 'dht_storage_disk_capacity_bytes{namespace="s",job="dht",instance="a"}', values: '1000x700' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtDiskFillingUp",alertstate="firing"}) or vector(0)', eval_time: 10h, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtStorageSlow fires
    interval: 1m
    input_series:
      - { series: 'dht_storage_operation_duration_seconds_bucket{namespace="s",job="dht",instance="a",op="fsync",le="0.1"}', values: '0x90' }
      - { series: 'dht_storage_operation_duration_seconds_bucket{namespace="s",job="dht",instance="a",op="fsync",le="2"}', values: '0+9x90' }
      - { series: 'dht_storage_operation_duration_seconds_bucket{namespace="s",job="dht",instance="a",op="fsync",le="+Inf"}', values: '0+9x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtStorageSlow",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtStorageSlow does not fire
    interval: 1m
    input_series:
      - { series: 'dht_storage_operation_duration_seconds_bucket{namespace="s",job="dht",instance="a",op="fsync",le="0.1"}', values: '0+9x90' }
      - { series: 'dht_storage_operation_duration_seconds_bucket{namespace="s",job="dht",instance="a",op="fsync",le="2"}', values: '0+9x90' }
      - { series: 'dht_storage_operation_duration_seconds_bucket{namespace="s",job="dht",instance="a",op="fsync",le="+Inf"}', values: '0+9x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtStorageSlow",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtClockSkew fires
    interval: 1m
    input_series:
      - { series: 'dht_clock_skew_seconds{namespace="s",job="dht",instance="a"}', values: '-60x30' }
      - { series: 'dht_clock_confirmed{namespace="s",job="dht",instance="a"}', values: '1x30' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtClockSkew",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtClockSkew fires without a confirmed time
    interval: 1m
    input_series:
      - { series: 'dht_clock_skew_seconds{namespace="s",job="dht",instance="a"}', values: '0x30' }
      - { series: 'dht_clock_confirmed{namespace="s",job="dht",instance="a"}', values: '0x30' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtClockSkew",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtClockSkew does not fire
    interval: 1m
    input_series:
      - { series: 'dht_clock_skew_seconds{namespace="s",job="dht",instance="a"}', values: '2x30' }
      - { series: 'dht_clock_confirmed{namespace="s",job="dht",instance="a"}', values: '1x17 0x3 1x10' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtClockSkew",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtEventLoopBlocked fires
    interval: 1m
    input_series:
      - { series: 'nodejs_eventloop_lag_p99_seconds{namespace="s",job="dht",instance="a"}', values: '2x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtEventLoopBlocked",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtEventLoopBlocked does not fire
    interval: 1m
    input_series:
      - { series: 'nodejs_eventloop_lag_p99_seconds{namespace="s",job="dht",instance="a"}', values: '0.01x20 2x3 0.01x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtEventLoopBlocked",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtKubernetesApiFailing fires
    interval: 1m
    input_series:
      - { series: 'dht_kubernetes_requests_total{namespace="s",job="dht",instance="a",code="403"}', values: '0+1x90' }
      - { series: 'dht_kubernetes_requests_total{namespace="s",job="dht",instance="a",code="200"}', values: '0x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtKubernetesApiFailing",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtKubernetesApiFailing does not fire
    interval: 1m
    input_series:
      - { series: 'dht_kubernetes_requests_total{namespace="s",job="dht",instance="a",code="403"}', values: '0+1x90' }
      - { series: 'dht_kubernetes_requests_total{namespace="s",job="dht",instance="a",code="200"}', values: '0+1x90' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtKubernetesApiFailing",alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtHostToleranceReduced fires while the nodes report it, without any history
    interval: 1m
    input_series:
      - { series: 'dht_cluster_tolerated_outages{namespace="s",job="dht",instance="a",domain="host"}', values: '0x60' }
      - { series: 'dht_cluster_tolerated_outages{namespace="s",job="dht",instance="a",domain="drive"}', values: '1x60' }
      - { series: 'dht_ring_safe{namespace="s",job="dht",instance="a"}', values: '0x60' }
      - { series: 'dht_cluster_health_cause{namespace="s",job="dht",instance="a",cause="host-tolerance-reduced"}', values: '1x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtHostToleranceReduced",alertstate="firing"}) or vector(0)', eval_time: 50m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtHostToleranceReduced fires if it falls in a healthy cluster
    interval: 1m
    input_series:
      - { series: 'dht_cluster_tolerated_outages{namespace="s",job="dht",instance="a",domain="host"}', values: '1x10 0x50' }
      - { series: 'dht_cluster_tolerated_outages{namespace="s",job="dht",instance="a",domain="drive"}', values: '1x60' }
      - { series: 'dht_ring_safe{namespace="s",job="dht",instance="a"}', values: '1x60' }
      - { series: 'dht_cluster_health_cause{namespace="s",job="dht",instance="a",cause="host-tolerance-reduced"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtHostToleranceReduced",alertstate="firing"}) or vector(0)', eval_time: 50m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtHostToleranceReduced does not fire on a single host
    interval: 1m
    input_series:
      - { series: 'dht_cluster_tolerated_outages{namespace="s",job="dht",instance="a",domain="host"}', values: '0x60' }
      - { series: 'dht_cluster_tolerated_outages{namespace="s",job="dht",instance="a",domain="drive"}', values: '1x60' }
      - { series: 'dht_ring_safe{namespace="s",job="dht",instance="a"}', values: '1x60' }
      - { series: 'dht_cluster_health_cause{namespace="s",job="dht",instance="a",cause="host-tolerance-reduced"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtHostToleranceReduced",alertstate="firing"}) or vector(0)', eval_time: 50m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtHostToleranceReduced does not fire after a shrink to a single node
    interval: 1m
    input_series:
      - { series: 'dht_cluster_tolerated_outages{namespace="s",job="dht",instance="a",domain="host"}', values: '1x10 0x50' }
      - { series: 'dht_cluster_tolerated_outages{namespace="s",job="dht",instance="a",domain="drive"}', values: '1x10 0x50' }
      - { series: 'dht_ring_safe{namespace="s",job="dht",instance="a"}', values: '1x60' }
      - { series: 'dht_cluster_health_cause{namespace="s",job="dht",instance="a",cause="host-tolerance-reduced"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtHostToleranceReduced",alertstate="firing"}) or vector(0)', eval_time: 50m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtHostToleranceReduced does not fire during a long rolling update
    interval: 1m
    input_series:
      - { series: 'dht_cluster_tolerated_outages{namespace="s",job="dht",instance="a",domain="host"}', values: '1x10 0x50' }
      - { series: 'dht_cluster_tolerated_outages{namespace="s",job="dht",instance="a",domain="drive"}', values: '2x10 1x50' }
      - { series: 'dht_ring_safe{namespace="s",job="dht",instance="a"}', values: '1x10 0x50' }
      - { series: 'dht_cluster_health_cause{namespace="s",job="dht",instance="a",cause="host-tolerance-reduced"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtHostToleranceReduced",alertstate="firing"}) or vector(0)', eval_time: 50m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtScaleDownBlocked fires
    interval: 1m
    input_series:
      - { series: 'dht_kubernetes_scale_down_deadline_timestamp_seconds{namespace="s",job="dht",instance="a",reason="space"}', values: '0x10 43800x20' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtScaleDownBlocked",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtScaleDownBlocked does not fire while a member restarts
    interval: 1m
    input_series:
      - { series: 'dht_kubernetes_scale_down_deadline_timestamp_seconds{namespace="s",job="dht",instance="a",reason="space"}', values: '0x18 44280x2 0x10' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtScaleDownBlocked",alertstate="firing"}) or vector(0)', eval_time: 20m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: DhtMembersFlapping fires
    interval: 15s
    input_series:
      - { series: 'dht_ring_members{namespace="s",job="dht",instance="a",state="suspect"}', values: '0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 ' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtMembersFlapping",alertstate="firing"}) or vector(0)', eval_time: 50m, exp_samples: [{ labels: '{}', value: 1 }] }
  - name: DhtMembersFlapping does not fire
    interval: 15s
    input_series:
      - { series: 'dht_ring_members{namespace="s",job="dht",instance="a",state="suspect"}', values: '0x10 1x4 0x10 1x4 0x220' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="DhtMembersFlapping",alertstate="firing"}) or vector(0)', eval_time: 50m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: the error ratio is recorded per cluster and is absent without requests
    interval: 1m
    input_series:
      - { series: 'dht_gateway_requests_total{namespace="s",job="dht",code="200"}', values: '0+3x400' }
      - { series: 'dht_gateway_requests_total{namespace="s",job="dht",code="503"}', values: '0+1x400' }
      - { series: 'dht_gateway_requests_total{namespace="z",job="dht",code="200"}', values: '0x400' }
    promql_expr_test:
      - { expr: 'job:dht_gateway_request_errors:ratio_rate5m', eval_time: 380m, exp_samples: [{ labels: 'job:dht_gateway_request_errors:ratio_rate5m{namespace="s",job="dht"}', value: 0.25 }] }
      - { expr: 'job:dht_gateway_request_errors:ratio_rate30m', eval_time: 380m, exp_samples: [{ labels: 'job:dht_gateway_request_errors:ratio_rate30m{namespace="s",job="dht"}', value: 0.25 }] }
      - { expr: 'job:dht_gateway_request_errors:ratio_rate1h', eval_time: 380m, exp_samples: [{ labels: 'job:dht_gateway_request_errors:ratio_rate1h{namespace="s",job="dht"}', value: 0.25 }] }
      - { expr: 'job:dht_gateway_request_errors:ratio_rate6h', eval_time: 380m, exp_samples: [{ labels: 'job:dht_gateway_request_errors:ratio_rate6h{namespace="s",job="dht"}', value: 0.25 }] }

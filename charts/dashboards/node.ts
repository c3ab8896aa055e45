/** The `dht / Node` dashboard: per-node storage, process and pod metrics. */
import type { Dashboard } from '@grafana/grafana-foundation-sdk/dashboard';
import { buildDashboard, type Row } from './dashboard.ts';
import { buildJobsRow } from './jobs-row.ts';
import { barGauge, heatmap, timeSeries, stat } from './panels.ts';
import {
  buckets,
  increase,
  increaseOverRange,
  nodeValue,
  selectFreeBytes,
  selector,
  onlyNodes,
  onlyScraped,
  quantile,
  query,
  rate,
} from './queries.ts';

const DATA_PVCS = 'namespace=~"$namespace",persistentvolumeclaim=~"data-($job)-[0-9]+"';

export function buildNodeDashboard(): Dashboard {
  return buildDashboard({
    uid: 'dht-node',
    title: 'dht / Node',
    description: 'Storage, process and pod metrics for each node. Select instances above to compare them.',
    rows: [
      buildStorageRow(),
      buildDrivesRow(),
      buildMaintenanceRow(),
      buildJobsRow(),
      buildRuntimeRow(),
      buildKubernetesRow(),
    ],
  });
}

/** Counts the events of each node in the time range. Only a running node can confirm that it has had none. */
const countEvents = (counter: string): string =>
  `sum by (instance) (${increaseOverRange(counter)} > 0 or ${onlyScraped(increaseOverRange(counter))})`;

function buildStorageRow(): Row {
  return {
    title: 'Storage',
    panels: [
      timeSeries({
        title: 'Objects',
        unit: 'short',
        description:
          'Live objects stored on each node. A new node stays below the others until rebalancing finishes; see ' +
          'the Rebalancing row of dht / Ring.',
        queries: [query(`max by (instance) (${selector('dht_storage_objects')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Object bytes',
        unit: 'bytes',
        description:
          'Total size of live objects. It is proportional to the share of the ring that a node replicates. Disk ' +
          'usage is higher because of log overhead.',
        queries: [query(`max by (instance) (${selector('dht_storage_objects_bytes')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Tombstones',
        unit: 'short',
        description:
          'A tombstone is kept for at least one day and until every replica has it. Steady growth with few ' +
          'deletes indicates that a replica is down.',
        queries: [query(`max by (instance) (${selector('dht_storage_tombstones')})`, '{{instance}}')],
      }),
      barGauge({
        title: 'Disk used',
        unit: 'percentunit',
        min: 0,
        max: 1,
        decimals: 1,
        steps: [
          [0, 'green'],
          [0.85, 'yellow'],
          [0.92, 'orange'],
          [0.97, 'red'],
        ],
        description:
          'Data volume utilization, including the files of other programs. The node rejects uploads when only its ' +
          'reserve is free. Expand the volumes or add a node.',
        queries: [
          query(
            `max by (instance) (1 - ${onlyScraped(selectFreeBytes())} / ` +
              `${nodeValue('dht_storage_disk_capacity_bytes')})`,
            '{{instance}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Free disk space',
        unit: 'bytes',
        description:
          'Reclaimable space is freed near the reserve, below which uploads are rejected. An even decline on all ' +
          'nodes is data growth. A decline on one node suggests that another process shares the volume.',
        queries: [
          query(`min by (instance) (${selector('dht_storage_disk_available_bytes')})`, '{{instance}}'),
          query(`max by (instance) (${selector('dht_storage_disk_reclaimable_bytes')})`, '{{instance}} reclaimable'),
          query(`max by (instance) (${selector('dht_storage_disk_reserve_bytes')})`, '{{instance}} reserve'),
        ],
      }),
      timeSeries({
        title: 'Read-only mode',
        unit: 'bool_yes_no',
        softMax: 1,
        description:
          'Nodes that reject new objects to protect their volume. Deletes still succeed. Free space or expand ' +
          'the volume; no restart is required.',
        queries: [query(`max by (instance) (${selector('dht_storage_read_only')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'fsync latency, p99',
        unit: 's',
        limit: 0.5,
        description:
          'Time to make a batch of writes durable. With three replicas, a write waits for the second-fastest ' +
          'disk. Above 0.5 s the disk is the bottleneck. Above 10 s the node exits so that other replicas take ' +
          'over.',
        queries: [
          query(quantile(0.99, 'dht_storage_operation_duration_seconds', ['instance'], 'op="fsync"'), '{{instance}}'),
        ],
      }),
      timeSeries({
        title: 'Storage operations',
        unit: 'ops',
        description:
          'Local store operations and fsyncs on the selected nodes. Errors indicate a failed, full or corrupt ' +
          'disk; check the node log.',
        queries: [query(`sum by (op, result) (${rate('dht_storage_operations_total')})`, '{{op}} {{result}}')],
      }),
      timeSeries({
        title: 'Storage latency, p99',
        unit: 's',
        description:
          'Local store latency, including fsync but no network time. Write latency far above fsync latency ' +
          'indicates an overloaded node. Read latency far above other nodes indicates a slow disk.',
        queries: [
          query(quantile(0.99, 'dht_storage_operation_duration_seconds', ['instance', 'op']), '{{instance}} {{op}}'),
        ],
      }),
      timeSeries({
        title: 'Store size on disk',
        unit: 'bytes',
        description:
          'Combined size of the log, checkpoint, large objects and the ballast file that reserves emergency ' +
          'space. If volume usage is much higher, other files share the volume.',
        queries: [query(`max by (instance) (${selector('dht_storage_disk_used_bytes')})`, '{{instance}}')],
      }),
      heatmap({
        title: 'fsync latency distribution',
        unit: 's',
        description:
          'fsync latency across the selected nodes. A second, higher band indicates that one disk is slower ' +
          'than the others.',
        queries: [query(buckets('dht_storage_operation_duration_seconds', 'op="fsync"'), '{{le}}')],
      }),
      stat({
        title: 'Corruptions detected',
        unit: 'short',
        width: 8,
        steps: [
          [0, 'green'],
          [1, 'red'],
        ],
        description:
          'Checksum failures in the selected time range. Corrupt data is repaired automatically from another ' +
          'replica. Replace the disk if this recurs.',
        queries: [query(countEvents('dht_storage_corruptions_total'), '{{instance}}')],
      }),
      stat({
        title: 'Objects repaired',
        unit: 'short',
        width: 8,
        description:
          'Corrupt objects repaired from another replica in the selected time range. If fewer were repaired ' +
          'than detected, a source replica may be down.',
        queries: [query(countEvents('dht_storage_healed_objects_total'), '{{instance}}')],
      }),
    ],
  };
}

function buildDrivesRow(): Row {
  return {
    title: 'Drives',
    panels: [
      timeSeries({
        title: 'Drives up',
        unit: 'bool_yes_no',
        softMax: 1,
        description:
          'Whether the node of each drive is ready, on hosts with several data directories. If not, run dht ' +
          'status on the host for the reason.',
        queries: [query(`min by (instance, drive) (${selector('dht_drive_up')})`, '{{instance}} {{drive}}')],
      }),
      timeSeries({
        title: 'Drive restarts',
        unit: 'short',
        description:
          'Restarts of the node of each drive, on hosts with several data directories. Repeated restarts suggest ' +
          'a failing drive; check the kernel log.',
        queries: [
          query(`sum by (instance, drive) (${increase('dht_drive_restarts_total')})`, '{{instance}} {{drive}}'),
        ],
      }),
    ],
  };
}

function buildMaintenanceRow(): Row {
  return {
    title: 'Storage maintenance',
    panels: [
      timeSeries({
        title: 'Log size',
        unit: 'bytes',
        description:
          'Total and live log size. Compaction starts when less than half is live. A total that stays at three ' +
          'times the live size means that the disk cannot keep up.',
        queries: [
          query(`max by (instance) (${selector('dht_storage_log_bytes')})`, '{{instance}}'),
          query(`max by (instance) (${selector('dht_storage_log_live_bytes')})`, '{{instance}} live'),
        ],
      }),
      timeSeries({
        title: 'Log size since last checkpoint',
        unit: 'bytes',
        description:
          'Log data to replay on restart. A checkpoint is written about every 256 MiB. More than twice that ' +
          'suggests failing checkpoints; check the node log.',
        queries: [query(`max by (instance) (${selector('dht_storage_log_since_checkpoint_bytes')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Last checkpoint duration',
        unit: 's',
        description:
          'Time to write the latest checkpoint, including throttling. Several minutes on a node with few ' +
          'objects indicates a slow or saturated disk.',
        queries: [query(`max by (instance) (${selector('dht_storage_checkpoint_duration_seconds')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Compaction throughput',
        unit: 'binBps',
        description:
          'Live data rewritten to reclaim old log segments, in bursts of up to 64 MiB/s. Continuous compaction ' +
          'indicates a workload dominated by overwrites or deletes.',
        queries: [query(`sum by (instance) (${rate('dht_storage_compacted_bytes_total')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Time since last full scrub',
        unit: 's',
        description:
          'Time since all objects were last verified, or since startup if no pass has completed. A pass takes ' +
          'two weeks. Above three weeks, the disk is saturated or the node restarts too often. The ' +
          'projected duration of a pass is 0 until it is measured.',
        queries: [
          query(
            `max by (instance) (time() - ${selector('dht_storage_scrub_last_success_timestamp_seconds')})`,
            '{{instance}}',
          ),
          query(
            `max by (instance) (${selector('dht_storage_scrub_projected_duration_seconds')})`,
            '{{instance}} projected',
          ),
        ],
      }),
      timeSeries({
        title: 'Scrub rate',
        unit: 'ops',
        description:
          'Objects verified by the background scrub. corrupt: checksum mismatch, repaired from another replica. ' +
          'error: the disk read failed.',
        queries: [query(`sum by (result) (${rate('dht_storage_scrubbed_objects_total')})`, '{{result}}')],
      }),
      timeSeries({
        title: 'Tombstones purged',
        unit: 'short',
        description:
          'Tombstones removed by tombstone GC once they are a day old and present on all replicas. No purges ' +
          'for days while tombstones accumulate indicates that a replica is down.',
        queries: [query(`sum by (instance) (${increase('dht_storage_tombstones_purged_total')})`, '{{instance}}')],
      }),
    ],
  };
}

function buildRuntimeRow(): Row {
  return {
    title: 'Process',
    panels: [
      timeSeries({
        title: 'CPU',
        unit: 'percentunit',
        description:
          'CPU cores in use. Requests are handled on a single thread, so a value near 100% means that the node ' +
          'is saturated; add nodes.',
        queries: [query(`max by (instance) (${onlyNodes(rate('process_cpu_seconds_total'))})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Memory',
        unit: 'bytes',
        description:
          'Resident memory and JavaScript heap. Compare with the container limit. The index cache grows up to ' +
          'DHT_INDEX_MEMORY.',
        queries: [
          query(`max by (instance) (${onlyNodes(selector('process_resident_memory_bytes'))})`, '{{instance}}'),
          query(`max by (instance) (${onlyNodes(selector('nodejs_heap_size_used_bytes'))})`, '{{instance}} heap'),
        ],
      }),
      timeSeries({
        title: 'Event loop lag, p99',
        unit: 's',
        limit: 0.5,
        description:
          'Above 0.5 s, peers begin to suspect the node. The usual causes are insufficient CPU and excessive ' +
          'load.',
        queries: [
          query(`max by (instance) (${onlyNodes(selector('nodejs_eventloop_lag_p99_seconds'))})`, '{{instance}}'),
        ],
      }),
      timeSeries({
        title: 'Event loop lag, median',
        unit: 's',
        description: 'A median event loop lag above 10 ms indicates that the node is persistently short of CPU.',
        queries: [
          query(`max by (instance) (${onlyNodes(selector('nodejs_eventloop_lag_p50_seconds'))})`, '{{instance}}'),
        ],
      }),
      timeSeries({
        title: 'Garbage collection',
        unit: 'percentunit',
        description: 'Fraction of time spent in garbage collection pauses. Above 10%, the node needs more memory.',
        queries: [query(`sum by (instance) (${onlyNodes(rate('nodejs_gc_duration_seconds_sum'))})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'File descriptors',
        unit: 'short',
        description:
          'Open files and sockets, bounded by the connection limits. Steady growth under constant load ' +
          'indicates a leak; report it.',
        queries: [query(`max by (instance) (${onlyNodes(selector('process_open_fds'))})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Uptime',
        unit: 's',
        description:
          'Time since each process started. Low values on all nodes follow an upgrade or drain. If one node ' +
          'restarts repeatedly, check its previous log.',
        queries: [
          query(`max by (instance) (time() - ${onlyNodes(selector('process_start_time_seconds'))})`, '{{instance}}'),
        ],
      }),
      timeSeries({
        title: 'Clock skew',
        unit: 's',
        description: "How far each node's clock is ahead of its peers'. Negative values mean behind.",
        queries: [query(`max by (instance) (${selector('dht_clock_skew_seconds')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Time confirmed',
        unit: 'short',
        description: '1 if a majority of clocks confirms the time. At 0, the node postpones time-based deletions.',
        queries: [query(`min by (instance) (${selector('dht_clock_confirmed')})`, '{{instance}}')],
      }),
    ],
  };
}

/**
 * These series come from kube-state-metrics and the kubelet and carry their `job` and `instance` labels. They are
 * therefore selected by StatefulSet name, which equals `$job`.
 */
function buildKubernetesRow(): Row {
  return {
    title: 'Kubernetes',
    panels: [
      timeSeries({
        title: 'Desired and ready pods',
        unit: 'short',
        description:
          'Requires kube-state-metrics. If a pod stays unready for several minutes, inspect it with kubectl ' +
          'describe.',
        queries: [
          query(
            'max by (statefulset) (kube_statefulset_replicas{namespace=~"$namespace",statefulset=~"$job"})',
            '{{statefulset}} desired',
          ),
          query(
            'max by (statefulset) ' +
              '(kube_statefulset_status_replicas_ready{namespace=~"$namespace",statefulset=~"$job"})',
            '{{statefulset}} ready',
          ),
        ],
      }),
      timeSeries({
        title: 'Container restarts',
        unit: 'short',
        description:
          'Requires kube-state-metrics. A single restart is harmless. For repeated restarts, check kubectl ' +
          'describe for OOMKilled or a failing liveness probe.',
        queries: [
          query(
            'sum by (pod) ' +
              '(increase(kube_pod_container_status_restarts_total{' +
              'namespace=~"$namespace",pod=~"($job)-[0-9]+"}[$__rate_interval]))',
            '{{pod}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Container memory utilization',
        unit: 'percentunit',
        limit: 0.9,
        softMax: 1,
        description:
          'Working set as a fraction of the memory limit. Requires cAdvisor and kube-state-metrics. Near 100% ' +
          'the container is OOM-killed; raise resources.limits.memory.',
        queries: [
          query(
            'max by (pod) ' +
              '(container_memory_working_set_bytes{namespace=~"$namespace",pod=~"($job)-[0-9]+",container!=""}) / ' +
              'on (pod) max by (pod) ' +
              '(kube_pod_container_resource_limits{namespace=~"$namespace",pod=~"($job)-[0-9]+",resource="memory"})',
            '{{pod}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Volume utilization',
        unit: 'percentunit',
        limit: 0.85,
        softMax: 1,
        description:
          'Volume usage as reported by the kubelet. Requires the kubelet volume metrics. Expand the PVCs when ' +
          'usage approaches the threshold.',
        queries: [
          query(
            'max by (persistentvolumeclaim) ' +
              `(kubelet_volume_stats_used_bytes{${DATA_PVCS}} / kubelet_volume_stats_capacity_bytes{${DATA_PVCS}})`,
            '{{persistentvolumeclaim}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Kubernetes API requests',
        unit: 'ops',
        description:
          '403: the Role lacks a permission. timeout, error: the API server is unreachable. Nodes keep serving ' +
          'without the API, but treat a scale-down as a restart.',
        queries: [
          query(
            `sum by (resource, verb, code) (${rate('dht_kubernetes_requests_total')})`,
            '{{verb}} {{resource}}: {{code}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Time since last Kubernetes API sync',
        unit: 's',
        description:
          'Each node reads its StatefulSet about once a minute. If this value keeps rising, the node cannot ' +
          'distinguish a scale-down from a restart.',
        queries: [
          query(
            'max by (instance) (time() - ' +
              `(${selector('dht_kubernetes_last_sync_timestamp_seconds', 'resource="statefulsets"')} > 0))`,
            '{{instance}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Time until scale-down deadline',
        unit: 's',
        description:
          'Time until Kubernetes kills a surplus pod that may not leave, by reason. Normally empty. Run dht status ' +
          'for the command that ends the wait.',
        queries: [
          query(
            `min by (job, reason) (${selector('dht_kubernetes_scale_down_deadline_timestamp_seconds')} > 0) ` +
              '- time()',
            '{{job}}: {{reason}}',
          ),
        ],
      }),
    ],
  };
}

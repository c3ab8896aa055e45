/** Exports the store's checkpoint and compaction statistics as metrics and as a one-line summary. */
import type { Meter } from '../../../common/ports/meter.ts';
import type { MaintenanceStats } from '../../../storage/maintenance/log-maintenance.ts';

const COUNTERS = [
  ['checkpoints', 'dht_storage_checkpoints_total', 'Checkpoints written.'],
  ['compactedSegments', 'dht_storage_compacted_segments_total', 'Log segments compacted.'],
  ['copiedBytes', 'dht_storage_compacted_bytes_total', 'Bytes rewritten by compaction.'],
  ['removedSegments', 'dht_storage_removed_segments_total', 'Log segments deleted.'],
  ['indexReads', 'dht_storage_index_reads_total', 'Index file reads: cache misses, merges and scans.'],
  ['indexWrittenBytes', 'dht_storage_index_written_bytes_total', 'Bytes written to index files.'],
] as const;

export function registerMaintenanceMetrics(meter: Meter, getStats: () => MaintenanceStats | null): void {
  const liveBytes = meter.gauge({
    name: 'dht_storage_log_live_bytes',
    help: 'Log bytes that current records and their bodies take.',
  });
  const sinceCheckpointBytes = meter.gauge({
    name: 'dht_storage_log_since_checkpoint_bytes',
    help: 'Log bytes that a restart would replay.',
  });
  const checkpointBytes = meter.gauge({
    name: 'dht_storage_checkpoint_bytes',
    help: 'Disk space used by the index and its checkpoint.',
  });
  const checkpointSeconds = meter.gauge({
    name: 'dht_storage_checkpoint_duration_seconds',
    help: 'Time taken to write the latest checkpoint.',
  });
  const counters = COUNTERS.map(([field, name, help]) => ({ field, counter: meter.counter({ name, help }), last: 0 }));
  meter.onScrape(() => {
    const stats = getStats();
    if (stats === null) return;
    liveBytes.set(stats.liveBytes);
    sinceCheckpointBytes.set(stats.sinceCheckpointBytes);
    checkpointBytes.set(stats.checkpointBytes);
    checkpointSeconds.set(stats.checkpointMs / 1000);
    for (const entry of counters) {
      entry.counter.add(stats[entry.field] - entry.last);
      entry.last = stats[entry.field];
    }
  });
}

/** Formats a summary such as `log 312 MB, 210 MB live; 12 MB to replay on restart`. */
export function formatLogSummary(logBytes: number, stats: MaintenanceStats): string {
  const hasCheckpoint = stats.checkpoints > 0 || stats.checkpointBytes > 0;
  const usage = hasCheckpoint ? `${formatMegabytes(stats.liveBytes)} live` : 'no checkpoint yet';
  const replaySize = formatMegabytes(stats.sinceCheckpointBytes);
  return `log ${formatMegabytes(logBytes)}, ${usage}; ${replaySize} to replay on restart`;
}

function formatMegabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(bytes < 1e7 ? 1 : 0)} MB`;
}

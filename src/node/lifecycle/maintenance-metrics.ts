/** Exports the store's checkpoint and compaction statistics as metrics and as a one-line summary. */
import type { Counter, Meter } from '../../common/ports/meter.ts';
import type { MaintenanceStats } from '../../storage/log/log-maintenance.ts';

export function registerMaintenanceMetrics(meter: Meter, source: () => MaintenanceStats | null): void {
  const live = meter.gauge({
    name: 'dht_storage_log_live_bytes',
    help: 'Live bytes in the log, as measured at startup and at each checkpoint.',
  });
  const sinceCheckpoint = meter.gauge({
    name: 'dht_storage_log_since_checkpoint_bytes',
    help: 'Log bytes that a restart would replay.',
  });
  const checkpointBytes = meter.gauge({
    name: 'dht_storage_checkpoint_bytes',
    help: 'Size of the latest checkpoint; 0 if there is none.',
  });
  const checkpointSeconds = meter.gauge({
    name: 'dht_storage_checkpoint_duration_seconds',
    help: 'Time taken to write the latest checkpoint, including throttling.',
  });
  const counters: readonly (readonly [Counter, (report: MaintenanceStats) => number])[] = [
    [
      meter.counter({ name: 'dht_storage_checkpoints_total', help: 'Checkpoints written.' }),
      (report) => report.checkpoints,
    ],
    [
      meter.counter({
        name: 'dht_storage_compacted_segments_total',
        help: 'Log segments compacted.',
      }),
      (report) => report.compactedSegments,
    ],
    [
      meter.counter({ name: 'dht_storage_compacted_bytes_total', help: 'Bytes rewritten by compaction.' }),
      (report) => report.copiedBytes,
    ],
    [
      meter.counter({ name: 'dht_storage_removed_segments_total', help: 'Log segments deleted.' }),
      (report) => report.removedSegments,
    ],
  ];
  const previousValues = counters.map(() => 0);
  meter.onScrape(() => {
    const report = source();
    if (report === null) return;
    live.set(report.liveBytes);
    sinceCheckpoint.set(report.sinceCheckpointBytes);
    checkpointBytes.set(report.checkpointBytes);
    checkpointSeconds.set(report.checkpointMs / 1000);
    for (const [index, [counter, getValue]] of counters.entries()) {
      counter.add(getValue(report) - (previousValues[index] ?? 0));
      previousValues[index] = getValue(report);
    }
  });
}

/** Formats a summary such as `log 312 MB, 210 MB live; 12 MB to replay on restart`. */
export function formatLogSummary(logBytes: number, report: MaintenanceStats): string {
  const hasCheckpoint = report.checkpoints > 0 || report.checkpointBytes > 0;
  const usage = hasCheckpoint ? `${formatMegabytes(report.liveBytes)} live` : 'no checkpoint yet';
  const replaySize = formatMegabytes(report.sinceCheckpointBytes);
  return `log ${formatMegabytes(logBytes)}, ${usage}; ${replaySize} to replay on restart`;
}

function formatMegabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(bytes < 1e7 ? 1 : 0)} MB`;
}

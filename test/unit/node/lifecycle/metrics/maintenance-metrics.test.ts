import { describe, expect, test } from '@jest/globals';
import {
  registerMaintenanceMetrics,
  formatLogSummary,
} from '../../../../../src/node/lifecycle/metrics/maintenance-metrics.ts';
import type { Meter } from '../../../../../src/common/ports/meter.ts';
import type { MaintenanceStats } from '../../../../../src/storage/maintenance/log-maintenance.ts';

const report: MaintenanceStats = {
  liveBytes: 210e6,
  sinceCheckpointBytes: 1.25e6,
  checkpointBytes: 5e6,
  checkpointMs: 1500,
  indexReads: 0,
  indexWrittenBytes: 0,
  checkpoints: 3,
  compactedSegments: 2,
  copiedBytes: 4e6,
  isShrinking: false,
  removedSegments: 7,
};

describe('log compaction and checkpoint metrics', () => {
  test('counters add the delta since the previous scrape and gauges report current values', () => {
    const values = new Map<string, number>();
    let scrape = (): void => undefined;
    const meter: Meter = {
      counter: ({ name }) => ({
        add: (amount) => {
          values.set(name, (values.get(name) ?? 0) + amount);
        },
      }),
      gauge: ({ name }) => ({
        set: (value) => {
          values.set(name, value);
        },
        remove: () => undefined,
      }),
      histogram: () => ({ observe: () => undefined }),
      onScrape: (refresh) => {
        scrape = refresh;
      },
    };
    let current: MaintenanceStats | null = null;
    registerMaintenanceMetrics(meter, () => current);
    scrape();
    expect(values.size).toBe(0);
    current = report;
    scrape();
    current = { ...report, checkpoints: 4, removedSegments: 9 };
    scrape();
    expect(Object.fromEntries(values)).toEqual({
      dht_storage_index_reads_total: 0,
      dht_storage_index_written_bytes_total: 0,
      dht_storage_log_live_bytes: 210e6,
      dht_storage_log_since_checkpoint_bytes: 1.25e6,
      dht_storage_checkpoint_bytes: 5e6,
      dht_storage_checkpoint_duration_seconds: 1.5,
      dht_storage_checkpoints_total: 4,
      dht_storage_compacted_segments_total: 2,
      dht_storage_compacted_bytes_total: 4e6,
      dht_storage_removed_segments_total: 9,
    });
  });

  test('the summary shows the log size, live bytes and bytes to replay', () => {
    expect(formatLogSummary(312e6, report)).toBe('log 312 MB, 210 MB live; 1.3 MB to replay on restart');
    expect(formatLogSummary(1e5, { ...report, checkpoints: 0, checkpointBytes: 0 })).toBe(
      'log 0.1 MB, no checkpoint yet; 1.3 MB to replay on restart',
    );
  });
});

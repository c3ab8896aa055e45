import type { Meter } from '../../../common/ports/meter.ts';
import type { DriveStatus } from './drive-state.ts';

export function registerDriveMetrics(meter: Meter, listStatuses: () => readonly DriveStatus[]): void {
  const labels = { labelNames: ['drive'], initial: listStatuses().map(({ directory }) => ({ drive: directory })) };
  const up = meter.gauge({
    name: 'dht_drive_up',
    help: 'Whether the node of this drive is ready. Exported only with several data directories.',
    ...labels,
  });
  const restarts = meter.counter({
    name: 'dht_drive_restarts_total',
    help: 'Restarts of the node of this drive. Exported only with several data directories.',
    ...labels,
  });
  const counted = new Map<string, number>();
  meter.onScrape(() => {
    for (const { directory: drive, state, restarts: total } of listStatuses()) {
      up.set(state === 'ready' ? 1 : 0, { drive });
      restarts.add(total - (counted.get(drive) ?? 0), { drive });
      counted.set(drive, total);
    }
  });
}

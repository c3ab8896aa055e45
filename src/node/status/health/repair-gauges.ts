/** Gauges for this node's pending repairs. */
import type { Meter } from '../../../common/ports/meter.ts';
import type { RepairView } from '../node-service.ts';

/** @param getRepairView - Returns null while the node is starting. */
export function registerRepairGauges(meter: Meter, getRepairView: () => RepairView | null): void {
  const queuedHints = meter.gauge({ name: 'dht_hints_queued', help: 'Hints queued for members that missed writes.' });
  const oldestHintTime = meter.gauge({
    name: 'dht_hints_oldest_timestamp_seconds',
    help: 'Creation time of the oldest queued hint, or the current time if there is none.',
  });
  const pendingKeys = meter.gauge({
    name: 'dht_resync_pending',
    help: 'Records and object bodies waiting to be replicated to this node.',
  });
  const pendingAge = meter.gauge({
    name: 'dht_resync_oldest_seconds',
    help: 'Age of the oldest pending repair or hint.',
  });
  const rateLimit = meter.gauge({
    name: 'dht_repair_rate_limit_bytes_per_second',
    help: 'Current rate limit for background transfers on this node. Lowered while client latency is elevated.',
  });
  meter.onScrape(() => {
    const repair = getRepairView();
    if (repair === null) return;
    queuedHints.set(repair.hintsQueued);
    oldestHintTime.set(repair.oldestHintMs / 1000);
    pendingKeys.set(repair.keysPending);
    rateLimit.set(repair.bytesPerSecond);
    pendingAge.set(repair.oldestUnrepairedSeconds ?? 0);
  });
}

/** What lacks a copy, for Prometheus. */
import type { Meter } from '../../common/ports/meter.ts';
import type { RepairView } from './node-service.ts';

/** `view`: null before the node is assembled. */
export function registerRepairGauges(meter: Meter, view: () => RepairView | null): void {
  const under = meter.gauge({
    name: 'dht_replication_under_replicated_objects',
    help: 'Objects known here to lack replicas; may lag until the next comparison.',
  });
  const queued = meter.gauge({ name: 'dht_hints_queued', help: 'Keys of writes that absent members missed.' });
  const oldest = meter.gauge({
    name: 'dht_hints_oldest_timestamp_seconds',
    help: 'When the oldest kept hint was written; the present time if there is none.',
  });
  const pending = meter.gauge({
    name: 'dht_resync_pending',
    help: 'Single registers and bodies that wait to be copied to this node.',
  });
  const pendingAge = meter.gauge({ name: 'dht_resync_oldest_seconds', help: 'Age of the oldest of them.' });
  const rate = meter.gauge({
    name: 'dht_repair_rate_limit_bytes_per_second',
    help: 'What background copies may take at this node now; less while clients wait longer than usual.',
  });
  meter.onScrape(() => {
    const now = view();
    if (now === null) return;
    under.set(now.underReplicatedObjects);
    queued.set(now.hintsQueued);
    oldest.set(now.oldestHintMs / 1000);
    pending.set(now.keysPending);
    rate.set(now.bytesPerSecond);
    pendingAge.set(now.oldestUnrepairedSeconds ?? 0);
  });
}

/** Counts the events of erasure coding that a run reaches, so that a vacuous run can be detected. */
import type { Layout } from '../../../src/common/domain/cluster/layout.ts';
import type { Labels } from '../../../src/common/ports/meter.ts';
import { watchCounter } from './sim-meter.ts';

/** Events that must each occur in a large set of coded runs. */
export const CODING_EVENTS = [
  'coded bodies',
  'bodies with a lowered k',
  'degraded reads',
  'bodies restaged',
  'bodies recoded',
  'shards copied',
  'shards decoded',
  'shards swept',
  'successive rebalances',
  'code changes',
  'sets widened',
  'sets narrowed',
] as const;

/** Maps the labels of each watched metric to the name of an event. */
const WATCHED_METRICS: Readonly<Record<string, (labels?: Labels) => string>> = {
  dht_degraded_reads_total: () => 'degraded reads',
  dht_coding_rewrites_total: (labels) => `bodies ${labels?.['reason']}d`,
  dht_shard_rebuilds_total: (labels) => `shards ${labels?.['result']}`,
};

export class CodingCoverage {
  /** Empty for a cluster that is never coded. */
  readonly counts: Record<string, number> = {};
  /** For all nodes. */
  readonly meter = Object.entries(WATCHED_METRICS).reduce(
    (meter, [name, toEvent]) => watchCounter(name, (_, labels) => this.count(toEvent(labels)), meter),
    watchCounter('dht_gateway_replica_retries_total', (_, labels) => {
      if (labels?.['op'] === 'identity' && 'coded bodies' in this.counts) this.count('write-back retries');
    }),
  );
  #rebalanceCount = 0;

  count(event: string): void {
    this.counts[event] = (this.counts[event] ?? 0) + 1;
  }

  /** @param hasShards - Whether the cluster stores any coded body. */
  countTransition(previous: Layout, layout: Layout, hasShards: boolean): void {
    if (previous.code?.dataShards !== layout.code?.dataShards) this.count('code changes');
    if (previous.phase !== 'moving') return;
    const isCompleted = layout.ranges.some(({ end, old }) =>
      previous.ranges.some((range) => range.end === end && range.old.join() !== old.join()),
    );
    if (isCompleted && hasShards && ++this.#rebalanceCount > 1) this.count('successive rebalances');
    const growth = getMinWidth(layout) - getMinWidth(previous);
    if (growth !== 0) this.count(growth > 0 ? 'sets widened' : 'sets narrowed');
  }
}

/** The system range may be wider than the others. */
function getMinWidth({ ranges }: Layout): number {
  return Math.min(...ranges.map(({ old }) => old.length));
}

/**
 * Measures how long this node's data has been under-replicated, either because another replica was down or because some
 * objects were awaiting repair.
 */
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { Counter, Meter } from '../../../common/ports/meter.ts';
import { getAllReplicaSets } from '../../../cluster/ring/placement.ts';

export interface ReplicationSample {
  readonly self: NodeId;
  readonly layout: Layout | null;
  readonly isUp: (nodeId: NodeId) => boolean;
  readonly underReplicatedObjects: number;
}

export class UnderReplicationTimer {
  readonly #underReplicatedSeconds: Counter;
  #sampledAt: MonotonicMs | null = null;
  #wasUnderReplicated = false;
  #cache: { readonly layout: Layout; readonly peers: readonly NodeId[] } | null = null;

  constructor(meter: Meter) {
    this.#underReplicatedSeconds = meter.counter({
      name: 'dht_time_below_replication_factor_seconds_total',
      help: 'Time during which data on this node had fewer live replicas than the replication factor.',
    });
  }

  /** Call periodically. Adds the elapsed interval to the counter if the previous sample was under-replicated. */
  sample({ self, layout, isUp, underReplicatedObjects }: ReplicationSample, now: MonotonicMs): void {
    if (this.#wasUnderReplicated && this.#sampledAt !== null)
      this.#underReplicatedSeconds.add(elapsedMs(this.#sampledAt, now) / 1000);
    this.#sampledAt = now;
    this.#wasUnderReplicated =
      layout !== null && (underReplicatedObjects > 0 || !this.#getReplicaPeers(layout, self).every(isUp));
  }

  #getReplicaPeers(layout: Layout, self: NodeId): readonly NodeId[] {
    if (this.#cache?.layout !== layout) {
      const replicas = new Set(
        getAllReplicaSets(layout)
          .filter(({ all }) => all.includes(self))
          .flatMap(({ all }) => all),
      );
      this.#cache = { layout, peers: [...replicas].filter((nodeId) => nodeId !== self) };
    }
    return this.#cache.peers;
  }
}

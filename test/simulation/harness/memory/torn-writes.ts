/**
 * Leaves writes half accepted while replicas catch up (C6). Random faults rarely do: a coordinator retries within
 * milliseconds, and otherwise the next operation on a hot key settles it long before a rebalance ends.
 */
import { findMember, findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { getNamePosition } from '../../../../src/common/domain/cluster/hasher.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { majoritySize } from '../../../../src/common/domain/cluster/quorum.ts';
import { between, chance, pick, type SimRandom } from '../sim-random.ts';
import type { Simulation } from '../simulation.ts';
import type { MemoryClients } from './memory-clients.ts';
import type { MemoryNetwork, RequestFilter } from './memory-network.ts';
import type { MemoryNode } from './memory-node.ts';

/** No other client uses these keys. */
export const COLD_KEYS = Array.from({ length: 8 }, (_, i) => `cold${i}`);
const PAUSE_MS = 500;

export class TornWrites {
  readonly #sim: Simulation;
  readonly #random: SimRandom;
  readonly #network: MemoryNetwork;
  readonly #nodes: readonly MemoryNode[];
  readonly #clients: MemoryClients;
  #isStopped = false;

  constructor(sim: Simulation, network: MemoryNetwork, nodes: readonly MemoryNode[], clients: MemoryClients) {
    this.#sim = sim;
    this.#random = sim.random.fork('torn writes');
    this.#network = network;
    this.#nodes = nodes;
    this.#clients = clients;
  }

  start(): void {
    for (const name of COLD_KEYS) this.#writeLater(name, 0, () => undefined);
  }

  stop(): void {
    this.#isStopped = true;
    this.#network.filters.clear();
  }

  /** Delays the catch-up of some nodes, so that the writes fall between theirs and that of the others. */
  onRebalance(layout: Layout): void {
    for (const { name } of layout.members.filter(({ state }) => chance(this.#random, state === 'joining' ? 0.5 : 0.15)))
      this.#loseFor(PAUSE_MS, ({ kind }, from) => kind === 'page' && from === name);
    for (const name of COLD_KEYS) {
      const sets = findReplicaSets(layout, getNamePosition(name, layout.keyBits));
      const departing = sets.old.filter((id) => !sets.new.includes(id));
      // The worst case is a record that the old set has chosen, but that leaves with its replicas.
      const isTargeted = departing.length > 1 && chance(this.#random, 0.7);
      if (!isTargeted && chance(this.#random, 0.6)) continue;
      const ids = isTargeted
        ? [...new Set([...departing, ...sets.old])].slice(0, majoritySize(sets.old.length))
        : sets.all.filter(() => chance(this.#random, 0.5));
      const reached = ids.flatMap((id) => findMember(layout, id)?.advertise ?? []);
      this.#writeLater(name, between(this.#random, isTargeted ? 0.4 : 0, 0.8) * PAUSE_MS, (coordinator) =>
        this.#tear(name, coordinator, reached),
      );
    }
  }

  #writeLater(name: string, delayMs: number, onStart: (coordinator: string) => void): void {
    this.#sim.clock.after(delayMs, () => {
      const running = this.#nodes.filter(({ process }) => process?.store.layout());
      if (this.#isStopped || running.length === 0) return;
      const { name: coordinator, process } = pick(this.#random, running);
      onStart(coordinator);
      if (process !== null) void this.#clients.write(name, process.core.replication.coordinator);
    });
  }

  /** The coordinator's ACCEPT reaches only these replicas, and for a while no node starts another round. */
  #tear(name: string, coordinator: string, reached: readonly string[]): void {
    let isProposed = false;
    this.#loseFor(between(this.#random, 1, 3) * PAUSE_MS, (request, from, to) => {
      if (!('name' in request) || request.name !== name) return false;
      if (request.kind === 'prepare' || request.kind === 'prepare-shard') return isProposed;
      if (request.kind !== 'accept' || from !== coordinator) return false;
      isProposed = true;
      return !reached.includes(to);
    });
  }

  #loseFor(durationMs: number, filter: RequestFilter): void {
    if (this.#isStopped) return;
    this.#network.filters.add(filter);
    this.#sim.clock.after(durationMs, () => this.#network.filters.delete(filter));
  }
}

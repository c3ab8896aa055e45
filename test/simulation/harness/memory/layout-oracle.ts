/**
 * Layouts for the simulation of registers: decided one after the other by an oracle, so that many moves fit into a few
 * seconds. Replica sets are drawn, not placed; members earn their vote by the product's catch-up, and `since` is
 * counted by the product too. How nodes decide layouts has a simulation of its own.
 */
import type { ClusterId, Epoch, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout, LayoutArc } from '../../../../src/common/domain/layout.ts';
import type { Position } from '../../../../src/common/domain/ring-position.ts';
import { arcsBetween } from '../../../../src/cluster/layout/layout-arcs.ts';
import { moveProgress } from '../../../../src/cluster/layout/next-layout.ts';
import { hasher } from '../../../../src/common/domain/hasher.ts';
import { allReplicaSets, replicaSets, type ReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { chance, pick, type SimRandom } from '../sim-random.ts';
import type { MemoryNode } from './memory-node.ts';

export const REPLICAS = 3;
export const KEY_BITS = 48;
/** Milliseconds after which a move that can't end is given up. */
const ABORT_MS = 1_500;

export class LayoutOracle {
  readonly #random: SimRandom;
  readonly #nodes: readonly MemoryNode[];
  /** Every name is an arc of its own. */
  readonly #cuts: readonly Position[];
  /** The highest epoch that each node had durably. */
  readonly #seen = new Map<NodeId, Epoch>();
  #decidedAtMs = 0;
  newest: Layout;
  moves = 0;

  constructor(random: SimRandom, nodes: readonly MemoryNode[], names: readonly string[]) {
    this.#random = random;
    this.#nodes = nodes;
    this.#cuts = names.map((name) => hasher(name, KEY_BITS)).sort((a, b) => a - b);
    const arcs = this.#cuts.map((end): LayoutArc => {
      const replicas = this.#filled([]);
      return { end, old: replicas, new: replicas, since: new Map() };
    });
    this.newest = {
      clusterId: 'f'.repeat(32) as ClusterId,
      epoch: 1,
      keyBits: KEY_BITS,
      replicas: REPLICAS,
      tokensPerNode: 1,
      candidatesPerToken: 1,
      members: this.#members(),
      voters: [],
      phase: 'stable',
      arcs,
      recoveries: [],
    };
  }

  adopted(nodeId: NodeId, { epoch }: Layout): void {
    this.#seen.set(nodeId, epoch);
  }

  /** No set in force names a node that lost its disk: only then may another lose its own. */
  get isIntact(): boolean {
    return allReplicaSets(this.newest).every((sets) => sets.all.every((nodeId) => this.#isThere(nodeId)));
  }

  /** True: there is a new layout. */
  tick(nowMs: number, isMoveWanted: boolean): boolean {
    const { newest } = this;
    if (newest.phase === 'stable') {
      if (!isMoveWanted && this.isIntact) return false;
      this.moves++;
      this.#decide(nowMs, 'moving', (sets) => ({ old: sets.old, new: this.#moved(sets.old) }));
    } else if (this.#isCaughtUp()) this.#decide(nowMs, 'stable', (sets) => ({ old: sets.new, new: sets.new }));
    else if (
      nowMs - this.#decidedAtMs > ABORT_MS &&
      allReplicaSets(newest).every(({ old }) => old.every(this.#isThere))
    )
      this.#decide(nowMs, 'stable', (sets) => ({ old: sets.old, new: sets.old }));
    else return false;
    return true;
  }

  readonly #isThere = (nodeId: NodeId): boolean => this.#nodes.some(({ log }) => log.nodeId === nodeId);

  #members(): Layout['members'] {
    return this.#nodes.map(({ name, log: { nodeId } }, i) => ({
      nodeId,
      name,
      advertise: name,
      tokens: [i as Position],
      zone: '',
      weight: 1,
      state: 'member',
    }));
  }

  #moved(old: readonly NodeId[]): readonly NodeId[] {
    const kept = old.filter(this.#isThere);
    const leavers = kept.length === REPLICAS && chance(this.#random, 0.6) ? this.#random.below(REPLICAS) : 0;
    for (let i = 0; i < leavers; i++) kept.splice(this.#random.below(kept.length), 1);
    return this.#filled(kept);
  }

  #filled(kept: readonly NodeId[]): readonly NodeId[] {
    const replicas = [...kept];
    while (replicas.length < REPLICAS) {
      const { nodeId } = pick(this.#random, this.#nodes).log;
      if (!replicas.includes(nodeId)) replicas.push(nodeId);
    }
    return replicas;
  }

  #isCaughtUp(): boolean {
    const caught = new Map(
      this.#nodes.flatMap(({ log, life }) =>
        life !== null && !life.store.isSyncing && life.store.layout()?.epoch === this.newest.epoch
          ? [[log.nodeId, life.store.caught()]]
          : [],
      ),
    );
    return moveProgress(this.newest, { live: new Set(), caught }) !== 'waiting';
  }

  #decide(nowMs: number, phase: Layout['phase'], setsOf: (sets: ReplicaSets) => Pick<LayoutArc, 'old' | 'new'>): void {
    const { newest } = this;
    const arcs = arcsBetween(newest, this.#cuts, (end) => setsOf(replicaSets(newest, end)), this.#seen);
    this.newest = { ...newest, epoch: newest.epoch + 1, phase, members: this.#members(), arcs };
    this.#decidedAtMs = nowMs;
  }
}

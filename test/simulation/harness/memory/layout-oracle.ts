/**
 * Replaces consensus on the cluster layout in the Paxos simulation, so that many rebalances fit into a few seconds.
 * Picks replica sets at random.
 *
 * `old` and `new` are a token range's replicas before and after a rebalance, and the phase `moving` means that a
 * rebalance is in progress.
 */
import type { ErasureCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import { runToEnd } from '../../../../src/common/domain/steps.ts';
import type { ClusterId, Epoch, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout, LayoutMember, LayoutRange } from '../../../../src/common/domain/cluster/layout.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { buildRanges } from '../../../../src/cluster/layout/layout-ranges.ts';
import { getRebalanceProgress } from '../../../../src/cluster/layout/next-layout.ts';
import { chooseCodedReplicas, numberSlots } from '../../../../src/cluster/layout/slots.ts';
import { getNamePosition } from '../../../../src/common/domain/cluster/hasher.ts';
import { getAllReplicaSets, findReplicaSets, type ReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { chance, pick, type SimRandom } from '../sim-random.ts';
import { toRingOptions } from '../sim-tuning.ts';
import type { MemoryNode } from './memory-node.ts';

export const REPLICAS = 3;
export const KEY_BITS = 48;
/** Milliseconds per replica after which a stalled rebalance is aborted. */
const REBALANCE_TIMEOUT_MS = 500;

export class LayoutOracle {
  readonly #random: SimRandom;
  readonly #nodes: readonly MemoryNode[];
  /** Each key has its own token range. */
  readonly #rangeEnds: readonly Position[];
  /** The highest durable epoch of each node. */
  readonly #durableEpochs = new Map<NodeId, Epoch>();
  #decidedAtMs = 0;
  newestLayout: Layout;
  rebalanceCount = 0;

  constructor(random: SimRandom, nodes: readonly MemoryNode[], names: readonly string[], code: ErasureCode | null) {
    const ring = toRingOptions(code);
    this.#random = random;
    this.#nodes = nodes;
    this.#rangeEnds = names.map((name) => getNamePosition(name, KEY_BITS)).sort((a, b) => a - b);
    const ranges = this.#rangeEnds.map((end): LayoutRange => {
      const replicas = this.#fillReplicas([], ring.replicas);
      const slots = code && { slots: numberSlots(replicas) };
      return { end, old: replicas, new: replicas, replicaStartEpochs: new Map(), ...slots };
    });
    this.newestLayout = {
      clusterId: 'f'.repeat(32) as ClusterId,
      epoch: 1,
      keyBits: KEY_BITS,
      ...ring,
      tokensPerNode: 1,
      candidatesPerToken: 1,
      members: this.#buildMembers(),
      voters: [],
      phase: 'stable',
      ranges,
      recoveries: [],
    };
  }

  onAdopted(nodeId: NodeId, { epoch }: Layout): void {
    this.#durableEpochs.set(nodeId, epoch);
  }

  /** Whether no active replica set contains a wiped node. Only then may another disk be lost. */
  get isIntact(): boolean {
    return getAllReplicaSets(this.newestLayout).every((sets) => sets.all.every((nodeId) => this.#nodeExists(nodeId)));
  }

  /** Whether the layout needs no rebalance. */
  get isSettled(): boolean {
    const { phase, ranges, replicas } = this.newestLayout;
    return phase === 'stable' && this.isIntact && ranges.every(({ old }) => old.length === replicas);
  }

  /**
   * Sets the code, unless a rebalance is in progress. The replica sets shrink without waiting for the recoder, so only
   * catch-up protects the bodies that are too wide.
   */
  changeCode(code: ErasureCode): void {
    const { newestLayout: newest } = this;
    if (newest.phase === 'stable') this.newestLayout = { ...newest, epoch: newest.epoch + 1, ...toRingOptions(code) };
  }

  /** Returns true if a new layout was decided. */
  tick(nowMs: number, shouldRebalance: boolean): boolean {
    const { newestLayout: newest } = this;
    if (newest.phase === 'stable') {
      if (!shouldRebalance && this.isSettled) return false;
      this.rebalanceCount++;
      this.#decide(nowMs, 'moving', (sets) => ({ old: sets.old, new: this.#drawNextReplicas(sets) }));
    } else if (this.#isCaughtUp()) this.#decide(nowMs, 'stable', (sets) => ({ old: sets.new, new: sets.new }));
    else if (
      nowMs - this.#decidedAtMs > REBALANCE_TIMEOUT_MS * Math.max(...newest.ranges.map(({ old }) => old.length)) &&
      (newest.code !== undefined || getAllReplicaSets(newest).every(({ old }) => old.every(this.#nodeExists)))
    )
      this.#decide(nowMs, 'stable', (sets) => ({ old: sets.old, new: sets.old }));
    else return false;
    return true;
  }

  readonly #nodeExists = (nodeId: NodeId): boolean => this.#nodes.some(({ log }) => log.nodeId === nodeId);

  #buildMembers(): Layout['members'] {
    return this.#nodes.map(({ name, log: { nodeId } }, i) => ({
      nodeId,
      name,
      advertise: name,
      tokens: [i as Position],
      zone: '',
      machine: '',
      weight: 1,
      state: 'member',
    }));
  }

  #drawNextReplicas(sets: ReplicaSets): readonly NodeId[] {
    const { old } = sets;
    const { code, replicas } = this.newestLayout;
    // A set that has lost a replica must be able to replace it while a body is too wide.
    const width = this.isIntact ? replicas : Math.max(replicas, old.length);
    const keptReplicas = old.filter(this.#nodeExists);
    const leavingCount =
      keptReplicas.length === old.length && chance(this.#random, 0.6) ? this.#random.intBelow(REPLICAS) : 0;
    for (let i = 0; i < leavingCount; i++) keptReplicas.splice(this.#random.intBelow(keptReplicas.length), 1);
    const wanted = this.#fillReplicas(keptReplicas.slice(0, width), width);
    if (code === undefined) return wanted;
    return chooseCodedReplicas(sets, wanted, new Set(this.#nodes.map(({ log }) => log.nodeId)));
  }

  #fillReplicas(keptReplicas: readonly NodeId[], width: number): readonly NodeId[] {
    const replicas = [...keptReplicas];
    while (replicas.length < width) {
      const { nodeId } = pick(this.#random, this.#nodes).log;
      if (!replicas.includes(nodeId)) replicas.push(nodeId);
    }
    return replicas;
  }

  #isCaughtUp(): boolean {
    const caughtUp = new Map(
      this.#nodes.flatMap(({ log, process }) =>
        process !== null && !process.store.isSyncing && process.store.layout()?.epoch === this.newestLayout.epoch
          ? [[log.nodeId, process.store.caughtUpRanges()]]
          : [],
      ),
    );
    return getRebalanceProgress(this.newestLayout, { live: new Set(), caughtUp }) !== 'waiting';
  }

  #decide(
    nowMs: number,
    phase: Layout['phase'],
    getSets: (sets: ReplicaSets) => Pick<LayoutRange, 'old' | 'new'>,
  ): void {
    const { newestLayout: newest } = this;
    const ranges = runToEnd(
      buildRanges(newest, this.#rangeEnds, (end) => getSets(findReplicaSets(newest, end)), this.#durableEpochs),
    );
    // A coded rebalance must know which replicas are lost, because it waits for the shards of all others.
    const lost = newest.members
      .filter(({ nodeId }) => newest.code !== undefined && !this.#nodeExists(nodeId))
      .filter(({ nodeId }) => ranges.some(({ old }) => old.includes(nodeId)))
      .map((member): LayoutMember => ({ ...member, tokens: [], state: phase === 'moving' ? 'lost' : 'member' }));
    const members = [...this.#buildMembers(), ...lost];
    this.newestLayout = { ...newest, epoch: newest.epoch + 1, phase, members, ranges };
    this.#decidedAtMs = nowMs;
  }
}

/**
 * Merges the sorted key streams of several nodes into one sorted listing, within one layout epoch. The merge proceeds
 * once a quorum of every token range has replied; it does not wait for the remaining nodes. If the prefix lies within
 * one partition, the listing is a range read, which involves only the token range of that partition.
 *
 * For each key, the record with the highest Paxos ballot wins, so no acknowledged write is missed. If no quorum holds
 * that record, the key is marked as unresolved, because the write may still fail.
 */
import { compareBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { SkippedRange } from '../../common/domain/registers/object-operation.ts';
import type { ListedEntry } from '../../rpc/protocol/message.ts';
import { JointQuorum, getVotingSets, listAllReplicas, type VotingSets } from '../register/joint-quorum.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { findPartitionPosition } from '../../common/domain/cluster/hasher.ts';
import {
  findMember,
  findReplicaSets,
  findReplicasOfName,
  getAllReplicaSets,
  toTarget,
} from '../../cluster/ring/placement.ts';
import { computeRingShares, getRangeShare } from '../../cluster/ring/shares.ts';
import { exchangeLayouts } from './layout-exchange.ts';
import type { ListLowerBound } from '../../common/domain/registers/list-cursor.ts';
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import { NameStream, type NameSelection } from './name-stream.ts';
import type { OperationContext } from './operation-context.ts';
import { RingQuorum } from './ring-quorum.ts';

export interface MergedKey {
  readonly name: string;
  /** The highest accepted record, or null if the key's range is skipped or only other nodes reported the key. */
  readonly entry: ListedEntry | null;
  /** The replicas that reported `entry`. */
  readonly holders: readonly NodeId[];
  /** Whether a quorum is known to have accepted `entry`. If not, the key needs a linearizable read. */
  readonly isResolved: boolean;
}

/** `superseded`: a newer layout is in effect. `failed`: too few nodes replied. */
export type FillOutcome =
  { readonly kind: 'filled' } | { readonly kind: 'superseded' } | { readonly kind: 'failed'; readonly detail: string };

export class KeyMerger {
  /** By the end of the range. Empty unless the listing skips unavailable ranges. */
  readonly skippedRanges: ReadonlyMap<number, SkippedRange>;
  readonly #context: OperationContext;
  readonly #view: ClusterView;
  readonly #ranges: readonly VotingSets[];
  readonly #quorum: RingQuorum;
  /** Streams of the nodes that still take part in the merge. */
  #streams: readonly NameStream[];

  constructor(
    context: OperationContext,
    view: ClusterView,
    selection: NameSelection,
    from: ListLowerBound,
    skipsUnavailable = false,
  ) {
    this.#context = context;
    this.#view = view;
    const { layout } = view;
    const position = findPartitionPosition(selection.prefix, layout.keyBits);
    const partition = position === null ? null : findReplicaSets(layout, position);
    const ranges = partition === null ? getAllReplicaSets(layout) : [partition];
    this.skippedRanges = new Map(
      skipsUnavailable ? findUnavailable(view, ranges).map((range) => [range.to, range]) : [],
    );
    this.#ranges = skipsUnavailable ? ranges.filter(({ end }) => !this.skippedRanges.has(end)) : ranges;
    this.#quorum = new RingQuorum(this.#ranges, context.rules);
    this.#streams =
      partition === null
        ? [...computeRingShares(layout)]
            .filter(([, { heldShare }]) => heldShare > 0)
            .map(([nodeId, { heldShare }]) => new NameStream(nodeId, heldShare, selection, from))
        : partition.all.map((nodeId) => new NameStream(nodeId, 1, selection, from));
  }

  /** Whether `fill` must be called before `next`. */
  get needsRefill(): boolean {
    return this.#streams.some((stream) => stream.needsRefill);
  }

  /** Returns the next key, or null at the end. Must not be called while a refill is needed. */
  next(): MergedKey | null {
    let name: string | null = null;
    for (const { nextEntry } of this.#streams) {
      if (nextEntry !== null && (name === null || compareNames(nextEntry.name, name) < 0)) name = nextEntry.name;
    }
    if (name === null) return null;
    const { layout } = this.#view;
    const replicaSets = findReplicasOfName(layout, name);
    let highest: ListedEntry | null = null;
    let holders: NodeId[] = [];
    for (const stream of this.#streams) {
      const { nextEntry, nodeId } = stream;
      if (nextEntry?.name !== name) continue;
      stream.advance();
      if (!replicaSets.all.includes(nodeId) || this.skippedRanges.has(replicaSets.end)) continue;
      const order = highest === null ? 1 : compareBallots(nextEntry.accepted, highest.accepted);
      if (order < 0) continue;
      holders = order > 0 ? [nodeId] : [...holders, nodeId];
      highest = nextEntry;
    }
    return {
      name,
      entry: highest,
      holders,
      isResolved: highest === null || this.#isResolved(replicaSets, highest.accepted, holders),
    };
  }

  /** Skips all keys with the given prefix. */
  skipPrefix(prefix: string): void {
    for (const stream of this.#streams) stream.skipPrefix(prefix);
  }

  /**
   * Refills the exhausted streams with about `keyCount` more visible keys. Resolves as soon as every token range has a
   * quorum.
   */
  fill(keyCount: number, callTimeoutMs: number): Promise<FillOutcome> {
    return new Promise((resolve) => {
      const exhaustedStreams = this.#streams.filter((stream) => stream.needsRefill);
      const readyNodes = new Set<NodeId>(
        this.#streams.filter((stream) => !stream.needsRefill).map((stream) => stream.nodeId),
      );
      const hasQuorum = this.#quorum.watch(readyNodes);
      let pendingReplyCount = exhaustedStreams.length;
      let isDone = false;
      const finish = (outcome: FillOutcome): void => {
        isDone = true;
        resolve(outcome);
      };
      const checkQuorum = (): void => {
        if (isDone) return;
        if (hasQuorum()) {
          this.#streams = this.#streams.filter((stream) => readyNodes.has(stream.nodeId));
          finish({ kind: 'filled' });
        } else if (pendingReplyCount === 0) {
          finish({ kind: 'failed', detail: this.#describeMissingQuorum(readyNodes) });
        }
      };
      checkQuorum();
      if (isDone) return;
      for (const stream of exhaustedStreams) {
        void this.#refill(stream, keyCount, callTimeoutMs, () => isDone).then((outcome) => {
          pendingReplyCount -= 1;
          if (outcome === 'superseded' && !isDone) finish({ kind: 'superseded' });
          if (outcome === 'filled') readyNodes.add(stream.nodeId);
          checkQuorum();
        });
      }
    });
  }

  /**
   * Returns whether a quorum has accepted the record. A record written before the current rebalance needs only a
   * majority of the old replica set, because the new replicas copy the record before they take over (R10).
   */
  #isResolved(replicaSets: VotingSets, acceptedBallot: Ballot, holders: readonly NodeId[]): boolean {
    const { layout } = this.#view;
    const { old: oldReplicas, new: newReplicas, isMoving } = getVotingSets(replicaSets, this.#context.rules);
    return (
      hasMajority(oldReplicas, holders) &&
      (!isMoving || acceptedBallot.epoch < layout.epoch || hasMajority(newReplicas, holders))
    );
  }

  async #refill(
    stream: NameStream,
    keyCount: number,
    callTimeoutMs: number,
    isDone: () => boolean,
  ): Promise<'filled' | 'superseded' | 'failed'> {
    const { layout } = this.#view;
    const target = toTarget(layout, stream.nodeId);
    const request = stream.buildRequest(layout.epoch, keyCount);
    let outcome = await this.#context.caller.call<'list'>(target, request, callTimeoutMs);
    if (outcome.kind === 'reply' && outcome.reply.kind === 'stale-epoch' && !isDone()) {
      const exchangeOutcome = await exchangeLayouts(this.#context, layout.epoch, target, outcome.reply);
      if (exchangeOutcome !== 'peer-updated') return exchangeOutcome;
      outcome = await this.#context.caller.call<'list'>(target, request, callTimeoutMs);
    }
    if (
      isDone() ||
      outcome.kind !== 'reply' ||
      outcome.reply.kind !== 'list-reply' ||
      outcome.reply.epoch !== layout.epoch
    )
      return 'failed';
    return stream.fill(outcome.reply) ? 'filled' : 'failed';
  }

  #describeMissingQuorum(readyNodes: ReadonlySet<NodeId>): string {
    const { layout } = this.#view;
    const replicas = new Set(this.#ranges.flatMap(listAllReplicas));
    const unresponsive = layout.members
      .filter(({ nodeId }) => replicas.has(nodeId) && !readyNodes.has(nodeId))
      .map((member) => member.name);
    return (
      `${this.#quorum.countRangesWithoutQuorum(readyNodes)} of ${this.#ranges.length} token ranges ` +
      `have no quorum; no reply from ${unresponsive.slice(0, MAX_REPORTED_NODES).join(', ')}`
    );
  }
}

const MAX_REPORTED_NODES = 5;

function findUnavailable(
  { layout, unreachable }: ClusterView,
  ranges: ReturnType<typeof getAllReplicaSets>,
): SkippedRange[] {
  return ranges
    .filter((sets) => new JointQuorum(sets).isImpossible(unreachable))
    .map((sets) => ({
      from: sets.from,
      to: sets.end,
      share: getRangeShare(sets, layout.keyBits),
      unreachable: sets.all.filter((id) => unreachable.has(id)).map((id) => findMember(layout, id)?.name ?? id),
    }));
}

function hasMajority(replicas: readonly NodeId[], holders: readonly NodeId[]): boolean {
  return holders.filter((nodeId) => replicas.includes(nodeId)).length >= majoritySize(replicas.length);
}

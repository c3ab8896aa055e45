/**
 * Merges the sorted key streams of several nodes into one sorted listing, within one layout epoch. The merge proceeds
 * once a quorum of every token range has replied; it does not wait for the remaining nodes. If the prefix lies within
 * one partition, the listing is a range read, which involves only the token range of that partition.
 *
 * For each key, the record with the highest Paxos ballot wins, so no acknowledged write is missed. If no quorum holds
 * that record and it is not marked as chosen (R19), the key is unresolved, because the write may still fail.
 *
 * Once a node reports many deleted keys, the streams are filled from windows, which omit them (list-window.ts).
 */
import { compareBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { SkippedRange } from '../../common/domain/registers/object-operation.ts';
import { isVisibleEntry } from '../../rpc/protocol/list-messages.ts';
import type { ListedEntry } from '../../rpc/protocol/message.ts';
import { isMarked } from '../register/chosen-mark.ts';
import { JointQuorum, getVotingSets, listAllReplicas, type VotingSets } from '../register/joint-quorum.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { computeNamePosition, findPartitionPosition } from '../../common/domain/cluster/hasher.ts';
import {
  findCommonReplicas,
  findMember,
  findReplicaSets,
  getAllReplicaSets,
  toTarget,
  type ReplicaSets,
} from '../../cluster/ring/placement.ts';
import { computeRingShares, getRangeShare } from '../../cluster/ring/shares.ts';
import { exchangeLayouts } from './layout-exchange.ts';
import { getResumeBound, type ListLowerBound } from '../../common/domain/registers/list-cursor.ts';
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import { WindowReader, type ListWindow } from './list-window.ts';
import { NameStream, type NameSelection } from './name-stream.ts';
import type { OperationContext } from './operation-context.ts';
import { RingQuorum } from './ring-quorum.ts';

export interface MergedKey {
  readonly name: string;
  /** The highest accepted record, or null if the key's range is skipped or none of its replicas reported the key. */
  readonly entry: ListedEntry | null;
  /** The replicas that reported `entry`. If this node is among them, `entry` is its own. */
  readonly holders: readonly NodeId[];
  /** Whether a quorum is known to have accepted `entry`. If not, the key needs a linearizable read. */
  readonly isResolved: boolean;
}

/** `superseded`: a newer layout is in effect. `failed`: too few nodes replied. */
export type FillOutcome =
  | { readonly kind: 'filled' }
  | { readonly kind: 'superseded' }
  | { readonly kind: 'failed'; readonly detail: string };

export class KeyMerger {
  /** By the end of the range. Empty unless the listing skips unavailable ranges. */
  readonly skippedRanges: ReadonlyMap<number, SkippedRange>;
  readonly #context: OperationContext;
  readonly #view: ClusterView;
  readonly #ranges: readonly VotingSets[];
  /** The replicas of every listed key, unless they vary. This saves a hash per key. */
  readonly #commonSets: ReplicaSets | null;
  readonly #quorum: RingQuorum;
  /** Streams of the nodes that still take part in the merge. */
  #streams: readonly NameStream[];
  readonly #selection: NameSelection;
  /** The fraction of the listed keys that each node holds. */
  readonly #shares: readonly (readonly [NodeId, number])[];
  /** The start of the keys that have been neither returned nor skipped. */
  #from: ListLowerBound;
  #hasSkippedKeys = false;
  /** Null until a reply is sparse. */
  #windows: WindowReader | null = null;
  /**
   * While the streams hold a window: its remaining samples and its end, last first. The window does not cover the names
   * right after one of these, unless they are skipped with their common prefix.
   */
  #stops: string[] | null = null;
  #windowEnd: string | null = null;
  #reachedStop: 'sample' | 'end' | null = null;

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
    this.#commonSets = partition ?? findCommonReplicas(layout);
    this.#quorum = new RingQuorum(this.#ranges, context.rules);
    this.#selection = selection;
    this.#from = from;
    this.#shares =
      partition === null
        ? [...computeRingShares(layout)].flatMap(([id, { heldShare }]) =>
            heldShare > 0 ? [[id, heldShare] as const] : [],
          )
        : partition.all.map((nodeId) => [nodeId, 1]);
    this.#streams = this.#createStreams(false);
  }

  /** Whether `fill` must be called before `next`. */
  get needsRefill(): boolean {
    return this.#reachedStop !== null || this.#streams.some((stream) => stream.needsRefill);
  }

  /** Returns the next key, or null at the end. Must not be called while a refill is needed. */
  next(): MergedKey | null {
    const name = this.#takeName();
    if (name === null) return null;
    const { layout } = this.#view;
    const replicaSets = this.#commonSets ?? findReplicaSets(layout, computeNamePosition(name, layout.keyBits));
    let highest: ListedEntry | null = null;
    let holders: NodeId[] = [];
    for (const stream of this.#streams) {
      const { nextEntry, nodeId } = stream;
      if (nextEntry?.name !== name) continue;
      stream.advance();
      if (!replicaSets.all.includes(nodeId) || this.skippedRanges.has(replicaSets.end)) continue;
      const order = highest === null ? 1 : compareBallots(nextEntry.accepted, highest.accepted);
      if (order < 0) continue;
      if (order > 0) holders = [nodeId];
      else holders.push(nodeId);
      if (order > 0 || nodeId === this.#view.self) highest = nextEntry;
    }
    this.#hasSkippedKeys ||= highest === null || !isVisibleEntry(highest, this.#selection.includesHidden);
    return {
      name,
      entry: highest,
      holders,
      isResolved: highest === null || this.#isResolved(replicaSets, highest.accepted, holders),
    };
  }

  /** Moves to the next name. A stop counts as one, so that the listing's cursor advances over omitted keys. */
  #takeName(): string | null {
    const stop = this.#stops?.at(-1);
    let name = stop ?? null;
    for (const { nextEntry } of this.#streams) {
      if (nextEntry !== null && (name === null || compareNames(nextEntry.name, name) < 0)) name = nextEntry.name;
    }
    if (name === stop) this.#reachedStop = name === this.#windowEnd ? 'end' : 'sample';
    if (name !== null) this.#from = { name, isInclusive: false };
    return name;
  }

  /** Skips all keys with the given prefix. */
  skipPrefix(prefix: string): void {
    for (const stream of this.#streams) stream.skipPrefix(prefix);
    while (this.#stops?.at(-1)?.startsWith(prefix) === true) this.#stops.pop();
    this.#from = getResumeBound({ kind: 'prefix', text: prefix });
    this.#reachedStop = this.#from !== null && this.#windowEnd?.startsWith(prefix) === true ? 'end' : null;
  }

  /**
   * Refills the exhausted streams with about `keyCount` more visible keys. Resolves as soon as every token range has a
   * quorum.
   */
  async fill(keyCount: number, getTimeoutMs: () => number): Promise<FillOutcome> {
    const isPrefixTruncated =
      this.#reachedStop === 'sample' || this.#streams.some((stream) => stream.isPrefixTruncated);
    // A stale replica counts deleted keys against the limit. A short page must skip them as fast as a full one.
    const streamKeyCount = this.#hasSkippedKeys ? Math.max(keyCount, MAX_LIST_PAGE_SIZE) : keyCount;
    if (this.#windows === null) {
      const outcome = await this.#fillStreams(streamKeyCount, getTimeoutMs());
      if (outcome.kind !== 'filled') return outcome;
    }
    if (await this.#fillFromWindow(keyCount, isPrefixTruncated, getTimeoutMs)) return { kind: 'filled' };
    if (this.#stops !== null) this.#setStreams(this.#createStreams(isPrefixTruncated), null);
    return this.needsRefill ? await this.#fillStreams(streamKeyCount, getTimeoutMs()) : { kind: 'filled' };
  }

  #createStreams(isPrefixTruncated: boolean): NameStream[] {
    return this.#shares.map(([id, share]) => new NameStream(id, share, this.#selection, this.#from, isPrefixTruncated));
  }

  #setStreams(streams: readonly NameStream[], window: ListWindow | null): void {
    this.#streams = streams;
    this.#stops = window && [...window.samples, ...(window.end === null ? [] : [window.end])].reverse();
    this.#windowEnd = window?.end ?? null;
    this.#reachedStop = null;
  }

  /** Replaces all streams. Returns false, and leaves them unchanged, if no window is confirmed. */
  async #fillFromWindow(keyCount: number, isPrefixTruncated: boolean, getTimeoutMs: () => number): Promise<boolean> {
    if (this.#windows === null) return false;
    const streams = this.#createStreams(isPrefixTruncated);
    const { epoch } = this.#view.layout;
    const requests = new Map(streams.map((stream) => [stream.nodeId, stream.buildRequest(epoch, keyCount)]));
    const selection = isPrefixTruncated ? { ...this.#selection, delimiter: null } : this.#selection;
    const window = await this.#windows.read(requests, selection, getTimeoutMs);
    if (window === null) return false;
    const filled = streams.filter((stream) => {
      const reply = window.replies.get(stream.nodeId);
      return reply !== undefined && stream.fill({ entries: reply.entries, isLast: true });
    });
    if (filled.length < window.replies.size) return false;
    this.#setStreams(filled, window);
    return true;
  }

  #fillStreams(keyCount: number, callTimeoutMs: number): Promise<FillOutcome> {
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
    if (isMarked(acceptedBallot)) return true;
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
    const request = { ...stream.buildRequest(layout.epoch, keyCount), stopsIfSparse: this.#windows === null };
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
    if (outcome.reply.isSparse === true) this.#windows ??= new WindowReader(this.#context, this.#view, this.#quorum);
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
  let count = 0;
  for (const nodeId of holders) if (replicas.includes(nodeId)) count++;
  return count >= majoritySize(replicas.length);
}

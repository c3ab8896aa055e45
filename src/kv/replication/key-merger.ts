/**
 * Merges the sorted key streams of several nodes into one sorted listing of the cluster, within one epoch. The nodes
 * must include a quorum of every token range; the merge does not wait for any others.
 *
 * For each key, the record with the highest ballot wins, so no acknowledged write is missed. If no quorum holds that
 * record, the key is marked as unresolved, because the write may still fail.
 */
import { compareBallots, type Ballot } from '../../common/domain/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { compareNames } from '../../common/domain/name-order.ts';
import type { ListedEntry } from '../../rpc/protocol/message.ts';
import { majoritySize, getVotingSets, type ReplicaSets } from '../register/joint-quorum.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { getNamePosition } from '../../common/domain/hasher.ts';
import { getAllReplicaSets, findMember, findReplicaSets } from '../../cluster/ring/placement.ts';
import { computeRingShares } from '../../cluster/ring/shares.ts';
import { exchangeLayouts } from './layout-exchange.ts';
import type { ListLowerBound } from '../../common/domain/list-cursor.ts';
import { NameStream, type NameSelection } from './name-stream.ts';
import type { OperationContext } from './operation-context.ts';
import { RingQuorum } from './ring-quorum.ts';

export interface MergedKey {
  readonly name: string;
  /** The highest accepted record, or null if only nodes outside the replica set reported the key. */
  readonly entry: ListedEntry | null;
  /** Whether `entry` is known to be chosen. If not, the key needs a linearizable read. */
  readonly isResolved: boolean;
}

/** `superseded`: a newer layout is in effect. `failed`: too few nodes replied. */
export type FillOutcome =
  { readonly kind: 'filled' } | { readonly kind: 'superseded' } | { readonly kind: 'failed'; readonly detail: string };

export class KeyMerger {
  readonly #context: OperationContext;
  readonly #view: ClusterView;
  readonly #quorum: RingQuorum;
  /** Streams of the nodes that still take part in the merge. */
  #streams: readonly NameStream[];

  constructor(context: OperationContext, view: ClusterView, selection: NameSelection, from: ListLowerBound) {
    this.#context = context;
    this.#view = view;
    this.#quorum = new RingQuorum(view.layout, context.rules);
    this.#streams = [...computeRingShares(view.layout)]
      .filter(([, { heldShare }]) => heldShare > 0)
      .map(([nodeId, { heldShare }]) => new NameStream(nodeId, heldShare, selection, from));
  }

  /** Whether `fill` must be called before `next`. */
  get needsRefill(): boolean {
    return this.#streams.some((stream) => stream.needsRefill);
  }

  /** Returns the next key, or null at the end. Must not be called while a refill is needed. */
  next(): MergedKey | null {
    let name: string | null = null;
    for (const { head } of this.#streams) {
      if (head !== null && (name === null || compareNames(head.name, name) < 0)) name = head.name;
    }
    if (name === null) return null;
    const { layout } = this.#view;
    const sets = findReplicaSets(layout, getNamePosition(name, layout.keyBits));
    let highest: ListedEntry | null = null;
    let holders: NodeId[] = [];
    for (const stream of this.#streams) {
      const { head, nodeId } = stream;
      if (head?.name !== name) continue;
      stream.take();
      if (!sets.all.includes(nodeId)) continue;
      const order = highest === null ? 1 : compareBallots(head.accepted, highest.accepted);
      if (order < 0) continue;
      holders = order > 0 ? [nodeId] : [...holders, nodeId];
      highest = head;
    }
    return { name, entry: highest, isResolved: highest === null || this.#isResolved(sets, highest.accepted, holders) };
  }

  /** Skips all keys with the given prefix. */
  skip(group: string): void {
    for (const stream of this.#streams) stream.skip(group);
  }

  /**
   * Refills the exhausted streams with about `keyCount` more keys. Resolves as soon as every token range has a quorum.
   */
  fill(keyCount: number, callTimeoutMs: number): Promise<FillOutcome> {
    return new Promise((resolve) => {
      const exhausted = this.#streams.filter((stream) => stream.needsRefill);
      const ready = new Set<NodeId>(
        this.#streams.filter((stream) => !stream.needsRefill).map((stream) => stream.nodeId),
      );
      let outstanding = exhausted.length;
      let isDone = false;
      const finish = (outcome: FillOutcome): void => {
        isDone = true;
        resolve(outcome);
      };
      const checkQuorum = (): void => {
        if (isDone) return;
        if (this.#quorum.isMet(ready)) {
          this.#streams = this.#streams.filter((stream) => ready.has(stream.nodeId));
          finish({ kind: 'filled' });
        } else if (outstanding === 0) {
          finish({ kind: 'failed', detail: this.#describeMissingQuorum(ready) });
        }
      };
      checkQuorum();
      if (isDone) return;
      for (const stream of exhausted) {
        void this.#refill(stream, keyCount, callTimeoutMs, () => isDone).then((outcome) => {
          outstanding -= 1;
          if (outcome === 'superseded' && !isDone) finish({ kind: 'superseded' });
          if (outcome === 'filled') ready.add(stream.nodeId);
          checkQuorum();
        });
      }
    });
  }

  /**
   * Returns whether the record is chosen. A record written before the current rebalance needs only a majority of the
   * old replica set, because the new replicas copy it before they take over (R10).
   */
  #isResolved(sets: ReplicaSets, accepted: Ballot, holders: readonly NodeId[]): boolean {
    const { layout } = this.#view;
    const { old, new: next, isMoving } = getVotingSets(sets, this.#context.rules);
    return hasMajority(old, holders) && (!isMoving || accepted.epoch < layout.epoch || hasMajority(next, holders));
  }

  async #refill(
    stream: NameStream,
    keyCount: number,
    callTimeoutMs: number,
    isDone: () => boolean,
  ): Promise<'filled' | 'superseded' | 'failed'> {
    const { layout } = this.#view;
    const target = { advertise: findMember(layout, stream.nodeId)?.advertise ?? '', nodeId: stream.nodeId };
    const request = stream.request(layout.epoch, keyCount);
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

  #describeMissingQuorum(ready: ReadonlySet<NodeId>): string {
    const { layout } = this.#view;
    const unresponsive = layout.members.filter((member) => !ready.has(member.nodeId)).map((member) => member.name);
    return (
      `${this.#quorum.countRangesWithoutQuorum(ready)} of ${getAllReplicaSets(layout).length} token ranges ` +
      `have no quorum; no reply from ${unresponsive.slice(0, MAX_REPORTED_NODES).join(', ')}`
    );
  }
}

const MAX_REPORTED_NODES = 5;

function hasMajority(set: readonly NodeId[], holders: readonly NodeId[]): boolean {
  return holders.filter((nodeId) => set.includes(nodeId)).length >= majoritySize(set.length);
}

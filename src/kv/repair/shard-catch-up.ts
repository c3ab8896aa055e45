/**
 * The stricter catch-up of a replica on whose shards a rebalance relies (C6).
 *
 * With full copies, a replica may finish with any record that is at least as new as a quorum's, because every other
 * holder of an older record has the whole body. With shards, that newer record may never be chosen, and the older body
 * would be one shard short once the previous replica is gone. So for each key, this replica must hold its shard of a
 * chosen value that no round of an earlier epoch can supersede. Later rounds count their shards in both sets (C1).
 *
 * Source: docs/internals/erasure-coding/slots.md#c6.
 */
import {
  compareBallots,
  equalBallots,
  isZeroBallot,
  ZERO_BALLOT,
  type Ballot,
} from '../../common/domain/registers/ballot.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import { isRecoveryLayout } from '../../cluster/layout/lineage.ts';
import { findReplicasOf, isRemoved, isShardRecipient, type ReplicaSets } from '../../cluster/ring/placement.ts';
import { MAX_KEY_NAMES } from '../../rpc/protocol/transfer-messages.ts';
import { confirmAcceptedBodies } from '../../storage/io/store.ts';
import { isFinalBallot } from '../register/copy-decision.ts';
import type { AcceptedValue } from '../register/read-decision.ts';
import type { MergedEntry, RangeSyncDeps } from './range-sync.ts';

export interface ShardCatchUpDeps extends RangeSyncDeps {
  /** Like `writeBack`, but writes a tombstone if the quorum has no value. Resolves to null if nothing was chosen. */
  readonly settle: (name: string, above: Ballot) => Promise<AcceptedValue | null>;
}

export interface ShardCatchUpTask {
  readonly layout: Layout;
  readonly callTimeoutMs: number;
}

/** A partial sync confirms no more pages. Forgetting a key only costs another round. */
const MAX_SETTLED_KEYS = 16_384;

/**
 * Whether C6 applies to this member of `sets.new`. A rebalance does not wait for the successor of a removed replica, so
 * the others must then have k shards by themselves (`canTakeOver`).
 */
export function needsShards(layout: Layout, sets: ReplicaSets, self: NodeId): boolean {
  return isShardRecipient(sets, self) || (layout.code !== undefined && sets.old.some((id) => isRemoved(layout, id)));
}

/** Serves one pass over one token range, or over adjacent ones with different replica sets. */
export class ShardCatchUp {
  readonly #deps: ShardCatchUpDeps;
  readonly #task: ShardCatchUpTask;
  /** The keys of the current page that need no further round. */
  readonly #settledKeys = new Set<ObjectKey>();

  constructor(deps: ShardCatchUpDeps, task: ShardCatchUpTask) {
    this.#deps = deps;
    this.#task = task;
  }

  /** Replaces `RangeSyncDeps.writeBack`. Resolves to true only if this node also has its shard of the chosen value. */
  readonly writeBack = async (name: string, above: Ballot): Promise<boolean> => {
    const { epoch, keyBits } = this.#task.layout;
    const key = objectKey(name, keyBits);
    const chosen = await this.#deps.settle(name, above);
    if (chosen?.ballot.epoch !== epoch) return false;
    const body = chosen.record.kind === 'object' ? chosen.record.body : null;
    const needsShard = body?.dataShards !== undefined && this.#deps.rules.newcomerChosen;
    if (
      needsShard &&
      !(await this.#deps.store.registers.hold(key, () => this.#secureShard(key, name, chosen.ballot, body)))
    )
      return false;
    if (this.#settledKeys.size >= MAX_SETTLED_KEYS) this.#settledKeys.clear();
    this.#settledKeys.add(key);
    return true;
  };

  /**
   * Establishes C6 for one page whose records have been copied. Resolves to false if that failed for some key.
   *
   * @param sources - The other replicas whose entries were merged.
   */
  confirm(entries: readonly MergedEntry[], sources: readonly PeerTarget[]): Promise<boolean> {
    const keys = entries.map(({ key }) => key);
    return this.#deps.store.registers.hold(keys, () => this.#confirmHeld(entries, sources));
  }

  async #confirmHeld(entries: readonly MergedEntry[], sources: readonly PeerTarget[]): Promise<boolean> {
    await confirmAcceptedBodies(this.#deps.store, entries);
    const unsettled: MergedEntry[] = [];
    for (const entry of entries) {
      if (this.#settledKeys.has(entry.key)) continue;
      const state = this.#classify(entry, sources);
      if (state === 'too-wide') return false;
      if (state === 'unsettled') unsettled.push(entry);
    }
    while (unsettled.length > 0 && this.#isEpochCurrent()) {
      const batch = unsettled.splice(0, MAX_KEY_NAMES);
      const names = await this.#findNames(batch, sources);
      if (names === null) return false;
      const results = await Promise.all(
        batch.map(async ({ promised }, i) => {
          // A round that counted shards has pinned them on a majority, so without a name no body is at stake.
          const name = names[i] ?? null;
          return name === null || (await this.writeBack(name, promised));
        }),
      );
      if (results.includes(false)) return false;
    }
    this.#settledKeys.clear();
    return unsettled.length === 0;
  }

  #classify(entry: MergedEntry, sources: readonly PeerTarget[]): 'caught-up' | 'unsettled' | 'too-wide' {
    const { store, rules, lostBodies } = this.#deps;
    const { key, accepted } = entry;
    const { layout } = this.#task;
    const sets = findReplicasOf(layout, key);
    if (isZeroBallot(accepted)) return rules.newcomerTombstone ? 'unsettled' : 'caught-up';
    if (!rules.newcomerChosen) return 'caught-up';
    const summary = store.registers.getSummary(key);
    if (summary === null || !equalBallots(summary.accepted, accepted)) return 'unsettled';
    if (!isFinalBallot(entry, sets.old.length, layout.epoch)) return 'unsettled';
    // A write-back would not help, and would preempt the recode that this range is waiting for.
    if (summary.dataShards > 1 && this.#isTooWide(sets, summary.dataShards)) return 'too-wide';
    if (rules.newcomerQuorum && this.#mayBeOutvoted(sets, entry, sources)) return 'unsettled';
    if (summary.bodyId === null || summary.dataShards < 2) return 'caught-up';
    const hasShard = store.bodies.hasBody(key, summary.bodyId) || lostBodies.canAcceptWithout(key, summary.bodyId);
    return hasShard ? 'caught-up' : 'unsettled';
  }

  /**
   * Whether a majority of `new` may lack a record that this node has accepted. Other members can have caught up before
   * a round of this epoch, and if several replicas depart, they can be most of its majority of `old`.
   */
  #mayBeOutvoted(sets: ReplicaSets, { accepted, holderCount }: MergedEntry, sources: readonly PeerTarget[]): boolean {
    const { layout } = this.#task;
    if (accepted.epoch < layout.epoch) return false;
    const self = this.#deps.views.current()?.self;
    const departing = sources.filter((source) => !sets.new.some((nodeId) => nodeId === source.nodeId));
    // `holderCount` includes this node only if it is in `old`.
    const ownCount = sets.old.some((nodeId) => nodeId === self) ? 0 : 1;
    return 2 * (holderCount - departing.length + ownCount) < sets.new.length;
  }

  /**
   * Whether dropping replicas would leave the body without a spare shard, so that it must be recoded first, or with
   * fewer than k shards that are up. A forced recovery has no choice.
   */
  #isTooWide(sets: ReplicaSets, dataShards: number): boolean {
    if (isRecoveryLayout(this.#task.layout)) return false;
    return (
      (sets.new.length < sets.old.length && dataShards >= sets.new.length) || this.#needsRemovedMember(sets, dataShards)
    );
  }

  /**
   * The layout lets m replicas be down during a removal, but a body of an earlier code can have fewer parity shards.
   * If only removed members are down, there is nothing to wait for.
   */
  #needsRemovedMember(sets: ReplicaSets, dataShards: number): boolean {
    const { layout } = this.#task;
    const unreachable = this.#deps.views.current()?.unreachable;
    const down = sets.old.filter((nodeId) => unreachable?.has(nodeId) === true);
    if (sets.old.length - down.length >= dataShards) return false;
    return down.some((nodeId) => isRemoved(layout, nodeId)) && down.some((nodeId) => !isRemoved(layout, nodeId));
  }

  /**
   * Ensures that this node keeps its shard until a ballot above `chosen` supersedes the body. A pin serves as well as
   * an accepted record (C4), and is still possible on a hot key, where a higher promise has usually arrived by now.
   */
  async #secureShard(key: ObjectKey, name: string, chosen: Ballot, body: RecordBody): Promise<boolean> {
    const { store, lostBodies } = this.#deps;
    const sets = findReplicasOf(this.#task.layout, key);
    if (this.#isTooWide(sets, body.dataShards ?? 1)) return false;
    await store.bodies.confirmBody(key, body.bodyId);
    if (!store.bodies.hasBody(key, body.bodyId)) {
      const result = await lostBodies.download({ key, name, body, holders: sets.all, isBackground: true });
      if (result !== 'stored') return result === 'lost';
    }
    if (!this.#isEpochCurrent()) return false;
    const isPromised = compareBallots(store.registers.getSummary(key)?.promised ?? ZERO_BALLOT, chosen) >= 0;
    const promiseWrite = isPromised ? null : store.registers.promise(key, name, chosen, null);
    const pinWrite = store.pins.pinShard(key, name, body.bodyId);
    await Promise.all([promiseWrite, pinWrite]);
    return pinWrite !== null;
  }

  /** Returns each key's name from a record or pin on this node or any source, or null if a source did not reply. */
  async #findNames(entries: readonly MergedEntry[], sources: readonly PeerTarget[]): Promise<(string | null)[] | null> {
    const { store, caller } = this.#deps;
    const keys = entries.map(({ key }) => key);
    const local = await Promise.all(
      keys.map(async (key) => store.pins.getPinnedName(key) ?? (await store.registers.findName(key))),
    );
    if (!local.includes(null)) return local;
    const outcomes = await Promise.all(
      sources.map((source) => caller.call<'key-names'>(source, { kind: 'key-names', keys }, this.#task.callTimeoutMs)),
    );
    const replies = outcomes.flatMap((outcome) =>
      outcome.kind === 'reply' && outcome.reply.kind === 'key-names-reply' ? [outcome.reply.names] : [],
    );
    if (replies.length < sources.length) return null;
    return local.map((name, i) => replies.reduce((found, names) => found ?? names[i] ?? null, name));
  }

  #isEpochCurrent(): boolean {
    const { views } = this.#deps;
    return views.layoutBarrier() === null && views.current()?.layout.epoch === this.#task.layout.epoch;
  }
}

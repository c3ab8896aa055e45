/**
 * Replica side of tombstone GC: compares tombstones on request and purges them. The replica does not trust the
 * requester: it rechecks its own state and layout epoch atomically with the purge. Replies wait for fsync (R1).
 *
 * The replica also requires that half of the minimum tombstone age has elapsed by its confirmed time. This prevents
 * a requester with a fast clock from purging a tombstone while clients are still retrying.
 *
 * Source: protocol R13; register/tombstone-purge.ts. The `rules` flags are always true, except in tests.
 */
import { getBallotWallMs, ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { Rules } from '../../common/domain/rules.ts';
import {
  getKeyPosition,
  getRingSize,
  type ObjectKey,
  type Position,
} from '../../common/domain/cluster/ring-position.ts';
import type {
  PurgeReply,
  PurgeRequest,
  StaleEpochReply,
  TombstonesReply,
  TombstonesRequest,
} from '../../rpc/protocol/message.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import type { AcceptorState } from '../register/acceptor.ts';
import { decidePurge, compareTombstone, getDeletedMs } from '../register/tombstone-purge.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findReplicasOf } from '../../cluster/ring/placement.ts';
import type { Store } from '../../storage/io/store.ts';
import { checkEpochMismatch } from './epoch-mismatch.ts';
import type { TombstoneGcOptions } from './tombstone-gc.ts';

export interface TombstoneSourceDeps {
  readonly store: Pick<Store, 'registers'>;
  readonly views: ViewSource;
  readonly rules: Rules;
  readonly clusterTime: ClusterTime;
  readonly onPurged: (count: number) => void;
}

/** Fraction of the minimum ages that must have elapsed by this node's confirmed time. */
const MIN_AGE_FRACTION = 0.5;

export type TombstoneSourceOptions = Pick<TombstoneGcOptions, 'ageMs' | 'minSinceAcceptMs'>;

export class TombstoneSource {
  readonly #deps: TombstoneSourceDeps;
  readonly #minAges: TombstoneSourceOptions;

  constructor(deps: TombstoneSourceDeps, minAges: TombstoneSourceOptions) {
    this.#deps = deps;
    this.#minAges = minAges;
  }

  compare(request: TombstonesRequest): Promise<TombstonesReply | StaleEpochReply> {
    const keys = request.entries.map(({ key }) => key);
    return this.#deps.store.registers.hold(keys, () => this.#compareHeld(request));
  }

  purge(request: PurgeRequest): Promise<PurgeReply | StaleEpochReply> {
    const keys = request.entries.map(({ key }) => key);
    return this.#deps.store.registers.hold(keys, () => this.#purgeHeld(request));
  }

  async #compareHeld({ epoch, entries }: TombstonesRequest): Promise<TombstonesReply | StaleEpochReply> {
    const { store, views, rules } = this.#deps;
    for (let barrier = views.layoutBarrier(); barrier !== null; barrier = views.layoutBarrier()) await barrier;
    const staleEpochReply = checkEpochMismatch(views, epoch, rules);
    if (staleEpochReply !== null) return staleEpochReply;
    // The requester's clock is probably ahead. After an empty reply, the requester skips these tombstones for now.
    if (!entries.every(({ key, ballot }) => this.#isOldEnough(key, ballot)))
      return { kind: 'tombstones-reply', epoch, isEqual: [] };
    const isEqual = entries.map(
      ({ key, ballot }) =>
        this.#isStableReplica(key) && compareTombstone(this.#getAcceptorState(key), ballot) === 'equal',
    );
    await store.registers.waitForFlush();
    return { kind: 'tombstones-reply', epoch, isEqual };
  }

  async #purgeHeld({ epoch, entries }: PurgeRequest): Promise<PurgeReply | StaleEpochReply> {
    const { store, views, rules, onPurged } = this.#deps;
    for (let barrier = views.layoutBarrier(); barrier !== null; barrier = views.layoutBarrier()) await barrier;
    const staleEpochReply = checkEpochMismatch(views, epoch, rules);
    if (staleEpochReply !== null) return staleEpochReply;
    const purgeable = entries.filter(
      ({ key, ballot }) =>
        this.#isStableReplica(key) &&
        this.#isOldEnough(key, ballot) &&
        (!rules.purgeRechecksTombstone || decidePurge(this.#getAcceptorState(key), ballot) === 'purge'),
    );
    if (!rules.purgeRechecksTombstone) await this.#purgeUnchecked(purgeable);
    if (!rules.purgeRaisesWatermark)
      await store.registers.dropRegisters(purgeable.map(({ key, ballot }) => ({ key, accepted: ballot })));
    const purgedCount = await store.registers.purgeTombstones(purgeable);
    if (purgedCount > 0) onPurged(purgedCount);
    return { kind: 'erase-reply', epoch, purgedCount };
  }

  /** Test only: injects a bug by purging without rechecking the key's Paxos state (violates R13). */
  async #purgeUnchecked(entries: PurgeRequest['entries']): Promise<void> {
    const { store, views } = this.#deps;
    const keyBits = views.current()?.layout.keyBits ?? 0;
    for (const { key, ballot } of entries) {
      const to = getKeyPosition(key, keyBits);
      const from = ((to + getRingSize(keyBits) - 1) % getRingSize(keyBits)) as Position;
      await store.registers.raiseWatermark({ from, to }, ballot);
      await store.registers.dropRegisters([{ key, accepted: this.#getAcceptorState(key).accepted }]);
    }
  }

  #isOldEnough(key: ObjectKey, ballot: Ballot): boolean {
    const indexEntry = this.#deps.store.registers.getSummary(key);
    const now = this.#deps.clusterTime.getConfirmed();
    const { ageMs, minSinceAcceptMs } = this.#minAges;
    return (
      indexEntry?.kind !== 'tombstone' ||
      (now - getDeletedMs(indexEntry.version, ballot, now) >= MIN_AGE_FRACTION * ageMs &&
        now - getBallotWallMs(ballot) >= MIN_AGE_FRACTION * minSinceAcceptMs)
    );
  }

  /** Returns whether the layout is stable and this node is a replica of the key. */
  #isStableReplica(key: ObjectKey): boolean {
    const view = this.#deps.views.current();
    if (view?.layout.phase !== 'stable') return false;
    return findReplicasOf(view.layout, key).old.includes(view.self);
  }

  #getAcceptorState(key: ObjectKey): AcceptorState {
    const { store } = this.#deps;
    const indexEntry = store.registers.getSummary(key);
    return {
      promised: indexEntry?.promised ?? ZERO_BALLOT,
      accepted: indexEntry?.accepted ?? ZERO_BALLOT,
      watermark: store.registers.watermark(key),
    };
  }
}

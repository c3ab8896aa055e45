/**
 * A replica's side of erasing tombstones: shows what it holds, and erases when told that all replicas showed the same.
 * It never believes the teller: in the step in which it erases it looks again at its own state, its epoch and its
 * layout, which has to be stable. Replies follow the sync (rule R1).
 *
 * A tombstone has to be old by this node's clock too, of which half the time is enough, because clocks differ a little.
 * So no single clock that is ahead lets a delete be forgotten while clients still retry, or leaves a watermark in the
 * future, below which no write with a time of its own could begin.
 * Source: protocol R13; register/erasure.ts.
 */
import { ballotWallMs, ZERO_BALLOT, type Ballot } from '../../common/domain/ballot.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { positionOfKey, ringSize, type ObjectKey, type Position } from '../../common/domain/ring-position.ts';
import type {
  EraseReply,
  EraseRequest,
  StaleEpochReply,
  TombstonesReply,
  TombstonesRequest,
} from '../../rpc/protocol/message.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { AcceptorState } from '../register/acceptor.ts';
import { decideErase, viewTombstone } from '../register/erasure.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { replicaSets } from '../../cluster/ring/placement.ts';
import type { RegisterStore } from '../../storage/register-store.ts';
import { epochMismatch } from './epoch-mismatch.ts';
import type { TombstoneEraserOptions } from './tombstone-eraser.ts';

export interface TombstoneSourceDeps {
  readonly store: RegisterStore;
  readonly views: ViewSource;
  readonly rules: Rules;
  readonly clock: Clock;
  /** So many tombstones were erased here. */
  readonly onErased: (count: number) => void;
}

/** Part of the eraser's times that has to have passed by this node's clock. */
const AGE_PART = 0.5;

export type TombstoneSourceOptions = Pick<TombstoneEraserOptions, 'ageMs' | 'settledMs'>;

export class TombstoneSource {
  readonly #deps: TombstoneSourceDeps;
  readonly #ages: TombstoneSourceOptions;

  constructor(deps: TombstoneSourceDeps, ages: TombstoneSourceOptions) {
    this.#deps = deps;
    this.#ages = ages;
  }

  async tombstones({ epoch, entries }: TombstonesRequest): Promise<TombstonesReply | StaleEpochReply> {
    const { store, views, rules } = this.#deps;
    for (let gate = views.gate(); gate !== null; gate = views.gate()) await gate;
    const stale = epochMismatch(views, epoch, rules);
    if (stale !== null) return stale;
    // The asker's clock is wrong, or this one: another replica asks later.
    if (!entries.every(({ key, ballot }) => this.#isOld(key, ballot)))
      return { kind: 'tombstones-reply', epoch, isEqual: [] };
    const isEqual = entries.map(
      ({ key, ballot }) => this.#isReplicaInRest(key) && viewTombstone(this.#stateOf(key), ballot) === 'equal',
    );
    await store.flushed();
    return { kind: 'tombstones-reply', epoch, isEqual };
  }

  async erase({ epoch, entries }: EraseRequest): Promise<EraseReply | StaleEpochReply> {
    const { store, views, rules, onErased } = this.#deps;
    for (let gate = views.gate(); gate !== null; gate = views.gate()) await gate;
    const stale = epochMismatch(views, epoch, rules);
    if (stale !== null) return stale;
    const mine = entries.filter(
      ({ key, ballot }) =>
        this.#isReplicaInRest(key) &&
        this.#isOld(key, ballot) &&
        (!rules.eraseChecksAgain || decideErase(this.#stateOf(key), ballot) === 'erase'),
    );
    if (!rules.eraseChecksAgain) await this.#eraseUnseen(mine);
    if (!rules.eraseRaisesWatermark) await store.release(mine.map(({ key, ballot }) => ({ key, accepted: ballot })));
    const erased = await store.erase(mine);
    if (erased > 0) onErased(erased);
    return { kind: 'erase-reply', epoch, erased };
  }

  /** Whatever is there now: what rule R13 forbids. */
  async #eraseUnseen(entries: EraseRequest['entries']): Promise<void> {
    const { store, views } = this.#deps;
    const keyBits = views.current()?.layout.keyBits ?? 0;
    for (const { key, ballot } of entries) {
      const to = positionOfKey(key, keyBits);
      const from = ((to + ringSize(keyBits) - 1) % ringSize(keyBits)) as Position;
      await store.raiseWatermark({ from, to }, ballot);
      await store.release([{ key, accepted: this.#stateOf(key).accepted }]);
    }
  }

  #isOld(key: ObjectKey, ballot: Ballot): boolean {
    const head = this.#deps.store.head(key);
    const now = this.#deps.clock.wallNow();
    const { ageMs, settledMs } = this.#ages;
    return (
      head?.kind !== 'tombstone' ||
      (now - ballotWallMs(head.version) >= AGE_PART * ageMs && now - ballotWallMs(ballot) >= AGE_PART * settledMs)
    );
  }

  /** The layout is stable, and this node is a replica of the key in it. */
  #isReplicaInRest(key: ObjectKey): boolean {
    const view = this.#deps.views.current();
    if (view?.layout.phase !== 'stable') return false;
    return replicaSets(view.layout, positionOfKey(key, view.layout.keyBits)).old.includes(view.self);
  }

  #stateOf(key: ObjectKey): AcceptorState {
    const { store } = this.#deps;
    const head = store.head(key);
    return {
      promised: head?.promised ?? ZERO_BALLOT,
      accepted: head?.accepted ?? ZERO_BALLOT,
      watermark: store.watermark(key),
    };
  }
}

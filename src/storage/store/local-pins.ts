/** The shards and replaced records that a store keeps until they are released (C3, C9). */
import { compareBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalBodies } from '../bodies/local-bodies.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import type { PinRelease, PinnedRecord, PinStore, ShardPin } from '../io/store.ts';
import { isInlineShard } from '../index/staged-bodies.ts';
import type { StoreState } from '../index/store-state.ts';
import { parseAcceptedRecord } from '../log/stored-record.ts';
import { readWithRetry, throwReadError } from '../io/unreadable.ts';
import type { ChangeWriter } from './change-writer.ts';

export interface LocalPinsDeps {
  readonly clock: Clock;
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  readonly changes: ChangeWriter;
  readonly bodies: LocalBodies;
  readonly self: NodeId;
}

export class LocalPins implements PinStore {
  readonly #deps: LocalPinsDeps;

  /** The pins that have deferred a discard (C3). After a restart, the body sweeper deletes their shards instead. */
  readonly #discardedPins = new WeakSet<ShardPin>();

  constructor(deps: LocalPinsDeps) {
    this.#deps = deps;
  }

  pinShard(key: ObjectKey, name: string, bodyId: BodyId): Promise<void> | null {
    if (!this.#deps.bodies.has(key, bodyId)) return null;
    const pin = this.#deps.state.buildPin(this.#deps.self, key, name, bodyId, this.#deps.clock.monotonicNow());
    // The PREPAREs of a new version and of its predecessor's row arrive together, and then share one fsync.
    return pin && this.#deps.changes.commit(pin, null, key, 'replica', isInlineShard(pin) ? 0 : null);
  }

  /** If the body is pinned, has it deleted when its pin is released. */
  deferDiscard(key: ObjectKey, bodyId: BodyId): void {
    const pin = this.getPin(bodyId);
    if (pin?.key === key) this.#discardedPins.add(pin);
  }

  releasePin(key: ObjectKey, bodyId: BodyId, release: PinRelease): Promise<void> {
    const pin = this.getPin(bodyId);
    if (pin?.key !== key) return Promise.resolve();
    if (!this.#deps.state.index.isHeld(key))
      return this.#deps.state.index.hold(key, () => this.releasePin(key, bodyId, release));
    // Only a shard can outlive its pin.
    if (pin.shard === undefined) return this.#deps.changes.commit({ kind: 'discard-body', key, bodyId }, null, 'none');
    const isDiscarded = release === 'unpin' && this.#discardedPins.has(pin);
    const record = { kind: 'release-pin', key, bodyId, release: isDiscarded ? 'delete' : release } as const;
    return this.#deps.changes.commit(record, null, 'none');
  }

  listPins(): Iterable<ShardPin> {
    return this.#deps.state.staged.listPins();
  }

  getPin(bodyId: BodyId): ShardPin | null {
    return this.#deps.state.staged.getPin(bodyId);
  }

  async loadPinnedRecord(key: ObjectKey, below: Ballot, bound?: 'inclusive'): Promise<PinnedRecord | null> {
    const limit = bound === 'inclusive' ? 1 : 0;
    const pin = this.#deps.state.staged
      .listPinnedRecords(key)
      .find(({ ballot }) => compareBallots(ballot, below) < limit);
    if (pin === undefined) return null;
    const { name, ballot, recordAt, recordBytes } = pin;
    const stored = this.#deps.log.contains(recordAt)
      ? await readWithRetry(() => this.#deps.log.read(recordAt, recordBytes)).catch(throwReadError)
      : null;
    return { name, ballot, record: (stored && parseAcceptedRecord(stored, recordBytes))?.record ?? null };
  }

  getPinnedName(key: ObjectKey): string | null {
    return this.#deps.state.staged.getPinnedName(key);
  }

  get pinsMax(): number {
    return this.#deps.state.pinsMax;
  }

  setPinListener(listener: () => void): void {
    this.#deps.state.onPin = listener;
  }
}

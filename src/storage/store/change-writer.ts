/**
 * The path of every change but those of log maintenance: it admits a record, appends it to the log and applies it to
 * the state in one synchronous step.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import {
  MAX_CONTENT_TYPE_BYTES,
  MAX_EPOCH,
  MAX_META_BYTES,
  MAX_NAME_BYTES,
  MAX_RECORD_CHUNK_CRCS,
  MAX_RECORD_VALUE_BYTES,
} from '../../common/domain/limits.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import type { LogCache } from '../log/log-cache.ts';
import type { LocalBodies } from '../bodies/local-bodies.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import { listRecordKeys, type LogRecord } from '../log/log-record.ts';
import type { LogMaintenance } from '../maintenance/log-maintenance.ts';
import type { WriteOrigin } from '../io/store.ts';
import type { PromiseCeiling } from '../index/promise-ceiling.ts';
import type { StoreState } from '../index/store-state.ts';
import type { Admission } from './admission.ts';

export interface ChangeWriterDeps {
  readonly clock: Clock;
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  readonly admission: Admission;
  readonly maintenance: LogMaintenance;
  readonly bodies: LocalBodies;
  readonly recordCache: LogCache;
  readonly promiseCeiling: PromiseCeiling;
  /** Test only. See `LocalStoreOptions`. */
  readonly options: { readonly resolveBeforeSync: boolean; readonly unlinkBeforeSync: boolean };
  readonly onLayoutAdopted: () => void;
}

/** How long a change waits for a commit that is expected but late. */
export const MAX_COMMIT_DELAY_MS = 50;

export class ChangeWriter {
  readonly #deps: ChangeWriterDeps;

  /** Commits the open batch if no change does so first. */
  #delayedCommit: { readonly timer: Timer; readonly delayMs: number } | null = null;

  constructor(deps: ChangeWriterDeps) {
    this.#deps = deps;
  }

  /**
   * Appends, applies and commits a record. If it cannot be stored, rejects without side effects. The caller must hold
   * the record's keys, so that the change applies in the step that has decided on it.
   *
   * @param maxDelayMs - How long the record waits for another change to start the fsync. With 0, it waits for the
   *   current turn of the event loop, and with null not at all.
   */
  commit(
    record: LogRecord,
    body: Buffer | null,
    affectedKeys: ObjectKey | 'all' | 'none',
    origin: WriteOrigin = 'replica',
    maxDelayMs: number | null = null,
  ): Promise<void> {
    try {
      this.apply(record, body, affectedKeys, origin);
    } catch (error) {
      return Promise.reject(error as Error);
    }
    const commitPromise = maxDelayMs === null ? this.#deps.log.commit() : this.#joinNextCommit(maxDelayMs);
    this.#deps.bodies.marks.onApplied(record);
    this.#deps.bodies.unlinkUnreferenced(this.#deps.options.unlinkBeforeSync ? Promise.resolve() : commitPromise);
    if (record.kind === 'adopt-layout') this.#deps.onLayoutAdopted();
    if (this.#deps.options.resolveBeforeSync) return Promise.resolve();
    const backpressure = this.#getBackpressure(record, origin);
    return backpressure === null ? commitPromise : commitPromise.then(async () => void (await backpressure));
  }

  #getBackpressure(record: LogRecord, origin: WriteOrigin): Promise<unknown> | null {
    const { maintenance } = this.#deps;
    if (listRecordKeys(record).length === 0) return null;
    const isUpload = record.kind === 'accept' && record.bodyAt > BODY_IN_FILE && origin !== 'frees-space';
    return maintenance.getBackpressure() ?? (isUpload ? maintenance.paceUpload('inline') : null);
  }

  /** Resolves when the open batch, which must not be empty, is durable. Starts its commit only after a delay. */
  #joinNextCommit(delayMs: number): Promise<void> {
    const { clock, log } = this.#deps;
    if (delayMs < (this.#delayedCommit?.delayMs ?? Infinity)) {
      this.#delayedCommit?.timer.cancel();
      this.#delayedCommit = { delayMs, timer: clock.after(delayMs, () => void log.commit().catch(() => null)) };
    }
    return log.whenOpenBatchDurable();
  }

  /** Like `commit`, but leaves the fsync to a later change. `whenDurable` does not cover the record. */
  defer(record: LogRecord, body: Buffer | null = null, origin: WriteOrigin = 'replica'): Promise<void> {
    try {
      this.apply(record, body, 'none', origin);
    } catch (error) {
      return Promise.reject(error as Error);
    }
    this.#deps.log.deferCommit();
    return Promise.resolve();
  }

  /** Appends a record to the open batch and applies it. If it throws, it has logged at most base entries. */
  apply(
    record: LogRecord,
    body: Buffer | null,
    affectedKeys: ObjectKey | 'all' | 'none',
    origin: WriteOrigin = 'replica',
  ): void {
    const rejection = this.#deps.log.failure ?? this.#deps.admission.admitRecord(record, body?.length ?? 0, origin);
    if (rejection !== null) throw rejection;
    checkBounds(record);
    this.#deps.state.prepare(record);
    const location = this.#deps.log.append(record, body, affectedKeys);
    this.#deps.state.apply(record, location, body?.length ?? 0, this.#deps.clock.monotonicNow());
    if (record.kind === 'accept')
      this.#deps.recordCache.put(location.recordAt, this.#deps.log.viewLastRecord(location));
    if (body !== null) this.#deps.bodies.cacheBody(location.bodyAt, body);
  }

  /** Must be called just before the log seals the open batch. */
  onSeal(): void {
    this.#delayedCommit?.timer.cancel();
    this.#delayedCommit = null;
    this.appendPromiseCeiling(this.#deps.promiseCeiling.getNextCeiling(this.#deps.clock.wallNow()));
  }

  appendPromiseCeiling(ballot: Ballot | null): void {
    if (ballot !== null) this.apply({ kind: 'ceiling', ballot }, null, 'none');
  }
}

/** Rejects records that the log could encode but that recovery or the index could not load. */
function checkBounds(record: LogRecord): void {
  if (record.kind !== 'promise' && record.kind !== 'accept') return;
  if (Buffer.byteLength(record.name) > MAX_NAME_BYTES) throw new RangeError('the name is too long');
  if (record.ballot.epoch > MAX_EPOCH) throw new RangeError(`epoch ${record.ballot.epoch} is out of range`);
  if (record.kind !== 'accept' || record.record.kind !== 'object') return;
  const { contentType, meta, value = '', body } = record.record;
  if (body.chunkCrcs.length > MAX_RECORD_CHUNK_CRCS) throw new RangeError('the record has too many chunk CRCs');
  if (Buffer.byteLength(value) > MAX_RECORD_VALUE_BYTES)
    throw new DhtError('DHT_ERR_REQUEST_INVALID', `the record's value exceeds ${MAX_RECORD_VALUE_BYTES} bytes`);
  // Use the decoder's looser limit, because peers may replicate records written by earlier releases.
  const isReadable =
    Buffer.byteLength(contentType) <= 2 * MAX_CONTENT_TYPE_BYTES &&
    meta.every((pair) => pair.every((text) => Buffer.byteLength(text) <= MAX_META_BYTES));
  if (!isReadable) throw new DhtError('DHT_ERR_REQUEST_INVALID', "the object's Content-Type or metadata is too long");
}

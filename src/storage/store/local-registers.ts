/**
 * The Paxos registers of a store. A read costs at most one positioned read of the log. A corrupt record fails the read,
 * and is reported to `onCorruption`.
 *
 * A method that reads the index only in its first step relies on its caller's hold, if any, which saves a promise.
 */
import { equalBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import { isLostRecord } from '../../common/domain/registers/lost-record.ts';
import type { ObjectKey, TokenRange } from '../../common/domain/cluster/ring-position.ts';
import type { ListedLocation, ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import { readListedRecords } from '../log/listed-reader.ts';
import type { LogCache } from '../log/log-cache.ts';
import type { LocalBodies } from '../bodies/local-bodies.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import type { RecordLocation } from '../index/range-walk.ts';
import type { LoadedRecord, WriteOrigin, RegisterSummary, RegisterStore } from '../io/store.ts';
import type { PromiseCeiling } from '../index/promise-ceiling.ts';
import { setRecordAside } from '../directory/salvage/salvage-writer.ts';
import { getStoredSize } from '../index/entry-format.ts';
import type { ScrubThrottle, VerifyResult } from '../maintenance/scrub.ts';
import type { StoreState } from '../index/store-state.ts';
import { parseAcceptedRecord } from '../log/stored-record.ts';
import { readOrReport, readWithRetry, throwReadError } from '../io/unreadable.ts';
import { MAX_COMMIT_DELAY_MS, type ChangeWriter } from './change-writer.ts';

export interface LocalRegistersDeps {
  readonly disk: Disk;
  readonly operatorLog: Log;
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  readonly changes: ChangeWriter;
  readonly space: { readonly isStalled: boolean };
  readonly bodies: LocalBodies;
  readonly recordCache: LogCache;
  readonly promiseCeiling: PromiseCeiling;
  /** See `LocalStoreOptions`. */
  readonly options: { readonly directory: string; readonly resolveBeforeSync: boolean };
  readonly onCorruption: (detail: string, key: ObjectKey | null) => void;
}

export class LocalRegisters implements RegisterStore {
  readonly #deps: LocalRegistersDeps;

  #onAccept: ((key: ObjectKey, name: string) => void) | null = null;

  constructor(deps: LocalRegistersDeps) {
    this.#deps = deps;
  }

  hold<T>(keys: ObjectKey | readonly ObjectKey[], run: () => T | Promise<T>): Promise<T> {
    return this.#deps.state.index.hold(keys, run);
  }

  readSummary(key: ObjectKey): Promise<RegisterSummary | null> {
    return this.hold(key, () => this.getSummary(key));
  }

  getSummary(key: ObjectKey): RegisterSummary | null {
    return this.#deps.state.getSummary(key);
  }

  watermark(key: ObjectKey): Ballot {
    return this.#deps.state.getWatermark(key);
  }

  getRangeWatermark(range: TokenRange): Ballot {
    return this.#deps.state.getRangeWatermark(range);
  }

  get recoveredPromiseCeiling(): Ballot {
    return this.#deps.state.node.recoveredPromiseCeiling;
  }

  get revision(): number {
    return this.#deps.state.revision;
  }

  async load(key: ObjectKey, summary: RegisterSummary): Promise<LoadedRecord | null> {
    if (summary.kind === 'none') return null;
    if (!this.#deps.state.index.isHeld(key)) return this.hold(key, () => this.load(key, summary));
    return await this.#loadAt(key, this.#locateRecord(key, summary));
  }

  loadListed(entries: readonly (ListedLocation | null)[]): Promise<(ObjectRecord | null)[]> {
    return readListedRecords(this.#deps.log, this.#deps.recordCache, entries, (entry) => this.#loadListedAlone(entry));
  }

  async #loadListedAlone({ key, recordAt, recordBytes }: ListedLocation): Promise<LoadedRecord | null> {
    const loaded = await this.#loadAt(key, { position: recordAt, bytes: recordBytes });
    if (loaded !== null) return loaded;
    return await this.hold(key, () => {
      const summary = this.getSummary(key);
      return summary && this.load(key, summary);
    });
  }

  async #loadAt(key: ObjectKey, { position, bytes }: RecordLocation): Promise<LoadedRecord | null> {
    const cached = this.#deps.recordCache.view(position);
    const cachedRecord = cached === null ? null : parseAcceptedRecord(cached, bytes);
    if (cachedRecord !== null) return cachedRecord;
    if (!this.#deps.log.contains(position)) return null;
    const stored = await readOrReport(
      () => this.#deps.log.read(position, bytes),
      () => this.#deps.onCorruption(`the record at log position ${position} is unreadable`, key),
    ).catch(throwReadError);
    const loaded = parseAcceptedRecord(stored, bytes);
    if (loaded === null) {
      this.#deps.onCorruption(`checksum mismatch in the record at log position ${position}`, key);
      throw new DhtError('DHT_ERR_DATA_DAMAGED', `checksum mismatch in the record at log position ${position}`);
    }
    this.#deps.recordCache.put(position, stored);
    return loaded;
  }

  /**
   * Returns the current log location of the summarized record, or its old location if a newer record has replaced it.
   */
  #locateRecord(key: ObjectKey, summary: RegisterSummary): RecordLocation {
    const entry = this.#deps.state.index.find(key);
    if (entry === null || !equalBallots(entry.accepted, summary.accepted))
      return summary.recordLocation as RecordLocation;
    return { position: entry.recordAt, bytes: entry.recordBytes };
  }

  /** Verifies the register's record and body on disk, bypassing the caches. Reports any corruption. */
  verify(key: ObjectKey, throttle: ScrubThrottle): Promise<VerifyResult> {
    return this.hold(key, () => this.#verify(key, throttle));
  }

  async #verify(key: ObjectKey, throttle: ScrubThrottle): Promise<VerifyResult> {
    const entry = this.#deps.state.index.find(key);
    if (entry === null || entry.kind === 'none') return { bytes: 0, isIntact: true };
    const { recordAt, recordBytes, bodyId } = entry;
    const isUnchanged = (): boolean => {
      const current = this.#deps.state.index.find(key);
      return current !== null && current.recordAt === recordAt && equalBallots(current.accepted, entry.accepted);
    };
    const stored = this.#deps.log.contains(recordAt)
      ? await readWithRetry(() => this.#deps.log.read(recordAt, recordBytes), throttle)
      : null;
    const loaded = stored === null ? null : parseAcceptedRecord(stored, recordBytes);
    if (loaded === null) {
      if (!isUnchanged()) return { bytes: recordBytes, isIntact: true };
      this.#deps.recordCache.delete(recordAt);
      this.#deps.onCorruption(`checksum mismatch in the record at log position ${recordAt}`, null);
      return { bytes: recordBytes, isIntact: false };
    }
    if (isLostRecord(loaded.record)) return { bytes: recordBytes, isIntact: !isUnchanged() };
    if (loaded.record.kind !== 'object' || bodyId === null) return { bytes: recordBytes, isIntact: true };
    const isIntact = await this.#deps.bodies.verify(key, loaded.record.body, throttle);
    return { bytes: recordBytes + getStoredSize(entry), isIntact: isIntact || !isUnchanged() };
  }

  async setAsideIfCorrupt(key: ObjectKey): Promise<boolean> {
    if (!this.#deps.state.index.isHeld(key))
      return this.hold(key, () => this.setAsideIfCorrupt(key)).catch(() => false);
    const entry = this.#deps.state.index.find(key);
    if (entry?.kind !== 'object') return true;
    const { recordAt, recordBytes } = entry;
    if (!this.#deps.log.contains(recordAt)) return true;
    try {
      const read = (): Promise<Buffer> => this.#deps.log.read(recordAt, recordBytes);
      const bytes = await readWithRetry(read, () => Promise.resolve());
      if (bytes === null || parseAcceptedRecord(bytes, recordBytes) !== null) return true;
      await setRecordAside(this.#deps.disk, this.#deps.options.directory, `${key}-${recordAt}`, bytes);
      this.#deps.operatorLog.warn('Set aside a corrupt record that this node no longer replicates', { key });
      return true;
    } catch {
      return false;
    }
  }

  /** Returns the object name of an accepted register, even if its record is unreadable. */
  findName(key: ObjectKey): Promise<string | null> {
    return this.hold(key, () => this.#deps.state.index.findName(key));
  }

  whenDurable(key: ObjectKey): Promise<void> {
    return this.#deps.options.resolveBeforeSync ? Promise.resolve() : this.#deps.log.whenDurable(key);
  }

  isKeyDurable(key: ObjectKey): boolean {
    return this.#deps.options.resolveBeforeSync || this.#deps.log.isKeyDurable(key);
  }

  get isLogStalled(): boolean {
    return this.#deps.space.isStalled;
  }

  waitForFlush(): Promise<void> {
    return this.#deps.options.resolveBeforeSync ? Promise.resolve() : this.#deps.log.commit();
  }

  promise(
    key: ObjectKey,
    name: string,
    ballot: Ballot,
    body: { readonly bodyId: BodyId; readonly bytes: Buffer } | null,
    origin: WriteOrigin = 'replica',
  ): Promise<void> {
    if (!this.#deps.state.index.isHeld(key)) return this.hold(key, () => this.promise(key, name, ballot, body, origin));
    const staged = body !== null && this.#deps.state.bodies.hasAcceptedBody(key, body.bodyId) ? null : body;
    const record = { kind: 'promise', key, name, ballot, staged: staged?.bodyId ?? null } as const;
    if (!this.#deps.promiseCeiling.covers(ballot))
      return this.#deps.changes.commit(record, staged?.bytes ?? null, key, origin);
    // This promise needs no fsync: after a crash, every ballot up to the durable ceiling counts as promised (R1).
    try {
      this.#deps.changes.apply(record, staged?.bytes ?? null, 'none', origin);
    } catch (error) {
      return Promise.reject(error as Error);
    }
    this.#deps.log.deferCommit();
    return this.whenDurable(key);
  }

  accept(
    key: ObjectKey,
    name: string,
    ballot: Ballot,
    record: ObjectRecord,
    origin: WriteOrigin = 'replica',
    joinsNextCommit = false,
  ): Promise<void> {
    if (!this.#deps.state.index.isHeld(key))
      return this.hold(key, () => this.accept(key, name, ballot, record, origin, joinsNextCommit));
    const location = record.kind === 'object' ? this.#deps.bodies.locate(key, record.body.bodyId) : null;
    const bodyAt = location?.at ?? 0;
    if (record.kind === 'object' && record.body.dataShards !== undefined)
      this.#deps.bodies.displaced.setKey(record.body.bodyId, key);
    const commit = this.#deps.changes.commit(
      { kind: 'accept', key, name, ballot, bodyAt, shard: location?.shard, record },
      null,
      key,
      origin,
      joinsNextCommit ? MAX_COMMIT_DELAY_MS : null,
    );
    this.#onAccept?.(key, name);
    if (isLostRecord(record)) this.#deps.onCorruption('a rebalance moved a lost record here', key);
    return commit;
  }

  /** Sets the function that is called after each `accept` has been applied to the index, or has been rejected. */
  setAcceptListener(listener: (key: ObjectKey, name: string) => void): void {
    this.#onAccept = listener;
  }

  subscribeToWork(listener: () => void): () => void {
    return this.#deps.state.subscribeToWork(listener);
  }

  raiseWatermark(range: TokenRange, watermark: Ballot): Promise<void> {
    return this.#deps.changes.commit({ kind: 'watermark', range, watermark }, null, 'all');
  }

  dropRegisters(entries: readonly { readonly key: ObjectKey; readonly accepted: Ballot }[]): Promise<void> {
    return this.hold(
      entries.map(({ key }) => key),
      async () => {
        const keys = entries
          .filter(({ key, accepted }) => this.#deps.state.isAcceptedAt(key, accepted))
          .map(({ key }) => key);
        if (keys.length > 0) await this.#deps.changes.commit({ kind: 'drop-registers', keys }, null, 'all');
      },
    );
  }

  purgeTombstones(entries: readonly { readonly key: ObjectKey; readonly ballot: Ballot }[]): Promise<number> {
    return this.hold(
      entries.map(({ key }) => key),
      async () => {
        const purgeable = entries.filter(({ key, ballot }) => this.#deps.state.isPurgeableAt(key, ballot));
        if (purgeable.length > 0) await this.#deps.changes.commit({ kind: 'purge', entries: purgeable }, null, 'all');
        return purgeable.length;
      },
    );
  }
}

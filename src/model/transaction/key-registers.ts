/** Reads and writes the head and rows of one object key. Every method throws DhtError if it cannot reach a quorum. */
import { equalBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { CHUNK_BYTES, MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import {
  getLostRecord,
  ignoreLost,
  isDataLost,
  isLostRecord,
  RECORD_LOST,
  RecordLostError,
} from '../../common/domain/registers/lost-record.ts';
import type { GetOutcome, GetRequest } from '../../common/domain/registers/object-operation.ts';
import {
  KEEP,
  type RegisterChange,
  type Registers,
  type RegisterState,
  type StagedBody,
  type UpdateRequest,
} from '../../common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import { describeLostVersion, isLostVersion } from '../records/lost-versions.ts';
import { withProtection, type Version } from '../records/object-version.ts';
import {
  decodeHead,
  decodeRow,
  decodeVersionRow,
  encodeHead,
  encodePlaceholderHead,
  encodeRow,
  encodeUploadRow,
  encodeVersionRow,
} from '../records/record-codec.ts';
import {
  EMPTY_HEAD,
  findPending,
  overlayPending,
  type AliasRow,
  type Head,
  type PendingChange,
  type Stamped,
  type UploadRow,
} from '../records/records.ts';
import { formatRowName, parseRowName, toAliasRow, toVersionRow, type RowId } from '../records/row-names.ts';
import { scanRecords } from '../records/scan.ts';
import { formatVersionId, invertSeq, NULL_VERSION_ID, toSeq, type Seq } from '../records/seq.ts';

export type FoundRegister = Extract<GetOutcome, { kind: 'found' }>;

/** A head as it was read. `found` is null if the key has none, and `head` is then empty. */
export interface HeadSnapshot {
  readonly head: Head;
  readonly found: FoundRegister | null;
}

const DELETE: RegisterChange = { kind: 'delete' };

export class KeyRegisters {
  /** The key's full name, "bucket/key". */
  readonly name: string;
  readonly #registers: Registers;
  readonly #freesSpace: boolean;

  /** @param freesSpace - The writes are steps of freeing space or revoking access, which a full disk must accept. */
  constructor(registers: Registers, name: string, freesSpace = false) {
    this.#registers = registers;
    this.name = name;
    this.#freesSpace = freesSpace;
  }

  async readHead(wantBody = false, hints: Pick<GetRequest, 'readsWhole' | 'predictRange'> = {}): Promise<HeadSnapshot> {
    return toSnapshot(await this.#registers.get({ name: this.name, wantBody, ...hints }));
  }

  /** Like `readHead`, for a caller that will probably archive the current version. */
  async readHeadToArchive(): Promise<HeadSnapshot> {
    const request = { name: this.name, wantBody: false, copiesBody: true } as const;
    return toSnapshot(await this.#registers.get(request));
  }

  async isHeadUnchanged(snapshot: HeadSnapshot): Promise<boolean> {
    const found = await this.#read({ name: this.name, wantBody: false });
    return isUnchanged(found?.record ?? null, snapshot);
  }

  readRow(row: RowId, wantBody = false): Promise<FoundRegister | null> {
    return this.#read({ name: formatRowName(this.name, row), wantBody });
  }

  async readVersion(seq: Seq): Promise<Version | null> {
    const found = await this.readRow(toVersionRow(seq));
    return found && decodeVersionRow(found.record).version;
  }

  /** Returns the newest version row at or below `seq`, or a stand-in if that row is lost. */
  async readNewestVersion(seq: Seq, nullSeq: Seq | null = null): Promise<Version | null> {
    return (await this.#scanVersions(seq, 1, nullSeq).next()).value ?? null;
  }

  /** Counts the versions that use an upload, without its row. Returns null if a lost version may be one of them. */
  async countUploadUsers({ current }: Head, uploadId: string): Promise<number | null> {
    if (current === null) return 0;
    if (isLostVersion(current)) return null;
    let count = Number(usesUpload(current, uploadId));
    for await (const version of this.#scanVersions(current.prev, MAX_LIST_PAGE_SIZE, null)) {
      if (isLostVersion(version)) return null;
      if (usesUpload(version, uploadId)) count++;
    }
    return count;
  }

  async *#scanVersions(newest: Seq | null, limit: number, nullSeq: Seq | null): AsyncGenerator<Version, undefined> {
    if (newest === null) return;
    const prefix = formatRowName(this.name, { table: 'version', id: '' });
    const from = { name: formatRowName(this.name, toVersionRow(newest)), isInclusive: true };
    for await (const { name, record } of scanRecords(this.#registers, { prefix, from, limit }, 'include')) {
      const seq = invertSeq(parseRowName(name)?.id ?? '');
      yield isLostRecord(record) ? describeLostVersion(record, seq, seq === nullSeq) : decodeVersionRow(record).version;
    }
  }

  /** Finds the newest null version without the head, by scanning the rows. Skips lost rows. */
  async findNullSeq(): Promise<Seq | null> {
    const prefix = formatRowName(this.name, { table: 'version', id: '' });
    for await (const { record } of scanRecords(this.#registers, { prefix, limit: MAX_LIST_PAGE_SIZE }, 'skip')) {
      const { id, seq } = decodeVersionRow(record).version;
      if (id === NULL_VERSION_ID) return seq;
    }
    return null;
  }

  async readAlias(versionId: string): Promise<Seq | null> {
    const found = await this.readRow(toAliasRow(versionId));
    return found && decodeRow<AliasRow>(found.record).seq;
  }

  async readUpload<Parameters>(id: string): Promise<UploadRow<Parameters> | null> {
    const found = await this.readRow({ table: 'upload', id });
    return found && decodeRow<UploadRow<Parameters>>(found.record);
  }

  /**
   * Applies the head's pending changes to their rows. Any number of callers may do so, at any later time.
   *
   * @returns The deferred changes, whose rows are lost. They must stay in the head until those return or are deleted.
   */
  async applyPending({ head, found }: HeadSnapshot): Promise<readonly PendingChange[]> {
    return found === null ? [] : await this.applyChanges(head.pending, found.record.version);
  }

  /** Like `applyPending`. @param headVersion - The version of a head that lists these changes. */
  async applyChanges(pending: readonly PendingChange[], headVersion: Ballot): Promise<readonly PendingChange[]> {
    const stamp = toSeq(headVersion);
    const results = await Promise.all(
      pending.map((change) => {
        // A committed deletion needs nothing from its row.
        const replacesLost = change.kind === 'delete' || (change.kind === 'upload' && change.set.state === 'garbage');
        const options = { above: headVersion, replacesLost };
        const update = this.updateRow(change.row, (state) => applyChange(change, stamp, state), options);
        return replacesLost ? update : update.catch(ignoreLost);
      }),
    );
    return pending.filter((_, i) => results[i] === null);
  }

  /**
   * Applies pending changes, and removes them from the head unless a later commit has listed its own.
   *
   * @param preparesEarly - Sends the head's PREPARE while the rows are written. Only for the caller's own commit: if
   *   `isNullDeleted` is unknown, a restore dates the deletion by comparing the ballots of the head and the row.
   * @throws DhtError DHT_ERR_DATA_LOST if all of them are deferred.
   */
  async settle(pending: readonly PendingChange[], headVersion: Ballot, preparesEarly = false): Promise<void> {
    let remaining = null as readonly PendingChange[] | null;
    const applied = this.applyChanges(pending, headVersion).then((deferred) => {
      if (deferred.length > 0 && deferred.length === pending.length)
        throw new DhtError(RECORD_LOST.code, RECORD_LOST.detail);
      remaining = deferred;
    });
    if (!preparesEarly) await applied;
    const trim: TrimHead = (head, isSameVersion) =>
      isSameVersion && remaining !== null ? { ...head, pending: remaining } : null;
    await this.trimHead(headVersion, trim, preparesEarly ? applied : undefined).finally(() => applied);
  }

  /**
   * Copies the current version to its row, and returns null. If a tombstone may be newer than the head, it returns the
   * ballot above which the caller must first rewrite the head. Creating the row regardless could resurrect a version
   * that has since been deleted.
   */
  async archiveCurrent(snapshot: HeadSnapshot, current: Version, found: FoundRegister): Promise<Ballot | null> {
    // Its lost row is all that remains of the version.
    if (isLostVersion(current)) return null;
    const stamp = toSeq(found.record.version);
    const row = toVersionRow(current.seq);
    const body = hasOwnBody(current) ? await this.copyBody(this.name, found, formatRowName(this.name, row)) : null;
    const record = encodeVersionRow({ stamp, version: current }, body === null ? 'none' : 'staged');
    let fence = await this.#createRow(row, stamp, record, body).catch((error: unknown) =>
      this.#deleteLostCopy(snapshot, row, error),
    );
    if (fence === null && hasImportedId(current))
      fence = await this.#createRow(toAliasRow(current.id), stamp, encodeRow({ stamp, seq: current.seq }), null);
    return fence;
  }

  /** Replaces a stand-in in the head with its version, if the row has become readable. Returns false otherwise. */
  async restoreCurrent(snapshot: HeadSnapshot): Promise<boolean> {
    const { head } = snapshot;
    if (head.current === null || !isLostVersion(head.current)) return false;
    const row = toVersionRow(head.current.seq);
    const found = await this.readRow(row).catch(ignoreLost);
    if (found === null) return false;
    const current = overlayPending(head, row, decodeVersionRow(found.record).version);
    if (current === null) return false;
    const pending = head.pending.filter((change) => change !== findPending(head, row));
    const body = hasOwnBody(current) ? await this.copyBody(formatRowName(this.name, row), found, this.name) : null;
    const write = encodeHead({ ...head, current, pending }, body === null ? 'none' : 'staged');
    await this.#update(this.name, (state) => (isUnchanged(getLiveRecord(state), snapshot) ? write : KEEP), { body });
    return true;
  }

  /** Leaves the body of this version only in its row, unless the version is not current or the head changes. */
  async moveBodyToRow(seq: Seq): Promise<void> {
    const holdsBody = ({ current, isBodyInRow, isArchivable }: Head): boolean =>
      current?.seq === seq && isArchivable && !isBodyInRow;
    // Reading the body fails if it is lost. The row may then have the only intact copy.
    const initial = await this.readHead(true);
    if (!holdsBody(initial.head)) return;
    // A new stamp makes the archive replace the existing row, which may be damaged or about to be discarded.
    await this.replaceHead(initial, initial.head);
    const snapshot = await this.readHead(true);
    const { head, found } = snapshot;
    if (found === null || head.current === null || !holdsBody(head)) return;
    if ((await this.archiveCurrent(snapshot, head.current, found)) !== null) return;
    const moved = encodeHead({ ...head, isBodyInRow: true }, 'none');
    await this.#update(this.name, (state) => (isUnchanged(getLiveRecord(state), snapshot) ? moved : KEEP));
  }

  /** Copies the head's events to a segment row, so that the next commit can drop them from the head. */
  async spillEvents({ events }: Head, headVersion: Ballot): Promise<void> {
    const segment = encodeRow({ events }, { hasWork: true });
    await this.updateRow({ table: 'events', id: toSeq(headVersion) }, ({ record }) => (record ? KEEP : segment));
  }

  /** Replaces the head if it is unchanged, keeping its body. Must not change the key's versions. */
  async replaceHead(snapshot: HeadSnapshot, head: Head, above?: Ballot): Promise<void> {
    const replacement = snapshot.found === null ? encodePlaceholderHead(head) : encodeHead(head, 'current');
    await this.#update(this.name, (state) => (isUnchanged(getLiveRecord(state), snapshot) ? replacement : KEEP), {
      ...(above && { above }),
    });
  }

  /**
   * Removes finished work from the head, and tombstones a head that is then empty. Must not change the key's versions.
   *
   * @param trim - Returns null to change nothing. `isSameVersion` is false if the head changed after `version`.
   * @param after - See `UpdateRequest`.
   */
  async trimHead(version: Ballot, trim: TrimHead, after?: Promise<unknown>): Promise<void> {
    const change: UpdateRequest['change'] = (state) => {
      const record = getLiveRecord(state);
      const head = record && trim(decodeHead(record), equalBallots(record.version, version));
      return head === null ? KEEP : encodeHead(head, 'current');
    };
    await this.#update(this.name, change, { after });
  }

  /** Applies an idempotent change to a row. */
  updateRow(row: RowId, change: UpdateRequest['change'], options?: UpdateOptions): Promise<void> {
    return this.#update(formatRowName(this.name, row), change, options);
  }

  /** Stages the body of one of the key's registers for another one, without rewriting a large body. */
  async copyBody(sourceName: string, { record, body }: FoundRegister, name: string): Promise<StagedBody> {
    const request = { sourceName, source: record, bytes: body, name, freesSpace: this.#freesSpace };
    const outcome = await this.#registers.copyBody(request);
    if (outcome.kind !== 'staged') throw new DhtError(outcome.code, outcome.detail);
    return outcome.body;
  }

  /** A lost row of the current version is only a copy of the head. Returns the fence for a new attempt. */
  async #deleteLostCopy(snapshot: HeadSnapshot, row: RowId, error: unknown): Promise<Ballot> {
    const lost = isDataLost(error) ? await this.readRow(row).then(() => null, getLostRecord) : null;
    if (lost === null || !(await this.isHeadUnchanged(snapshot))) throw error;
    const change = ({ record }: RegisterState): RegisterChange =>
      record !== null && equalBallots(record.version, lost.version) ? DELETE : KEEP;
    await this.updateRow(row, change, { replacesLost: true });
    return lost.version;
  }

  /** Returns null if the row exists afterward, or else the ballot that the head's version must exceed. */
  async #createRow(row: RowId, stamp: Seq, write: RegisterChange, body: StagedBody | null): Promise<Ballot | null> {
    const result = { fence: null as Ballot | null, isProposed: false };
    const change = (state: RegisterState): RegisterChange => {
      const record = getLiveRecord(state);
      const deletedAt = state.record?.version ?? state.watermark;
      result.fence = record === null && toSeq(deletedAt) >= stamp ? deletedAt : null;
      if (result.fence !== null || (record !== null && getStamp(record) >= stamp)) return KEEP;
      result.isProposed = true;
      return write;
    };
    try {
      await this.updateRow(row, change, { body });
    } finally {
      if (body !== null && !result.isProposed) this.#registers.discardBody(body);
    }
    return result.fence;
  }

  async #read(request: GetRequest): Promise<FoundRegister | null> {
    return toFound(await this.#registers.get(request));
  }

  async #update(name: string, change: UpdateRequest['change'], options?: UpdateOptions): Promise<void> {
    const space = { freesSpace: this.#freesSpace, hasPriority: true };
    const request = { ...options, ...space, name, change, opId: null, isIdempotent: true };
    const outcome = await this.#registers.update(request);
    if (outcome.kind === 'not-applied') throw new DhtError(outcome.code, outcome.detail);
    // None of these writes changes the key's versions, so the client's request has definitely not been applied.
    if (outcome.kind === 'unknown') throw new DhtError('DHT_ERR_NO_QUORUM', 'too few replicas replied');
  }
}

function toFound(outcome: GetOutcome): FoundRegister | null {
  if (outcome.kind === 'unavailable' && outcome.lostRecord) throw new RecordLostError(outcome.lostRecord);
  if (outcome.kind === 'unavailable') throw new DhtError(outcome.code, outcome.detail);
  return outcome.kind === 'found' ? outcome : null;
}

function toSnapshot(outcome: GetOutcome): HeadSnapshot {
  const found = toFound(outcome);
  return { head: found === null ? EMPTY_HEAD : decodeHead(found.record), found };
}

type UpdateOptions = Pick<UpdateRequest, 'above' | 'after' | 'body' | 'replacesLost'>;
type TrimHead = (head: Head, isSameVersion: boolean) => Head | null;

export function getLiveRecord({ record }: RegisterState): LiveRecord | null {
  return record?.kind === 'object' ? record : null;
}

export function isUnchanged(record: LiveRecord | null, { found }: HeadSnapshot): boolean {
  return record === null || found === null ? record === found : equalBallots(record.version, found.record.version);
}

export function hasOwnBody(version: Version): boolean {
  return version.kind === 'object' && version.content.data.kind === 'body';
}

/** Returns the bytes that a second register may have to copy. That is 0 for a body in files, which is hard-linked. */
export function getLoggedBodySize(version: Version): number {
  const size = version.kind === 'object' && hasOwnBody(version) ? version.content.size : 0;
  return size <= CHUNK_BYTES ? size : 0;
}

export function hasImportedId({ id, seq }: Version): boolean {
  return id !== NULL_VERSION_ID && id !== formatVersionId(seq);
}

export function usesUpload(version: Version | null, uploadId: string): boolean {
  const data = version?.kind === 'object' ? version.content.data : null;
  return data?.kind === 'upload' && data.uploadId === uploadId;
}

function getStamp(record: LiveRecord): Seq {
  return decodeRow<Partial<Stamped>>(record).stamp ?? '';
}

function applyChange(change: PendingChange, stamp: Seq, state: RegisterState): RegisterChange {
  const record = getLiveRecord(state);
  // Without the row, the collector must search every partition that can hold a part.
  if (isLostRecord(record) && change.kind === 'upload')
    return encodeUploadRow({ ...change.set, stamp, parameters: null, isSpread: true, isSwept: false });
  // A version is never recreated, but an alias can be. If it is newer than the head, it may belong to a later commit.
  if (record !== null && isLostRecord(record))
    return change.row.table !== 'alias' || toSeq(record.version) <= stamp ? DELETE : KEEP;
  // A writer may have been paused while later commits changed the row.
  if (record !== null && getStamp(record) >= stamp) return KEEP;
  if (change.kind === 'delete') {
    // Even a missing row needs a tombstone above the stamp, which stops a paused writer from archiving the version.
    const isFenced = state.record?.kind === 'tombstone' && toSeq(state.record.version) > stamp;
    return isFenced ? KEEP : DELETE;
  }
  if (record === null) return KEEP;
  if (change.kind === 'upload') return encodeUploadRow({ ...decodeRow<UploadRow>(record), ...change.set, stamp });
  const { version } = decodeVersionRow(record);
  if (version.kind !== 'object') return KEEP;
  return encodeVersionRow({ stamp, version: withProtection(version, change.set) }, 'current');
}

/**
 * The S3 semantics of every change to an object key. A plan is pure: it yields the rows that it needs, and returns the
 * change to commit, or null to change nothing. It throws ModelError if the request must be rejected. transaction.ts
 * runs plans. Source: protocol#objects.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { getLostRecord, isDataLost } from '../../common/domain/registers/lost-record.ts';
import { createNoSuchUploadError, ModelError } from '../../common/domain/errors/model-error.ts';
import type { Bucket } from '../buckets/bucket.ts';
import { DAY_MS } from '../buckets/lifecycle-rules.ts';
import { isProtectedEtag, type Ciphers } from '../encryption/object-cipher.ts';
import { describeLostVersion, isLostVersion, rejectLostVersion } from '../records/lost-versions.ts';
import {
  getImportOrigin,
  isLocked,
  NO_PROTECTION,
  withProtection,
  type MarkerDraft,
  type ObjectDraft,
  type ObjectProtection,
  type ObjectVersion,
  type Retention,
  type Version,
} from '../records/object-version.ts';
import { checkMetadataSize } from '../records/record-codec.ts';
import { findPending, overlayPending, type Head, type PendingChange, type UploadState } from '../records/records.ts';
import { toAliasRow, toVersionRow } from '../records/row-names.ts';
import { isWellFormedVersionId, NULL_VERSION_ID, parseVersionId, type Seq } from '../records/seq.ts';
import { checkImportOrder, checkNullReplacement, requireUnedited } from './import-rules.ts';
import { hasImportedId, hasOwnBody, type KeyRegisters } from './key-registers.ts';
import { isRetentionActive, type WriteTime } from './write-time.ts';

export type Plan<T> = Generator<(key: KeyRegisters, ciphers: Ciphers) => Promise<unknown>, T, unknown>;

export interface PlanContext extends WriteTime {
  /** Has no pending changes, or they have been applied to every row that is not lost. */
  readonly head: Head;
  /** At least as new as the settings of the head's last commit. */
  readonly bucket: Bucket;
}

/** The attributes that an import carries over from another store. */
export interface ImportedIdentity {
  /** Any opaque string, or "null". */
  readonly versionId: string;
  /** Unix milliseconds. */
  readonly modifiedMs: number;
  /** The ID of the next older version in the other store, if there is one. */
  readonly previousId?: string | null;
}

export interface NewVersion extends Pick<Version, 'prev' | 'prevModifiedMs'> {
  readonly draft: ObjectDraft | MarkerDraft;
  readonly isNull: boolean;
  readonly imported: ImportedIdentity | null;
}

export interface Change {
  /** The next current version. `promoted` is a noncurrent version; its row stays. */
  readonly current:
    | ({ readonly kind: 'added' } & NewVersion)
    | { readonly kind: 'promoted' | 'updated'; readonly version: Version }
    | { readonly kind: 'unchanged' | 'none' };
  /**
   * Where the next head gets its body: from the request, the head itself, or the row of a version. With `row`, the body
   * stays in the row of the promoted version.
   */
  readonly body: 'staged' | 'current' | 'none' | 'row' | { readonly seq: Seq };
  /** The current version becomes noncurrent, and must be copied to its row. */
  readonly archives: boolean;
  readonly pending: readonly PendingChange[];
  readonly destroyed: Version | null;
  /** See `planDeleteBatch`. */
  readonly destroyedBatch?: readonly Version[];
  /** The existing version that an event about this change describes. */
  readonly subject: Version | null;
}

/** Decides on the version that a request addresses, which is null if it does not exist. May throw ModelError. */
export type Guard = (version: Version | null, context: PlanContext) => Plan<void>;

export interface AddOperation {
  readonly draft: ObjectDraft | MarkerDraft;
  /** Checks the current version. */
  readonly guard: Guard;
  readonly imported?: ImportedIdentity | null;
  /**
   * For a copy within the key, the source as the caller read it. With `isShared`, the new version takes its content
   * from the source, and no data is rewritten.
   */
  readonly source?:
    | { readonly versionId: string | null; readonly version: ObjectVersion; readonly isShared: boolean }
    | undefined;
  /** The shared content stays unencrypted, even if the bucket now has default encryption. */
  readonly keepsEncryption?: boolean;
}

const NO_CHANGE = { current: { kind: 'unchanged' }, body: 'current', archives: false, destroyed: null } as const;
const ABORTED = { state: 'garbage', refs: 0, manifestId: null } as const;
const YEAR_DAYS = 365;

/** PutObject, CopyObject, CompleteMultipartUpload, or the creation of a delete marker. */
export function* planAdd(context: PlanContext, operation: AddOperation): Plan<Change> {
  const { head, bucket } = context;
  const { guard, imported = null, source } = operation;
  const { current } = head;
  const original = source === undefined ? null : yield* findUnchangedSource(head, source);
  const shared = source?.isShared === true ? original : null;
  const draft = completeDraft(context, operation, shared);
  const refs = new ReferenceChanges(head);
  yield* refs.add(draft, shared === null);
  yield* guard(current, context);

  const isNull = imported === null ? bucket.versioning !== 'enabled' : imported.versionId === NULL_VERSION_ID;
  if (imported !== null && !isNull) yield* checkImportable(context, imported.versionId);
  const victim = isNull ? yield* findVersion(head, NULL_VERSION_ID) : null;
  if (imported !== null && getImportOrigin(draft) !== null) {
    checkImportOrder(current, imported);
    if (victim !== null && victim !== current) checkNullReplacement(victim, imported.modifiedMs);
    if (victim !== null) requireUnedited(victim);
  }
  const deletions = victim === null ? [] : yield* destroy(context, victim, refs, 'none');
  const replacesCurrent = victim !== null && victim === current;
  return {
    current: { kind: 'added', draft, isNull, imported, ...linkPredecessor(current, replacesCurrent) },
    body:
      shared !== null
        ? locateBody(head, shared)
        : draft.kind === 'object' && draft.content.data.kind === 'body'
          ? 'staged'
          : 'none',
    archives: !replacesCurrent && needsArchive(head),
    pending: [...deletions, ...refs.toPending()],
    destroyed: victim,
    subject: null,
  };
}

function linkPredecessor(current: Version | null, isReplaced: boolean): Pick<Version, 'prev' | 'prevModifiedMs'> {
  if (current === null) return { prev: null };
  const prev = isReplaced ? current.prev : current.seq;
  if (!isReplaced) return getImportOrigin(current) === null ? { prev } : { prev, prevModifiedMs: current.modifiedMs };
  return current.prevModifiedMs === undefined ? { prev } : { prev, prevModifiedMs: current.prevModifiedMs };
}

/** DeleteObject without a version ID. */
export function* planDelete(
  context: PlanContext,
  guard: Guard,
  imported: ImportedIdentity | null,
): Plan<Change | null> {
  const isVersioned = context.bucket.versioning !== 'off';
  const draft: MarkerDraft = { kind: 'delete-marker', ...(imported !== null && { origin: 'imported' }) };
  if (isVersioned) return yield* planAdd(context, { draft, guard, imported });
  if (imported !== null) throw new ModelError('InvalidRequest', 'Only a versioned bucket can import a delete marker.');
  return yield* planDeleteVersion(context, null, guard, 'none');
}

/**
 * Permanently deletes a version. If it was current, the newest noncurrent version becomes current.
 *
 * @param versionId - Null for the current version.
 */
export function* planDeleteVersion(
  context: PlanContext,
  versionId: string | null,
  guard: Guard,
  bypass: LockBypass,
): Plan<Change | null> {
  const { head } = context;
  const victim = yield* findRequestedVersion(head, versionId);
  yield* guard(victim, context);
  if (victim === null) return null;
  const refs = new ReferenceChanges(head);
  const pending = [...(yield* destroy(context, victim, refs, bypass)), ...refs.toPending()];
  const change = { ...NO_CHANGE, pending, destroyed: victim, subject: victim };
  if (victim !== head.current) return change;
  const { prev } = victim;
  const version = prev === null ? null : yield* read((key) => key.readNewestVersion(prev, head.nullSeq));
  if (version === null) return { ...change, current: { kind: 'none' }, body: 'none' };
  return { ...change, current: { kind: 'promoted', version }, body: locateBody(head, version) };
}

/**
 * Permanently deletes several versions, or none. A commit has room for one event, so the caller must ensure that no
 * subscription needs an event for each.
 *
 * @param victims - Read by the same plan. None may be the null version, whose deletion the head tracks.
 *   If one is current, they must be all versions of the key.
 */
export function* planDeleteBatch(context: PlanContext, victims: readonly Version[]): Plan<Change> {
  const refs = new ReferenceChanges(context.head);
  const rows: PendingChange[] = [];
  for (const version of victims) rows.push(...(yield* destroy(context, version, refs, 'none')));
  const subject = victims[0] ?? null;
  const change = { ...NO_CHANGE, pending: rows.concat(refs.toPending()), destroyedBatch: victims, subject };
  const deletesCurrent = victims.some((version) => version === context.head.current);
  return deletesCurrent ? { ...change, current: { kind: 'none' }, body: 'none' } : change;
}

export function listDestroyed(change: Change | null): readonly Version[] {
  return change?.destroyedBatch ?? (change?.destroyed ? [change.destroyed] : []);
}

/** Changes the tags, ACL, retention or legal hold of a version. Changes nothing for a delete marker. */
export function* planProtect(
  context: PlanContext,
  versionId: string | null,
  guard: Guard,
  change: (version: ObjectVersion) => Partial<ObjectProtection>,
): Plan<Change | null> {
  const target = yield* findRequestedVersion(context.head, versionId);
  rejectLostVersion(target);
  yield* guard(target, context);
  if (target?.kind !== 'object') return null;
  // An import keeps the origin by setting it again.
  const set = { ...(target.protection.origin === 'imported' && { origin: 'edited' as const }), ...change(target) };
  const version = withProtection(target, set);
  checkMetadataSize(version);
  const row = toVersionRow(target.seq);
  if (target !== context.head.current)
    return { ...NO_CHANGE, pending: [{ kind: 'protect', row, set }], subject: version };
  const deferred = findPending(context.head, row);
  const rowChange = {
    kind: 'protect',
    row,
    set: { ...(deferred?.kind === 'protect' && deferred.set), ...set },
  } as const;
  const pending = context.head.isBodyInRow ? [rowChange] : [];
  return { ...NO_CHANGE, current: { kind: 'updated', version }, pending, subject: version };
}

/** AbortMultipartUpload. It commits through the head, so exactly one of Abort and Complete wins. */
export function* planAbort(uploadId: string): Plan<Change> {
  yield* requireOpenUpload(uploadId);
  return { ...NO_CHANGE, pending: closeUpload(uploadId, ABORTED), subject: null };
}

/** Records that an open upload is in use. It commits through the head, so a concurrent abort is planned again. */
export function* planRenewUpload(id: string, nowMs: number): Plan<Change> {
  const row = yield* read((key) => key.readUpload(id));
  if (row?.state !== 'open') throw createNoSuchUploadError();
  const set = { state: 'open', refs: 0, manifestId: null, activeMs: Math.max(row.activeMs ?? 0, nowMs) } as const;
  return { ...NO_CHANGE, pending: [{ kind: 'upload', row: { table: 'upload', id }, set }], subject: null };
}

/** Aborts an upload whose row is lost. Its state is unknown, so it counts as open unless a version uses it. */
export function* planAbortLost({ head }: PlanContext, uploadId: string): Plan<Change> {
  const users = yield* read((key) => key.countUploadUsers(head, uploadId));
  if (users === null)
    throw new DhtError('DHT_ERR_DATA_LOST', 'A version whose metadata is lost may use the upload. Discard it first.');
  if (users > 0) throw createNoSuchUploadError();
  return { ...NO_CHANGE, pending: closeUpload(uploadId, ABORTED), subject: null };
}

/** `lost` is only for an operator's discard, and `all` only for the leftovers of a deleted bucket. */
export type LockBypass = 'none' | 'governance' | 'lost' | 'all';

/** The only function that may destroy a version. Returns the row deletions that must commit with it. */
function* destroy(
  context: PlanContext,
  victim: Version,
  refs: ReferenceChanges,
  bypass: LockBypass,
): Plan<PendingChange[]> {
  const { head, bucket, confirmedMs } = context;
  // A lock may have been lost with the record.
  if (bucket.objectLock !== null && bypass !== 'lost') rejectLostVersion(victim);
  // A lock that has not reached the lost row is still known.
  const known = (isLostVersion(victim) ? overlayPending(head, toVersionRow(victim.seq), victim) : null) ?? victim;
  if (bypass !== 'all' && isLocked(known, confirmedMs, bypass === 'governance')) rejectLocked(known, context);
  yield* refs.remove(victim);
  if (victim === head.current && !head.isArchivable) return [];
  const rows = [toVersionRow(victim.seq), ...(hasImportedId(victim) ? [toAliasRow(victim.id)] : [])];
  return rows.map((row) => ({ kind: 'delete', row }));
}

function rejectLocked(version: Version, time: WriteTime): never {
  const { legalHold, retention } = version.kind === 'object' ? version.protection : NO_PROTECTION;
  // Throws a retryable error if only the confirmation of the time is missing.
  if (legalHold !== 'ON' && retention !== null) isRetentionActive(retention, time);
  throw new ModelError('ObjectLocked', 'Access Denied because object protected by object lock.');
}

/** Returns the version with this ID, a stand-in if its row is lost, or null. */
export function* findVersion(head: Head, id: string): Plan<Version | null> {
  const { current } = head;
  if (current === null || current.id === id) return current;
  const alias = head.hasAliases && id !== NULL_VERSION_ID ? yield* read((key) => key.readAlias(id)) : null;
  const seq = alias ?? (id === NULL_VERSION_ID ? head.nullSeq : parseVersionId(id));
  const version = seq === null ? null : yield* findBySeq(head, seq);
  return version?.id === id || (alias !== null && isLostVersion(version)) ? version : null;
}

export function* findBySeq({ current, nullSeq }: Head, seq: Seq): Plan<Version | null> {
  if (current === null || current.seq === seq) return current;
  const describe = (error: unknown): Version => describeLostVersion(getLostRecord(error), seq, seq === nullSeq);
  return yield* read((key) => key.readVersion(seq).catch(describe));
}

/** Returns the version with its ETag decrypted, for comparison with a precondition. The result must not be stored. */
export function* revealEtag(version: Version | null): Plan<Version | null> {
  if (version?.kind !== 'object' || !isProtectedEtag(version.content.etag)) return version;
  const etag = yield* read((key, ciphers) => ciphers.revealEtag(key.name, version.content.etag));
  return { ...version, content: { ...version.content, etag } };
}

/** @throws ModelError InvalidArgument if the ID is malformed, unless the key may have had imported IDs. */
export function checkMissingVersionId({ hasAliases }: Head, id: string): void {
  if (!hasAliases && !isWellFormedVersionId(id))
    throw new ModelError('InvalidArgument', 'Invalid version id specified', {
      ArgumentName: 'versionId',
      ArgumentValue: id,
    });
}

export async function runPlan<T>(plan: Plan<T>, key: KeyRegisters, ciphers: Ciphers): Promise<T> {
  let step = plan.next();
  while (step.done !== true) step = plan.next(await step.value(key, ciphers));
  return step.value;
}

export function* read<T>(load: (key: KeyRegisters, ciphers: Ciphers) => Promise<T>): Plan<T> {
  return (yield load) as T;
}

function* findRequestedVersion(head: Head, id: string | null): Plan<Version | null> {
  if (id === null) return head.current;
  const version = yield* findVersion(head, id);
  if (version === null) checkMissingVersionId(head, id);
  return version;
}

/** Clients copy in place to change metadata. That must not restore data or tags that were concurrently replaced. */
function* findUnchangedSource(head: Head, source: NonNullable<AddOperation['source']>): Plan<ObjectVersion> {
  const found = yield* findRequestedVersion(head, source.versionId);
  rejectLostVersion(found);
  const isSame =
    found?.kind === 'object' &&
    found.seq === source.version.seq &&
    JSON.stringify(found.protection) === JSON.stringify(source.version.protection);
  if (!isSame) throw new ModelError('SourceChanged', 'The object was modified while being copied onto itself.');
  return found;
}

function* checkImportable({ head, bucket }: PlanContext, versionId: string): Plan<void> {
  if (bucket.versioning === 'off')
    throw new ModelError('InvalidRequest', 'Only a versioned bucket can import a version ID.');
  if ((yield* findVersion(head, versionId)) !== null)
    throw new ModelError('OperationAborted', `Version ${versionId} already exists.`);
}

/** Applies the bucket's settings as of the commit, which can be hours after the request began. */
function completeDraft(
  { bucket, nowMs }: PlanContext,
  { draft, imported = null, keepsEncryption = false }: AddOperation,
  shared: ObjectVersion | null,
): ObjectDraft | MarkerDraft {
  if (draft.kind !== 'object') return draft;
  const content = shared?.content ?? draft.content;
  // A multipart upload keeps the encryption that it was created with.
  const isNewUpload = shared === null && content.data.kind === 'upload';
  if (content.encryption === null && bucket.encryption !== null && !isNewUpload && !keepsEncryption)
    throw new DhtError('DHT_ERR_OVERLOADED', 'default encryption was enabled during the request');
  const retention = draft.protection.retention ?? (imported === null ? getDefaultRetention(bucket, nowMs) : null);
  if (shared === null && retention === draft.protection.retention) return draft;
  return { ...draft, content, protection: { ...draft.protection, retention } };
}

function getDefaultRetention(bucket: Bucket, nowMs: number): Retention | null {
  const rule = bucket.objectLock?.default ?? null;
  if (rule === null) return null;
  return { mode: rule.mode, untilMs: nowMs + (rule.unit === 'Years' ? rule.count * YEAR_DAYS : rule.count) * DAY_MS };
}

function needsArchive({ current, isBodyInRow }: Head): boolean {
  return current !== null && !isBodyInRow;
}

function locateBody({ current, isBodyInRow }: Head, version: Version): Change['body'] {
  if (!hasOwnBody(version)) return 'none';
  return version === current && !isBodyInRow ? 'current' : { seq: version.seq };
}

function* requireOpenUpload(uploadId: string): Plan<void> {
  if ((yield* read((key) => key.readUpload(uploadId)))?.state !== 'open') throw createNoSuchUploadError();
}

function closeUpload(id: string, set: UploadState): PendingChange[] {
  return [
    { kind: 'upload', row: { table: 'upload', id }, set },
    { kind: 'delete', row: { table: 'upload-entry', id } },
  ];
}

/** Counts the versions that share an upload, through one plan. An upload without references is garbage. */
class ReferenceChanges {
  readonly #completions: PendingChange[] = [];
  readonly #counts = new Map<string, { readonly manifestId: string; refs: number }>();
  readonly #head: Head;

  constructor(head: Head) {
    this.#head = head;
  }

  /** @param isCompletion - The version is the first to use its upload, which must be open. */
  *add(draft: ObjectDraft | MarkerDraft, isCompletion: boolean): Plan<void> {
    if (draft.kind !== 'object' || draft.content.data.kind !== 'upload') return;
    const { uploadId, manifestId } = draft.content.data;
    if (!isCompletion) return yield* this.#adjust(uploadId, manifestId, 1);
    yield* requireOpenUpload(uploadId);
    this.#completions.push(...closeUpload(uploadId, { state: 'attached', refs: 1, manifestId, completion: null }));
  }

  *remove(version: Version): Plan<void> {
    if (version.kind !== 'object' || version.content.data.kind !== 'upload' || isLostVersion(version)) return;
    yield* this.#adjust(version.content.data.uploadId, version.content.data.manifestId, -1);
  }

  toPending(): PendingChange[] {
    const updates = [...this.#counts].map(([id, { manifestId, refs }]): PendingChange => {
      const set = { state: refs > 0 ? 'attached' : 'garbage', refs, manifestId } as const;
      return { kind: 'upload', row: { table: 'upload', id }, set };
    });
    return [...this.#completions, ...updates];
  }

  *#adjust(uploadId: string, manifestId: string, delta: number): Plan<void> {
    const refs = this.#counts.get(uploadId)?.refs ?? (yield* read((key) => this.#readCount(key, uploadId, delta)));
    // Without its row, the upload's data is already lost. That must not prevent deleting the version.
    if (refs !== undefined) this.#counts.set(uploadId, { manifestId, refs: refs + delta });
  }

  /** A lost row can only become garbage. Until then its count stays too high, which keeps the parts. */
  async #readCount(key: KeyRegisters, uploadId: string, delta: number): Promise<number | undefined> {
    try {
      return (await key.readUpload(uploadId))?.refs;
    } catch (error) {
      if (delta > 0 || !isDataLost(error)) throw error;
      return (await key.countUploadUsers(this.#head, uploadId)) === 1 ? 1 : undefined;
    }
  }
}

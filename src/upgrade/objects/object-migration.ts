/**
 * Converts object keys and multipart uploads. For each key it writes the rows, then replaces the head, which commits
 * the key, and only then deletes the old noncurrent versions. Head bodies and completed parts stay where they are.
 */
import { hash } from 'node:crypto';
import pMap from 'p-map';
import { equalBallots, formatBallot, ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { isLostRecord } from '../../common/domain/registers/lost-record.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { Log } from '../../common/ports/log.ts';
import { splitName } from '../../model/buckets/bucket.ts';
import type { Encryption } from '../../model/encryption/object-cipher.ts';
import { isUnconverted } from '../../model/records/legacy/unconverted-record.ts';
import type { ObjectData, Version, VersionIdentity } from '../../model/records/object-version.ts';
import {
  decodeRow,
  encodeHead,
  encodeRow,
  encodeUploadRow,
  encodeVersionRow,
} from '../../model/records/record-codec.ts';
import { BUILT_IN_STAMP, EMPTY_HEAD, type Head, type UploadRow } from '../../model/records/records.ts';
import { formatRowName, toVersionRow } from '../../model/records/row-names.ts';
import type { ScannedRecord } from '../../model/records/scan.ts';
import { formatVersionId, NULL_VERSION_ID, toSeq } from '../../model/records/seq.ts';
import { hasImportedId, hasOwnBody } from '../../model/transaction/key-registers.ts';
import {
  encodeManifest,
  encodeNewUpload,
  encodePartRow,
  encodeUploadEntry,
  formatManifestName,
  formatPartName,
  formatUploadName,
  isSpreadPart,
  MANIFEST_RECORD,
  parsePartName,
  type ManifestPart,
  type StoredUpload,
  type UploadRef,
} from '../../model/uploads/upload-records.ts';
import { getLastField, LEGACY_KEY_END, LEGACY_NAMES } from '../directory/legacy-names.ts';
import type { BucketFinder } from './document-migration.ts';
import * as legacy from './legacy-format.ts';
import { isUnreadable, LOST_RECORD, type BodyOrigin, type MigrationStore } from './migration-store.ts';

export interface ObjectMigrationDeps {
  readonly store: MigrationStore;
  readonly findBucket: BucketFinder;
  /** If false, the body of a noncurrent version stays in its old register, as the only part of an upload. */
  readonly copiesBodies: boolean;
  readonly registerKmsKey: (id: string) => Promise<void>;
  /** @throws DhtError if another node has finished converting the keys. Otherwise no client has been served yet. */
  readonly checkKeysPending: () => Promise<void>;
  readonly log: Log;
}

/** What is kept in memory for each version of a key. It omits the metadata, whose size the client controls. */
interface VersionSummary extends VersionIdentity {
  /** The name of the old register, and the version of its record. */
  readonly name: string;
  readonly ballot: Ballot;
  readonly uploadId: string | null;
  readonly isDeleteMarker: boolean;
  readonly isPlaceholder: boolean;
  readonly isLocked: boolean;
  readonly isLost: boolean;
}

/** The number of versions that use each upload, by upload ID. */
type UploadRefs = ReadonlyMap<string, number>;

const CONCURRENCY = 8;
const MAX_ATTEMPTS = 8;
/** Below the stamp of every later write, and below every bucket generation. */
const INITIAL_SEQ = toSeq(ZERO_BALLOT);

export class ObjectMigration {
  readonly #deps: ObjectMigrationDeps;

  constructor(deps: ObjectMigrationDeps) {
    this.#deps = deps;
  }

  /** @param mayHaveVersions - False skips the cluster-wide listing of the key's noncurrent versions. */
  async migrateKey(name: string, mayHaveVersions: boolean): Promise<void> {
    const { store } = this.#deps;
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const rows: VersionSummary[] = [];
      if (mayHaveVersions)
        for await (const row of store.scan(LEGACY_NAMES.version + name + LEGACY_KEY_END)) rows.push(summarize(row));
      for (const row of rows) if (row.isLost) await this.#keepParts(row.name);
      // Read the head last. If it is still old, no other node has started to delete the rows that were listed.
      const record = await store.readRecord(name);
      if (isLostRecord(record)) await this.#migrateBehindLostHead(name, rows);
      // The commit fails if its Paxos round finds an interrupted write that only a minority of the replicas has.
      if ((record === null || isUnconverted(record)) && !(await this.#commitKey(name, record, rows))) continue;
      await pMap(rows, (row) => this.#deleteOldVersion(name, row), { concurrency: CONCURRENCY });
      return;
    }
    throw new DhtError('DHT_ERR_CONFLICT', 'An object keeps changing during the migration.');
  }

  /** Copies an open upload and the latest upload of each part number, and then deletes the old upload record. */
  async migrateUpload(legacyName: string): Promise<void> {
    const { store, findBucket } = this.#deps;
    const id = getLastField(legacyName);
    const upload = (await this.#readOrKeepParts(legacyName, id)) as legacy.LegacyUpload | null;
    if (upload === null) return;
    const bucket = await findBucket(upload.bucket);
    if (bucket === 'lost') return await this.#keepParts(legacyName, id);
    const manifest = await this.readManifest(id);
    const isOpen =
      bucket !== null && (upload.bucketMs ?? bucket.createdMs) === bucket.createdMs && manifest?.state !== 'aborted';
    // A missing manifest proves nothing once another node has deleted the upload record, because manifests go later.
    if (isOpen && !(await this.isAttached(upload, id)) && (await store.readRecord(legacyName)) !== null)
      await this.#copyUpload(upload, bucket);
    await store.delete(legacyName);
  }

  /** Whether a migrated version uses the old parts of this upload. */
  async isAttached({ bucket, key }: Pick<legacy.LegacyManifest, 'bucket' | 'key'>, id: string): Promise<boolean> {
    const record = await this.#deps.store.readRecord(formatUploadName({ name: `${bucket}/${key}`, id }));
    return record !== null && (isLostRecord(record) || decodeRow<UploadRow>(record).state !== 'open');
  }

  /** Returns null if the old manifest is missing or unreadable. In the second case, it protects the parts. */
  async readManifest(uploadId: string): Promise<legacy.LegacyManifest | null> {
    return (await this.#readOrKeepParts(LEGACY_NAMES.manifest + uploadId, uploadId)) as legacy.LegacyManifest | null;
  }

  /** The head stays lost, and the versions behind it can be read by their IDs (lost-head.ts). */
  async #migrateBehindLostHead(name: string, rows: readonly VersionSummary[]): Promise<void> {
    await this.#keepParts(name);
    const selected = selectVersions(null, rows, true);
    await this.#createRows(name, selected, countUploadRefs(selected));
  }

  async #deleteOldVersion(name: string, row: VersionSummary): Promise<void> {
    const { store } = this.#deps;
    const isPart = (await store.readRecord(formatUploadName({ name, id: toStandInUploadId(row) }))) !== null;
    if (!isPart) await store.delete(row.name);
  }

  /** Returns false if the head is no longer `record`. */
  async #commitKey(name: string, record: LiveRecord | null, rows: readonly VersionSummary[]): Promise<boolean> {
    const { store, findBucket } = this.#deps;
    const bucket = await findBucket(splitName(name)?.bucket ?? '');
    const isKnown = bucket !== null && bucket !== 'lost';
    // A head with noncurrent versions and no bucket suggests that a salvage has lost the bucket's record.
    const isBucketLost = bucket === 'lost' || (record !== null && rows.length > 0);
    const isVersioned = isKnown ? bucket.versioning !== 'off' : isBucketLost;
    const selected = selectVersions(record && summarize({ name, record }), rows, isVersioned);
    const [newest, ...noncurrent] = selected;
    const refs = countUploadRefs(selected);
    await this.#createRows(name, noncurrent, refs);
    if (newest === undefined) return record === null || (await store.replace(name, record, { kind: 'delete' }, null));
    if (newest.isLost) return await store.replace(name, await this.#fenceAbsentHead(name), LOST_RECORD, null);
    const source = record ?? (await this.#readSource(newest));
    const head: Head = {
      ...EMPTY_HEAD,
      // Clients may hold the old /v1 ETag, which stays valid as a version token.
      revision: formatBallot(newest.ballot),
      nullSeq: selected.find(({ id }) => id === NULL_VERSION_ID)?.seq ?? null,
      isArchivable: isVersioned,
      bucket: isKnown ? { id: bucket.id, generation: INITIAL_SEQ } : BUILT_IN_STAMP,
    };
    const commit = async (current: Version, origin: BodyOrigin): Promise<boolean> => {
      const body = origin !== null ? 'staged' : record !== null && hasOwnBody(current) ? 'current' : 'none';
      const write = encodeHead({ ...head, current, hasAliases: hasImportedId(current) }, body);
      return await store.replace(name, record ?? (await this.#fenceAbsentHead(name)), write, origin);
    };
    const current = await this.#convertVersion(name, newest, source, refs);
    return await (record === null ? this.#moveVersion(name, newest, current, commit) : commit(current, null));
  }

  /** The legacy data may have a tombstone. If the check passes, only one above the fence can be a client's. */
  async #fenceAbsentHead(name: string): Promise<Ballot> {
    const fence = await this.#deps.store.readFence(name);
    await this.#deps.checkKeysPending();
    return fence;
  }

  async #readSource({ name, ballot }: VersionSummary): Promise<LiveRecord> {
    const record = await this.#deps.store.readRecord(name);
    if (record !== null && !isLostRecord(record) && equalBallots(record.version, ballot)) return record;
    throw new DhtError('DHT_ERR_CONFLICT', 'A version has changed or been migrated since it was listed.');
  }

  async #createRows(name: string, versions: readonly VersionSummary[], refs: UploadRefs): Promise<void> {
    const { store } = this.#deps;
    const createRow = async (old: VersionSummary): Promise<void> => {
      const rowName = formatRowName(name, toVersionRow(old.seq));
      if (old.isLost) return await store.create(rowName, LOST_RECORD);
      const write = (version: Version, origin: BodyOrigin): Promise<void> =>
        store.create(rowName, encodeVersionRow({ stamp: INITIAL_SEQ, version }, origin ? 'staged' : 'none'), origin);
      const version = await this.#convertVersion(name, old, await this.#readSource(old), refs);
      await this.#moveVersion(name, old, version, write);
    };
    await pMap(versions, createRow, { concurrency: CONCURRENCY });
  }

  /** Writes an old noncurrent version with a copy of its body. A corrupt body stays in place, for a later repair. */
  async #moveVersion<T>(
    name: string,
    old: VersionSummary,
    version: Version,
    write: (version: Version, origin: BodyOrigin) => Promise<T>,
  ): Promise<T> {
    if (version.kind !== 'object' || !hasOwnBody(version)) return await write(version, null);
    try {
      if (this.#deps.copiesBodies) return await write(version, { copyOf: old.name });
    } catch (error) {
      if (!isUnreadable(error)) throw error;
    }
    const { size, etag } = version.content;
    const uploadId = toStandInUploadId(old);
    const part = { number: 1, unique: '', size, etag, checksum: null, register: old.name };
    const manifestId = await this.#createUpload({ name, id: uploadId }, [part], 1);
    const data = { kind: 'upload', uploadId, manifestId, partCount: 0 } as const;
    return await write({ ...version, content: { ...version.content, data } }, null);
  }

  async #convertVersion(
    name: string,
    { seq, id, prev, modifiedMs }: VersionSummary,
    record: LiveRecord,
    refs: UploadRefs,
  ): Promise<Version> {
    const identity = { seq, id, prev, modifiedMs };
    if (legacy.isDeleteMarker(record)) return { kind: 'delete-marker', ...identity };
    const uploadId = legacy.getUploadId(record);
    const content = legacy.decodeContent(record);
    await this.#registerKey(content.encryption);
    const data: ObjectData =
      uploadId === null ? { kind: 'body' } : await this.#attachParts(name, uploadId, record, refs.get(uploadId) ?? 1);
    const [metadata, protection] = [legacy.decodeMetadata(record), legacy.decodeProtection(record)];
    return { kind: 'object', ...identity, content: { ...content, data }, metadata, protection };
  }

  /** Writes a manifest that names the old part registers. */
  async #attachParts(name: string, uploadId: string, record: LiveRecord, refs: number): Promise<ObjectData> {
    const { checksum, encryption, etag } = legacy.decodeContent(record);
    const manifest = await this.readManifest(uploadId);
    if (manifest === null) {
      // A later phase deletes the old manifests. If another node has reached it, a missing manifest proves nothing.
      await this.#deps.checkKeysPending();
      await this.#keepParts(name, uploadId);
    }
    const parts = (manifest?.parts ?? []).map((part): ManifestPart => ({
      ...part,
      checksum: checksum && part.checksum !== null ? { algorithm: checksum.algorithm, value: part.checksum } : null,
      ...(encryption && { salt: part.unique }),
      register: legacy.formatLegacyPartName(uploadId, part),
    }));
    const manifestId = await this.#createUpload({ name, id: uploadId }, parts, refs);
    const isMultipart = legacy.getAttribute(record, 'etag') !== null && etag.includes('-');
    return { kind: 'upload', uploadId, manifestId, partCount: isMultipart ? parts.length : 0 };
  }

  /** Writes a completed upload, and returns the ID of its manifest. */
  async #createUpload(upload: UploadRef, parts: readonly ManifestPart[], refs: number): Promise<string> {
    const { store } = this.#deps;
    const { id: manifestId, bytes } = encodeManifest({ parts });
    const row = {
      stamp: INITIAL_SEQ,
      state: 'attached',
      refs,
      manifestId,
      parameters: null,
      isSpread: false,
      isSwept: true,
    } as const;
    // An earlier attempt may have found fewer versions. A row with a later stamp has been changed by a client.
    await store.upsert(formatUploadName(upload), encodeUploadRow(row), (existing) => {
      const stored = decodeRow<UploadRow>(existing);
      return stored.stamp === INITIAL_SEQ && stored.state === 'attached' && stored.refs < refs;
    });
    await store.create(formatManifestName(upload, manifestId), MANIFEST_RECORD, bytes);
    return manifestId;
  }

  #readOrKeepParts(name: string, uploadId: string): Promise<unknown> {
    return this.#deps.store.readJson(name).catch(async (error: unknown) => {
      if (!isUnreadable(error)) throw error;
      await this.#keepParts(name, uploadId);
      return null;
    });
  }

  /**
   * Without the record that refers to them, parts look orphaned, although they are the only copy of the data.
   *
   * @param uploadId - Absent if the record may have referred to any upload.
   */
  async #keepParts(name: string, uploadId?: string): Promise<void> {
    const { store, log } = this.#deps;
    log.warn('A record of release 0.2 is missing or unreadable; keeping the parts that it may use', { name, uploadId });
    await store.create(legacy.formatPartGuardName(uploadId), encodeRow({}));
  }

  async #copyUpload(upload: legacy.LegacyUpload, bucket: legacy.LiveBucketRecord): Promise<void> {
    const { store } = this.#deps;
    const parameters = legacy.decodeUpload(upload, bucket);
    await this.#registerKey(parameters.encryption);
    const latest = new Map<number, ScannedRecord>();
    for await (const part of store.scan(legacy.getPartPrefix(upload.id))) {
      const { number } = parsePartName(part.name);
      if ((latest.get(number)?.record.version.hlc ?? 0) < part.record.version.hlc) latest.set(number, part);
    }
    const ref = { name: `${upload.bucket}/${upload.key}`, id: upload.id };
    const initial = JSON.parse(encodeNewUpload(parameters).value) as StoredUpload;
    const isSpread = [...latest.keys()].some(isSpreadPart);
    await store.create(formatUploadName(ref), encodeRow({ ...initial, isSpread }, { hasWork: true }));
    await store.create(formatUploadName(ref, 'upload-entry'), encodeUploadEntry(parameters));
    const copyPart = ({ name, record }: ScannedRecord): Promise<void> => {
      const id = parsePartName(name);
      const { size, etag, checksum } = legacy.decodeContent(record);
      const { seq, modifiedMs } = legacy.decodeIdentity(record);
      const part = {
        size,
        etag,
        checksum: checksum && { algorithm: checksum.algorithm, value: checksum.value },
        seq,
        modifiedMs,
      };
      const row = encodePartRow({ ...part, ...(parameters.encryption && { salt: id.unique }) });
      return store.create(formatPartName(ref, id), row, { copyOf: name }).catch((error: unknown) => {
        if (!isUnreadable(error)) throw error;
        return this.#keepParts(name, upload.id);
      });
    };
    await pMap(latest.values(), copyPart, { concurrency: CONCURRENCY });
  }

  async #registerKey(encryption: Encryption | null): Promise<void> {
    if (encryption?.kind === 'sse-kms') await this.#deps.registerKmsKey(encryption.keyId);
  }
}

function summarize({ name, record }: ScannedRecord): VersionSummary {
  const { legalHold, retention } = legacy.decodeProtection(record);
  const isLost = isLostRecord(record);
  const identity = isLost ? legacy.describeLostVersion(name) : legacy.decodeIdentity(record);
  return {
    ...identity,
    isLost,
    prev: null,
    name,
    ballot: record.version,
    uploadId: legacy.getUploadId(record),
    isDeleteMarker: legacy.isDeleteMarker(record),
    isPlaceholder: legacy.isPlaceholder(record),
    isLocked: legalHold === 'ON' || retention !== null,
  };
}

/** Returns the ID of the upload whose only part is the old register of a version. */
function toStandInUploadId({ name }: VersionSummary): string {
  return hash('sha256', name, 'hex').slice(0, 32);
}

/** A repeated CompleteMultipartUpload could create a second version from the same parts. */
function countUploadRefs(versions: readonly VersionSummary[]): UploadRefs {
  const refs = new Map<string, number>();
  for (const id of versions.flatMap(({ uploadId }) => uploadId ?? [])) refs.set(id, (refs.get(id) ?? 0) + 1);
  return refs;
}

/**
 * Returns the key's versions, newest first. Drops the duplicates, placeholders and superseded null versions that
 * crashes left behind. A version whose deletion was interrupted stays, because it was still readable.
 *
 * @param isVersioned - If false, any noncurrent versions are leftovers of a deleted bucket with the same name.
 */
function selectVersions(
  current: VersionSummary | null,
  rows: readonly VersionSummary[],
  isVersioned: boolean,
): VersionSummary[] {
  const kept = current === null ? [] : [current];
  if (!isVersioned)
    return kept.filter(({ isDeleteMarker }) => !isDeleteMarker).map((version) => ({ ...version, id: NULL_VERSION_ID }));
  const older = rows
    .filter(({ seq, isPlaceholder }) => !isPlaceholder && seq !== current?.seq)
    .sort((a, b) => (a.seq < b.seq ? 1 : -1));
  // The current version stays current even if a row is newer, as after a race. It keeps its ID through an alias.
  if (kept[0] !== undefined && older[0] !== undefined && older[0].seq > kept[0].seq)
    kept[0] = { ...kept[0], seq: toSeq({ epoch: 0, hlc: parseInt(older[0].seq, 16) + 1 }) };
  let hasNull = current?.id === NULL_VERSION_ID;
  for (const version of older) {
    const isSuperseded = hasNull && version.id === NULL_VERSION_ID;
    hasNull ||= version.id === NULL_VERSION_ID;
    if (!isSuperseded) kept.push(version);
    else if (version.isLocked) kept.push({ ...version, id: formatVersionId(version.seq) });
  }
  return kept.map((version, i) => ({ ...version, prev: kept[i + 1]?.seq ?? null }));
}

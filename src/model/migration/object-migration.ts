/**
 * Converts object keys and multipart uploads. For each key it writes the rows, then replaces the head, which commits
 * the key, and only then deletes the old noncurrent versions. Head bodies and completed parts stay where they are.
 */
import pMap from 'p-map';
import { equalBallots, formatBallot, ZERO_BALLOT, type Ballot } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import type { Log } from '../../common/ports/log.ts';
import { splitName } from '../buckets/bucket.ts';
import type { Encryption } from '../encryption/object-cipher.ts';
import type { ObjectData, Version, VersionIdentity } from '../records/object-version.ts';
import { decodeRow, encodeHead, encodeRow, encodeUploadRow, encodeVersionRow } from '../records/record-codec.ts';
import { EMPTY_HEAD, type Head, type UploadRow } from '../records/records.ts';
import { formatRowName, toVersionRow } from '../records/row-names.ts';
import type { NamedRecord } from '../records/scan.ts';
import { formatVersionId, NULL_VERSION_ID, toSeq } from '../records/seq.ts';
import { hasImportedId, hasOwnBody } from '../transaction/key-registers.ts';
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
} from '../uploads/upload-records.ts';
import * as legacy from './legacy-format.ts';
import type { MigrationStore } from './migration-store.ts';

export interface ObjectMigrationDeps {
  readonly store: MigrationStore;
  readonly findBucket: (name: string) => Promise<legacy.LiveBucketRecord | null>;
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
}

/** The number of versions that use each upload, by upload ID. */
type UploadRefs = ReadonlyMap<string, number>;

const { LEGACY_NAMES, LEGACY_KEY_END } = legacy;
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
      // Read the head last. If it is still old, no other node has started to delete the rows that were listed.
      const record = (await store.read(name))?.record ?? null;
      // The commit fails if its Paxos round finds an interrupted write that only a minority of the replicas has.
      if (record?.value === undefined && !(await this.#commitKey(name, record, rows))) continue;
      await pMap(rows, (row) => store.delete(row.name), { concurrency: CONCURRENCY });
      return;
    }
    throw new DhtError('DHT_ERR_CONFLICT', 'An object keeps changing during the migration.');
  }

  /** Copies an open upload and the latest upload of each part number, and then deletes the old upload record. */
  async migrateUpload(legacyName: string): Promise<void> {
    const { store, findBucket } = this.#deps;
    const upload = (await store.readJson(legacyName)) as legacy.LegacyUpload | null;
    if (upload === null) return;
    const bucket = await findBucket(upload.bucket);
    const manifest = (await store.readJson(LEGACY_NAMES.manifest + upload.id)) as legacy.LegacyManifest | null;
    const isOpen =
      bucket !== null && (upload.bucketMs ?? bucket.createdMs) === bucket.createdMs && manifest?.state !== 'aborted';
    // A missing manifest proves nothing once another node has deleted the upload record, because manifests go later.
    if (isOpen && !(await this.isAttached(upload, upload.id)) && (await store.read(legacyName)) !== null)
      await this.#copyUpload(upload, bucket);
    await store.delete(legacyName);
  }

  /** Whether a migrated version uses the old parts of this upload. */
  async isAttached({ bucket, key }: Pick<legacy.LegacyManifest, 'bucket' | 'key'>, id: string): Promise<boolean> {
    const found = await this.#deps.store.read(formatUploadName({ name: `${bucket}/${key}`, id }));
    return found !== null && (JSON.parse(found.record.value ?? '{}') as { readonly state?: string }).state !== 'open';
  }

  /** Returns false if the head is no longer `record`. */
  async #commitKey(name: string, record: LiveRecord | null, rows: readonly VersionSummary[]): Promise<boolean> {
    const { store, findBucket } = this.#deps;
    const bucket = await findBucket(splitName(name)?.bucket ?? '');
    const isVersioned = bucket !== null && bucket.versioning !== 'off';
    const selected = selectVersions(record && summarize({ name, record }), rows, isVersioned);
    const [newest, ...noncurrent] = selected;
    const refs = countUploadRefs(selected);
    await pMap(noncurrent, (version) => this.#createRow(name, version, refs), { concurrency: CONCURRENCY });
    if (newest === undefined) return record === null || (await store.replace(name, record, { kind: 'delete' }, null));
    const source = record ?? (await this.#readSource(newest));
    const current = await this.#convertVersion(name, newest, source, refs);
    const head: Head = {
      ...EMPTY_HEAD,
      current,
      // Clients may hold the old /v1 ETag, which stays valid as a version token.
      revision: formatBallot(newest.ballot),
      nullSeq: selected.find(({ id }) => id === NULL_VERSION_ID)?.seq ?? null,
      isArchivable: isVersioned,
      hasAliases: hasImportedId(current),
      bucket: bucket && { id: bucket.id, generation: INITIAL_SEQ },
    };
    const origin = hasOwnBody(current) && newest.name !== name ? { copyOf: newest.name } : null;
    const body = origin !== null ? 'staged' : hasOwnBody(current) ? 'current' : 'none';
    return await store.replace(name, record ?? (await this.#fenceAbsentHead(name)), encodeHead(head, body), origin);
  }

  /** Release 0.2 may have left a tombstone. If the check passes, only one above the fence can be a client's. */
  async #fenceAbsentHead(name: string): Promise<Ballot> {
    const fence = await this.#deps.store.readFence(name);
    await this.#deps.checkKeysPending();
    return fence;
  }

  async #readSource({ name, ballot }: VersionSummary): Promise<LiveRecord> {
    const found = await this.#deps.store.read(name);
    if (found !== null && equalBallots(found.record.version, ballot)) return found.record;
    throw new DhtError('DHT_ERR_CONFLICT', 'A version has changed or been migrated since it was listed.');
  }

  async #createRow(name: string, selected: VersionSummary, refs: UploadRefs): Promise<void> {
    const version = await this.#convertVersion(name, selected, await this.#readSource(selected), refs);
    const origin = hasOwnBody(version) ? { copyOf: selected.name } : null;
    const row = encodeVersionRow({ stamp: INITIAL_SEQ, version }, origin === null ? 'none' : 'staged');
    await this.#deps.store.create(formatRowName(name, toVersionRow(version.seq)), row, origin);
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
    const { store } = this.#deps;
    const { checksum, encryption, etag } = legacy.decodeContent(record);
    const manifest = (await store.readJson(LEGACY_NAMES.manifest + uploadId)) as legacy.LegacyManifest | null;
    if (manifest === null) await this.#protectParts(name, uploadId);
    const parts = (manifest?.parts ?? []).map((part): ManifestPart => ({
      ...part,
      checksum: checksum && part.checksum !== null ? { algorithm: checksum.algorithm, value: part.checksum } : null,
      ...(encryption && { salt: part.unique }),
      register: legacy.formatLegacyPartName(uploadId, part),
    }));
    const { id: manifestId, bytes } = encodeManifest({ parts });
    const upload = { name, id: uploadId };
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
    const isMultipart = legacy.getAttribute(record, 'etag') !== null && etag.includes('-');
    return { kind: 'upload', uploadId, manifestId, partCount: isMultipart ? parts.length : 0 };
  }

  /** Without a manifest, the parts would look orphaned, although they are the only copy of the object's data. */
  async #protectParts(name: string, uploadId: string): Promise<void> {
    const { store, checkKeysPending, log } = this.#deps;
    // A later phase deletes the old manifests. If another node has reached it, a missing manifest proves nothing.
    await checkKeysPending();
    log.warn('A multipart object is unreadable because its manifest is missing; keeping its parts', { name, uploadId });
    await store.create(legacy.formatMissingManifestName(uploadId), encodeRow({}));
  }

  async #copyUpload(upload: legacy.LegacyUpload, bucket: legacy.LiveBucketRecord): Promise<void> {
    const { store } = this.#deps;
    const parameters = legacy.decodeUpload(upload, bucket);
    await this.#registerKey(parameters.encryption);
    const latest = new Map<number, NamedRecord>();
    for await (const part of store.scan(`${LEGACY_NAMES.part}${upload.id}/`)) {
      const { number } = parsePartName(part.name);
      if ((latest.get(number)?.record.version.hlc ?? 0) < part.record.version.hlc) latest.set(number, part);
    }
    const ref = { name: `${upload.bucket}/${upload.key}`, id: upload.id };
    await store.create(formatUploadName(ref), encodeNewUpload(parameters, [...latest.keys()].some(isSpreadPart)));
    await store.create(formatUploadName(ref, 'upload-entry'), encodeUploadEntry(parameters));
    const copyPart = ({ name, record }: NamedRecord): Promise<void> => {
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
      return store.create(formatPartName(ref, id), row, { copyOf: name });
    };
    await pMap(latest.values(), copyPart, { concurrency: CONCURRENCY });
  }

  async #registerKey(encryption: Encryption | null): Promise<void> {
    if (encryption?.kind === 'sse-kms') await this.#deps.registerKmsKey(encryption.keyId);
  }
}

function summarize({ name, record }: NamedRecord): VersionSummary {
  const { legalHold, retention } = legacy.decodeProtection(record);
  return {
    ...legacy.decodeIdentity(record),
    prev: null,
    name,
    ballot: record.version,
    uploadId: legacy.getUploadId(record),
    isDeleteMarker: legacy.isDeleteMarker(record),
    isPlaceholder: legacy.isPlaceholder(record),
    isLocked: legalHold === 'ON' || retention !== null,
  };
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

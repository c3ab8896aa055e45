/**
 * Decodes the legacy object model (directory formats 1 and 2), which keeps system metadata as string
 * attributes under names that start with "!". Its oldest directories have only plain objects. Pure, and frozen: every
 * name and attribute here is stored data.
 */
import { getBallotWallMs, HLC_STEPS_PER_MS } from '../../common/domain/registers/ballot.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { Acl } from '../../iam/access/acl.ts';
import { newBucket, type BucketRecord, type BucketSettings } from '../../model/buckets/bucket.ts';
import type { Encryption, ManagedKey } from '../../model/encryption/object-cipher.ts';
import type { Checksum } from '../../model/records/checksums.ts';
import type {
  ObjectContent,
  ObjectMetadata,
  ObjectProtection,
  RetentionMode,
  StoredHeaderName,
  Tags,
  VersionIdentity,
} from '../../model/records/object-version.ts';
import { NULL_VERSION_ID, toSeq, formatVersionId } from '../../model/records/seq.ts';
import type { UploadParameters } from '../../model/uploads/upload-records.ts';
import { getLastField, LEGACY_KEY_END, LEGACY_NAMES } from '../directory/legacy-names.ts';

export interface LegacyPart {
  readonly number: number;
  readonly unique: string;
  readonly size: number;
  readonly etag: string;
  /** Base64, in the algorithm of the upload. */
  readonly checksum: string | null;
}

export interface LegacyManifest {
  readonly state: 'complete' | 'aborted';
  readonly bucket: string;
  readonly key: string;
  readonly parts: readonly LegacyPart[];
}

export interface LegacyUpload
  extends Pick<LiveRecord, 'contentType' | 'meta'>, Pick<UploadParameters, 'checksum' | 'conditionHeaders'> {
  readonly id: string;
  readonly bucket: string;
  /** The bucket's creation time. */
  readonly bucketMs?: number;
  readonly key: string;
  readonly owner: string | null;
  /** Initiation time. */
  readonly begunMs: number;
  readonly precondition?: { readonly etags: string; readonly isMatchWanted: boolean };
}

type Attributed = Pick<LiveRecord, 'meta'>;
export type LiveBucketRecord = Exclude<BucketRecord, { state: 'deleted' }>;

const HEADER_NAMES: readonly StoredHeaderName[] = [
  'cache-control',
  'content-disposition',
  'content-encoding',
  'content-language',
  'expires',
  'website-redirect-location',
  'storage-class',
];
const TEXT_ATTRIBUTES = [
  'etag',
  'checksum',
  'owner',
  'writer-owned',
  'parts',
  'upload',
  'versioned',
  'filed',
  'returning',
  'ending',
  'retention-mode',
  'legal-hold',
];

/**
 * Every attribute, with a check of its value if a wrong one would hide the object or stop the migration. In the oldest
 * directories, clients may have used such names, so any other entry is user metadata.
 */
const ATTRIBUTES = new Map<string, (value: string) => boolean>([
  ...[...HEADER_NAMES, ...TEXT_ATTRIBUTES].map((name) => [name, () => true] as const),
  ...['modified', 'clock', 'size', 'retain-until'].map((name) => [name, isNumber] as const),
  ...['tags', 'acl', 'encryption'].map((name) => [name, isJsonContainer] as const),
  ['version', (value) => value === NULL_VERSION_ID || /^[\da-f]+$/.test(value)],
  ['deleted', (value) => value === 'marker'],
]);

function isNumber(text: string): boolean {
  return Number.isFinite(Number(text));
}

function isJsonContainer(text: string): boolean {
  try {
    return typeof JSON.parse(text) === 'object';
  } catch {
    return false;
  }
}

/** A long value is split across several entries. */
export function getAttribute({ meta }: Attributed, name: string): string | null {
  const chunks = meta.filter(([field]) => field === `!${name}`).map(([, value]) => value);
  const value = chunks.join('');
  return chunks.length > 0 && ATTRIBUTES.get(name)?.(value) === true ? value : null;
}

/**
 * Names the marker that protects the parts of an upload, or of all uploads, from deletion. The migration writes it
 * among the manifests, so that it is deleted with them.
 */
export function formatPartGuardName(uploadId = 'all'): string {
  return `${LEGACY_NAMES.manifest}${uploadId}/missing`;
}

/** Returns the "bucket/key" in the name of a noncurrent version. */
export function getVersionKey(name: string): string {
  return name.slice(LEGACY_NAMES.version.length, name.lastIndexOf(LEGACY_KEY_END));
}

/** Like `decodeIdentity`, for a noncurrent version of which only the name is left. */
export function describeLostVersion(name: string): Omit<VersionIdentity, 'prev'> {
  const hlc = Number.MAX_SAFE_INTEGER - parseInt(getLastField(name), 16);
  const seq = toSeq({ epoch: 0, hlc });
  return { id: formatVersionId(seq), seq, modifiedMs: Math.floor(hlc / HLC_STEPS_PER_MS) };
}

export function getPartPrefix(uploadId: string): string {
  return `${LEGACY_NAMES.part}${uploadId}/`;
}

export function formatLegacyPartName(
  uploadId: string,
  { number, unique }: Pick<LegacyPart, 'number' | 'unique'>,
): string {
  return `${getPartPrefix(uploadId)}${String(number).padStart(5, '0')}/${unique}`;
}

/** Returns the version's ID, and a sequence number that orders it before every version written since the upgrade. */
export function decodeIdentity(record: LiveRecord): Omit<VersionIdentity, 'prev'> {
  const storedId = getAttribute(record, 'version');
  const isNull = storedId === null ? getAttribute(record, 'versioned') === null : storedId === NULL_VERSION_ID;
  const { hlc } = record.version;
  const createdHlc = isNull
    ? Number(getAttribute(record, 'clock') ?? hlc)
    : storedId === null
      ? hlc
      : parseInt(storedId, 16);
  const seq = toSeq({ epoch: 0, hlc: createdHlc });
  const modifiedMs = Number(getAttribute(record, 'modified') ?? getBallotWallMs(record.version));
  return { id: isNull ? NULL_VERSION_ID : formatVersionId(seq), seq, modifiedMs };
}

export function isDeleteMarker(record: Attributed): boolean {
  return getAttribute(record, 'deleted') !== null;
}

/** Whether the row is the empty record that the deletion of a current version wrote just before its tombstone. */
export function isPlaceholder(record: Attributed): boolean {
  return getAttribute(record, 'filed') === '0';
}

/** Returns the ID of the upload that holds the version's data, or null if the record has its own body. */
export function getUploadId(record: LiveRecord): string | null {
  return record.body.size === 0 ? getAttribute(record, 'parts') : null;
}

export function decodeContent(record: LiveRecord): Omit<ObjectContent, 'data'> {
  const uploadId = getUploadId(record);
  return {
    size: uploadId === null ? record.body.size : Number(getAttribute(record, 'size')),
    // An object written through /v1 has no MD5, and keeps the multipart-style ETag that S3 reported for it.
    etag: getAttribute(record, 'etag') ?? `${(uploadId ?? record.body.digest).slice(0, 32)}-1`,
    checksum: decodeChecksum(record),
    encryption: decodeEncryption(record),
  };
}

export function decodeChecksum(record: Attributed): Checksum | null {
  const [algorithm, type, value] = getAttribute(record, 'checksum')?.split(':') ?? [];
  return value === undefined ? null : ({ algorithm, type, value } as Checksum);
}

export function decodeMetadata(record: Pick<LiveRecord, 'contentType' | 'meta'>): ObjectMetadata {
  const headers = HEADER_NAMES.map((name) => [name, getAttribute(record, name)] as const);
  return {
    contentType: record.contentType,
    user: record.meta.filter(([name]) => !name.startsWith('!') || getAttribute(record, name.slice(1)) === null),
    headers: Object.fromEntries(headers.filter(([, value]) => value !== null)),
  };
}

export function decodeProtection(record: Attributed): ObjectProtection {
  const mode = getAttribute(record, 'retention-mode') as RetentionMode | null;
  const until = getAttribute(record, 'retain-until');
  return {
    owner: getAttribute(record, 'owner'),
    isWriterOwned: getAttribute(record, 'writer-owned') !== null,
    acl: JSON.parse(getAttribute(record, 'acl') ?? 'null') as Acl | null,
    tags: JSON.parse(getAttribute(record, 'tags') ?? '[]') as Tags,
    retention: mode === null || until === null ? null : { mode, untilMs: Number(until) },
    legalHold: getAttribute(record, 'legal-hold') as ObjectProtection['legalHold'],
  };
}

export function decodeUpload(upload: LegacyUpload, bucket: LiveBucketRecord): UploadParameters {
  const { conditionHeaders, precondition } = upload;
  return {
    bucketId: bucket.id,
    initiatedMs: upload.begunMs,
    owner: upload.owner ?? bucket.owner,
    metadata: decodeMetadata(upload),
    protection: decodeProtection(upload),
    encryption: decodeEncryption(upload),
    checksum: upload.checksum,
    ...(conditionHeaders && { conditionHeaders }),
    ...(precondition && { precondition: { etags: precondition.etags, isIfMatch: precondition.isMatchWanted } }),
  };
}

/** @param createdMs - When the bucket's register was created. */
export function decodeBucket(name: string, document: unknown, createdMs: number): LiveBucketRecord {
  const {
    encryption = null,
    quota = null,
    ...settings
  } = document as Omit<BucketSettings, 'encryption' | 'quota'> & {
    readonly encryption?: { readonly keyName: string | null; readonly isBucketKeyEnabled?: boolean } | null;
    readonly quota?: BucketSettings['quota'];
  };
  const id = toSeq({ epoch: 0, hlc: createdMs * HLC_STEPS_PER_MS });
  const isBucketKeyEnabled = encryption?.isBucketKeyEnabled;
  return {
    ...newBucket(settings.owner),
    ...settings,
    leadingSlash: 'unset',
    // A DeleteBucket that was interrupted has not taken effect.
    state: 'open',
    encryption: encryption && {
      ...toManagedKey(encryption.keyName),
      ...(isBucketKeyEnabled !== undefined && { isBucketKeyEnabled }),
    },
    quota: quota && { bytes: quota.bytes, objects: quota.objects },
    name,
    id,
    firstId: id,
    createdMs,
  };
}

function decodeEncryption(record: Attributed): Encryption | null {
  const stored = JSON.parse(getAttribute(record, 'encryption') ?? 'null') as {
    readonly customerMd5: string | null;
    readonly sealedKey: string | null;
    readonly keyName?: string | null;
    readonly start: string;
  } | null;
  if (stored === null) return null;
  const cipher = { algorithm: 'aes-256-ctr', iv: stored.start } as const;
  return stored.sealedKey === null
    ? { kind: 'sse-c', customerKeyMd5: stored.customerMd5 ?? '', ...cipher }
    : { ...toManagedKey(stored.keyName ?? null), wrappedKey: stored.sealedKey, ...cipher };
}

function toManagedKey(keyId: string | null): ManagedKey {
  return keyId === null ? { kind: 'sse-s3' } : { kind: 'sse-kms', keyId };
}

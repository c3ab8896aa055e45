/**
 * The rows of a multipart upload. Their names and all property names are part of the stored format.
 *
 *   table          partition key     ID
 *   upload         bucket/key        UPLOAD
 *   upload-entry   bucket/key        UPLOAD
 *   manifest       bucket/key        UPLOAD/MANIFEST
 *   part           bucket/key        UPLOAD/NUMBER/UNIQUE   parts 1 to 16
 *   part           bucket/key#GROUP  UPLOAD/NUMBER/UNIQUE   other parts; GROUP is NUMBER modulo 16, as a hex digit
 *
 * A small upload is thus as available as its key, and a large one is spread over the cluster. Every row is created with
 * its work bit set, so that upload-collector.ts visits it even if its writer crashes. Source: protocol#objects.
 */
import { hash } from 'node:crypto';
import type { RegisterWrite } from '../../common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import { splitName } from '../buckets/bucket.ts';
import type { Encryption } from '../encryption/object-cipher.ts';
import type { ChecksumAlgorithm, ChecksumType, ChecksumValue } from '../records/checksums.ts';
import type { ObjectMetadata, ObjectProtection } from '../records/object-version.ts';
import { decodeRow, encodeRow } from '../records/record-codec.ts';
import type { UploadRow } from '../records/records.ts';
import { formatRowName, parseRowName, type Table } from '../records/row-names.ts';
import type { Seq } from '../records/seq.ts';

export interface UploadRef {
  /** The key's full name, "bucket/key". */
  readonly name: string;
  readonly id: string;
}

export interface UploadPrecondition {
  readonly etags: string;
  readonly isIfMatch: boolean;
  /** `etags` is encrypted, because it may name the MD5 of an SSE-S3 object. */
  readonly isProtected?: boolean;
}

/** What CreateMultipartUpload determines. */
export interface UploadParameters {
  /** An upload does not carry over to a later bucket of the same name. */
  readonly bucketId: Seq;
  /** Unix milliseconds. */
  readonly initiatedMs: number;
  /** The canonical user ID that listings report as the owner and initiator. */
  readonly owner: string;
  readonly metadata: ObjectMetadata;
  readonly protection: ObjectProtection;
  readonly encryption: Encryption | null;
  readonly checksum: { readonly algorithm: ChecksumAlgorithm; readonly type: ChecksumType } | null;
  /** The request headers that policy conditions test. Missing for uploads of the legacy object model. */
  readonly conditionHeaders?: Readonly<Record<string, string>>;
  /** An If-Match or If-None-Match header, which MinIO's SDKs send here. It is checked when the upload is completed. */
  readonly precondition?: UploadPrecondition;
}

/** `parameters` is null if the upload was completed under the legacy object model. */
export interface StoredUpload extends UploadRow<UploadParameters | null> {
  /** When a download last needed this garbage, in Unix milliseconds. */
  readonly renewedMs?: number;
}

export interface Upload extends UploadRef, Omit<UploadParameters, 'conditionHeaders'>, Pick<UploadRow, 'activeMs'> {
  readonly bucket: string;
  readonly key: string;
  readonly conditionHeaders: NonNullable<UploadParameters['conditionHeaders']> | 'unknown';
  /** Whether parts outside the key's partition were allowed when the row was read. */
  readonly isSpread: boolean;
}

/** What ListMultipartUploads reports. Unlike the upload row, it exists only while the upload is open. */
export interface UploadEntry extends Pick<UploadParameters, 'bucketId' | 'initiatedMs' | 'owner' | 'checksum'> {
  readonly storageClass: string | null;
}

export interface PartId {
  readonly number: number;
  /** Distinguishes uploads of the same part number. */
  readonly unique: string;
}

interface PartContent {
  /** Length of the plaintext in bytes. */
  readonly size: number;
  /** This and the checksum are in their stored form, which may be encrypted (object-cipher.ts). */
  readonly etag: string;
  readonly checksum: ChecksumValue | null;
  /** Set if the body is encrypted. */
  readonly salt?: string;
}

export interface PartRow extends PartContent {
  /** Among uploads of one part number, the highest wins. The record's version will not do: the collector changes it. */
  readonly seq: Seq;
  /** Unix milliseconds. */
  readonly modifiedMs: number;
  /** Set if the body is encrypted (content-mac.ts). */
  readonly mac?: string;
}

export interface ManifestPart extends PartId, PartContent {
  /** The name of the part's register, if it is not a part row: legacy parts stay in place. */
  readonly register?: string;
}

/** The parts of a completed upload, in ascending order of their numbers. */
export interface Manifest {
  readonly parts: readonly ManifestPart[];
}

export const UPLOAD_TABLES: readonly Table[] = ['upload', 'upload-entry', 'manifest', 'part'];
/** The record of a manifest, whose staged body is the `bytes` of `encodeManifest`. */
export const MANIFEST_RECORD = encodeRow({}, { hasWork: true, body: 'staged' });

const LOCAL_PARTS = 16;
const PART_GROUPS = 16;
const PART_DIGITS = 5;
const MANIFEST_ID_DIGITS = 32;

export function isSpreadPart(number: number): boolean {
  return number > LOCAL_PARTS;
}

export function formatPartName(upload: UploadRef, { number, unique }: PartId): string {
  return `${getPartPrefix(upload, number)}${String(number).padStart(PART_DIGITS, '0')}/${unique}`;
}

/** Returns the prefix of the upload's parts in the partition that holds this part number. */
export function getPartPrefix({ name, id }: UploadRef, number: number): string {
  const partitionKey = isSpreadPart(number) ? `${name}#${(number % PART_GROUPS).toString(16)}` : name;
  return formatRowName(partitionKey, { table: 'part', id: `${id}/` });
}

/** Returns the prefixes under which the upload can have parts. Listing one reads a single replica set. */
export function getPartPrefixes(upload: UploadRef, isSpread: boolean): string[] {
  return Array.from({ length: isSpread ? PART_GROUPS + 1 : 1 }, (_, i) => getPartPrefix(upload, LOCAL_PARTS + i));
}

export function parsePartName(rowName: string): PartId {
  const [number, unique = ''] = rowName.split('/').slice(-2);
  return { number: Number(number), unique };
}

/** With an empty `manifestId`, returns the prefix of the upload's manifests. */
export function formatManifestName({ name, id }: UploadRef, manifestId: string): string {
  return formatRowName(name, { table: 'manifest', id: `${id}/${manifestId}` });
}

export function formatUploadName({ name, id }: UploadRef, table: 'upload' | 'upload-entry' = 'upload'): string {
  return formatRowName(name, { table, id });
}

/** Returns the upload to which a row belongs, or null if the register is not in one of the UPLOAD_TABLES. */
export function findRowUpload(rowName: string): (UploadRef & { readonly table: Table }) | null {
  const row = parseRowName(rowName);
  if (row === null || !UPLOAD_TABLES.includes(row.table)) return null;
  const { table, partitionKey } = row;
  const isInGroup = table === 'part' && isSpreadPart(parsePartName(rowName).number);
  return {
    table,
    name: isInGroup ? partitionKey.slice(0, -'#0'.length) : partitionKey,
    id: row.id.split('/')[0] ?? '',
  };
}

/** The work bit makes the collector write the upload's entry, in case the creator does not. */
export function encodeNewUpload(parameters: UploadParameters): RegisterWrite {
  const row: StoredUpload = {
    stamp: '',
    state: 'open',
    refs: 0,
    manifestId: null,
    parameters,
    isSpread: false,
    isSwept: false,
  };
  return encodeRow(row, { hasWork: true });
}

export function encodeUploadEntry({
  bucketId,
  initiatedMs,
  owner,
  checksum,
  metadata,
}: Upload | UploadParameters): RegisterWrite {
  const storageClass = metadata.headers['storage-class'] ?? null;
  const entry: UploadEntry = { bucketId, initiatedMs, owner, checksum, storageClass };
  return encodeRow(entry, { hasWork: true });
}

export function encodePartRow(part: PartRow): RegisterWrite {
  return encodeRow(part, { hasWork: true, body: 'staged' });
}

/** The ID is a hash of the bytes, so duplicate completions share a manifest and a reader can detect a modified one. */
export function encodeManifest({ parts }: Manifest): { readonly id: string; readonly bytes: Buffer } {
  const bytes = Buffer.from(JSON.stringify({ parts }));
  return { id: hashManifest(bytes), bytes };
}

/** Returns null if the bytes are not those of the manifest with this ID, or if its parts were reordered. */
export function decodeManifest(id: string, bytes: Buffer): Manifest | null {
  if (hashManifest(bytes) !== id) return null;
  const manifest = JSON.parse(bytes.toString('utf8')) as Manifest;
  const isInPlace = ({ number, salt = '' }: ManifestPart, i: number): boolean =>
    number > (manifest.parts[i - 1]?.number ?? 0) && (!salt.includes('.') || salt.startsWith(getSaltPrefix(number)));
  return manifest.parts.every(isInPlace) ? manifest : null;
}

/** Binds the key of an encrypted part to its number. The salts of AES-CTR data have no prefix. */
export function getSaltPrefix(number: number): string {
  return `${number}.`;
}

/** Returns the upload in an upload row, or null if the register is any other row or the upload is not open. */
export function decodeOpenUpload(rowName: string, record: LiveRecord): Upload | null {
  const ref = findRowUpload(rowName);
  if (ref?.table !== 'upload') return null;
  const row = decodeRow<StoredUpload>(record);
  return row.state === 'open' ? toUpload(ref, row) : null;
}

export function toUpload(
  { name, id }: UploadRef,
  { parameters, isSpread, activeMs }: Pick<StoredUpload, 'parameters' | 'isSpread' | 'activeMs'>,
): Upload | null {
  const location = splitName(name);
  const renewal = activeMs === undefined ? {} : { activeMs };
  return (
    parameters &&
    location && { conditionHeaders: 'unknown', ...parameters, ...location, ...renewal, name, id, isSpread }
  );
}

/** Returns when the upload was created or last renewed, in Unix milliseconds. A part may be more recent. */
export function getActiveMs({ initiatedMs, activeMs = 0 }: Pick<Upload, 'initiatedMs' | 'activeMs'>): number {
  return Math.max(initiatedMs, activeMs);
}

function hashManifest(bytes: Buffer): string {
  return hash('sha256', bytes, 'hex').slice(0, MANIFEST_ID_DIGITS);
}

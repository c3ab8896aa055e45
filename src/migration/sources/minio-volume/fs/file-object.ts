/** Presents a plain file and its fs.json as a key with one null version. */
import { isUtf8 } from 'node:buffer';
import { createHash, hash } from 'node:crypto';
import { posix } from 'node:path';
import { lookup } from 'mime-types';
import * as z from 'zod';
import { isWellKnownSystemEntry } from '../../../../common/domain/drives/system-entries.ts';
import type { DirectorySnapshot, FileHead, FileStatus } from '../../../../common/ports/read-only-files.ts';
import { matchesMultipartEtag } from '../../../copy/transfer.ts';
import { computeJsonDigest, fromByteString, parseJson, toByteString } from '../codecs.ts';
import { catchDamage, createUnreadableKey, describeDamage } from '../damage.ts';
import { SYSTEM_BUCKET } from '../drive-formats.ts';
import {
  MinioDamageError,
  type KeyFiles,
  type MinioKey,
  type MinioPart,
  type MinioVersion,
  type VerifiedVersion,
  type VersionRange,
  type VolumeProblem,
} from '../minio-volume.ts';
import { describeMetadata, findTransformation, type VersionAttributes } from '../stored-version.ts';
import { toFields } from '../version-record.ts';
import { getPrefix, listInKeyOrder, type FsDrive, type TreeEntry } from './file-tree.ts';

const METADATA_DIRECTORY = `${SYSTEM_BUCKET}/buckets`;
const METADATA_FILE = 'fs.json';
const MAX_KEY_BYTES = 1024;
/** An fs.json with 10,000 parts has about 1 MiB. */
const MAX_METADATA_BYTES = 4 * 2 ** 20;
const CHUNK_BYTES = 2 ** 20;
/** Opening a file this small costs more than reading it, so it is read once for both its MD5 and its copy. */
const MAX_BUFFERED_BYTES = 128 * 1024;
const DEFAULT_TYPE = 'application/octet-stream';
const ETAG = /^[0-9a-f]{32}(?:-\d{1,5})?$/;
/** What MinIO serves for a file without an fs.json. */
const NO_ETAG = `${'0'.repeat(32)}-1`;
const FOLDER = { meta: { etag: hash('md5', '') } };
const REPAIR_ADVICE = 'correct its permissions, or restore it';
const BAD_NAME: VolumeProblem = { kind: 'rejected', reason: 'its name is too long or not UTF-8; rename the file' };
const LINK: VolumeProblem = {
  kind: 'rejected',
  reason: 'it is a symbolic link, which the conversion does not follow; replace it with what it points to',
};

const metadataSchema = z.object({
  version: z.enum(['1.0.0', '1.0.1', '1.0.2']),
  meta: z.record(z.string(), z.string()).nullish(),
  // Odd parts must not hide that the object is encrypted.
  parts: z
    .array(z.object({ number: z.int().positive(), size: z.int().nonnegative() }))
    .nullish()
    .catch(null),
});

/** What a valid fs.json holds. */
type Metadata = Omit<z.infer<typeof metadataSchema>, 'version'>;

/** @param siblings - Entries with the same prefix, whose fs.json files are read together. @see loadKey */
export async function loadKeys(drive: FsDrive, directory: string, siblings: readonly TreeEntry[]): Promise<MinioKey[]> {
  const prefix = getPrefix(siblings[0] ?? { key: '' });
  const names = siblings.map(({ key }) => key.slice(prefix.length));
  const parent = `${METADATA_DIRECTORY}/${directory}/${prefix}`.slice(0, -1);
  const mayHaveMetadata = !directory.startsWith(SYSTEM_BUCKET) && !names.includes('');
  const snapshots = mayHaveMetadata ? await drive.files.takeSnapshots?.(drive.root, parent, names, METADATA_FILE) : [];
  const keys = await Promise.all(siblings.map((entry, i) => loadKey(drive, directory, entry, snapshots?.[i])));
  return keys.filter((key) => key !== null);
}

/**
 * Returns null for what is not an object: a missing path, a special file, or a directory unless the key ends with a
 * slash and it is empty.
 *
 * @param directory - A byte string: a bucket, or a directory of the system bucket, whose files have no fs.json.
 * @param snapshot - Of the directory of its fs.json, or null if that does not exist.
 */
export async function loadKey(
  drive: FsDrive,
  directory: string,
  entry: TreeEntry,
  snapshot?: DirectorySnapshot | null,
): Promise<MinioKey | null> {
  const key = fromByteString(entry.key);
  const isFolder = key.endsWith('/') || key === '';
  const path = `${directory}/${entry.key}`.replace(/\/$/, '');
  let subject = isFolder ? 'directory' : 'file';
  try {
    const status = await drive.files.stat(drive.root, path);
    if (status?.isLink === true) return createUnreadableKey(key, LINK);
    if (status?.kind !== (isFolder ? 'directory' : 'file')) return null;
    if (entry.listingError !== undefined) throw entry.listingError;
    // oxlint-disable-next-line no-unreachable-loop -- One entry shows that it is not empty.
    if (isFolder) for await (const _name of listInKeyOrder(drive, path)) return null;
    if (entry.key.length > MAX_KEY_BYTES || !isUtf8(Buffer.from(entry.key, 'latin1')))
      return createUnreadableKey(key, BAD_NAME);
    subject = 'fs.json';
    const hasNoMetadata = snapshot === null || directory.startsWith(SYSTEM_BUCKET);
    const metadata = isFolder ? FOLDER : hasNoMetadata ? {} : await readMetadata(drive, path, snapshot?.head);
    return presentKey({ ...drive, path, status }, key, metadata);
  } catch (error) {
    return createUnreadableKey(key, describeDamage(`its ${subject} is ${catchDamage(error).message}`, REPAIR_ADVICE));
  }
}

/**
 * Like MinIO, takes a missing or malformed fs.json for an empty one.
 *
 * @throws UnreadableFileError, because the file might say that the object is encrypted.
 */
async function readMetadata({ files, root }: FsDrive, objectPath: string, head?: FileHead): Promise<Metadata> {
  const parse = (bytes: Buffer): Metadata => metadataSchema.safeParse(parseJson(bytes)).data ?? {};
  if (head !== undefined && head.bytes.length === head.status.size) return parse(Buffer.from(head.bytes));
  const path = `${METADATA_DIRECTORY}/${objectPath}/${METADATA_FILE}`;
  const file = await files.open(root, path).catch(async (error: unknown) => {
    // It is left from the deleted key "KEY/fs.json".
    if ((await files.stat(root, path))?.kind === 'directory') return null;
    throw error;
  });
  if (file === null) return {};
  return parse(await file.read(0, Math.min(file.status.size, MAX_METADATA_BYTES)).finally(() => file.close()));
}

/** A file or an empty directory, as a walk has found it. */
interface ObjectFile extends FsDrive {
  readonly path: string;
  readonly status: FileStatus;
}

function presentKey(file: ObjectFile, key: string, metadata: Metadata): MinioKey {
  const attributes = describeFile(key, file.status, metadata);
  // Omits the type that stands in for a missing one, which depends on a library's release.
  const digest = computeJsonDigest([key, attributes.modifiedMs, attributes.size, metadata]);
  const version = { ...attributes, read: (range?: VersionRange) => readFile(file, attributes, range) };
  return {
    key,
    versions: [{ ...version, verifyEtag: () => verifyEtag(version, metadata) }],
    problem: null,
    digest,
    // The system that owns such an entry may still need it.
    files: key.split('/').some(isWellKnownSystemEntry) ? [] : [describeFiles(file, digest)],
    ...(metadata.meta === undefined && { isForeign: true }),
  };
}

/** Omits the fs.json, which goes with .minio.sys. */
function describeFiles({ root, path, status }: ObjectFile, keyDigest: string): KeyFiles {
  return {
    drive: root,
    partFiles: status.kind === 'file' ? [fromByteString(path)] : [],
    dataDirectories: status.kind === 'file' ? [] : [fromByteString(path)],
    metadataFile: null,
    digest: computeJsonDigest([keyDigest, status.stamp]),
    allocatedBytes: status.allocatedBytes,
  };
}

/** @throws MinioDamageError if its lock is malformed. */
function describeFile(key: string, status: FileStatus, metadata: Metadata): VersionAttributes {
  const entries = Object.entries(metadata.meta ?? {}).map(([name, value]) => [name, toByteString(value)] as const);
  const fields = toFields(entries);
  const { etag, headers, ...described } = describeMetadata(fields);
  const size = status.kind === 'file' ? status.size : 0;
  const type = (status.kind === 'file' && lookup(posix.extname(key))) || DEFAULT_TYPE;
  return {
    ...described,
    versionId: 'null',
    isDeleteMarker: false,
    modifiedMs: Math.max(0, status.modifiedMs),
    etag: ETAG.test(etag) ? etag : NO_ETAG,
    size,
    parts: listParts(metadata, size) ?? [{ number: 1, offset: 0, size }],
    headers: { 'content-type': type, ...headers },
    checksums: {},
    problem: findTransformation([...fields.keys()]),
  };
}

/** Returns null unless the recorded parts make up the file. */
function listParts({ parts }: Metadata, total: number): readonly MinioPart[] | null {
  let end = 0;
  const ranges = (parts ?? []).map(({ number, size }) => ({ number, offset: (end += size) - size, size }));
  return ranges.length > 0 && end === total ? ranges : null;
}

/** @see MinioVersion.verifyEtag */
async function verifyEtag(stored: MinioVersion, metadata: Metadata): Promise<VerifiedVersion> {
  const { etag, parts, size } = stored;
  const whole = { number: 1, offset: 0, size };
  const hasOtherSize = (metadata.parts?.length ?? 0) > 0 && listParts(metadata, size) === null;
  if (etag === NO_ETAG || !etag.includes('-') || hasOtherSize) {
    const version = size <= MAX_BUFFERED_BYTES ? await bufferData(stored) : stored;
    const md5 = (await digestRange(version, whole)).toString('hex');
    return { ...version, etag: md5, parts: [whole], isStale: etag !== NO_ETAG && etag !== md5 };
  }
  const digests: Buffer[] = [];
  if (parts.length > 1) for (const part of parts) digests.push(await digestRange(stored, part));
  // Some releases give parts random ETags, so a mismatch does not show that the file has changed.
  return { ...stored, parts: matchesMultipartEtag(etag, digests) ? parts : [whole], isStale: false };
}

async function bufferData(version: MinioVersion): Promise<MinioVersion> {
  const data = Buffer.concat(await Array.fromAsync(version.read()));
  return {
    ...version,
    async *read({ offset, size } = { offset: 0, size: data.length }) {
      if (size > 0) yield await Promise.resolve(data.subarray(offset, offset + size));
    },
  };
}

async function digestRange({ read }: MinioVersion, range: VersionRange): Promise<Buffer> {
  const digest = createHash('md5');
  for await (const chunk of read(range)) digest.update(chunk);
  return digest.digest();
}

/** The format has no checksums, so this notices only that the file is no longer the one that the walk has found. */
async function* readFile(
  { files, root, path, status }: ObjectFile,
  { problem, size }: VersionAttributes,
  range: VersionRange = { offset: 0, size },
): AsyncGenerator<Buffer> {
  const end = range.offset + range.size;
  if (problem !== null) throw new MinioDamageError(problem.reason);
  if (!(range.offset >= 0 && range.size >= 0 && end <= size))
    throw new RangeError(`The range is not within the version's ${size} bytes.`);
  if (range.size === 0) return;
  const fail = (error: unknown): never => {
    throw new MinioDamageError(describeDamage(`its file is ${catchDamage(error).message}`, REPAIR_ADVICE).reason);
  };
  const createChangeError = (): Error => new MinioDamageError('its file has changed; stop whatever writes to it');
  const file = await files.open(root, path).catch(fail);
  try {
    if (file?.status.stamp !== status.stamp) throw createChangeError();
    for (let offset = range.offset; offset < end; offset += CHUNK_BYTES) {
      const length = Math.min(CHUNK_BYTES, end - offset);
      const chunk = await file.read(offset, length).catch(fail);
      if (chunk.length < length) throw createChangeError();
      yield chunk;
    }
  } finally {
    await file?.close();
  }
}

/** Reads an xl.meta file without loading its inline data, of which there may be gigabytes. */
import type { FileStatus, ReadOnlyFile } from '../../../common/ports/read-only-files.ts';
import { createMalformedError, readToken, type Codecs } from './codecs.ts';
import { catchDamage, describeDamage } from './damage.ts';
import { PackReader } from './message-pack.ts';
import { MinioDamageError, type VersionRange } from './minio-volume.ts';
import {
  createCopy,
  createDamagedVersion,
  describeVersion,
  type StoredVersion,
  type VersionCopy,
} from './stored-version.ts';
import { formatUuid, isSameRecord, readRecord, type VersionRecord } from './version-record.ts';

export interface XlMeta {
  /** By version ID, in the stored order. */
  readonly versions: ReadonlyMap<string, VersionCopy>;
  /** Where the file holds each version's shard, by version ID or, in some releases of 2021, by data directory. */
  readonly inlineShards: ReadonlyMap<string, VersionRange>;
  /** Whether the format is older than 1.3. MinIO upgrades a file only when it changes it. */
  readonly isOld: boolean;
  readonly status: FileStatus;
  /** The start of the file, which includes the data of a small object. */
  readonly head: Buffer;
}

/** The metadata is within the format's limits, but exceeds the caller's. */
export class LargeMetadataError extends Error {}

export const MAX_METADATA_BYTES = 64 * 2 ** 20;
export const HEAD_BYTES = 8192;
/** "XL2 " and the version, for each minor version of the format 1. */
const MINOR_VERSIONS = new Map([
  ['XL2 1   ', 0],
  ...[0, 1, 2, 3].map((minor) => [`XL2 \x01\0${String.fromCharCode(minor)}\0`, minor] as const),
]);
const SIGNATURE_BYTES = 8;
/** The minor versions that added inline data, the checksum, and a header for each version. */
const [WITH_INLINE_DATA, WITH_CHECKSUM, WITH_HEADERS] = [1, 2, 3];
const MAX_ENCODING_VERSION = 3;
const CHECKSUM_BYTES = 5;
const INLINE_VERSION = 1;
/** Enough for a version ID and the two tokens around it. */
const INLINE_ENTRY_BYTES = 64;
/** Of the distinct versions of a key, in bytes of metadata. A decoded part counts as `PART_COST`. */
const MAX_KEY_COST = 2 * MAX_METADATA_BYTES;
const PART_COST = 64;
const VERSION_COST = 512;
/** Far above MinIO's limit on a request's headers. */
const MAX_VERSION_BYTES = 2 ** 20;
const MAX_CACHED_RECORDS = 64;
/** An entry may outlive its version, but a hostile count must not cost a read for each byte. */
const MAX_LEFTOVER_ENTRIES = 1_000;
const NULL_ID = '\0'.repeat(16);

type Header = Pick<VersionRecord, 'ID' | 'MTime'>;
type ReadRange = (offset: number, length: number) => Promise<Buffer> | Buffer;

/** Reads the copies of one key. Versions that are equal on several drives share their memory. */
export class XlMetaReader {
  readonly #codecs: Codecs;
  readonly #maxBytes: number;
  readonly #versions = new Map<string, StoredVersion>();
  /** By ID. Spares the other drives' copies most of the decoding. */
  readonly #records = new Map<string, readonly [VersionRecord, StoredVersion]>();
  #cost = 0;

  constructor(codecs: Codecs, maxBytes: number) {
    this.#codecs = codecs;
    this.#maxBytes = maxBytes;
  }

  /**
   * @param head - The first `HEAD_BYTES` of the file, or more.
   * @throws MinioDamageError, whose message is an adjective; LargeMetadataError; whatever `file` throws.
   */
  async read(file: Pick<ReadOnlyFile, 'status' | 'read'>, head: Buffer): Promise<XlMeta> {
    const { status } = file;
    const read: ReadRange = (offset, length) =>
      offset + length <= head.length || head.length === status.size
        ? head.subarray(offset, offset + length)
        : file.read(offset, length);
    const minor = MINOR_VERSIONS.get(head.toString('latin1', 0, SIGNATURE_BYTES));
    if (minor === undefined) throw new MinioDamageError('of an unknown format');
    const { start, end } =
      minor < WITH_INLINE_DATA ? { start: SIGNATURE_BYTES, end: status.size } : readToken(head, SIGNATURE_BYTES);
    const inlineStart = end + (minor < WITH_CHECKSUM ? 0 : CHECKSUM_BYTES);
    if (inlineStart > status.size) throw new MinioDamageError('truncated');
    if (end - start > MAX_METADATA_BYTES) throw new MinioDamageError('too large');
    if (end - start > this.#maxBytes) throw new LargeMetadataError();
    const bytes = await read(start, inlineStart - start);
    if (bytes.length < inlineStart - start) throw new MinioDamageError('truncated');
    const metadata = bytes.subarray(0, end - start);
    if (minor >= WITH_CHECKSUM && bytes.readUInt32BE(bytes.length - 4) !== this.#codecs.hashMetadata(metadata))
      throw new MinioDamageError('corrupt');
    const isOld = minor < WITH_HEADERS;
    const versions = this.#decodeVersions(metadata, isOld);
    const inlineShards = await indexInlineShards(read, inlineStart, status.size, versions);
    return { versions, inlineShards, isOld, status, head };
  }

  #decodeVersions(metadata: Buffer, isOld: boolean): XlMeta['versions'] {
    const reader = new PackReader(metadata);
    const count = isOld ? readOldCount(reader) : readCount(reader);
    if (count * VERSION_COST > MAX_KEY_COST) throw new MinioDamageError('too large');
    const versions = new Map<string, VersionCopy>();
    for (let i = 0; i < count; i++) {
      const copy = isOld
        ? this.#decodeVersion(null, metadata.subarray(reader.skip(), reader.offset))
        : this.#decodeVersion(readHeader(reader.readBytes()), reader.readBytes());
      const { attributes, modifiedNs } = copy.version;
      const id = attributes.versionId;
      const createDuplicate = (): VersionCopy =>
        createCopy(createDamagedVersion(id, modifiedNs, describeDamage('several versions have its ID')), null);
      versions.set(id, versions.has(id) ? createDuplicate() : copy);
    }
    if (!reader.isAtEnd) throw createMalformedError();
    return versions;
  }

  #decodeVersion(header: Header | null, body: Buffer): VersionCopy {
    const decoded = tryToReadRecord(body);
    // The record of a version that came from an xl.json has no ID.
    const { ID, MTime } = header ?? { ID: decoded?.ID === '' ? NULL_ID : (decoded?.ID ?? ''), MTime: 0n };
    const record = decoded?.ID === ID ? decoded : null;
    const cached = this.#records.get(ID);
    if (record !== null && cached !== undefined && isSameRecord(record, cached[0]))
      return createCopy(cached[1], record);
    const version = this.#share(describeVersion(formatUuid(ID), MTime, record), body.length);
    if (record !== null && this.#records.size < MAX_CACHED_RECORDS) this.#records.set(ID, [record, version]);
    return createCopy(version, record);
  }

  #share(version: StoredVersion, bytes: number): StoredVersion {
    const signature = version.digest + (version.layout?.signature ?? '');
    const existing = this.#versions.get(signature);
    if (existing !== undefined) return existing;
    this.#cost += Math.max(bytes, VERSION_COST) + version.attributes.parts.length * PART_COST;
    if (this.#cost > MAX_KEY_COST) throw new MinioDamageError('too large');
    this.#versions.set(signature, version);
    return version;
  }
}

/** The versions of the two encodings precede the count. */
function readCount(reader: PackReader): number {
  const [header, body, count] = [reader.readInteger(), reader.readInteger(), reader.readInteger()];
  if (Math.min(header, body, count) < 0) throw createMalformedError();
  if (Math.max(header, body) > MAX_ENCODING_VERSION) throw new MinioDamageError('of an unknown format');
  return count;
}

function readOldCount(reader: PackReader): number {
  if (reader.readMapSize() !== 1 || reader.readText() !== 'Versions') throw createMalformedError();
  return reader.readArraySize();
}

function readHeader(bytes: Buffer): Header {
  const reader = new PackReader(bytes);
  if (reader.readArraySize() < 2) throw createMalformedError();
  return { ID: reader.readText(), MTime: reader.readBigInteger() };
}

function tryToReadRecord(body: Buffer): VersionRecord | null {
  try {
    return body.length > MAX_VERSION_BYTES ? null : readRecord(body);
  } catch (error) {
    catchDamage(error);
    return null;
  }
}

/** The checksum does not cover this section. Damage ends the index, and so affects only the versions after it. */
async function indexInlineShards(
  read: ReadRange,
  start: number,
  fileSize: number,
  versions: XlMeta['versions'],
): Promise<XlMeta['inlineShards']> {
  const shards = new Map<string, VersionRange>();
  const head = await read(start, INLINE_ENTRY_BYTES);
  if (head[0] !== INLINE_VERSION) return shards;
  try {
    const map = readToken(head, 1);
    const count = Math.min(map.children / 2, 2 * versions.size + MAX_LEFTOVER_ENTRIES);
    for (let i = 0, offset = start + map.end; i < count; i++) {
      const entry = await read(offset, INLINE_ENTRY_BYTES);
      const name = readToken(entry, 0);
      const data = readToken(entry, name.end);
      if (offset + data.end > fileSize) break;
      const range = { offset: offset + data.start, size: data.end - data.start };
      shards.set(entry.toString('latin1', name.start, name.end), range);
      offset += data.end;
    }
  } catch (error) {
    if (!(error instanceof MinioDamageError)) throw error;
  }
  return shards;
}

/** Reads an xl.meta file without loading its inline data, of which there may be gigabytes. */
import type { ReadOnlyFile } from '../../../common/ports/read-only-files.ts';
import { createMalformedError, readToken, type Codecs, type Token } from './codecs.ts';
import { describeDamage } from './damage.ts';
import { MinioDamageError, type VersionRange } from './minio-volume.ts';
import { createDamagedCopy, decodeVersion, type StoredVersion, type VersionCopy } from './stored-version.ts';

export interface XlMeta {
  /** By version ID, in the stored order. */
  readonly versions: ReadonlyMap<string, VersionCopy>;
  /** Where the file holds each version's shard. */
  readonly inlineShards: ReadonlyMap<string, VersionRange>;
  readonly stamp: string;
  readonly allocatedBytes: number;
}

/** The metadata is within the format's limits, but exceeds the caller's. */
export class LargeMetadataError extends Error {}

export const MAX_METADATA_BYTES = 64 * 2 ** 20;
/** "XL2 ", and the version 1.3. */
const SIGNATURE = Buffer.from('584c322001000300', 'hex');
const MAX_ENCODING_VERSION = 3;
const CHECKSUM_BYTES = 5;
const INLINE_VERSION = 1;
const HEAD_BYTES = 8192;
/** Enough for a version ID and the two tokens around it. */
const INLINE_ENTRY_BYTES = 64;
/** Of the distinct versions of a key, in bytes of metadata. A decoded part counts as `PART_COST`. */
const MAX_KEY_COST = 2 * MAX_METADATA_BYTES;
const PART_COST = 64;
const VERSION_COST = 512;

/** Reads the copies of one key. Versions that are equal on several drives share their memory. */
export class XlMetaReader {
  readonly #codecs: Codecs;
  readonly #maxBytes: number;
  readonly #versions = new Map<string, StoredVersion>();
  #cost = 0;

  constructor(codecs: Codecs, maxBytes: number) {
    this.#codecs = codecs;
    this.#maxBytes = maxBytes;
  }

  /** @throws MinioDamageError, whose message is an adjective; LargeMetadataError; UnreadableFileError. */
  async read(file: ReadOnlyFile): Promise<XlMeta> {
    const { size, stamp, allocatedBytes } = file.status;
    const head = await file.read(0, Math.min(size, HEAD_BYTES));
    const read = async (offset: number, length: number): Promise<Buffer> =>
      offset + length <= head.length || head.length === size
        ? head.subarray(offset, offset + length)
        : await file.read(offset, length);
    if (!head.subarray(0, SIGNATURE.length).equals(SIGNATURE)) throw new MinioDamageError('of an unknown format');
    const { start, end } = readToken(head, SIGNATURE.length);
    if (end + CHECKSUM_BYTES > size) throw new MinioDamageError('truncated');
    if (end - start > MAX_METADATA_BYTES) throw new MinioDamageError('too large');
    if (end - start > this.#maxBytes) throw new LargeMetadataError();
    const bytes = await read(start, end - start + CHECKSUM_BYTES);
    const metadata = bytes.subarray(0, end - start);
    if (bytes.length < metadata.length + CHECKSUM_BYTES) throw new MinioDamageError('truncated');
    if (bytes.readUInt32BE(bytes.length - 4) !== this.#codecs.hashMetadata(metadata))
      throw new MinioDamageError('corrupt');
    const versions = this.#decodeVersions(metadata);
    const inlineShards = await indexInlineShards(read, end + CHECKSUM_BYTES, size, versions);
    return { versions, inlineShards, stamp, allocatedBytes };
  }

  #decodeVersions(metadata: Buffer): XlMeta['versions'] {
    let token: Token = { start: 0, end: 0, children: 0 };
    const readBytes = (): Buffer => {
      token = readToken(metadata, token.end);
      return metadata.subarray(token.start, token.end);
    };
    const readCount = (): number => {
      const offset = token.end;
      readBytes();
      const value = this.#codecs.decode(metadata.subarray(offset, token.end));
      if (typeof value !== 'number' || !Number.isInteger(value) || value < 0) throw createMalformedError();
      return value;
    };
    if (Math.max(readCount(), readCount()) > MAX_ENCODING_VERSION) throw new MinioDamageError('of an unknown format');
    const versions = new Map<string, VersionCopy>();
    const count = readCount();
    if (count * VERSION_COST > MAX_KEY_COST) throw new MinioDamageError('too large');
    for (let i = 0; i < count; i++) {
      const [header, body] = [readBytes(), readBytes()];
      const copy = decodeVersion(this.#codecs, header, body);
      const { attributes, modifiedNs } = copy.version;
      const id = attributes.versionId;
      const version = this.#share(copy.version, body.length);
      const createDuplicate = (): VersionCopy =>
        createDamagedCopy(id, modifiedNs, describeDamage('several versions have its ID'));
      versions.set(id, versions.has(id) ? createDuplicate() : { ...copy, version });
    }
    if (token.end !== metadata.length) throw createMalformedError();
    return versions;
  }

  #share(version: StoredVersion, bytes: number): StoredVersion {
    const signature = version.digest + (version.layout?.digest ?? '');
    const existing = this.#versions.get(signature);
    if (existing !== undefined) return existing;
    this.#cost += Math.max(bytes, VERSION_COST) + version.attributes.parts.length * PART_COST;
    if (this.#cost > MAX_KEY_COST) throw new MinioDamageError('too large');
    this.#versions.set(signature, version);
    return version;
  }
}

/** The checksum does not cover this section. Damage ends the index, and so affects only the versions after it. */
async function indexInlineShards(
  read: (offset: number, length: number) => Promise<Buffer>,
  start: number,
  fileSize: number,
  versions: XlMeta['versions'],
): Promise<XlMeta['inlineShards']> {
  const shards = new Map<string, VersionRange>();
  const head = await read(start, INLINE_ENTRY_BYTES);
  if (head[0] !== INLINE_VERSION) return shards;
  try {
    const map = readToken(head, 1);
    // An entry may outlive its version, but a hostile count must not cost a read for each byte.
    const count = Math.min(map.children / 2, 2 * versions.size + 16);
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

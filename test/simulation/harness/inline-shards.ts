/** Reads the shards in the log of a simulated node directly from its disk, so that it changes no timing. */
import { getLinkPrefix, type BodyId } from '../../../src/common/domain/ids.ts';
import { UNKNOWN_DIGEST } from '../../../src/common/domain/registers/stored-object.ts';
import { crc32 } from '../../../src/common/encoding/crc32.ts';
import { BODY_PREFIX_BYTES, RECORD_HEADER_BYTES } from '../../../src/storage/log/log-format.ts';
import { getRecordTypeNumber } from '../../../src/storage/log/log-record.ts';
import type { StoredShard } from './checkers/shards.ts';
import { SEGMENT_SUFFIX, type SimDisk } from './sim-disk.ts';

export interface InlineShard extends StoredShard {
  /** The segment, and the offset of the shard's first byte in it. */
  readonly path: string;
  readonly offset: number;
}

const ID_BYTES = 16;
const KEY_BYTES = 20;
/** The bytes before and after the body ID in the records that precede a shard. The last two are k and its number. */
const LAYOUTS = [
  { type: getRecordTypeNumber('stage'), before: KEY_BYTES, after: 2 },
  { type: getRecordTypeNumber('move-body'), before: 1 + KEY_BYTES, after: 10 },
  { type: getRecordTypeNumber('move-body'), before: 1, after: 10 },
];

/**
 * Returns the newest intact shard of the body or of a link to it, which may share its bytes. The store may have deleted
 * the shard since, because the log keeps its garbage.
 *
 * @param index - The wanted shard number, by default any.
 */
export function findInlineShard(disk: SimDisk, bodyId: BodyId, index?: number): InlineShard | null {
  const id = Buffer.from(getLinkPrefix(bodyId), 'hex');
  for (const [path, bytes] of [...disk.snapshot(SEGMENT_SUFFIX)].reverse())
    for (let at = bytes.lastIndexOf(id); at > 0; at = bytes.lastIndexOf(id, at - 1)) {
      const shard = parseShardAround(bytes, at);
      if (shard !== null && shard.index === (index ?? shard.index))
        return { ...shard, path, bodyId, digest: UNKNOWN_DIGEST };
    }
  return null;
}

function parseShardAround(bytes: Buffer, idAt: number): Omit<InlineShard, 'path' | 'bodyId' | 'digest'> | null {
  for (const { type, before, after } of LAYOUTS) {
    const [start, end] = [idAt - before - RECORD_HEADER_BYTES, idAt + ID_BYTES + after];
    const offset = end + BODY_PREFIX_BYTES;
    if (start < 0 || offset > bytes.length || bytes[start + 4] !== type) continue;
    if (crc32(bytes.subarray(start + 4, end)) !== bytes.readUInt32BE(start)) continue;
    const length = bytes.readUInt32BE(end + 4);
    if (crc32(bytes.subarray(end + 4, offset + length)) !== bytes.readUInt32BE(end)) continue;
    const data = Buffer.from(bytes.subarray(offset, offset + length));
    const file = { read: (from: number, count: number): Buffer => data.subarray(from, from + count) };
    return {
      dataShards: bytes.readUInt8(end - 2),
      index: bytes.readUInt8(end - 1),
      offset,
      length,
      chunkBytes: length,
      file,
    };
  }
  return null;
}

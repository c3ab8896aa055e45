/**
 * Write-ahead log format (version 1). Field sizes are in bytes.
 *
 *   segment  = header (64) batch* zeros*
 *   header   = magic 8 | crc 4 | version 4 | segment number 4 | key bits 4 | position 8 | sequence 8 | nodeId 16 |
 *              zeros 8
 *   batch    = header (48) record*
 *   header   = magic 4 | crc 4 | segment number 4 | record count 4 | sequence 8 | position 8 | durable position 8 |
 *              payload length 4 | zeros 4
 *   record   = crc 4 | type 1 | has body 1 | metadata length 4 | metadata | body?
 *   body     = crc 4 | length 4 | data
 *
 * A *position* is a monotonic byte offset into all batches ever appended, across segments. Each batch stores the
 * position that was durable when it was written, which distinguishes a torn tail from corruption. Header CRCs are
 * salted with a per-directory secret, so that object data cannot forge a batch. Each record and body has its own CRC
 * and can be served with one positioned read. These CRCs cover the whole payload, so there is no batch-level CRC.
 * Integers are big-endian and CRCs are CRC32 (IEEE).
 *
 * Source: protocol#log, R16.
 */
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import { crc32 } from '../../common/encoding/crc32.ts';
import { DecodeError, type BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { getU64 } from '../../common/encoding/bytes.ts';

export const LOG_FORMAT_VERSION = 1;
export const SEGMENT_HEADER_BYTES = 64;
export const BATCH_HEADER_BYTES = 48;
export const RECORD_HEADER_BYTES = 10;
export const BODY_PREFIX_BYTES = 8;
export const SALT_BYTES = 8;
/** Sentinel position for a body stored in a separate file. No real body can start inside the first batch header. */
export const BODY_IN_FILE = 1;
/** Batch size above which bodies are rejected. Allows about 500 maximum-size inline bodies to queue during an fsync. */
export const MAX_LOG_BATCH_BYTES = 64 * 1024 * 1024;

const SEGMENT_MAGIC = Buffer.from('dhtlog\r\n', 'latin1');
export const BATCH_MAGIC = Buffer.from([0xd4, 0x17, 0xba, 0x7c]);
export const SEGMENT_CRC_DATA_OFFSET = 12;
const BATCH_CRC_DATA_OFFSET = 8;

export interface SegmentHeader {
  readonly number: number;
  readonly keyBits: number;
  /** Position and sequence number of the first batch. */
  readonly position: number;
  readonly sequence: number;
  readonly nodeId: string;
}

export interface BatchHeader {
  readonly segment: number;
  readonly count: number;
  readonly sequence: number;
  readonly position: number;
  readonly durablePosition: number;
  readonly payloadBytes: number;
}

export type SegmentHeaderOutcome =
  | { readonly kind: 'header'; readonly header: SegmentHeader }
  | { readonly kind: 'unsupported-version'; readonly version: number }
  | { readonly kind: 'invalid' };

function computeSaltedCrc(salt: Buffer, bytes: Buffer): number {
  return crc32(bytes, crc32(salt));
}

export function encodeSegmentHeader(header: SegmentHeader, salt: Buffer): Buffer {
  const writer = new BinaryWriter(SEGMENT_HEADER_BYTES);
  writer.raw(SEGMENT_MAGIC);
  writer.u32(0);
  writer.u32(LOG_FORMAT_VERSION);
  writer.u32(header.number);
  writer.u32(header.keyBits);
  writer.u64(header.position);
  writer.u64(header.sequence);
  writer.hex(header.nodeId, 16);
  writer.u64(0);
  writer.patchU32(SEGMENT_CRC_DATA_OFFSET - 4, computeSaltedCrc(salt, writer.view(SEGMENT_CRC_DATA_OFFSET)));
  return writer.finish();
}

export function parseSegmentHeader(bytes: Buffer, salt: Buffer): SegmentHeaderOutcome {
  if (bytes.length < SEGMENT_HEADER_BYTES || bytes.compare(SEGMENT_MAGIC, 0, 8, 0, 8) !== 0) return { kind: 'invalid' };
  const crc = computeSaltedCrc(salt, bytes.subarray(SEGMENT_CRC_DATA_OFFSET, SEGMENT_HEADER_BYTES));
  if (bytes.readUInt32BE(SEGMENT_CRC_DATA_OFFSET - 4) !== crc) return { kind: 'invalid' };
  const version = bytes.readUInt32BE(12);
  if (version > LOG_FORMAT_VERSION) return { kind: 'unsupported-version', version };
  return {
    kind: 'header',
    header: {
      number: bytes.readUInt32BE(16),
      keyBits: bytes.readUInt32BE(20),
      position: getU64(bytes, 24),
      sequence: getU64(bytes, 32),
      nodeId: bytes.toString('hex', 40, 56),
    },
  };
}

/** Fills in the header space reserved at the start of a batch. */
export function patchBatchHeader(writer: BinaryWriter, header: BatchHeader, salt: Buffer): void {
  writer.patchU32(0, BATCH_MAGIC.readUInt32BE(0));
  writer.patchU32(8, header.segment);
  writer.patchU32(12, header.count);
  patchU64(writer, 16, header.sequence);
  patchU64(writer, 24, header.position);
  patchU64(writer, 32, header.durablePosition);
  writer.patchU32(40, header.payloadBytes);
  writer.patchU32(44, 0);
  writer.patchU32(
    4,
    computeSaltedCrc(salt, writer.view(BATCH_CRC_DATA_OFFSET).subarray(0, BATCH_HEADER_BYTES - BATCH_CRC_DATA_OFFSET)),
  );
}

/** Returns null unless a valid batch header with this salt starts at `offset`. */
export function parseBatchHeader(bytes: Buffer, offset: number, salt: Buffer): BatchHeader | null {
  if (offset + BATCH_HEADER_BYTES > bytes.length || bytes.compare(BATCH_MAGIC, 0, 4, offset, offset + 4) !== 0)
    return null;
  if (
    bytes.readUInt32BE(offset + 4) !==
    computeSaltedCrc(salt, bytes.subarray(offset + BATCH_CRC_DATA_OFFSET, offset + BATCH_HEADER_BYTES))
  )
    return null;
  return {
    segment: bytes.readUInt32BE(offset + 8),
    count: bytes.readUInt32BE(offset + 12),
    sequence: getU64(bytes, offset + 16),
    position: getU64(bytes, offset + 24),
    durablePosition: getU64(bytes, offset + 32),
    payloadBytes: bytes.readUInt32BE(offset + 40),
  };
}

/** Formats a segment file name, such as `000123.seg`. */
export function formatSegmentName(number: number): string {
  return `${number.toString().padStart(6, '0')}.seg`;
}

/** Returns the number in a segment file name, or null for any other name. */
export function parseSegmentName(name: string): number | null {
  const match = /^(\d{6,12})\.seg$/.exec(name);
  return match === null ? null : Number(match[1]);
}

/** Computes the CRC of a record's header and metadata, excluding the leading CRC field. */
export function computeRecordCrc(record: Buffer): number {
  return crc32(record.subarray(4));
}

function patchU64(writer: BinaryWriter, offset: number, value: number): void {
  writer.patchU32(offset, Math.floor(value / 2 ** 32));
  writer.patchU32(offset + 4, value >>> 0);
}

/** Where a body is stored, and which shard it is, if any. */
export interface BodyPosition {
  /** A log position, BODY_IN_FILE, or 0 if the body is not stored. */
  readonly at: number;
  readonly shard?: ShardId | undefined;
}

/** The first two bytes of a stored body position, which a log position never reaches. */
const FILE_SHARD_TAG = 0x0010;
const INLINE_SHARD_FLAG = 0x8000;

/** Writes eight bytes. A shard file needs no position, so the last two bytes identify the shard. */
export function writeBodyPosition(writer: BinaryWriter, at: number, shard: ShardId | undefined): void {
  if (shard === undefined) return writer.u64(at);
  const isInline = at > BODY_IN_FILE;
  const value = isInline ? at : packShardId(shard);
  writer.u16(isInline ? INLINE_SHARD_FLAG | packShardId(shard) : FILE_SHARD_TAG);
  writer.u16(Math.floor(value / 2 ** 32));
  writer.u32(value >>> 0);
}

export function readBodyPosition(reader: BinaryReader): BodyPosition {
  const tag = reader.u16();
  const value = reader.u16() * 2 ** 32 + reader.u32();
  if (tag === 0) return { at: value };
  if (tag === FILE_SHARD_TAG) return { at: BODY_IN_FILE, shard: unpackShardId(value) };
  if (tag < INLINE_SHARD_FLAG) throw new DecodeError(`invalid body position tag ${tag}`);
  return { at: value, shard: unpackShardId(tag - INLINE_SHARD_FLAG) };
}

/** Returns a number of at most 13 bits. */
export function packShardId({ dataShards, index }: ShardId): number {
  return dataShards * 256 + index;
}

export function unpackShardId(packed: number): ShardId {
  return { dataShards: packed >>> 8, index: packed & 255 };
}

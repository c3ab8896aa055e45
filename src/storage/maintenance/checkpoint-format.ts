/**
 * Checkpoint format (version 4). A checkpoint is the store's state at a batch boundary of the log, apart from the rows
 * of the index. It is stored together with their tables. Field sizes are in bytes.
 *
 *   file        = header (64) block*                    the last block has type `end`
 *   header      = magic 8 | crc 4 | version 4 | key bits 4 | log position 8 | sequence 8 | nodeId 16 | debt
 *   debt        = (bytes + 1) 6 | bytes 6                      the lower one counts; see compaction-debt.ts
 *   block       = crc 4 | type 1 | payload length 4 | payload
 *
 *   records     = (type 1 | length 4 | log record)*     node state and pins, as log records
 *   watermarks  = (first bucket 2 | ballot)*            highest purged tombstone ballot per bucket range
 *   node-ids    = (nodeId 16)*                          referenced by number from index entries
 *   index       = measured position 8 | totals | discards | hash tree
 *   mismatches  = count 8                               see index-totals.ts; omitted if 0
 *   staged      = (bodyId 16 | position 8 | size 8)*    uploaded but uncommitted bodies, oldest first
 *   segments    = (number 4 | position 8 | end 8)*      log segments that start before the checkpoint
 *   end         = preceding block count 4 | key count 8
 *
 * Versions 1 to 3 were files in the log directory, which src/upgrade/directory converts. Only they use block types 4,
 * 5 and 9 to 11.
 *
 * CRCs are CRC32, salted as in the log. Integers are big-endian.
 *
 * Source: protocol#checkpoints.
 */
import { crc32 } from '../../common/encoding/crc32.ts';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';

export const CHECKPOINT_FORMAT_VERSION = 4;
export const CHECKPOINT_HEADER_BYTES = 64;
export const BLOCK_HEADER_BYTES = 9;
/** Larger blocks are rejected as invalid before allocating memory. Must fit the largest layout. */
export const MAX_CHECKPOINT_BLOCK_BYTES = 256 * 1024 * 1024;

const MAGIC = Buffer.from('dhtckpt\n', 'latin1');
const CRC_DATA_OFFSET = 12;
const DEBT_OFFSET = 52;
const DEBT_FIELD_BYTES = 6;

export type BlockKind = 'records' | 'watermarks' | 'node-ids' | 'staged' | 'segments' | 'end' | 'index' | 'mismatches';

const BLOCK_TYPES: Readonly<Record<BlockKind, number>> = {
  records: 1,
  watermarks: 2,
  'node-ids': 3,
  staged: 6,
  segments: 7,
  end: 8,
  index: 12,
  mismatches: 13,
};

const BLOCK_KINDS = new Map(Object.entries(BLOCK_TYPES).map(([kind, typeCode]) => [typeCode, kind as BlockKind]));

export interface CheckpointHeader {
  readonly keyBits: number;
  /** Log position at which replay starts. */
  readonly position: number;
  readonly sequence: number;
  readonly nodeId: string;
  readonly debtBytes: number;
}

export type CheckpointHeaderOutcome =
  | { readonly kind: 'header'; readonly header: CheckpointHeader }
  | { readonly kind: 'unsupported-version'; readonly version: number }
  | { readonly kind: 'invalid' };

export function encodeCheckpointHeader(header: CheckpointHeader, salt: Buffer): Buffer {
  const writer = new BinaryWriter(CHECKPOINT_HEADER_BYTES);
  writer.raw(MAGIC);
  writer.u32(0);
  writer.u32(CHECKPOINT_FORMAT_VERSION);
  writer.u32(header.keyBits);
  writer.u64(header.position);
  writer.u64(header.sequence);
  writer.hex(header.nodeId, 16);
  writer.raw(encodeDebt(header.debtBytes));
  writer.patchU32(CRC_DATA_OFFSET - 4, crc32(writer.view(CRC_DATA_OFFSET), crc32(salt)));
  return writer.finish();
}

/** Parses the header. Future versions must keep this layout, so that a newer file is not mistaken for corruption. */
export function parseCheckpointHeader(bytes: Buffer, salt: Buffer): CheckpointHeaderOutcome {
  if (bytes.length < CHECKPOINT_HEADER_BYTES || bytes.compare(MAGIC, 0, 8, 0, 8) !== 0) return { kind: 'invalid' };
  const isIntact =
    bytes.readUInt32BE(CRC_DATA_OFFSET - 4) ===
    crc32(bytes.subarray(CRC_DATA_OFFSET, CHECKPOINT_HEADER_BYTES), crc32(salt));
  if (!isIntact) return { kind: 'invalid' };
  const reader = new BinaryReader(bytes, CRC_DATA_OFFSET, CHECKPOINT_HEADER_BYTES);
  const version = reader.u32();
  if (version > CHECKPOINT_FORMAT_VERSION) return { kind: 'unsupported-version', version };
  const debtBytes = parseDebt(bytes.subarray(DEBT_OFFSET));
  return {
    kind: 'header',
    header: {
      keyBits: reader.u32(),
      position: reader.u64(),
      sequence: reader.u64(),
      nodeId: reader.hex(16),
      debtBytes,
    },
  };
}

function encodeDebt(debtBytes: number): Buffer {
  const bytes = Buffer.alloc(2 * DEBT_FIELD_BYTES);
  bytes.writeUIntBE(debtBytes + 1, 0, DEBT_FIELD_BYTES);
  bytes.writeUIntBE(debtBytes, DEBT_FIELD_BYTES, DEBT_FIELD_BYTES);
  return bytes;
}

/** A stored block may have the log's garbage first, and then how much of it to return. */
function parseDebt(bytes: Buffer): number {
  return Math.min(bytes.readUIntBE(0, DEBT_FIELD_BYTES) - 1, bytes.readUIntBE(DEBT_FIELD_BYTES, DEBT_FIELD_BYTES));
}

/** Starts a block and returns its offset, to be passed to `endBlock`. */
export function beginBlock(writer: BinaryWriter, kind: BlockKind): number {
  const offset = writer.length;
  writer.u32(0);
  writer.u8(BLOCK_TYPES[kind]);
  writer.u32(0);
  return offset;
}

export function endBlock(writer: BinaryWriter, offset: number, salt: Buffer): void {
  writer.patchU32(offset + 5, writer.length - offset - BLOCK_HEADER_BYTES);
  writer.patchU32(offset, crc32(writer.view(offset + 4), crc32(salt)));
}

/** Returns null if the bytes are not a valid block header. */
export function parseBlockHeader(bytes: Buffer): { readonly kind: BlockKind; readonly payloadBytes: number } | null {
  if (bytes.length < BLOCK_HEADER_BYTES) return null;
  const kind = BLOCK_KINDS.get(bytes[4] ?? 0);
  const payloadBytes = bytes.readUInt32BE(5);
  return kind === undefined || payloadBytes > MAX_CHECKPOINT_BLOCK_BYTES ? null : { kind, payloadBytes };
}

/** Verifies the CRC of a block, including its header. */
export function isValidBlock(block: Buffer, salt: Buffer): boolean {
  return block.readUInt32BE(0) === crc32(block.subarray(4), crc32(salt));
}

/** Whether this is the name of a complete or unfinished checkpoint file of versions 1 to 3. */
export function isOlderCheckpoint(name: string): boolean {
  return /^\d{16}\.ckpt(\.tmp)?$/.test(name);
}

/**
 * Reads the checkpoint files of directory formats 1 to 4 and 11 (file versions 1 to 3),
 * `<log position, 16 digits>.ckpt` in the log directory. Field sizes are in bytes.
 *
 *   file        = header (64) block*                    the last block has type `end`
 *   header      = magic 8 | crc 4 | version 4 | key bits 4 | log position 8 | sequence 8 | nodeId 16 | zeros
 *   block       = crc 4 | type 1 | payload length 4 | payload
 *
 *   records     = (type 1 | length 4 | log record)*     node state and pins
 *   watermarks  = (first bucket 2 | ballot)*
 *   node-ids    = (nodeId 16)*                          referenced by number from index entries
 *   staged      = (bodyId 16 | position 8 | size 8)*
 *   segments    = (number 4 | position 8 | end 8)*
 *   end         = preceding block count 4 | key count 8 | records
 *
 * The other blocks hold the index (checkpoint-index.ts). CRCs are CRC32, salted as in the log.
 */
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import { crc32 } from '../../common/encoding/crc32.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { LogRecoveryDeps, LogRecoveryOptions } from '../../storage/directory/log-recovery.ts';
import { withFile } from '../../storage/io/disk-errors.ts';
import { readWithRetry } from '../../storage/io/unreadable.ts';
import { readLogRecord, type LogRecord } from '../../storage/log/log-record.ts';
import { WindowedReader } from '../../storage/log/windowed-reader.ts';
import type { CheckpointOutcome, SegmentExtent } from '../../storage/maintenance/checkpoint-reader.ts';

const MAGIC = Buffer.from('dhtckpt\n', 'latin1');
const LAST_VERSION = 3;
const HEADER_BYTES = 64;
const HEADER_CRC_END = 12;
const BLOCK_HEADER_BYTES = 9;
const MAX_BLOCK_BYTES = 256 * 1024 * 1024;

/** In the order of their type numbers, which start at 1. */
const BLOCK_KINDS = [
  'records',
  'watermarks',
  'node-ids',
  'buckets',
  'names',
  'staged',
  'segments',
  'end',
  'entries',
  'name-blocks',
  'work-names',
] as const;

export type BlockKind = Exclude<(typeof BLOCK_KINDS)[number], 'segments'>;

/** Receives an `end` block without its block count. May throw a DecodeError. */
export type VisitBlock = (kind: BlockKind, block: BinaryReader) => void | Promise<void>;

/** Returns their paths, newest first. */
export async function listCheckpointFiles(disk: Disk, logDirectory: string): Promise<string[]> {
  const names = (await disk.list(logDirectory)).filter((name) => /^\d{16}\.ckpt$/.test(name));
  return names
    .sort()
    .reverse()
    .map((name) => `${logDirectory}/${name}`);
}

/** Unreadable sectors count as corruption. Other disk errors propagate. */
export async function readCheckpointFile(
  { disk, retryDelay }: LogRecoveryDeps,
  path: string,
  options: LogRecoveryOptions,
  visit: VisitBlock,
): Promise<CheckpointOutcome> {
  const file = await readWithRetry(() => disk.open(path, 'read'), retryDelay);
  if (file === null) return { kind: 'corrupt', offset: 0, detail: 'the file cannot be opened' };
  try {
    return await readBlocks(new WindowedReader(file, await file.size(), retryDelay), options, visit);
  } finally {
    await file.close();
  }
}

/** Returns null if the header is invalid or unreadable. */
export async function readCheckpointVersion(disk: Disk, path: string, salt: Buffer): Promise<number | null> {
  const bytes = await readWithRetry(() => withFile(disk, path, (file) => file.read(0, HEADER_BYTES)));
  return (bytes && verifyHeader(bytes, salt)?.u32()) ?? null;
}

export function* readRecords(block: BinaryReader): Generator<LogRecord, void, void> {
  while (block.remaining > 0) yield readLogRecord(block.u8(), new BinaryReader(block.bytes(block.remaining)));
}

async function readBlocks(
  source: WindowedReader,
  { keyBits, salt }: LogRecoveryOptions,
  visit: VisitBlock,
): Promise<CheckpointOutcome> {
  let offset = 0;
  try {
    const header = verifyHeader(await source.read(0, HEADER_BYTES), salt);
    if (header === null) throw new DecodeError('invalid header');
    const version = header.u32();
    if (version > LAST_VERSION) return { kind: 'unsupported-version', version };
    if (header.u32() !== keyBits) throw new DecodeError('the checkpoint belongs to another store');
    const boundary = { position: header.u64(), sequence: header.u64() };
    const segments: SegmentExtent[] = [];
    offset = HEADER_BYTES;
    for (let count = 0, isLast = false; !isLast; count++) {
      const { kind, block } = await readBlock(source, offset, salt);
      const blockBytes = BLOCK_HEADER_BYTES + block.remaining;
      isLast = kind === 'end';
      if (isLast && (block.u32() !== count || segments.length === 0)) throw new DecodeError('blocks are missing');
      if (kind !== 'segments') await visit(kind, block);
      else while (block.remaining > 0) segments.push({ number: block.u32(), position: block.u64(), end: block.u64() });
      offset += blockBytes;
    }
    if (offset !== source.size) throw new DecodeError('data follows the last block');
    return { kind: 'valid', ...boundary, bytes: offset, measuredPosition: 0, segments };
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    return { kind: 'corrupt', offset, detail: error.message };
  }
}

/** Returns the fields after the CRC, or null if the header is invalid. */
function verifyHeader(bytes: Buffer, salt: Buffer): BinaryReader | null {
  const fields = bytes.subarray(HEADER_CRC_END);
  const hasMagic = bytes.length === HEADER_BYTES && bytes.subarray(0, MAGIC.length).equals(MAGIC);
  return hasMagic && bytes.readUInt32BE(MAGIC.length) === crc32(fields, crc32(salt)) ? new BinaryReader(fields) : null;
}

async function readBlock(
  source: WindowedReader,
  offset: number,
  salt: Buffer,
): Promise<{ readonly kind: (typeof BLOCK_KINDS)[number]; readonly block: BinaryReader }> {
  const header = new BinaryReader(await source.read(offset, BLOCK_HEADER_BYTES));
  const [crc, kind, payloadBytes] = [header.u32(), BLOCK_KINDS[header.u8() - 1], header.u32()];
  if (kind === undefined || payloadBytes > MAX_BLOCK_BYTES) throw new DecodeError('invalid block header');
  const bytes = await source.read(offset, BLOCK_HEADER_BYTES + payloadBytes);
  if (crc !== crc32(bytes.subarray(4), crc32(salt))) throw new DecodeError('block checksum mismatch');
  return { kind, block: new BinaryReader(bytes, BLOCK_HEADER_BYTES) };
}

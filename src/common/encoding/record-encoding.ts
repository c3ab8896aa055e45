/**
 * Binary encoding of an object record. The peer protocol and the write-ahead log use the same format, so replicas
 * transfer exactly what was stored. The first byte is the format version.
 *
 * A record includes the key's recent writes (`ops`), which are used to deduplicate retries. `historyWatermark` marks
 * the point at which that history was truncated.
 */
import { MAX_CONTENT_TYPE_BYTES, MAX_META_BYTES, MAX_OBJECT_BYTES } from '../domain/limits.ts';
import type { BodyId, OpId } from '../domain/ids.ts';
import { MAX_OP_HISTORY, type ObjectRecord, type OpResult, type RecordBody } from '../domain/stored-object.ts';
import type { BinaryWriter } from './binary-writer.ts';
import { DecodeError, type BinaryReader } from './binary-reader.ts';

const RECORD_ENCODING_VERSION = 1;
/**
 * Maximum number of chunk CRCs in a record. A longer list would not fit in an RPC frame header, so it is stored only in
 * the body file.
 */
const MAX_CHUNK_CRCS = 8192;

const OP_KINDS = ['created', 'replaced', 'deleted'] as const;

export function writeRecord(writer: BinaryWriter, record: ObjectRecord): void {
  writer.u8(RECORD_ENCODING_VERSION);
  writer.u8(record.kind === 'object' ? 1 : 2);
  writer.ballot(record.version);
  writer.ballot(record.historyWatermark);
  writer.list(record.ops, writeOp);
  if (record.kind === 'tombstone') return;
  writer.hex(record.body.bodyId, 16);
  writer.u64(record.body.size);
  writer.hex(record.body.sha256, 32);
  writer.u8(record.body.where === 'inline' ? 0 : 1);
  writer.list(record.body.chunkCrcs, (w, crc) => {
    w.u32(crc);
  });
  writer.text(record.contentType);
  writer.list(record.meta, (w, [name, value]) => {
    w.text(name);
    w.text(value);
  });
  writer.u64(record.createdMs);
}

export function readRecord(reader: BinaryReader): ObjectRecord {
  const encodingVersion = reader.u8();
  if (encodingVersion !== RECORD_ENCODING_VERSION)
    throw new DecodeError(`unsupported record encoding version ${encodingVersion}`);
  const kind = reader.u8();
  if (kind !== 1 && kind !== 2) throw new DecodeError(`invalid record kind ${kind}`);
  const version = reader.ballot();
  const historyWatermark = reader.ballot();
  const ops = reader.list(MAX_OP_HISTORY, OP_BYTES, readOp);
  if (kind === 2) return { kind: 'tombstone', version, historyWatermark, ops };
  const bodyId = reader.hex(16) as BodyId;
  const size = reader.u64();
  if (size > MAX_OBJECT_BYTES) throw new DecodeError(`invalid body size ${size}`);
  const sha256 = reader.hex(32);
  const location = reader.u8();
  if (location > 1) throw new DecodeError(`invalid body location ${location}`);
  const chunkCrcs = reader.list(MAX_CHUNK_CRCS, 4, (r) => r.u32());
  const body: RecordBody = { bodyId, size, sha256, where: location === 0 ? 'inline' : 'file', chunkCrcs };
  // Allow twice the limit: older releases counted characters instead of bytes, and a character can take two bytes.
  const contentType = reader.text(2 * MAX_CONTENT_TYPE_BYTES);
  const meta = reader.list(MAX_META_BYTES, 4, (r) => [r.text(MAX_META_BYTES), r.text(MAX_META_BYTES)] as const);
  const createdMs = reader.u64();
  return { kind: 'object', version, historyWatermark, ops, body, contentType, meta, createdMs };
}

/** Encoded size of one operation history entry. */
export const OP_BYTES = 49;

export function writeOp(writer: BinaryWriter, op: OpResult): void {
  writer.hex(op.opId, 16);
  writer.ballot(op.version);
  writer.u8(OP_KINDS.indexOf(op.kind));
}

export function readOp(reader: BinaryReader): OpResult {
  const opId = reader.hex(16) as OpId;
  const version = reader.ballot();
  const kind = OP_KINDS[reader.u8()];
  if (kind === undefined) throw new DecodeError('unknown operation kind');
  return { opId, version, kind };
}

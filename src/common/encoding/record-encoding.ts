/**
 * Binary encoding of an object record. The peer protocol and the write-ahead log use the same format, so replicas
 * transfer exactly what was stored. The first byte is the format version.
 *
 * A record includes the key's recent writes (`ops`), which are used to deduplicate retries. `historyWatermark` marks
 * the point at which that history was truncated.
 */
import { MAX_CODE_WIDTH } from '../domain/bodies/erasure-code.ts';
import {
  MAX_CONTENT_TYPE_BYTES,
  MAX_META_BYTES,
  MAX_OBJECT_BYTES,
  MAX_RECORD_CHUNK_CRCS,
  MAX_RECORD_VALUE_BYTES,
} from '../domain/limits.ts';
import type { BodyId, OpId } from '../domain/ids.ts';
import {
  MAX_OP_HISTORY,
  type ObjectRecord,
  type OpResult,
  type RecordBody,
} from '../domain/registers/stored-object.ts';
import { bodyDigest } from './body-digest.ts';
import type { BinaryWriter } from './binary-writer.ts';
import { DecodeError, type BinaryReader } from './binary-reader.ts';

const BASE_ENCODING = 1;
/** Appends a flags byte and an optional `value` to the base encoding. Used only for records that have these fields. */
const EXTENDED_ENCODING = 2;
const HAS_VALUE = 1;
const HAS_WORK = 2;
const IS_HIDDEN = 4;

const OP_KINDS = ['created', 'replaced', 'deleted'] as const;
const NO_ITEMS: readonly never[] = [];

export function writeRecord(writer: BinaryWriter, record: ObjectRecord): void {
  const isExtended = record.kind === 'object' && (record.value ?? record.hasWork ?? record.isHidden) !== undefined;
  writer.u8(isExtended ? EXTENDED_ENCODING : BASE_ENCODING);
  writer.u8(record.kind === 'object' ? 1 : 2);
  writer.ballot(record.version);
  writer.ballot(record.historyWatermark);
  writer.list(record.ops, writeOp);
  if (record.kind === 'tombstone') return;
  writer.hex(record.body.bodyId, 16);
  writer.u64(record.body.size);
  bodyDigest.write(writer, record.body.digest);
  writer.u8(record.body.where === 'inline' ? 0 : (record.body.dataShards ?? 1));
  writer.list(record.body.chunkCrcs, (w, crc) => {
    w.u32(crc);
  });
  writer.text(record.contentType);
  writer.list(record.meta, (w, [name, value]) => {
    w.text(name);
    w.text(value);
  });
  writer.u64(record.createdMs);
  if (!isExtended) return;
  const { value, hasWork = false, isHidden = false } = record;
  writer.u8((value === undefined ? 0 : HAS_VALUE) | (hasWork ? HAS_WORK : 0) | (isHidden ? IS_HIDDEN : 0));
  if (value !== undefined) writer.text(value);
}

export function readRecord(reader: BinaryReader): ObjectRecord {
  return readRecordWith(reader, readList);
}

/** Like `readRecord`, but leaves the operation history and the chunk checksums empty. */
export function readRecordSummary(reader: BinaryReader): ObjectRecord {
  return readRecordWith(reader, skipList);
}

function readList<T>(
  reader: BinaryReader,
  maxCount: number,
  itemBytes: number,
  read: (reader: BinaryReader) => T,
): readonly T[] {
  return reader.list(maxCount, itemBytes, read);
}

function skipList(reader: BinaryReader, _maxCount: number, itemBytes: number): readonly never[] {
  reader.skip(reader.u32() * itemBytes);
  return NO_ITEMS;
}

function readRecordWith(reader: BinaryReader, readDetails: typeof readList): ObjectRecord {
  const encodingVersion = reader.u8();
  if (encodingVersion !== BASE_ENCODING && encodingVersion !== EXTENDED_ENCODING)
    throw new DecodeError(`unsupported record encoding version ${encodingVersion}`);
  const kind = reader.u8();
  if (kind !== 1 && kind !== 2) throw new DecodeError(`invalid record kind ${kind}`);
  const version = reader.ballot();
  const historyWatermark = reader.ballot();
  const ops = readDetails(reader, MAX_OP_HISTORY, OP_BYTES, readOp);
  if (kind === 2) return { kind: 'tombstone', version, historyWatermark, ops };
  const body = readBody(reader, readDetails);
  // Allow twice the limit: older releases counted characters instead of bytes, and a character can take two bytes.
  const contentType = reader.text(2 * MAX_CONTENT_TYPE_BYTES);
  const meta = reader.list(MAX_META_BYTES, 4, (r) => [r.text(MAX_META_BYTES), r.text(MAX_META_BYTES)] as const);
  const createdMs = reader.u64();
  if (encodingVersion === BASE_ENCODING)
    return { kind: 'object', version, historyWatermark, ops, body, contentType, meta, createdMs };
  const flags = reader.u8();
  if (flags > (HAS_VALUE | HAS_WORK | IS_HIDDEN)) throw new DecodeError(`invalid record flags ${flags}`);
  const hasWork = (flags & HAS_WORK) !== 0;
  const isHidden = (flags & IS_HIDDEN) !== 0;
  if ((flags & HAS_VALUE) === 0)
    return { kind: 'object', version, historyWatermark, ops, body, contentType, meta, createdMs, hasWork, isHidden };
  const value = reader.text(MAX_RECORD_VALUE_BYTES);
  return {
    kind: 'object',
    version,
    historyWatermark,
    ops,
    body,
    contentType,
    meta,
    createdMs,
    value,
    hasWork,
    isHidden,
  };
}

function readBody(reader: BinaryReader, readDetails: typeof readList): RecordBody {
  const bodyId = reader.hex(16) as BodyId;
  const size = reader.u64();
  if (size > MAX_OBJECT_BYTES) throw new DecodeError(`invalid body size ${size}`);
  const digest = bodyDigest.read(reader);
  // 0 for an inline body, and otherwise its number of data shards.
  const location = reader.u8();
  if (location >= MAX_CODE_WIDTH) throw new DecodeError(`invalid body location ${location}`);
  const chunkCrcs = readDetails(reader, MAX_RECORD_CHUNK_CRCS, 4, (r) => r.u32());
  if (location > 1) return { bodyId, size, digest, where: 'file', chunkCrcs, dataShards: location };
  return { bodyId, size, digest, where: location === 0 ? 'inline' : 'file', chunkCrcs };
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

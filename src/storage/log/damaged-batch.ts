/**
 * Parses a log batch that may be damaged, and tells damage from a torn write.
 *
 * A CRC32 locates a single flipped bit. Other damage to n bytes is mistaken for one with a probability of n / 2^29, so
 * a corrected record must also decode, and a corrected body must match the digest in its record.
 *
 * Record CRCs are not salted, so an object can contain valid records. The parser therefore never searches for a record,
 * and follows a length only if a CRC, the decoder or the rest of the batch confirms it.
 *
 * Source: protocol#log-recovery, protocol#salvage.
 */
import { CHUNK_BYTES } from '../../common/domain/limits.ts';
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import { computeBodyDigest } from '../../common/encoding/body-digest.ts';
import { crc32 } from '../../common/encoding/crc32.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  BODY_PREFIX_BYTES,
  RECORD_HEADER_BYTES,
  parseBatchHeader,
  SALT_BYTES,
  SEGMENT_CRC_DATA_OFFSET,
  SEGMENT_HEADER_BYTES,
} from './log-format.ts';
import { readLogRecord, type LogRecord } from './log-record.ts';
import type { WindowedReader } from './windowed-reader.ts';

/** The original value of a damaged byte. */
export interface Correction {
  readonly offset: number;
  readonly byte: number;
}

/** Offsets are relative to the batch payload. */
export interface ParsedRecord {
  /** Unless `isIntact`, any field may be wrong. */
  readonly record: LogRecord;
  readonly isIntact: boolean;
  readonly start: number;
  readonly end: number;
  /** Size of the inline body, or null if there is none. */
  readonly bodyBytes: number | null;
}

export interface ParsedBatch {
  readonly records: ParsedRecord[];
  readonly corrections: Correction[];
  /** Each is valid only if a record has a body with this digest. */
  readonly bodyCorrections: (Correction & { readonly digests: readonly string[] })[];
  /** The first record or body with a checksum mismatch. */
  firstDamage: { readonly start: number; readonly end: number } | null;
  /** The offset from which the payload cannot be parsed, or null if it was parsed to its end. */
  readonly unparsedFrom: number | null;
}

/** Records and bodies both start with a CRC of their other bytes, and have a header that ends with a length. */
const CRC_BYTES = 4;
const LENGTH_BYTES = 4;
const CRC32_POLYNOMIAL = 0xedb88320;
/** The smallest unit that a disk writes atomically. */
const SECTOR_BYTES = 512;

/** Finds the one bit whose flip makes `bytes` valid, and flips it. The cost is quadratic in its length. */
export function correctBit(bytes: Buffer, isValid: (bytes: Buffer) => boolean): Correction | null {
  for (const [offset, stored] of bytes.entries()) {
    for (let bit = 0; bit < 8; bit++) {
      bytes[offset] = stored ^ (1 << bit);
      if (isValid(bytes)) return { offset, byte: stored ^ (1 << bit) };
    }
    bytes[offset] = stored;
  }
  return null;
}

/** Applies the corrections that it finds to `payload`, which may be truncated. */
export function parseDamagedBatch(payload: Buffer, count: number): ParsedBatch {
  const batch: ParsedBatch = {
    records: [],
    corrections: [],
    bodyCorrections: [],
    firstDamage: null,
    unparsedFrom: null,
  };
  /** The result if the length of the first damaged body turns out to be wrong. */
  let fallback: ParsedBatch | null = null;
  let start = 0;
  while (batch.records.length < count) {
    const correction = checkFrame(batch, payload, start, RECORD_HEADER_BYTES);
    const end = getFrameEnd(payload, start, RECORD_HEADER_BYTES);
    const record = end === null ? null : decodeRecord(payload, start, end);
    const isIntact = correction !== 'damaged';
    if (end === null || record === null || (!isIntact && fallback !== null)) break;
    if (typeof correction === 'object') batch.corrections.push(correction);
    const hasBody = isIntact ? payload[start + 5] === 1 : isFollowedByBody(record);
    const isBodyIntact = !hasBody || checkBody(batch, payload, end);
    const next = hasBody ? getFrameEnd(payload, end, BODY_PREFIX_BYTES) : end;
    if (next === null || (!isBodyIntact && fallback !== null)) break;
    batch.records.push({ record, isIntact, start, end, bodyBytes: hasBody ? next - end - BODY_PREFIX_BYTES : null });
    if (!isBodyIntact)
      fallback = { ...batch, records: [...batch.records], corrections: [...batch.corrections], unparsedFrom: end };
    start = next;
  }
  // Records that were forged inside a body either exceed the count, or hide real ones behind a second mismatch.
  if (batch.records.length === count && start === payload.length) return batch;
  return fallback ?? { ...batch, unparsedFrom: start };
}

/** Returns whether the body at `start` fails its checksum only because its length field is damaged. */
export function hasDamagedLength(payload: Buffer, start: number): boolean {
  return findLengthCorrection(payload, start, BODY_PREFIX_BYTES) !== null;
}

/** Returns the digest of the record's body, if it has one. */
export function findBodyDigest(record: LogRecord): string | null {
  return 'record' in record && record.record.kind === 'object' ? record.record.body.digest : null;
}

/**
 * Returns whether an interrupted write explains the invalid batch at `offset`, which is the last of the log. Such a
 * write leaves the file short, or whole sectors blank. Any other invalid batch was complete, and may be acknowledged.
 */
export async function isTornWrite(source: WindowedReader, offset: number, salt: Buffer): Promise<boolean> {
  const hasBlankSector = async (start: number, end: number): Promise<boolean> => {
    for (let sector = start - (start % SECTOR_BYTES); sector < end; sector += SECTOR_BYTES) {
      const from = Math.max(offset, sector);
      if (isZeros(await source.read(from, sector + SECTOR_BYTES - from))) return true;
    }
    return false;
  };
  const payloadAt = offset + BATCH_HEADER_BYTES;
  if (payloadAt > source.size) return true;
  const headerBytes = Buffer.from(await source.read(offset, BATCH_HEADER_BYTES));
  const header = parseBatchHeader(headerBytes, 0, salt);
  if (header === null) {
    if (await hasBlankSector(offset, payloadAt)) return true;
    if (headerBytes.subarray(0, BATCH_MAGIC.length).equals(BATCH_MAGIC)) return false;
    // Some file systems expose the stale content of a block after a crash.
    BATCH_MAGIC.copy(headerBytes);
    return parseBatchHeader(headerBytes, 0, salt) === null;
  }
  if (payloadAt + header.payloadBytes > source.size) return true;
  const batch = parseDamagedBatch(Buffer.from(await source.read(payloadAt, header.payloadBytes)), header.count);
  if (batch.firstDamage === null) return true;
  const { start, end } = batch.firstDamage;
  // An object of zeros has blank sectors too. A correction shows that they are not the cause.
  const digests = new Set(batch.records.map(({ record }) => findBodyDigest(record)));
  const correction = [
    ...batch.corrections,
    ...batch.bodyCorrections.filter((body) => body.digests.some((digest) => digests.has(digest))),
  ].find((candidate) => candidate.offset >= start && candidate.offset < end);
  return correction === undefined
    ? await hasBlankSector(payloadAt + start, payloadAt + end)
    : await hasBlankSector(payloadAt + correction.offset, payloadAt + correction.offset + 1);
}

export function isZeros(bytes: Buffer): boolean {
  return bytes.length === 0 || (bytes[0] === 0 && bytes.compare(bytes, 1, bytes.length, 0, bytes.length - 1) === 0);
}

/** Returns whether the body at `start` matches its checksum, possibly after a correction. */
function checkBody(batch: ParsedBatch, payload: Buffer, start: number): boolean {
  const correction = checkFrame(batch, payload, start, BODY_PREFIX_BYTES);
  if (typeof correction !== 'object') return correction === 'intact';
  const dataAt = start + BODY_PREFIX_BYTES;
  const data = payload.subarray(dataAt, getFrameEnd(payload, start, BODY_PREFIX_BYTES) ?? dataAt);
  if (correction.offset < dataAt) batch.corrections.push(correction);
  // Only the body's record tells its algorithm.
  else
    batch.bodyCorrections.push({
      ...correction,
      digests: [computeBodyDigest('SHA256', data), computeBodyDigest('BLAKE3', data)],
    });
  return true;
}

/** Verifies a record or body, and corrects it in place if possible. */
function checkFrame(
  batch: ParsedBatch,
  payload: Buffer,
  start: number,
  headerBytes: number,
): 'intact' | 'damaged' | Correction {
  const end = getFrameEnd(payload, start, headerBytes);
  if (end !== null && computeSyndrome(payload, start, end) === 0) return 'intact';
  batch.firstDamage ??= { start, end: end ?? start + headerBytes };
  const located = end === null ? null : locateFlippedBit(payload, start, end);
  const correction = findLengthCorrection(payload, start, headerBytes) ?? located;
  if (correction === null) return 'damaged';
  const isInLength = correction.offset >= start + headerBytes - LENGTH_BYTES && correction.offset < start + headerBytes;
  if (isInLength && correction === located) return 'damaged';
  payload[correction.offset] = correction.byte;
  return correction;
}

function getFrameEnd(payload: Buffer, start: number, headerBytes: number): number | null {
  const dataAt = start + headerBytes;
  if (dataAt > payload.length) return null;
  const end = dataAt + payload.readUInt32BE(dataAt - LENGTH_BYTES);
  return end > payload.length ? null : end;
}

/** Zero if the frame is intact. Otherwise it depends only on which bits are flipped. */
function computeSyndrome(payload: Buffer, start: number, end: number): number {
  return (crc32(payload.subarray(start + CRC_BYTES, end)) ^ payload.readUInt32BE(start)) >>> 0;
}

/** Corrects up to one flipped bit in a CRC32 and the data that follows it. Returns whether they match afterward. */
export function correctFrame(frame: Buffer): boolean {
  if (computeSyndrome(frame, 0, frame.length) === 0) return true;
  const correction = locateFlippedBit(frame, 0, frame.length);
  if (correction !== null) frame[correction.offset] = correction.byte;
  return correction !== null;
}

function locateFlippedBit(payload: Buffer, start: number, end: number): Correction | null {
  const syndrome = computeSyndrome(payload, start, end);
  const flip = (offset: number, bit: number): Correction => ({ offset, byte: payload.readUInt8(offset) ^ (1 << bit) });
  if ((syndrome & (syndrome - 1)) === 0) {
    const bit = 31 - Math.clz32(syndrome);
    return flip(start + CRC_BYTES - 1 - (bit >> 3), bit & 7);
  }
  // The syndrome of the last bit is the polynomial, and each earlier bit has passed through one more shift.
  let expected = CRC32_POLYNOMIAL;
  for (let bit = 8 * end - 1; bit >= 8 * (start + CRC_BYTES); bit--) {
    if (expected === syndrome) return flip(bit >> 3, bit & 7);
    expected = ((expected >>> 1) ^ (expected & 1 ? CRC32_POLYNOMIAL : 0)) >>> 0;
  }
  return null;
}

/** Tries every other value of each byte of the length field. Leaves `payload` unchanged. */
function findLengthCorrection(payload: Buffer, start: number, headerBytes: number): Correction | null {
  const dataAt = start + headerBytes;
  if (dataAt > payload.length) return null;
  for (let offset = dataAt - LENGTH_BYTES; offset < dataAt; offset++) {
    const stored = payload.readUInt8(offset);
    let byte = 0;
    for (; byte < 256; byte++) {
      payload[offset] = byte;
      const end = getFrameEnd(payload, start, headerBytes);
      const isPlausible = end !== null && (headerBytes !== BODY_PREFIX_BYTES || end - dataAt <= CHUNK_BYTES);
      if (isPlausible && computeSyndrome(payload, start, end) === 0) break;
    }
    payload[offset] = stored;
    if (byte < 256) return { offset, byte };
  }
  return null;
}

/** Returns null unless the record's fields end exactly at `end`, which confirms its length. */
function decodeRecord(payload: Buffer, start: number, end: number): LogRecord | null {
  try {
    return readLogRecord(payload.readUInt8(start + 4), new BinaryReader(payload, start + RECORD_HEADER_BYTES, end));
  } catch (error) {
    if (error instanceof DecodeError) return null;
    throw error;
  }
}

function isFollowedByBody(record: LogRecord): boolean {
  return (
    record.kind === 'stage' || record.kind === 'move-body' || (record.kind === 'promise' && record.staged !== null)
  );
}

/** Runs a segment header's CRC backwards. The result is not the original salt, but yields the same checksums. */
export function deriveSalt(header: Buffer): Buffer {
  const salt = Buffer.alloc(SALT_BYTES);
  let state = ~header.readUInt32BE(SEGMENT_CRC_DATA_OFFSET - 4);
  for (const byte of Buffer.concat([salt, header.subarray(SEGMENT_CRC_DATA_OFFSET, SEGMENT_HEADER_BYTES)]).reverse()) {
    for (let bit = 0; bit < 8; bit++) state = state < 0 ? ((state ^ CRC32_POLYNOMIAL) << 1) | 1 : state << 1;
    state ^= byte;
  }
  salt.writeInt32LE(~state);
  return salt;
}

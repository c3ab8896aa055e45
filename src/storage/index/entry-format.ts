/**
 * Binary format of index entries. Fields are big-endian, with sizes in bytes:
 *
 *   compact (46)  ballot 13 | record position 6 | record length 2 | body distance 4 | body ID 16 | size 4 | kind 1
 *   full (78)     promised 13 | accepted 13 | version 13 | record position 6 | record length 4 | body position 6 |
 *                 body ID 16 | size 6 | kind 1
 *
 * A Paxos ballot is epoch 4 | hybrid logical clock timestamp 7 | interned node number 2. Log position 0 means "none".
 * The kind byte has two bits for the kind, two for the damage, and four flags. Unless a shard is in the log, the last
 * three bytes of its body distance or position are k, the shard number, and 0 or BODY_IN_FILE. An inline shard needs
 * its position, but its body is small. It therefore has a kind of its own, and k and its number are the high bits of
 * the size. They start at bit 19, or for a body of at least 512 KiB at bit 32, which needs the full format.
 *
 * An entry is compact if its three ballots are equal and its values fit, which is typical unless a write is in flight.
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { equalBallots, ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import { getShardSize, type ShardId } from '../../common/domain/bodies/erasure-code.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import { getU16, getU32, setHex } from '../../common/encoding/bytes.ts';
import { BODY_IN_FILE, packShardId, unpackShardId } from '../log/log-format.ts';
import type { DamageKind } from '../log/log-record.ts';
import type { NodeIdTable } from './node-id-table.ts';

export type RegisterKind = 'none' | 'object' | 'tombstone';

export interface AcceptedEntry {
  readonly accepted: Ballot;
  /** Version of the accepted record. */
  readonly version: Ballot;
  readonly kind: RegisterKind;
  readonly recordAt: number;
  readonly recordBytes: number;
  /** Log position of the body, BODY_IN_FILE if it has its own file, or 0 if no body is stored locally. */
  readonly bodyAt: number;
  readonly bodyId: BodyId | null;
  /** Of the whole body. */
  readonly size: number;
  /** Set for a coded body. The shard number is meaningless while `bodyAt` is 0. */
  readonly shard?: ShardId | undefined;
  readonly hasWork: boolean;
  readonly isHidden: boolean;
  /** The mark of the stored body, unless that is in memory (bodies/damage-marks.ts). */
  readonly damage?: DamageKind | undefined;
}

export interface IndexEntry extends AcceptedEntry {
  readonly promised: Ballot;
}

export const NOTHING_ACCEPTED: AcceptedEntry = {
  accepted: ZERO_BALLOT,
  version: ZERO_BALLOT,
  kind: 'none',
  recordAt: 0,
  recordBytes: 0,
  bodyAt: 0,
  bodyId: null,
  size: 0,
  hasWork: false,
  isHidden: false,
};

/** Size and field offsets of an entry format. */
export interface EntryFormat {
  readonly bytes: number;
  readonly accepted: number;
  readonly recordAt: number;
  readonly shard: number;
  readonly bodyId: number;
  readonly kind: number;
}

const BODY_ID_BYTES = 16;
/** The four bytes of a body ID at this offset are random, and all hard links of a body share them. */
const BODY_TAG_OFFSET = 4;

export const COMPACT_FORMAT: EntryFormat = { bytes: 46, accepted: 0, recordAt: 13, shard: 22, bodyId: 25, kind: 45 };
const COMPACT_RECORD_LENGTH_OFFSET = 19;
/**
 * Offset of the body distance: the record's log position minus the body's log position. The special body positions 0
 * and BODY_IN_FILE are stored unchanged.
 */
const COMPACT_BODY_DISTANCE_OFFSET = 21;
const COMPACT_SIZE_OFFSET = 41;

export const FULL_FORMAT: EntryFormat = { bytes: 78, accepted: 13, recordAt: 39, shard: 52, bodyId: 55, kind: 77 };
const FULL_PROMISED_OFFSET = 0;
const FULL_VERSION_OFFSET = 26;
const FULL_RECORD_LENGTH_OFFSET = 45;
const FULL_BODY_POSITION_OFFSET = 49;
const FULL_SIZE_OFFSET = 71;

const KINDS: readonly RegisterKind[] = ['none', 'object', 'tombstone', 'object'];
const INLINE_SHARD_KIND = 3;
/** The factor of an inline shard's ID in the size field. With the narrow one, the field stays below the wide one. */
const NARROW_SHARD_FACTOR = 2 ** 19;
const WIDE_SHARD_FACTOR = 2 ** 32;
const KIND_MASK = 0x03;
const DAMAGES: readonly (DamageKind | undefined)[] = [undefined, 'corrupt', 'mismatch'];
const DAMAGE_SHIFT = 2;
const DAMAGE_MASK = 0x0c;
/** Flag in the kind byte: the record references a body, possibly an empty one. */
const HAS_BODY_ID = 0x10;
const HAS_WORK = 0x20;
const IS_HIDDEN = 0x40;
const IS_CODED = 0x80;

/** Returns the bytes that a node stores of the entry's body: all of them, or one shard. */
export function getStoredSize({ size, shard }: Pick<AcceptedEntry, 'size' | 'shard'>): number {
  return getShardSize(size, shard?.dataShards);
}

function encodeSize({ size, shard, bodyAt }: IndexEntry): number {
  if (shard === undefined || bodyAt <= BODY_IN_FILE) return size;
  return size + packShardId(shard) * (size < NARROW_SHARD_FACTOR ? NARROW_SHARD_FACTOR : WIDE_SHARD_FACTOR);
}

function getShardFactor(sizeField: number): number {
  return sizeField < WIDE_SHARD_FACTOR ? NARROW_SHARD_FACTOR : WIDE_SHARD_FACTOR;
}

export function selectEntryFormat(entry: IndexEntry): EntryFormat {
  const { promised, accepted, version, recordAt, recordBytes, bodyAt } = entry;
  const bodyDistance = recordAt - bodyAt;
  const isCompact =
    equalBallots(promised, accepted) &&
    equalBallots(version, accepted) &&
    recordBytes < 2 ** 16 &&
    encodeSize(entry) < 2 ** 32 &&
    (bodyAt <= BODY_IN_FILE || (bodyDistance > BODY_IN_FILE && bodyDistance < 2 ** 32));
  return isCompact ? COMPACT_FORMAT : FULL_FORMAT;
}

export function writeEntry(
  format: EntryFormat,
  bytes: Buffer,
  offset: number,
  entry: IndexEntry,
  nodeIds: NodeIdTable,
): void {
  const { recordAt, recordBytes, bodyAt, bodyId } = entry;
  const inlineShard = bodyAt > BODY_IN_FILE ? entry.shard : undefined;
  const shard = inlineShard === undefined ? entry.shard : undefined;
  const size = encodeSize(entry);
  writeBallot(bytes, offset + format.accepted, entry.accepted, nodeIds);
  bytes.writeUIntBE(recordAt, offset + format.recordAt, 6);
  if (bodyId === null) for (let i = 0; i < BODY_ID_BYTES; i++) bytes[offset + format.bodyId + i] = 0;
  else setHex(bytes, offset + format.bodyId, bodyId, BODY_ID_BYTES);
  bytes[offset + format.kind] =
    (inlineShard === undefined ? KINDS.indexOf(entry.kind) : INLINE_SHARD_KIND) |
    (DAMAGES.indexOf(entry.damage) << DAMAGE_SHIFT) |
    (bodyId === null ? 0 : HAS_BODY_ID) |
    (entry.hasWork ? HAS_WORK : 0) |
    (entry.isHidden ? IS_HIDDEN : 0) |
    (shard === undefined ? 0 : IS_CODED);
  if (format === COMPACT_FORMAT) {
    bytes.writeUInt16BE(recordBytes, offset + COMPACT_RECORD_LENGTH_OFFSET);
    bytes.writeUInt32BE(bodyAt <= BODY_IN_FILE ? bodyAt : recordAt - bodyAt, offset + COMPACT_BODY_DISTANCE_OFFSET);
    bytes.writeUInt32BE(size, offset + COMPACT_SIZE_OFFSET);
  } else {
    writeBallot(bytes, offset + FULL_PROMISED_OFFSET, entry.promised, nodeIds);
    writeBallot(bytes, offset + FULL_VERSION_OFFSET, entry.version, nodeIds);
    bytes.writeUInt32BE(recordBytes, offset + FULL_RECORD_LENGTH_OFFSET);
    bytes.writeUIntBE(bodyAt, offset + FULL_BODY_POSITION_OFFSET, 6);
    bytes.writeUIntBE(size, offset + FULL_SIZE_OFFSET, 6);
  }
  if (shard !== undefined) bytes.set([shard.dataShards, shard.index], offset + format.shard);
}

export function readEntry(format: EntryFormat, bytes: Buffer, offset: number, nodeIds: NodeIdTable): IndexEntry {
  const flags = bytes[offset + format.kind] ?? 0;
  const accepted = readEntryAccepted(format, bytes, offset, nodeIds);
  return {
    promised: format === COMPACT_FORMAT ? accepted : readBallot(bytes, offset + FULL_PROMISED_OFFSET, nodeIds),
    accepted,
    version: readEntryVersion(format, bytes, offset, nodeIds) ?? accepted,
    kind: assertDefined(KINDS[flags & KIND_MASK], 'index entry kind'),
    recordAt: readU48(bytes, offset + format.recordAt),
    recordBytes: readRecordBytes(format, bytes, offset),
    bodyAt: readEntryBodyPosition(format, bytes, offset),
    bodyId: readEntryBodyId(format, bytes, offset),
    size: readEntrySize(format, bytes, offset),
    shard: readEntryShard(format, bytes, offset),
    hasWork: (flags & HAS_WORK) !== 0,
    isHidden: (flags & IS_HIDDEN) !== 0,
    damage: DAMAGES[(flags & DAMAGE_MASK) >> DAMAGE_SHIFT],
  };
}

export function readEntryKind(format: EntryFormat, bytes: Buffer, offset: number): RegisterKind {
  return assertDefined(KINDS[(bytes[offset + format.kind] ?? 0) & KIND_MASK], 'index entry kind');
}

export function readEntryAccepted(format: EntryFormat, bytes: Buffer, offset: number, nodeIds: NodeIdTable): Ballot {
  return readBallot(bytes, offset + format.accepted, nodeIds);
}

/** Returns null if the version is the accepted ballot, as in every compact entry. */
export function readEntryVersion(
  format: EntryFormat,
  bytes: Buffer,
  offset: number,
  nodeIds: NodeIdTable,
): Ballot | null {
  return format === COMPACT_FORMAT ? null : readBallot(bytes, offset + FULL_VERSION_OFFSET, nodeIds);
}

export function hasEntryWork(format: EntryFormat, bytes: Buffer, offset: number): boolean {
  return ((bytes[offset + format.kind] ?? 0) & HAS_WORK) !== 0;
}

export function isEntryHidden(format: EntryFormat, bytes: Buffer, offset: number): boolean {
  return ((bytes[offset + format.kind] ?? 0) & IS_HIDDEN) !== 0;
}

export function readEntryBodyId(format: EntryFormat, bytes: Buffer, offset: number): BodyId | null {
  if (((bytes[offset + format.kind] ?? 0) & HAS_BODY_ID) === 0) return null;
  return bytes.toString('hex', offset + format.bodyId, offset + format.bodyId + BODY_ID_BYTES) as BodyId;
}

function isEntryCoded(format: EntryFormat, bytes: Buffer, offset: number): boolean {
  return ((bytes[offset + format.kind] ?? 0) & IS_CODED) !== 0;
}

function hasInlineShard(format: EntryFormat, bytes: Buffer, offset: number): boolean {
  return ((bytes[offset + format.kind] ?? 0) & KIND_MASK) === INLINE_SHARD_KIND;
}

export function readEntryShard(format: EntryFormat, bytes: Buffer, offset: number): ShardId | undefined {
  if (hasInlineShard(format, bytes, offset)) {
    const field = readSizeField(format, bytes, offset);
    return unpackShardId(Math.floor(field / getShardFactor(field)));
  }
  if (!isEntryCoded(format, bytes, offset)) return undefined;
  return { dataShards: bytes.readUInt8(offset + format.shard), index: bytes.readUInt8(offset + format.shard + 1) };
}

export function readEntryBodyPosition(format: EntryFormat, bytes: Buffer, offset: number): number {
  if (isEntryCoded(format, bytes, offset)) return bytes.readUInt8(offset + format.shard + 2);
  if (format === FULL_FORMAT) return readU48(bytes, offset + FULL_BODY_POSITION_OFFSET);
  const bodyDistance = getU32(bytes, offset + COMPACT_BODY_DISTANCE_OFFSET);
  return bodyDistance <= BODY_IN_FILE ? bodyDistance : readU48(bytes, offset + COMPACT_FORMAT.recordAt) - bodyDistance;
}

export function readEntrySize(format: EntryFormat, bytes: Buffer, offset: number): number {
  const field = readSizeField(format, bytes, offset);
  return hasInlineShard(format, bytes, offset) ? field % getShardFactor(field) : field;
}

function readSizeField(format: EntryFormat, bytes: Buffer, offset: number): number {
  return format === COMPACT_FORMAT
    ? getU32(bytes, offset + COMPACT_SIZE_OFFSET)
    : readU48(bytes, offset + FULL_SIZE_OFFSET);
}

export function readRecordBytes(format: EntryFormat, bytes: Buffer, offset: number): number {
  return format === COMPACT_FORMAT
    ? getU16(bytes, offset + COMPACT_RECORD_LENGTH_OFFSET)
    : getU32(bytes, offset + FULL_RECORD_LENGTH_OFFSET);
}

/** Returns a 32-bit number that all hard links of a body share, and almost no other body. */
export function getBodyTag(bodyId: BodyId): number {
  return parseInt(bodyId.slice(2 * BODY_TAG_OFFSET, 2 * BODY_TAG_OFFSET + 8), 16) | 0;
}

export function readEntryBodyTag(format: EntryFormat, bytes: Buffer, offset: number): number {
  return getU32(bytes, offset + format.bodyId + BODY_TAG_OFFSET) | 0;
}

export function readU48(bytes: Buffer, offset: number): number {
  return getU16(bytes, offset) * 2 ** 32 + getU32(bytes, offset + 2);
}

function readBallotHlc(bytes: Buffer, offset: number): number {
  return (getU32(bytes, offset + 4) >>> 8) * 2 ** 32 + getU32(bytes, offset + 7);
}

function readBallot(bytes: Buffer, offset: number, nodeIds: NodeIdTable): Ballot {
  const epoch = getU32(bytes, offset);
  const hlc = readBallotHlc(bytes, offset);
  const nodeNumber = getU16(bytes, offset + 11);
  if (epoch === 0 && hlc === 0 && nodeNumber === 0) return ZERO_BALLOT;
  return { epoch, hlc, nodeId: nodeIds.resolve(nodeNumber) };
}

function writeBallot(bytes: Buffer, offset: number, ballot: Ballot, nodeIds: NodeIdTable): void {
  bytes.writeUInt32BE(ballot.epoch, offset);
  bytes.writeUIntBE(Math.floor(ballot.hlc / 2 ** 32), offset + 4, 3);
  bytes.writeUInt32BE(ballot.hlc >>> 0, offset + 7);
  bytes.writeUInt16BE(nodeIds.intern(ballot.nodeId), offset + 11);
}

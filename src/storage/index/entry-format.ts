/**
 * An entry of the key index, as it lies in memory and in checkpoints. It has one of two forms, big-endian:
 *
 *   compact, 64  key 18 | ballot 13 | record position 6, bytes 2 | way back to the body 4 | body id 16 | size 4 |
 *                kind 1
 *   full, 96     key 18 | promised 13 | accepted 13 | version 13 | record position 6, bytes 4 | body position 6 |
 *                body id 16 | size 6 | kind 1
 *
 * The key is without its bucket. A ballot is epoch 4, hlc 7, node number 2. Position 0 of the log is a batch header, so
 * 0 stands for "none". An entry is compact when its three ballots are equal and its numbers fit: nearly always, between
 * two writes.
 */
import { must } from '../../common/domain/assert.ts';
import { equalBallots, ZERO_BALLOT, type Ballot } from '../../common/domain/ballot.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import { setHex } from '../../common/encoding/bytes.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import type { NodeIdTable } from './node-id-table.ts';

export type RegisterKind = 'none' | 'object' | 'tombstone';

export interface AcceptedEntry {
  readonly accepted: Ballot;
  /** Of the accepted record. */
  readonly version: Ballot;
  readonly kind: RegisterKind;
  readonly recordAt: number;
  readonly recordBytes: number;
  /** 0: no body, or none here. BODY_IN_FILE: in a file of its own. */
  readonly bodyAt: number;
  readonly bodyId: BodyId | null;
  readonly size: number;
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
};

/** The entries of one bucket: compact ones by key, and from byte `fullAt` on full ones by key. */
export interface BucketEntries {
  readonly bytes: Buffer;
  readonly fullAt: number;
}

/** Where the fields are. */
export interface EntryForm {
  readonly bytes: number;
  readonly accepted: number;
  readonly recordAt: number;
  readonly bodyId: number;
  readonly kind: number;
}

/** Bytes of a key behind its bucket. */
export const KEY_REST_BYTES = 18;
const BODY_ID_BYTES = 16;

export const COMPACT: EntryForm = { bytes: 64, accepted: 18, recordAt: 31, bodyId: 43, kind: 63 };
const COMPACT_RECORD_BYTES = 37;
/** Bytes from the body to the record, which usually comes soon behind it; 0 and BODY_IN_FILE as in `bodyAt`. */
const COMPACT_BODY = 39;
const COMPACT_SIZE = 59;

export const FULL: EntryForm = { bytes: 96, accepted: 31, recordAt: 57, bodyId: 73, kind: 95 };
const FULL_PROMISED = 18;
const FULL_VERSION = 44;
const FULL_RECORD_BYTES = 63;
const FULL_BODY_AT = 67;
const FULL_SIZE = 89;

const KINDS: readonly RegisterKind[] = ['none', 'object', 'tombstone'];
/** Flag in the kind byte: the record names a body (even of 0 bytes). */
const HAS_BODY_ID = 0x10;

export function formOf(entry: IndexEntry): EntryForm {
  const { promised, accepted, version, recordAt, recordBytes, bodyAt, size } = entry;
  const wayBack = recordAt - bodyAt;
  const isCompact =
    equalBallots(promised, accepted) &&
    equalBallots(version, accepted) &&
    recordBytes < 2 ** 16 &&
    size < 2 ** 32 &&
    (bodyAt <= BODY_IN_FILE || (wayBack > BODY_IN_FILE && wayBack < 2 ** 32));
  return isCompact ? COMPACT : FULL;
}

/** Writes all but the key. */
export function writeEntry(form: EntryForm, bytes: Buffer, at: number, entry: IndexEntry, nodeIds: NodeIdTable): void {
  const { recordAt, recordBytes, bodyAt, bodyId, size } = entry;
  writeBallot(bytes, at + form.accepted, entry.accepted, nodeIds);
  bytes.writeUIntBE(recordAt, at + form.recordAt, 6);
  if (bodyId === null) for (let i = 0; i < BODY_ID_BYTES; i++) bytes[at + form.bodyId + i] = 0;
  else setHex(bytes, at + form.bodyId, bodyId, BODY_ID_BYTES);
  bytes[at + form.kind] = KINDS.indexOf(entry.kind) | (bodyId === null ? 0 : HAS_BODY_ID);
  if (form === COMPACT) {
    bytes.writeUInt16BE(recordBytes, at + COMPACT_RECORD_BYTES);
    bytes.writeUInt32BE(bodyAt <= BODY_IN_FILE ? bodyAt : recordAt - bodyAt, at + COMPACT_BODY);
    bytes.writeUInt32BE(size, at + COMPACT_SIZE);
  } else {
    writeBallot(bytes, at + FULL_PROMISED, entry.promised, nodeIds);
    writeBallot(bytes, at + FULL_VERSION, entry.version, nodeIds);
    bytes.writeUInt32BE(recordBytes, at + FULL_RECORD_BYTES);
    bytes.writeUIntBE(bodyAt, at + FULL_BODY_AT, 6);
    bytes.writeUIntBE(size, at + FULL_SIZE, 6);
  }
}

export function readEntry(form: EntryForm, bytes: Buffer, at: number, nodeIds: NodeIdTable): IndexEntry {
  const flags = bytes[at + form.kind] ?? 0;
  const accepted = readBallot(bytes, at + form.accepted, nodeIds);
  return {
    promised: form === COMPACT ? accepted : readBallot(bytes, at + FULL_PROMISED, nodeIds),
    accepted,
    version: form === COMPACT ? accepted : readBallot(bytes, at + FULL_VERSION, nodeIds),
    kind: must(KINDS[flags & 0x0f], 'kind of an index entry'),
    recordAt: readU48(bytes, at + form.recordAt),
    recordBytes: recordBytesOf(form, bytes, at),
    bodyAt: bodyAtOf(form, bytes, at),
    bodyId: (flags & HAS_BODY_ID) === 0 ? null : bodyIdOf(form, bytes, at),
    size: sizeOf(form, bytes, at),
  };
}

export function kindOf(form: EntryForm, bytes: Buffer, at: number): RegisterKind {
  return must(KINDS[(bytes[at + form.kind] ?? 0) & 0x0f], 'kind of an index entry');
}

export function bodyIdOf(form: EntryForm, bytes: Buffer, at: number): BodyId {
  return bytes.toString('hex', at + form.bodyId, at + form.bodyId + BODY_ID_BYTES) as BodyId;
}

export function bodyAtOf(form: EntryForm, bytes: Buffer, at: number): number {
  if (form === FULL) return readU48(bytes, at + FULL_BODY_AT);
  const wayBack = bytes.readUInt32BE(at + COMPACT_BODY);
  return wayBack <= BODY_IN_FILE ? wayBack : readU48(bytes, at + COMPACT.recordAt) - wayBack;
}

export function sizeOf(form: EntryForm, bytes: Buffer, at: number): number {
  return form === COMPACT ? bytes.readUInt32BE(at + COMPACT_SIZE) : readU48(bytes, at + FULL_SIZE);
}

function recordBytesOf(form: EntryForm, bytes: Buffer, at: number): number {
  return form === COMPACT ? bytes.readUInt16BE(at + COMPACT_RECORD_BYTES) : bytes.readUInt32BE(at + FULL_RECORD_BYTES);
}

/**
 * Where the log has the accepted records of the entries, and their bodies (0: none here); `entryAt`: the entry's place.
 */
export function visitPlaces(
  { bytes, fullAt }: BucketEntries,
  visit: (recordAt: number, recordBytes: number, bodyAt: number, bodyBytes: number, entryAt: number) => void,
): void {
  for (let at = 0; at < bytes.length;) {
    const form = at < fullAt ? COMPACT : FULL;
    const recordAt = readU48(bytes, at + form.recordAt);
    if (recordAt !== 0)
      visit(recordAt, recordBytesOf(form, bytes, at), bodyAtOf(form, bytes, at), sizeOf(form, bytes, at), at);
    at += form.bytes;
  }
}

/** Key and body id of the entry at `at` in the entries of a bucket. */
export function namesOf(
  bucket: number,
  { bytes, fullAt }: BucketEntries,
  at: number,
): { readonly key: ObjectKey; readonly bodyId: BodyId } {
  return { key: keyOf(bucket, bytes, at), bodyId: bodyIdOf(at < fullAt ? COMPACT : FULL, bytes, at) };
}

export function keyOf(bucket: number, bytes: Buffer, at: number): ObjectKey {
  return (bucket.toString(16).padStart(4, '0') + bytes.toString('hex', at, at + KEY_REST_BYTES)) as ObjectKey;
}

function readU48(bytes: Buffer, at: number): number {
  return bytes.readUInt16BE(at) * 2 ** 32 + bytes.readUInt32BE(at + 2);
}

function readBallot(bytes: Buffer, at: number, nodeIds: NodeIdTable): Ballot {
  const epoch = bytes.readUInt32BE(at);
  const hlc = bytes.readUIntBE(at + 4, 3) * 2 ** 32 + bytes.readUInt32BE(at + 7);
  const number = bytes.readUInt16BE(at + 11);
  if (epoch === 0 && hlc === 0 && number === 0) return ZERO_BALLOT;
  return { epoch, hlc, nodeId: nodeIds.idOf(number) };
}

function writeBallot(bytes: Buffer, at: number, ballot: Ballot, nodeIds: NodeIdTable): void {
  bytes.writeUInt32BE(ballot.epoch, at);
  bytes.writeUIntBE(Math.floor(ballot.hlc / 2 ** 32), at + 4, 3);
  bytes.writeUInt32BE(ballot.hlc >>> 0, at + 7);
  bytes.writeUInt16BE(nodeIds.numberOf(ballot.nodeId), at + 11);
}

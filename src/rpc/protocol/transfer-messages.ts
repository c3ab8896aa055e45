/**
 * Peer RPC messages that transfer data between replicas: object bodies, pages of keys, records, and acknowledgments
 * (`receipts`). A frame has a small header section (`head`) and a larger body, which carries long lists.
 */
import { ERRORS, type ErrorCode } from '../../common/domain/error-catalog.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import { MAX_FRAME_BODY_BYTES, MAX_FRAME_HEAD_BYTES } from '../../common/domain/limits.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import {
  KEY_BYTES,
  NO_BODY,
  readAccepted,
  readBodyPresence,
  readKey,
  readName,
  readPosition,
  readEnum,
  writeAccepted,
  writeBodyPresence,
  writeKey,
  writePosition,
  writeEnum,
} from './message-fields.ts';
import { reply, request } from './message-entry.ts';
import type { StaleEpochReply } from './register-messages.ts';
import type { Ballot } from '../../common/domain/ballot.ts';
import type { Epoch } from '../../common/domain/ids.ts';
import type { Position } from '../../common/domain/ring-position.ts';
import type { ObjectRecord } from '../../common/domain/stored-object.ts';

/** Summary of one key's Paxos state, sufficient to determine which replica has the newest record. */
export interface PageEntry {
  readonly key: ObjectKey;
  readonly promised: Ballot;
  /** `ZERO_BALLOT` if no value has been accepted. */
  readonly accepted: Ballot;
  /** Body size in bytes; 0 for tombstones. */
  readonly size: number;
}

/** Requests bytes [offset, offset + length) of a body. `length` must fit in one frame body. */
export interface BodyFetchRequest {
  readonly kind: 'body-fetch';
  readonly bodyId: BodyId;
  readonly name: string;
  readonly offset: number;
  readonly length: number;
}

export interface BodyFetchReply {
  readonly kind: 'body-fetch-reply';
  readonly isHeld: boolean;
  /** Size of the entire body. */
  readonly size: number;
  readonly body: Buffer | null;
}

/** Requests the Paxos state of the keys in the token range (from, to], in key order. */
export interface PageRequest {
  readonly kind: 'page';
  readonly epoch: Epoch;
  readonly from: Position;
  readonly to: Position;
  /** Exclusive start key. Null starts at the beginning of the token range. */
  readonly after: ObjectKey | null;
  readonly limit: number;
}

export interface PageReply {
  readonly kind: 'page-reply';
  readonly epoch: Epoch;
  readonly entries: readonly PageEntry[];
  readonly isLast: boolean;
  /** The highest ballot of any purged tombstone in the token range. */
  readonly watermark: Ballot;
}

/**
 * Requests full records by key, for streaming to a new replica. The reply contains as many as fit in one frame, in
 * request order.
 */
export interface RecordsRequest {
  readonly kind: 'records';
  readonly epoch: Epoch;
  readonly keys: readonly ObjectKey[];
}

export interface TransferredRecord {
  readonly key: ObjectKey;
  readonly name: string;
  readonly ballot: Ballot;
  readonly record: ObjectRecord;
  /**
   * Location of the inline body within the frame body. The length is 0 for tombstones and for empty or large bodies.
   */
  readonly bodyOffset: number;
  readonly bodyLength: number;
}

export interface RecordsReply {
  readonly kind: 'records-reply';
  readonly epoch: Epoch;
  readonly records: readonly TransferredRecord[];
  /** Number of leading request keys that this reply covers, including keys without a record. */
  readonly coveredKeys: number;
  readonly body: Buffer | null;
}

/**
 * Sent by a node before it deletes records that it no longer replicates. Verifies that the receiver holds these
 * records, or newer ones, with their bodies (R15).
 */
export interface ReceiptsRequest {
  readonly kind: 'receipts';
  readonly epoch: Epoch;
  readonly entries: readonly { readonly key: ObjectKey; readonly accepted: Ballot }[];
}

export interface ReceiptsReply {
  readonly kind: 'receipts-reply';
  readonly epoch: Epoch;
  /**
   * One state per entry, in order. `held`: the receiver stores the record or a newer one. `purged`: the key was deleted
   * after the record was written, and its tombstone has been garbage collected.
   */
  readonly states: readonly ('missing' | 'held' | 'purged')[];
}

/** Requests a replica's stored state for an object key, for diagnostics. */
export interface InspectRequest {
  readonly kind: 'inspect';
  readonly name: string;
}

export interface InspectReply {
  readonly kind: 'inspect-reply';
  readonly epoch: Epoch;
  readonly promised: Ballot;
  readonly accepted: { readonly ballot: Ballot; readonly record: ObjectRecord } | null;
  /** SHA-256 computed from the bytes on disk. Null if there is no body. */
  readonly sha256: string | null;
  readonly isDurable: boolean;
}

/** Error reply to any request. */
export interface FaultReply {
  readonly kind: 'fault';
  readonly code: ErrorCode;
  readonly detail: string;
}

const HEAD_ONLY = { headBytesMax: MAX_FRAME_HEAD_BYTES, bodyBytesMax: 0 } as const;
const WITH_BODY = { headBytesMax: MAX_FRAME_HEAD_BYTES, bodyBytesMax: MAX_FRAME_BODY_BYTES } as const;

const BALLOT_BYTES = 32;
const PAGE_ENTRY_BYTES = KEY_BYTES + 2 * BALLOT_BYTES + 8;
const RECEIPT_ENTRY_BYTES = KEY_BYTES + BALLOT_BYTES;
/** Maximum entries per `page-reply`, `records` and `receipts` message, chosen to fit in a frame body. */
export const MAX_PAGE_ENTRIES = 8192;
export const MAX_RECORD_KEYS = 8192;
export const MAX_RECEIPTS = 16_384;
const RECEIPT_STATES: readonly ReceiptsReply['states'][number][] = ['missing', 'held', 'purged'];
const MAX_DETAIL_BYTES = 4096;

/** Maximum total size of the records in the head of a `records-reply`. */
export const MAX_RECORDS_HEAD_BYTES = MAX_FRAME_HEAD_BYTES - 64;

/** Returns the encoded size of a record in a `records-reply`, which the sender uses to fill a frame. */
export function measureTransferredRecord(item: TransferredRecord): number {
  const writer = new BinaryWriter(512);
  writeTransferredRecord(writer, item);
  return writer.length;
}

function encodeList<T>(
  items: readonly T[],
  itemBytes: number,
  writeItem: (writer: BinaryWriter, item: T) => void,
): Uint8Array {
  const writer = new BinaryWriter(4 + items.length * itemBytes);
  writer.list(items, writeItem);
  return writer.finish();
}

function writePageEntry(writer: BinaryWriter, entry: PageEntry): void {
  writeKey(writer, entry.key);
  writer.ballot(entry.promised);
  writer.ballot(entry.accepted);
  writer.u64(entry.size);
}

function readPageEntry(reader: BinaryReader): PageEntry {
  return { key: readKey(reader), promised: reader.ballot(), accepted: reader.ballot(), size: reader.u64() };
}

function writeTransferredRecord(writer: BinaryWriter, item: TransferredRecord): void {
  writeKey(writer, item.key);
  writer.text(item.name);
  writeAccepted(writer, item);
  writer.u32(item.bodyOffset);
  writer.u32(item.bodyLength);
}

function readTransferredRecord(reader: BinaryReader): TransferredRecord {
  const key = readKey(reader);
  const name = readName(reader);
  const { ballot, record } = readAccepted(reader);
  return { key, name, ballot, record, bodyOffset: reader.u32(), bodyLength: reader.u32() };
}

function readReceiptEntry(reader: BinaryReader): ReceiptsRequest['entries'][number] {
  return { key: readKey(reader), accepted: reader.ballot() };
}

export const TRANSFER_MESSAGES = {
  'body-fetch': request<BodyFetchRequest, BodyFetchReply>({
    channel: 'body',
    minVersion: 3,
    replies: { 'body-fetch-reply': true },
    ...HEAD_ONLY,
    type: 0x50,
    write: (w, m) => {
      w.hex(m.bodyId, 16);
      w.text(m.name);
      w.u64(m.offset);
      w.u32(m.length);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'body-fetch',
      bodyId: r.hex(16) as BodyId,
      name: readName(r),
      offset: r.u64(),
      length: r.u32(),
    }),
  }),
  'body-fetch-reply': reply<BodyFetchReply>({
    minVersion: 3,
    ...WITH_BODY,
    freesBody: true,
    type: 0x51,
    write: (w, m) => {
      w.bool(m.isHeld);
      w.u64(m.size);
      return writeBodyPresence(w, m.body);
    },
    read: (r, body) => ({ kind: 'body-fetch-reply', isHeld: r.bool(), size: r.u64(), body: readBodyPresence(r, body) }),
  }),
  page: request<PageRequest, PageReply | StaleEpochReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'page-reply': true, 'stale-epoch': true },
    ...HEAD_ONLY,
    type: 0x52,
    write: (w, m) => {
      w.u64(m.epoch);
      writePosition(w, m.from);
      writePosition(w, m.to);
      w.optional(m.after, writeKey);
      w.u32(m.limit);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'page',
      epoch: r.u64(),
      from: readPosition(r),
      to: readPosition(r),
      after: r.optional(readKey),
      limit: r.u32(),
    }),
  }),
  'page-reply': reply<PageReply>({
    minVersion: 3,
    ...WITH_BODY,
    type: 0x53,
    write: (w, m) => {
      w.u64(m.epoch);
      w.bool(m.isLast);
      w.ballot(m.watermark);
      return encodeList(m.entries, PAGE_ENTRY_BYTES, writePageEntry);
    },
    read: (r, body) => {
      const epoch = r.u64();
      const isLast = r.bool();
      const watermark = r.ballot();
      return {
        kind: 'page-reply',
        epoch,
        entries: new BinaryReader(body).list(MAX_PAGE_ENTRIES, PAGE_ENTRY_BYTES, readPageEntry),
        isLast,
        watermark,
      };
    },
  }),
  records: request<RecordsRequest, RecordsReply | StaleEpochReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'records-reply': true, 'stale-epoch': true },
    ...WITH_BODY,
    type: 0x54,
    write: (w, m) => {
      w.u64(m.epoch);
      return encodeList(m.keys, KEY_BYTES, writeKey);
    },
    read: (r, body) => ({
      kind: 'records',
      epoch: r.u64(),
      keys: new BinaryReader(body).list(MAX_RECORD_KEYS, KEY_BYTES, readKey),
    }),
  }),
  'records-reply': reply<RecordsReply>({
    minVersion: 3,
    ...WITH_BODY,
    type: 0x55,
    write: (w, m) => {
      w.u64(m.epoch);
      w.u32(m.coveredKeys);
      w.list(m.records, writeTransferredRecord);
      return writeBodyPresence(w, m.body);
    },
    read: (r, frameBody) => {
      const epoch = r.u64();
      const coveredKeys = r.u32();
      const records = r.list(MAX_RECORD_KEYS, KEY_BYTES + 100, readTransferredRecord);
      const body = readBodyPresence(r, frameBody);
      for (const { bodyOffset, bodyLength } of records) {
        if (bodyOffset + bodyLength > frameBody.length) throw new DecodeError('record body extends beyond the frame');
      }
      return { kind: 'records-reply', epoch, records, coveredKeys, body };
    },
  }),
  receipts: request<ReceiptsRequest, ReceiptsReply | StaleEpochReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'receipts-reply': true, 'stale-epoch': true },
    ...WITH_BODY,
    type: 0x56,
    write: (w, m) => {
      w.u64(m.epoch);
      return encodeList(m.entries, RECEIPT_ENTRY_BYTES, (v, entry) => {
        writeKey(v, entry.key);
        v.ballot(entry.accepted);
      });
    },
    read: (r, body) => ({
      kind: 'receipts',
      epoch: r.u64(),
      entries: new BinaryReader(body).list(MAX_RECEIPTS, RECEIPT_ENTRY_BYTES, readReceiptEntry),
    }),
  }),
  'receipts-reply': reply<ReceiptsReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x57,
    write: (w, m) => {
      w.u64(m.epoch);
      w.list(m.states, (v, state) => {
        writeEnum(v, RECEIPT_STATES, state);
      });
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'receipts-reply',
      epoch: r.u64(),
      states: r.list(MAX_RECEIPTS, 1, (v) => readEnum(v, RECEIPT_STATES)),
    }),
  }),
  inspect: request<InspectRequest, InspectReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'inspect-reply': true },
    ...HEAD_ONLY,
    type: 0x58,
    write: (w, m) => {
      w.text(m.name);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'inspect', name: readName(r) }),
  }),
  'inspect-reply': reply<InspectReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x59,
    write: (w, m) => {
      w.u64(m.epoch);
      w.ballot(m.promised);
      w.optional(m.accepted, writeAccepted);
      w.optional(m.sha256, (v, sha256) => {
        v.hex(sha256, 32);
      });
      w.bool(m.isDurable);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'inspect-reply',
      epoch: r.u64(),
      promised: r.ballot(),
      accepted: r.optional(readAccepted),
      sha256: r.optional((v) => v.hex(32)),
      isDurable: r.bool(),
    }),
  }),
  fault: reply<FaultReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x5f,
    write: (w, m) => {
      w.text(m.code);
      w.text(m.detail.slice(0, MAX_DETAIL_BYTES / 4));
      return NO_BODY;
    },
    read: (r) => ({ kind: 'fault', code: readErrorCode(r), detail: r.text(MAX_DETAIL_BYTES) }),
  }),
};

/** Reads an error code. Unknown codes from newer versions map to `DHT_ERR_INTERNAL`. */
export function readErrorCode(reader: BinaryReader): ErrorCode {
  const code = reader.text(64);
  return Object.hasOwn(ERRORS, code) ? (code as ErrorCode) : 'DHT_ERR_INTERNAL';
}

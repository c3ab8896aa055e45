/**
 * Peer RPC messages for object listing. A full page of long keys may not fit in one frame, so a reply can be shorter
 * than requested. `name` is an object key, and `accepted` is the Paxos ballot at which a replica accepted its record.
 */
import { MAX_FRAME_BODY_BYTES, MAX_FRAME_HEAD_BYTES, MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { NO_BODY, readName, readEnum, writeEnum } from './message-fields.ts';
import { reply, request } from './message-entry.ts';
import type { StaleEpochReply } from './register-messages.ts';
import type { ObjectRecord } from '../../common/domain/stored-object.ts';
import { readRecord, writeRecord } from '../../common/encoding/record-encoding.ts';
import type { Ballot } from '../../common/domain/ballot.ts';
import type { Epoch } from '../../common/domain/ids.ts';

/** Lists the object keys that the receiver replicates in this epoch, including tombstones, in UTF-8 byte order. */
export interface ListRequest {
  readonly kind: 'list';
  readonly epoch: Epoch;
  readonly prefix: string;
  /** Start position. Null starts at the prefix. */
  readonly from: { readonly name: string; readonly isInclusive: boolean } | null;
  readonly limit: number;
  /**
   * Returns at most `namesMax` keys per common prefix, as defined by the delimiter, and skips the rest of that common
   * prefix. Null returns every key.
   */
  readonly grouping: { readonly delimiter: string; readonly namesMax: number } | null;
}

export interface ListedEntry {
  readonly name: string;
  readonly accepted: Ballot;
  /** The ballot of the write that created this version of the object. */
  readonly version: Ballot;
  readonly recordKind: 'object' | 'tombstone';
  readonly size: number;
}

export interface ListReply {
  readonly kind: 'list-reply';
  readonly epoch: Epoch;
  /** May be fewer than `limit` if the frame body is full. */
  readonly entries: readonly ListedEntry[];
  /** Whether the replica has no further keys with this prefix. */
  readonly isLast: boolean;
}

/** Requests the records that were accepted for these object keys at these ballots. */
export interface DescribeRequest {
  readonly kind: 'describe';
  /** At most `MAX_DESCRIBE_ENTRIES`. */
  readonly entries: readonly Pick<ListedEntry, 'name' | 'accepted'>[];
}

export interface DescribeReply {
  readonly kind: 'describe-reply';
  /** Records for as many leading entries as fit in the frame. Null if the record was replaced or is missing. */
  readonly records: readonly (ObjectRecord | null)[];
}

const RECORD_KINDS: readonly ListedEntry['recordKind'][] = ['object', 'tombstone'];
const BALLOT_BYTES = 32;
/** Size of an entry without its key: length prefix, two ballots, record kind and object size. */
const MIN_ENTRY_BYTES = 2 + 2 * BALLOT_BYTES + 1 + 8;
const COUNT_BYTES = 4;
/** Maximum total size of the entries in a `list-reply`. */
export const MAX_LIST_REPLY_BYTES = MAX_FRAME_BODY_BYTES - COUNT_BYTES;
const MAX_ENTRIES = Math.floor(MAX_LIST_REPLY_BYTES / MIN_ENTRY_BYTES);

/** Maximum entries per `describe` request, assuming maximum-length keys. */
export const MAX_DESCRIBE_ENTRIES = Math.floor(MAX_LIST_REPLY_BYTES / (2 + MAX_NAME_BYTES + BALLOT_BYTES));
/** Maximum total size of the records in a `describe-reply`. */
export const MAX_DESCRIBE_REPLY_BYTES = MAX_FRAME_BODY_BYTES - COUNT_BYTES;

/** Returns the encoded size of an entry in a `list-reply`. */
export function measureListedEntry({ name }: Pick<ListedEntry, 'name'>): number {
  return MIN_ENTRY_BYTES + Buffer.byteLength(name);
}

/** Returns the encoded size of a record in a `describe-reply`. */
export function measureDescribedRecord(record: ObjectRecord | null): number {
  if (record === null) return 1;
  const writer = new BinaryWriter(256);
  writeRecord(writer, record);
  return 1 + writer.length;
}

function writeEntry(writer: BinaryWriter, entry: ListedEntry): void {
  writer.text(entry.name);
  writer.ballot(entry.accepted);
  writer.ballot(entry.version);
  writeEnum(writer, RECORD_KINDS, entry.recordKind);
  writer.u64(entry.size);
}

function readEntry(reader: BinaryReader): ListedEntry {
  return {
    name: readName(reader),
    accepted: reader.ballot(),
    version: reader.ballot(),
    recordKind: readEnum(reader, RECORD_KINDS),
    size: reader.u64(),
  };
}

export const LIST_MESSAGES = {
  list: request<ListRequest, ListReply | StaleEpochReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'list-reply': true, 'stale-epoch': true },
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: 0,
    type: 0x66,
    write: (w, m) => {
      w.u64(m.epoch);
      w.text(m.prefix);
      w.optional(m.from, (v, from) => {
        v.text(from.name);
        v.bool(from.isInclusive);
      });
      w.u32(m.limit);
      w.optional(m.grouping, (v, grouping) => {
        v.text(grouping.delimiter);
        v.u32(grouping.namesMax);
      });
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'list',
      epoch: r.u64(),
      prefix: readName(r),
      from: r.optional((v) => ({ name: readName(v), isInclusive: v.bool() })),
      limit: r.u32(),
      grouping: r.optional((v) => ({ delimiter: v.text(MAX_NAME_BYTES), namesMax: v.u32() })),
    }),
  }),
  'list-reply': reply<ListReply>({
    minVersion: 3,
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: MAX_FRAME_BODY_BYTES,
    type: 0x67,
    write: (w, m) => {
      w.u64(m.epoch);
      w.bool(m.isLast);
      const body = new BinaryWriter(
        COUNT_BYTES + m.entries.reduce((bytes, entry) => bytes + measureListedEntry(entry), 0),
      );
      body.list(m.entries, writeEntry);
      return body.finish();
    },
    read: (r, body) => {
      const epoch = r.u64();
      const isLast = r.bool();
      return {
        kind: 'list-reply',
        epoch,
        entries: new BinaryReader(body).list(MAX_ENTRIES, MIN_ENTRY_BYTES, readEntry),
        isLast,
      };
    },
  }),
  describe: request<DescribeRequest, DescribeReply>({
    channel: 'data',
    minVersion: 4,
    replies: { 'describe-reply': true },
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: MAX_FRAME_BODY_BYTES,
    type: 0x68,
    write: (_w, m) => {
      const body = new BinaryWriter(64 * m.entries.length + COUNT_BYTES);
      body.list(m.entries, (w, { name, accepted }) => {
        w.text(name);
        w.ballot(accepted);
      });
      return body.finish();
    },
    read: (_r, body) => ({
      kind: 'describe',
      entries: new BinaryReader(body).list(MAX_DESCRIBE_ENTRIES, 2 + BALLOT_BYTES, (r) => ({
        name: readName(r),
        accepted: r.ballot(),
      })),
    }),
  }),
  'describe-reply': reply<DescribeReply>({
    minVersion: 4,
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: MAX_FRAME_BODY_BYTES,
    type: 0x69,
    write: (_w, m) => {
      const body = new BinaryWriter(256 * m.records.length + COUNT_BYTES);
      body.list(m.records, (w, record) => {
        w.optional(record, writeRecord);
      });
      return body.finish();
    },
    read: (_r, body) => ({
      kind: 'describe-reply',
      records: new BinaryReader(body).list(MAX_DESCRIBE_ENTRIES, 1, (r) => r.optional(readRecord)),
    }),
  }),
};

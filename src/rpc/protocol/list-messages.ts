/**
 * Messages of the listing. Entries travel in the frame's body; whoever answers fills it by `listedEntryBytes` and says
 * with `isLast` whether more follow, because a thousand names at their longest don't fit one frame.
 */
import { FRAME_BODY_BYTES_MAX, FRAME_HEAD_BYTES_MAX, NAME_BYTES_MAX } from '../../common/domain/limits.ts';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { NO_BODY, readName, readWord, writeWord } from './message-fields.ts';
import { reply, request } from './message-entry.ts';
import type { StaleEpochReply } from './register-messages.ts';
import type { ObjectRecord } from '../../common/domain/stored-object.ts';
import { readRecord, writeRecord } from '../../common/encoding/record-encoding.ts';
import type { Ballot } from '../../common/domain/ballot.ts';
import type { Epoch } from '../../common/domain/ids.ts';

/** Registers by name in UTF-8 byte order, of what this node holds as a replica in this epoch. */
export interface ListRequest {
  readonly kind: 'list';
  readonly epoch: Epoch;
  readonly prefix: string;
  /** Where to begin; null: at the prefix. */
  readonly from: { readonly name: string; readonly isInclusive: boolean } | null;
  readonly limit: number;
  /**
   * Of names that are the same up to the first delimiter behind the prefix, only `namesMax` are wanted: the listing
   * goes on behind them all. Null: every name.
   */
  readonly grouping: { readonly delimiter: string; readonly namesMax: number } | null;
}

export interface ListedEntry {
  readonly name: string;
  readonly accepted: Ballot;
  readonly version: Ballot;
  readonly recordKind: 'object' | 'tombstone';
  readonly size: number;
}

export interface ListReply {
  readonly kind: 'list-reply';
  readonly epoch: Epoch;
  /** In the frame's body; fewer than asked for when they don't fit. */
  readonly entries: readonly ListedEntry[];
  /** Nothing with this prefix follows here. */
  readonly isLast: boolean;
}

/** The records that were accepted under these names at these ballots. */
export interface DescribeRequest {
  readonly kind: 'describe';
  /** At most DESCRIBED_NAMES_MAX. */
  readonly entries: readonly Pick<ListedEntry, 'name' | 'accepted'>[];
}

export interface DescribeReply {
  readonly kind: 'describe-reply';
  /** Of the first entries, as many as fit the frame; null: it is another one now, or none. */
  readonly records: readonly (ObjectRecord | null)[];
}

const RECORD_KINDS: readonly ListedEntry['recordKind'][] = ['object', 'tombstone'];
/** An entry without its name: length of the name, two ballots, kind, size. */
const BALLOT_BYTES = 32;
const ENTRY_BYTES_MIN = 2 + 2 * BALLOT_BYTES + 1 + 8;
const COUNT_BYTES = 4;
/** Bytes that all entries of a `list-reply` may take. */
export const LISTED_BYTES_MAX = FRAME_BODY_BYTES_MAX - COUNT_BYTES;
const ENTRIES_MAX = Math.floor(LISTED_BYTES_MAX / ENTRY_BYTES_MIN);

/** Names in one `describe`: at their longest they fit the frame. */
export const DESCRIBED_NAMES_MAX = Math.floor(LISTED_BYTES_MAX / (2 + NAME_BYTES_MAX + BALLOT_BYTES));
/** Bytes that all records of a `describe-reply` may take. */
export const DESCRIBED_BYTES_MAX = FRAME_BODY_BYTES_MAX - COUNT_BYTES;

/** Bytes that an entry takes in a `list-reply`. */
export function listedEntryBytes({ name }: Pick<ListedEntry, 'name'>): number {
  return ENTRY_BYTES_MIN + Buffer.byteLength(name);
}

/** Bytes that a record takes in a `describe-reply`. */
export function describedBytes(record: ObjectRecord | null): number {
  if (record === null) return 1;
  const writer = new BinaryWriter(256);
  writeRecord(writer, record);
  return 1 + writer.length;
}

function writeEntry(writer: BinaryWriter, entry: ListedEntry): void {
  writer.text(entry.name);
  writer.ballot(entry.accepted);
  writer.ballot(entry.version);
  writeWord(writer, RECORD_KINDS, entry.recordKind);
  writer.u64(entry.size);
}

function readEntry(reader: BinaryReader): ListedEntry {
  return {
    name: readName(reader),
    accepted: reader.ballot(),
    version: reader.ballot(),
    recordKind: readWord(reader, RECORD_KINDS),
    size: reader.u64(),
  };
}

export const LIST_MESSAGES = {
  list: request<ListRequest, ListReply | StaleEpochReply>({
    channel: 'data',
    since: 3,
    replies: { 'list-reply': true, 'stale-epoch': true },
    headBytesMax: FRAME_HEAD_BYTES_MAX,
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
      grouping: r.optional((v) => ({ delimiter: v.text(NAME_BYTES_MAX), namesMax: v.u32() })),
    }),
  }),
  'list-reply': reply<ListReply>({
    since: 3,
    headBytesMax: FRAME_HEAD_BYTES_MAX,
    bodyBytesMax: FRAME_BODY_BYTES_MAX,
    type: 0x67,
    write: (w, m) => {
      w.u64(m.epoch);
      w.bool(m.isLast);
      const body = new BinaryWriter(
        COUNT_BYTES + m.entries.reduce((bytes, entry) => bytes + listedEntryBytes(entry), 0),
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
        entries: new BinaryReader(body).list(ENTRIES_MAX, ENTRY_BYTES_MIN, readEntry),
        isLast,
      };
    },
  }),
  describe: request<DescribeRequest, DescribeReply>({
    channel: 'data',
    since: 4,
    replies: { 'describe-reply': true },
    headBytesMax: FRAME_HEAD_BYTES_MAX,
    bodyBytesMax: FRAME_BODY_BYTES_MAX,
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
      entries: new BinaryReader(body).list(DESCRIBED_NAMES_MAX, 2 + BALLOT_BYTES, (r) => ({
        name: readName(r),
        accepted: r.ballot(),
      })),
    }),
  }),
  'describe-reply': reply<DescribeReply>({
    since: 4,
    headBytesMax: FRAME_HEAD_BYTES_MAX,
    bodyBytesMax: FRAME_BODY_BYTES_MAX,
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
      records: new BinaryReader(body).list(DESCRIBED_NAMES_MAX, 1, (r) => r.optional(readRecord)),
    }),
  }),
};

/**
 * Peer RPC messages for object listing. A full page of long keys may not fit in one frame, so a reply can be shorter
 * than requested. `name` is an object key, and `accepted` is the Paxos ballot at which a replica accepted its record.
 */
import { MAX_FRAME_BODY_BYTES, MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import type { ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

const listedEntry = field.struct({
  name: field.name,
  accepted: field.ballot,
  /** The ballot of the write that created this version of the object. */
  version: field.ballot,
  recordKind: field.oneOf(['object', 'tombstone', 'hidden']),
  size: field.u64,
});
export type ListedEntry = field.ValueOf<typeof listedEntry>;

const describeEntry = field.struct({ name: field.name, version: field.ballot });
const describedRecord = field.optional(field.record);

/** Size of an entry without its key: length prefix, two ballots, record kind and object size. */
const MIN_ENTRY_BYTES = 2 + 2 * field.BALLOT_BYTES + 1 + 8;
const TYPICAL_NAME_BYTES = 64;
/** Maximum total size of the entries in a `list-reply`. */
export const MAX_LIST_REPLY_BYTES = MAX_FRAME_BODY_BYTES - field.COUNT_BYTES;
const MAX_ENTRIES = Math.floor(MAX_LIST_REPLY_BYTES / MIN_ENTRY_BYTES);

/** Maximum entries per `describe` request. Their records fit in one reply unless they average more than 8 KiB. */
export const MAX_DESCRIBE_ENTRIES = 128;
/** Maximum total size of the records in a `describe-reply`. */
export const MAX_DESCRIBE_REPLY_BYTES = MAX_FRAME_BODY_BYTES - field.COUNT_BYTES;

/** Whether a listing shows this entry, provided that no other replica has a newer one. */
export function isVisibleEntry({ recordKind }: ListedEntry, includesHidden: boolean): boolean {
  return recordKind === 'object' || (recordKind === 'hidden' && includesHidden);
}

/** Returns the encoded size of an entry in a `list-reply`. */
export function measureListedEntry({ name }: Pick<ListedEntry, 'name'>): number {
  return MIN_ENTRY_BYTES + Buffer.byteLength(name);
}

/** Returns the encoded size of a record in a `describe-reply`. */
export function measureDescribedRecord(record: ObjectRecord | null): number {
  return field.measure(describedRecord, record);
}

export const LIST_MESSAGES = defineMessages({
  /**
   * Lists the object keys that the receiver replicates in this epoch, in UTF-8 byte order. Tombstones and hidden
   * records are always included, because they may supersede a visible record on another replica.
   */
  list: {
    type: 0x66,
    channel: 'data',
    replies: ['list-reply', 'stale-epoch'],
    fields: {
      epoch: field.u64,
      prefix: field.name,
      /** Start position. Null starts at the prefix. */
      from: field.optional(field.struct({ name: field.name, isInclusive: field.bool })),
      /** Counts only visible entries. */
      limit: field.u32,
      /** Whether hidden records are visible. */
      includesHidden: field.bool,
      /** Skips the rest of each common prefix after its first visible entry. Null returns every key. */
      delimiter: field.optional(field.text(MAX_NAME_BYTES)),
    },
  },
  'list-reply': {
    type: 0x67,
    fields: {
      epoch: field.u64,
      /** May end before `limit` is reached, if the reply is full. */
      entries: field.bodyList(listedEntry, MAX_ENTRIES, MIN_ENTRY_BYTES, MIN_ENTRY_BYTES + TYPICAL_NAME_BYTES),
      /** Whether the replica has no further keys with this prefix. */
      isLast: field.bool,
    },
  },
  /** Requests these versions of the records of these object keys. */
  describe: {
    type: 0x68,
    channel: 'data',
    replies: ['describe-reply'],
    fields: { entries: field.bodyList(describeEntry, MAX_DESCRIBE_ENTRIES, 2 + field.BALLOT_BYTES, 64) },
  },
  'describe-reply': {
    type: 0x69,
    fields: {
      /** Records for as many leading entries as fit in the frame. Null if the record was replaced or is missing. */
      records: field.bodyList(describedRecord, MAX_DESCRIBE_ENTRIES, 1, 256),
    },
  },
});

/**
 * Peer RPC messages for object listing. A full page of long keys may not fit in one frame, so a reply can be shorter
 * than requested. `name` is an object key, and `accepted` is the Paxos ballot at which a replica accepted its record.
 */
import { MAX_FRAME_BODY_BYTES, MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import type { ListedLocation, ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

/** Never encoded, so only a node's messages to itself have it. It saves `describe` a second search of the index. */
interface Located {
  readonly location?: ListedLocation | undefined;
}

const listedFields = field.struct({
  name: field.name,
  accepted: field.ballot,
  /** The ballot of the write that created this version of the object. */
  version: field.ballot,
  recordKind: field.oneOf(['object', 'tombstone', 'hidden']),
  size: field.u64,
});
export type ListedEntry = field.ValueOf<typeof listedFields> & Located;
const listedEntry: field.Codec<ListedEntry> = listedFields;

export type DescribeEntry = Pick<ListedEntry, 'name' | 'version' | 'location'>;
const describeEntry: field.Codec<DescribeEntry> = field.struct({ name: field.name, version: field.ballot });
const describedRecord = field.optional(field.record);

/** Size of an entry without its key: length prefix, two ballots, record kind and object size. */
const MIN_ENTRY_BYTES = 2 + 2 * field.BALLOT_BYTES + 1 + 8;
export const MAX_LISTED_ENTRY_BYTES = MIN_ENTRY_BYTES + MAX_NAME_BYTES;
const TYPICAL_NAME_BYTES = 64;
/** Maximum total size of the entries in a `list-reply`. */
export const MAX_LIST_REPLY_BYTES = MAX_FRAME_BODY_BYTES - field.COUNT_BYTES;
const MAX_ENTRIES = Math.floor(MAX_LIST_REPLY_BYTES / MIN_ENTRY_BYTES);
/** This many names of any length fit in a frame. */
export const MAX_WINDOW_SAMPLES = Math.floor(MAX_LIST_REPLY_BYTES / (2 + MAX_NAME_BYTES));

/** Maximum entries per `describe` request. Their records fit in one reply unless they average more than 8 KiB. */
export const MAX_DESCRIBE_ENTRIES = 128;
/** Maximum total size of the records in a `describe-reply`. */
export const MAX_DESCRIBE_REPLY_BYTES = MAX_FRAME_BODY_BYTES - field.COUNT_BYTES;
/** Covers all fields of a described record besides its text. */
const MAX_FIXED_RECORD_BYTES = 192;

/** Whether a listing shows this entry, provided that no other replica has a newer one. */
export function isVisibleEntry({ recordKind }: ListedEntry, includesHidden: boolean): boolean {
  return recordKind === 'object' || (recordKind === 'hidden' && includesHidden);
}

/** Returns the encoded size of an entry in a `list-reply`. */
export function measureListedEntry({ name }: Pick<ListedEntry, 'name'>): number {
  return MIN_ENTRY_BYTES + Buffer.byteLength(name);
}

/** Returns an upper bound on the size of a record in a `describe-reply`. It must have no history or chunk checksums. */
export function measureDescribedRecord(record: ObjectRecord | null): number {
  let bytes = MAX_FIXED_RECORD_BYTES;
  if (record?.kind !== 'object') return bytes;
  for (const [name, value] of record.meta) bytes += 4 + Buffer.byteLength(name) + Buffer.byteLength(value);
  return bytes + Buffer.byteLength(record.contentType) + Buffer.byteLength(record.value ?? '');
}

const listFields = {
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
};
const listedEntries = field.bodyList(listedEntry, MAX_ENTRIES, MIN_ENTRY_BYTES, MIN_ENTRY_BYTES + TYPICAL_NAME_BYTES);
/** The XOR of the hash tree digests of the records that were omitted from one replica group (replica-groups.ts). */
const groupDigest = field.struct({ group: field.u32, high: field.u32, low: field.u32 });

export const LIST_MESSAGES = defineMessages({
  /**
   * Lists the object keys that the receiver replicates in this epoch, in UTF-8 byte order. Tombstones and hidden
   * records are always included, because they may supersede a visible record on another replica.
   */
  list: {
    type: 0x66,
    channel: 'data',
    replies: ['list-reply', 'stale-epoch'],
    fields: listFields,
    /** Ends the reply early if it is sparse. */
    appendedFlag: 'stopsIfSparse',
  },
  'list-reply': {
    type: 0x67,
    fields: {
      epoch: field.u64,
      /** May end before `limit` is reached, if the reply is full. */
      entries: listedEntries,
      /** Whether the replica has no further keys with this prefix. */
      isLast: field.bool,
    },
    /** The replica has passed so many deleted keys that `list-window` is cheaper. */
    appendedFlag: 'isSparse',
  },
  /** Like `list`, but the reply has digests in place of the invisible entries. Source: protocol R18. */
  'list-window': {
    type: 0xd0,
    channel: 'data',
    replies: ['list-window-reply', 'stale-epoch'],
    fields: {
      ...listFields,
      /** See `NameWalk.budget`. */
      scanLimit: field.u32,
      /** Inclusive end position. */
      until: field.optional(field.name),
      /** Sorted names up to `until`, at most one per common prefix. The rest of that prefix is skipped. */
      samples: field.bodyList(field.name, MAX_WINDOW_SAMPLES, 2, TYPICAL_NAME_BYTES),
    },
  },
  'list-window-reply': {
    type: 0xd1,
    metadataBytesMax: MAX_FRAME_BODY_BYTES,
    fields: {
      epoch: field.u64,
      entries: listedEntries,
      /** The last name that the reply covers, or null if it covers the rest of the prefix. */
      end: field.optional(field.name),
      digests: field.list(groupDigest, field.MAX_LAYOUT_LIST_LENGTH, 12),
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

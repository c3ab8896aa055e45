/**
 * Peer RPC messages that transfer data between replicas: object bodies, pages of keys, records, and acknowledgments
 * (`receipts`). A frame has a small metadata section and a larger body, which carries long lists.
 */
import { ERRORS, type ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import { MAX_FRAME_METADATA_BYTES } from '../../common/domain/limits.ts';
import { KEY_BYTES } from '../../common/domain/cluster/ring-position.ts';
import { type BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

/** Summary of one key's Paxos state, sufficient to determine which replica has the newest record. */
const pageEntry = field.struct({
  key: field.key,
  promised: field.ballot,
  /** `ZERO_BALLOT` if no value has been accepted. */
  accepted: field.ballot,
  /** Body size in bytes; 0 for tombstones. */
  size: field.u64,
});

const transferredRecord = field.struct({
  key: field.key,
  name: field.name,
  ballot: field.ballot,
  record: field.record,
  /** Location of the inline body in the frame body. The length is 0 for tombstones and for empty or large bodies. */
  bodyOffset: field.u32,
  bodyLength: field.u32,
});
export type TransferredRecord = field.ValueOf<typeof transferredRecord>;

export const fetchedFields = {
  /** In reply to a probe, `damaged` means that only some of the file's chunks may be intact. */
  state: field.oneOf(['absent', 'damaged', 'intact']),
  /** What the file holds. Null for a full copy. A shard whose number is unknown is `absent`. */
  shard: field.optional(field.struct({ dataShards: field.u8, index: field.u8 })),
  /** See `DamagedChunk`. */
  checksum: field.optional(field.u32),
  recoveredChecksums: field.list(field.u32, 3, 4),
  /** The numbers of the sender's displaced shards of the body. */
  displaced: field.list(field.u8, 256, 1),
  body: field.rawBody,
};

const receiptEntry = field.struct({ key: field.key, accepted: field.ballot });
const errorCode: field.Codec<ErrorCode> = { write: (writer, code) => writer.text(code), read: readErrorCode };
const truncatedDetail: field.Codec<string> = {
  write: (writer, detail) => writer.text(detail.slice(0, field.MAX_DETAIL_BYTES / 4)),
  read: (reader) => reader.text(field.MAX_DETAIL_BYTES),
};

const PAGE_ENTRY_BYTES = KEY_BYTES + 2 * field.BALLOT_BYTES + 8;
const RECEIPT_ENTRY_BYTES = KEY_BYTES + field.BALLOT_BYTES;
/** Maximum entries per `page-reply`, `records` and `receipts` message, chosen to fit in a frame body. */
export const MAX_PAGE_ENTRIES = 8192;
export const MAX_RECORD_KEYS = 8192;
export const MAX_RECEIPTS = 16_384;
/** Names of the maximum length must fit in the metadata of a frame. */
export const MAX_KEY_NAMES = 64;

/** Maximum total size of the records in the metadata of a `records-reply`. */
export const MAX_RECORDS_METADATA_BYTES = MAX_FRAME_METADATA_BYTES - 64;

/** Returns the encoded size of a record in a `records-reply`, which the sender uses to fill a frame. */
export function measureTransferredRecord(item: TransferredRecord): number {
  return field.measure(transferredRecord, item);
}

export const TRANSFER_MESSAGES = defineMessages({
  /**
   * Requests bytes [offset, offset + length) of the receiver's copy or shard of a body. `length` must fit in one frame
   * body. An empty read probes for the file.
   */
  'chunk-fetch': {
    type: 0x76,
    channel: 'body',
    replies: ['chunk-fetch-reply'],
    fields: {
      key: field.key,
      bodyId: field.bodyId,
      /** The size of a shard. Null requests a full copy. */
      shardBytes: field.optional(field.u64),
      offset: field.u64,
      length: field.u32,
      /** Also returns bytes that fail verification. The range must be one chunk. */
      wantsDamaged: field.bool,
      /** If the receiver has the range in a displaced shard with this number, it returns that instead (C8). */
      preferredIndex: field.optional(field.u8),
      /** For `dht fsck` and failed direct reads: a cached handle would hide a deleted file or a damaged footer. */
      reopensFile: field.bool,
    },
  },
  /** Combines `ballots` for one key with a `chunk-fetch` of a whole shard, or with a probe for it. */
  'shard-read': {
    type: 0x7a,
    channel: 'data',
    replies: ['chunk-fetch-reply'],
    fields: { epoch: field.u64, key: field.key, bodyId: field.bodyId, shardBytes: field.u32 },
    appendedFlag: 'isProbe',
    /** Only with `isProbe`: also fetches this range of the shard. */
    appended: { range: field.struct({ offset: field.u64, length: field.u32 }) },
  },
  'chunk-fetch-reply': {
    type: 0x77,
    isTransient: true,
    freesBody: true,
    fields: {
      /** The size of the whole copy or shard, if `intact`. */
      size: field.u64,
      /** See `BodyBytes`. */
      isMisplaced: field.bool,
      ...fetchedFields,
      /** Only in reply to `shard-read`, and only if `ballots` would report it. */
      accepted: field.optional(field.ballot),
    },
  },
  /** Requests the Paxos state of the keys in the token range (from, to], in key order. */
  page: {
    type: 0x52,
    channel: 'data',
    replies: ['page-reply', 'stale-epoch'],
    fields: {
      epoch: field.u64,
      from: field.position,
      to: field.position,
      /** Exclusive start key. Null starts at the beginning of the token range. */
      after: field.optional(field.key),
      limit: field.u32,
    },
  },
  'page-reply': {
    type: 0x53,
    fields: {
      epoch: field.u64,
      entries: field.bodyList(pageEntry, MAX_PAGE_ENTRIES, PAGE_ENTRY_BYTES),
      isLast: field.bool,
      /** The highest ballot of any purged tombstone in the token range. */
      watermark: field.ballot,
    },
  },
  /**
   * Requests full records by key, for streaming to a new replica. The reply contains as many as fit in one frame, in
   * request order.
   */
  records: {
    type: 0x54,
    channel: 'data',
    replies: ['records-reply', 'stale-epoch'],
    fields: { epoch: field.u64, keys: field.bodyList(field.key, MAX_RECORD_KEYS, KEY_BYTES) },
  },
  'records-reply': {
    type: 0x55,
    fields: {
      epoch: field.u64,
      /** Number of leading request keys that this reply covers, including keys without a record. */
      coveredKeys: field.u32,
      records: field.list(transferredRecord, MAX_RECORD_KEYS, KEY_BYTES + 100),
      body: field.optionalBody,
    },
    validate: ({ records, body }: { records: readonly TransferredRecord[]; body: Buffer | null }) => {
      if (records.some(({ bodyOffset, bodyLength }) => bodyOffset + bodyLength > (body?.length ?? 0)))
        throw new DecodeError('record body extends beyond the frame');
    },
  },
  /** Requests the names of keys, which a Paxos round needs. Sent during the catch-up of an erasure-coded range (C6). */
  'key-names': {
    type: 0x7c,
    channel: 'data',
    replies: ['key-names-reply'],
    fields: { keys: field.list(field.key, MAX_KEY_NAMES, KEY_BYTES) },
  },
  /** One entry per key, which is null if the replica has neither a record nor a pinned shard. */
  'key-names-reply': {
    type: 0x7d,
    fields: { names: field.list(field.optional(field.name), MAX_KEY_NAMES, 1) },
  },
  /**
   * Sent by a node before it deletes records that it no longer replicates. Verifies that the receiver holds these
   * records, or newer ones, with their bodies (R15).
   */
  receipts: {
    type: 0x56,
    channel: 'data',
    replies: ['receipts-reply', 'stale-epoch'],
    fields: { epoch: field.u64, entries: field.bodyList(receiptEntry, MAX_RECEIPTS, RECEIPT_ENTRY_BYTES) },
  },
  'receipts-reply': {
    type: 0x57,
    fields: {
      epoch: field.u64,
      /**
       * One state per entry, in order. `stored`: the receiver stores the record or a newer one. `purged`: the key was
       * deleted after the record was written, and its tombstone has been garbage collected.
       */
      states: field.list(field.oneOf(['missing', 'stored', 'purged']), MAX_RECEIPTS, 1),
    },
  },
  /** Requests a replica's stored state for an object key, for diagnostics. */
  inspect: { type: 0x58, channel: 'data', replies: ['inspect-reply'], fields: { name: field.name } },
  'inspect-reply': {
    type: 0x59,
    fields: {
      epoch: field.u64,
      promised: field.ballot,
      accepted: field.optional(field.accepted),
      /** SHA-256 computed from the bytes on disk. Null if there is no body. */
      sha256: field.optional(field.sha256),
      isDurable: field.bool,
    },
  },
  /** Error reply to any request. */
  fault: { type: 0x5f, fields: { code: errorCode, detail: truncatedDetail } },
});

/** Reads an error code. Unknown codes from newer versions map to `DHT_ERR_INTERNAL`. */
export function readErrorCode(reader: BinaryReader): ErrorCode {
  const code = reader.text(64);
  return Object.hasOwn(ERRORS, code) ? (code as ErrorCode) : 'DHT_ERR_INTERNAL';
}

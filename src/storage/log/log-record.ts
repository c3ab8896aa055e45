/**
 * Log record types and their encoding. Every durable state change is one record. Recovery replays records in order, so
 * applying one must be deterministic and depend only on the preceding state.
 *
 * Type numbers are permanent. Recovery fails on an unknown type instead of skipping it.
 *
 * Source: protocol#layouts, protocol#bootstrap, protocol#registers, R16.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import type { BodyId, ClusterId, Epoch, NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutSlot } from '../../common/domain/cluster/layout.ts';
import { MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import type { ObjectKey, Position, TokenRange } from '../../common/domain/cluster/ring-position.ts';
import type { ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import { DecodeError, type BinaryReader } from '../../common/encoding/binary-reader.ts';
import type { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { bodyDigest } from '../../common/encoding/body-digest.ts';
import {
  ballot,
  bool,
  hex,
  list,
  oneOf,
  optional,
  struct,
  text,
  u8,
  u64,
  type Codec,
} from '../../common/encoding/field-codecs.ts';
import { readLayout, writeLayout } from '../../common/encoding/layout-encoding.ts';
import { readRecord, writeRecord } from '../../common/encoding/record-encoding.ts';
import type { PinRelease } from '../io/store.ts';
import { readBodyPosition, writeBodyPosition } from './log-format.ts';

/** `mismatch`: the chunk checksums match but the digest does not, so no chunk of the body can be trusted. */
export type DamageKind = 'corrupt' | 'mismatch';

/** Maximum length of any list in a record. */
const MAX_LIST_LENGTH = 1_000_000;

export type LogRecord =
  /** A Paxos promise. `staged` identifies the uncommitted object body that follows this record in the log, if any. */
  | {
      readonly kind: 'promise';
      readonly key: ObjectKey;
      readonly name: string;
      readonly ballot: Ballot;
      readonly staged: BodyId | null;
    }
  /** A Paxos accept. `bodyAt` is the body's log offset, BODY_IN_FILE if the body is a separate file, or 0 if absent. */
  | {
      readonly kind: 'accept';
      readonly key: ObjectKey;
      readonly name: string;
      readonly ballot: Ballot;
      readonly bodyAt: number;
      /** What is stored of the body, unless it is a full copy. */
      readonly shard?: ShardId | undefined;
      readonly record: ObjectRecord;
    }
  /**
   * Written by `dht salvage` for a register whose record is unreadable. `record` has only the fields of the index, and
   * loading it fails like loading a corrupt record.
   */
  | {
      readonly kind: 'lost-record';
      readonly key: ObjectKey;
      readonly name: string;
      readonly ballot: Ballot;
      readonly bodyAt: number;
      /** What is stored of the body, unless it is a full copy. */
      readonly shard?: ShardId | undefined;
      readonly record: ObjectRecord;
    }
  /** An uncommitted (staged) object body follows this record. A shard may instead replace the accepted one. */
  | { readonly kind: 'stage'; readonly key: ObjectKey; readonly bodyId: BodyId; readonly shard?: ShardId | undefined }
  /** Stages the inline shard at `at`, of `size` bytes, under another ID, like a hard link. */
  | {
      readonly kind: 'stage-link';
      readonly key: ObjectKey;
      readonly bodyId: BodyId;
      readonly at: number;
      readonly size: number;
      readonly shard?: ShardId | undefined;
    }
  /** Drops a staged body, unless the key's accepted record references it. Also ends a pin that holds no shard. */
  | { readonly kind: 'discard-body'; readonly key: ObjectKey; readonly bodyId: BodyId }
  /** Raises the minimum Paxos promise of every key in the range. */
  | { readonly kind: 'watermark'; readonly range: TokenRange; readonly watermark: Ballot }
  /** Drops keys that this node no longer replicates. */
  | { readonly kind: 'drop-registers'; readonly keys: readonly ObjectKey[] }
  /** Removes the rows of keys that a layout has discarded. Does not affect a key that has been written since. */
  | { readonly kind: 'drop-discarded'; readonly keys: readonly ObjectKey[] }
  /** The key's row before its first change since the last flush (key-index.ts). Changes nothing. */
  | { readonly kind: 'base-entry'; readonly key: ObjectKey; readonly value: Buffer }
  /** Installs a new layout (cluster map) and drops the data in the given token ranges. */
  | { readonly kind: 'adopt-layout'; readonly layout: Layout; readonly discards: readonly TokenRange[] }
  /** The Paxos acceptor state for choosing the next layout. */
  | { readonly kind: 'layout-paxos-state'; readonly slot: LayoutSlot }
  /** The token ranges, identified by end token, that have been fully streamed to this node. */
  | { readonly kind: 'caught-up'; readonly epoch: Epoch; readonly rangeEnds: readonly Position[] }
  /** A promise to join the cluster that this bootstrap node creates. */
  | { readonly kind: 'promised-bootstrap'; readonly bootstrapNode: NodeId }
  /** The boot count and log offset that a peer last reported, kept to detect a disk rollback. */
  | { readonly kind: 'peer-position'; readonly peer: NodeId; readonly bootCount: number; readonly position: number }
  /** This node dissolved its empty single-node cluster in order to join another. */
  | { readonly kind: 'abandon-layout'; readonly clusterId: ClusterId }
  /** Promises up to this ballot may have been acknowledged before being logged (see promise-ceiling.ts). */
  | { readonly kind: 'ceiling'; readonly ballot: Ballot }
  /** Compaction: relocates the accepted record from log position `from`, with no other change. */
  | {
      readonly kind: 'move-record';
      readonly key: ObjectKey;
      readonly name: string;
      readonly ballot: Ballot;
      readonly from: number;
      readonly record: ObjectRecord;
    }
  /** Compaction: where the inline shard of the next `move-record` stays. Only a salvage uses it. */
  | {
      readonly kind: 'shard-position';
      readonly bodyId: BodyId;
      readonly at: number;
      readonly size: number;
      readonly shard?: ShardId | undefined;
    }
  /** Compaction: moves the body at log offset `from` to just after this record. `key` is null for a staged body. */
  | {
      readonly kind: 'move-body';
      readonly key: ObjectKey | null;
      readonly bodyId: BodyId;
      readonly from: number;
      readonly shard?: ShardId | undefined;
    }
  /** Deletes these tombstones, and atomically raises the watermark (minimum ballot) of their index buckets (R13). */
  | { readonly kind: 'purge'; readonly entries: readonly { readonly key: ObjectKey; readonly ballot: Ballot }[] }
  /**
   * Keeps a body of `size` bytes until it is released or a record references it (C3). `at` is as `bodyAt` above. Also
   * keeps the replaced record at `recordAt`, unless `recordBytes` is 0 (C9).
   */
  | {
      readonly kind: 'pin';
      readonly key: ObjectKey;
      readonly name: string;
      readonly bodyId: BodyId;
      readonly size: number;
      readonly at: number;
      readonly shard?: ShardId | undefined;
      readonly wasAccepted: boolean;
      readonly ballot: Ballot;
      readonly recordAt: number;
      readonly recordBytes: number;
    }
  /** Ends a pin (C4). The shard is deleted, or else becomes an ordinary staged body. */
  | { readonly kind: 'release-pin'; readonly key: ObjectKey; readonly bodyId: BodyId; readonly release: PinRelease }
  /** Sets or clears the damage in the key's index entry, if that has the body. */
  | { readonly kind: 'mark-body'; readonly key: ObjectKey; readonly bodyId: BodyId; readonly damage: DamageKind | null }
  /** The body file is complete, durable and at its final path. `size` excludes its trailer. */
  | {
      readonly kind: 'body-file';
      readonly key: ObjectKey;
      readonly bodyId: BodyId;
      readonly size: number;
      readonly digest: string;
      readonly shard?: ShardId | undefined;
    };

/** Stands in for the unknown key of a staged body. */
export const NO_KEY = '0'.repeat(40) as ObjectKey;

/** Changes nothing, but makes the log write a batch. */
export const NO_OP_RECORD: LogRecord = { kind: 'drop-registers', keys: [] };

type Kind = LogRecord['kind'];
type RecordFields<K extends Kind> = Omit<Extract<LogRecord, { kind: K }>, 'kind'>;

const key = hex<ObjectKey>(20);
const name = text(MAX_NAME_BYTES);
const bodyId = hex<BodyId>(16);
const nodeId = hex<NodeId>(16);
const position = u64 as unknown as Codec<Position>;
const range = struct({ from: position, to: position });
const layout: Codec<Layout> = { write: writeLayout, read: readLayout };
const rowValue: Codec<Buffer> = { write: (writer, value) => writer.bytes(value), read: (r) => r.bytes(r.remaining) };
const objectRecord: Codec<ObjectRecord> = { write: writeRecord, read: readRecord };

/** `promise` and `accept` are hand-written because they are on the hot path of every put. */
const promise: Codec<RecordFields<'promise'>> = {
  write: (writer, record) => {
    writer.hex(record.key, 20);
    writer.text(record.name);
    writer.ballot(record.ballot);
    writer.optional(record.staged, bodyId.write);
  },
  read: (r) => ({ key: key.read(r), name: name.read(r), ballot: r.ballot(), staged: r.optional(bodyId.read) }),
};

const accept: Codec<RecordFields<'accept'>> = {
  write: (writer, record) => {
    writer.hex(record.key, 20);
    writer.text(record.name);
    writer.ballot(record.ballot);
    writeBodyPosition(writer, record.bodyAt, record.shard);
    writeRecord(writer, record.record);
  },
  read: (r) => {
    const fields = { key: key.read(r), name: name.read(r), ballot: r.ballot(), bodyAt: 0 };
    const { at, shard } = readBodyPosition(r);
    return { ...fields, bodyAt: at, ...(shard && { shard }), record: readRecord(r) };
  },
};

const shardId = struct({ dataShards: u8, index: u8 });

/** Only a record about a shard has the last field. */
function appendShard<T extends object>(fields: Codec<T>): Codec<T & { readonly shard?: ShardId | undefined }> {
  return {
    write: (writer, record) => {
      fields.write(writer, record);
      if (record.shard !== undefined) shardId.write(writer, record.shard);
    },
    read: (r) => ({ ...fields.read(r), ...(r.remaining > 0 && { shard: shardId.read(r) }) }),
  };
}

const bodyFile = appendShard(struct({ key, bodyId, size: u64, digest: bodyDigest }));
const pin = appendShard(
  struct({ key, name, bodyId, size: u64, at: u64, wasAccepted: bool, ballot, recordAt: u64, recordBytes: u64 }),
);

/** The type number and codec of each record. Fields are stored in declaration order. */
const FORMATS: { readonly [K in Kind]: readonly [type: number, codec: Codec<RecordFields<K>>] } = {
  promise: [1, promise],
  accept: [2, accept],
  stage: [3, appendShard(struct({ key, bodyId }))],
  watermark: [4, struct({ range, watermark: ballot })],
  'drop-registers': [5, struct({ keys: list(key, MAX_LIST_LENGTH, 20) })],
  'adopt-layout': [6, struct({ layout, discards: list(range, MAX_LIST_LENGTH, 16) })],
  'layout-paxos-state': [
    7,
    struct({ slot: struct({ promised: ballot, accepted: optional(struct({ ballot, value: layout })) }) }),
  ],
  'caught-up': [8, struct({ epoch: u64, rangeEnds: list(position, MAX_LIST_LENGTH, 8) })],
  'promised-bootstrap': [9, struct({ bootstrapNode: nodeId })],
  'peer-position': [10, struct({ peer: nodeId, bootCount: u64, position: u64 })],
  'abandon-layout': [11, struct({ clusterId: hex<ClusterId>(16) })],
  'body-file': [12, bodyFile],
  'move-record': [13, struct({ key, name, ballot, from: u64, record: objectRecord })],
  'move-body': [14, appendShard(struct({ key: optional(key), bodyId, from: u64 }))],
  ceiling: [15, struct({ ballot })],
  purge: [25, struct({ entries: list(struct({ key, ballot }), MAX_LIST_LENGTH, 20) })],
  'discard-body': [26, struct({ key, bodyId })],
  'lost-record': [40, accept],
  pin: [41, pin],
  'release-pin': [42, struct({ key, bodyId, release: oneOf(['unpin', 'delete', 'retain']) })],
  'base-entry': [43, struct({ key, value: rowValue })],
  'drop-discarded': [44, struct({ keys: list(key, MAX_LIST_LENGTH, 20) })],
  'mark-body': [45, struct({ key, bodyId, damage: optional(oneOf(['corrupt', 'mismatch'])) })],
  'stage-link': [46, appendShard(struct({ key, bodyId, at: u64, size: u64 }))],
  'shard-position': [47, appendShard(struct({ bodyId, at: u64, size: u64 }))],
};

const KINDS = new Map(Object.entries(FORMATS).map(([kind, [type]]) => [type, kind as Kind]));

export function getRecordTypeNumber(kind: Kind): number {
  return FORMATS[kind][0];
}

const NO_KEYS: readonly ObjectKey[] = [];

/** Returns the keys whose index entries applying the record reads. They must be held. */
export function listRecordKeys(record: LogRecord): readonly ObjectKey[] {
  if (record.kind === 'drop-registers' || record.kind === 'drop-discarded') return record.keys;
  if (record.kind === 'purge') return record.entries.map((entry) => entry.key);
  if (record.kind === 'stage' && record.shard === undefined) return NO_KEYS;
  if (record.kind === 'release-pin' || record.kind === 'base-entry') return NO_KEYS;
  return 'key' in record && record.key !== null ? [record.key] : NO_KEYS;
}

export function writeLogRecord(writer: BinaryWriter, record: LogRecord): void {
  FORMATS[record.kind][1].write(writer, record as never);
}

/**
 * Decodes a log record.
 *
 * @throws DecodeError if the type is unknown or the record is malformed.
 */
export function readLogRecord(type: number, reader: BinaryReader): LogRecord {
  const kind = KINDS.get(type);
  if (kind === undefined) throw new DecodeError(`unknown log record type ${type}`);
  const fields = FORMATS[kind][1].read(reader);
  reader.finish();
  return { kind, ...fields } as LogRecord;
}

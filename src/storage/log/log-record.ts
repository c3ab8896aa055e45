/**
 * Log record types and their encoding. Every durable state change is one record. Recovery replays records in order, so
 * applying one must be deterministic and depend only on the preceding state.
 *
 * Type numbers are permanent. Recovery fails on an unknown type instead of skipping it.
 *
 * Source: protocol#layouts, protocol#bootstrap, protocol#registers, R16.
 */
import type { Ballot } from '../../common/domain/ballot.ts';
import type { BodyId, ClusterId, Epoch, NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import { MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import type { ObjectKey, Position, TokenRange } from '../../common/domain/ring-position.ts';
import type { ObjectRecord } from '../../common/domain/stored-object.ts';
import { assertNever } from '../../common/domain/assert.ts';
import { DecodeError, type BinaryReader } from '../../common/encoding/binary-reader.ts';
import type { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { readLayout, writeLayout } from '../../common/encoding/layout-encoding.ts';
import { readRecord, writeRecord } from '../../common/encoding/record-encoding.ts';
import type { LayoutSlot } from '../register-store.ts';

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
      readonly record: ObjectRecord;
    }
  /** An uncommitted (staged) object body follows this record. */
  | { readonly kind: 'stage'; readonly key: ObjectKey; readonly bodyId: BodyId }
  /** Raises the minimum Paxos promise of every key in the range. */
  | { readonly kind: 'watermark'; readonly range: TokenRange; readonly watermark: Ballot }
  /** Drops keys that this node no longer replicates. */
  | { readonly kind: 'release'; readonly keys: readonly ObjectKey[] }
  /** Installs a new layout (cluster map) and drops the data in the given token ranges. */
  | { readonly kind: 'adopt-layout'; readonly layout: Layout; readonly discards: readonly TokenRange[] }
  /** The Paxos acceptor state for choosing the next layout. */
  | { readonly kind: 'slot'; readonly slot: LayoutSlot }
  /** The token ranges, identified by end token, that have been fully streamed to this node. */
  | { readonly kind: 'caught-up'; readonly epoch: Epoch; readonly rangeEnds: readonly Position[] }
  /** A promise to join the cluster that this bootstrap node creates. */
  | { readonly kind: 'promised-bootstrap'; readonly bootstrapNode: NodeId }
  /** The boot count and log offset that a peer last reported, kept to detect a disk rollback. */
  | { readonly kind: 'peer-position'; readonly peer: NodeId; readonly boot: number; readonly position: number }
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
  /** Compaction: moves the body at log offset `from` to just after this record. `key` is null for a staged body. */
  | { readonly kind: 'move-body'; readonly key: ObjectKey | null; readonly bodyId: BodyId; readonly from: number }
  /** Deletes these tombstones, and atomically raises the watermark (minimum ballot) of their index buckets (R13). */
  | { readonly kind: 'purge'; readonly entries: readonly { readonly key: ObjectKey; readonly ballot: Ballot }[] }
  /** The body file is complete, durable and at its final path. */
  | {
      readonly kind: 'body-file';
      readonly key: ObjectKey;
      readonly bodyId: BodyId;
      readonly size: number;
      readonly sha256: string;
    };

const TYPE_NUMBERS: Readonly<Record<LogRecord['kind'], number>> = {
  promise: 1,
  accept: 2,
  stage: 3,
  watermark: 4,
  release: 5,
  'adopt-layout': 6,
  slot: 7,
  'caught-up': 8,
  'promised-bootstrap': 9,
  'peer-position': 10,
  'abandon-layout': 11,
  'body-file': 12,
  'move-record': 13,
  'move-body': 14,
  ceiling: 15,
  purge: 25,
};

const KINDS = new Map(Object.entries(TYPE_NUMBERS).map(([kind, number]) => [number, kind as LogRecord['kind']]));

export function recordType(kind: LogRecord['kind']): number {
  return TYPE_NUMBERS[kind];
}

export function writeLogRecord(writer: BinaryWriter, record: LogRecord): void {
  switch (record.kind) {
    case 'promise':
      writer.hex(record.key, 20);
      writer.text(record.name);
      writer.ballot(record.ballot);
      writer.optional(record.staged, (w, bodyId) => {
        w.hex(bodyId, 16);
      });
      return;
    case 'accept':
      writer.hex(record.key, 20);
      writer.text(record.name);
      writer.ballot(record.ballot);
      writer.u64(record.bodyAt);
      writeRecord(writer, record.record);
      return;
    case 'move-record':
      writer.hex(record.key, 20);
      writer.text(record.name);
      writer.ballot(record.ballot);
      writer.u64(record.from);
      writeRecord(writer, record.record);
      return;
    case 'move-body':
      writer.optional(record.key, (w, key) => {
        w.hex(key, 20);
      });
      writer.hex(record.bodyId, 16);
      writer.u64(record.from);
      return;
    case 'stage':
      writer.hex(record.key, 20);
      writer.hex(record.bodyId, 16);
      return;
    case 'watermark':
      writeRange(writer, record.range);
      writer.ballot(record.watermark);
      return;
    case 'release':
      writer.list(record.keys, (w, key) => {
        w.hex(key, 20);
      });
      return;
    case 'adopt-layout':
      writeLayout(writer, record.layout);
      writer.list(record.discards, writeRange);
      return;
    case 'slot':
      writer.ballot(record.slot.promised);
      writer.optional(record.slot.accepted, (w, accepted) => {
        w.ballot(accepted.ballot);
        writeLayout(w, accepted.value);
      });
      return;
    case 'caught-up':
      writer.u64(record.epoch);
      writer.list(record.rangeEnds, (w, end) => {
        w.u64(end);
      });
      return;
    case 'promised-bootstrap':
      writer.hex(record.bootstrapNode, 16);
      return;
    case 'peer-position':
      writer.hex(record.peer, 16);
      writer.u64(record.boot);
      writer.u64(record.position);
      return;
    case 'abandon-layout':
      writer.hex(record.clusterId, 16);
      return;
    case 'ceiling':
      writer.ballot(record.ballot);
      return;
    case 'purge':
      writer.list(record.entries, (w, { key, ballot }) => {
        w.hex(key, 20);
        w.ballot(ballot);
      });
      return;
    case 'body-file':
      writer.hex(record.key, 20);
      writer.hex(record.bodyId, 16);
      writer.u64(record.size);
      writer.hex(record.sha256, 32);
      return;
    default:
      assertNever(record);
  }
}

/**
 * Decodes a log record.
 *
 * @throws DecodeError if the type is unknown or the record is malformed.
 */
export function readLogRecord(type: number, reader: BinaryReader): LogRecord {
  const kind = KINDS.get(type);
  if (kind === undefined) throw new DecodeError(`unknown log record type ${type}`);
  const record = readFields(kind, reader);
  reader.finish();
  return record;
}

function readFields(kind: LogRecord['kind'], reader: BinaryReader): LogRecord {
  switch (kind) {
    case 'promise':
      return {
        kind,
        key: readKey(reader),
        name: reader.text(MAX_NAME_BYTES),
        ballot: reader.ballot(),
        staged: reader.optional((r) => r.hex(16) as BodyId),
      };
    case 'accept':
      return {
        kind,
        key: readKey(reader),
        name: reader.text(MAX_NAME_BYTES),
        ballot: reader.ballot(),
        bodyAt: reader.u64(),
        record: readRecord(reader),
      };
    case 'move-record':
      return {
        kind,
        key: readKey(reader),
        name: reader.text(MAX_NAME_BYTES),
        ballot: reader.ballot(),
        from: reader.u64(),
        record: readRecord(reader),
      };
    case 'move-body':
      return { kind, key: reader.optional(readKey), bodyId: reader.hex(16) as BodyId, from: reader.u64() };
    case 'stage':
      return { kind, key: readKey(reader), bodyId: reader.hex(16) as BodyId };
    case 'watermark':
      return { kind, range: readRange(reader), watermark: reader.ballot() };
    case 'release':
      return { kind, keys: reader.list(MAX_LIST_LENGTH, 20, readKey) };
    case 'adopt-layout':
      return { kind, layout: readLayout(reader), discards: reader.list(MAX_LIST_LENGTH, 16, readRange) };
    case 'slot':
      return {
        kind,
        slot: {
          promised: reader.ballot(),
          accepted: reader.optional((r) => ({ ballot: r.ballot(), value: readLayout(r) })),
        },
      };
    case 'caught-up':
      return { kind, epoch: reader.u64(), rangeEnds: reader.list(MAX_LIST_LENGTH, 8, (r) => r.u64() as Position) };
    case 'promised-bootstrap':
      return { kind, bootstrapNode: reader.hex(16) as NodeId };
    case 'peer-position':
      return { kind, peer: reader.hex(16) as NodeId, boot: reader.u64(), position: reader.u64() };
    case 'abandon-layout':
      return { kind, clusterId: reader.hex(16) as ClusterId };
    case 'ceiling':
      return { kind, ballot: reader.ballot() };
    case 'purge':
      return { kind, entries: reader.list(MAX_LIST_LENGTH, 20, (r) => ({ key: readKey(r), ballot: r.ballot() })) };
    case 'body-file':
      return {
        kind,
        key: readKey(reader),
        bodyId: reader.hex(16) as BodyId,
        size: reader.u64(),
        sha256: reader.hex(32),
      };
    default:
      return assertNever(kind);
  }
}

function readKey(reader: BinaryReader): ObjectKey {
  return reader.hex(20) as ObjectKey;
}

function writeRange(writer: BinaryWriter, range: TokenRange): void {
  writer.u64(range.from);
  writer.u64(range.to);
}

function readRange(reader: BinaryReader): TokenRange {
  return { from: reader.u64() as Position, to: reader.u64() as Position };
}

/**
 * The value that Paxos replicates for each key: the metadata record of an object, or a tombstone. Bodies are immutable
 * and have random IDs, so two writers never share one. The record holds the body's size, digest and location.
 * Source: protocol#registers.
 */
import { EMPTY_SHA256 } from '../bodies/digests.ts';
import type { Ballot } from './ballot.ts';
import type { ObjectKey } from '../cluster/ring-position.ts';
import { ID_HEX_LENGTH, type BodyId, type OpId } from '../ids.ts';

/** The result of an operation, kept so that a retry returns the same result (R9). */
export interface OpResult {
  readonly opId: OpId;
  /** The version that the operation created, which is the ballot of its first ACCEPT. */
  readonly version: Ballot;
  readonly kind: 'created' | 'replaced' | 'deleted';
}

/** Whether the body is stored in the log with its record, or in its own file. */
export type BodyStorage = 'inline' | 'file';

export interface RecordBody {
  readonly bodyId: BodyId;
  /** In bytes. */
  readonly size: number;
  /** Of the whole body, with its algorithm (encoding/body-digest.ts). */
  readonly digest: string;
  readonly where: BodyStorage;
  /** CRC32 of each 256 KiB chunk. Empty for inline bodies, which the log record's checksum covers. */
  readonly chunkCrcs: readonly number[];
  /** The k of an erasure-coded body, at least 2. Absent if every replica stores a full copy. */
  readonly dataShards?: number;
}

interface RecordBase {
  /** The ballot of the write that created this value. Conditional writes compare it. */
  readonly version: Ballot;
  /** The latest MAX_OP_HISTORY operations on this key, oldest first. */
  readonly ops: readonly OpResult[];
  /**
   * Operations with a ballot up to this value may be missing from `ops`, because tombstone GC has purged their history.
   * Set when the key is created, to the highest purged ballot that any replica reported. Overwrites do not change it
   * (R9).
   */
  readonly historyWatermark: Ballot;
}

export interface LiveRecord extends RecordBase {
  readonly kind: 'object';
  readonly body: RecordBody;
  readonly contentType: string;
  /** User metadata, with lowercase names and without the `x-dht-meta-` prefix. */
  readonly meta: readonly (readonly [string, string])[];
  /** Unix time in milliseconds at which the object was first created under this name. */
  readonly createdMs: number;
  /** Opaque state of the object model. Absent in records that were not written by `Registers.update`. */
  readonly value?: string;
  /** A background job must visit this register. Absent means false. */
  readonly hasWork?: boolean;
  /** Listings skip the record unless asked for it, and it does not count as an object. Absent means false. */
  readonly isHidden?: boolean;
}

export interface TombstoneRecord extends RecordBase {
  readonly kind: 'tombstone';
}

export type ObjectRecord = LiveRecord | TombstoneRecord;

/** Where a replica's record was in its log when it was listed. Meaningless on any other node. */
export interface ListedLocation {
  readonly key: ObjectKey;
  readonly recordAt: number;
  readonly recordBytes: number;
}

/** Operations kept in a record's history (protocol#retries). */
export const MAX_OP_HISTORY = 8;

/** Returns the record as a listing has it: without the operation history and the chunk checksums. */
export function omitHistory(record: ObjectRecord): ObjectRecord {
  return record.kind === 'object'
    ? { ...record, ops: [], body: { ...record.body, chunkCrcs: [] } }
    : { ...record, ops: [] };
}

/** Describes the body of a record that has none. An empty body is never staged or fetched. */
export function describeEmptyBody({ hlc, nodeId }: Ballot): RecordBody {
  const bodyId = (hlc.toString(16) + nodeId).slice(0, ID_HEX_LENGTH) as BodyId;
  return { bodyId, size: 0, digest: EMPTY_SHA256, where: 'inline', chunkCrcs: [] };
}

/** Stands in for the digest of a damaged body when neither its record nor its file can state it. */
export const UNKNOWN_DIGEST = '0'.repeat(64);

/**
 * The records of one object key. Every change to the key commits by one compare-and-swap on its head. All other
 * registers are rows, and writing a row never changes the key's versions. All property names are part of the stored
 * format. Source: protocol#objects.
 */
import { getBallotWallMs } from '../../common/domain/registers/ballot.ts';
import {
  withProtection,
  type ObjectMetadata,
  type ObjectProtection,
  type Version,
  type VersionIdentity,
} from './object-version.ts';
import type { RowId } from './row-names.ts';
import { parseSeq, type Seq } from './seq.ts';

/** Identifies a bucket among those that have had its name, and the revision of its settings. */
export interface BucketStamp {
  readonly id: Seq;
  readonly generation: Seq;
}

/** The stamp of the built-in bucket, which has no record and never changes. A stored head omits it. */
export const BUILT_IN_STAMP: BucketStamp = { id: '', generation: '' };

export function isBuiltIn({ id }: Pick<BucketStamp, 'id'>): boolean {
  return id === BUILT_IN_STAMP.id;
}

/**
 * Whether a head under a bucket's name belongs to the bucket with this ID. A head with the built-in stamp is from a
 * time when names needed no bucket. It is unadopted until a bucket has the name, and then belongs to that bucket.
 */
export function isInBucket({ bucket }: Head, id: Seq): boolean {
  return bucket.id === id || isBuiltIn(bucket);
}

/** A committed change to a row. It holds absolute values, so applying it again is harmless. */
export type PendingChange =
  | { readonly kind: 'delete'; readonly row: RowId }
  | { readonly kind: 'protect'; readonly row: RowId; readonly set: Partial<ObjectProtection> }
  | { readonly kind: 'upload'; readonly row: RowId; readonly set: UploadState };

/** Named as in [S3] "Event notification types and destinations". */
export const EVENT_TYPES = [
  'ObjectCreated:Put',
  'ObjectCreated:Post',
  'ObjectCreated:Copy',
  'ObjectCreated:CompleteMultipartUpload',
  'ObjectRemoved:Delete',
  'ObjectRemoved:DeleteMarkerCreated',
  'LifecycleExpiration:Delete',
  'LifecycleExpiration:DeleteMarkerCreated',
  'ObjectTagging:Put',
  'ObjectTagging:Delete',
  'ObjectAcl:Put',
  'ObjectRetention:Put',
  'ObjectLegalHold:Put',
] as const;
export type EventType = (typeof EVENT_TYPES)[number];

export interface ChangeEvent {
  /** The sequencer: it increases with each commit to the key. */
  readonly seq: Seq;
  /** Unix milliseconds. Absent if it is the time in `seq`. */
  readonly timeMs?: number;
  readonly type: EventType;
  readonly bucketId: Seq;
  readonly versionId: string;
  /** Null for a delete marker. The ETag is in its stored form, which may be encrypted, or "" for SSE-C. */
  readonly object: { readonly size: number; readonly etag: string } | null;
  /** The canonical user ID of the requester, or null for an anonymous client. */
  readonly principal: string | null;
  /** Only for a new object that a webhook is waiting for. */
  readonly metadata?: Pick<ObjectMetadata, 'contentType' | 'user'> & Partial<Pick<ObjectMetadata, 'headers'>>;
}

/** Returns the time of the change in Unix milliseconds. */
export function getEventTimeMs({ timeMs, seq }: ChangeEvent): number {
  return timeMs ?? getBallotWallMs(parseSeq(seq));
}

export interface OutboxEvent extends ChangeEvent {
  /** The IDs of the subscriptions that have not yet received the event. */
  readonly subscriptions: readonly string[];
}

/** What a client's change to the versions of a key left in its head. A rewind keeps the changes since its start. */
export interface ClientWrite {
  /** The generation of the bucket's settings. */
  readonly generation: Seq;
  /** Of the current version, in Unix milliseconds, or 0 if there was none. */
  readonly modifiedMs: number;
}

/** Why bucket replication has not copied a version. Each lasts until a client or an operator removes its cause. */
export const COPY_FAILURES = ['sse-c', 'kms-key', 'object-key', 'metadata', 'rejected', 'conflict', 'corrupt'] as const;
export type CopyFailure = (typeof COPY_FAILURES)[number];
export type CopyOutcome = 'copied' | 'unavailable' | CopyFailure;

/** What bucket replication last found out about the copy of the current version. */
export interface CopyRecord {
  /** The record counts only while this equals `computeCopyId`. */
  readonly id: string;
  readonly outcome: CopyOutcome;
}

export interface Head {
  /** Null if the key has no versions. */
  readonly current: Version | null;
  /** The formatted ballot of the last change to `current`. It is the `x-dht-version` token. */
  readonly revision: string;
  /** The latest null version, which may since have been deleted. */
  readonly nullSeq: Seq | null;
  /** Whether that version was deleted, for a snapshot restore. Null if it has always been current, or if unknown. */
  readonly isNullDeleted: boolean | null;
  /** If false, no writer can be copying `current` to a row, so destroying it needs no tombstone there. */
  readonly isArchivable: boolean;
  /**
   * Only the row of `current` has its body, because two registers cannot share an inline one. That row also receives
   * every change of the version's protection, so the version needs no archiving.
   */
  readonly isBodyInRow: boolean;
  /** Some version may have an imported ID. */
  readonly hasAliases: boolean;
  /** A current version was discarded, and no object was written since. The off-site copy may be all that is left. */
  readonly isAfterDiscard: boolean;
  /** The bucket of the last commit. */
  readonly bucket: BucketStamp;
  /** Null if it is the last commit, or if unknown. Use `getLastClientWrite`. */
  readonly clientWrite: ClientWrite | null;
  readonly pending: readonly PendingChange[];
  /** Oldest first. */
  readonly events: readonly OutboxEvent[];
  /** For each `latest-state` subscription that has yet to see it, the last commit to the key. */
  readonly dirty: Readonly<Record<string, Seq>>;
  /** Null if unknown. A commit that changes the current version or its tags removes it. */
  readonly copy: CopyRecord | null;
}

export const EMPTY_HEAD: Head = {
  current: null,
  revision: '',
  nullSeq: null,
  isNullDeleted: null,
  isArchivable: false,
  isBodyInRow: false,
  hasAliases: false,
  isAfterDiscard: false,
  bucket: BUILT_IN_STAMP,
  clientWrite: null,
  pending: [],
  events: [],
  dirty: {},
  copy: null,
};

/** A row's stamp is the version of the head on whose behalf it was last written. */
export interface Stamped {
  readonly stamp: Seq;
}

export interface VersionRow extends Stamped {
  readonly version: Version;
}

export interface AliasRow extends Stamped {
  readonly seq: Seq;
}

export interface EventSegment {
  readonly events: readonly OutboxEvent[];
}

/** The part of an upload row that only the key's transactions change. */
export interface UploadState {
  readonly state: 'open' | 'attached' | 'garbage';
  /** The number of versions whose data is this upload. */
  readonly refs: number;
  /** Null if the upload was never completed. */
  readonly manifestId: string | null;
  /**
   * The version that completing the upload created, for a repeated request. A plan sets it to null, and the commit
   * fills it in. Later changes omit it, so it stays.
   */
  readonly completion?: VersionIdentity | null;
  /** When a request last renewed the open upload, in Unix milliseconds (upload-activity.ts). */
  readonly activeMs?: number;
}

export interface UploadRow<Parameters = unknown> extends Stamped, UploadState {
  /** The parameters of CreateMultipartUpload. */
  readonly parameters: Parameters;
  /** Some parts may be stored outside the key's partition. Set before the first such part is written. */
  readonly isSpread: boolean;
  /** The upload is attached, and the parts and manifests that it does not use have been deleted. */
  readonly isSwept: boolean;
}

export function getLastClientWrite({ clientWrite, bucket, current }: Head): ClientWrite {
  return clientWrite ?? { generation: bucket.generation, modifiedMs: current?.modifiedMs ?? 0 };
}

export function hasUndeliveredChanges({ events, dirty }: Head): boolean {
  return events.length > 0 || Object.keys(dirty).length > 0;
}

export function findPending({ pending }: Pick<Head, 'pending'>, row: RowId): PendingChange | undefined {
  return pending.find((candidate) => candidate.row.table === row.table && candidate.row.id === row.id);
}

/** Applies the head's pending changes to a noncurrent version that was read from its row. Null means deleted. */
export function overlayPending(head: Head, row: RowId, version: Version): Version | null {
  const change = findPending(head, row);
  if (change?.kind === 'delete') return null;
  if (change?.kind !== 'protect' || version.kind !== 'object') return version;
  return withProtection(version, change.set);
}

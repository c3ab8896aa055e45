/** Shared vocabulary of a restore from volume snapshots. Source: protocol#snapshot-restore. */
import { MAX_HLC_SKEW_MS } from '../limits.ts';
import type { Layout, RecoveryRecord } from './layout.ts';
import { PARTITION_KEY_END, ROW_PREFIX, TABLE_CODES } from '../registers/partition.ts';
import { isLostRecord } from '../registers/lost-record.ts';
import { isReservedName } from '../registers/reserved-name.ts';
import type { ObjectRecord } from '../registers/stored-object.ts';

/**
 * A node's progress, in order. `gathering`: it waits for the other members. `adopted`: it has stored the restore
 * layout. `copied`: it has the newest record of each of its registers. `merged`: it also has the salvage rows.
 * `running`: it takes part in the ordinary protocol.
 */
export const RESTORE_STAGES = ['gathering', 'adopted', 'copied', 'merged', 'running'] as const;
export type RestoreStage = (typeof RESTORE_STAGES)[number];

export const MAX_RESTORE_ID_LENGTH = 63;

/** The durable state of an unfinished restore. */
export interface RestoreProgress {
  readonly id: string;
  readonly stage: RestoreStage;
  /** Unix milliseconds of the last write in this node's snapshot, or 0 if it has no records. */
  readonly lastWriteMs: number;
}

/** Salvage rows name the partitions that need reconciliation. Those with an ID hold a head that lost the merge. */
export const SALVAGE_PREFIX = ROW_PREFIX + TABLE_CODES.salvage;

/** The rows of the parts of multipart uploads. */
export const PART_PREFIX = ROW_PREFIX + TABLE_CODES.part;
/** The rows of noncurrent versions. */
export const VERSION_PREFIX = ROW_PREFIX + TABLE_CODES.version;
/** Starts the ID of a salvage row that holds a deleted version row. The ID of a head is hexadecimal. */
export const SALVAGED_ROW_TAG = 'v';

/** A record's ballot predates its commit, and comes from another node's clock. */
const CUT_MARGIN_MS = 5 * MAX_HLC_SKEW_MS;
/** Node names contain no spaces, so this cannot be the coordinator of a forced recovery. */
const AUTHOR_PREFIX = 'restore ';
/** The `by` field of the recovery record that `dht salvage` adds to the layout. */
export const SALVAGE_AUTHOR = 'dht salvage';

export function formatSalvageName(partitionKey: string, id: string): string {
  return SALVAGE_PREFIX + partitionKey + PARTITION_KEY_END + id;
}

/** Returns the `by` field of the recovery record that a restore adds to the layout. */
export function formatRestoreAuthor(id: string): string {
  return AUTHOR_PREFIX + id;
}

/** Returns null for a forced recovery. */
export function getRestoreId({ by }: RecoveryRecord): string | null {
  return by.startsWith(AUTHOR_PREFIX) ? by.slice(AUTHOR_PREFIX.length) : null;
}

export function findRestore(layout: Layout | null, id: string): RecoveryRecord | null {
  return layout?.recoveries.find((record) => getRestoreId(record) === id) ?? null;
}

export function countRestores(layout: Layout | null): number {
  return layout?.recoveries.filter((record) => getRestoreId(record) !== null).length ?? 0;
}

/** Returns the epoch in the ballots of rollbacks and salvage rows. No layout ever had it. */
export function getMergeEpoch(restore: Pick<RecoveryRecord, 'epoch'>): number {
  return restore.epoch - 1;
}

/** Whether a write with this timestamp (Unix milliseconds) may have committed after the first snapshot. */
export function mayFollowFirstSnapshot(writtenMs: number, restore: Pick<RecoveryRecord, 'atMs'>): boolean {
  return writtenMs >= restore.atMs - CUT_MARGIN_MS;
}

/**
 * Whether a restore may undo the record because the snapshots lack another register. It may be the head of a multipart
 * object, or the tombstone of a null version that such a write has replaced.
 */
export function mayBeUndone(name: string, record: ObjectRecord): boolean {
  if (record.kind === 'tombstone') return name.startsWith(VERSION_PREFIX);
  return record.body.size === 0 && record.isHidden !== true && !isReservedName(name);
}

/**
 * Tells which of a key's earlier heads the reconciliation can need besides this one, if this one is readable.
 *
 * @returns `none` if it holds the key's only version, as in an unversioned bucket. `any` if its null version may lack
 *   parts or a row, so that an earlier one may have to return. Otherwise `versions`: those that are noncurrent in it.
 */
export function findHeadDependencies(head: ObjectRecord): 'none' | 'versions' | 'any' {
  if (head.kind !== 'object') return 'versions';
  if (head.value === undefined || isLostRecord(head)) return 'any';
  const { current, nullSeq, isNullDeleted, isBodyInRow } = JSON.parse(head.value) as StoredHeadFields;
  if (current?.id !== 'null') return nullSeq && isNullDeleted !== true ? 'any' : 'versions';
  if (isBodyInRow === true || current.content?.data.kind === 'upload') return 'any';
  return current.prev === null ? 'none' : 'versions';
}

/** See model/records/record-codec.ts, which this layer cannot import. */
interface StoredHeadFields {
  readonly current?: { id: string; prev: string | null; content?: { data: { kind: string } } } | null;
  readonly nullSeq?: string | null;
  readonly isNullDeleted?: boolean | null;
  readonly isBodyInRow?: boolean;
}

/** Whether the record of a version row holds a version other than the null version. */
export function holdsVersionWithId(row: ObjectRecord): boolean {
  if (row.kind !== 'object' || row.value === undefined || isLostRecord(row)) return false;
  const { version } = JSON.parse(row.value) as { readonly version?: { readonly id: string } };
  return version !== undefined && version.id !== 'null';
}

/** The members of a plain copy derive the same ID without communicating. */
export function formatCopyRestoreId(layout: Layout | null): string {
  return `plain-copy-${countRestores(layout) + 1}`;
}

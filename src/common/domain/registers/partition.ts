/**
 * Partitions are groups of registers at one ring position, so they share a replica set and fail together.
 *
 *   NUL NUL table partitionKey NUL id   a row, at the position of the name `partitionKey`; `table` is one character
 *   NUL SOH name                        a system record (bucket, user or keyring), at SYSTEM_POSITION
 *
 * These names are part of the stored format. Source: protocol#placement.
 */
import type { Position } from '../cluster/ring-position.ts';

export const ROW_PREFIX = '\0\0';
export const SYSTEM_PREFIX = '\0\x01';
/** System records that hold statistics. They change often and are measured again if lost, so nodes keep no copy. */
export const USAGE_PREFIX = `${SYSTEM_PREFIX}usage/`;
/** Present if the cluster requires authentication. A recovery that may have lost it creates it again. */
export const AUTH_REQUIRED_NAME = `${SYSTEM_PREFIX}auth-required`;
/** Sorts before every character of a partition key, so the rows of a table are ordered by partition key first. */
export const PARTITION_KEY_END = '\0';
/** Forms a token range of its own, with up to SYSTEM_REPLICAS replicas. */
export const SYSTEM_POSITION = 0 as Position;
export const SYSTEM_REPLICAS = 5;

/** The `table` character of a row's name. */
export const TABLE_CODES = {
  /** Maps an imported version ID to its sequence number. */
  alias: 'a',
  /** Events that did not fit in the head, oldest first. */
  events: 'e',
  /** The entry of an open upload for ListMultipartUploads. */
  'upload-entry': 'l',
  manifest: 'm',
  part: 'p',
  /** Exists only during a restore from snapshots. */
  salvage: 's',
  upload: 'u',
  /** A noncurrent version, newest first. */
  version: 'v',
} as const;

export function isSystemName(name: string): boolean {
  return name.startsWith(SYSTEM_PREFIX);
}

/** Returns the partition key of a row name or of a prefix that contains the whole key, and otherwise null. */
export function findPartitionKey(name: string): string | null {
  if (!name.startsWith(ROW_PREFIX)) return null;
  const end = name.indexOf(PARTITION_KEY_END, ROW_PREFIX.length + 1);
  return end < 0 ? null : name.slice(ROW_PREFIX.length + 1, end);
}

/** Whether all names with this prefix lie in one partition. Listing them is a range read of one replica set. */
export function isPartitionPrefix(prefix: string): boolean {
  return isSystemName(prefix) || findPartitionKey(prefix) !== null;
}

/**
 * Size limits and timeouts for transfers of object data (bodies). They are injectable so that the simulator can
 * exercise every limit with bodies of a few kilobytes. Production always uses BODY_LIMITS.
 */
import {
  MAX_BODY_LAG_BYTES,
  BODY_LINGER_MS,
  BODY_STALL_TIMEOUT_MS,
  CHUNK_BYTES,
  MAX_INLINE_BODY_BYTES,
  MIN_CODED_BODY_BYTES,
  STAGING_TTL_MS,
} from '../limits.ts';
import { LOGGED_STRIPES_VERSION, type VersionSpan } from '../cluster/protocol-versions.ts';
import { getShardSize } from './erasure-code.ts';

export interface BodyLimits {
  /** Largest *small* body: one that is always held in memory, and is read with its record. At most `chunkBytes`. */
  readonly inlineBytesMax: number;
  /** With an erasure code, a body of at least this size is stored as shards even if it is small. */
  readonly codedBytesMin: number;
  /** The bodies that may be stored in the log: any of one stripe, or (for tests) only small ones. */
  readonly loggedBodies: 'stripes' | 'small' | 'small-copies';
  /** The unit of transfers, checksums and failover between replicas. */
  readonly chunkBytes: number;
  /** A replica that lags an upload by more than this is dropped from the upload and repaired later. */
  readonly lagBytesMax: number;
  /** A transfer is aborted after this long without progress. */
  readonly progressTimeoutMs: number;
  /** How long the body of an overwritten object is kept after its last read, so that in-flight reads can finish. */
  readonly lingerMs: number;
  /** How long an uploaded body is kept if no object record references it. */
  readonly stagingTtlMs: number;
  /** Body files kept open between reads. The default suits an open file limit of 1,024 (see `fitOpenFiles`). */
  readonly handlesMax: number;
  /** Corrupt bodies with a mark in memory, at up to 300 bytes each. The index holds further marks. */
  readonly damageMarksMax: number;
  /** Files that the inventory compares with one walk of the index, at 17 bytes of memory each. */
  readonly inventoryFilesMax: number;
  /** Orphans that one round of the inventory reports, at about 300 bytes of memory each. */
  readonly inventoryOrphansMax: number;
  /** An extra pause after each step of the inventory, which makes that of a small store last. */
  readonly inventoryPauseMs: number;
}

export const BODY_LIMITS: BodyLimits = {
  inlineBytesMax: MAX_INLINE_BODY_BYTES,
  codedBytesMin: MIN_CODED_BODY_BYTES,
  loggedBodies: 'stripes',
  chunkBytes: CHUNK_BYTES,
  lagBytesMax: MAX_BODY_LAG_BYTES,
  progressTimeoutMs: BODY_STALL_TIMEOUT_MS,
  lingerMs: BODY_LINGER_MS,
  stagingTtlMs: STAGING_TTL_MS,
  handlesMax: 64,
  damageMarksMax: 25_000,
  inventoryFilesMax: 1_000_000,
  inventoryOrphansMax: 50_000,
  inventoryPauseMs: 0,
};

/** Returns the size in bytes from which an erasure code applies. A body that is not small is always coded. */
export function getMinCodedBytes({ codedBytesMin, inlineBytesMax }: BodyLimits): number {
  return Math.min(codedBytesMin, inlineBytesMax + 1);
}

/** A body, as far as it decides where its fragments are stored. A fragment is one replica's shard or copy. */
export interface CodedSize {
  readonly size: number;
  /** Absent for full copies. */
  readonly dataShards?: number | undefined;
}

/** Whether each fragment is at most one chunk. */
export function isOneStripe({ size, dataShards }: CodedSize, { chunkBytes }: Pick<BodyLimits, 'chunkBytes'>): boolean {
  return getShardSize(size, dataShards) <= chunkBytes;
}

/**
 * Whether the fragments of a body that is not a small copy may be stored in the log instead of in files.
 *
 * @param minVersion - Of the layout.
 */
export function hasLoggedFragments(body: CodedSize, limits: BodyLimits, minVersion: number): boolean {
  const { loggedBodies, inlineBytesMax } = limits;
  if (loggedBodies === 'stripes' && minVersion >= LOGGED_STRIPES_VERSION) return isOneStripe(body, limits);
  return loggedBodies !== 'small-copies' && body.size <= inlineBytesMax;
}

/** Returns the minimum version that a node with these `versions` wants for a layout. */
export function getWantedVersion(limits: BodyLimits, versions: VersionSpan): number {
  return limits.loggedBodies === 'stripes' && versions.max >= LOGGED_STRIPES_VERSION
    ? Math.max(LOGGED_STRIPES_VERSION, versions.min)
    : versions.min;
}

/**
 * Free-space watermarks. They follow from the reserve, which is what deletion and compaction need.
 *
 * ```
 *   ample --reserve + margin--> low --reserve--> full --3/8 of the reserve--> read-only
 * ```
 * `low` logs a warning. `full` rejects client uploads. `read-only` rejects all object data but accepts Paxos promises,
 * tombstones, cluster layouts and metadata for data that is already stored.
 *
 * Leaving a level requires one seventh more free space, which prevents flapping; space-guard.ts limits how
 * long that rejects writes. Inodes have watermarks too, because each large object uses a file.
 *
 * The ballast file (space reserved for the write-ahead log) always counts as used, even after it is released.
 * Source: protocol#overload; [Elasticsearch] "Disk-based shard allocation settings".
 */
export type SpaceLevel = 'ample' | 'low' | 'full' | 'read-only';

export const SPACE_LEVELS: readonly SpaceLevel[] = ['ample', 'low', 'full', 'read-only'];

export type VolumeResource = 'bytes' | 'inodes';

export interface VolumeSpace {
  /** Equal for volumes that share their space. 0 or absent if unknown. */
  readonly fileSystemId?: number | undefined;
  /** 0 if unlimited or unknown. */
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** Uploads are rejected below this many free bytes. Absent from a report without details. */
  readonly reserveBytes?: number | undefined;
}

const MIB = 2 ** 20;
const GIB = 2 ** 30;
/** Deletes are logged before they free anything, and their segments stay for two checkpoint intervals. */
const DELETION_BYTES = 2 * 256 * MIB;
/** A compaction pass copies up to one checkpoint interval, into at most half of the free space. */
const COMPACTION_BYTES = 2 * 256 * MIB;
/** A small volume needs less, because its log segments shrink with it. This fraction holds 20 of them. */
const MAX_RESERVE_FRACTION = 0.08;
/** The part of the reserve that repair must leave too. */
const READ_ONLY_FRACTION = 3 / 8;
/** How far above the reserve `low` starts. */
const LOW_MARGIN = { fraction: 0.07, maxBytes: 10 * GIB, maxInodes: 90_000 };
/** Deletes need hardly any inodes, but uploads can take thousands between two samples. */
const MAX_RESERVE_INODES = 10_000;
/** To drop below a level, the free space must reach this multiple of the level's threshold. */
const HYSTERESIS_FACTOR = 8 / 7;
/** The size of a Btrfs or ZFS file system changes between the samples of two nodes. */
const MAX_SIZE_DRIFT = 0.05;

/** Free space (one log segment) that no body file may use, so that deletes and Paxos promises can still be logged. */
export const MIN_RESERVE_BYTES = 64 * MIB;

/** Starts the detail of a rejection that ends once deleted data is freed. A fault has no field for that. */
export const RECLAIMING_DETAIL = 'the space of deleted objects is being freed';

/** Stands for any larger size, such as the 8 EiB of Amazon EFS, which peer messages and JSON cannot carry. */
export const MAX_VOLUME_BYTES = Number.MAX_SAFE_INTEGER;

/** False for an elastic file system, and for one that reports no size. */
export function hasFixedSize(totalBytes: number): boolean {
  return totalBytes > 0 && totalBytes < MAX_VOLUME_BYTES;
}

type Drive = Pick<VolumeSpace, 'fileSystemId'> & { readonly totalBytes: number | null };

/** Compares the sizes too, because the directories of one mount can have their own quotas or backing drives. */
export function isSameFileSystem(a: Drive, b: Drive): boolean {
  if (!a.fileSystemId || a.fileSystemId !== b.fileSystemId) return a === b;
  return Math.abs((a.totalBytes ?? 0) - (b.totalBytes ?? 0)) <= MAX_SIZE_DRIFT * (a.totalBytes ?? 0);
}

/** Adds up a value over the members that share a file system with `volume`, which must be one of `volumes`. */
export function sumSharing<Id>(volumes: ReadonlyMap<Id, Drive>, volume: Drive, getValue: (id: Id) => number): number {
  let sum = 0;
  volumes.forEach((other, id) => (sum += isSameFileSystem(volume, other) ? getValue(id) : 0));
  return sum;
}

/**
 * Returns the reserve of a volume, without the room for large checkpoints that space-ledger.ts adds.
 *
 * @param configuredMib - The value of --disk-reserve.
 */
export function computeReserveBytes(totalBytes: number, configuredMib: number | null = null): number {
  if (configuredMib !== null) return configuredMib * MIB;
  return Math.min(DELETION_BYTES + COMPACTION_BYTES, MAX_RESERVE_FRACTION * totalBytes);
}

export function computeReserveInodes(totalInodes: number): number {
  return Math.min(MAX_RESERVE_INODES, MAX_RESERVE_FRACTION * totalInodes);
}

/** Returns the reported reserve, or else an estimate. */
function getReserveBytes({ totalBytes, reserveBytes }: Omit<VolumeSpace, 'freeBytes'>): number {
  return reserveBytes ?? Math.min(0.08 * totalBytes, 100 * GIB);
}

/** Returns the bytes of a volume that uploads cannot use. */
export function getUnusableBytes(volume: Omit<VolumeSpace, 'freeBytes'>): number {
  return Math.max(getReserveBytes(volume), MIN_RESERVE_BYTES);
}

/** Returns the part of a reserve that repair, uploads in flight and a conversion from MinIO may borrow. */
export function getLendableBytes(reserveBytes: number): number {
  return Math.max(0, reserveBytes - Math.max(READ_ONLY_FRACTION * reserveBytes, MIN_RESERVE_BYTES));
}

export function computeByteLevel(volume: VolumeSpace, previous: SpaceLevel = 'ample'): SpaceLevel {
  if (volume.totalBytes === 0) return 'ample';
  const margin = Math.min(LOW_MARGIN.fraction * volume.totalBytes, LOW_MARGIN.maxBytes);
  return computeLevel(volume.freeBytes, getReserveBytes(volume), margin, previous);
}

/** A `total` of 0 means unlimited. */
export function computeInodeLevel(total: number, free: number, previous: SpaceLevel): SpaceLevel {
  const margin = Math.min(LOW_MARGIN.fraction * total, LOW_MARGIN.maxInodes);
  return computeLevel(free, computeReserveInodes(total), margin, previous);
}

function computeLevel(free: number, reserve: number, margin: number, previous: SpaceLevel): SpaceLevel {
  const isBelow = (level: SpaceLevel, threshold: number): boolean =>
    free < threshold * (isAtLeast(previous, level) ? HYSTERESIS_FACTOR : 1);
  if (isBelow('read-only', READ_ONLY_FRACTION * reserve)) return 'read-only';
  if (isBelow('full', reserve)) return 'full';
  return isBelow('low', reserve + margin) ? 'low' : 'ample';
}

/**
 * Whether repair traffic is accepted. It continues after client uploads stop, because redundancy matters more than the
 * remaining space. Otherwise a nearly full node would accept new objects while never repairing the writes it missed.
 */
export function acceptsRepairs(level: SpaceLevel): boolean {
  return level !== 'read-only';
}

/** A small volume rejects body files while its level is still ample (MIN_RESERVE_BYTES). */
export function isShortOfSpace(volume: {
  readonly level: SpaceLevel;
  readonly lastRejection?: string | null;
}): boolean {
  return volume.level !== 'ample' || (volume.lastRejection ?? null) !== null;
}

export function maxSpaceLevel(levels: readonly SpaceLevel[]): SpaceLevel {
  return SPACE_LEVELS.findLast((level) => levels.includes(level)) ?? 'ample';
}

export function minSpaceLevel(levels: readonly SpaceLevel[]): SpaceLevel {
  return SPACE_LEVELS.find((level) => levels.includes(level)) ?? 'ample';
}

/** Whether `level` is at least as full as `threshold`. */
export function isAtLeast(level: SpaceLevel, threshold: SpaceLevel): boolean {
  return SPACE_LEVELS.indexOf(level) >= SPACE_LEVELS.indexOf(threshold);
}

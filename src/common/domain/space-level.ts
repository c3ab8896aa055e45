/**
 * Disk usage watermarks.
 *
 * ```
 *   ample --85%--> low --92%--> full --97%--> read-only
 * ```
 * `low` raises an alert. `full` rejects client uploads. `read-only` rejects all object data but accepts Paxos promises,
 * tombstones, cluster layouts and metadata for data that is already stored.
 *
 * Each threshold is capped by an absolute amount (`freeMax`), because 15% free on a 20 TB volume is no cause for an
 * alert. Leaving a level requires one seventh more free space, which prevents flapping; space-guard.ts limits how
 * long that rejects writes. Inodes have watermarks too, because each large object uses a file.
 *
 * The ballast file (space reserved for the write-ahead log) always counts as used, even after it is released.
 * Source: protocol#overload; [Elasticsearch] "Disk-based shard allocation settings".
 */
export type SpaceLevel = 'ample' | 'low' | 'full' | 'read-only';

export const SPACE_LEVELS: readonly SpaceLevel[] = ['ample', 'low', 'full', 'read-only'];

export type VolumeResource = 'bytes' | 'inodes';

interface Watermark {
  readonly level: SpaceLevel;
  /** The level applies below this fraction of free space. */
  readonly freeFraction: number;
  /** Absolute cap on the free-space threshold. */
  readonly freeMax: Readonly<Record<VolumeResource, number>>;
}

const GIB = 2 ** 30;
/** In order of increasing usage. */
const WATERMARKS = [
  { level: 'low', freeFraction: 0.15, freeMax: { bytes: 200 * GIB, inodes: 1_000_000 } },
  { level: 'full', freeFraction: 0.08, freeMax: { bytes: 100 * GIB, inodes: 100_000 } },
  { level: 'read-only', freeFraction: 0.03, freeMax: { bytes: 40 * GIB, inodes: 10_000 } },
] as const satisfies readonly Watermark[];
/** To drop below a level, the free space must reach this multiple of the level's threshold. */
const HYSTERESIS_FACTOR = 8 / 7;

/** Returns the free bytes below which a volume of this size rejects client uploads. */
export function getFullThresholdBytes(total: number): number {
  const { freeFraction, freeMax } = WATERMARKS[1];
  return Math.min(freeFraction * total, freeMax.bytes);
}

/** Free space (one log segment) that bodies may not use, so that deletes and Paxos promises can still be logged. */
export const RESERVE_BYTES = 64 * 1024 * 1024;

/** Returns the bytes of a volume that uploads cannot use. */
export function getUnusableBytes(total: number): number {
  return Math.max(getFullThresholdBytes(total), RESERVE_BYTES);
}

/** Returns the bytes between `full` and `read-only`, which a conversion from MinIO may borrow for keys in flight. */
export function getLendableBytes(total: number): number {
  const { freeFraction, freeMax } = WATERMARKS[2];
  return getUnusableBytes(total) - Math.max(Math.min(freeFraction * total, freeMax.bytes), RESERVE_BYTES);
}

/** Returns the level for the given usage. A `total` of 0 means unlimited. */
export function computeSpaceLevel(
  resource: VolumeResource,
  { total, free }: { readonly total: number; readonly free: number },
  previous: SpaceLevel,
): SpaceLevel {
  let level: SpaceLevel = 'ample';
  for (const watermark of WATERMARKS) {
    const threshold = Math.min(watermark.freeFraction * total, watermark.freeMax[resource]);
    const wasReached = isAtLeast(previous, watermark.level);
    if (free < threshold * (wasReached ? HYSTERESIS_FACTOR : 1)) level = watermark.level;
  }
  return level;
}

/**
 * Whether repair traffic is accepted. It continues after client uploads stop, because redundancy matters more than the
 * remaining space. Otherwise a nearly full node would accept new objects while never repairing the writes it missed.
 */
export function acceptsRepairs(level: SpaceLevel): boolean {
  return level !== 'read-only';
}

export function maxSpaceLevel(levels: readonly SpaceLevel[]): SpaceLevel {
  return SPACE_LEVELS.findLast((level) => levels.includes(level)) ?? 'ample';
}

/** Whether `level` is at least as full as `threshold`. */
export function isAtLeast(level: SpaceLevel, threshold: SpaceLevel): boolean {
  return SPACE_LEVELS.indexOf(level) >= SPACE_LEVELS.indexOf(threshold);
}

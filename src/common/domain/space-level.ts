/**
 * How full the volume of a node is, in four steps, and when one becomes another.
 *
 *   ample --85 %--> low --92 %--> full --97 %--> read-only
 *                   alarm         no clients'    no body at all; promises, tombstones, layouts
 *                                 files          and records whose bodies are here still go on
 *
 * A step is reached when either of two things is left: that part of the volume, or, on a large one, so much that
 * nothing is pressing (`freeMax`): 15 % of 20 TB is no reason for an alarm. It is left again only with a seventh more
 * than that free, so that a node doesn't waver between two steps.
 *
 * Inodes count as bytes do: many large objects, a file each, may use them up on a volume that has plenty of space.
 *
 * Bytes that are kept free for the log (the ballast) count as used whether they are there or not: giving them up makes
 * no room for files. Source: protocol#overload; [Elasticsearch] "Disk-based shard allocation settings".
 */
export type SpaceLevel = 'ample' | 'low' | 'full' | 'read-only';

export const SPACE_LEVELS: readonly SpaceLevel[] = ['ample', 'low', 'full', 'read-only'];

/** What a volume has a limited number of. An inode is what each file and each directory takes. */
export type VolumeResource = 'bytes' | 'inodes';

interface Mark {
  readonly level: SpaceLevel;
  /** Part of the volume that is free at most. */
  readonly freePart: number;
  /** What is free at most, whatever part of the volume that is. */
  readonly freeMax: Readonly<Record<VolumeResource, number>>;
}

const GIB = 2 ** 30;
/** The emptiest volume first. */
const MARKS = [
  { level: 'low', freePart: 0.15, freeMax: { bytes: 200 * GIB, inodes: 1_000_000 } },
  { level: 'full', freePart: 0.08, freeMax: { bytes: 100 * GIB, inodes: 100_000 } },
  { level: 'read-only', freePart: 0.03, freeMax: { bytes: 40 * GIB, inodes: 10_000 } },
] as const satisfies readonly Mark[];
/** Free space with which a step is left, as a multiple of that with which it is reached. */
const LEAVE_FACTOR = 8 / 7;

/** Free bytes below which a volume of this size takes no clients' files. */
export function fullAtFreeBytes(total: number): number {
  const { freePart, freeMax } = MARKS[1];
  return Math.min(freePart * total, freeMax.bytes);
}

/** `total` 0: there is no limit. `before`: the level so far. */
export function spaceLevel(
  resource: VolumeResource,
  { total, free }: { readonly total: number; readonly free: number },
  before: SpaceLevel,
): SpaceLevel {
  let level: SpaceLevel = 'ample';
  for (const mark of MARKS) {
    const reached = Math.min(mark.freePart * total, mark.freeMax[resource]);
    const isThere = isAtLeast(before, mark.level);
    if (free < reached * (isThere ? LEAVE_FACTOR : 1)) level = mark.level;
  }
  return level;
}

/**
 * Whether copies of what a quorum chose still come in: longer than clients' files, because redundancy is worth more
 * than the last space. Were it the other way round, a node that was away once would lack what it missed for as long as
 * its volume is that full, while it goes on taking new files.
 */
export function takesCopies(level: SpaceLevel): boolean {
  return level !== 'read-only';
}

export function fullest(levels: readonly SpaceLevel[]): SpaceLevel {
  return SPACE_LEVELS.findLast((level) => levels.includes(level)) ?? 'ample';
}

/** Whether the volume is as full as `than`, or fuller. */
export function isAtLeast(level: SpaceLevel, than: SpaceLevel): boolean {
  return SPACE_LEVELS.indexOf(level) >= SPACE_LEVELS.indexOf(than);
}

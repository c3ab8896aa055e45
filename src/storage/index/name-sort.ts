/**
 * In-place three-way radix quicksort of byte strings stored in one buffer. Object names often share long prefixes,
 * which this algorithm examines once per partition instead of once per comparison.
 *
 * Source: [MultikeyQuicksort] "Multikey Quicksort".
 */

const INSERTION_SORT_THRESHOLD = 12;

/** Sorts `starts`, the offsets of strings in `arena`. Each string has a 2-byte big-endian length prefix. */
export function sortNames(arena: Buffer, starts: Uint32Array): void {
  sortRange(arena, starts, 0, starts.length, 0);
}

/** Sorts starts[from..to), whose strings share their first `equalBytes` bytes. */
function sortRange(arena: Buffer, starts: Uint32Array, from: number, to: number, equalBytes: number): void {
  let low = from;
  let high = to;
  let depth = equalBytes;
  while (high - low > INSERTION_SORT_THRESHOLD) {
    const middle = (low + high) >>> 1;
    const pivot = median(
      byteAt(arena, starts[low] ?? 0, depth),
      byteAt(arena, starts[middle] ?? 0, depth),
      byteAt(arena, starts[high - 1] ?? 0, depth),
    );
    let below = low;
    let above = high;
    for (let i = low; i < above;) {
      const start = starts[i] ?? 0;
      const byte = byteAt(arena, start, depth);
      if (byte < pivot) {
        starts[i++] = starts[below] ?? 0;
        starts[below++] = start;
      } else if (byte > pivot) {
        starts[i] = starts[--above] ?? 0;
        starts[above] = start;
      } else {
        i++;
      }
    }
    // Iterate on the largest partition and recurse on the others, which keeps the stack depth logarithmic.
    const equalCount = pivot < 0 ? 0 : above - below;
    const largest = Math.max(below - low, equalCount, high - above);
    const isBelowNext = below - low === largest;
    const isEqualNext = !isBelowNext && equalCount === largest;
    if (!isBelowNext) sortRange(arena, starts, low, below, depth);
    if (!isEqualNext && equalCount > 0) sortRange(arena, starts, below, above, depth + 1);
    if (isBelowNext || isEqualNext) sortRange(arena, starts, above, high, depth);
    if (isBelowNext) {
      high = below;
    } else if (isEqualNext) {
      low = below;
      high = above;
      depth++;
    } else {
      low = above;
    }
  }
  for (let i = low + 1; i < high; i++) {
    const start = starts[i] ?? 0;
    let at = i;
    for (; at > low && compareNames(arena, starts[at - 1] ?? 0, start) > 0; at--) starts[at] = starts[at - 1] ?? 0;
    starts[at] = start;
  }
}

/** Returns -1 past the end of the string, so that shorter strings sort first. */
function byteAt(arena: Buffer, start: number, depth: number): number {
  const length = ((arena[start] ?? 0) << 8) | (arena[start + 1] ?? 0);
  return depth < length ? (arena[start + 2 + depth] ?? 0) : -1;
}

function median(a: number, b: number, c: number): number {
  return Math.max(Math.min(a, b), Math.min(Math.max(a, b), c));
}

function compareNames(arena: Buffer, a: number, b: number): number {
  const aEnd = a + 2 + arena.readUInt16BE(a);
  const bEnd = b + 2 + arena.readUInt16BE(b);
  return arena.compare(arena, b + 2, bEnd, a + 2, aEnd);
}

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
    let equalStart = low;
    let equalEnd = high;
    for (let i = low; i < equalEnd;) {
      const start = starts[i] ?? 0;
      const byte = byteAt(arena, start, depth);
      if (byte < pivot) {
        starts[i++] = starts[equalStart] ?? 0;
        starts[equalStart++] = start;
      } else if (byte > pivot) {
        starts[i] = starts[--equalEnd] ?? 0;
        starts[equalEnd] = start;
      } else {
        i++;
      }
    }
    // Iterate on the largest partition and recurse on the others, which keeps the stack depth logarithmic.
    const equalCount = pivot < 0 ? 0 : equalEnd - equalStart;
    const largest = Math.max(equalStart - low, equalCount, high - equalEnd);
    const isLowerLargest = equalStart - low === largest;
    const isEqualLargest = !isLowerLargest && equalCount === largest;
    if (!isLowerLargest) sortRange(arena, starts, low, equalStart, depth);
    if (!isEqualLargest && equalCount > 0) sortRange(arena, starts, equalStart, equalEnd, depth + 1);
    if (isLowerLargest || isEqualLargest) sortRange(arena, starts, equalEnd, high, depth);
    if (isLowerLargest) {
      high = equalStart;
    } else if (isEqualLargest) {
      low = equalStart;
      high = equalEnd;
      depth++;
    } else {
      low = equalEnd;
    }
  }
  for (let i = low + 1; i < high; i++) {
    const start = starts[i] ?? 0;
    let insertIndex = i;
    for (; insertIndex > low && compareNames(arena, starts[insertIndex - 1] ?? 0, start) > 0; insertIndex--)
      starts[insertIndex] = starts[insertIndex - 1] ?? 0;
    starts[insertIndex] = start;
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

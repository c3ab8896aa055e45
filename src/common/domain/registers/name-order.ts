/**
 * Orders object keys (names) by their UTF-8 bytes, which equals code point order. JavaScript's own comparison uses
 * UTF-16 code units, and so sorts characters above U+FFFF (surrogate pairs) before those from U+E000 to U+FFFF.
 *
 * Names must be well-formed Unicode. Comparison takes linear time and does not allocate.
 */

/** Returns a negative number if a < b, zero if they are equal, and a positive number if a > b. */
export function compareNames(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    const unitA = a.charCodeAt(i);
    const unitB = b.charCodeAt(i);
    if (unitA !== unitB) return rankCodeUnit(unitA) - rankCodeUnit(unitB);
  }
  return a.length - b.length;
}

/**
 * Returns the smallest string that sorts after every name with this prefix, or null if there is none. The result is at
 * most one byte longer than the prefix.
 */
export function getPrefixUpperBound(prefix: string): string | null {
  const lastUnit = prefix.charCodeAt(prefix.length - 1);
  if (lastUnit + 1 < SURROGATES_START) return prefix.slice(0, -1) + String.fromCharCode(lastUnit + 1);
  const characters = Array.from(prefix);
  for (let last = characters.pop(); last !== undefined; last = characters.pop()) {
    const next = (last.codePointAt(0) as number) + 1;
    if (next <= MAX_CODE_POINT)
      return characters.join('') + String.fromCodePoint(next === SURROGATES_START ? SURROGATES_END : next);
  }
  return null;
}

const SURROGATES_START = 0xd800;
const SURROGATES_END = 0xe000;
const CODE_UNIT_COUNT = 0x10000;
const MAX_CODE_POINT = 0x10ffff;

/** Ranks surrogates above all other code units. */
function rankCodeUnit(unit: number): number {
  return unit >= SURROGATES_START && unit < SURROGATES_END ? unit + CODE_UNIT_COUNT : unit;
}

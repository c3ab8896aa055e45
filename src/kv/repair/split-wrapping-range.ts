/**
 * Splits a token range that wraps around zero into two that do not. Within each result, ring order matches the byte
 * order of keys, so a cursor needs only a plain comparison.
 */
import { ringSize, type Position, type TokenRange } from '../../common/domain/ring-position.ts';

export function splitWrappingRange(range: TokenRange, keyBits: number): readonly TokenRange[] {
  const last = (ringSize(keyBits) - 1) as Position;
  if (range.from < range.to || range.from === last) return [range];
  return [
    { from: range.from, to: last },
    { from: last, to: range.to },
  ];
}

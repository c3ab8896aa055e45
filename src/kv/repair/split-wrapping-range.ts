/**
 * Splits a token range (from, to] that wraps around zero into two non-wrapping ranges. Keys in a non-wrapping range
 * sort in ring order, so a scan cursor can use a plain byte comparison.
 */
import { getRingSize, type Position, type TokenRange } from '../../common/domain/cluster/ring-position.ts';

export function splitWrappingRange(range: TokenRange, keyBits: number): readonly TokenRange[] {
  const maxPosition = (getRingSize(keyBits) - 1) as Position;
  if (range.from < range.to || range.from === maxPosition) return [range];
  return [
    { from: range.from, to: maxPosition },
    { from: maxPosition, to: range.to },
  ];
}

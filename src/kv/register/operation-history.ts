/**
 * Operation history: the most recent operations on one key, oldest first and without gaps. A record keeps at most
 * MAX_OP_HISTORY of them, which covers less than a second on a hot key. A replica builds a longer history by joining
 * the overlapping histories of successive records.
 */
import { equalBallots } from '../../common/domain/registers/ballot.ts';
import type { OpResult } from '../../common/domain/registers/stored-object.ts';

/**
 * Extends `history` in place so that it ends with `ops`. Entries after the last common operation are dropped, because a
 * competing write superseded them. If no operation is common, there is a gap and `history` is replaced.
 *
 * @returns The change in length.
 */
export function appendOperations(history: OpResult[], ops: readonly OpResult[]): number {
  const initialLength = history.length;
  for (let latest = history.at(-1); latest !== undefined; latest = history.at(-1)) {
    const { version } = latest;
    const index = ops.findLastIndex((op) => equalBallots(op.version, version));
    if (index >= 0) {
      for (let i = index + 1; i < ops.length; i++) history.push(ops[i] as OpResult);
      return history.length - initialLength;
    }
    history.pop();
  }
  history.push(...ops);
  return history.length - initialLength;
}

/** Returns `ops` extended with older operations from whichever history in `others` reaches furthest back. */
export function findLongestHistory(
  ops: readonly OpResult[],
  others: readonly (readonly OpResult[])[],
): readonly OpResult[] {
  let longest = ops;
  for (const other of others) {
    const joined = [...other];
    appendOperations(joined, ops);
    if (joined.length > longest.length) longest = joined;
  }
  return longest;
}

/**
 * Operation history: the latest operations on one name, oldest first and without gaps. A record keeps OPS_KEPT_MAX of
 * them, which on a busy name is less than a second. A replica that saw the records before knows further back: each
 * record's operations are added to those it saw, as long as the two overlap.
 */
import { equalBallots } from '../../common/domain/ballot.ts';
import type { OpResult } from '../../common/domain/stored-object.ts';

/**
 * Makes `seen` end with `ops`, and returns how many operations it has more than before. What `seen` has beyond the
 * latest operation that both know was accepted somewhere, but lost against another write. Without an operation that
 * both know there is a gap between them, and `seen` starts anew.
 */
export function appendOperations(seen: OpResult[], ops: readonly OpResult[]): number {
  const before = seen.length;
  for (let latest = seen.at(-1); latest !== undefined; latest = seen.at(-1)) {
    const { version } = latest;
    const at = ops.findLastIndex((op) => equalBallots(op.version, version));
    if (at >= 0) {
      for (let i = at + 1; i < ops.length; i++) seen.push(ops[i] as OpResult);
      return seen.length - before;
    }
    seen.pop();
  }
  seen.push(...ops);
  return seen.length - before;
}

/** `ops` with everything that the longest of the `others` knows from before them. */
export function longestHistory(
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

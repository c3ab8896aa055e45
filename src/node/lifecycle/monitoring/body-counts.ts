import { MAX_BODY_COUNTS, type BodyCount } from '../../../rpc/protocol/health-messages.ts';

/**
 * Lists a store's file bodies for its report. If they have too many values of k, the lowest are counted under a higher
 * one that exists. That never overstates their redundancy, and keeps the highest k and the count that awaits recoding.
 *
 * @param totals - Indexed by k.
 * @param target - The k of the layout's code.
 */
export function listBodyCounts(totals: readonly Omit<BodyCount, 'dataShards'>[], target: number): readonly BodyCount[] {
  const counts = totals.flatMap(({ count, bytes }, dataShards) => (count > 0 ? [{ dataShards, count, bytes }] : []));
  const excess = counts.length - MAX_BODY_COUNTS;
  if (excess <= 0) return counts;
  const lowest = counts.filter(({ dataShards }) => dataShards !== target).slice(0, excess + 1);
  const merged = lowest.reduce((a, b) => ({ ...b, count: a.count + b.count, bytes: a.bytes + b.bytes }));
  return [merged, ...counts.filter((each) => !lowest.includes(each))].sort((a, b) => a.dataShards - b.dataShards);
}

/**
 * Combines adjacent token ranges for catch-up. Every retained replica compares each moving range with the other old
 * replicas (R11), which would cost ranges × width² requests even for empty ranges. A batch needs one per source.
 *
 * Its sources are the old replicas that all its ranges share. The old sets have the same size, so a majority of one
 * that consists of such replicas is a majority of each. Source: protocol#catch-up.
 */
import { ignoreDhtError } from '../../common/domain/errors/error-catalog.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import { isInTokenRange, type TokenRange } from '../../common/domain/cluster/ring-position.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { isRemoved, type ReplicaSets } from '../../cluster/ring/placement.ts';
import type { RegisterScanner } from '../../storage/io/store.ts';

export interface RangeTask {
  readonly sets: ReplicaSets;
  /** False if the range is left over from an earlier rebalance, so that it is not reported. */
  readonly isRangeMoving: boolean;
  /** Whether the rebalance relies on this node's shards (C6). */
  readonly needsShards: boolean;
}

export interface RangeBatch {
  /** In ring order. They agree in both flags, in the size of `old`, and in whether it includes this node. */
  readonly tasks: readonly [RangeTask, ...RangeTask[]];
  readonly range: TokenRange;
  /** The nodes that are in `old` of every range. */
  readonly replicas: readonly NodeId[];
}

export interface BatchLimits {
  readonly rangesMax: number;
  /** Counts local keys. Larger ranges stay apart, so that they are streamed concurrently and reported separately. */
  readonly keysMax: number;
}

export function holdsSystemRecords({ from, end }: ReplicaSets): boolean {
  return isInTokenRange(SYSTEM_POSITION, from, end);
}

/**
 * Removes the next batch from the queue. A range that is new to this node is a batch of its own, because its size is
 * unknown.
 *
 * @param queue - In ring order, and not empty. Calls for one queue must not overlap.
 */
export async function takeBatch(
  queue: RangeTask[],
  view: ClusterView,
  store: Pick<RegisterScanner, 'scan'>,
  { rangesMax, keysMax }: BatchLimits,
): Promise<RangeBatch> {
  const first = assertDefined(queue.shift(), 'a pending range');
  const tasks: [RangeTask, ...RangeTask[]] = [first];
  const countKeys = async ({ sets }: RangeTask): Promise<number> => {
    const page = await store.scan({ from: sets.from, to: sets.end }, null, keysMax + 1).catch(ignoreDhtError);
    return page?.entries.length ?? Infinity;
  };
  let { old: replicas, end } = first.sets;
  let keyCount: number | null = null;
  while (tasks.length < rangesMax) {
    const next = queue[0];
    if (next?.sets.from !== end || !isSameKind(first, next, view.self)) break;
    const shared = replicas.filter((nodeId) => next.sets.old.includes(nodeId));
    if (shared.length < first.sets.old.length && !hasSpareSources(view, shared, first.sets)) break;
    keyCount = (keyCount ?? (await countKeys(first))) + (await countKeys(next));
    if (keyCount > keysMax) break;
    tasks.push(next);
    queue.shift();
    [replicas, end] = [shared, next.sets.end];
  }
  return { tasks, range: { from: first.sets.from, to: end }, replicas };
}

function isSameKind(a: RangeTask, b: RangeTask, self: NodeId): boolean {
  const canBatch = ({ sets, isRangeMoving }: RangeTask): boolean =>
    isRangeMoving && sets.old.includes(self) && !holdsSystemRecords(sets);
  return canBatch(a) && canBatch(b) && a.needsShards === b.needsShards && a.sets.old.length === b.sets.old.length;
}

/** A sync prefers replies from a majority without this node. One more source keeps a slow drive from delaying it. */
function hasSpareSources(
  { layout, self, unreachable }: ClusterView,
  shared: readonly NodeId[],
  sets: ReplicaSets,
): boolean {
  const sources = shared.filter((nodeId) => nodeId !== self && !unreachable.has(nodeId) && !isRemoved(layout, nodeId));
  return sources.length > majoritySize(sets.old.length);
}

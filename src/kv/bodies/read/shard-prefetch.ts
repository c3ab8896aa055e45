/**
 * Sends the first calls for a coded body during the quorum read. A coordinator that is a replica knows the probable
 * body from its index, and each reply also carries the sender's ballot.
 *
 * Source: docs/internals/protocol/registers.md#reading-the-body.
 */
import type { Ballot } from '../../../common/domain/registers/ballot.ts';
import { getShardSize } from '../../../common/domain/bodies/erasure-code.ts';
import { objectKey } from '../../../common/domain/cluster/hasher.ts';
import type { BodyId, NodeId } from '../../../common/domain/ids.ts';
import type { ByteRange } from '../../../common/domain/registers/object-operation.ts';
import type { Cell } from '../../../common/encoding/reed-solomon.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { toTarget, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import { findUsableIndex } from '../../../rpc/peer/node-cells.ts';
import { getReply, type CallOutcome } from '../../../rpc/peer/peer-caller.ts';
import type { SentCalls } from './cell-fetcher.ts';
import { planRead, planShardReads, type ReadPlan } from './read-plan.ts';
import { getReadInputs, type BodyContext } from '../body-context.ts';

export interface ShardPrefetch extends SentCalls {
  /** The local record may not be the chosen one. */
  readonly bodyId: BodyId;
  readonly plan: ReadPlan;
  /** This node, and then the other nodes whose shards are requested. */
  readonly holders: readonly NodeId[];
  /** Requests the shards. Calls `onBallot` once for each source, with null if it did not report its ballot. */
  start(timeoutMs: number, onBallot: (nodeId: NodeId, accepted: Ballot | null) => void): void;
  /** Returns k whole shards if they have arrived. Otherwise, a `CellFetcher` continues with the calls. */
  takeShards(): readonly Cell[] | null;
  /** Must be called when the quorum read's round ends. The lookup then reserves the budget for itself. */
  readonly releaseBudget: () => void;
}

/** Returns null unless the local record has a coded body, and the replicas of its best shards are healthy. */
export function createShardPrefetch(
  context: BodyContext,
  { layout, self, unreachable, overload }: ClusterView,
  name: string,
  sets: ReplicaSets,
  predictRange: (size: number) => ByteRange | null,
): ShardPrefetch | null {
  const ownIndex = sets.slots?.get(self);
  if (ownIndex === undefined) return null;
  const key = objectKey(name, layout.keyBits);
  const summary = context.getLocalSummary(key);
  if (summary?.kind !== 'object' || summary.bodyId === null || summary.dataShards === 1) return null;
  const { bodyId, size, dataShards } = summary;
  const body = { size, dataShards, where: 'file' } as const;
  const inputs = getReadInputs(context);
  const plan = planRead(body, predictRange(size), inputs);
  const reads = planShardReads(body, plan, ownIndex, inputs);
  if (reads === null) return null;
  const sources: NodeId[] = [];
  const slow = context.latencies.listSlow();
  for (const [id, index] of sets.slots ?? []) {
    if (!reads.shards.includes(index) || unreachable.has(id) || overload.slow.has(id) || slow.has(id)) continue;
    if (id === self) sources.unshift(id);
    else if (context.acceptedBallots.canQuery(id)) sources.push(id);
  }
  const holders = sources[0] === self ? sources : [self, ...sources];
  // Without a spare replica, the read has no hedge timer to request the ballots that a slow disk delays.
  if (sources.length !== reads.shards.length || sets.all.length <= holders.length) return null;

  const shardBytes = getShardSize(size, dataShards);
  const isProbe = plan.kind === 'stream';
  const range = isProbe && reads.range.length > 0 ? reads.range : undefined;
  const request = { kind: 'shard-read', epoch: layout.epoch, key, bodyId, shardBytes, isProbe, range } as const;
  const calls = new Map<NodeId, Promise<CallOutcome<'chunk-fetch'>>>();
  const cells: Cell[] = [];
  return {
    bodyId,
    plan,
    holders,
    calls,
    range: reads.range,
    createdAt: context.clock.monotonicNow(),
    releaseBudget: context.largeBodies.readAheadBudget.reserve(isProbe ? 0 : plan.budgetBytes),
    start: (timeoutMs, onBallot) => {
      for (const nodeId of sources) {
        const call = context.caller.call<'shard-read'>(toTarget(layout, nodeId), request, timeoutMs);
        calls.set(nodeId, call);
        void call.then((outcome) => {
          const reply = getReply(outcome, 'chunk-fetch-reply');
          const index = reply && findUsableIndex(reply, dataShards, shardBytes, false);
          if (reply !== null && index !== null && !cells.some((cell) => cell.index === index))
            cells.push({ index, bytes: reply.body });
          onBallot(nodeId, reply?.accepted ?? null);
        });
      }
    },
    takeShards: () => {
      if (cells.length < dataShards) return null;
      // A reply must have only one owner.
      calls.clear();
      return cells.splice(0);
    },
  };
}

/** Collects disk usage and rebalance progress from all members. */
import type { NodeId } from '../../../common/domain/ids.ts';
import { getUnusableBytes } from '../../../common/domain/drives/space-level.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import { MAX_LISTED_NODES } from '../../../rpc/protocol/capacity-messages.ts';
import type { CapacityReply } from '../../../rpc/protocol/message.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import type { LocalStore } from '../../../storage/local-store.ts';
import { callMembers } from '../member-calls.ts';
import type { CapacityHistory } from './capacity-history.ts';
import { measureGrowthRate, predictFirstFull, sumUsageHistory } from './growth.ts';
import type { CapacityView } from '../node-service.ts';

/** The timeout is short because a user is waiting for the result. */
const CAPACITY_TIMEOUT_MS = 2_000;

/** The index has no limit, but the field is part of the encoding of version 13. */
const INDEX_BUDGET_BYTES = 2 ** 46;

/** Progress of data transfers to and from this node. */
interface TransferProgress {
  readonly catchUp: {
    readonly throughput: number | null;
    progress(): { readonly rangesLeft: number; readonly bytesLeft: number } | null;
  };
  readonly cleanup: { progress(): { readonly bytesLeft: number } | null };
}

/** @param listed - The nodes to join together with, or null unless this node is new. */
export async function buildCapacityReply(
  store: LocalStore,
  { catchUp, cleanup }: TransferProgress,
  history: CapacityHistory,
  listed: readonly string[] | null,
): Promise<CapacityReply> {
  const { totalBytes, netFreeBytes, reserveBytes, fileSystemId = 0 } = store.space.view();
  const incoming = catchUp.progress();
  return {
    kind: 'capacity-reply',
    totalBytes,
    freeBytes: netFreeBytes,
    bodyBytes: store.totals().bodyBytes,
    rangesLeft: incoming?.rangesLeft ?? 0,
    bytesLeft: (incoming?.bytesLeft ?? 0) + (cleanup.progress()?.bytesLeft ?? 0),
    copyBytesPerSecond: Math.round(catchUp.throughput ?? 0),
    samples: await history.getSamplesUntilNow(),
    fileSystemId,
    indexBudgetBytes: INDEX_BUDGET_BYTES,
    reserveBytes,
    ...(listed && { applicant: { bootCount: store.node.bootCount, listed: listed.slice(0, MAX_LISTED_NODES) } }),
  };
}

export function buildCapacityView({ layout }: ClusterView, capacity: ReadonlyMap<NodeId, CapacityReply>): CapacityView {
  const replies = layout.members.flatMap(({ nodeId, name }) => {
    const reply = capacity.get(nodeId);
    return reply === undefined ? [] : [{ name, ...reply }];
  });
  return {
    history: sumUsageHistory(replies),
    firstFull: predictFirstFull(replies),
    isGrowthMeasured: replies.some(({ samples }) => measureGrowthRate(samples) !== null),
    members: layout.members.map(({ nodeId, name }) => {
      const reply = capacity.get(nodeId);
      if (reply === undefined) return { name, capacity: null };
      const { totalBytes, freeBytes, bodyBytes, rangesLeft, bytesLeft, copyBytesPerSecond } = reply;
      const memberCapacity = { totalBytes, freeBytes, bodyBytes, rangesLeft, bytesLeft, copyBytesPerSecond };
      return { name, capacity: { ...memberCapacity, reserveBytes: Math.ceil(getUnusableBytes(reply)) } };
    }),
  };
}

/** Queries all reachable members. Members that do not reply are omitted. */
export function fetchCapacity(caller: PeerCaller, view: ClusterView): Promise<ReadonlyMap<NodeId, CapacityReply>> {
  return callMembers<'capacity'>(caller, view, { kind: 'capacity' }, CAPACITY_TIMEOUT_MS);
}

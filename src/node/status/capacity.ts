/** How full the members of the ring are, and what they still copy: each tells of itself. */
import type { NodeId } from '../../common/domain/ids.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { CapacityReply } from '../../rpc/protocol/message.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import type { ObjectStore } from '../../storage/object-store.ts';
import type { CapacityHistory } from './capacity-history.ts';
import { firstFull, usedOverTime } from './growth.ts';
import type { CapacityView } from './node-service.ts';

/** Milliseconds: people wait for it. */
const ASK_TIMEOUT_MS = 2_000;

/** What copies to this node and away from it. */
interface Copying {
  readonly catchUp: {
    readonly pace: number | null;
    progress(): { readonly arcsLeft: number; readonly bytesLeft: number } | null;
  };
  readonly release: { progress(): { readonly bytesLeft: number } | null };
}

/** What this node answers. */
export async function capacityReply(
  store: ObjectStore,
  { catchUp, release }: Copying,
  history: CapacityHistory,
): Promise<CapacityReply> {
  const { totalBytes, freeBytes } = store.spaceView();
  const coming = catchUp.progress();
  return {
    kind: 'capacity-reply',
    totalBytes,
    freeBytes,
    bodyBytes: store.totals().bodyBytes,
    arcsLeft: coming?.arcsLeft ?? 0,
    bytesLeft: (coming?.bytesLeft ?? 0) + (release.progress()?.bytesLeft ?? 0),
    copyBytesPerSecond: Math.round(catchUp.pace ?? 0),
    samples: await history.samples(),
  };
}

export function capacityView({ layout }: ClusterView, capacity: ReadonlyMap<NodeId, CapacityReply>): CapacityView {
  const known = layout.members.flatMap(({ nodeId, name }) => {
    const reply = capacity.get(nodeId);
    return reply === undefined ? [] : [{ name, ...reply }];
  });
  return {
    history: usedOverTime(known),
    firstFull: firstFull(known),
    members: layout.members.map(({ nodeId, name }) => {
      const reply = capacity.get(nodeId);
      if (reply === undefined) return { name, capacity: null };
      const { kind: _, samples: __, ...own } = reply;
      return { name, capacity: own };
    }),
  };
}

/** Of those members that answer. */
export async function askCapacity(
  caller: PeerCaller,
  { layout, unreachable }: ClusterView,
): Promise<ReadonlyMap<NodeId, CapacityReply>> {
  const replies = await Promise.all(
    layout.members
      .filter(({ nodeId }) => !unreachable.has(nodeId))
      .map(async (member) => {
        const outcome = await caller.call<'capacity'>(member, { kind: 'capacity' }, ASK_TIMEOUT_MS);
        const reply = outcome.kind === 'reply' && outcome.reply.kind === 'capacity-reply' ? outcome.reply : null;
        return [member.nodeId, reply] as const;
      }),
  );
  return new Map(replies.flatMap(([nodeId, reply]) => (reply === null ? [] : [[nodeId, reply]])));
}

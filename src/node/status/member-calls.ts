/** Sends one request to all reachable members, for operations that need no quorum. */
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { PeerReply, RequestKind, RequestOf } from '../../rpc/protocol/message.ts';

type Recipients = Pick<ClusterView, 'unreachable'> & { readonly layout: Pick<Layout, 'members'> };
type SuccessReply<K extends RequestKind> = Extract<PeerReply, { readonly kind: `${K}-reply` }>;

/** Returns the replies in the order of the members. Omits those that fail or do not reply, and never rejects. */
export async function callMembers<K extends RequestKind>(
  caller: PeerCaller,
  { layout, unreachable }: Recipients,
  request: RequestOf<K> & { readonly kind: K },
  timeoutMs: number,
): Promise<ReadonlyMap<NodeId, SuccessReply<K>>> {
  const call = async (member: LayoutMember): Promise<readonly [NodeId, PeerReply | null]> => [
    member.nodeId,
    getReply<PeerReply>(await caller.call<K>(member, request, timeoutMs)),
  ];
  const replies = await Promise.all(layout.members.filter(({ nodeId }) => !unreachable.has(nodeId)).map(call));
  return new Map(
    replies.filter((entry): entry is [NodeId, SuccessReply<K>] => entry[1]?.kind === `${request.kind}-reply`),
  );
}

/** Returns the names of the members that have not replied. */
export function listMissingNodes({ layout }: ClusterView, replies: ReadonlyMap<NodeId, unknown>): string[] {
  return layout.members.filter(({ nodeId }) => !replies.has(nodeId)).map(({ name }) => name);
}

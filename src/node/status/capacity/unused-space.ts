/** Gathers the disk space that holds no object from all members. Source: docs/reference/fsck.md. */
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import type { UnusedSpaceJson } from '../../../common/domain/http/fsck-types.ts';
import { getReply, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { RequestOf, UnusedSpaceReply } from '../../../rpc/protocol/message.ts';

const TIMEOUT_MS = 5_000;
/** A member that has hung must not hold up the status. */
const STATUS_TIMEOUT_MS = 500;

/** Returns the sum of the members that reply. Needs no quorum and never rejects. */
export async function fetchReclaimableBytes(caller: PeerCaller, view: ClusterView): Promise<number> {
  const replies = await callMembers(caller, view, { kind: 'unused-space', skipsFiles: true }, STATUS_TIMEOUT_MS);
  return replies.reduce((sum, reply) => sum + (reply?.reclaimableBytes ?? 0), 0);
}

/** Needs no quorum and never rejects. */
export async function fetchUnusedSpace(caller: PeerCaller, view: ClusterView): Promise<UnusedSpaceJson> {
  const replies = await callMembers(caller, view, { kind: 'unused-space' }, TIMEOUT_MS);
  return {
    unreferencedBytes: replies.reduce((sum, reply) => sum + (reply?.unreferencedBytes ?? 0), 0),
    setAsideBytes: replies.reduce((sum, reply) => sum + (reply?.setAsideBytes ?? 0), 0),
    missingNodes: view.layout.members.filter((_, i) => replies[i] === null).map(({ name }) => name),
  };
}

/** Returns the replies in the order of the members, with null for each that is missing. */
function callMembers(
  caller: PeerCaller,
  { layout, unreachable }: ClusterView,
  request: RequestOf<'unused-space'>,
  timeoutMs: number,
): Promise<(UnusedSpaceReply | null)[]> {
  return Promise.all(
    layout.members.map(async (member) =>
      unreachable.has(member.nodeId)
        ? null
        : getReply(await caller.call<'unused-space'>(member, request, timeoutMs), 'unused-space-reply'),
    ),
  );
}

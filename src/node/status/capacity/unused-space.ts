/** Gathers the disk space that holds no object from all members, for `dht fsck`. Source: docs/operations/fsck.md. */
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import type { UnusedSpaceJson } from '../../../common/domain/http/api-types.ts';
import { getReply, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';

const TIMEOUT_MS = 5_000;

/** Needs no quorum and never rejects. */
export async function fetchUnusedSpace(
  caller: PeerCaller,
  { layout, unreachable }: ClusterView,
): Promise<UnusedSpaceJson> {
  const replies = await Promise.all(
    layout.members.map(async (member) => {
      if (unreachable.has(member.nodeId)) return null;
      const outcome = await caller.call<'unused-space'>(member, { kind: 'unused-space' }, TIMEOUT_MS);
      return getReply(outcome, 'unused-space-reply');
    }),
  );
  return {
    unreferencedBytes: replies.reduce((sum, reply) => sum + (reply?.unreferencedBytes ?? 0), 0),
    setAsideBytes: replies.reduce((sum, reply) => sum + (reply?.setAsideBytes ?? 0), 0),
    missingNodes: layout.members.filter((_, i) => replies[i] === null).map(({ name }) => name),
  };
}

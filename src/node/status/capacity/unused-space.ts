/** Gathers the disk space that holds no object from all members. Source: docs/operations/fsck.md. */
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import type { UnusedSpaceJson } from '../../../common/domain/http/fsck-types.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import { callMembers, listMissingNodes } from '../member-calls.ts';

const TIMEOUT_MS = 5_000;
/** A member that has hung must not hold up the status. */
const STATUS_TIMEOUT_MS = 500;

/** Returns the sum of the members that reply. Needs no quorum and never rejects. */
export async function fetchReclaimableBytes(caller: PeerCaller, view: ClusterView): Promise<number> {
  const request = { kind: 'unused-space', skipsFiles: true } as const;
  const replies = await callMembers<'unused-space'>(caller, view, request, STATUS_TIMEOUT_MS);
  return replies.values().reduce((sum, reply) => sum + reply.reclaimableBytes, 0);
}

/** Needs no quorum and never rejects. */
export async function fetchUnusedSpace(caller: PeerCaller, view: ClusterView): Promise<UnusedSpaceJson> {
  const replies = await callMembers<'unused-space'>(caller, view, { kind: 'unused-space' }, TIMEOUT_MS);
  return {
    unreferencedBytes: replies.values().reduce((sum, reply) => sum + reply.unreferencedBytes, 0),
    setAsideBytes: replies.values().reduce((sum, reply) => sum + reply.setAsideBytes, 0),
    missingNodes: listMissingNodes(view, replies),
  };
}

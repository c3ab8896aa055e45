import type { ClusterId } from '../../../common/domain/ids.ts';
import type { PeerIdentity } from '../../../common/domain/cluster/peer-identity.ts';
import type { VersionSpan } from '../../../common/domain/cluster/protocol-versions.ts';
import type { LocalNode } from '../../../rpc/peer/local-node.ts';
import type { RequestHandler } from '../../../rpc/peer/peer-caller.ts';

export const CLIENT_ONLY_HANDLER: RequestHandler = {
  handle: () => Promise.reject(new Error('Unexpected request to a client-only peer.')),
};

/** Presents a node to its peers before it starts: it reports no epoch or log position. */
export function createDetachedNode(
  names: Omit<PeerIdentity, 'bootCount'>,
  versions: VersionSpan,
  clusterId: ClusterId | null = null,
): LocalNode {
  const identity = { ...names, bootCount: 1 };
  return {
    versions,
    identity: () => identity,
    clusterId: () => clusterId,
    bootPosition: () => ({ bootCount: 1, position: 0 }),
    epoch: () => 0,
    isMember: () => false,
    onPeerSeen: () => undefined,
  };
}

/** Returns a stub node identity for one side of the peer RPC benchmark. */
import { PROTOCOL_VERSIONS } from '../../src/common/domain/cluster/protocol-versions.ts';
import type { ClusterId, NodeId } from '../../src/common/domain/ids.ts';
import type { LocalNode } from '../../src/rpc/peer/local-node.ts';

export function createBenchNode(idDigit: string, name: string): LocalNode {
  const identity = { nodeId: idDigit.repeat(32) as NodeId, name, advertise: name, bootCount: 1 };
  return {
    versions: PROTOCOL_VERSIONS,
    identity: () => identity,
    clusterId: () => 'c'.repeat(32) as ClusterId,
    bootPosition: () => ({ bootCount: 1, position: 1 }),
    epoch: () => 1,
    isMember: () => true,
    onPeerSeen: () => {},
  };
}

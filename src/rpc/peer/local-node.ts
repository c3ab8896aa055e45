/** The local node as seen by the connection layer. The methods are called on every use, so their values may change. */
import type { ClusterId, Epoch, NodeId } from '../../common/domain/ids.ts';
import type { VersionSpan } from '../../common/domain/protocol-versions.ts';
import type { PeerIdentity } from '../../common/domain/peer-identity.ts';
import type { Hello } from '../protocol/hello.ts';
import type { BootPosition, Channel } from '../protocol/message.ts';

export interface LocalNode {
  /** Supported peer protocol versions. */
  readonly versions: VersionSpan;
  identity(): PeerIdentity;
  /** Null for an empty node. After a change, each connection sends a new HELLO before its next frame. */
  clusterId(): ClusterId | null;
  /** The current incarnation and its fsynced log position (R16). */
  position(): BootPosition;
  /** The epoch of the node's latest durable layout. */
  epoch(): Epoch;
  /** Whether the node is in the current layout. */
  isMember(nodeId: NodeId): boolean;
  /**
   * Called on each accepted HELLO and whenever the epoch in a peer's frames changes. `boot` comes from the HELLO. Also
   * called if the peer is not the node that the caller expected at that address.
   */
  onPeerSeen(peer: PeerIdentity, epoch: Epoch, boot: BootPosition): void;
}

export function buildHello(local: LocalNode, channel: Channel): Hello {
  return {
    versionMin: local.versions.min,
    versionMax: local.versions.max,
    features: 0,
    clusterId: local.clusterId(),
    identity: local.identity(),
    position: local.position(),
    epoch: local.epoch(),
    channel,
  };
}

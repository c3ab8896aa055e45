/**
 * The local node's state, as needed by the connection layer. Results may change between calls and must not be cached.
 */
import type { ClusterId, Epoch, NodeId } from '../../common/domain/ids.ts';
import type { VersionSpan } from '../../common/domain/protocol-versions.ts';
import type { PeerIdentity } from '../../common/domain/peer-identity.ts';
import type { Hello } from '../protocol/hello.ts';
import type { BootPosition, Channel } from '../protocol/message.ts';

export interface LocalNode {
  readonly versions: VersionSpan;
  identity(): PeerIdentity;
  /** Null until the node joins a cluster. After a change, each connection sends a new HELLO before its next frame. */
  clusterId(): ClusterId | null;
  /**
   * The node's boot count and the fsynced offset of its write-ahead log. Peers use them to detect a rolled-back
   * data directory (R16).
   */
  bootPosition(): BootPosition;
  /** The epoch of the latest cluster layout that the node has persisted. */
  epoch(): Epoch;
  /** Whether `nodeId` is a member in the current layout. */
  isMember(nodeId: NodeId): boolean;
  /**
   * Called on each accepted HELLO and whenever the epoch in a peer's frames changes, even if the peer is not the node
   * that the caller expected at that address. `position` is the boot count and log offset in the peer's HELLO.
   */
  onPeerSeen(peer: PeerIdentity, epoch: Epoch, position: BootPosition): void;
}

export function buildHello(local: LocalNode, channel: Channel): Hello {
  return {
    versionMin: local.versions.min,
    versionMax: local.versions.max,
    features: 0,
    clusterId: local.clusterId(),
    identity: local.identity(),
    position: local.bootPosition(),
    epoch: local.epoch(),
    channel,
  };
}

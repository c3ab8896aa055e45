import type { NodeId } from '../ids.ts';

/** The target of a peer call. A null `nodeId` accepts any node at the address, as when contacting a seed. */
export interface PeerTarget {
  /** The peer's advertised address, as `host:port`. */
  readonly advertise: string;
  readonly nodeId: NodeId | null;
}

/** The identity that a peer declared in its HELLO handshake message. */
export interface PeerIdentity {
  readonly nodeId: NodeId;
  readonly name: string;
  readonly advertise: string;
  readonly bootCount: number;
}

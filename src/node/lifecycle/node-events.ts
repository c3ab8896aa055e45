import type { RingMemberEvents } from '../../cluster/membership/driver/membership-driver.ts';
import type { NodeEnd } from './node-options.ts';

/** Callbacks from the node's components to `DhtNode`. */
export interface NodeEvents extends RingMemberEvents {
  onHeldUp: (detail: string | null) => void;
  onEnd: (end: NodeEnd) => void;
  onReleased: () => void;
}

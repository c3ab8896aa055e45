import type { RingMemberEvents } from '../../cluster/membership/driver/membership-driver.ts';
import type { NodeTermination } from './node-options.ts';

/** Callbacks from the node's components to `DhtNode`. */
export interface NodeEvents extends RingMemberEvents {
  onStartupBlocked: (detail: string | null) => void;
  onEnd: (end: NodeTermination) => void;
  onCleanupDone: () => void;
}

import type { MembershipDriverEvents } from '../../cluster/membership/driver/membership-driver.ts';
import type { NodeTermination } from './node-options.ts';

/** Callbacks from the node's components to `DhtNode`. */
export interface NodeEvents extends MembershipDriverEvents {
  onStartupBlocked: (detail: string | null) => void;
  /** The progress of a restore that precedes the startup, and then null. */
  onRestoreProgress: (detail: string | null) => void;
  onTerminated: (end: NodeTermination) => void;
  onCleanupDone: () => void;
}

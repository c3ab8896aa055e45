import type { MembershipDriverEvents } from '../../cluster/membership/driver/membership-driver.ts';
import type { NodeTermination } from './node-options.ts';

/** Callbacks from the node's components to `DhtNode`. */
export interface NodeEvents extends MembershipDriverEvents {
  onStartupBlocked: (detail: string | null) => void;
  /** What the startup is waiting for: the directory lock, an index build or a restore. Otherwise null. */
  onStartupWait: (detail: string | null) => void;
  /** Whether the cluster stays available without this node. False during startup. */
  isDispensable: () => boolean;
  onTerminated: (end: NodeTermination) => void;
  onCleanupDone: () => void;
}

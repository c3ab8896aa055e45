/**
 * Decides whether a stopping node leaves the cluster or expects to restart.
 *
 * A rolling update, a node drain, an uninstall and a scale-down all send the same SIGTERM. Leaving is only an
 * optimization: an incomplete or mistaken leave wastes time but never loses data. The node therefore leaves only if a
 * fresh read of the StatefulSet shows that a scale-down removed this pod, other members remain, and every token range
 * has a quorum. In all other cases the node keeps its data and membership.
 *
 * Rejected alternatives: preStop hooks (skipped on a crash, may run twice), owner references on the volume claim (set
 * only with whenScaled=Delete), and cached or watched reads (may be stale during a scale-down).
 */
import type { DesiredNodes } from '../../common/ports/cluster-info.ts';

/** "auto" consults the StatefulSet; "never" and "always" ignore it. */

export type LeavePolicy = 'auto' | 'never' | 'always';

export interface ShutdownInput {
  readonly policy: LeavePolicy;
  /** Null if the pod name has no ordinal. */
  readonly ordinal: number | null;
  /** UID of the StatefulSet when this process started, or null if it could not be read. */
  readonly uidAtStart: string | null;
  readonly desired: DesiredNodes;
  /** Whether every token range has a live quorum. */
  readonly isEveryRangeAvailable: boolean;
  readonly memberCount: number;
}

export interface ShutdownDecision {
  readonly kind: 'leave' | 'restart';
  readonly reason: string;
}

export function decideShutdown(input: ShutdownInput): ShutdownDecision {
  const { policy, ordinal, uidAtStart, desired, isEveryRangeAvailable, memberCount } = input;
  if (policy === 'never') return restart('the leave policy is "never"');
  if (policy === 'auto') {
    if (ordinal === null) return restart('the pod name has no ordinal');
    if (desired.kind === 'gone') return restart('the StatefulSet was deleted; an uninstall keeps the data');
    if (desired.kind === 'unknown') return restart(`the desired replica count is unknown: ${desired.detail}`);
    if (desired.isDeleting) return restart('the StatefulSet is being deleted; an uninstall keeps the data');
    if (desired.replicas === 0) return restart('the StatefulSet is scaled to zero; the data is kept');
    if (uidAtStart !== null && desired.uid !== uidAtStart) return restart('the StatefulSet was recreated');
    if (ordinal < desired.firstOrdinal + desired.replicas)
      return restart(`ordinal ${ordinal} is within the ${desired.replicas} desired replicas`);
  }
  if (memberCount <= 1) return restart('this is the last member; the data is kept');
  if (!isEveryRangeAvailable) return restart('a token range has no quorum; the data stays on this volume');
  return {
    kind: 'leave',
    reason:
      policy === 'always' ? 'the leave policy is "always"' : `ordinal ${ordinal ?? ''} is beyond the desired replicas`,
  };
}

function restart(reason: string): ShutdownDecision {
  return { kind: 'restart', reason };
}

/**
 * Tracks member removals that an operator requested on this node. The nodes that vote on membership changes discard a
 * removal request unless it is repeated. This class therefore resends the request until the member is marked as leaving
 * or the timeout expires.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { MembershipDriver } from '../../cluster/membership/driver/membership-driver.ts';
import { findMember } from '../../cluster/ring/placement.ts';

/** Allows for several voting rounds, even with one voter down. */
export const REMOVAL_TIMEOUT_MS = 60_000;

export class PendingRemovals {
  readonly #driver: Pick<MembershipDriver, 'current' | 'dispatch'>;
  readonly #requestedAt = new Map<NodeId, MonotonicMs>();

  constructor(driver: Pick<MembershipDriver, 'current' | 'dispatch'>) {
    this.#driver = driver;
  }

  /** Starts a removal. The caller must hold the removal lease. */
  begin(nodeId: NodeId, now: MonotonicMs): void {
    this.#requestedAt.set(nodeId, now);
    this.resend(now);
  }

  /** Resends pending removals. Call about once per second. */
  resend(now: MonotonicMs): void {
    const layout = this.#driver.current()?.layout ?? null;
    for (const [nodeId, requestedAt] of this.#requestedAt) {
      const isMember = layout !== null && findMember(layout, nodeId)?.state === 'member';
      if (isMember && elapsedMs(requestedAt, now) < REMOVAL_TIMEOUT_MS)
        this.#driver.dispatch({ kind: 'remove', nodeId });
      else this.#requestedAt.delete(nodeId);
    }
  }
}

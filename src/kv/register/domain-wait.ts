/**
 * Decides whether a write that a quorum has accepted waits for a replica on another host or in another zone.
 *
 * The write waits while one domain holds all accepted copies and has a usable replica outside it. Every exception to
 * that rule has a reason here. Source: docs/internals/erasure-coding.md#c1.
 */
import { survivesLoss, type FailureDomain } from '../../common/domain/cluster/domain-survival.ts';
import type { NodeId } from '../../common/domain/ids.ts';

export interface DomainWaitInput {
  /** The hosts and zones whose loss the write should survive. */
  readonly domains: readonly FailureDomain[];
  /** Whether the write frees space, and the disks are too full to spread its body. */
  readonly skipsDomains: boolean;
  readonly accepted: readonly NodeId[];
  /** Replicas whose ACCEPT failed for any reason. */
  readonly failed: readonly NodeId[];
  /** Those of `failed` that rejected the ballot. */
  readonly rejected: readonly NodeId[];
  readonly suspected: ReadonlySet<NodeId>;
  /** Replicas that ignored repeated ACCEPTs, and have not replied to a PREPARE since. */
  readonly stalled: readonly NodeId[];
  /** Whether the writes that are queued behind this one would fail if each waited for a slow replica. */
  readonly isBacklogged: boolean;
  /** Whether the time of a `wait-briefly` has passed. */
  readonly hasWaitExpired: boolean;
}

export type DomainWaitDecision =
  | { readonly kind: 'wait'; readonly reason: 'replica-pending' }
  | { readonly kind: 'wait-briefly'; readonly reason: 'backlogged' }
  | { readonly kind: 'retry'; readonly reason: 'ballot-rejected' }
  | {
      readonly kind: 'finish';
      readonly reason: 'protected' | 'out-of-space' | 'wait-expired' | 'replicas-stalled' | 'replicas-unavailable';
    };

export function decideDomainWait(input: DomainWaitInput): DomainWaitDecision {
  const { failed, rejected, suspected, stalled, isBacklogged, hasWaitExpired } = input;
  if (input.skipsDomains) return { kind: 'finish', reason: 'out-of-space' };
  const exposed = listExposedDomains(input.domains, input.accepted);
  if (exposed.length === 0) return { kind: 'finish', reason: 'protected' };
  const outside = exposed.flatMap((domain) => domain.outside);
  const pending = outside.filter((id) => !failed.includes(id) && !suspected.has(id));
  if (!hasWaitExpired && pending.some((id) => !stalled.includes(id)))
    return isBacklogged ? { kind: 'wait-briefly', reason: 'backlogged' } : { kind: 'wait', reason: 'replica-pending' };
  // A replica that rejects a ballot is usable, and will accept a higher one.
  if (outside.some((id) => rejected.includes(id))) return { kind: 'retry', reason: 'ballot-rejected' };
  if (pending.length === 0) return { kind: 'finish', reason: 'replicas-unavailable' };
  return { kind: 'finish', reason: hasWaitExpired ? 'wait-expired' : 'replicas-stalled' };
}

/** Returns the domains that have none of the holders outside them. */
export function listExposedDomains(
  domains: readonly FailureDomain[],
  holders: readonly NodeId[],
): readonly FailureDomain[] {
  return domains.filter((domain) => !survivesLoss(domain, (id) => holders.includes(id), 1));
}

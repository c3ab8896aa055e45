/**
 * Decides whether a write that a quorum has accepted waits for a replica on another host or in another zone.
 *
 * The write waits while one domain holds all accepted copies and has a usable replica outside it.
 *
 * Source: docs/internals/erasure-coding/writes.md#c1.
 */
import { survivesLoss, type FailureDomain } from '../../common/domain/cluster/domain-survival.ts';
import type { NodeId } from '../../common/domain/ids.ts';

export interface DomainWaitInput {
  /** The hosts and zones whose loss the write should survive. */
  readonly domains: readonly FailureDomain[];
  readonly accepted: readonly NodeId[];
  /** Replicas whose ACCEPT failed for any reason. */
  readonly failed: readonly NodeId[];
  /** Those of `failed` that rejected the ballot. */
  readonly rejected: readonly NodeId[];
  readonly suspected: ReadonlySet<NodeId>;
  /** Replicas that are too slow to wait for. */
  readonly stalled: readonly NodeId[];
}

export function decideDomainWait(input: DomainWaitInput): 'wait' | 'retry' | 'finish' {
  const { domains, accepted, failed, rejected, suspected, stalled } = input;
  const outside = listExposedDomains(domains, accepted).flatMap((domain) => domain.outside);
  if (outside.some((id) => !failed.includes(id) && !suspected.has(id) && !stalled.includes(id))) return 'wait';
  // A replica that rejects a ballot is usable, and will accept a higher one.
  return outside.some((id) => rejected.includes(id)) ? 'retry' : 'finish';
}

/** Returns the domains that have none of the holders outside them. */
export function listExposedDomains(
  domains: readonly FailureDomain[],
  holders: readonly NodeId[],
): readonly FailureDomain[] {
  return domains.filter((domain) => !survivesLoss(domain, (id) => holders.includes(id), 1));
}

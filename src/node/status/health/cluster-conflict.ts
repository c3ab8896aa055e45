/** User-facing messages about two clusters that contend for one address. Source: protocol#cluster-conflicts. */
import type { HealthCause } from '../node-service.ts';
import { quoteArgument } from '../../../common/domain/formatting/shell-command.ts';

export interface ClusterConflict {
  /**
   * `taken`: another cluster runs where this node expects a member. `claimed`: another cluster expects a member at this
   * node's address. `fenced`: likewise, and this node rejects writes because its own cluster is new.
   */
  readonly kind: 'taken' | 'claimed' | 'fenced';
  readonly address: string;
  /** The address of a member of the cluster that expects one of its own at `address`. */
  readonly peer: string;
}

/** Names no address, because anonymous clients see it. */
export const FENCED_REASON =
  'another cluster expects a member at this address, so this new cluster rejects writes; run "dht status"';

export function describeConflict({
  kind,
  address,
  peer,
}: ClusterConflict): Pick<HealthCause, 'health' | 'summary' | 'nextStep'> {
  const rejoin =
    `stop the node at ${address}, move its data directory aside, and start it on an empty one with ` +
    `--join ${quoteArgument(peer)} ` +
    'or with the drive URLs of that cluster. Then copy any objects from the old one with "dht export". ' +
    'See docs/operations/runbooks.md#split-brain.';
  if (kind === 'fenced')
    return {
      health: 'unavailable',
      summary:
        `${address} has bootstrapped a new cluster, but the cluster of ${peer} expects a member there. ` +
        'Writes are rejected.',
      nextStep:
        `Delete nothing. To rejoin that cluster, ${rejoin} If the new cluster is intended, or the other one is gone, ` +
        'stop the node, move the file HOST_PORT/cluster-conflicts out of each data directory, and start it again.',
    };
  return {
    health: 'degraded',
    summary:
      kind === 'taken'
        ? `A separate cluster with the same secret is running at ${address}, where this cluster expects a member.`
        : `The separate cluster of ${peer} has the same secret, and expects one of its members at ${address}.`,
    nextStep:
      `Delete nothing. If both clusters are intended, move or remove the stale member of the cluster of ${peer}. ` +
      `Otherwise ${rejoin}`,
  };
}

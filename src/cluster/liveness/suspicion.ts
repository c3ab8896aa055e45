/**
 * SWIM member states and the rules for merging conflicting rumors.
 *
 * ```
 *            all probes fail                     timeout, enough accusers
 *    alive ------------------------> suspect --------------------------------> down
 *      ^  \                             |                                        |
 *      |   +--> restarting, left (both announced by the node itself)             |
 *      +--------------------------------+----------------------------------------+
 *                       the node refutes with a higher incarnation
 * ```
 * The higher incarnation wins. At equal incarnations, left > down > suspect > restarting > alive, and the accuser sets
 * are merged. The merge is commutative, associative and idempotent, so gossip may be reordered or duplicated. All nodes
 * avoid a suspect immediately. `down` also triggers alerts, hinted handoff and eventually automatic removal.
 * Source: [SWIM] "Suspicion Mechanism: Reducing the Frequency of False Positives"; [memberlist] `suspicion.go`.
 */
import type { NodeId } from '../../common/domain/ids.ts';

export type RumorState = 'alive' | 'restarting' | 'suspect' | 'down' | 'left';

/** A gossiped claim about the state of one member. */
export interface Rumor {
  readonly incarnation: number;
  readonly state: RumorState;
  /** The nodes that independently suspect the member, sorted. Empty unless the state is suspect or down. */
  readonly accusers: readonly NodeId[];
}

/** Two accusers are enough to mark a node down. A rumor keeps extra accusers in case one of them fails. */
export const MAX_ACCUSERS = 4;

const STATE_PRECEDENCE: Readonly<Record<RumorState, number>> = {
  alive: 0,
  restarting: 1,
  suspect: 2,
  down: 3,
  left: 4,
};

/** Merges two rumors about one node. Returns `current` itself if `incoming` adds nothing. */
export function mergeRumors(current: Rumor, incoming: Rumor): Rumor {
  if (incoming.incarnation !== current.incarnation)
    return incoming.incarnation > current.incarnation ? incoming : current;
  if (STATE_PRECEDENCE[incoming.state] !== STATE_PRECEDENCE[current.state])
    return STATE_PRECEDENCE[incoming.state] > STATE_PRECEDENCE[current.state] ? incoming : current;
  const accusers = [...new Set([...current.accusers, ...incoming.accusers])].sort().slice(0, MAX_ACCUSERS);
  return accusers.every((a, i) => a === current.accusers[i]) && accusers.length === current.accusers.length
    ? current
    : { ...current, accusers };
}

/** Adds a suspicion by `accuser`. Has no effect on a node that is down or has left. */
export function addSuspicion(current: Rumor, accuser: NodeId): Rumor {
  return mergeRumors(current, { incarnation: current.incarnation, state: 'suspect', accusers: [accuser] });
}

/** Returns how long a suspect has to refute the suspicion before it is marked down. */
export function getSuspicionTimeoutMs(baseMs: number, memberCount: number): number {
  return baseMs * Math.max(1, Math.log10(memberCount));
}

/** Returns how many accusers must suspect a node to mark it down: 2, or 1 if only one other member is live. */
export function getRequiredAccusers(otherLiveMemberCount: number): number {
  return Math.max(1, Math.min(2, otherLiveMemberCount));
}

/**
 * Protocol rule flags for the layout Paxos model checker. Tests disable one flag to inject a bug. The two flags
 * declared here exist only in the model checker, because randomized simulations would rarely detect those bugs.
 */
import { ALL_RULES, type Rules } from '../../../../src/common/domain/rules.ts';

export interface LayoutPaxosRules extends Pick<
  Rules,
  'acceptedIsNotDecided' | 'adoptHighest' | 'leavingNodeAwaitsQuorum'
> {
  /** L1: An acceptor adopts the layout carried in a request before it reads its own Paxos state. */
  readonly adoptBeforeSlot: boolean;
  /** L1: An acceptor persists its vote before it replies. If disabled, one crash may lose a vote. */
  readonly voteDurable: boolean;
}

export const ALL_LAYOUT_PAXOS_RULES: LayoutPaxosRules = { ...ALL_RULES, adoptBeforeSlot: true, voteDurable: true };

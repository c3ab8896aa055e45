/**
 * Safety rules for the model checker of the Paxos instance that decides the cluster layout. Tests disable one rule to
 * inject a bug. The two rules declared here exist only in the model checker, because randomized simulations would
 * rarely detect their absence. L1 is a rule in docs/internals/protocol.
 */
import { ALL_RULES, type Rules } from '../../../../src/common/domain/rules.ts';

export interface LayoutPaxosRules extends Pick<
  Rules,
  'acceptedIsNotDecided' | 'adoptHighest' | 'leavingNodeAwaitsQuorum'
> {
  /** L1: An acceptor adopts the layout in a request before it reads its Paxos state (slot) for the next layout. */
  readonly adoptBeforeSlot: boolean;
  /** L1: An acceptor persists its vote before it replies. If disabled, one crash may lose a vote. */
  readonly voteDurable: boolean;
}

export const ALL_LAYOUT_PAXOS_RULES: LayoutPaxosRules = { ...ALL_RULES, adoptBeforeSlot: true, voteDurable: true };

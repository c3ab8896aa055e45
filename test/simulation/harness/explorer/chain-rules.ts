/**
 * Rule flags for the layout chain search. The two added here can be disabled only in the search: randomized runs rarely
 * crash at the right moment, and a production node rejects a value that does not follow its layout.
 */
import { ALL_RULES, type Rules } from '../../../../src/common/domain/rules.ts';

export interface ChainRules extends Pick<Rules, 'acceptedIsNotDecided' | 'adoptHighest' | 'leavingNodeAwaitsQuorum'> {
  /** L1: the layout in a request is adopted before the slot is read. */
  readonly adoptBeforeSlot: boolean;
  /** L1: a vote is durable before the reply is sent. If disabled, one crash loses a vote. */
  readonly voteDurable: boolean;
}

export const ALL_CHAIN_RULES: ChainRules = { ...ALL_RULES, adoptBeforeSlot: true, voteDurable: true };

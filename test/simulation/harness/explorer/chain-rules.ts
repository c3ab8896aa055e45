/**
 * The rules of the layout chain as switches of the search. Two of them only the search can drop: a storm crashes too
 * seldom at the right moment, and a node of the product refuses a value that doesn't follow its layout.
 */
import { ALL_RULES, type Rules } from '../../../../src/common/domain/rules.ts';

export interface ChainRules extends Pick<Rules, 'acceptedIsNotDecided' | 'adoptHighest' | 'leaverWaits'> {
  /** L1: the carried layout is adopted before the slot is read. */
  readonly adoptBeforeSlot: boolean;
  /** L1: a vote is durable before its reply; without, one crash forgets it. */
  readonly voteDurable: boolean;
}

export const ALL_CHAIN_RULES: ChainRules = { ...ALL_RULES, adoptBeforeSlot: true, voteDurable: true };

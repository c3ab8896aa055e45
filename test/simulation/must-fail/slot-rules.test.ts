import { expect, test } from '@jest/globals';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { SlotChurn } from '../harness/slot-churn.ts';

const cases: readonly (readonly [string, keyof Rules, RegExp])[] = [
  ['a new replica takes the slot of a retained one', 'inheritSlot', /duplicate slot/],
  ['a rebalance completes before a new replica has its shards', 'awaitNewcomer', /empty slot/],
];

test.each(cases)('the slot simulation detects that %s', (_title, rule, expected) => {
  const run = (rules: Rules): string => {
    const churn = new SlotChurn(1, rules);
    for (let i = 0; i < 30; i++) churn.step();
    return churn.violations.join('\n');
  };
  expect(run(ALL_RULES)).toBe('');
  expect(run({ ...ALL_RULES, [rule]: false })).toMatch(expected);
});

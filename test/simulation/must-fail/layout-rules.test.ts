import { describe, expect, test } from '@jest/globals';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { runLayouts } from '../harness/memory/layout-run.ts';
import { firstViolation } from '../../support/seed-search.ts';

const SEEDS_MAX = 1000;

describe('the simulation of layouts notices when a rule is dropped:', () => {
  const dropped: readonly (readonly [string, keyof Rules, RegExp])[] = [
    ['an accepted value is taken for decided', 'acceptedIsNotDecided', /fork/],
    ['a proposer keeps to its own value', 'adoptHighest', /fork/],
    ['a move ends before anybody has caught up', 'waitsForCaught', /not linearizable|stuck/],
    ['caught survives an adoption', 'caughtReset', /not linearizable|stuck/],
    ["a move without a live majority isn't given up", 'abortsWithoutMajority', /stuck/],
    ['a leaver exits before the next voters know', 'leaverWaits', /stuck/],
  ];
  test.each(dropped)(
    '%s',
    async (_title, rule, kind) => {
      const found = await firstViolation(runLayouts, { ...ALL_RULES, [rule]: false }, SEEDS_MAX);
      console.log(`${rule} dropped: caught by seed ${found?.seed}: ${found?.violation?.slice(0, 100)}`);
      expect(found?.violation).toMatch(kind);
    },
    120_000,
  );
});

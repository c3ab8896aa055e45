import { describe, expect, test } from '@jest/globals';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { runLayouts } from '../harness/memory/layout-run.ts';
import { expectComponentViolation } from './component-case.ts';
import { CASE_TIMEOUT_MS } from './stored-case.ts';

describe('the cluster layout simulation detects the injected bug:', () => {
  const cases: readonly (readonly [string, keyof Rules, RegExp])[] = [
    ['an accepted value is treated as decided', 'acceptedIsNotDecided', /fork/],
    ['a proposer ignores previously accepted values', 'adoptHighest', /fork/],
    ['a rebalance completes before any replica has caught up', 'rebalanceWaitsForCatchUp', /not linearizable|stuck/],
    [
      'streaming progress is not reset when a new layout is adopted',
      'catchUpResetsOnNewEpoch',
      /not linearizable|stuck/,
    ],
    ['a rebalance is not aborted when most of its new replicas are down', 'abortsWithoutMajority', /stuck/],
    [
      'a leaving node exits before a quorum of the new Paxos voters has stored the layout',
      'leavingNodeAwaitsQuorum',
      /stuck/,
    ],
  ];
  test.each(cases)(
    '%s',
    async (_title, rule, expectedViolation) => {
      // These stores have no capacity. Polling for it staggers the proposers, which then rarely compete.
      const rules = { ...ALL_RULES, removalChecksSpace: false, [rule]: false };
      const runCase = await expectComponentViolation(`layouts/${rule}`, expectedViolation, (source) =>
        runLayouts(source, rules),
      );
      expect((await runLayouts(runCase, { ...rules, [rule]: true })).violation).toBeNull();
    },
    CASE_TIMEOUT_MS,
  );
});

/** The invariants of replication, restores and quotas hold, and fail without their fixes. */
import { expect, test } from '@jest/globals';
import { runOffsiteSimulation } from '../harness/s3/offsite-run.ts';
import { expectComponentViolation } from './component-case.ts';
import { CASE_TIMEOUT_MS } from './stored-case.ts';

const SEEDS = [1, 2, 3, 4, 5, 6];

test.each(SEEDS)('the invariants hold for seed %i', async (seed) => {
  expect((await runOffsiteSimulation(seed)).violation).toBeNull();
});

test.each([
  ['rejection-is-outage', /was not replicated within/],
  ['no-gap-report', /a restore silently misses/],
  ['no-count-after-restart', /quota: .* was admitted/],
  ['abort-frees-nothing', /quota: .* was rejected/],
] as const)(
  'the bug %s is found',
  async (bug, expected) => {
    await expectComponentViolation(`offsite/${bug}`, expected, (source) => runOffsiteSimulation(source, bug));
  },
  CASE_TIMEOUT_MS,
);

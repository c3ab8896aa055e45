/** Keys and sessions lose access in time, and three faulty designs do not. */
import { expect, test } from '@jest/globals';
import { runSessionSimulation } from '../harness/s3/session-run.ts';

const SEED = 1;

test('no request succeeds after a revocation or expiry', async () => {
  const { violation, counts } = await runSessionSimulation(SEED);
  expect(violation).toBeNull();
  for (const name of ['authenticated', 'expired', 'revoked']) expect(counts[name]).toBeGreaterThan(0);
});

test.each([
  ['parent-snapshot', /accepted a session after the revocation/],
  ['unbounded-cache', /after the revocation/],
  ['no-expiry', /after its expiry/],
] as const)('the %s design violates the invariant', async (bug, expected) => {
  expect((await runSessionSimulation(SEED, bug)).violation).toMatch(expected);
});

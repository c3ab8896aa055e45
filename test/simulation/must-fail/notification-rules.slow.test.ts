/** I32 holds, and fails for the two designs that the outbox replaces. See also notifications.mutants.ts. */
import { expect, test } from '@jest/globals';
import { runNotificationSimulation } from '../harness/s3/notification-run.ts';

const SEEDS = [1, 2, 3, 4, 5, 6];

test.each(SEEDS)('webhooks receive exactly the changes that happened for seed %i', async (seed) => {
  const { violation, counts } = await runNotificationSimulation(seed);
  expect(violation).toBeNull();
  expect(counts['acknowledged']).toBeGreaterThan(0);
});

test.each([1, 2, 3])('a broker receives exactly the changes that happened for seed %i', async (seed) => {
  const { violation, counts } = await runNotificationSimulation(seed, null, null, true);
  expect(violation).toBeNull();
  expect(counts['acknowledged']).toBeGreaterThan(0);
});

test('a broker that confirms what it has not stored violates the invariant', async () => {
  // A lost event that is sent again later shows as a wrong order instead, so not every violating seed will do.
  const expected = /I32: target all:nats.*was never delivered/;
  let violation: string | null = null;
  for (const seed of SEEDS) {
    ({ violation } = await runNotificationSimulation(seed, 'best-effort', null, true));
    if (expected.test(violation ?? '')) break;
  }
  expect(violation).toMatch(expected);
});

test.each([
  ['best-effort', /I32.*was never delivered/],
  ['before-commit', /I32.*did not happen/],
] as const)('%s delivery violates the invariant', async (bug, expected) => {
  let violation: string | null = null;
  for (const seed of SEEDS) violation ??= (await runNotificationSimulation(seed, bug)).violation;
  expect(violation).toMatch(expected);
});

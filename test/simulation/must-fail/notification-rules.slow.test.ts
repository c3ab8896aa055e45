/** I32 holds, and fails for the two designs that the outbox replaces. See also notifications.mutants.ts. */
import { expect, test } from '@jest/globals';
import { runNotificationSimulation } from '../harness/s3/notification-run.ts';
import { expectComponentViolation } from './component-case.ts';
import { CASE_TIMEOUT_MS } from './stored-case.ts';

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

test(
  'a broker that confirms what it has not stored violates the invariant',
  async () => {
    await expectComponentViolation(
      'notifications/best-effort-broker',
      /I32: target all:nats.*was never delivered/,
      (source) => runNotificationSimulation(source, 'best-effort', null, true),
    );
  },
  CASE_TIMEOUT_MS,
);

test.each([
  ['best-effort', /I32.*was never delivered/],
  ['before-commit', /I32.*did not happen/],
] as const)(
  '%s delivery violates the invariant',
  async (bug, expected) => {
    await expectComponentViolation(`notifications/${bug}`, expected, (source) =>
      runNotificationSimulation(source, bug),
    );
  },
  CASE_TIMEOUT_MS,
);

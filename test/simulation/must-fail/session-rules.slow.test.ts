/** Keys and sessions lose access in time, and faulty designs do not. */
import { expect, test } from '@jest/globals';
import { runSessionSimulation } from '../harness/s3/session-run.ts';
import { expectComponentViolation } from './component-case.ts';
import { CASE_TIMEOUT_MS } from './stored-case.ts';

const SEED = 1;

test('no request succeeds after a revocation or expiry', async () => {
  const { violation, counts } = await runSessionSimulation(SEED);
  expect(violation).toBeNull();
  const federated = ['federated key accepted', 'federated key rejected', 'federated session rejected', 'token refused'];
  for (const name of ['authenticated', 'expired', 'revoked', ...federated]) expect(counts[name]).toBeGreaterThan(0);
});

test.each([
  ['parent-snapshot', /accepted a session after the revocation/],
  ['unbounded-cache', /after the revocation/],
  ['no-expiry', /after its expiry/],
  ['stateless-sign-in', /session outlived its revocation/],
  ['unordered-tokens', /key kept a group/],
] as const)(
  'the %s design violates the invariant',
  async (bug, expected) => {
    await expectComponentViolation(`sessions/${bug}`, expected, (source) => runSessionSimulation(source, bug));
  },
  CASE_TIMEOUT_MS,
);

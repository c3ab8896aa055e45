/** `npm run test:release -- swarm` runs many more seeds, with copies that take up to hours. */
import { expect, test } from '@jest/globals';
import { scaled } from '../../support/long-run.ts';
import { runBackupSimulation } from '../harness/s3/restore-run.ts';
import { selectCode } from '../harness/sim-tuning.ts';
import { CASE_TIMEOUT_MS } from '../must-fail/stored-case.ts';

const SHORT_COPY = { durationMs: 4_000 };
/** These seeds draw a single node, which is the fastest. */
const SINGLE_NODE_SEEDS = [9, 11, 7];
const CASES = scaled<readonly (readonly [code: string, seed: number])[]>(
  [
    ['none', 9],
    ['2+1', 6],
  ],
  Array.from({ length: 40 }, (_, i) => [i % 2 === 0 ? 'none' : '2+1', i + 1] as const),
);

test.each(CASES)(
  'a restore from a file backup keeps what was acknowledged before it began (I41, code %s, seed %i)',
  async (code, seed) => {
    const erasureCode = code === 'none' ? null : selectCode(code, seed);
    const { violation, counts } = await runBackupSimulation(seed, erasureCode, SHORT_COPY);
    expect(violation).toBeNull();
    expect((counts['rewinds'] ?? 0) + (counts['latestStates'] ?? 0)).toBeGreaterThan(0);
  },
  CASE_TIMEOUT_MS,
);

test(
  'the same copy fails without the command',
  async () => {
    let violation: string | null = null;
    for (const seed of SINGLE_NODE_SEEDS)
      violation ??= (await runBackupSimulation(seed, null, { ...SHORT_COPY, omitsCommand: true })).violation;
    expect(violation).toMatch(/I31|can't start|without holding its body/);
  },
  CASE_TIMEOUT_MS,
);

/** `npm run test:release -- swarm` runs many more seeds, with copies that take up to hours. */
import { expect, test } from '@jest/globals';
import { scaled } from '../../support/long-run.ts';
import { runBackupSimulation } from '../harness/s3/restore-run.ts';
import { selectCode } from '../harness/sim-tuning.ts';
import { CASE_TIMEOUT_MS } from '../must-fail/stored-case.ts';

const SHORT_COPY = { durationMs: 4_000 };
const SEEDS = Array.from({ length: scaled(1, 20) }, (_, i) => i + 1);

test.each(SEEDS.flatMap((seed) => [['none', seed] as const, ['2+1', seed] as const]))(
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
    const { violation } = await runBackupSimulation(1, null, { ...SHORT_COPY, omitsCommand: true });
    expect(violation).toMatch(/I31|can't start|without holding its body/);
  },
  CASE_TIMEOUT_MS,
);

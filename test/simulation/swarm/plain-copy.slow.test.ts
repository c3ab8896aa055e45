/** `npm run test:release -- swarm` runs many more seeds. */
import { expect, test } from '@jest/globals';
import { scaled } from '../../support/long-run.ts';
import { runPlainCopy } from '../../support/plain-copy-run.ts';
import { CASE_TIMEOUT_MS } from '../must-fail/stored-case.ts';

const listSeeds = (count: number): number[] => Array.from({ length: count }, (_, i) => i + 1);

test.each([
  ['one drive', scaled(4, 100)],
  ['replicated', scaled(1, 30)],
  ['coded', scaled(1, 30)],
] as const)(
  'a salvaged plain copy keeps every object that did not change (%s)',
  async (kind, seedCount) => {
    let rewrittenCount = 0;
    for (const seed of listSeeds(seedCount)) {
      const report = await runPlainCopy({ seed, kind });
      expect([seed, report.violations]).toEqual([seed, []]);
      rewrittenCount += report.rewrittenCount;
    }
    expect(rewrittenCount).toBeGreaterThan(0);
  },
  CASE_TIMEOUT_MS,
);

test.each(['one drive', 'replicated', 'coded'] as const)(
  'a salvaged plain copy keeps a version that became noncurrent meanwhile (%s)',
  async (kind) => {
    for (const seed of listSeeds(scaled(1, 10)))
      expect([seed, (await runPlainCopy({ seed, kind, isVersioned: true })).violations]).toEqual([seed, []]);
  },
  CASE_TIMEOUT_MS,
);

test(
  'that version is lost if the first name of its file is not kept',
  async () => {
    const plan = { seed: 1, kind: 'one drive', isVersioned: true, isRetentionShort: true } as const;
    expect((await runPlainCopy(plan)).violations[0]).toMatch(/plain copy: the first version/);
  },
  CASE_TIMEOUT_MS,
);

test(
  'the same copy loses objects if no files are kept',
  async () => {
    let violation: string | undefined;
    for (const seed of listSeeds(6))
      violation ??= (await runPlainCopy({ seed, kind: 'one drive', isRetentionShort: true })).violations[0];
    expect(violation).toMatch(/plain copy: cold-/);
  },
  CASE_TIMEOUT_MS,
);

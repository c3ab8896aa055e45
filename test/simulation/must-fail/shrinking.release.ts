/** The shrinker reduces a failing full-node run with an injected bug to a few faults and operations. */
import { expect, test } from '@jest/globals';
import { MessageChart } from '../harness/message-chart.ts';
import { serializeCase, parseCase } from '../harness/run-case.ts';
import { shrinkRun } from '../harness/shrink-run.ts';
import { seedToCase, createCaseRun } from '../harness/swarm-run.ts';

const SEED_COUNT = 30;
const MAX_RUNS = 150;

test('a run in which replicas accept records without bodies shrinks to a small case that still fails', async () => {
  const noop = (): void => {};
  for (let seed = 1; seed <= SEED_COUNT; seed++) {
    const initialCase = seedToCase(seed, ['acceptNeedsBody']);
    const { violations } = await createCaseRun(initialCase, 0).run();
    if (!/without holding its body/.test(violations[0] ?? '')) continue;
    const shrunkCase = await shrinkRun(initialCase, { runsMax: MAX_RUNS, timingVariations: 2 }, noop, noop);
    expect(shrunkCase?.plan.faults.length).toBeLessThanOrEqual(4);
    expect(shrunkCase?.operations?.length).toBeLessThanOrEqual(40);
    const replay = createCaseRun(parseCase(serializeCase(shrunkCase ?? initialCase)), 0);
    const chart = new MessageChart(1000);
    replay.attachChart(chart);
    expect((await replay.run()).violations[0]).toMatch(/without holding its body/);
    expect(chart.toText()).toMatch(/(->|<-).*\| +(prepare|accept|page|records) \d+/);
    expect(chart.toText().split('\n').at(-1)).toMatch(/VIOLATION/);
    return;
  }
  throw new Error(`None of ${SEED_COUNT} seeds failed`);
});

/** The shrinker reduces a failing full-node run with an injected bug to a few faults and operations. */
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { IS_LONG_RUN, scaled } from '../../support/long-run.ts';
import { MessageChart } from '../harness/message-chart.ts';
import { readRunCase } from '../../support/case-file.ts';
import type { RunCase } from '../harness/run-case.ts';
import { shrinkRun } from '../harness/shrink-run.ts';
import { seedToCase, createCaseRun } from '../harness/swarm-run.ts';

/** Recorded by full-node-body-rules.slow.test.ts. */
const STORED_CASE = path.join(import.meta.dirname, 'cases/nodes/acceptNeedsBody.json');
const VIOLATION = /without holding its body|don't hold/;
const MAX_CANDIDATES = 30;
const MAX_RUNS = scaled(15, 150);

/** The long form starts from a complete run of the swarm. */
async function findFailingCase(): Promise<RunCase> {
  for (let i = 0; i < MAX_CANDIDATES; i++) {
    const runCase = IS_LONG_RUN ? seedToCase(i + 1, ['acceptNeedsBody']) : { ...readRunCase(STORED_CASE), salt: i };
    const { violations } = await createCaseRun(runCase, 0).run();
    if (VIOLATION.test(violations[0] ?? '')) return runCase;
  }
  throw new Error(`None of ${MAX_CANDIDATES} runs failed`);
}

test('a run in which replicas accept records without bodies shrinks to a small case that still fails', async () => {
  const noop = (): void => {};
  const initialCase = await findFailingCase();
  const shrunkCase = assertDefined(
    await shrinkRun(initialCase, { runsMax: MAX_RUNS, timingVariations: scaled(1, 2) }, noop, noop),
    'a failing case',
  );
  expect(shrunkCase.plan.faults.length).toBeLessThanOrEqual(scaled(2, 4));
  expect(shrunkCase.operations.length).toBeLessThanOrEqual(scaled(10, 40));
  const replay = createCaseRun(shrunkCase, 0);
  const chart = new MessageChart(1000);
  replay.observe(chart);
  expect((await replay.run()).violations[0]).toMatch(VIOLATION);
  expect(chart.toText()).toMatch(/(->|<-).*\| +(prepare|accept|page|records) \d+/);
  expect(chart.toText().split('\n').at(-1)).toMatch(/VIOLATION/);
}, 900_000);

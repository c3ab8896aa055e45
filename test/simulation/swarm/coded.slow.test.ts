/** A few erasure-coded seeds of the simulations. `npm run test:release -- swarm` runs thousands. */
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { scaled } from '../../support/long-run.ts';
import { runSeeds } from '../../support/seed-search.ts';
import { CODING_EVENTS } from '../harness/coding-coverage.ts';
import { runComponent } from '../harness/component-swarm.ts';
import { runRegisters } from '../harness/memory/register-run.ts';
import { createCaseRun, seedToCase } from '../harness/swarm-run.ts';
import { expectSituation } from '../must-fail/component-case.ts';
import { CASE_TIMEOUT_MS } from '../must-fail/stored-case.ts';

const REGISTER_SEEDS = scaled(5, 15);
const REQUIRED_EVENTS = scaled<readonly string[]>(['coded bodies', 'shards swept', 'code changes'], CODING_EVENTS);
/** Few seeds complete a widening, so the long form's range is chosen to include one. */
const SEED_OFFSET = 13;

test('coded registers are linearizable and keep their shards through rebalances and changes of the code', async () => {
  const { failures, totals } = await runSeeds(
    (seed) => runComponent('registers', SEED_OFFSET + seed, 'random'),
    REGISTER_SEEDS,
  );
  expect(failures).toEqual([]);
  expect(REQUIRED_EVENTS.filter((event) => !totals.has(event))).toEqual([]);
}, 300_000);

// Each comment describes the original failure.
test.each([
  // The write-backs of five replicas preempted each other forever.
  ['colliding-write-backs', ['sets widened', 'successive rebalances', 'write-back retries']],
  // The simulation's staging TTL was shorter than an upload and outlasted the faults, so no recode committed.
  ['expiring-recodes', ['code changes', 'bodies restaged', 'bodies recoded']],
])(
  'coded registers converge: %s',
  async (name, events) => {
    await expectSituation(`registers/${name}`, events, (source) =>
      runRegisters(source, ALL_RULES, { dataShards: 2, parityShards: 1 }, true),
    );
  },
  CASE_TIMEOUT_MS,
);

test.each(['notifications', 'offsite'] as const)(
  'the %s simulation passes on coded bodies',
  async (component) => {
    const { violation, counts } = await runComponent(component, 1, '2+1');
    expect(violation).toBeNull();
    expect(counts['coded bodies']).toBeGreaterThan(0);
  },
  300_000,
);

test.each([
  ['shard files', 1],
  ['inline shards too', 20_000_002],
])(
  'complete nodes satisfy every invariant with %s',
  async (_, seed) => {
    const { violations, counts } = await createCaseRun(seedToCase(seed, [], '2+1'), 0).run();
    expect(violations).toEqual([]);
    expect(counts.get('shards swept')).toBeGreaterThan(0);
  },
  300_000,
);

test('the same coded seed produces the same result', async () => {
  expect(await runComponent('registers', 3, 'random')).toEqual(await runComponent('registers', 3, 'random'));
});

/** A few erasure-coded seeds of the simulations. `npm run test:release -- swarm` runs thousands. */
import { expect, test } from '@jest/globals';
import { scaled } from '../../support/long-run.ts';
import { runSeeds } from '../../support/seed-search.ts';
import { CODING_EVENTS } from '../harness/coding-coverage.ts';
import { runComponent } from '../harness/component-swarm.ts';
import { createCaseRun, seedToCase } from '../harness/swarm-run.ts';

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

test.each([
  [1300476, 'a write that was still in flight replaced the body during the final read'],
  [1300785, 'writes whose copies had expired preempted catch-up until their deadline'],
  [1300944, 'a recode whose copies had expired blocked the next one until its deadline'],
  [1300311, 'the shards of every recode expired before its PREPARE'],
  [4100228, 'the shards of every recode expired after 100 ms, although the faults had stopped'],
  [1300689, 'every failed recode left a new pin'],
  [1301034, 'the write-backs of five replicas preempted each other forever'],
])(
  'coded register seed %i: %s',
  async (seed) => {
    expect((await runComponent('registers', seed, 'random')).violation).toBeNull();
  },
  300_000,
);

test('coded layout seed 1062: a shrinking range preempted the recode that it waited for', async () => {
  expect((await runComponent('layouts', 1062, '3+2')).violation).toBeNull();
}, 300_000);

test.each(['notifications', 'offsite'] as const)(
  'the %s simulation passes on coded bodies',
  async (component) => {
    const { violation, counts } = await runComponent(component, 1, '2+1');
    expect(violation).toBeNull();
    expect(counts['coded bodies']).toBeGreaterThan(0);
  },
  300_000,
);

test('complete nodes satisfy every invariant with a code', async () => {
  const { violations, counts } = await createCaseRun(seedToCase(1, [], '2+1'), 0).run();
  expect(violations).toEqual([]);
  expect(counts.get('shards swept')).toBeGreaterThan(0);
}, 300_000);

test('the same coded seed produces the same result', async () => {
  expect(await runComponent('registers', 3, 'random')).toEqual(await runComponent('registers', 3, 'random'));
});

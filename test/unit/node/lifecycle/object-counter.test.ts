import { expect, jest, test } from '@jest/globals';
import { ObjectCounter } from '../../../../src/node/lifecycle/monitoring/object-counter.ts';
import { tokenRange } from '../../storage/store-fixture.ts';
import { createTestClock } from '../../storage/test-disk.ts';

const RANGES = [tokenRange(1, 2)];

function setUp() {
  const clock = createTestClock();
  const state = { objects: 10, isStandby: false };
  const store = {
    registers: { revision: 0 },
    scanner: { countObjects: jest.fn(() => Promise.resolve(4)) },
    totals: () => state,
  };
  return { clock, state, store, counter: new ObjectCounter({ clock, store, isStandby: () => state.isStandby }) };
}

test('reads the index only after a change, and never in standby', async () => {
  const { state, store, counter } = setUp();
  await counter.refresh(RANGES);
  expect(counter.estimate(RANGES)).toBe(4);
  Object.assign(state, { objects: 11, isStandby: true });
  expect([counter.estimate(RANGES), counter.estimate([tokenRange(2, 3)])]).toEqual([5, 11]);
  expect(store.scanner.countObjects).toHaveBeenCalledTimes(1);
  state.isStandby = false;
  await counter.refresh(RANGES);
  expect(counter.estimate(RANGES)).toBe(4);
});

test('queues no further counts behind a stalled one', () => {
  const { store, counter } = setUp();
  store.scanner.countObjects.mockReturnValue(new Promise(() => undefined));
  expect([counter.estimate(RANGES), counter.refresh(RANGES)]).toEqual([10, null]);
});

test.each(['slow', 'failed'])('pauses after a %s count', async (kind) => {
  const { clock, store, counter } = setUp();
  if (kind === 'failed') store.scanner.countObjects.mockRejectedValueOnce(new Error('EIO'));
  const count = counter.refresh(RANGES);
  if (kind === 'slow') clock.advance(1000);
  await count;
  store.registers.revision++;
  expect([counter.refresh(RANGES), counter.estimate(RANGES)]).toEqual([null, kind === 'slow' ? 4 : 10]);
  clock.advance(60_000);
  expect(counter.refresh(RANGES)).not.toBeNull();
});

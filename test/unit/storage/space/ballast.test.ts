import { expect, test } from '@jest/globals';
import { Sleeper } from '../../../../src/common/pacing/sleeper.ts';
import { Ballast } from '../../../../src/storage/space/ballast.ts';
import { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestClock, createTestRandom } from '../test-disk.ts';

const MIB = 2 ** 20;
const NO_LATENCY = { minMs: 0, maxMs: 0 };

test('a growing ballast has at most 4 MiB that the fsync of a write may have to wait for', async () => {
  const clock = createTestClock();
  const random = createTestRandom('ballast');
  const writesPerSync = [0];
  const onOperation = (operation: string): void => {
    if (operation === 'write') writesPerSync.push((writesPerSync.pop() ?? 0) + 1);
    if (operation === 'sync') writesPerSync.push(0);
  };
  const options = { capacityBytes: 512 * MIB, syncLatency: NO_LATENCY, otherLatency: NO_LATENCY };
  const disk = new SimDisk({ clock, random, onOperation }, options).boot();
  await disk.makeDirectory('/data');
  const ballast = await Ballast.open({ disk, log: silentLog, random, sleeper: new Sleeper(clock) }, '/data', MIB);

  ballast.grow(10 * MIB, 0, () => true);
  for (let i = 0; i < 100; i++) {
    await new Promise(setImmediate);
    clock.advance(1);
  }
  await ballast.whenIdle();

  expect(writesPerSync).toEqual([4, 4, 2, 0]);
});

/** Another program has filled the volume, and has also taken most of the ballast as the store released it. */
import { expect, test } from '@jest/globals';
import pMap from 'p-map';
import type { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  openStoreOrThrow,
  storeOptions,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestRandom } from '../test-disk.ts';

const MIB = 2 ** 20;
const NO_LATENCY = { minMs: 0, maxMs: 0 };
const OBJECTS = 1500;

test.each([
  { order: 'random', leftBytes: 4 * MIB },
  { order: 'random', leftBytes: 3 * MIB },
  { order: 'upload', leftBytes: 2.5 * MIB },
])('deletes small versions in $order order with $leftBytes bytes left', async ({ order, leftBytes }) => {
  const clock = createTestClock();
  const random = createTestRandom('objects');
  const disk = new SimDisk(
    { clock, random },
    { capacityBytes: 512 * MIB, syncLatency: NO_LATENCY, otherLatency: NO_LATENCY },
  );
  const mounted = disk.boot();
  // Segments and the ballast get the sizes that they have on a volume of 1 GiB.
  mounted.getSpace = () => Promise.resolve({ ...disk.space(), totalBytes: 1024 * MIB });
  const space = { ...storeOptions.space, ballastBytes: 16 * MIB, ballastChunkBytes: MIB, ballastPauseMs: 0 };
  const maintenance = { ...storeOptions.maintenance, checkpointBytes: 256 * MIB };
  const tables = { blockBytes: 4096, fileBytes: 64 * MIB, mergeWidth: 8 };
  const options = { segmentBytes: 64 * MIB, indexBytesMax: 64 * MIB, maintenance, space, tables };
  const problems: string[] = [];
  const record = (message: string): void => void (/Failed|blocked/.test(message) && problems.push(message));
  const store = await openStoreOrThrow(mounted, options, { clock, log: { ...silentLog, warn: record, error: record } });
  const pass = async (ms: number): Promise<void> => {
    clock.advance(ms);
    await new Promise(setImmediate);
  };
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => void clock.after(ms, resolve));

  const objects = Array.from({ length: OBJECTS }, (_, i) => ({ n: i + 1, name: random.hex(16) }));
  for (const { n, name } of objects) {
    const [key, bytes] = [buildKeyAt(n * 1000), 4096 * (1 + (n % 8))];
    void store.registers.promise(key, name, ballot(n), { bodyId: bodyId(n), bytes: Buffer.alloc(bytes) });
    await store.registers.accept(key, name, ballot(n), buildLiveRecord(ballot(n), bodyId(n), bytes));
  }
  for (let i = 0; i < 100; i++) await pass(100);
  expect(store.space.view().ballastBytes).toBe(16 * MIB);
  for (let hlc = 1e5; store.space.view().ballastBytes > leftBytes; hlc++) {
    disk.setCapacity(disk.usedBytes());
    void store.registers
      .accept(buildKeyAt(1), 'other', ballot(hlc), tombstone(ballot(hlc)), 'frees-space')
      .catch(() => null);
    await pass(10);
  }
  disk.setCapacity(disk.usedBytes() + leftBytes - store.space.view().ballastBytes);
  await pass(storeOptions.space.sampleMs);

  problems.length = 0;
  let hlc = 1e6;
  const remove = async (n: number, suffix: number, name: string): Promise<void> => {
    const [key, version] = [buildKeyAt(n * 1000, suffix), ballot(++hlc)];
    try {
      await store.registers.promise(key, name, version, null, 'frees-space');
    } catch (error) {
      if ((error as DhtError).code !== 'DHT_ERR_OVERLOADED') throw error;
      return await sleep(100).then(() => remove(n, suffix, name));
    }
    await store.registers.accept(key, name, version, tombstone(version), 'frees-space');
    await sleep(10);
  };
  const results = { deleted: 0, rejected: 0 };
  // A deletion changes the head twice, and leaves a tombstone for the version's row.
  const deleteVersion = async ({ n, name }: (typeof objects)[number]): Promise<void> => {
    for (const suffix of [0, 1, 0]) await remove(n, suffix, suffix === 0 ? name : `row${name}`);
    results.deleted++;
  };
  if (order === 'random') objects.sort((a, b) => a.name.localeCompare(b.name));
  void pMap(objects, (object) => deleteVersion(object).catch(() => results.rejected++), { concurrency: 48 });
  for (let ms = 0; ms < 120_000 && results.deleted + results.rejected < OBJECTS; ms += 10) await pass(10);
  expect({ ...results, problems }).toEqual({ deleted: OBJECTS, rejected: 0, problems: [] });
});

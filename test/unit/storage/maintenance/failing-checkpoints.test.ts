/** The store while its checkpoints, or the passes before them, keep failing. */
import { describe, expect, test } from '@jest/globals';
import { getErrnoCode } from '../../../../src/common/domain/errors/caught-errors.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { getMemtableLimit } from '../../../../src/storage/index/index-tables.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { assignSlot, putShard, SHARD_OPTIONS } from '../shard-fixture.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  createSmallLogOptions,
  openStore,
  openStoreOrThrow,
  storeOptions,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestDisk, waitTicks, type TestClock } from '../test-disk.ts';

const BODY = Buffer.from('body');
const OPTIONS = { indexBytesMax: 2 ** 16 };
/** Four full memtables, and the change that has crossed the limit. */
const MAX_BYTES = 4 * getMemtableLimit(OPTIONS) + 2048;
const KEY_COUNT = 400;

const makeKey = (n: number): ObjectKey => buildKeyAt(n * 2 ** 32);

async function put(store: LocalStore, n: number): Promise<void> {
  await store.bodies.stage(makeKey(n), bodyId(n), BODY);
  await store.registers.accept(makeKey(n), String(n), ballot(n), buildLiveRecord(ballot(n), bodyId(n), BODY.length));
}

const remove = (store: LocalStore, n: number): Promise<void> =>
  store.registers.accept(makeKey(n), String(n), ballot(9999), tombstone(ballot(9999)), 'frees-space');

/** Changes `KEY_COUNT` keys, and returns the number of successes and the distinct error codes. */
async function changeKeys(first: number, change: (n: number) => Promise<unknown>): Promise<[number, unknown[]]> {
  const codes: unknown[] = [];
  for (let n = first; n < first + KEY_COUNT; n++) await change(n).catch((error) => codes.push(getErrnoCode(error)));
  return [KEY_COUNT - codes.length, [...new Set(codes)]];
}

function failFlushes(disk: SimDisk, code = 'ENOSPC'): void {
  for (let i = 0; i < 200; i++) disk.failNext('write', code, 0, '/index/');
}

async function advance(clock: TestClock): Promise<void> {
  clock.advance(10_000);
  await waitTicks(20);
}

async function createFilled(
  options: Partial<LocalStoreOptions> = OPTIONS,
): Promise<{ disk: SimDisk; clock: TestClock; store: LocalStore }> {
  const [disk, clock] = [createTestDisk('failing'), createTestClock()];
  const store = await openStoreOrThrow(disk.boot(), options, { clock });
  await changeKeys(1, (n) => put(store, n));
  await waitTicks(20);
  return { disk, clock, store };
}

describe('while flushes fail, the memtables stay bounded', () => {
  test.each([
    ['ENOSPC', 'DHT_ERR_DISK_FULL'],
    ['DHT_ERR_OVERLOADED', 'DHT_ERR_OVERLOADED'],
  ])('after %s, deletes outlast uploads, and both resume without another write', async (cause, code) => {
    const { disk, clock, store } = await createFilled();
    failFlushes(disk, cause);
    const [added, putCodes] = await changeKeys(1000, (n) => put(store, n));
    const [deleted, deleteCodes] = await changeKeys(1, (n) => remove(store, n));
    expect([putCodes, deleteCodes]).toEqual([[code], [code]]);
    expect(deleted).toBeGreaterThan(10);
    await advance(clock);
    expect(store.state.index.tables.unflushedBytes).toBeLessThan(MAX_BYTES);

    disk.clearFaults();
    await advance(clock);
    expect(await changeKeys(2000, (n) => put(store, n))).toEqual([KEY_COUNT, []]);
    expect(store.totals().objects).toBe(2 * KEY_COUNT + added - deleted);
  });

  test('across restarts', async () => {
    const filled = await createFilled();
    const { disk } = filled;
    let { store } = filled;
    for (let round = 1; round <= 3; round++) {
      failFlushes(disk);
      await changeKeys(1000 * round, (n) => remove(store, n));
      const { registers } = store.totals();
      disk.kill();
      store = await openStoreOrThrow(disk.boot(), OPTIONS);
      expect(store.totals().registers).toBe(registers);
      expect(store.state.index.tables.unflushedBytes).toBeLessThan(MAX_BYTES + 4096);
    }
  });

  test('if the volume is too full to begin one', async () => {
    const { disk, clock, store } = await createFilled();
    const getSpace = disk.space.bind(disk);
    disk.space = () => ({ ...getSpace(), freeBytes: 4096 });
    await advance(clock);
    expect((await changeKeys(1, (n) => remove(store, n)))[1]).toEqual(['DHT_ERR_DISK_FULL']);
    expect(store.state.index.tables.unflushedBytes).toBeLessThan(MAX_BYTES);
    disk.space = getSpace;
    for (let i = 0; i < 2; i++) await advance(clock);
    expect(await changeKeys(1, (n) => remove(store, n))).toEqual([KEY_COUNT, []]);
  });

  test('during a cleanup', async () => {
    const { disk, store } = await createFilled();
    failFlushes(disk);
    await changeKeys(1, (n) => store.registers.dropRegisters([{ key: makeKey(n), accepted: ballot(n) }]));
    expect(store.state.index.tables.unflushedBytes).toBeLessThan(MAX_BYTES);
  });

  test('during a compaction', async () => {
    const { disk, store: first } = await createFilled();
    await changeKeys(1000, (n) => put(first, n));
    await first.close();
    const maintenance = { ...storeOptions.maintenance, checkpointBytes: 100_000, minLiveFraction: 1 };
    const store = await openStoreOrThrow(disk.boot(), { ...OPTIONS, maintenance });
    disk.watchNext({ operation: 'read', pathFilter: '.seg', run: () => failFlushes(disk) });
    await put(store, 2000);
    await waitTicks(50);
    expect(store.node.durablePosition() - store.node.recoveredPosition).toBeGreaterThan(10_000);
    // Compaction checks the limit after each batch of copies.
    expect(store.state.index.tables.unflushedBytes).toBeLessThan(3 * MAX_BYTES);
  });

  test('while the inventory finds that all body files are lost', async () => {
    const [disk, clock, options] = [createTestDisk('lost'), createTestClock(), { ...SHARD_OPTIONS, ...OPTIONS }];
    const first = await openStoreOrThrow(disk.boot(), options);
    await assignSlot(first);
    await changeKeys(1, (n) => putShard(first, makeKey(n), bodyId(n), 1));
    await first.close();
    for (const [path] of disk.files()) if (path.includes('/bodies/')) disk.loseFile(path);
    failFlushes(disk);
    const bodies = { ...options.bodies, inventoryPauseMs: 1 };
    const outcome = await openStore(disk.boot(), { ...options, bodies }, { clock });
    if (outcome.kind !== 'opened') throw new Error(outcome.kind);
    const { tables, totals } = outcome.store.state.index;
    const runInventory = async (): Promise<void> => {
      for (let i = 0; i < KEY_COUNT + 50; i++) {
        clock.advance(50);
        await outcome.store.node.saveCaughtUpRanges(1, new Set());
        await waitTicks(1);
      }
    };
    await runInventory();
    expect(tables.unflushedBytes).toBeLessThan(MAX_BYTES);
    disk.clearFaults();
    await runInventory();
    expect(totals.missingBodies).toBe(KEY_COUNT);
  });
});

test.each(['/index/', '.seg'])('a failed read of %s only postpones compaction', async (pathFilter) => {
  const { disk, store: first } = await createFilled({ ...OPTIONS, segmentBytes: 4096 });
  for (let n = 1; n <= KEY_COUNT; n++) if (n % 4 > 0) await remove(first, n);
  await first.close();
  const failures: unknown[] = [];
  const options = { ...OPTIONS, ...createSmallLogOptions(20_000) };
  const store = await openStoreOrThrow(disk.boot(), options, { onFailure: (error) => failures.push(error) });
  await waitTicks(20);
  disk.failNext('read', 'ESTALE', 0, pathFilter);
  await store.node.saveCaughtUpRanges(1, new Set());
  await waitTicks(20);
  expect([disk.faultCount(), failures]).toEqual([1, []]);
  await changeKeys(1000, (n) => put(store, n));
  await waitTicks(20);
  expect(store.maintenance.report().compactedSegments).toBeGreaterThan(0);
});

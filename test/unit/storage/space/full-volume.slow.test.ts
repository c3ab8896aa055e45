/**
 * Running out of space at any operation must lose no acknowledged change, and the store must resume automatically once
 * space is freed. The ballast is a file that reserves space; the store deletes it when the volume is full.
 */
import { describe, expect, jest, test } from '@jest/globals';
import pMap from 'p-map';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { MIN_RESERVE_BYTES } from '../../../../src/common/domain/drives/space-level.ts';
import type { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import type { CapacityHistory } from '../../../../src/node/status/capacity/capacity-history.ts';
import { buildCapacityReply } from '../../../../src/node/status/capacity/capacity.ts';
import { SimDisk, type SimDiskOperation } from '../../../simulation/harness/sim-disk.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import type { SpaceTuning } from '../../../../src/storage/space/space-guard.ts';
import {
  ballot,
  bodyId,
  DIRECTORY,
  buildKeyAt,
  buildLiveRecord,
  openStoreOrThrow,
  storeOptions,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestRandom } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const NO_LATENCY = { minMs: 0, maxMs: 0 };
const RETRY_MS = storeOptions.space.retryMs;
const MIB = 2 ** 20;

function createDisk(capacityBytes: number): SimDisk {
  return new SimDisk(
    { clock: createTestClock(), random: createTestRandom('disk') },
    { capacityBytes, syncLatency: NO_LATENCY, otherLatency: NO_LATENCY },
  );
}

/** Fills the remaining space with an unrelated file. */
async function fillVolume(mountedDisk: Disk): Promise<void> {
  const fillerFile = await mountedDisk
    .open('/data/other', 'update')
    .catch(() => mountedDisk.open('/data/other', 'create'));
  const { freeBytes } = await mountedDisk.getSpace('/data');
  const size = await fillerFile.size();
  await fillerFile.write(size, [Buffer.alloc(freeBytes)]);
  await fillerFile.sync();
  await expect(fillerFile.write(size + freeBytes, [Buffer.alloc(1)])).rejects.toMatchObject({ code: 'ENOSPC' });
  await fillerFile.close();
}

async function flushMicrotasks(): Promise<void> {
  for (let i = 0; i < 200; i++) await Promise.resolve();
}

function put(store: LocalStore, n: number, bytes: number): Promise<void> {
  const key = buildKeyAt(n * 1000);
  const staged = store.registers.promise(key, `file ${n}`, ballot(n), {
    bodyId: bodyId(n),
    bytes: Buffer.alloc(bytes, n),
  });
  return staged.then(() =>
    store.registers.accept(key, `file ${n}`, ballot(n), buildLiveRecord(ballot(n), bodyId(n), bytes)),
  );
}

async function putFile(store: LocalStore, n: number, bytes: number): Promise<void> {
  const key = buildKeyAt(n * 1000);
  const record = buildLiveRecord(ballot(n), bodyId(n), bytes);
  const writer = await store.bodies.openBody(key, bodyId(n), 'size', 'frees-space');
  if (writer === 'busy') throw new Error('Expected a writer.');
  await writer.append(Buffer.alloc(bytes));
  await writer.finish({ size: bytes, digest: record.body.digest });
  await store.registers.accept(key, 'large', ballot(n), { ...record, body: { ...record.body, where: 'file' } });
}

const isStored = (store: LocalStore, n: number): boolean =>
  peek(store).getSummary(buildKeyAt(n * 1000))?.kind === 'object' &&
  peek(store).hasBody(buildKeyAt(n * 1000), bodyId(n));

test.each([
  [-2 * MIB, false],
  [-MIB / 2, true],
])('a file copy releases ballast only if it then fits (%i bytes spare)', async (spareBytes, fits) => {
  const clock = createTestClock();
  const disk = createDisk(2 ** 30);
  const mountedDisk = disk.boot();
  const space = { ...storeOptions.space, ballastBytes: MIB, ballastChunkBytes: MIB };
  const store = await openStoreOrThrow(mountedDisk, { space }, { clock });
  clock.advance(space.ballastPauseMs);
  await flushMicrotasks();
  disk.foreignBytes = (await mountedDisk.getSpace('/data')).freeBytes - MIN_RESERVE_BYTES - spareBytes;
  const writer = await store.bodies.openBody(buildKeyAt(1000), bodyId(1), 'size', 'frees-space').catch(() => null);
  expect([writer !== null, store.space.view().ballastBytes]).toEqual([fits, fits ? 0 : MIB]);
});

test('the first write to an idle volume restores the normal interval of the space samples', async () => {
  const clock = createTestClock();
  const disk = createDisk(4 * MIB).boot();
  const store = await openStoreOrThrow(disk, {}, { clock });
  const advanceOneInterval = async (): Promise<void> => {
    clock.advance(storeOptions.space.sampleMs);
    await flushMicrotasks();
  };
  for (let i = 0; i < 7; i++) await advanceOneInterval();
  await fillVolume(disk);
  await advanceOneInterval();
  expect(store.admission.checkCapacity('client')).toBeNull();
  await advanceOneInterval();
  expect(store.admission.checkCapacity('client')).toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
});

describe('a shared volume', () => {
  /** Reports the returned `space` as the volume's, so that a test can change it. */
  async function openShared(
    freeMib: number,
    tuning: Partial<SpaceTuning> = {},
  ): Promise<{ store: LocalStore; space: { freeBytes: number }; clock: ReturnType<typeof createTestClock> }> {
    const clock = createTestClock();
    const space = { totalBytes: 200 * 1024 * MIB, freeBytes: freeMib * MIB, totalInodes: 0, freeInodes: 0 };
    const disk = Object.assign(createDisk(16 * MIB).boot(), { getSpace: () => Promise.resolve({ ...space }) });
    const store = await openStoreOrThrow(disk, { space: { ...storeOptions.space, ...tuning } }, { clock });
    return { store, space, clock };
  }

  async function passTime(clock: ReturnType<typeof createTestClock>): Promise<void> {
    for (let i = 0; i < 20; i++) {
      clock.advance(500);
      await flushMicrotasks();
    }
  }

  test.each([
    [1100, {}, true],
    [1000, {}, false],
    [1000, { lendsReserve: true }, true],
    [200, { reserveMib: 128 }, true],
    [14_000, { reserveMib: 20_000 }, false],
  ])('with %i MiB free and %j accepts uploads: %s', async (freeMib, tuning, isAccepted) => {
    const { store } = await openShared(freeMib, tuning);
    expect(store.admission.checkCapacity('client') === null).toBe(isAccepted);
  });

  test('keeps uploads from using up the reserve between two samples', async () => {
    const { store, space } = await openShared(2000);
    space.freeBytes = 300 * MIB;
    const opening = store.bodies.openBody(buildKeyAt(1000), bodyId(1), 'size', 'client');
    await expect(opening).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
  });

  test('gets a ballast although it is too full for uploads', async () => {
    const { store, clock } = await openShared(500, { ballastBytes: MIB, ballastChunkBytes: MIB });
    await passTime(clock);
    expect(store.space.view()).toMatchObject({ level: 'full', ballastBytes: MIB });
  });

  test('gets the ballast for its keys without the startup delay', async () => {
    const tuning = { ballastBytes: 8 * MIB, ballastChunkBytes: MIB, ballastDelayMs: 1e9 };
    const { store, clock } = await openShared(14_000, tuning);
    for (let n = 1; n <= 10; n++) await put(store, n, 60_000);
    await passTime(clock);
    expect(store.space.view().ballastBytes).toBe(2 * MIB);
  });

  test('gets a small ballast while it stores little', async () => {
    const { store, clock } = await openShared(100_000, { ballastBytes: 256 * MIB, ballastChunkBytes: MIB });
    await put(store, 1, 1000);
    await passTime(clock);
    expect(store.space.view().ballastBytes).toBe(4 * MIB);
    for (let n = 2; n < 8; n++) await putFile(store, n, MIB);
    await passTime(clock);
    expect(store.space.view().ballastBytes).toBe(8 * MIB);
  });

  test('gets no ballast for its garbage', async () => {
    const { store, clock } = await openShared(100_000, { ballastBytes: 8 * MIB, ballastChunkBytes: MIB });
    for (let n = 1; n <= 30; n++) {
      const body = { bodyId: bodyId(n), bytes: Buffer.alloc(50_000) };
      await store.registers.promise(buildKeyAt(1), 'file', ballot(n), body);
      await store.registers.accept(buildKeyAt(1), 'file', ballot(n), buildLiveRecord(ballot(n), bodyId(n), 50_000));
    }
    await passTime(clock);
    expect(store.space.view().ballastBytes).toBe(4 * MIB);
  });

  test('gets a ballast for its files without the startup delay', async () => {
    const { store, clock } = await openShared(14_000, {
      ballastBytes: 8 * MIB,
      ballastChunkBytes: MIB,
      ballastDelayMs: 1e9,
    });
    await putFile(store, 1, 3 * MIB);
    await passTime(clock);
    expect(store.space.view().ballastBytes).toBe(3 * MIB);
  });

  test('lets a file wait for the compaction that holds its space', async () => {
    const { store, clock } = await openShared(2000);
    for (let n = 1; n <= 200; n++) await put(store, n, 20_000);
    for (let n = 4; n <= 200; n += 4)
      await store.registers.accept(buildKeyAt(n * 1000), `file ${n}`, ballot(1000), tombstone(ballot(1000)));
    const { ledger } = store.space;
    const grant = ledger.tryReserve(ledger.getSpareBytes('transfer') + 100 * MIB);
    expect(grant).not.toBeNull();
    clock.after(100, () => grant?.release());
    const opening = store.bodies.openBody(buildKeyAt(1), bodyId(999), 'size', 'client');
    await flushMicrotasks();
    await passTime(clock);
    await expect(opening).resolves.toMatchObject({ length: 0 });
  });

  test('gets a ballast that grows with the index of tiny objects', async () => {
    const { store, clock } = await openShared(100_000, { ballastBytes: 12 * MIB, ballastChunkBytes: MIB });
    for (let n = 1; n <= 200; n++)
      await store.registers.accept(
        buildKeyAt(n),
        `${n}`.padEnd(1000),
        ballot(n),
        buildLiveRecord(ballot(n), bodyId(n), 0),
      );
    await passTime(clock);
    expect(store.space.view().ballastBytes).toBe(12 * MIB);
  });

  test.each([
    ['room to spare', 8192, false],
    ['enough for uploads', 1500, false],
    ['too little for uploads', 900, true],
  ])('that was full and then has %s compacts dense segments only for uploads', async (_, freeMib, isCompacted) => {
    const { store, space, clock } = await openShared(8192);
    for (let n = 1; n <= 200; n++) await put(store, n, 4000);
    space.freeBytes = 500 * MIB;
    await passTime(clock);
    space.freeBytes = freeMib * MIB;
    await passTime(clock);
    const { copiedBytes } = store.maintenance.report();
    for (let n = 5; n <= 200; n += 5)
      await store.registers.accept(buildKeyAt(n * 1000), `file ${n}`, ballot(1000), tombstone(ballot(1000)));
    for (let i = 0; i < 3; i++) await passTime(clock);
    expect(store.maintenance.report().copiedBytes - copiedBytes > 200_000).toBe(isCompacted);
  });

  test.each([
    [100, 'low'],
    [10, 'full'],
  ])('that lacks 200 kB after the deletion of %i objects of 20 kB is %s', async (count, level) => {
    const { store, space, clock } = await openShared(8192);
    for (let n = 1; n <= 400; n++) await put(store, n, 20_000);
    for (let n = 1; n <= count; n++)
      await store.registers.accept(buildKeyAt(4 * n * 1000), `file ${4 * n}`, ballot(1000), tombstone(ballot(1000)));
    space.freeBytes = store.space.view().reserveBytes - 200_000;
    clock.advance(storeOptions.space.sampleMs);
    await flushMicrotasks();
    expect(store.space.level).toBe(level);
    // The reported space does not change, so the credit ends with the garbage.
    for (let i = 0; i < 3; i++) await passTime(clock);
    expect(store.space.level).toBe('full');
  });

  test('offers its scattered garbage to a rebalance, and can free as much', async () => {
    const { store, space, clock } = await openShared(8192);
    const idle = { throughput: null, progress: () => null };
    const history = { getSamplesUntilNow: () => Promise.resolve([]) } as unknown as CapacityHistory;
    const measureOffer = async (): Promise<number> =>
      (await buildCapacityReply(store, { catchUp: idle, cleanup: idle }, history, null)).freeBytes - space.freeBytes;
    for (let n = 1; n <= 200; n++) await put(store, n, 20_000);
    for (let n = 4; n <= 200; n += 4)
      await store.registers.accept(buildKeyAt(n * 1000), `file ${n}`, ballot(1000), tombstone(ballot(1000)));
    await passTime(clock);
    const [offeredBytes, { logBytes }] = [await measureOffer(), store.totals()];
    expect(offeredBytes).toBeGreaterThan(0.5 * 50 * 20_000);
    space.freeBytes = 500 * MIB;
    await passTime(clock);
    expect(await measureOffer()).toBe(0);
    expect(logBytes - store.totals().logBytes).toBeGreaterThan(offeredBytes);
  });

  test('is not filled by the compactions of its nodes', async () => {
    const { store, space, clock } = await openShared(8192, { directoryCount: 4 });
    for (let n = 1; n <= 200; n++) await put(store, n, 20_000);
    for (let n = 4; n <= 200; n += 4)
      await store.registers.accept(buildKeyAt(n * 1000), `file ${n}`, ballot(1000), tombstone(ballot(1000)));
    const reserve = jest.spyOn(store.space.ledger, 'tryReserve');
    space.freeBytes = 2 * MIB;
    await passTime(clock);
    expect(reserve).toHaveBeenCalled();
    expect(4 * Math.max(...reserve.mock.calls.map(([bytes]) => bytes))).toBeLessThan(space.freeBytes);
  });

  test('that has no space for the lock gives up a part of the ballast to start', async () => {
    const clock = createTestClock();
    const disk = createDisk(256 * MIB).boot();
    const space = { ...storeOptions.space, ballastBytes: 3 * MIB, ballastChunkBytes: MIB };
    const store = await openStoreOrThrow(disk, { space }, { clock });
    await passTime(clock);
    await store.close();
    jest.spyOn(disk, 'lock').mockRejectedValueOnce(Object.assign(new Error('full'), { code: 'ENOSPC' }));
    expect((await openStoreOrThrow(disk, { space }, { clock })).space.view().ballastBytes).toBe(2 * MIB);
  });

  test('does not give its ballast to another program for the sake of a merge', async () => {
    const clock = createTestClock();
    const disk = createDisk(256 * MIB);
    const space = { ...storeOptions.space, ballastBytes: MIB, ballastChunkBytes: 64 * 1024 };
    const store = await openStoreOrThrow(disk.boot(), { space }, { clock });
    for (const hlc of [1, 2]) {
      for (let n = 1; n <= 20; n++)
        await store.registers.accept(buildKeyAt(n), `${n}`, ballot(hlc), tombstone(ballot(hlc)));
      await passTime(clock);
      // The second checkpoint makes a merge due, but the last sample has found too little space.
      const freeBytes = jest.spyOn(store.space.ledger, 'getSpareBytes');
      if (hlc === 2) freeBytes.mockReturnValue(0);
      store.maintenance.requestCheckpoint();
      await new Promise(setImmediate);
      freeBytes.mockRestore();
    }
    for (let i = 0; i < 30; i++) {
      disk.setCapacity(disk.usedBytes());
      clock.advance(storeOptions.space.sampleMs);
      await new Promise(setImmediate);
    }
    expect(store.state.index.tables.lacksMergeSpace).toBe(true);
    expect(store.space.view().ballastBytes).toBeGreaterThan(MIB / 2);
  });

  test('does not give the space of the next checkpoint to a merge', async () => {
    const { store, space } = await openShared(14_000);
    const { tables } = store.state.index;
    const write = (n: number, hlc: number): Promise<void> =>
      store.registers.accept(buildKeyAt(n), `${n}`.repeat(100), ballot(hlc), tombstone(ballot(hlc)));
    for (const hlc of [1, 2]) {
      await write(hlc, hlc);
      store.maintenance.requestCheckpoint();
      await new Promise(setImmediate);
    }
    await Promise.all(Array.from({ length: 2000 }, (_, n) => write(n + 3, 3)));
    const mergeWith = async (freeBytes: number): Promise<number> => {
      const { merges } = tables.stats();
      space.freeBytes = freeBytes;
      await store.space.measure();
      tables.requestFullMerge([0, 0, 0]);
      await tables.whenIdle();
      return tables.stats().merges - merges;
    };
    expect(await mergeWith(tables.estimateFlushBytes())).toBe(0);
    expect(await mergeWith(2 * tables.estimateFlushBytes())).toBeGreaterThan(0);
  });

  test('logs deletes although another program takes the released space again and again', async () => {
    const clock = createTestClock();
    const disk = createDisk(16 * MIB).boot();
    const space = { ...storeOptions.space, ballastBytes: 128 * 1024, ballastChunkBytes: 16 * 1024 };
    const store = await openStoreOrThrow(disk, { space }, { clock });
    for (let n = 1; n <= 200; n++) await put(store, n, 10);
    await passTime(clock);
    for (let n = 1; n <= 200; n++) {
      if (n % 50 === 1) await fillVolume(disk);
      void store.registers.accept(buildKeyAt(n * 1000), `file ${n}`, ballot(1000), tombstone(ballot(1000)));
      await flushMicrotasks();
      expect(store.registers.isKeyDurable(buildKeyAt(n * 1000))).toBe(true);
    }
  });
});

describe('a full volume', () => {
  test('above 97% usage, stores a large body only if that is a step of freeing space', async () => {
    const space = { totalBytes: 10_000 * MIB, freeBytes: 200 * MIB, totalInodes: 0, freeInodes: 0 };
    const disk = Object.assign(createDisk(4 * MIB).boot(), { getSpace: () => Promise.resolve(space) });
    const store = await openStoreOrThrow(disk, {}, { clock: createTestClock() });
    const key = buildKeyAt(2000);
    await expect(store.bodies.openBody(key, bodyId(2), 'size')).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    const writer = await store.bodies.openBody(key, bodyId(2), 'size', 'frees-space');
    if (writer === 'busy') throw new Error('Expected a writer.');
    await writer.append(Buffer.alloc(100));
    expect(await writer.finish({ size: 100, digest: '0'.repeat(64) })).toBe('stored');
  });

  test('above 97% usage, rejects object data but allows deletes and Paxos promises until space is freed', async () => {
    const clock = createTestClock();
    const disk = createDisk(4 * MIB);
    const store = await openStoreOrThrow(disk.boot(), {}, { clock });
    await put(store, 1, 1000);
    for (const n of [3, 4, 5]) await put(store, n, 60_000);
    disk.setUsedFraction(0.975);
    clock.advance(storeOptions.space.sampleMs);
    await flushMicrotasks();
    expect(store.space.view().level).toBe('read-only');
    await expect(put(store, 2, 1000)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    expect(peek(store).getSummary(buildKeyAt(2000))).toBeNull();
    await expect(store.bodies.openBody(buildKeyAt(2000), bodyId(2), 'SHA256')).rejects.toMatchObject({
      code: 'DHT_ERR_DISK_FULL',
    });
    await store.registers.promise(buildKeyAt(2000), 'file 2', ballot(20), null);
    await store.registers.accept(buildKeyAt(1000), 'file 1', ballot(21), tombstone(ballot(21)));
    disk.setCapacity(4 * MIB);
    clock.advance(storeOptions.space.sampleMs);
    await flushMicrotasks();
    expect(store.space.view().level).toBe('ample');
    await put(store, 22, 1000);
    await store.close();
  });

  test('releases the ballast to log a delete, and recreates it later', async () => {
    const clock = createTestClock();
    const disk = createDisk(16 * MIB);
    const space: SpaceTuning = { ...storeOptions.space, ballastBytes: 64 * 1024, ballastChunkBytes: 16 * 1024 };
    const store = await openStoreOrThrow(disk.boot(), { space }, { clock });
    const ballastBytes = (): number => disk.snapshot().get(`${DIRECTORY}/ballast`)?.length ?? 0;
    const advanceTime = async (): Promise<void> => {
      for (let i = 0; i < 20; i++) {
        clock.advance(500);
        await flushMicrotasks();
      }
    };
    await put(store, 1, 20_000);
    await advanceTime();
    expect(ballastBytes()).toBe(space.ballastBytes);
    const ballast = Buffer.from(disk.snapshot().get(`${DIRECTORY}/ballast`) ?? []);
    const pages = Array.from({ length: 16 }, (_, i) => ballast.toString('hex', i * 4096, (i + 1) * 4096));
    expect(new Set(pages).size).toBe(pages.length);
    await store.close();
    const reopened = await openStoreOrThrow(disk.boot(), { space }, { clock });
    disk.setUsedFraction(1);
    await reopened.registers.accept(buildKeyAt(1000), 'file 1', ballot(21), tombstone(ballot(21)));
    expect(ballastBytes()).toBe(space.ballastBytes - space.ballastChunkBytes);
    expect(reopened.space.view().level).toBe('read-only');
    disk.setCapacity(16 * MIB);
    await advanceTime();
    expect(ballastBytes()).toBe(space.ballastBytes);
    expect(reopened.space.view().level).toBe('ample');
    await reopened.close();
  });

  test('allows startup and deletes if it was filled while the node was down', async () => {
    const clock = createTestClock();
    const disk = createDisk(16 * MIB);
    const space: SpaceTuning = { ...storeOptions.space, ballastBytes: 64 * 1024, ballastChunkBytes: 16 * 1024 };
    const store = await openStoreOrThrow(disk.boot(), { space }, { clock });
    await put(store, 1, 20_000);
    for (let i = 0; i < 20; i++) {
      clock.advance(500);
      await flushMicrotasks();
    }
    await store.close();
    await fillVolume(disk.boot());
    const reopened = await openStoreOrThrow(disk.boot(), { space }, { clock });
    expect(isStored(reopened, 1)).toBe(true);
    await reopened.registers.accept(buildKeyAt(1000), 'file 1', ballot(21), tombstone(ballot(21)));
    await reopened.close();
    expect(peek(await openStoreOrThrow(disk.boot(), { space }, { clock })).getSummary(buildKeyAt(1000))?.kind).toBe(
      'tombstone',
    );
  });

  test('allows startup and deletes if it is filled right after startup and again after each crash', async () => {
    const options: Partial<LocalStoreOptions> = {
      space: { ...storeOptions.space, ballastBytes: MIB, ballastChunkBytes: 64 * 1024, ballastDelayMs: 1e9 },
      segmentBytes: 4 * MIB,
    };
    const disk = createDisk(16 * MIB);
    let mountedDisk = disk.boot();
    let store = await openStoreOrThrow(mountedDisk, options);
    for (const n of [1, 2, 3]) await put(store, n, 1000);
    for (const n of [1, 2, 3]) {
      await fillVolume(mountedDisk);
      disk.kill();
      mountedDisk = disk.boot();
      await fillVolume(mountedDisk);
      store = await openStoreOrThrow(mountedDisk, options);
      await store.registers.accept(buildKeyAt(n * 1000), `file ${n}`, ballot(20 + n), tombstone(ballot(20 + n)));
      await expect(put(store, 9, 1000)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    }
    expect([1, 2, 3].map((n) => peek(store).getSummary(buildKeyAt(n * 1000))?.kind)).toEqual([
      'tombstone',
      'tombstone',
      'tombstone',
    ]);
  });

  test('lets a starting node reclaim the ballast of a stopped node but not of a running one', async () => {
    const space: SpaceTuning = {
      ...storeOptions.space,
      ballastBytes: 256 * 1024,
      ballastChunkBytes: 64 * 1024,
      ballastDelayMs: 1e9,
    };
    const disk = createDisk(16 * MIB);
    const mountedDisk = disk.boot();
    const store = await openStoreOrThrow(mountedDisk, { space });
    await put(store, 1, 1000);
    await flushMicrotasks();
    await fillVolume(mountedDisk);
    const sibling = { space, directory: '/data/127.0.0.1_7002', name: '127.0.0.1:7002' };
    await expect(openStoreOrThrow(mountedDisk, sibling)).rejects.toMatchObject({ code: 'ENOSPC' });
    expect(disk.snapshot().has(`${DIRECTORY}/ballast`)).toBe(true);
    disk.kill();
    const reopened = await openStoreOrThrow(disk.boot(), sibling);
    expect(disk.snapshot().has(`${DIRECTORY}/ballast`)).toBe(false);
    await reopened.node.savePromisedBootstrapNode(reopened.node.nodeId);
    await reopened.close();
  });

  test('rejects bodies but allows deletes when out of inodes', async () => {
    const clock = createTestClock();
    const disk = createDisk(2 ** 40);
    const mountedDisk = disk.boot();
    const store = await openStoreOrThrow(mountedDisk, {}, { clock });
    await put(store, 1, 1000);
    disk.totalInodes = 1000;
    for (let n = 0; disk.space().freeInodes >= 10; n++) await (await mountedDisk.open(`/data/${n}`, 'create')).close();
    await expect(store.bodies.openBody(buildKeyAt(2000), bodyId(2), 'SHA256')).rejects.toThrow(
      /^the remaining 9 of 1000 inodes/,
    );
    expect(store.space.view().level).toBe('ample');
    expect(store.space.view().lastRejection).toContain('inodes');
    clock.advance(storeOptions.space.sampleMs);
    await flushMicrotasks();
    expect(store.space.view()).toMatchObject({ level: 'read-only', limitingResource: 'inodes' });
    expect(store.admission.checkCapacity('client')?.message).toContain('inodes');
    await store.registers.accept(buildKeyAt(1000), 'file 1', ballot(21), tombstone(ballot(21)));
    await store.close();
  });

  test('without a ballast, stalls log writes and rejects new changes, then resumes without a restart', async () => {
    const clock = createTestClock();
    const disk = createDisk(4 * MIB);
    const store = await openStoreOrThrow(disk.boot(), {}, { clock });
    await put(store, 1, 1000);
    disk.setUsedFraction(1);
    let isDone = false;
    // Exceed the log's preallocated space.
    const blockedWrites = Promise.all(
      Array.from({ length: 40 }, (_, i) =>
        store.registers.promise(buildKeyAt(i), 'waits'.repeat(100), ballot(50), null),
      ),
    ).then(() => {
      isDone = true;
    });
    await flushMicrotasks();
    expect(store.space.view().isStalled).toBe(true);
    await expect(store.registers.promise(buildKeyAt(77), 'n', ballot(51), null)).rejects.toMatchObject({
      code: 'DHT_ERR_DISK_FULL',
    });
    clock.advance(10 * RETRY_MS);
    await flushMicrotasks();
    expect(isDone).toBe(false);
    expect(
      (
        await store.registers.load(
          buildKeyAt(1000),
          assertDefined(peek(store).getSummary(buildKeyAt(1000)), 'the register'),
        )
      )?.name,
    ).toBe('file 1');
    disk.setCapacity(4 * MIB);
    clock.advance(RETRY_MS);
    await flushMicrotasks();
    await blockedWrites;
    expect(store.space.view().isStalled).toBe(false);
    clock.advance(storeOptions.space.sampleMs);
    await flushMicrotasks();
    await store.registers.promise(buildKeyAt(77), 'n', ballot(51), null);
    await store.close();
    const reopened = await openStoreOrThrow(disk.boot(), {}, { clock });
    expect(peek(reopened).getSummary(buildKeyAt(39))?.promised).toEqual(ballot(50));
    await reopened.close();
  });

  test.each<SimDiskOperation>(['open', 'write', 'sync', 'sync-directory'])(
    'loses no acknowledged change after ENOSPC at any %s followed by a crash',
    async (operation) => {
      for (let skip = 0; skip < 25; skip++) {
        const clock = createTestClock();
        const disk = createDisk(64 * MIB);
        let failure: unknown = null;
        const store = await openStoreOrThrow(
          disk.boot(),
          { segmentBytes: 4096 },
          {
            clock,
            onFailure: (error) => {
              failure = error;
            },
          },
        );
        disk.failNext(operation, 'ENOSPC', skip, '/log/');
        const acknowledged = new Set<number>();
        for (let n = 1; n <= 12; n++) {
          void put(store, n, 900).then(
            () => acknowledged.add(n),
            () => undefined,
          );
          await flushMicrotasks();
          clock.advance(storeOptions.space.sampleMs);
          await flushMicrotasks();
        }
        expect(failure).toBeNull();
        expect(acknowledged.size).toBeGreaterThan(9);
        disk.clearFaults();
        disk.crash();
        const recovered = await openStoreOrThrow(disk.boot(), { segmentBytes: 4096 }, { clock });
        for (const n of acknowledged) expect(isStored(recovered, n)).toBe(true);
        await recovered.close();
      }
    },
  );
});

describe('a volume that is full of small objects', () => {
  const BODY_BYTES = 16_000;

  /** Lets time pass while an upload waits for compaction. */
  async function complete(upload: Promise<void>, clock: ReturnType<typeof createTestClock>): Promise<void> {
    const done = upload.then(() => true);
    while (!(await Promise.race([done, new Promise(setImmediate)]))) clock.advance(10);
  }

  /** Fills a volume. `pass` lets some seconds go by. */
  async function createFullStore(
    segmentBytes = 64 * 1024,
    bodyBytes = BODY_BYTES,
  ): Promise<{
    store: LocalStore;
    disk: SimDisk;
    count: number;
    pass: (seconds: number) => Promise<void>;
  }> {
    const clock = createTestClock();
    const disk = createDisk(3 * MIB);
    const maintenance = { ...storeOptions.maintenance, checkpointBytes: 256 * MIB };
    // Blocks are scaled down with the volume, whose reserve would hold only 30 pairs of real ones.
    const tables = { blockBytes: 512, fileBytes: 8192, mergeWidth: 8 };
    const store = await openStoreOrThrow(disk.boot(), { segmentBytes, maintenance, tables }, { clock });
    const pass = async (seconds: number): Promise<void> => {
      for (let i = 0; i < seconds; i++) {
        clock.advance(1000);
        await new Promise(setImmediate);
      }
    };
    let count = 0;
    while (store.space.view().level !== 'full') {
      for (let bytes = 0; bytes < BODY_BYTES; bytes += bodyBytes) await complete(put(store, ++count, bodyBytes), clock);
      await pass(1);
    }
    return { store, disk, count, pass };
  }

  test.each([
    ['all', () => false],
    ['two thirds', (n: number) => n % 3 === 0],
    ['40%', (n: number) => n % 5 > 1],
  ])('regains space after %s of them are deleted, without ever running out', async (_, isKept) => {
    const { store, disk, count, pass } = await createFullStore();
    const numbers = Array.from({ length: count }, (_, i) => i + 1);
    for (const n of numbers.filter((each) => !isKept(each)))
      await store.registers.accept(buildKeyAt(n * 1000), `file ${n}`, ballot(1000), tombstone(ballot(1000)));
    await pass(120);
    expect(store.space.view()).toMatchObject({ level: 'ample', isStalled: false, lastRejection: null });
    disk.crash();
    const recovered = await openStoreOrThrow(disk.boot());
    expect(numbers.filter((n) => isStored(recovered, n))).toEqual(numbers.filter(isKept));
    await recovered.close();
  });

  test.each([
    ['nearly full', false, false],
    ['completely full', true, false],
    ['completely full and the node restarts', true, true],
  ])('regains the space of a tenth of them when it is %s', async (_, isExhausted, isRestarted) => {
    const clock = createTestClock();
    const disk = createDisk(32 * MIB);
    const space = { ...storeOptions.space, ballastBytes: MIB, ballastChunkBytes: MIB };
    const options = { segmentBytes: 64 * MIB, space };
    let store = await openStoreOrThrow(disk.boot(), options, { clock });
    const pass = async (seconds: number): Promise<void> => {
      for (let i = 0; i < seconds; i++) {
        clock.advance(1000);
        await new Promise(setImmediate);
      }
    };
    let count = 0;
    while (store.space.view().level !== 'full') {
      await complete(put(store, ++count, 20_000), clock);
      if (count % 20 === 0) await pass(1);
    }
    if (isExhausted) disk.setUsedFraction(1);
    const { freeBytes } = disk.space();
    for (let n = 10; n <= count; n += 10)
      await store.registers.accept(buildKeyAt(n * 1000), `file ${n}`, ballot(9000), tombstone(ballot(9000)));
    if (isRestarted) {
      disk.crash();
      store = await openStoreOrThrow(disk.boot(), options, { clock });
    }
    await pass(30);
    const gainedBytes = disk.space().freeBytes - freeBytes + store.space.view().ballastBytes - (32 * MIB) / 64;
    expect(gainedBytes).toBeGreaterThan(0.07 * count * 20_000);
    expect(store.space.view().isStalled).toBe(false);
    for (let n = 1; n <= count; n++) expect(isStored(store, n)).toBe(n % 10 !== 0);
    await store.close();
  });

  test.each(['inline', 'file'])('rejects no %s upload while scattered garbage can make room', async (where) => {
    const clock = createTestClock();
    const disk = createDisk(160 * MIB);
    const maintenance = { ...storeOptions.maintenance, checkpointBytes: 256 * MIB, bytesPerSecond: MIB };
    const tables = { blockBytes: 4096, fileBytes: 64 * MIB, mergeWidth: 8 };
    const options = { segmentBytes: 64 * MIB, indexBytesMax: 64 * MIB, maintenance, tables };
    const store = await openStoreOrThrow(disk.boot(), options, { clock });
    const [count, bytes] = [640, 100_000];
    for (let n = 1; n <= count; n++) await put(store, n, bytes);
    for (let n = 1; n <= count; n++)
      if (n % 5 < 2)
        await store.registers.accept(buildKeyAt(n * 1000), `file ${n}`, ballot(9000), tombstone(ballot(9000)));
    const floorBytes = where === 'file' ? 80 * MIB : store.space.view().reserveBytes;
    // Takes the free space, and half of the garbage.
    const uploads = (disk.space().freeBytes - floorBytes + 0.2 * count * bytes) / bytes;
    const errors: unknown[] = [];
    let isDone = false;
    const upload = async (): Promise<void> => {
      for (let n = count + 1; n <= count + uploads; n++) {
        errors.push(...[store.admission.checkCapacity('client') ?? []].flat());
        await (where === 'file' ? putFile : put)(store, n, bytes);
        await new Promise<void>((resolve) => void clock.after(10, resolve));
      }
    };
    void upload()
      .catch((error: unknown) => errors.push(error))
      .finally(() => (isDone = true));
    for (let ms = 0; ms < 120_000 && !isDone; ms += 10) {
      clock.advance(10);
      await new Promise(setImmediate);
    }
    expect({ isDone, errors }).toEqual({ isDone: true, errors: [] });
    expect(disk.space().freeBytes).toBeGreaterThan(floorBytes);
  });

  test('keeps room for the checkpoints of tiny objects', async () => {
    const { store, count, pass } = await createFullStore(64 * 1024, 1000);
    for (let n = 2; n <= count; n += 2) {
      await store.registers.accept(buildKeyAt(n * 1000), `file ${n}`, ballot(9000), tombstone(ballot(9000)));
      if (n % 200 === 0) await pass(1);
    }
    await pass(60);
    expect(store.space.view()).toMatchObject({ level: 'ample', lastRejection: null });
  });

  /** Fills a volume, and then deletes every object in random order, as a versioned bucket would. */
  async function deleteAtFullSpeed(nameBytes: number, bodyBytes: number, isExhausted: boolean) {
    const clock = createTestClock();
    const disk = createDisk(12 * MIB);
    const maintenance = { ...storeOptions.maintenance, checkpointBytes: 256 * MIB, bytesPerSecond: 64 * 1024 };
    const space = { ...storeOptions.space, ballastBytes: 768 * 1024, ballastChunkBytes: 64 * 1024 };
    // Blocks are scaled down with the ballast, if nothing else is left.
    const tables = { blockBytes: isExhausted && nameBytes < 100 ? 512 : 4096, fileBytes: MIB, mergeWidth: 8 };
    const open = (): Promise<LocalStore> => openStoreOrThrow(disk.boot(), { maintenance, space, tables }, { clock });
    let store = await open();
    const random = createTestRandom('names');
    const pass = async (ms: number): Promise<void> => {
      clock.advance(ms);
      await new Promise(setImmediate);
    };
    const sleep = (ms: number): Promise<void> => new Promise((resolve) => void clock.after(ms, resolve));
    disk.setCapacity(128 * MIB);
    await putFile(store, 1e5, 2 * MIB);
    disk.setCapacity(14 * MIB);
    const objects: { n: number; name: string }[] = [];
    while (store.space.view().level !== 'full') {
      const [n, name] = [objects.length + 1, random.hex(nameBytes / 2)];
      objects.push({ n, name });
      void store.registers.promise(buildKeyAt(n * 1000), name, ballot(n), {
        bodyId: bodyId(n),
        bytes: Buffer.alloc(bodyBytes),
      });
      const record = buildLiveRecord(ballot(n), bodyId(n), bodyBytes);
      await complete(store.registers.accept(buildKeyAt(n * 1000), name, ballot(n), record), clock);
      if (n % 10 === 0) await pass(1000);
    }
    if (isExhausted) disk.foreignBytes = disk.space().freeBytes;
    let hlc = 1e6;
    const remove = async (key: ObjectKey, name: string): Promise<void> => {
      const version = ballot(++hlc);
      try {
        await store.registers.promise(key, name, version, null, 'frees-space');
      } catch (error) {
        if ((error as DhtError).code !== 'DHT_ERR_OVERLOADED') throw error;
        return await sleep(100).then(() => remove(key, name));
      }
      await store.registers.accept(key, name, version, tombstone(version), 'frees-space');
      await sleep(10);
    };
    const results = { deleted: 0, rejected: 0 };
    // A deletion changes the head twice, and leaves a tombstone for the version's row.
    const deleteVersion = async ({ n, name }: (typeof objects)[number]): Promise<void> => {
      for (const suffix of [0, 1, 0]) await remove(buildKeyAt(n * 1000, suffix), suffix === 0 ? name : `row${name}`);
      results.deleted++;
    };
    const run = async (items: typeof objects): Promise<void> => {
      const done = pMap(items, (item) => deleteVersion(item).catch(() => results.rejected++), { concurrency: 32 });
      const total = results.deleted + results.rejected + items.length;
      for (let ms = 0; ms < 300_000 && !store.space.view().isStalled; ms += 10) {
        if (results.deleted + results.rejected === total) return void (await done);
        await pass(10);
      }
    };
    await run(objects.sort((a, b) => a.name.localeCompare(b.name)));
    const restart = async (): Promise<LocalStore> => {
      disk.kill();
      return (store = await open());
    };
    return { store, objects, results, run, pass, restart };
  }

  test.each([
    { nameBytes: 1000, bodyBytes: 10, isExhausted: false },
    { nameBytes: 200, bodyBytes: 500, isExhausted: false },
    { nameBytes: 20, bodyBytes: 4000, isExhausted: true },
  ])('survives the deletion of all versions at full speed, with %j', async ({ nameBytes, bodyBytes, isExhausted }) => {
    const { store, objects, results } = await deleteAtFullSpeed(nameBytes, bodyBytes, isExhausted);
    expect([results.deleted, store.space.view().isStalled]).toEqual([objects.length, false]);
  });

  test('stops deletes that free less than they take, also after restarts, but deletes a large object', async () => {
    const { objects, results, run, pass, restart } = await deleteAtFullSpeed(1000, 10, true);
    expect(results.rejected).toBeGreaterThan(0);
    for (let i = 0; i < 8; i++) {
      await restart();
      await run(objects.slice(-200));
    }
    const store = await restart();
    expect(store.space.view().isStalled).toBe(false);
    // This is how the deletion of a multipart object begins.
    await store.registers.promise(buildKeyAt((objects.at(-1)?.n ?? 0) * 1000), 'head', ballot(1e7), null, 'replica');
    await store.registers.promise(buildKeyAt(1e8), 'large', ballot(1e7), null, 'frees-space');
    await store.registers.accept(buildKeyAt(1e8), 'large', ballot(1e7), tombstone(ballot(1e7)));
    await pass(2000);
    await pass(2000);
    const { rejected } = results;
    await run(objects.slice(-20));
    expect(results.rejected).toBe(rejected);
  });

  test('does not use up the space for deletes with the index rows of a compaction', async () => {
    const clock = createTestClock();
    const disk = createDisk(64 * MIB);
    const space = { ...storeOptions.space, ballastBytes: MIB, ballastChunkBytes: 64 * 1024 };
    const tables = { blockBytes: 4096, fileBytes: 64 * MIB, mergeWidth: 8 };
    const store = await openStoreOrThrow(disk.boot(), { space, tables }, { clock });
    const random = createTestRandom('names');
    const pass = async (seconds: number): Promise<void> => {
      for (let i = 0; i < seconds; i++) {
        clock.advance(1000);
        await new Promise(setImmediate);
      }
    };
    for (let n = 1; n <= 1000; n++) {
      const [key, name] = [buildKeyAt(n * 1000), random.hex(500)];
      void store.registers.promise(key, name, ballot(n), { bodyId: bodyId(n), bytes: Buffer.alloc(1) });
      await store.registers.accept(key, name, ballot(n), buildLiveRecord(ballot(n), bodyId(n), 1));
    }
    await pass(30);
    disk.setCapacity(disk.usedBytes() + MIB);
    await pass(120);
    expect(disk.space().freeBytes + store.space.view().ballastBytes).toBeGreaterThan(1.5 * MIB);
  });

  test.each(['small', 'large'])('does not copy tiny objects again and again on a %s volume', async (size) => {
    const { store, disk, count, pass } = await createFullStore(64 * 1024, 500);
    if (size === 'large') {
      // Under pressure, but with enough free bytes for the index rows of a compaction.
      disk.setCapacity(512 * MIB);
      await pass(1);
      await putFile(store, count + 1, 64 * MIB);
      disk.setUsedFraction(0.96);
    }
    await pass(60);
    const { copiedBytes } = store.maintenance.report();
    for (let n = 1; n <= 5; n++) {
      await store.registers.promise(buildKeyAt(1000), 'file 1', ballot(9000 + n), null);
      await pass(10);
    }
    expect(store.maintenance.report().copiedBytes - copiedBytes).toBeLessThan(2 * 64 * 1024);
  });

  test.each([64 * 1024, MIB])('is not exhausted by rewrites that bypass the limit (segments of %i)', async (bytes) => {
    const { store, pass } = await createFullStore(bytes);
    const key = buildKeyAt(1000);
    for (let n = 1000; n < 1200 && !store.space.view().isStalled; n++) {
      const body = { bodyId: bodyId(n), bytes: Buffer.alloc(4000) };
      void store.registers.promise(key, 'file 1', ballot(n), body, 'frees-space');
      void store.registers.accept(key, 'file 1', ballot(n), buildLiveRecord(ballot(n), bodyId(n), 4000), 'frees-space');
      await pass(1);
    }
    expect(store.space.view().isStalled).toBe(false);
  });

  test.each([1000, 10])('recovers from copies that bypass the limit, at %i per second', async (rate) => {
    const { store, count, pass } = await createFullStore(64 * 1024);
    const copy = async (n: number): Promise<void> => {
      const [key, name] = [buildKeyAt(n * 1000), `file ${n}`];
      await store.registers.promise(
        key,
        name,
        ballot(n),
        { bodyId: bodyId(n), bytes: Buffer.alloc(20_000) },
        'frees-space',
      );
      await store.registers.accept(key, name, ballot(n), buildLiveRecord(ballot(n), bodyId(n), 20_000), 'frees-space');
    };
    for (let n = count + 1; n <= count + 200; n++) {
      copy(n).catch(() => undefined);
      await (n % rate === 0 ? pass(1) : flushMicrotasks());
    }
    expect([isStored(store, count + 1), store.space.view().isStalled]).toEqual([true, false]);
    for (let n = 1; n <= count / 2; n++) {
      void store.registers.accept(buildKeyAt(n * 1000), `file ${n}`, ballot(9000), tombstone(ballot(9000)));
      if (n % 5 === 0) await pass(1);
    }
    await pass(60);
    expect(store.space.view().level).toBe('ample');
  });

  test('writes no more checkpoints while it is idle', async () => {
    const { store, pass } = await createFullStore();
    await pass(120);
    const { checkpoints } = store.maintenance.report();
    await pass(120);
    expect(store.maintenance.report().checkpoints).toBe(checkpoints);
  });
});

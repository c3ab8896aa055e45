/** Base entries, discards, the usage pass and backpressure, each in the interleaving that needs it. */
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { getMemtableLimit } from '../../../../src/storage/index/index-tables.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import { measureSegmentUsage } from '../../../../src/storage/maintenance/segment-usage.ts';
import { WriteAheadLog } from '../../../../src/storage/log/write-ahead-log.ts';
import { StoreState } from '../../../../src/storage/index/store-state.ts';
import { LsmTable } from '../../../../src/storage/tables/lsm-table.ts';
import { PageCache } from '../../../../src/storage/tables/page-cache.ts';
import { TableSet } from '../../../../src/storage/tables/table-set.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { assignSlot, putShard, SHARD_OPTIONS, SLOT } from '../shard-fixture.ts';
import { dumpStore } from '../store-dump.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  storeOptions,
  makeSingleNodeLayout,
  openStoreOrThrow,
  TINY_INDEX,
  tokenRange,
} from '../store-fixture.ts';
import { createTestDisk, tick } from '../test-disk.ts';
import { assertIndexConsistent } from './index-consistency.ts';

const BODY = Buffer.from('body');
const WHOLE_RING = tokenRange(0, 0);

const makeKey = (n: number): ObjectKey => buildKeyAt(n * 2 ** 32);
const listNames = async (store: LocalStore): Promise<string[]> =>
  (await store.scanner.scanNames('', null, Infinity)).entries.map(({ name }) => name);

async function put(store: LocalStore, n: number, hlc = n, name = String(n)): Promise<void> {
  await store.bodies.stage(makeKey(n), bodyId(hlc), BODY);
  const record = { ...buildLiveRecord(ballot(hlc), bodyId(hlc), BODY.length), hasWork: hlc === 1 };
  await store.registers.accept(makeKey(n), name, ballot(hlc), record);
}

function loseBody({ state }: LocalStore, n: number): Promise<void> {
  const key = makeKey(n);
  return state.index.hold(key, () => state.markBodyLost(key, bodyId(n), state.index.find(key)?.bodyAt ?? 0));
}

async function checkpoint(store: LocalStore): Promise<void> {
  store.maintenance.requestCheckpoint();
  await tick();
}

/** Keys 1 to 3 are in runs. */
async function createFlushed(options: Partial<LocalStoreOptions> = {}): Promise<{ disk: SimDisk; store: LocalStore }> {
  const disk = createTestDisk('index');
  const store = await openStoreOrThrow(disk.boot(), options);
  for (const n of [1, 2, 3]) await put(store, n);
  await checkpoint(store);
  return { disk, store };
}

async function crashAndRecover(disk: SimDisk): Promise<LocalStore> {
  const store = await openStoreOrThrow(disk.boot());
  await tick();
  assertIndexConsistent(store, disk);
  return store;
}

/** Returns the function that lets the flushes continue. */
function blockFlushes({ state: { index } }: LocalStore): () => void {
  const { promise, resolve } = Promise.withResolvers<null>();
  const flush = index.tables.flush.bind(index.tables);
  index.tables.flush = (getState) => promise.then(() => flush(getState));
  return () => resolve(null);
}

afterEach(() => void jest.restoreAllMocks());

describe('replay', () => {
  test('restores changes to flushed keys without reading a run, however often it is repeated', async () => {
    const { disk, store } = await createFlushed();
    await put(store, 1, 10);
    await store.registers.promise(makeKey(2), '2', ballot(11), null);
    await store.registers.dropRegisters([{ key: makeKey(3), accepted: ballot(3) }]);
    const dump = await dumpStore(store);
    const reads = [jest.spyOn(LsmTable.prototype, 'get'), jest.spyOn(LsmTable.prototype, 'scan')];
    const start = jest.spyOn(TableSet.prototype, 'start');
    for (let i = 0; i < 2; i++) expect(await dumpStore(await crashAndRecover(disk))).toEqual(dump);
    for (const { mock } of reads)
      expect(mock.invocationCallOrder[0]).toBeGreaterThan(start.mock.invocationCallOrder[0] ?? Infinity);
  });

  test.each([false, true])('keeps the totals exact after an unlogged loss (failed flush: %s)', async (failsFlush) => {
    const { disk, store } = await createFlushed();
    await loseBody(store, 1);
    if (failsFlush) {
      disk.failNext('write', 'ENOSPC', 0, '/index/');
      await checkpoint(store);
    }
    await put(store, 1, 10);
    const dump = await dumpStore(store);
    expect(store.maintenance.report().checkpoints).toBe(1);
    expect(await dumpStore(await crashAndRecover(disk))).toEqual(dump);
  });

  test('never starts from a checkpoint that is ahead of the log', async () => {
    const { disk, store } = await createFlushed();
    disk.failNext('write', 'ENOSPC', 0, '.seg');
    void store.registers.dropRegisters([{ key: makeKey(3), accepted: ballot(3) }]);
    await tick();
    await checkpoint(store);
    expect(await listNames(await crashAndRecover(disk))).toEqual(['1', '2', '3']);
  });
});

test.each(['log', 'checkpoint'])(
  'an unfinished discard resumes from the %s, and spares later writes',
  async (source) => {
    const { disk, store } = await createFlushed();
    jest.spyOn(StoreState.prototype, 'dropDiscarded').mockReturnValueOnce(new Promise(() => undefined));
    await store.node.adoptLayout(makeSingleNodeLayout(1), [WHOLE_RING]);
    await store.registers.promise(makeKey(2), '2', ballot(1), null);
    await put(store, 1, 10);
    await store.registers.promise(makeKey(1), '1', ballot(11), null);
    expect([await store.registers.readSummary(makeKey(3)), await listNames(store)]).toEqual([null, ['1']]);
    const { entries } = await store.scanner.scan(WHOLE_RING, null, Infinity);
    expect(entries).toMatchObject([{ accepted: ballot(10) }, { kind: 'none', promised: ballot(1) }]);
    await expect(store.scanner.digests([WHOLE_RING], null)).rejects.toMatchObject({ code: 'DHT_ERR_NOT_READY' });
    if (source === 'checkpoint') await checkpoint(store);
    const recovered = await crashAndRecover(disk);
    expect((await recovered.scanner.scan(WHOLE_RING, null, Infinity)).entries).toEqual(entries);
    expect([recovered.totals().registers, recovered.state.index.discards.spans]).toEqual([2, []]);
    expect((await recovered.bodies.readBody(makeKey(3), bodyId(3), 0, 10))?.bytes).toEqual(BODY);
  },
);

test('holds and scans reject with a DhtError after any disk error, which background jobs survive', async () => {
  const { disk } = await createFlushed();
  const store = await openStoreOrThrow(disk.boot());
  for (const read of [() => store.registers.readSummary(makeKey(1)), () => listNames(store)]) {
    disk.failNext('read', 'ESTALE', 0, '/index/');
    await expect(read()).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FAILED' });
  }
});

describe('while a discarded register still has its row', () => {
  const key = makeKey(1);
  const blockRemoval = (): unknown =>
    jest.spyOn(StoreState.prototype, 'dropDiscarded').mockReturnValue(new Promise(() => undefined));

  test('its wrong shard does not count as stored after a restart', async () => {
    const disk = createTestDisk('marks');
    const store = await openStoreOrThrow(disk.boot(), SHARD_OPTIONS);
    await assignSlot(store);
    await putShard(store, key, bodyId(1), 1);
    await store.registers.hold(key, () => store.bodyRepair.markWrongShard(key, bodyId(1)));
    await checkpoint(store);
    blockRemoval();
    await assignSlot(store, SLOT, [WHOLE_RING]);
    await store.close();
    disk.kill();
    const restarted = await openStoreOrThrow(disk.boot(), SHARD_OPTIONS);
    await tick();
    expect(await restarted.registers.hold(key, () => restarted.bodies.hasBody(key, bodyId(1)))).toBe(false);
  });

  test('a new copy of its body replaces the old one, which may be corrupt', async () => {
    const { disk, store } = await createFlushed();
    blockRemoval();
    await store.node.adoptLayout(makeSingleNodeLayout(1), [WHOLE_RING]);
    await store.bodies.stage(key, bodyId(1), Buffer.from('good'));
    await store.registers.promise(key, '1', ballot(5), null);
    expect(String((await store.bodies.readBody(key, bodyId(1), 0, 4))?.bytes)).toBe('good');
    const restarted = await openStoreOrThrow(disk.boot());
    expect(String((await restarted.bodies.readBody(key, bodyId(1), 0, 4))?.bytes)).toBe('good');
  });
});

test.each(['staged', 'accepted', 'discarded'])(
  'the usage pass keeps the segment of a staged body that ends up %s',
  async (outcome) => {
    const append = jest.spyOn(WriteAheadLog.prototype, 'append');
    const store = await openStoreOrThrow(createTestDisk('usage').boot(), { segmentBytes: 64 });
    await store.bodies.stage(makeKey(1), bodyId(1), BODY);
    for (const hlc of [2, 3]) await put(store, 2, hlc);
    const log = append.mock.contexts[0] as WriteAheadLog;
    // The throttle runs after the pass has read the index.
    const usage = await measureSegmentUsage(store.state, log.segments, log.durablePosition, async () => {
      if (outcome !== 'staged')
        await store.registers.accept(makeKey(1), '1', ballot(1), buildLiveRecord(ballot(1), bodyId(1), BODY.length));
      if (outcome === 'discarded') await store.node.adoptLayout(makeSingleNodeLayout(1), [WHOLE_RING]);
      await tick();
    });
    expect(usage.listUnreferenced().map(({ number }) => number)).toEqual([2, 3]);
  },
);

test('after index blocks are lost, the log stays bounded and keeps what their rows may reference', async () => {
  // The cache would hide the damage.
  jest.spyOn(PageCache.prototype, 'insert').mockReturnValue();
  const disk = createTestDisk('gap');
  const maintenance = { ...storeOptions.maintenance, checkpointBytes: 4096 };
  const store = await openStoreOrThrow(disk.boot(), { ...TINY_INDEX, segmentBytes: 1024, maintenance });
  // A row with such a name fills its block.
  const formatName = (n: number): string => `name-${n}`.padEnd(150, '.');
  const findFiles = (pathPart: string, text = ''): [string, Buffer][] =>
    [...disk.snapshot(pathPart)].filter(([, bytes]) => bytes.includes(text));
  let hlc = 1;
  const overwrite = async (n: number, count: number): Promise<void> => {
    for (let i = 0; i < count; i++) await put(store, n, ++hlc, formatName(n)).then(tick);
  };
  for (const n of [1, 3, 5, 7]) await overwrite(n, 1);
  const neededSegments: string[] = [];
  for (const n of [2, 4]) {
    const name = formatName(n);
    await overwrite(n, 1);
    await checkpoint(store);
    neededSegments.push(...findFiles('.seg', name).map(([path]) => path));
    for (const [path, bytes] of findFiles('/index', name)) disk.flipBit(path, bytes.indexOf(name), 0);
    await store.maintenance.verify(() => Promise.resolve());
    expect(store.hasIndexGap).toBe(true);
    await overwrite(7, 20);
    const segmentCount = findFiles('.seg').length;
    await overwrite(7, 60);
    expect(findFiles('.seg').length).toBeLessThan(segmentCount + 10);
    expect(findFiles('.seg').map(([path]) => path)).toEqual(expect.arrayContaining(neededSegments));
  }
});

describe('the memtables stay bounded', () => {
  test('while writers outpace a flush', async () => {
    const { store } = await createFlushed(TINY_INDEX);
    const unblock = blockFlushes(store);
    const writing = (async () => {
      for (let n = 4; n <= 100; n++) await put(store, n);
    })();
    await tick();
    expect(store.state.index.tables.memtableBytes).toBeLessThan(2 * getMemtableLimit(TINY_INDEX));
    unblock();
    await writing;
    expect(store.totals().objects).toBe(100);
  });

  test('while compaction outpaces a flush', async () => {
    const disk = createTestDisk('compaction');
    const first = await openStoreOrThrow(disk.boot());
    for (let n = 1; n <= 1000; n++) await put(first, n);
    await checkpoint(first);
    const maintenance = { ...storeOptions.maintenance, checkpointBytes: 100_000, minLiveFraction: 1 };
    const store = await openStoreOrThrow(disk.boot(), { indexBytesMax: 2 ** 16, maintenance });
    disk.watchNext({ operation: 'read', pathFilter: '.seg', run: () => void blockFlushes(store) });
    await put(store, 2000);
    await tick();
    expect(store.node.durablePosition() - store.node.recoveredPosition).toBeGreaterThan(10_000);
    expect(store.state.index.tables.memtableBytes).toBeLessThan(2 ** 16);
  });

  test('while an idle store finds that its bodies are lost', async () => {
    const store = await openStoreOrThrow(createTestDisk('lost').boot(), {
      indexBytesMax: 2 ** 24,
      segmentBytes: 2 ** 24,
    });
    const numbers = Array.from({ length: 4500 }, (_, i) => i + 1);
    await Promise.all(numbers.map((n) => put(store, n, n, String(n).padStart(1000))));
    await checkpoint(store);
    for (const n of numbers) await loseBody(store, n);
    await tick();
    expect(store.state.index.totals.missingBodies).toBe(numbers.length);
    expect(store.state.index.tables.memtableBytes).toBeLessThan(2 ** 21);
  });
});

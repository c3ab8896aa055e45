/**
 * Recovery from a checkpoint must reproduce the exact state, even if the store changed while it was written. One
 * corrupt copy must not matter, and the store must never start with missing data.
 */
import { dirname } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { STAGING_TTL_MS } from '../../../../src/common/domain/limits.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { Random } from '../../../../src/common/ports/random.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import { dumpStore, type StagedBody } from '../store-dump.ts';
import {
  createSmallLogOptions,
  tokenRange,
  ballot,
  bodyId,
  DIRECTORY,
  buildKeyAt,
  buildLiveRecord,
  node,
  openStoreOrThrow,
  openStore,
  tombstone,
  makeSingleNodeLayout,
} from '../store-fixture.ts';
import { createTestClock, createTestRandom, createTestDisk, waitTicks, tick } from '../test-disk.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { IS_LONG_RUN } from '../../../support/long-run.ts';
import { peek } from '../../../support/peek.ts';

const LOG_DIRECTORY = `${DIRECTORY}/log`;
const MANIFESTS = ['index/manifest.a', 'index-b/manifest.b'].map((path) => `${LOG_DIRECTORY}/${path}`);
const NO_CHECKPOINTS = createSmallLogOptions(Infinity);
const FREQUENT_CHECKPOINTS: Partial<LocalStoreOptions> = createSmallLogOptions(10_000);

const makeKey = (n: number): ReturnType<typeof buildKeyAt> => buildKeyAt((n * 0x1234_5678_9ab) % 2 ** 48, n);
const makeBody = (n: number): Buffer => Buffer.alloc((n * 37) % 300, n & 255);

/**
 * Applies random changes of every kind. Returns the staged bodies: those uploaded but not yet referenced by a record.
 */
async function applyRandomChanges(
  store: LocalStore,
  random: Random,
  from: number,
  count: number,
): Promise<readonly StagedBody[]> {
  const staged: StagedBody[] = [];
  for (let n = from; n < from + count; n++) {
    const key = makeKey(random.intBelow(60));
    const name = `name of ${key}`;
    await store.registers.hold(key, () => {
      switch (random.intBelow(12)) {
        case 0:
          void store.registers.promise(key, name, ballot(n, 1, 1 + random.intBelow(3)), null);
          break;
        case 1:
          void store.registers.accept(key, name, ballot(n), tombstone(ballot(n)));
          break;
        case 2:
          void store.bodies.stage(key, bodyId(n), makeBody(n));
          staged.push({ key, bodyId: bodyId(n) });
          break;
        case 3:
          void store.registers.raiseWatermark(
            tokenRange(random.intBelow(2 ** 47), 2 ** 47 + random.intBelow(2 ** 46)),
            ballot(n),
          );
          break;
        case 4: {
          const summary = peek(store).getSummary(key);
          if (summary !== null) void store.registers.dropRegisters([{ key, accepted: summary.accepted }]);
          break;
        }
        case 5:
          store.node.recordPeerPosition(node(1 + random.intBelow(3)), n, n);
          break;
        case 6:
          if (random.intBelow(4) > 0) break;
          void store.node.adoptLayout(makeSingleNodeLayout(n), [
            tokenRange(random.intBelow(2 ** 48), random.intBelow(2 ** 48)),
          ]);
          void store.node.saveCaughtUpRanges(n, new Set([n as Position]));
          void store.node.saveLayoutPaxosState({
            promised: ballot(n),
            accepted: { ballot: ballot(n), value: makeSingleNodeLayout(n + 1) },
          });
          break;
        default:
          void store.registers.promise(key, name, ballot(n), { bodyId: bodyId(n), bytes: makeBody(n) });
          void store.registers.accept(key, name, ballot(n), buildLiveRecord(ballot(n), bodyId(n), makeBody(n).length));
      }
    });
    if (random.intBelow(3) === 0) await store.registers.waitForFlush();
    if (random.intBelow(5) === 0) await tick();
  }
  // The log positions reported by peers are persisted only with the next batch, so force a batch.
  await store.registers.promise(makeKey(100), 'last', ballot(from + count), null);
  await tick();
  return staged;
}

const listFiles = (disk: SimDisk, suffix: string): string[] =>
  [...disk.snapshot().keys()].filter((path) => path.endsWith(suffix));

/** Creates a closed store with a checkpoint and a trimmed log, and returns its disk and state dump. */
async function createTrimmedStore(
  seed: string,
): Promise<{ disk: SimDisk; dump: unknown; staged: readonly StagedBody[] }> {
  const disk = createTestDisk(seed);
  const store = await openStoreOrThrow(disk.boot(), FREQUENT_CHECKPOINTS);
  const random = createTestRandom(seed);
  const staged = [
    ...(await applyRandomChanges(store, random, 1, 500)),
    ...(await applyRandomChanges(store, random, 1000, 300)),
  ];
  await store.close();
  const reopened = await openStoreOrThrow(disk.boot(), NO_CHECKPOINTS);
  const dump = await dumpStore(reopened, staged);
  await reopened.close();
  expect(disk.snapshot('manifest').size).toBe(2);
  return { disk, dump, staged };
}

describe('checkpoints', () => {
  test('checkpoint plus log replay reproduces the state across many restarts', async () => {
    for (let seed = 0; seed < (IS_LONG_RUN ? 15 : 5); seed++) {
      const disk = createTestDisk(`same ${seed}`);
      const random = createTestRandom(`same ${seed}`);
      const staged: StagedBody[] = [];
      for (let restart = 0; restart < 4; restart++) {
        const store = await openStoreOrThrow(disk.boot(), FREQUENT_CHECKPOINTS);
        staged.push(...(await applyRandomChanges(store, random, 1 + restart * 1000, 250)));
        const dump = await dumpStore(store, staged);
        await store.close();
        const reopened = await openStoreOrThrow(disk.boot(), NO_CHECKPOINTS);
        expect(await dumpStore(reopened, staged)).toEqual(dump);
        await reopened.close();
      }
      expect(disk.snapshot('manifest').size).toBe(2);
      expect(listFiles(disk, '.seg').length).toBeLessThan(45);
    }
  });

  test.each(['.a', '.b'])('recovers from the twins if every %s file is damaged', async (suffix) => {
    const { disk, dump, staged } = await createTrimmedStore('twins');
    const intact = disk.takeSnapshot();
    const faults: ((path: string, size: number) => void)[] = [
      ...[0, 0.3, 0.6, 0.99].map(
        (fraction) => (path: string, size: number) => disk.flipBit(path, Math.floor(fraction * size), 1),
      ),
      ...[-1, -30, 1].map((delta) => (path: string, size: number) => disk.truncateFile(path, size + delta)),
      (path) => disk.loseFile(path),
    ];
    for (const damage of faults) {
      disk.restore(intact);
      for (const [path, size] of disk.files()) if (path.endsWith(suffix)) damage(path, size);
      const store = await openStoreOrThrow(disk.boot(), NO_CHECKPOINTS);
      expect(await dumpStore(store, staged)).toEqual(dump);
      await store.close();
    }
  });

  test('verification repairs corrupt copies at runtime', async () => {
    const { disk, dump, staged } = await createTrimmedStore('verified');
    const store = await openStoreOrThrow(disk.boot(), NO_CHECKPOINTS);
    await tick();
    for (const path of [...listFiles(disk, '.a'), ...listFiles(disk, 'manifest.b')]) disk.flipBit(path, 20, 1);
    await store.maintenance.verify(tick);
    await waitTicks(20);
    await store.close();
    for (const path of listFiles(disk, '.b')) disk.loseFile(path);
    expect(await dumpStore(await openStoreOrThrow(disk.boot(), NO_CHECKPOINTS), staged)).toEqual(dump);
  });

  test('verification triggers a checkpoint only if the log has grown', async () => {
    const disk = createTestDisk('grown');
    const store = await openStoreOrThrow(disk.boot(), NO_CHECKPOINTS);
    await store.registers.promise(makeKey(1), 'n', ballot(1), null);
    expect(await store.maintenance.verify(tick)).toBe(true);
    while (store.maintenance.report().checkpoints === 0) await tick();
    expect(store.maintenance.report().sinceCheckpointBytes).toBe(0);
    expect(await store.maintenance.verify(tick)).toBe(true);
    await waitTicks(20);
    expect(store.maintenance.report().checkpoints).toBe(1);
    await store.close();
  });

  test('expired staged bodies do not return after their segments are deleted', async () => {
    const disk = createTestDisk('expired');
    const clock = createTestClock();
    const store = await openStoreOrThrow(disk.boot(), FREQUENT_CHECKPOINTS, { clock });
    for (let n = 1; n <= 40; n++) await store.bodies.stage(makeKey(n), bodyId(n), Buffer.alloc(300, n));
    for (let n = 100; n < 140; n++) await store.registers.promise(makeKey(n), 'n', ballot(n), null);
    store.maintenance.requestCheckpoint();
    await waitTicks(20);
    clock.advance(2 * STAGING_TTL_MS);
    const isDone = (): boolean => listFiles(disk, '000001.seg').length === 0;
    for (let n = 140; n < 400 && !isDone(); n++) {
      await store.registers.promise(makeKey(n), 'x'.repeat(100), ballot(n), null);
      await waitTicks(2);
    }
    expect(isDone()).toBe(true);
    const dump = await dumpStore(store);
    const reopened = await openStoreOrThrow(disk.boot(), FREQUENT_CHECKPOINTS, { clock: createTestClock() });
    expect(await dumpStore(reopened)).toEqual(dump);
    for (let n = 1; n <= 40; n++)
      expect(peek(reopened).hasBody(makeKey(n), bodyId(n))).toBe(
        (await reopened.bodies.readBody(makeKey(n), bodyId(n), 0, 300)) !== null,
      );
    await reopened.close();
  });

  test("keeps the segment that ends at the checkpoint's position", async () => {
    const disk = createTestDisk('end');
    let store = await openStoreOrThrow(disk.boot(), FREQUENT_CHECKPOINTS);
    // Paxos promises create no live data. Each is a separate batch of varying size, so segment boundaries vary.
    for (let n = 1; n <= 2000; n++) {
      await store.registers.promise(makeKey(1), 'n'.repeat(1 + (n % 50)), ballot(n), null);
      await waitTicks(1);
      if (n % 100 !== 0) continue;
      const dump = await dumpStore(store);
      const copy = createTestDisk('copy');
      copy.restore(disk.takeSnapshot());
      const reopened = await openStoreOrThrow(copy.boot(), FREQUENT_CHECKPOINTS);
      expect(await dumpStore(reopened)).toEqual(dump);
      await reopened.close();
    }
    await store.close();
    store = await openStoreOrThrow(disk.boot(), FREQUENT_CHECKPOINTS);
    await store.close();
  });

  test('fails startup without modifying the disk if both manifests are corrupt and the log is trimmed', async () => {
    const { disk } = await createTrimmedStore('both');
    for (const path of MANIFESTS) disk.flipBit(path, 70, 1);
    disk.crash();
    const before = disk.snapshot();
    const outcome = await openStore(disk.boot(), FREQUENT_CHECKPOINTS);
    expect(outcome).toMatchObject({ kind: 'corrupt', file: expect.stringContaining('manifest') });
    expect(disk.snapshot()).toEqual(before);
  });

  test('fails startup if both manifests are missing and the log is trimmed', async () => {
    const { disk } = await createTrimmedStore('gone');
    for (const path of MANIFESTS) disk.loseFile(path);
    expect(await openStore(disk.boot(), FREQUENT_CHECKPOINTS)).toMatchObject({
      kind: 'corrupt',
      detail: expect.stringMatching(/^segment \d+ is missing$/),
    });
  });

  test('replays a complete log if both manifests are corrupt', async () => {
    const disk = createTestDisk('log is whole');
    const store = await openStoreOrThrow(disk.boot(), { ...FREQUENT_CHECKPOINTS, segmentBytes: 2 ** 24 });
    const staged = await applyRandomChanges(store, createTestRandom('log is whole'), 1, 400);
    const dump = await dumpStore(store, staged);
    await store.close();
    expect(disk.snapshot('manifest').size).toBe(2);
    for (const path of MANIFESTS) disk.flipBit(path, 70, 1);
    expect(await dumpStore(await openStoreOrThrow(disk.boot(), NO_CHECKPOINTS), staged)).toEqual(dump);
  });

  test('fails startup if the checkpoint is ahead of the log', async () => {
    const { disk } = await createTrimmedStore('ahead');
    const last = listFiles(disk, '.seg').sort().at(-1) ?? '';
    const file = await disk.boot().open(last, 'update');
    await file.truncate(100);
    await file.sync();
    expect(await openStore(disk.boot(), FREQUENT_CHECKPOINTS)).toMatchObject({ kind: 'corrupt', file: last });
  });

  test('fails startup if a referenced segment is missing', async () => {
    const { disk } = await createTrimmedStore('segment');
    const first = listFiles(disk, '.seg').sort()[0] ?? '';
    const mountedDisk = disk.boot();
    await mountedDisk.remove(first);
    await mountedDisk.syncDirectory(LOG_DIRECTORY);
    expect(await openStore(disk.boot(), FREQUENT_CHECKPOINTS)).toMatchObject({ kind: 'corrupt' });
  });

  test('tolerates corrupt headers in segments before the checkpoint', async () => {
    const { disk, dump, staged } = await createTrimmedStore('header');
    for (const path of listFiles(disk, '.seg').sort().slice(0, 3)) disk.flipBit(path, 20, 1);
    const store = await openStoreOrThrow(disk.boot(), NO_CHECKPOINTS);
    expect(await dumpStore(store, staged)).toEqual(dump);
    await store.close();
  });

  test('fsyncs the directory after every rename, before it deletes a file there', async () => {
    const simulated = createTestDisk('order');
    const disk = simulated.boot();
    const [rename, syncDirectory, remove] = [
      disk.rename.bind(disk),
      disk.syncDirectory.bind(disk),
      disk.remove.bind(disk),
    ];
    const renamed = new Set<string>();
    const unsynced = new Set<string>();
    const earlyRemovals: string[] = [];
    const listUnsynced = (directory: string): string[] => [...unsynced].filter((file) => dirname(file) === directory);
    disk.rename = async (from, to) => {
      await rename(from, to);
      for (const files of [renamed, unsynced]) files.add(to);
    };
    disk.syncDirectory = async (directory) => {
      const files = listUnsynced(directory);
      await syncDirectory(directory);
      for (const file of files) unsynced.delete(file);
    };
    disk.remove = (file) => {
      if (listUnsynced(dirname(file)).length > 0) earlyRemovals.push(file);
      return remove(file);
    };
    const store = await openStoreOrThrow(disk, FREQUENT_CHECKPOINTS);
    expect([...unsynced]).toEqual([]);
    await applyRandomChanges(store, createTestRandom('order'), 1, 400);
    await waitTicks(20);
    const [lostCopy = ''] = simulated.files().flatMap(([file]) => (/\d\.a$/.test(file) ? [file] : []));
    simulated.loseFile(lostCopy);
    await store.state.index.tables.verify(tick);
    expect([...unsynced]).toEqual([]);
    await store.close();
    expect([...renamed]).toEqual(expect.arrayContaining([`${DIRECTORY}/node.json`, ...MANIFESTS, lostCopy]));
    expect([...unsynced, ...earlyRemovals]).toEqual([]);
  });

  test('skips a checkpoint on ENOSPC and keeps running', async () => {
    const disk = createTestDisk('full');
    const warnings: string[] = [];
    const store = await openStoreOrThrow(disk.boot(), FREQUENT_CHECKPOINTS, {
      log: { ...silentLog, warn: (message) => warnings.push(message) },
      onFailure: (error) => {
        throw error as Error;
      },
    });
    disk.failNext('write', 'ENOSPC', 1, '/index/');
    const staged = await applyRandomChanges(store, createTestRandom('full'), 1, 400);
    expect(warnings).toContain('Failed to write a checkpoint; the log keeps growing until a retry succeeds');
    const dump = await dumpStore(store, staged);
    await store.close();
    expect(listFiles(disk, '.a')).toHaveLength(disk.snapshot('/index').size / 2);
    expect(store.maintenance.report().checkpoints).toBeGreaterThan(0);
    expect(await dumpStore(await openStoreOrThrow(disk.boot(), FREQUENT_CHECKPOINTS), staged)).toEqual(dump);
  });

  test('treats a failed checkpoint fsync as fatal', async () => {
    const disk = createTestDisk('eio');
    const failures: unknown[] = [];
    const store = await openStoreOrThrow(disk.boot(), FREQUENT_CHECKPOINTS, {
      onFailure: (error) => failures.push(error),
    });
    disk.failNext('sync', 'EIO', 0, '/index/');
    await applyRandomChanges(store, createTestRandom('eio'), 1, 200);
    expect(failures).toHaveLength(1);
  });
});

/** The inventory of body files runs while the store is in use (R17). */
import { hash } from 'node:crypto';
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { deriveLinkId, type BodyId } from '../../../../src/common/domain/ids.ts';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import { BodyDirectories } from '../../../../src/storage/bodies/body-directories.ts';
import {
  BodyFiles,
  DIRECTORY_REMOVAL_DELAY_MS,
  MAX_UNSYNCED_DIRECTORIES,
} from '../../../../src/storage/bodies/body-files.ts';
import { getBodyDirectory, getBodyPath } from '../../../../src/storage/bodies/body-format.ts';
import { SAMPLE_FILES } from '../../../../src/storage/bodies/body-inventory.ts';
import { KeyIndex } from '../../../../src/storage/index/key-index.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import type { BodyWriter } from '../../../../src/storage/io/store.ts';
import { createSystemError } from '../../../simulation/harness/sim-error.ts';
import {
  ballot,
  buildKeyAt,
  buildLiveRecord,
  DIRECTORY,
  makeSingleNodeLayout,
  openStore,
  TINY_INDEX,
  tokenRange,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestDisk, tick } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const ROOT = `${DIRECTORY}/bodies`;
const CONTENT = { size: 100, digest: '0'.repeat(64) };
const LIMITS = { ...BODY_LIMITS, inlineBytesMax: 50, chunkBytes: 100, inventoryFilesMax: 2, inventoryPauseMs: 1 };

/** Each number has its own directory and index bucket. */
const id = (n: number): BodyId => n.toString(16).padStart(4, '0').repeat(8) as BodyId;
const key = (n: number): ReturnType<typeof buildKeyAt> => buildKeyAt(n * 2 ** 32);
const path = (n: number): string => getBodyPath(DIRECTORY, id(n));
const confirm = (store: LocalStore, n: number): Promise<unknown> =>
  store.registers.hold(key(n), () => store.bodies.confirmBody(key(n), id(n)));

/** The inventory takes one step per millisecond of the clock. */
class Fixture {
  readonly disk = createTestDisk('inventory');
  readonly reports: string[] = [];
  clock = createTestClock();
  store!: LocalStore;

  static async create(...objects: number[]): Promise<Fixture> {
    const fixture = new Fixture();
    await fixture.restart();
    await fixture.step();
    for (const n of objects) await fixture.put(n);
    return fixture;
  }

  async restart(patch?: (disk: Disk) => void, options: Partial<LocalStoreOptions> = {}): Promise<void> {
    this.disk.kill();
    this.clock = createTestClock();
    const mounted = this.disk.boot();
    patch?.(mounted);
    const report = (detail: unknown): void => void this.reports.push(String(detail));
    const deps = { clock: this.clock, onCorruption: report, onFailure: report };
    const outcome = await openStore(mounted, { bodies: LIMITS, ...options }, deps);
    if (outcome.kind !== 'opened') throw new Error(outcome.kind);
    this.store = outcome.store;
    await tick();
  }

  async step(count = 60, stepMs = 1): Promise<void> {
    for (let i = 0; i < count; i++) {
      await tick();
      this.clock.advance(stepMs);
    }
    await tick();
  }

  async open(n: number): Promise<BodyWriter> {
    const writer = await this.store.bodies.openBody(key(n), id(n), 'size');
    if (writer === 'busy') throw new Error(writer);
    if (writer.length === 0) await writer.append(Buffer.alloc(CONTENT.size, n));
    return writer;
  }

  accept(n: number, bodyId = id(n)): Promise<void> {
    const record = buildLiveRecord(ballot(1), bodyId, CONTENT.size);
    return this.store.registers.accept(key(n), `${n}`, ballot(1), {
      ...record,
      body: { ...record.body, where: 'file' },
    });
  }

  async put(n: number): Promise<void> {
    await (await this.open(n)).finish(CONTENT);
    await this.accept(n);
  }

  delete(n: number): Promise<void> {
    return this.store.registers.accept(key(n), `${n}`, ballot(2), tombstone(ballot(2)));
  }

  has(n: number): boolean {
    return peek(this.store).hasBody(key(n), id(n));
  }

  /** Damages both twins of the blocks with this body's rows. Returns a function that undoes it. */
  loseIndexBlock(n: number): () => void {
    const files = [...this.disk.snapshot('/index')].filter(([, bytes]) => bytes.includes(id(n), 0, 'hex'));
    const offsets = files.map(([file, bytes]) => [file, bytes.indexOf(id(n), 0, 'hex')] as const);
    const flipBits = (): void => offsets.forEach(([file, offset]) => this.disk.flipBit(file, offset, 0));
    flipBits();
    return flipBits;
  }

  listOrphans(): BodyId[] {
    return this.store.unreferenced.listUnreferenced(0).flatMap((body) => (body.key === null ? body.bodyId : []));
  }
}

afterEach(() => void jest.restoreAllMocks());

describe('the inventory', () => {
  test('follows the start, and uses at most half of the time of a slow disk', async () => {
    const f = await Fixture.create();
    for (let n = 0; n < 100; n++) f.disk.makeDirectory(getBodyDirectory(DIRECTORY, id(n)));
    let listings = 0;
    const delayListings = (disk: Disk): void => {
      disk.list = async (directory) => {
        if (!directory.startsWith(`${ROOT}/`)) return f.disk.list(directory);
        await new Promise<void>((resolve) => f.clock.after(8, resolve));
        listings++;
        return f.disk.list(directory);
      };
    };
    await f.restart(delayListings, { bodies: BODY_LIMITS });
    await f.step(40, 8);
    expect(listings).toBe(20);
    await f.store.close();
    await f.step(40, 8);
    await f.store.whenInventoryEnds;
    expect(listings).toBeLessThanOrEqual(21);
    expect(f.disk.list(`${ROOT}/00`)).toHaveLength(100);
  });

  test('finds missing files in every batch, and reports orphans only when it is complete', async () => {
    const f = await Fixture.create(2, 3, 4, 5, 6, 700);
    await f.open(1);
    for (const n of [3, 700]) f.disk.loseFile(path(n));
    await f.restart();
    for (; f.store.bodies.isTakingInventory; await f.step(1)) expect(f.listOrphans()).toEqual([]);
    expect([2, 3, 4, 5, 6, 700].filter((n) => !f.has(n))).toEqual([3, 700]);
    expect(f.listOrphans()).toEqual([id(1)]);
    expect(f.reports).toHaveLength(2);
  });

  test('does not walk the index of a store without body files', async () => {
    const f = await Fixture.create();
    await f.delete(1);
    const walk = jest.spyOn(KeyIndex.prototype, 'walk');
    await f.restart();
    await f.step();
    expect([f.store.bodies.isTakingInventory, walk.mock.calls.length]).toEqual([false, 0]);
  });

  test('reports no orphans while the index cannot be read', async () => {
    const f = await Fixture.create(1, 2, 3);
    await f.open(4);
    await f.restart();
    while (f.store.bodies.inventoryStatus?.mayLackFiles === true) await f.step(1);
    const walk = jest.spyOn(KeyIndex.prototype, 'walk').mockRejectedValue(new Error('unreadable'));
    await f.step(40, 100);
    expect([f.store.bodies.isTakingInventory, ...f.listOrphans()]).toEqual([true]);
    walk.mockRestore();
    await f.step(40, 1000);
    expect(f.listOrphans()).toEqual([id(4)]);
  });

  test('checks the files around a lost index block, and deletes nothing until the block is back', async () => {
    const numbers = Array.from({ length: 12 }, (_, n) => n + 1);
    const f = await Fixture.create();
    await f.restart(undefined, TINY_INDEX);
    for (const n of numbers) await f.put(n);
    await f.open(13);
    for (const n of [2, 11]) {
      f.disk.flipBit(path(n), CONTENT.size / 2, 0);
      await f.store.bodies.readBody(key(n), id(n), 0, CONTENT.size);
    }
    await f.store.close();
    const restoreBlock = f.loseIndexBlock(2);
    f.disk.loseFile(path(12));
    f.reports.length = 0;
    await f.restart(undefined, TINY_INDEX);
    await f.step(100, 1000);
    expect(f.reports).toContain(`the file of body ${id(11)} is corrupt`);
    expect(f.reports).toContain(`the file of body ${id(12)} is missing`);
    expect([f.store.hasIndexGap, f.store.bodies.isTakingInventory, ...f.listOrphans()]).toEqual([true, true]);
    const walk = jest.spyOn(KeyIndex.prototype, 'walk');
    await f.step(20, 3_600_000);
    expect(walk).not.toHaveBeenCalled();
    restoreBlock();
    await f.store.recheckIndexGaps();
    await f.step(100, 1000);
    expect([f.store.bodies.isTakingInventory, f.has(1), f.has(2), ...f.listOrphans()]).toEqual([
      false,
      true,
      false,
      id(13),
    ]);
  });

  test('reports many orphans in rounds, as the earlier ones are swept', async () => {
    const f = await Fixture.create(1);
    for (const n of [2, 3, 4, 5, 6]) await f.open(n);
    await f.restart(undefined, { bodies: { ...LIMITS, inventoryOrphansMax: 2 } });
    await f.put(4);
    for (const round of [[2, 3], [5, 6], []]) {
      await f.step(80, 1000);
      expect(f.listOrphans()).toEqual(round.map(id));
      await f.store.unreferenced.dropUnreferenced(f.store.unreferenced.listUnreferenced(0), 0);
    }
    await f.store.whenInventoryEnds;
    expect(f.disk.files().flatMap(([file]) => (file.startsWith(ROOT) ? file : []))).toEqual([path(1), path(4)]);
  });

  test('reports the files of missing bodies in rounds too', async () => {
    const numbers = [1, 2, 3, 4, 5];
    const f = await Fixture.create();
    for (const n of numbers) await f.open(n).then(() => f.accept(n));
    await f.restart(undefined, { bodies: { ...LIMITS, inventoryOrphansMax: 2 } });
    await f.step(80, 1000);
    expect(f.store.unreferenced.listUnreferenced(0)).toHaveLength(2);
    await f.store.unreferenced.dropUnreferenced(f.store.unreferenced.listUnreferenced(0), 0);
    expect(numbers.filter((n) => f.disk.snapshot().has(path(n)))).toEqual(numbers);
  });

  const RACES: Record<string, (f: Fixture) => Promise<unknown>> = {
    'an upload over an orphan': async (f) => (await f.open(1)).finish(CONTENT),
    'a write over an orphan': (f) => f.put(1),
    'a delete and a write': (f) => Promise.all([f.delete(3), f.put(0), f.put(1)]),
    'the discard of a range': async (f) => {
      await f.put(1);
      await f.store.node.adoptLayout(makeSingleNodeLayout(1), [tokenRange(0, 2 ** 40)]);
    },
    'a slow upload': async (f) => {
      const writer = await f.open(1);
      await f.step();
      await writer.finish(CONTENT);
    },
  };
  test.each(Object.entries(RACES))('takes no stored file for missing or orphaned during %s', async (_, race) => {
    for (let steps = 0; steps < 22; steps++) {
      const f = await Fixture.create(2, 3, 4);
      await f.open(1);
      await f.restart();
      await f.step(steps);
      await race(f);
      await f.step(40, 100);
      await f.store.whenInventoryEnds;
      expect([steps, ...f.listOrphans(), ...f.reports]).toEqual([steps]);
      expect([1, 2, 4].every((n) => f.has(n) && f.disk.isIntact(path(n)))).toBe(true);
    }
  });

  test('opens the files of an unreadable directory, and stays incomplete while one is inaccessible', async () => {
    const f = await Fixture.create(1, 2, 3, 4);
    f.disk.loseFile(path(3));
    await f.restart();
    // The sample ends at this error.
    f.disk.failNext('open', 'EACCES', 0, id(2));
    for (let i = 0; i < 2; i++) {
      f.disk.failNext('list', 'EIO', 0, `${ROOT}/00`);
      f.disk.failNext('open', 'EACCES', 0, id(2));
      f.disk.failNext('open', 'EIO', 0, id(4));
    }
    await f.step();
    expect([1, 2, 3, 4].map((n) => f.has(n))).toEqual([true, true, false, false]);
    expect(f.store.bodies.isTakingInventory).toBe(true);
    await expect(confirm(f.store, 2)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FAILED' });
    await f.step(60, 100);
    expect(f.store.bodies.isTakingInventory).toBe(false);
  });

  test('counts a file once, including a link that was made meanwhile', async () => {
    const f = await Fixture.create(1);
    const linkId = (n: number): BodyId => deriveLinkId(id(1), id(n));
    await f.store.bodies.linkBody(key(2), key(1), id(1), linkId(2));
    await f.accept(2, linkId(2));
    await f.restart();
    await f.step(2);
    await f.store.bodies.linkBody(key(3), key(2), linkId(2), linkId(3));
    await f.step();
    expect(f.store.diskBytes() - f.store.totals().logBytes).toBe(CONTENT.size);
  });
});

describe('the sample', () => {
  const NUMBERS = Array.from({ length: 2 * SAMPLE_FILES }, (_, n) => n);
  const options = { bodies: BODY_LIMITS };

  function stallListings(disk: Disk): void {
    const list = disk.list.bind(disk);
    disk.list = (directory) => (directory.startsWith(`${ROOT}/01`) ? new Promise(() => undefined) : list(directory));
  }

  test('lets an intact store count until a read misses a file, but vouches for no other file', async () => {
    const f = await Fixture.create(...NUMBERS);
    await f.restart();
    expect(f.store.bodies.inventoryStatus).toEqual({ progress: 0, mayLackFiles: true });
    await f.restart(stallListings, options);
    expect(f.store.bodies.inventoryStatus).toEqual({ progress: expect.closeTo(0.5), mayLackFiles: false });
    const results = await Promise.all(NUMBERS.map((n) => confirm(f.store, n)));
    expect(results.filter((result) => result === null)).toHaveLength(SAMPLE_FILES);
    f.disk.loseFile(path(1));
    await f.store.bodies.readBody(key(1), id(1), 0, 1);
    expect(f.store.bodies.inventoryStatus?.mayLackFiles).toBe(true);
  });

  test.each(['missing', 'EIO', 'EACCES'] as const)('notices that the last files are %s', async (damage) => {
    const f = await Fixture.create(...NUMBERS);
    const damageFiles = (disk: Disk): void => {
      stallListings(disk);
      for (const n of NUMBERS.slice(-30)) {
        if (damage === 'missing') f.disk.loseFile(path(n));
        else for (let i = 0; i < 2; i++) f.disk.failNext('open', damage, 0, id(n));
      }
    };
    await f.restart(damageFiles, options);
    expect(f.store.bodies.inventoryStatus).toEqual({ progress: expect.closeTo(0.5), mayLackFiles: true });
  });
});

describe('after a torn write, orphans are set aside', () => {
  async function tearWrite(orphans = [2], objects = [1]): Promise<Fixture> {
    const f = await Fixture.create(...objects);
    f.store.maintenance.requestCheckpoint();
    await tick();
    await f.store.node.adoptLayout({ ...makeSingleNodeLayout(1), minVersion: 11 }, []);
    for (const n of orphans) await f.open(n);
    const [segment = ''] = f.disk.files().findLast(([name]) => name.endsWith('.seg')) ?? [];
    const before = Buffer.from(f.disk.snapshot().get(segment) ?? []);
    await f.delete(9);
    f.disk.truncateFile(segment, before.findLastIndex((byte) => byte !== 0) + 60);
    f.disk.loseFile(`${DIRECTORY}/durable-position`);
    return f;
  }

  test('by the inventory, however often it is interrupted', async () => {
    const f = await tearWrite();
    for (let i = 0; i < 2; i++) await f.restart();
    await f.step();
    expect(f.disk.list(`${DIRECTORY}/salvaged/files`)).toEqual([id(2)]);
  });

  test('in groups of bounded size', async () => {
    const orphans = [2, 3, 4, 5, 6, 7, 8];
    const f = await tearWrite(orphans);
    const runExclusively = jest.spyOn(BodyFiles.prototype, 'runExclusively');
    await f.restart(undefined, { bodies: { ...LIMITS, inventoryFilesMax: 100, inventoryOrphansMax: 2 } });
    await f.step(100);
    expect(f.disk.list(`${DIRECTORY}/salvaged/files`)).toEqual(orphans.map(id));
    expect(Math.max(...runExclusively.mock.calls.map(([bodyIds]) => bodyIds.length))).toBe(2);
    expect(f.disk.isIntact(path(1))).toBe(true);
  });

  test('but not the files of a lost index block', async () => {
    const f = await tearWrite([], [1, 2, 3]);
    f.loseIndexBlock(1);
    await f.restart(undefined, { bodies: { ...LIMITS, inventoryOrphansMax: 1 } });
    await f.step(40, 1000);
    expect([f.store.hasIndexGap, ...[1, 2, 3].map((n) => f.disk.isIntact(path(n)))]).toEqual([true, true, true, true]);
  });

  test('even if the first start fails to write the identity file', async () => {
    const f = await tearWrite();
    await expect(f.restart(() => f.disk.failNext('rename', 'EIO', 0, 'node.json'))).rejects.toThrow();
    await f.restart();
    await f.step();
    expect(f.disk.list(`${DIRECTORY}/salvaged/files`)).toEqual([id(2)]);
  });
});

describe('before the inventory is complete', () => {
  const CHECKS: Record<string, (store: LocalStore) => unknown> = {
    confirmBody: (store) => confirm(store, 1),
    'a claim': (store) => store.unreferenced.findReferences([{ key: null, bodyId: deriveLinkId(id(1), id(2)) }]),
    'a repeated link': (store) => store.bodies.linkBody(key(1), key(2), deriveLinkId(id(1), id(2)), id(1)),
  };
  test.each(Object.entries(CHECKS))('%s finds that a file is missing', async (_, check) => {
    const f = await Fixture.create(1);
    f.disk.loseFile(path(1));
    await f.restart();
    expect(await f.store.bodyRepair.hasDamagedVersion(key(1))).toBe(true);
    await check(f.store);
    expect(f.has(1)).toBe(false);
  });

  test('a late failure to open a file does not undo its repair', async () => {
    const f = await Fixture.create(1);
    const opening = Promise.withResolvers<never>();
    await f.restart((disk) => {
      const open = disk.open.bind(disk);
      disk.open = (file, mode) => (file === path(1) ? opening.promise : open(file, mode));
    });
    const confirming = confirm(f.store, 1);
    await f.put(1);
    opening.reject(createSystemError('ENOENT', 'open'));
    await confirming;
    expect(f.has(1)).toBe(true);
  });

  test('an interrupted upload resumes', async () => {
    const f = await Fixture.create(1);
    await (await f.open(2)).abort('keep');
    await f.restart();
    expect(await f.store.bodies.openBody(key(2), id(2), 'size')).toMatchObject({ length: CONTENT.size });
  });

  test('a link to the unsynced file of a killed process is durable', async () => {
    const f = await Fixture.create(1);
    const content = { ...CONTENT, digest: hash('sha256', Buffer.alloc(CONTENT.size, 2)) };
    void (await f.open(2)).finish(content, () => new Promise(() => undefined));
    await tick();
    await f.restart();
    const bodyId = deriveLinkId(id(2), id(3));
    expect(await f.store.bodyRepair.linkIdenticalBody(key(3), { ...content, bodyId })).toBe(true);
    const durable = new Map(f.disk.takeSnapshot().files).get(getBodyPath(DIRECTORY, bodyId));
    expect(durable?.length).toBeGreaterThan(CONTENT.size);
  });
});

test('unlinks in many directories become durable without waiting for the checkpoint of a stop', async () => {
  const numbers = Array.from({ length: MAX_UNSYNCED_DIRECTORIES + 1 }, (_, n) => n);
  const f = await Fixture.create(...numbers);
  // Keeps the directories from being removed.
  for (const n of numbers) f.disk.makeDirectory(`${getBodyDirectory(DIRECTORY, id(n))}/other`);
  const listDurableFiles = (): string[] =>
    [...new Map(f.disk.takeSnapshot().files).keys()].filter((file) => file.startsWith(ROOT));
  await Promise.all(numbers.map((n) => f.delete(n)));
  await tick();
  expect(listDurableFiles()).toHaveLength(numbers.length);
  await f.step(1, DIRECTORY_REMOVAL_DELAY_MS);
  expect(listDurableFiles()).toEqual([]);
});

describe('empty directories', () => {
  test('are removed after deletes and aborted uploads', async () => {
    const f = await Fixture.create(1, 2, 256);
    await Promise.all([f.delete(2), f.delete(256), (await f.open(3)).abort('drop')]);
    await f.step(1, DIRECTORY_REMOVAL_DELAY_MS);
    expect([f.disk.list(ROOT), f.disk.list(`${ROOT}/00`)]).toEqual([['00'], ['01']]);
  });

  test('are removed by the inventory, unless a missing file belongs there', async () => {
    const f = await Fixture.create(1);
    f.disk.loseFile(path(1));
    for (const name of ['00/02', '01/00', '02']) f.disk.makeDirectory(`${ROOT}/${name}`);
    await f.restart();
    await f.step();
    expect([f.disk.list(ROOT), f.disk.list(`${ROOT}/00`)]).toEqual([['00'], ['01']]);
  });

  test('stay while a writer has yet to sync them', async () => {
    const f = await Fixture.create(1);
    await f.delete(1);
    await tick();
    const writer = await f.open(1);
    f.disk.watchNext({ operation: 'rename', pathFilter: ROOT, run: () => f.clock.advance(DIRECTORY_REMOVAL_DELAY_MS) });
    await writer.abort('keep');
    await f.step(1, DIRECTORY_REMOVAL_DELAY_MS);
    expect([...f.reports, ...f.disk.list(ROOT)]).toEqual([]);
  });

  test('are recreated only after a removal in flight, and made durable again', async () => {
    const disk = createTestDisk('directories').boot();
    const directories = new BodyDirectories(disk, ROOT);
    const events: string[] = [];
    disk.syncDirectory = (synced) => Promise.resolve(void events.push(synced));
    disk.removeDirectory = () => tick().then(() => void events.push('removed'));
    const directory = `${ROOT}/00/01`;
    await directories.getNextSync(directory)();
    events.length = 0;
    void directories.removeIfEmpty(directory);
    await directories.createIn(directory, () => Promise.resolve(events.push('created')));
    await directories.getNextSync(directory)();
    expect(events).toEqual(['removed', 'created', directory, `${ROOT}/00`]);
  });
});

/** Tests the conversion of a directory of release 0.5.0. */
import { describe, expect, jest, test } from '@jest/globals';
import { checkIndexSpace } from '../../../src/storage/index-space.ts';
import type { SimDisk, SimDiskOperation } from '../../simulation/harness/sim-disk.ts';
import { silentLog } from '../../support/silent-log.ts';
import { expectLegacyContents, LEGACY, LEGACY_OPTIONS, readFiles, restoreFiles } from './legacy-directory.ts';
import { ballot, buildKeyAt, DIRECTORY, openStore, openStoreOrThrow } from './store-fixture.ts';
import { createTestDisk } from './test-disk.ts';

const CHANGES = new Set<SimDiskOperation>(['write', 'sync', 'truncate', 'rename', 'remove', 'sync-directory']);
const LEGACY_FILES = /node\.json$|\.seg$|\.ckpt$|bodies|ballast/;
const FILES = { ...LEGACY.killed.files, ballast: 'ba'.repeat(8192) };

const createDisk = (): SimDisk => restoreFiles(createTestDisk('conversion'), FILES);
const ORIGINAL = readFiles(createDisk(), LEGACY_FILES);
const isConverted = (disk: SimDisk): boolean =>
  String(disk.snapshot().get(`${DIRECTORY}/node.json`)).includes('"format":12');
const parseNeededBytes = (error: unknown): number => Number(/needs (\d+) MiB/.exec(String(error))?.[1]) * 2 ** 20;

type Fault = 'kill' | 'crash' | 'full';

/** Yields one disk for each change that a conversion makes, after a fault at that change. */
async function* interruptConversions(fault: Fault): AsyncGenerator<SimDisk> {
  for (let target = 1; ; target++) {
    const death = Promise.withResolvers<null>();
    let count = 0;
    const disk: SimDisk = createTestDisk(`${fault} ${target}`, (operation) => {
      if (!CHANGES.has(operation) || ++count !== target) return;
      if (fault === 'full') return disk.setUsedFraction(1);
      disk[fault]();
      death.resolve(null);
    });
    const opening = openStore(restoreFiles(disk, FILES).boot(), LEGACY_OPTIONS).catch((error: unknown) => {
      expect(error).toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
      expect([fault, isConverted(disk), readFiles(disk, /index/)]).toEqual(['full', false, {}]);
    });
    await Promise.race([opening, death.promise]);
    disk.kill();
    disk.clearFaults();
    if (count < target) return expect(count).toBeGreaterThan(50);
    yield disk;
  }
}

test('converts once, and keeps the contents and later changes', async () => {
  const disk = createDisk();
  const onIndexBuild = jest.fn();
  await expectLegacyContents(await openStoreOrThrow(disk.boot(), LEGACY_OPTIONS, { onIndexBuild }));
  expect([isConverted(disk), readFiles(disk, /ckpt/)]).toEqual([true, {}]);
  const store = await openStoreOrThrow(disk.boot(), LEGACY_OPTIONS, { onIndexBuild });
  await expectLegacyContents(store);
  await store.promise(buildKeyAt(1), 'new', ballot(5000), null);
  const reopened = await openStoreOrThrow(disk.boot(), LEGACY_OPTIONS, { onIndexBuild });
  expect(await reopened.readSummary(buildKeyAt(1))).toMatchObject({ promised: ballot(5000) });
  expect(onIndexBuild).toHaveBeenCalledTimes(1);
});

test('is announced before the checkpoint is read', async () => {
  const disk = createDisk();
  const events: string[] = [];
  disk.watchNext({ operation: 'read', pathFilter: '.ckpt', run: () => events.push('read') });
  await openStoreOrThrow(disk.boot(), LEGACY_OPTIONS, { onIndexBuild: () => events.push('announced') });
  expect(events).toEqual(['announced', 'read']);
});

test('states the total in its first progress report', async () => {
  const info = jest.fn();
  await openStoreOrThrow(createDisk().boot(), LEGACY_OPTIONS, { log: { ...silentLog, info } });
  const progress = { keys: expect.any(Number), totalKeys: expect.any(Number), percent: expect.any(Number) };
  expect(info.mock.calls[0]).toMatchObject(['Building the index', progress]);
});

test.each<[string, Fault]>([
  ['a kill', 'kill'],
  ['a power failure', 'crash'],
  ['a full disk', 'full'],
])(
  'survives %s at every write, and leaves the old files unchanged until it completes',
  async (_, fault) => {
    for await (const disk of interruptConversions(fault)) {
      if (!isConverted(disk)) expect(readFiles(disk, LEGACY_FILES)).toEqual(ORIGINAL);
      await openStoreOrThrow(disk.boot(), LEGACY_OPTIONS);
      await expectLegacyContents(await openStoreOrThrow(disk.boot(), LEGACY_OPTIONS));
    }
  },
  120_000,
);

test('ignores its committed tables if release 0.5.0 may have run since', async () => {
  const disk = createDisk();
  disk.failNext('rename', 'EIO', 0, 'node.json');
  await expect(openStore(disk.boot(), LEGACY_OPTIONS)).rejects.toMatchObject({ code: 'EIO' });
  const tables = readFiles(disk, /index/);
  expect(Object.keys(tables)).toContain('log/index/manifest.a');
  restoreFiles(disk, { ...tables, ...LEGACY.resumed.files });
  await expectLegacyContents(await openStoreOrThrow(disk.boot(), LEGACY_OPTIONS), LEGACY.resumed);
});

describe('without room', () => {
  test('keeps the ballast, and names an amount that suffices', async () => {
    const disk = createDisk();
    disk.setUsedFraction(1);
    const error = await openStore(disk.boot(), { ...LEGACY_OPTIONS, indexBytesMax: 2 ** 24 }).catch(String);
    expect(readFiles(disk, /./)).toEqual(FILES);
    disk.setCapacity(disk.usedBytes() + parseNeededBytes(error));
    await expectLegacyContents(await openStoreOrThrow(disk.boot(), LEGACY_OPTIONS));
  });

  test('for deletes beside the index, leaves the directory to release 0.5.0', async () => {
    const [roomy, disk] = [createDisk(), createDisk()];
    const { checkpointBytes } = (await openStoreOrThrow(roomy.boot(), LEGACY_OPTIONS)).maintenanceStats();
    disk.setCapacity(disk.usedBytes() + Math.floor(1.9 * checkpointBytes));
    const opening = openStore(disk.boot(), LEGACY_OPTIONS);
    await expect(opening).rejects.toThrow(/needs \d+ MiB/);
    expect(readFiles(disk, /./)).toEqual(FILES);
  });

  test('a host needs the sum for the drives of a file system, until one has converted', async () => {
    const directories = [DIRECTORY, '/b/node', '/c/node'];
    const disk = restoreFiles(createTestDisk('host'), FILES, directories);
    const check = (volumes: string[][]): Promise<void> => checkIndexSpace(disk.boot(), volumes, () => undefined);
    disk.setCapacity(disk.usedBytes() + 5 * 2 ** 20);
    await check([...directories.map((directory) => [directory]), ['/new/node']]);
    await expect(check([directories])).rejects.toThrow('needs 10 MiB of free space, but the volume has 5 MiB');
    await openStoreOrThrow(disk.boot(), LEGACY_OPTIONS);
    await check([directories]);
  });
});

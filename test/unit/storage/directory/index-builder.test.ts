/** Tests how an index with corrupt manifests is rebuilt from a complete log. */
import { beforeAll, expect, jest, test } from '@jest/globals';
import type { SimDisk, SimDiskOperation } from '../../../simulation/harness/sim-disk.ts';
import { readFiles, restoreFiles, type HexFiles } from '../hex-files.ts';
import { dumpStore } from '../store-dump.ts';
import { ballot, buildKeyAt, createSmallLogOptions, openStore, openStoreOrThrow, tombstone } from '../store-fixture.ts';
import { createTestDisk } from '../test-disk.ts';

const CHANGES = new Set<SimDiskOperation>(['write', 'sync', 'truncate', 'rename', 'remove', 'sync-directory']);
/** Makes the build flush and merge. */
const OPTIONS = {
  ...createSmallLogOptions(Infinity),
  indexBytesMax: 48 * 1024,
  tables: { blockBytes: 1024, fileBytes: 64 * 1024, mergeWidth: 2 },
};

let files: HexFiles;
let contents: unknown;

beforeAll(async () => {
  const disk = createTestDisk('complete log');
  const store = await openStoreOrThrow(disk.boot(), createSmallLogOptions(Infinity));
  for (let n = 1; n <= 50; n++)
    await store.registers.accept(buildKeyAt(n), `key ${n}`, ballot(n), tombstone(ballot(n)));
  contents = await dumpStore(store, []);
  const manifests = { 'log/index/manifest.a': 'bad0', 'log/index/manifest.b': 'bad0' };
  files = { ...readFiles(disk, /node\.json|\.seg$/), ...manifests, ballast: 'ba'.repeat(8192) };
});

const createDisk = (): SimDisk => restoreFiles(createTestDisk('build'), files);
const readContents = async (disk: SimDisk) => dumpStore(await openStoreOrThrow(disk.boot(), OPTIONS), []);
const parseNeededBytes = (error: unknown): number => Number(/needs (\d+) MiB/.exec(String(error))?.[1]) * 2 ** 20;

type Fault = 'kill' | 'crash' | 'full';

/** Yields one disk for each change that a build makes, after a fault at that change. */
async function* interruptBuilds(fault: Fault): AsyncGenerator<SimDisk> {
  for (let target = 1; ; target++) {
    const death = Promise.withResolvers<null>();
    let count = 0;
    const disk: SimDisk = createTestDisk(`${fault} ${target}`, (operation) => {
      if (!CHANGES.has(operation) || ++count !== target) return;
      if (fault === 'full') return disk.setUsedFraction(1);
      disk[fault]();
      death.resolve(null);
    });
    const opening = openStore(restoreFiles(disk, files).boot(), OPTIONS).catch((error: unknown) => {
      expect(error).toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    });
    await Promise.race([opening, death.promise]);
    disk.kill();
    disk.clearFaults();
    if (count < target) return expect(count).toBeGreaterThan(20);
    yield disk;
  }
}

test('builds the index once', async () => {
  const disk = createDisk();
  const onIndexBuild = jest.fn();
  for (let boot = 0; boot < 2; boot++) {
    const store = await openStoreOrThrow(disk.boot(), OPTIONS, { onIndexBuild });
    expect(await dumpStore(store, [])).toEqual(contents);
    expect(onIndexBuild).toHaveBeenCalledTimes(1);
  }
});

test.each<[string, Fault]>([
  ['a kill', 'kill'],
  ['a power failure', 'crash'],
  ['a full disk', 'full'],
])(
  'survives %s at every write',
  async (_, fault) => {
    for await (const disk of interruptBuilds(fault)) expect(await readContents(disk)).toEqual(contents);
  },
  120_000,
);

test('on a full disk, keeps the ballast, and names an amount that suffices', async () => {
  const disk = createDisk();
  disk.setUsedFraction(1);
  const error = await openStore(disk.boot(), OPTIONS).catch(String);
  expect(error).toMatch(/needs \d+ MiB/);
  expect(readFiles(disk, /ballast/)).toEqual({ ballast: files['ballast'] });
  disk.setCapacity(disk.usedBytes() + parseNeededBytes(error));
  expect(await readContents(disk)).toEqual(contents);
});

/** A file copy of a running store, made without `dht backup`, is never silently wrong. */
import { expect, test } from '@jest/globals';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { BATCH_MAGIC } from '../../../../src/storage/log/log-format.ts';
import { Scrub } from '../../../../src/storage/maintenance/scrub.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { bodyId, DIRECTORY, openStore, storeOptions, TINY_INDEX } from '../store-fixture.ts';
import { createTestClock, createTestRandom, tick, waitTicks } from '../test-disk.ts';
import { createFiles, LARGE, mount, put, readValues, salvage, toKey, type Files } from './salvage/salvage-fixture.ts';

const OPTIONS = {
  segmentBytes: 64 * 1024,
  recordCacheBytes: 0,
  bodyCacheBytes: 0,
  maintenance: { ...storeOptions.maintenance, checkpointBytes: 8192 },
};
const SEED_COUNT = Number(process.env['COPY_SEEDS'] ?? 12);

/** The fixture's body IDs look like links, so a file with the same content would stand in for a damaged one. */
const buildLarge = (hlc: number): Buffer => Buffer.alloc(LARGE.length, `${hlc} `);

/** Opens a copy, and runs the checks that follow a start, but not the scrub's regular pass. Null if it is refused. */
async function start(disk: SimDisk) {
  const reported = new Set<ObjectKey | null>();
  const onCorrupt = (key: ObjectKey | null): void => void reported.add(key);
  const [handle, clock] = [disk.boot(), createTestClock()];
  const outcome = await openStore(handle, OPTIONS, { onCorruption: (_, key) => onCorrupt(key) });
  if (outcome.kind !== 'opened') return null;
  const { store } = outcome;
  await store.whenInventoryEnds;
  let hasReachedPass = false;
  const findNextKey = (): Promise<null> => {
    hasReachedPass = true;
    return Promise.resolve(null);
  };
  const { registers, maintenance, findSuspectKeys } = store;
  const target = { registers, maintenance, findSuspectKeys, scanner: { findNextKey }, totals: () => store.totals() };
  const scrub = new Scrub(
    { disk: handle, clock, store: target, onVerified: () => undefined, onCorrupt },
    { directory: DIRECTORY, passDurationMs: 1e9, chunkDelayMs: 1, saveIntervalMs: 1e9 },
  );
  scrub.start();
  while (!hasReachedPass) await tick().then(() => clock.advance(1));
  await scrub.stop();
  return { store, reported: new Set(reported), hasIndexGap: store.hasIndexGap };
}

/** Returns the timestamp of the version that is read, 0 if there is none, and null if the read fails. */
function readVersion(store: LocalStore, name: string): Promise<number | null> {
  const key = toKey(name);
  const read = async (): Promise<number | null> => {
    const summary = store.registers.getSummary(key);
    if (summary?.kind !== 'object' || summary.bodyId === null) return 0;
    await store.registers.load(key, summary);
    return (await store.bodies.readBody(key, summary.bodyId, 0, 1e6)) && summary.accepted.hlc;
  };
  return store.registers.hold(key, read).catch(() => null);
}

async function expectReported(files: Files, names: readonly string[]): Promise<void> {
  const started = await start(mount(files, () => undefined));
  if (started === null) throw new Error('the copy was refused');
  const unreadable = [];
  for (const name of names) if ((await readVersion(started.store, name)) === null) unreadable.push(name);
  expect(unreadable.length).toBeGreaterThan(0);
  expect(unreadable.filter((name) => !started.reported.has(toKey(name)))).toEqual([]);
  await started.store.close();
}

const NAMES = Array.from({ length: 300 }, (_, i) => `key${i}`);

function writeAll(buildValue: (hlc: number) => string | Buffer): Promise<Files> {
  const write = async (store: LocalStore): Promise<void> => {
    for (const [i, name] of NAMES.entries()) await put(store, i + 1, name, buildValue(i + 1)).then(tick);
  };
  return createFiles(write, false, OPTIONS);
}

test.each<[string, number, (bytes: Buffer) => Buffer]>([
  ['an earlier segment is too short', 0, (bytes) => bytes.subarray(0, -3000)],
  ['an earlier segment ends in zeros', 0, (bytes) => bytes.fill(0, bytes.length - 3000)],
  ["the checkpoint's segment has zeros in the middle", -1, (bytes) => bytes.fill(0, 1000, 3000)],
])('starts and reports the affected keys if %s', async (_, index, damage) => {
  const files = new Map(await writeAll(() => 'x'.repeat(200)));
  const [path, bytes] = [...files].filter(([name]) => name.endsWith('.seg')).at(index) ?? ['', Buffer.of()];
  await expectReported(files.set(path, damage(Buffer.from(bytes))), NAMES);
});

test.each([
  ['a recent upload', [300], []],
  ['an earlier upload, if a later one is missing', [1], [299]],
])('reports the incomplete file of %s', async (_, incomplete, missing) => {
  const files = new Map(await writeAll(buildLarge));
  for (const [path, bytes] of files) {
    if (incomplete.some((hlc) => path.endsWith(bodyId(hlc)))) files.set(path, bytes.subarray(0, 1000));
    if (missing.some((hlc) => path.endsWith(bodyId(hlc)))) files.delete(path);
  }
  await expectReported(files, NAMES);
});

test.each<[string, (copies: Map<string, Buffer>, path: string) => unknown]>([
  ['missing', (copies, path) => copies.delete(path)],
  ['incomplete', (copies, path) => copies.set(path, copies.get(path)?.subarray(0, 100) ?? Buffer.of())],
])('reports an index file that is %s in both directories', async (_, damage) => {
  const files = await writeAll(() => 'x');
  const paths = [...files.keys()].filter((path) => /\/index\/\d.*\.a$/.test(path));
  let gaps = 0;
  for (const path of paths) {
    const twin = path.replace('/index/', '/index-b/').replace(/a$/, 'b');
    const started = await start(mount(files, (copies) => [path, twin].map((each) => damage(copies, each))));
    if (started === null) continue;
    const canList = await started.store.scanner.scanNames('', null, 1000).then(Boolean, () => false);
    let canRead = true;
    for (const name of NAMES) canRead &&= (await readVersion(started.store, name)) !== null;
    expect([path, started.hasIndexGap]).toEqual([path, !canList || !canRead]);
    gaps += Number(started.hasIndexGap);
    await started.store.close();
  }
  expect(gaps).toBeGreaterThan(1);
});

test('salvage recovers an object from its old segment if compaction has moved it into a run of zeros', async () => {
  const value = 'unchanged'.repeat(100);
  const segments = new Map<string, Buffer>();
  const write = async (store: LocalStore, disk: SimDisk): Promise<void> => {
    await put(store, 1, 'moved', value);
    for (let hlc = 2; hlc < 80; hlc++) {
      await put(store, hlc, 'garbage', 'x'.repeat(1500)).then(tick);
      for (const [path, bytes] of disk.snapshot('.seg')) segments.set(path, Buffer.from(bytes));
    }
  };
  const files = await createFiles(write, false, OPTIONS);
  const disk = mount(new Map([...segments, ...files]), (copies) => {
    const holders = [...copies.values()].filter((bytes) => bytes.includes(value));
    expect(holders.length).toBeGreaterThan(1);
    const moved = assertDefined(holders.at(-1), 'the segment with the moved body');
    const at = moved.indexOf(value);
    const nextBatchAt = moved.indexOf(BATCH_MAGIC, at);
    expect(nextBatchAt).toBeGreaterThan(at);
    moved.fill(0, moved.lastIndexOf(BATCH_MAGIC, at), nextBatchAt);
  });
  await salvage(disk);
  expect(await readValues(disk, ['moved'])).toEqual({ moved: value });
});

test("salvage reports a gap if the checkpoint's segment is missing, and the durable position is outdated", async () => {
  const disk = mount(await writeAll(() => 'x'.repeat(200)), (copies) => {
    copies.delete([...copies.keys()].findLast((path) => path.endsWith('.seg')) ?? '');
    copies.delete(`${DIRECTORY}/durable-position`);
  });
  const { findings } = await salvage(disk);
  expect(findings).toContainEqual(expect.objectContaining({ status: 'skipped', bytes: null, isGap: true }));
});

test('salvage writes the small segments of a small volume, so that compaction has room for them', async () => {
  const write = async (store: LocalStore): Promise<void> => {
    for (const [i, name] of NAMES.slice(0, 30).entries()) await put(store, i + 1, name, 'x'.repeat(100_000));
  };
  const disk = mount(await createFiles(write), (copies) => copies.delete(`${DIRECTORY}/log/000003.seg`));
  disk.setCapacity(500 * 2 ** 20);
  expect((await salvage(disk)).outcome).toBe('rewritten');
  const sizes = [...disk.snapshot('/log-').values()].map(({ length }) => length);
  expect(Math.max(...sizes)).toBeLessThan(2 ** 20);
});

/** Lists each directory on arrival, reads its files in random order, and skips those that have vanished. */
async function copyTree(disk: SimDisk, shuffle: (names: string[]) => string[], meanwhile: () => Promise<void>) {
  const copy = new Map<string, Buffer>();
  const visit = async (path: string): Promise<void> => {
    const files = disk.snapshot(path);
    const bytes = files.get(path);
    if (bytes !== undefined) {
      copy.set(path, Buffer.from(bytes));
      return await meanwhile();
    }
    const below = [...files.keys()].filter((name) => name.startsWith(`${path}/`));
    const names = new Set(below.map((name) => name.slice(path.length + 1).split('/')[0] ?? ''));
    for (const name of shuffle([...names])) await visit(`${path}/${name}`);
  };
  await visit(DIRECTORY);
  return copy;
}

/** Copies a store while clients overwrite some of its keys. */
async function copyUnderLoad(seed: number) {
  const random = createTestRandom(`copy ${seed}`);
  const shuffle = (names: string[]): string[] =>
    names
      .map((name) => ({ name, rank: random.float() }))
      .sort((a, b) => a.rank - b.rank)
      .map(({ name }) => name);
  const latest = new Map<string, number>();
  let acknowledged = latest;
  let copy: Files = new Map();
  const run = async (store: LocalStore, disk: SimDisk): Promise<void> => {
    let hlc = 0;
    const write = async (i: number): Promise<void> => {
      await put(store, ++hlc, `key${i}`, i % 10 === 0 ? buildLarge(hlc) : 'x'.repeat(random.intBelow(300) + 1));
      latest.set(`key${i}`, hlc);
      await waitTicks(2);
    };
    for (let i = 0; i < 60; i++) await write(i);
    for (let i = random.intBelow(100); i > 0; i--) await write(random.intBelow(30));
    acknowledged = new Map(latest);
    const writesPerFile = [0.1, 0.3, 1, 4][seed % 4] ?? 0;
    copy = await copyTree(disk, shuffle, async () => {
      for (let i = Math.floor(writesPerFile + random.float()); i > 0; i--) await write(random.intBelow(30));
    });
    await store.close();
  };
  await createFiles(run, false, { ...OPTIONS, ...(seed % 3 === 0 && { tables: TINY_INDEX.tables }) });
  const isUnchanged = (name: string): boolean => latest.get(name) === acknowledged.get(name);
  return { copy, acknowledged, isUnchanged };
}

/** Whether any segment of the copy has the record that `put` wrote. */
function hasRecord(copy: Files, hlc: number): boolean {
  const pattern = new RegExp(`record ${hlc}\\D`);
  return [...copy].some(([path, bytes]) => path.endsWith('.seg') && pattern.test(bytes.toString('latin1')));
}

test('a copy in random order reports its losses, or is refused unchanged and can be salvaged', async () => {
  const outcomes = { started: 0, damaged: 0, refused: 0 };
  const problems: string[] = [];
  for (let seed = 0; seed < SEED_COUNT; seed++) {
    const { copy, acknowledged, isUnchanged } = await copyUnderLoad(seed);
    const disk = mount(copy, () => undefined);
    let started = await start(disk);
    const mustSalvage = started === null || started.hasIndexGap;
    if (started === null) outcomes.refused++;
    else outcomes[started.reported.size > 0 ? 'damaged' : 'started']++;
    if (started === null) expect(disk.snapshot()).toEqual(mount(copy, () => undefined).snapshot());
    if (mustSalvage) await started?.store.close();
    const result = mustSalvage ? await salvage(disk) : null;
    if (mustSalvage) started = await start(disk);
    if (started === null || started.hasIndexGap) throw new Error(`seed ${seed}: the salvage has not helped`);
    const hasGap = result?.findings.some((finding) => finding.status === 'skipped' && finding.isGap) === true;
    for (const [name, hlc] of acknowledged) {
      const found = await readVersion(started.store, name);
      if (found !== null && found >= hlc) continue;
      const isNamed = result?.findings.some((finding) => 'name' in finding && finding.name === name) === true;
      const isReported = found === 0 ? hasGap : isNamed || (found === null && started.reported.has(toKey(name)));
      if (!isReported) problems.push(`seed ${seed}: ${name} has ${found} instead of ${hlc}, without a report`);
      if (mustSalvage && isUnchanged(name) && hasRecord(copy, hlc))
        problems.push(`seed ${seed}: ${name} is in the copy, but has ${found} after the salvage`);
    }
    await started.store.close();
  }
  expect(problems).toEqual([]);
  expect(Object.values(outcomes)).not.toContain(0);
}, 300_000);

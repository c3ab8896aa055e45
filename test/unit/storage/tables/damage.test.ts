import { expect, jest, test } from '@jest/globals';
import { getErrnoCode } from '../../../../src/common/domain/errors/caught-errors.ts';
import { TableSet, type Row } from '../../../../src/storage/tables/table-set.ts';
import { getTwinPath } from '../../../simulation/harness/index-damage.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { decodeRow, formatKey, noThrottle, TableFixture } from './table-fixture.ts';

const KEYS = 200;

/** Returns the paths of the newer run's file in the first table, and its page count. */
async function createTwoRuns(): Promise<{ fixture: TableFixture; paths: [string, string]; pageCount: number }> {
  const fixture = new TableFixture('damage', { fileBytes: 1e6, cacheBytes: 0, mergeWidth: 8 });
  fixture.freeBytes = 1e9;
  await fixture.fill(0, KEYS, 'old');
  await fixture.fill(0, KEYS, 'new', 4);
  const paths: [string, string] = ['/index/0000000004.a', '/index-b/0000000004.b'];
  return { fixture, paths, pageCount: fixture.disk.open(paths[0], 'read').size / 256 };
}

/** Also checks that every other key has its current value. */
async function listLostKeys(fixture: TableFixture): Promise<string[]> {
  const lost = [];
  for (const key of Array.from({ length: KEYS }, (_, i) => formatKey(i))) {
    const result = await fixture.get(key).catch(getErrnoCode);
    if (result === 'DHT_ERR_DATA_DAMAGED') lost.push(key);
    else expect(result).toBe(fixture.model.get(key) ?? null);
  }
  return lost;
}

async function forceFullMerge(fixture: TableFixture): Promise<void> {
  await fixture.fill(KEYS, 2 * KEYS, null);
}

async function expectRepair(fixture: TableFixture): Promise<void> {
  await fixture.expectModel();
  expect(await fixture.set.verify(noThrottle)).toBe(true);
  await fixture.expectNoLeftovers();
  expect(fixture.disk.files().filter(([path]) => !fixture.disk.isIntact(path))).toEqual([]);
  expect(fixture.damage).not.toContain(true);
}

test.each<[string, (disk: SimDisk, path: string) => void]>([
  ['deleted', (disk, path) => disk.loseFile(path)],
  ['truncated', (disk, path) => disk.truncateFile(path, 100)],
  ['unreadable', (disk, path) => disk.addBadSector(path, 100)],
])('any one %s file changes no result, and is repaired', async (_, damage) => {
  const { fixture } = await createTwoRuns();
  for (const [path] of fixture.disk.files()) {
    damage(fixture.disk, path);
    await expectRepair(fixture);
    damage(fixture.disk, path);
    await fixture.reopen();
    fixture.start();
    await expectRepair(fixture);
  }
});

test('100 flipped bits change no result, even in both copies of a page', async () => {
  const fixture = new TableFixture('flips');
  const { disk, random } = fixture;
  await fixture.fill(0, KEYS, 'value');
  for (let round = 0; round < 3; round++) {
    const files = disk.files();
    for (let i = 0; i < 100; i++) {
      const [path, size] = files[random.intBelow(files.length)] as [string, number];
      disk.flipBit(path, random.intBelow(size), random.intBelow(8));
    }
    await fixture.reopen();
    await fixture.expectModel();
    fixture.start();
    await expectRepair(fixture);
  }
});

test.each([
  ['another file', '/index/0000000001.a', 0],
  ['another offset', '/index/0000000004.a', 256],
])('a page from %s is not accepted', async (_, source, offset) => {
  const { fixture, paths } = await createTwoRuns();
  fixture.disk.open(paths[0], 'read').write(0, fixture.disk.open(source, 'read').read(offset, 256));
  await expectRepair(fixture);
});

test('a lost block fails only its interval, also after a merge and a restart, until keys are rewritten', async () => {
  const { pageCount } = await createTwoRuns();
  const rootPage = pageCount - 2;
  for (let page = 0; page <= rootPage; page++) {
    const { fixture, paths } = await createTwoRuns();
    for (const path of paths) fixture.disk.flipBit(path, page * 256 + 9, 1);
    const [rewritten, removed] = (await listLostKeys(fixture)) as [string, string];
    await expect(fixture.scan()).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DAMAGED' });
    expect(fixture.damage).toEqual([true]);
    fixture.put(rewritten, 'again');
    fixture.put(removed, null);
    fixture.freeBytes = 60_000;
    await forceFullMerge(fixture);
    await fixture.reopen();
    expect(fixture.set.stats().runs).toBe(2);
    const lost = await listLostKeys(fixture);
    expect(lost.length).toBeGreaterThan(0);
    expect(lost.length).toBeLessThan(page === rootPage ? KEYS : 25);
    expect(lost.filter((key) => key === rewritten || key === removed)).toEqual([]);
    const onGap = jest.fn();
    expect(await fixture.scan(fixture.table, { onGap })).toEqual(
      fixture.listModel().filter(([key]) => !lost.includes(key)),
    );
    expect(onGap).toHaveBeenCalledTimes(1);
    expect(await fixture.set.verify(noThrottle)).toBe(false);
  }
});

test('random lost blocks never yield a wrong result across merges of small files', async () => {
  const fixture = new TableFixture('gaps', { cacheBytes: 0, blockBytes: 128, fileBytes: 512 });
  const { disk, random } = fixture;
  for (let round = 0; round < 40; round++) {
    await fixture.fill(random.intBelow(KEYS), KEYS, round % 4 === 3 ? null : `${round}/`, 1 + random.intBelow(9));
    const files = disk.files().filter(([path]) => /\d\.a$/.test(path));
    const [path, size] = files[random.intBelow(files.length)] as [string, number];
    const position = random.intBelow(size);
    for (const copy of [path, getTwinPath(path)]) disk.flipBit(copy, position, 0);
    await listLostKeys(fixture);
    const gaps: string[][] = [];
    const rows = new Map(await fixture.scan(fixture.table, { onGap: (...gap) => gaps.push(gap.map(String)) }));
    const isInGap = (key: string): boolean => gaps.some(([start = '', end = '']) => key >= start && key < end);
    expect([...rows]).toEqual(fixture.listModel().filter(([key]) => rows.has(key) || !isInGap(key)));
    // Skipping the rest of each ten keys finds the same first key, and reports every gap before it.
    const toGroup = (key: string): string => key.slice(0, -1);
    const found: string[] = [];
    const visit = (row: Row): Buffer => Buffer.from(`${toGroup(found[found.push(decodeRow(row)[0]) - 1] ?? '')}9`);
    gaps.length = 0;
    await fixture.table.scan(Buffer.alloc(0), null, visit, { onGap: (...gap) => gaps.push(gap.map(String)) });
    expect(found).toEqual([...rows.keys()].filter((key, i, keys) => toGroup(key) !== toGroup(keys[i - 1] ?? '')));
    const isSkipped = (key: string): boolean => found.some((first) => toGroup(first) === toGroup(key) && first <= key);
    expect([...fixture.model.keys()].filter((key) => !isSkipped(key) && !isInGap(key))).toEqual([]);
  }
  expect(fixture.damage).toContain(true);
});

test('a lost filter loses no row', async () => {
  const { fixture, paths, pageCount } = await createTwoRuns();
  for (const path of paths) fixture.disk.truncateFile(path, (pageCount - 1) * 256);
  await fixture.expectModel();
  expect(fixture.damage).toEqual([false]);
});

test('one EIO and a lack of descriptors are not damage', async () => {
  const { fixture } = await createTwoRuns();
  fixture.disk.failNext('open', 'DHT_ERR_OVERLOADED');
  await expect(fixture.get(formatKey(0))).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
  fixture.disk.failNext('read', 'EIO');
  await fixture.expectModel();
  expect(fixture.damage).toEqual([]);
});

test.each([true, false])(
  'merges and repairs outwait media errors on both copies (temporary: %s)',
  async (isTemporary) => {
    const { fixture, paths } = await createTwoRuns();
    for (const [i, path] of paths.entries()) for (const at of [0, 300 + 300 * i]) fixture.disk.addBadSector(path, at);
    expect(await fixture.set.verify(noThrottle)).toBe(false);
    await forceFullMerge(fixture);
    if (isTemporary) for (const path of paths) fixture.disk.open(path, 'read').badOffsets.length = 0;
    fixture.clock.advance(60_000);
    await fixture.expectNoLeftovers();
    expect(fixture.set.stats().runs).toBe(2);
    expect((await listLostKeys(fixture)).length === 0).toBe(isTemporary);
  },
);

test.each(['manifest', '0000000006'])('a set is corrupt, not missing, without a usable %s', async (stem) => {
  const { disk, deps, options } = (await createTwoRuns()).fixture;
  disk.loseFile(`/index/${stem}.a`);
  disk.addBadSector(`/index-b/${stem}.b`, 0);
  expect(await TableSet.open(deps, options)).toMatchObject({ kind: 'corrupt', file: `/index/${stem}.a` });
});

test('a scrub does not take the files that a merge deletes for damaged', async () => {
  const { fixture } = await createTwoRuns();
  expect(await fixture.set.verify(() => forceFullMerge(fixture))).toBe(true);
  expect(fixture.damage).toEqual([]);
  await fixture.expectNoLeftovers();
});

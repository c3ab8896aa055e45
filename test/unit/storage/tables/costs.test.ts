import { beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { TABLE_TUNING } from '../../../../src/storage/tables/table-set.ts';
import { tick } from '../test-disk.ts';
import { formatKey, TableFixture, toBytes } from './table-fixture.ts';

const ONE_TABLE = { tables: [{ hasFilter: true }] };

async function countReads({ set }: TableFixture, run: () => Promise<unknown>): Promise<number> {
  const { reads } = set.stats();
  await run();
  return set.stats().reads - reads;
}

describe('reads', () => {
  const fixture = new TableFixture('reads', { ...TABLE_TUNING, ...ONE_TABLE, cacheBytes: 128 * 1024 });
  const getMany = async (suffix: string): Promise<void> => {
    for (let i = 0; i < 1000; i++) await fixture.get(formatKey(fixture.random.intBelow(30_000)) + suffix);
  };
  beforeAll(async () => {
    for (let run = 0; run < 5; run++) await fixture.fill(run, 30_000, 'value', 5);
  });
  beforeEach(() => fixture.reopen());

  test('opening reads no run', () => {
    expect(fixture.set.stats()).toMatchObject({ reads: 1, runs: 5, writtenBytes: 0 });
  });

  test('a cold key costs one read and a new key none, because data does not evict filters', async () => {
    expect(await countReads(fixture, () => getMany(''))).toBeLessThan(1050);
    await fixture.scan();
    expect(await countReads(fixture, () => getMany('new'))).toBeLessThan(10);
    expect(fixture.set.memoryBytes).toBeLessThanOrEqual(fixture.options.cacheBytes);
  });

  test('concurrent misses share their reads', async () => {
    const getAll = (): Promise<unknown> => Promise.all(Array.from({ length: 10 }, () => fixture.get(formatKey(4))));
    expect(await countReads(fixture, getAll)).toBe(3);
  });

  test('only long scans read ahead', async () => {
    await fixture.table.scan(toBytes(formatKey(777)), null, () => false);
    expect(fixture.set.stats().readBytes).toBeLessThanOrEqual(12 * 4096);
    expect(await countReads(fixture, () => fixture.scan(fixture.table, { bypassesCache: true }))).toBeLessThan(30);
    expect(fixture.set.stats().evictions).toBe(0);
  });

  test('a lookup returns a change that was made during its reads', async () => {
    const lookup = fixture.get(formatKey(1));
    fixture.set.freeze();
    fixture.put(formatKey(1), 'newer');
    expect(await lookup).toBe('newer');
  });
});

test('after a start, filters that fit the cache take few reads', async () => {
  const fixture = new TableFixture('filters', { ...ONE_TABLE, blockBytes: 256, fileBytes: 1e8, cacheBytes: 1e6 });
  await fixture.fill(0, 10_000, 'value');
  await fixture.reopen();
  for (let i = 0; i < 300; i++) expect(await fixture.get(`${formatKey(i)}new`)).toBeNull();
  expect(fixture.set.stats().reads).toBeLessThan(15);
  await fixture.expectModel();
});

test('a scan in short pages keeps reading ahead', async () => {
  const fixture = new TableFixture('pages', { ...TABLE_TUNING, ...ONE_TABLE, cacheBytes: 12e6 });
  await fixture.fill(0, 10_000, 'v'.repeat(100));
  await fixture.reopen();
  for (let i = 0; i < 10_000; i += 20)
    await fixture.table.scan(toBytes(formatKey(i)), toBytes(formatKey(i + 20)), () => true);
  expect(fixture.set.stats().reads).toBeLessThan(20);
  await fixture.expectModel();
});

test('a set that fits the cache never reads, and overwrites keep its disk and memory use flat', async () => {
  const fixture = new TableFixture('flat', { cacheBytes: 1e7, fileBytes: 16_384, mergeWidth: 8 });
  await fixture.fill(0, 1000, 'value');
  const { diskBytes, memoryBytes } = fixture.set;
  for (let round = 0; round < 40; round++) {
    await fixture.fill(round % 7, 1000, 'other', 7);
    expect(fixture.set.diskBytes).toBeLessThan(1.8 * diskBytes);
  }
  await fixture.expectModel();
  expect(fixture.set.stats().reads).toBe(0);
  expect(fixture.set.memoryBytes).toBeLessThan(2.5 * memoryBytes);
});

test('overwrites of a hot key do not grow the memtable', () => {
  const fixture = new TableFixture('hot', ONE_TABLE);
  for (let i = 0; i < 5000; i++) fixture.put('hot', i % 3 === 0 ? null : 'v'.repeat(i % 500));
  expect(fixture.set.memtableBytes).toBeLessThan(3000);
  expect(fixture.table.isModified(toBytes('hot'), 3)).toBe(true);
  fixture.set.freeze();
  expect(fixture.table.isModified(toBytes('hot'), 3)).toBe(false);
  expect(fixture.table.getFromMemtables(toBytes('hot'), 3)).toHaveLength(499);
});

test('tiny flushes neither pile up nor rewrite a large run', async () => {
  const fixture = new TableFixture('tiny', { ...TABLE_TUNING, ...ONE_TABLE });
  await fixture.fill(0, 5000, 'value');
  for (let i = 0; i < 100; i++) await fixture.fill(i, i + 1, 'other');
  expect(fixture.set.stats().runs).toBeLessThanOrEqual(8);
  expect(fixture.disk.isIntact('/index/0000000001.a')).toBe(true);
});

test('removals return their space on a nearly full disk', async () => {
  const fixture = new TableFixture('removals', { ...ONE_TABLE, fileBytes: 1e6, mergeWidth: 8 });
  await fixture.fill(0, 3000, 'value');
  const { diskBytes } = fixture.set;
  fixture.freeBytes = diskBytes / 5;
  await fixture.fill(100, 3000, null);
  expect(fixture.set.diskBytes).toBeLessThan(diskBytes / 20);
  await fixture.expectModel();
});

test.each([20, 600, 1200])('a flush of %i-byte keys fits its estimate', async (keyBytes) => {
  const fixture = new TableFixture('estimate', TABLE_TUNING);
  for (let i = 0; i < 300; i++) fixture.put(fixture.random.hex(10).padEnd(keyBytes), 'v'.repeat(110));
  fixture.disk.setCapacity(fixture.set.estimateFlushBytes());
  await expect(fixture.flush()).resolves.toBeUndefined();
});

describe('a merge that has waited for space', () => {
  let fixture: TableFixture;
  beforeEach(async () => {
    fixture = new TableFixture('backlog', { ...ONE_TABLE, fileBytes: 2048 });
    fixture.freeBytes = 0;
    for (let run = 0; run < 4; run++) await fixture.fill(run, 2000, 'value', 4);
    expect(fixture.set.stats().runs).toBe(4);
    expect(fixture.set.whenCaughtUp()).toBeNull();
    fixture.freeBytes = Infinity;
  });

  test('frees its inputs as it goes, and then leaves the disk idle', async () => {
    fixture.disk.setCapacity(1.2 * fixture.set.diskBytes);
    fixture.clock.advance(60_000);
    await fixture.set.whenIdle();
    expect(fixture.set.stats().runs).toBe(1);
    fixture.onOperation = (operation) => fixture.failures.push(operation);
    fixture.clock.advance(1e9);
    await fixture.expectNoLeftovers();
  });

  test('slows the writers, but lets flushes and small merges pass', async () => {
    await fixture.reopen();
    fixture.start();
    await expect(fixture.set.whenCaughtUp()).resolves.toBeUndefined();
    for (let i = 0; i < 8; i++) {
      fixture.put('small', String(i));
      await fixture.flush();
    }
    expect(fixture.set.stats().merges).toBeGreaterThan(0);
    expect(fixture.set.stats().runs).toBeGreaterThan(5);
  });

  test('resumes after a restart', async () => {
    let renames = 0;
    fixture.onOperation = (operation) => operation === 'rename' && ++renames === 80 && fixture.disk.crash();
    fixture.clock.advance(60_000);
    await tick();
    await fixture.reopen();
    fixture.start();
    await fixture.expectNoLeftovers();
    expect(fixture.set.stats()).toMatchObject({ runs: 1, merges: 1 });
    expect(renames).toBeLessThan(110);
    await fixture.expectModel();
  });
});

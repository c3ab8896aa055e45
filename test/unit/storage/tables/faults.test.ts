import { expect, test } from '@jest/globals';
import { TableSet } from '../../../../src/storage/tables/table-set.ts';
import type { SimDiskOperation } from '../../../simulation/harness/sim-disk.ts';
import { tick } from '../test-disk.ts';
import { formatKey, noThrottle, TableFixture } from './table-fixture.ts';

const WRITES: readonly SimDiskOperation[] = ['open', 'write', 'sync', 'sync-directory', 'rename', 'remove'];

/** Flushes while a merge of several files runs. */
async function runWorkload(fixture: TableFixture): Promise<void> {
  for (let round = 0; round < 3; round++) {
    for (let i = round; i < 14; i += round + 1) fixture.put(formatKey(i), round === 2 ? null : `${round}`.repeat(50));
    await fixture.flush().catch((error: unknown) => expect(error).toHaveProperty('code'));
  }
  await fixture.set.whenIdle();
}

/** Calls `inject` at the start of a write. Returns a test for whether that has happened. */
function injectAt(fixture: TableFixture, point: number, inject: (operation: SimDiskOperation) => void): () => boolean {
  let writes = 0;
  fixture.onOperation = (operation) => {
    if (WRITES.includes(operation) && writes++ === point) inject(operation);
  };
  return () => writes > point;
}

async function sweep(
  inject: (fixture: TableFixture, operation: SimDiskOperation) => void,
  check: (fixture: TableFixture) => Promise<void>,
): Promise<void> {
  for (let point = 0; ; point++) {
    const fixture = new TableFixture(`point ${point}`, { fileBytes: 512 });
    const hasInjected = injectAt(fixture, point, (operation) => inject(fixture, operation));
    await Promise.race([runWorkload(fixture), tick()]);
    if (!hasInjected()) return expect(point).toBeGreaterThan(100);
    await check(fixture);
  }
}

async function expectRecovery(fixture: TableFixture): Promise<void> {
  await fixture.reopen();
  fixture.start();
  await fixture.expectModel();
  await fixture.fill(0, 1, 'after');
  await fixture.expectModel();
  await fixture.expectNoLeftovers();
  expect(fixture.damage).toEqual([]);
}

function loseOneManifest({ disk, random }: TableFixture): void {
  const paths = ['/index/manifest.a', '/index-b/manifest.b'];
  if (paths.every((path) => disk.isIntact(path))) disk.loseFile(paths[random.intBelow(2)] as string);
}

test('after a power cut at any write, either manifest has every acknowledged flush', () =>
  sweep(
    ({ disk }) => disk.crash(),
    (fixture) => {
      loseOneManifest(fixture);
      return expectRecovery(fixture);
    },
  ));

test('after a kill at any write, the opened state survives a power cut once it is durable', () =>
  sweep(
    ({ disk }) => disk.kill(),
    async (fixture) => {
      fixture.acknowledged = await fixture.reopen();
      fixture.start();
      await fixture.set.whenDurable();
      fixture.disk.crash();
      loseOneManifest(fixture);
      await expectRecovery(fixture);
    },
  ));

test('ENOSPC at any write loses nothing and leaves nothing behind', () =>
  sweep(
    ({ disk }, operation) => disk.failNext(operation, 'ENOSPC'),
    async (fixture) => {
      fixture.clock.advance(60_000);
      await fixture.expectModel();
      await fixture.flush();
      await fixture.expectNoLeftovers();
      await expectRecovery(fixture);
    },
  ));

test('a flush that fails between the two manifests keeps the files of both', async () => {
  const fixture = new TableFixture('half');
  await fixture.fill(0, 50, 'old');
  for (let i = 0; i < 10; i++) fixture.disk.failNext('rename', 'ENOSPC', i === 0 ? 1 : 0);
  await expect(fixture.fill(0, 5, 'new')).rejects.toThrow('ENOSPC');
  fixture.disk.kill();
  fixture.disk.clearFaults();
  await expectRecovery(fixture);
});

test('closing at any write ends all I/O and keeps the data', () =>
  sweep(
    (fixture) => void fixture.set.close().then(() => (fixture.onOperation = (name) => fixture.failures.push(name))),
    async (fixture) => {
      fixture.clock.advance(60_000);
      await tick();
      fixture.onOperation = null;
      await expectRecovery(fixture);
    },
  ));

test('a power cut at any write of a repair keeps the intact pages of both copies', async () => {
  for (let point = 0, hasInjected = (): boolean => true; hasInjected(); point++) {
    const fixture = new TableFixture(`repair ${point}`);
    await fixture.fill(0, 15, 'value');
    fixture.disk.flipBit('/index/0000000001.a', 10, 0);
    fixture.disk.truncateFile('/index-b/0000000001.b', 300);
    hasInjected = injectAt(fixture, point, () => fixture.disk.crash());
    await Promise.race([fixture.set.verify(noThrottle), tick()]);
    fixture.onOperation = null;
    await fixture.reopen();
    await fixture.expectModel();
  }
});

test('a failed fsync is reported once and ends all writing', async () => {
  const fixture = new TableFixture('fsync');
  fixture.disk.failNext('sync', 'EIO');
  await expect(fixture.fill(0, 10, 'value')).rejects.toThrow('EIO');
  await expect(fixture.flush()).rejects.toThrow('EIO');
  expect(fixture.failures).toHaveLength(1);
  await fixture.expectModel();
});

test('a flush whose state is unavailable can be repeated', async () => {
  const fixture = new TableFixture('state');
  fixture.put('key', 'value');
  fixture.set.freeze();
  await expect(fixture.set.flush(() => Promise.reject(new Error('no log')))).rejects.toThrow('no log');
  await fixture.expectNoLeftovers();
  await fixture.flush();
  await expectRecovery(fixture);
});

test('without ownership, no file is replaced or deleted', async () => {
  const fixture = new TableFixture('owner');
  await fixture.fill(0, 10, 'old');
  const operations: string[] = [];
  fixture.onOperation = (operation) => operations.push(operation);
  fixture.isOwner = false;
  await expect(fixture.fill(0, 10, 'new')).rejects.toThrow('not the owner');
  expect(operations.filter((name) => name === 'rename' || name === 'remove')).toEqual([]);
});

test('a new set replaces the old one, and is missing until it commits a state', async () => {
  const fixture = new TableFixture('replace');
  await fixture.fill(0, 50, 'old');
  fixture.set = TableSet.create(fixture.deps, fixture.options);
  fixture.model.clear();
  fixture.start();
  for (let i = 0; i < 4; i++) {
    fixture.put(formatKey(i), 'new');
    fixture.set.freeze();
    await fixture.set.flush(null);
  }
  expect(await TableSet.open(fixture.deps, fixture.options)).toEqual({ kind: 'missing' });
  await fixture.flush();
  await expect(fixture.set.flush(null)).rejects.toThrow('needs a state');
  await expectRecovery(fixture);
  await fixture.set.destroy();
  expect(fixture.disk.files()).toEqual([]);
});

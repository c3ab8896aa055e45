/** Uploads are written at their final path. A partial file there must never count as stored. */
import { describe, expect, test } from '@jest/globals';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { createFileBodyId, deriveLinkId } from '../../../../src/common/domain/ids.ts';
import { MIN_RESERVE_BYTES } from '../../../../src/common/domain/drives/space-level.ts';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import { BodyDirectories } from '../../../../src/storage/bodies/body-directories.ts';
import { getBodyDirectory, getBodyPath } from '../../../../src/storage/bodies/body-format.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { MAX_COMMIT_DELAY_MS } from '../../../../src/storage/store/change-writer.ts';
import type { BodyWriter } from '../../../../src/storage/io/store.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  DIRECTORY,
  openStoreOrThrow,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestDisk, tick, type TestClock } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const CHUNK_BYTES = 100;
const bodies = { ...BODY_LIMITS, inlineBytesMax: 50, chunkBytes: CHUNK_BYTES, lagBytesMax: 400 };
const OPTIONS = { bodies };
const key = buildKeyAt(1);
const makeBody = (n: number, size = 250): Buffer => Buffer.from(Array.from({ length: size }, (_, i) => i * 7 + n));
const getPath = (n: number): string => getBodyPath(DIRECTORY, bodyId(n));
const listBodyFiles = (disk: SimDisk): string[] =>
  disk.files().flatMap(([path]) => (/\/(bodies|staging)\//.test(path) ? [path] : []));

async function startUpload(store: LocalStore, n: number, size: number, targetKey = key): Promise<BodyWriter> {
  const writer = await store.bodies.openBody(targetKey, bodyId(n), 'size');
  if (writer === 'busy') throw new Error(writer);
  const bytes = makeBody(n, size);
  while (writer.length < size) await writer.append(bytes.subarray(writer.length, writer.length + CHUNK_BYTES));
  return writer;
}

async function upload(store: LocalStore, n: number, size = 250): Promise<void> {
  const writer = await startUpload(store, n, size);
  expect(await writer.finish({ size, digest: '0'.repeat(64) })).toBe('stored');
}

async function uploadSingleChunk(store: LocalStore, n: number, size = CHUNK_BYTES): Promise<void> {
  const writer = await store.bodies.openBody(key, bodyId(n), 'single-chunk');
  if (writer === 'busy') throw new Error(writer);
  writer.append(makeBody(n, size)).catch(() => undefined);
  expect(await writer.finish({ size, digest: '0'.repeat(64) })).toBe('stored');
  await store.registers.waitForFlush();
}

function accept(store: LocalStore, n: number): Promise<void> {
  const record = buildLiveRecord(ballot(n), bodyId(n), 250);
  return store.registers.accept(key, 'name', ballot(n), { ...record, body: { ...record.body, where: 'file' } });
}

async function read(store: LocalStore, n: number): Promise<Buffer | undefined> {
  return (await store.bodies.readBody(key, bodyId(n), 0, 1e6))?.bytes;
}

/** Aborts one attempt and interrupts another before the upload succeeds. */
async function uploadWithRetries(store: LocalStore, n: number, size: number): Promise<void> {
  for (const mode of ['drop', 'keep'] as const) await (await startUpload(store, n, CHUNK_BYTES)).abort(mode);
  await upload(store, n, size);
}

describe('a crash during concurrent uploads', () => {
  /** The last one is large enough to move to `staging/`. */
  const SIZES = [100, 250, 250, 6500];
  const UPLOADS = [uploadSingleChunk, upload, uploadWithRetries, upload];

  /** Crashes at one disk operation, or after the last. Returns the violations, or null past the end. */
  async function crashAt(step: number, breakDisk: (disk: Disk) => void): Promise<string[] | null> {
    let remaining = Infinity;
    const disk = createTestDisk(`step ${step}`, () => {
      if (--remaining === 0) disk.crash();
    });
    const mounted = disk.boot();
    breakDisk(mounted);
    const store = await openStoreOrThrow(mounted, OPTIONS);
    remaining = step;
    const acknowledged = new Set<number>();
    for (const [n, size] of SIZES.entries()) void UPLOADS[n]?.(store, n, size).then(() => acknowledged.add(n));
    while (remaining > 0 && acknowledged.size < SIZES.length) await tick();
    if (remaining > 1) return null;
    remaining = Infinity;
    disk.crash();

    const clock = createTestClock();
    const violations: string[] = [];
    const reopened = await openStoreOrThrow(disk.boot(), OPTIONS, { clock, onCorruption: () => undefined });
    for (const [n, size] of SIZES.entries()) {
      if (!peek(reopened).hasBody(key, bodyId(n))) {
        if (acknowledged.has(n)) violations.push('lost');
      } else if ((await read(reopened, n))?.equals(makeBody(n, size)) !== true) violations.push('partial');
    }
    clock.advance(bodies.stagingTtlMs);
    await tick();
    return listBodyFiles(disk).length > 0 ? [...violations, 'not collected'] : violations;
  }

  async function findViolations(breakDisk: (disk: Disk) => void): Promise<string[]> {
    const found = new Set<string>();
    for (let step = 1; ; step++) {
      const violations = await crashAt(step, breakDisk);
      if (violations === null) return [...found];
      for (const violation of violations) found.add(violation);
    }
  }

  test('loses no acknowledged body, adopts no partial file and leaks none, at any operation', async () => {
    expect(await findViolations(() => undefined)).toEqual([]);
  }, 60_000);

  test('is detected without the fsync of the file', async () => {
    const violations = await findViolations((disk) => {
      const open = disk.open.bind(disk);
      disk.open = async (path, mode) => {
        const file = await open(path, mode);
        if (path === getPath(1)) file.sync = () => Promise.resolve();
        return file;
      };
    });
    expect(violations).toContain('partial');
  }, 60_000);

  test('is detected without the fsync of the directory', async () => {
    const violations = await findViolations((disk) => {
      const sync = disk.syncDirectory.bind(disk);
      disk.syncDirectory = (path) => (path.includes('/bodies/') ? Promise.resolve() : sync(path));
    });
    expect(violations).toContain('lost');
  }, 60_000);
});

describe('an upload', () => {
  test('needs one open, one fsync and a share of a directory fsync', async () => {
    const operations: string[] = [];
    const store = await openStoreOrThrow(createTestDisk('1', (name) => operations.push(name)).boot(), OPTIONS);
    await upload(store, 1);
    await tick();
    operations.length = 0;
    await Promise.all([2, 3, 4].map((n) => upload(store, n)));
    const others = operations.filter((name) => name !== 'write' && name !== 'sync');
    expect(others).toEqual(['open', 'open', 'open', 'sync-directory']);
  });

  test('of a single chunk syncs its file, then its directory, then the log', async () => {
    const operations: string[] = [];
    const store = await openStoreOrThrow(createTestDisk('1', (name) => operations.push(name)).boot(), OPTIONS);
    await uploadSingleChunk(store, 1);
    await tick();
    operations.length = 0;
    await uploadSingleChunk(store, 2);
    expect(operations.filter((name) => name.startsWith('sync'))).toEqual(['sync', 'sync-directory', 'sync']);
  });

  test('is logged by the fsync of its accept, or by its own if the record came first', async () => {
    let syncCount = 0;
    const disk = createTestDisk('1', (name) => (syncCount += Number(name === 'sync')));
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    await accept(store, 1);
    await tick();
    const countSyncs = async (n: number): Promise<number> => {
      const writer = (await store.bodies.openBody(key, bodyId(n), 'upload')) as BodyWriter;
      await writer.append(makeBody(n, CHUNK_BYTES));
      syncCount = 0;
      await writer.finish({ size: CHUNK_BYTES, digest: '0'.repeat(64) });
      await store.registers.whenDurable(key);
      return syncCount;
    };
    expect([await countSyncs(1), await countSyncs(2)]).toEqual([2, 1]);
    await accept(store, 2);
    disk.crash();
    expect(peek(await openStoreOrThrow(disk.boot(), OPTIONS)).hasBody(key, bodyId(2))).toBe(true);
  });

  test('resumes after an interruption, and leaves no file after an abort', async () => {
    const disk = createTestDisk('1');
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    await (await startUpload(store, 1, 200)).abort('drop');
    expect(listBodyFiles(disk)).toEqual([]);
    await (await startUpload(store, 1, 200)).abort('keep');
    const resumed = await startUpload(store, 1, 0);
    expect(resumed.length).toBe(200);
    await resumed.abort('keep');
    await upload(store, 1);
    expect([await read(store, 1), listBodyFiles(disk)]).toEqual([makeBody(1), [getPath(1)]]);
  });

  test('resumes after a process kill once it has passed a background fsync', async () => {
    const disk = createTestDisk('1');
    await startUpload(await openStoreOrThrow(disk.boot(), OPTIONS), 1, 7000);
    await tick();
    disk.kill();
    const resumed = await startUpload(await openStoreOrThrow(disk.boot(), OPTIONS), 1, 0);
    expect(resumed.length).toBeGreaterThanOrEqual(6400);
  });

  test('does not touch the file of a body that another key stores', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), OPTIONS);
    await upload(store, 1);
    await accept(store, 1);
    await (await startUpload(store, 1, 100, buildKeyAt(2))).abort('drop');
    expect(await read(store, 1)).toEqual(makeBody(1));
  });

  test.each(['expired', 'was lost while staged', 'was lost while accepted', 'was accepted without it'] as const)(
    'is not adopted after a restart if the log names its body, whose file %s',
    async (scenario) => {
      const [disk, clock] = [createTestDisk('1'), createTestClock()];
      const deps = { clock, onCorruption: () => undefined };
      const mounted = disk.boot();
      const store = await openStoreOrThrow(mounted, OPTIONS, deps);
      if (scenario !== 'was accepted without it') await upload(store, 1);
      if (scenario.includes('accepted')) await accept(store, 1);
      if (scenario === 'expired') clock.advance(bodies.stagingTtlMs);
      if (scenario.includes('lost')) await mounted.remove(getPath(1)).then(() => read(store, 1));
      await tick();
      await startUpload(store, 1, 100);
      expect(listBodyFiles(disk)).not.toContain(getPath(1));
      disk.kill();
      expect(peek(await openStoreOrThrow(disk.boot(), OPTIONS, deps)).hasBody(key, bodyId(1))).toBe(false);
    },
  );

  test('is not the source of a link that started before its body was deleted', async () => {
    const disk = createTestDisk('1').boot();
    const store = await openStoreOrThrow(disk, OPTIONS);
    await upload(store, 1);
    await accept(store, 1);
    const link = disk.link.bind(disk);
    disk.link = async (from, to) => {
      await store.registers.accept(key, 'name', ballot(2), tombstone(ballot(2)));
      await tick();
      await startUpload(store, 1, 100);
      await link(from, to);
    };
    const linkId = deriveLinkId(bodyId(1), 'f'.repeat(32));
    expect(await store.bodies.linkBody(buildKeyAt(2), key, bodyId(1), linkId)).toBe('missing');
  });

  test('of a body that is deleted meanwhile leaves no open file that pins its space', async () => {
    const [disk, clock] = [createTestDisk('1').boot(), createTestClock()];
    const store = await openStoreOrThrow(disk, OPTIONS, { clock });
    await upload(store, 1);
    await accept(store, 1);
    const duplicate = await startUpload(store, 1, 100);
    const open = disk.open.bind(disk);
    let isClosed = false;
    disk.open = async (path, mode) =>
      Object.assign(await open(path, mode), { close: () => Promise.resolve(void (isClosed ||= path === getPath(1))) });
    await read(store, 1);
    await store.registers.accept(key, 'name', ballot(2), tombstone(ballot(2)));
    await duplicate.abort('drop');
    await tick();
    clock.advance(bodies.stagingTtlMs);
    await tick();
    expect([await disk.list(getBodyDirectory(DIRECTORY, bodyId(1))), isClosed]).toEqual([[], true]);
  });

  test.each(['sync', 'sync-directory'] as const)('fails and stops the store if its %s fails', async (operation) => {
    const disk = createTestDisk('1');
    const failures: unknown[] = [];
    const store = await openStoreOrThrow(disk.boot(), OPTIONS, { onFailure: (error) => failures.push(error) });
    disk.failNext(operation, 'EIO', 0, '/bodies/');
    await expect(upload(store, 1)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FAILED' });
    expect([failures.length, peek(store).hasBody(key, bodyId(1))]).toEqual([1, false]);
  });

  test.each(['sync', 'sync-directory'] as const)(
    'of a single chunk stops the store if its %s fails',
    async (operation) => {
      const disk = createTestDisk('1');
      const failures: unknown[] = [];
      const store = await openStoreOrThrow(disk.boot(), OPTIONS, { onFailure: (error) => failures.push(error) });
      disk.failNext(operation, 'EIO', 0, '/bodies/');
      await expect(uploadSingleChunk(store, 1)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FAILED' });
      expect([failures.length, peek(store).hasBody(key, bodyId(1))]).toEqual([1, false]);
    },
  );

  test('is rejected once another process has filled the volume', async () => {
    const [disk, clock] = [createTestDisk('1'), createTestClock()];
    const store = await openStoreOrThrow(disk.boot(), OPTIONS, { clock });
    await upload(store, 1);
    await store.registers.accept(key, 'name', ballot(1), tombstone(ballot(1)));
    disk.setCapacity(disk.usedBytes() + MIN_RESERVE_BYTES / 2);
    clock.advance(1000);
    await expect(upload(store, 2)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
  });
});

describe('an accept that joins the next commit', () => {
  const START_COMMIT: Record<string, (store: LocalStore, clock: TestClock) => unknown> = {
    'another change': (store) => store.registers.accept(buildKeyAt(2), 'other', ballot(9), tombstone(ballot(9))),
    'a read of its key': (store) => store.registers.whenDurable(key),
    'the time limit': (_, clock) => clock.advance(MAX_COMMIT_DELAY_MS),
  };

  test.each(Object.keys(START_COMMIT))('is acknowledged once %s has made it durable', async (trigger) => {
    const [disk, clock] = [createTestDisk('1'), createTestClock()];
    const store = await openStoreOrThrow(disk.boot(), OPTIONS, { clock });
    for (const n of [1, 2]) {
      await tick();
      const accepting = store.registers.accept(key, 'name', ballot(n), tombstone(ballot(n)), 'replica', true);
      const getState = (): Promise<string> =>
        Promise.race([accepting.then(() => 'acknowledged'), tick().then(() => 'waiting')]);
      expect(await getState()).toBe('waiting');
      START_COMMIT[trigger]?.(store, clock);
      expect(await getState()).toBe('acknowledged');
    }
    disk.crash();
    expect(peek(await openStoreOrThrow(disk.boot(), OPTIONS)).getSummary(key)?.accepted).toEqual(ballot(2));
  });
});

describe('a directory fsync', () => {
  test('covers only the files that were created before it started', async () => {
    const disk = createTestDisk('1').boot();
    const running: (() => void)[] = [];
    disk.syncDirectory = () => new Promise((resolve) => running.push(resolve));
    const directories = new BodyDirectories(disk, '/a');
    const synced: string[] = [];
    const [first, second] = [directories.getNextSync('/a'), directories.getNextSync('/a')];
    void first().then(() => synced.push('first'));
    void directories
      .getNextSync('/a')()
      .then(() => synced.push('late'));
    void second().then(() => synced.push('second'));
    running[0]?.();
    await tick();
    expect([running.length, synced]).toEqual([2, ['first', 'second']]);
  });

  test.each(['/data/bodies', '/data/bodies/ab'])('waits for the fsync of its parent %s', async (parent) => {
    const disk = createTestDisk('1').boot();
    const { promise: parentSync, resolve } = Promise.withResolvers<void>();
    disk.syncDirectory = (path) => (path === parent ? parentSync : Promise.resolve());
    const directories = new BodyDirectories(disk, '/data/bodies');
    const first = directories.getNextSync('/data/bodies/ab/cd')();
    await tick();
    const second = directories.getNextSync('/data/bodies/ab/cd')();
    expect(await Promise.race([first, second, tick().then(() => 'waiting')])).toBe('waiting');
    resolve();
    await Promise.all([first, second]);
  });

  test('covers the parents of a directory that a killed process created', async () => {
    const disk = createTestDisk('1').boot();
    await disk.makeDirectory(getBodyDirectory(DIRECTORY, bodyId(1)));
    const synced: string[] = [];
    const sync = disk.syncDirectory.bind(disk);
    disk.syncDirectory = (path) => sync(path).then(() => void synced.push(path));
    await upload(await openStoreOrThrow(disk, OPTIONS), 1);
    const parents = ['', '/bodies', '/bodies/00'].map((path) => DIRECTORY + path);
    expect(synced).toEqual(expect.arrayContaining(parents));
  });

  test('covers each parent until that has succeeded once', async () => {
    const disk = createTestDisk('1').boot();
    const directories = new BodyDirectories(disk, '/data/bodies');
    const [first, second] = ['/data/bodies/ab/cd', '/data/bodies/ab/ef'];
    disk.syncDirectory = (path) => (path === '/data/bodies' ? Promise.reject(new Error('EMFILE')) : Promise.resolve());
    await expect(directories.getNextSync(first)()).rejects.toThrow('EMFILE');
    const synced: string[] = [];
    disk.syncDirectory = (path) => Promise.resolve(void synced.push(path));
    for (const directory of [first, first, second]) await directories.getNextSync(directory)();
    expect(synced).toEqual([first, '/data/bodies/ab', '/data/bodies', first, second, '/data/bodies/ab']);
  });
});

test('the bodies of one minute share a directory', () => {
  const getDirectory = (wallMs: number, digit: string): string =>
    getBodyDirectory('', createFileBodyId(wallMs, digit.repeat(32)));
  expect([getDirectory(60_000, 'a'), getDirectory(119_999, 'b'), getDirectory(65_538 * 60_000, 'a')]).toEqual([
    '/bodies/00/01',
    '/bodies/00/01',
    '/bodies/00/02',
  ]);
});

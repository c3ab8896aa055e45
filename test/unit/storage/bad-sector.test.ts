/** A permanently unreadable sector loses only the data in it. It must not crash the process or prevent startup. */
import { hash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import type { ObjectKey } from '../../../src/common/domain/cluster/ring-position.ts';
import type { Disk, DiskFile } from '../../../src/common/ports/disk.ts';
import type { SimDisk } from '../../simulation/harness/sim-disk.ts';
import type { LocalStore, LocalStoreOptions } from '../../../src/storage/local-store.ts';
import {
  createSmallLogOptions,
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  openStoreOrThrow,
  openStore,
} from './store-fixture.ts';
import { createTestClock, createTestDisk, type TestClock, waitTicks } from './test-disk.ts';
import { peek } from '../../support/peek.ts';

const SECTOR_BYTES = 512;
/** Granularity at which recovery skips unreadable data. */
const RECOVERY_SECTOR_BYTES = 4096;
const SEGMENT_BYTES = 8192;
const BODY_BYTES = 400;
const OPTIONS: Partial<LocalStoreOptions> = createSmallLogOptions(20_000, SEGMENT_BYTES);
const noDelay = (): Promise<void> => Promise.resolve();

function overrideMember<T extends object>(original: T, name: keyof T, replacement: unknown): T {
  return new Proxy(original, {
    get: (target, property) => {
      const value: unknown = property === name ? replacement : Reflect.get(target, property);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  });
}

class BadSectors {
  readonly #bad = new Set<string>();
  /** Number of reads that will still fail. */
  remainingErrors = Infinity;

  markBad(path: string, position: number): void {
    this.#bad.add(`${path}:${Math.floor(position / SECTOR_BYTES)}`);
  }

  wrap(disk: Disk): Disk {
    const open = async (path: string, mode: 'create' | 'read' | 'update'): Promise<DiskFile> => {
      const file = await disk.open(path, mode);
      const read = (position: number, length: number): Promise<Buffer> => {
        for (let sector = Math.floor(position / SECTOR_BYTES); sector * SECTOR_BYTES < position + length; sector++) {
          if (this.#bad.has(`${path}:${sector}`) && this.remainingErrors-- > 0)
            return Promise.reject(Object.assign(new Error('EIO: i/o error, read'), { code: 'EIO' }));
        }
        return file.read(position, length);
      };
      return overrideMember(file, 'read', read);
    };
    return overrideMember(disk, 'open', open);
  }
}

async function put(store: LocalStore, n: number, keyNumber = n): Promise<void> {
  const bytes = Buffer.alloc(BODY_BYTES, n & 255);
  void store.registers.promise(buildKeyAt(keyNumber), `name ${keyNumber}`, ballot(n), { bodyId: bodyId(n), bytes });
  const record = buildLiveRecord(ballot(n), bodyId(n), BODY_BYTES);
  await store.registers.accept(buildKeyAt(keyNumber), `name ${keyNumber}`, ballot(n), {
    ...record,
    body: { ...record.body, digest: hash('sha256', bytes, 'hex') },
  });
}

/** Finds the segment file and offset that contain the bytes. */
function findInLog(disk: SimDisk, bytes: Buffer): { readonly path: string; readonly position: number } {
  for (const [path, content] of disk.snapshot()) {
    const position = path.endsWith('.seg') ? content.indexOf(bytes) : -1;
    if (position >= 0) return { path, position };
  }
  throw new Error('bytes not found in any segment');
}

/** Advances the clock until `work` settles, so that delayed read retries run. */
async function runWithClock<T>(clock: TestClock, work: Promise<T>): Promise<T> {
  let isSettled = false;
  void work.finally(() => {
    isSettled = true;
  });
  while (!isSettled) {
    await waitTicks(1);
    clock.advance(100);
  }
  return work;
}

function openWithClock(disk: Disk): Promise<LocalStore> {
  const clock = createTestClock();
  return runWithClock(clock, openStoreOrThrow(disk, OPTIONS, { clock }));
}

describe('unreadable sectors', () => {
  test('a bad sector in a segment that is not replayed does not affect startup', async () => {
    const disk = createTestDisk('bad');
    const sectors = new BadSectors();
    let store = await openStoreOrThrow(disk.boot(), OPTIONS);
    for (let n = 1; n <= 60; n++) await put(store, n);
    await waitTicks(20);
    const { path, position } = findInLog(disk, Buffer.alloc(BODY_BYTES, 1));
    expect(position).toBeLessThan(SEGMENT_BYTES);
    await store.close();
    sectors.markBad(path, position + SECTOR_BYTES);
    store = await openStoreOrThrow(sectors.wrap(disk.boot()), OPTIONS);
    expect(store.totals().objects).toBe(60);
    await put(store, 61);
    await store.close();
  });

  test.each(['name 1', '\x01'.repeat(BODY_BYTES)])('a read reports a bad sector in the log (%#)', async (text) => {
    const disk = createTestDisk('bad');
    const sectors = new BadSectors();
    const reported: unknown[] = [];
    const onCorruption = (_: string, key: ObjectKey | null): void => void reported.push(key);
    let store = await openStoreOrThrow(disk.boot(), OPTIONS);
    await put(store, 1);
    await store.close();
    store = await openStoreOrThrow(sectors.wrap(disk.boot()), OPTIONS, { onCorruption });
    const { path } = findInLog(disk, Buffer.from(text));
    sectors.markBad(path, disk.snapshot().get(path)?.lastIndexOf(text) ?? 0);
    const key = buildKeyAt(1);
    const read =
      text === 'name 1'
        ? store.registers.load(key, peek(store).getSummary(key) as never)
        : store.bodies.readBody(key, bodyId(1), 0, 1);
    await expect(read).rejects.toThrow();
    expect(reported).toEqual([key]);
    await store.close();
  });

  test.each(['read', 'open'])('a failed %s of an index file causes a fallback to its twin', async (operation) => {
    const disk = createTestDisk('bad');
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    for (let n = 1; n <= 100; n++) await put(store, n);
    await waitTicks(20);
    await store.close();
    const copies = [...disk.snapshot('/index/').keys()].filter((path) => path.endsWith('.a'));
    expect(copies.length).toBeGreaterThan(3);
    for (const path of copies)
      if (operation === 'read') disk.addBadSector(path, 0);
      else for (let i = 0; i < 2; i++) disk.failNext('open', 'EIO', 0, path);
    const reopened = await openWithClock(disk.boot());
    expect(reopened.totals().objects).toBe(100);
    expect((await reopened.scanner.scanNames('', null, Infinity)).entries).toHaveLength(100);
    await reopened.close();
  });

  test.each([
    ['a transient read error during replay loses nothing', 1, [true, true, true]],
    ['a bad sector in a replayed body loses only that body', Infinity, [false, true, true]],
  ])('%s', async (_, errors, expectedStored) => {
    const disk = createTestDisk('bad');
    const sectors = new BadSectors();
    const store = await openStoreOrThrow(disk.boot());
    for (let n = 1; n <= 3; n++)
      await store.bodies.stage(buildKeyAt(n), bodyId(n), Buffer.alloc(4 * RECOVERY_SECTOR_BYTES, n));
    await store.close();
    const { path, position } = findInLog(disk, Buffer.alloc(RECOVERY_SECTOR_BYTES, 1));
    sectors.markBad(path, position + RECOVERY_SECTOR_BYTES);
    sectors.remainingErrors = errors;
    const reopened = await openWithClock(sectors.wrap(disk.boot()));
    expect([1, 2, 3].map((n) => peek(reopened).hasBody(buildKeyAt(n), bodyId(n)))).toEqual(expectedStored);
    await reopened.close();
  });

  test('a bad sector at the end of the log is not truncated as a torn write', async () => {
    const disk = createTestDisk('bad');
    const sectors = new BadSectors();
    const store = await openStoreOrThrow(disk.boot());
    for (let n = 1; n <= 3; n++) await store.bodies.stage(buildKeyAt(n), bodyId(n), Buffer.alloc(BODY_BYTES, n));
    await store.close();
    const { path, position } = findInLog(disk, Buffer.alloc(BODY_BYTES, 3));
    sectors.markBad(path, position);
    const before = disk.snapshot().get(path);
    const clock = createTestClock();
    const outcome = await runWithClock(clock, openStore(sectors.wrap(disk.boot()), {}, { clock }));
    expect(outcome).toMatchObject({ kind: 'corrupt', file: path, detail: 'the end of the log cannot be read' });
    expect(disk.snapshot().get(path)).toEqual(before);
  });

  test('compaction keeps a segment with a bad sector and continues', async () => {
    const disk = createTestDisk('bad');
    const sectors = new BadSectors();
    const failures: unknown[] = [];
    const corruptKeys = new Set<ObjectKey | null>();
    const store = await openStoreOrThrow(sectors.wrap(disk.boot()), OPTIONS, {
      onFailure: (error) => failures.push(error),
      onCorruption: (_, key) => corruptKeys.add(key),
    });
    await put(store, 1);
    const { path, position } = findInLog(disk, Buffer.alloc(BODY_BYTES, 1));
    sectors.markBad(path, position);
    for (let n = 2; n <= 600; n++) await put(store, n, 2 + (n % 20));
    await waitTicks(50);
    expect(failures).toEqual([]);
    expect([...corruptKeys]).toEqual([buildKeyAt(1)]);
    expect(store.maintenance.report().removedSegments).toBeGreaterThan(5);
    expect([...disk.snapshot().keys()]).toContain(path);
    // The data is intact once the sector becomes readable again.
    sectors.remainingErrors = 0;
    expect((await store.bodies.readBody(buildKeyAt(1), bodyId(1), 0, BODY_BYTES))?.bytes).toEqual(
      Buffer.alloc(BODY_BYTES, 1),
    );
    await store.close();
  });

  test.each([
    ['reports corruption if the retried read also fails', Infinity, false],
    ['ignores a read error if the retry succeeds', 1, true],
  ])('scrub %s', async (_, errors, isIntact) => {
    const disk = createTestDisk('bad');
    const sectors = new BadSectors();
    const store = await openStoreOrThrow(sectors.wrap(disk.boot()), OPTIONS);
    await put(store, 7);
    const { path, position } = findInLog(disk, Buffer.alloc(BODY_BYTES, 7));
    sectors.markBad(path, position + SECTOR_BYTES / 2);
    sectors.remainingErrors = errors;
    expect(await store.registers.verify(buildKeyAt(7), noDelay)).toMatchObject({ isIntact });
    expect(peek(store).hasBody(buildKeyAt(7), bodyId(7))).toBe(isIntact);
    await store.close();
  });
});

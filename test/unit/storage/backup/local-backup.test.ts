/** One store's part in a backup, and the rewind of its copy (protocol#backup). */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { computeReserveBytes } from '../../../../src/common/domain/drives/space-level.ts';
import type { LocalStore, LocalStoreDeps } from '../../../../src/storage/local-store.ts';
import { SEGMENT_SUFFIX, type DiskSnapshot, type SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { dumpStore } from '../store-dump.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  makeSingleNodeLayout,
  openStoreOrThrow,
  storeOptions,
  TINY_INDEX,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestDisk, tick, waitTicks } from '../test-disk.ts';

const HOUR_MS = 3_600_000;
const MIB = 2 ** 20;
const KEY_COUNT = 12;
const OPTIONS = {
  ...TINY_INDEX,
  segmentBytes: 4096,
  maintenance: { ...storeOptions.maintenance, checkpointBytes: 8192, settleMs: 1_000 },
};
const REWIND = { selectRestorePoint: () => Promise.resolve('backup-start' as const) };

class Drive {
  readonly disk: SimDisk;
  readonly clock = createTestClock();
  #store: LocalStore | null = null;
  #writeCount = 0;

  constructor(disk = createTestDisk('backup')) {
    this.disk = disk;
  }

  get store(): LocalStore {
    return assertDefined(this.#store, 'store');
  }

  /** A running store crashes. */
  async start(deps: Partial<LocalStoreDeps> = {}): Promise<this> {
    this.#store = await openStoreOrThrow(this.disk.boot(), OPTIONS, { clock: this.clock, ...deps });
    return this;
  }

  async begin(): Promise<void> {
    const { backup } = this.store;
    await backup.begin({ id: 'id', beganAtMs: 1, isManual: true, layout: makeSingleNodeLayout(1) }, HOUR_MS);
    backup.confirm(HOUR_MS);
    expect(backup.current?.state).toBe('running');
  }

  async put(keyNumber: number, where: 'inline' | 'file', size = 1_000): Promise<void> {
    const { registers, bodies } = this.store;
    const n = ++this.#writeCount;
    const [key, name, bytes] = [buildKeyAt(keyNumber), `key ${keyNumber}`, Buffer.alloc(size, n)];
    const record = buildLiveRecord(ballot(n), bodyId(n), size);
    if (where === 'inline') {
      await registers.promise(key, name, ballot(n), { bodyId: bodyId(n), bytes });
    } else {
      const writer = await bodies.openBody(key, bodyId(n), 'size', 'frees-space');
      if (writer === 'busy') throw new Error('Expected a writer.');
      await writer.append(bytes);
      await writer.finish({ size, digest: record.body.digest });
    }
    await registers.accept(key, name, ballot(n), { ...record, body: { ...record.body, where } });
  }

  /** A third of the keys have body files. */
  async overwriteAll(rounds: number): Promise<void> {
    for (let i = 0; i < rounds * KEY_COUNT; i++) await this.put(i % KEY_COUNT, i % 3 === 0 ? 'file' : 'inline');
    await this.pass(1);
  }

  async deleteAll(): Promise<void> {
    for (let i = 0; i < KEY_COUNT; i++) {
      const version = ballot(++this.#writeCount);
      await this.store.registers.accept(buildKeyAt(i), `key ${i}`, version, tombstone(version));
    }
  }

  async pass(seconds: number): Promise<void> {
    for (let i = 0; i < seconds; i++) {
      this.clock.advance(1_000);
      await waitTicks(5);
    }
  }

  listFiles(pattern: RegExp): string[] {
    return this.disk.files().flatMap(([path]) => (pattern.test(path) ? path : []));
  }

  leaveSpareBytes(spareBytes: number): void {
    const { totalBytes, freeBytes } = this.disk.space();
    this.disk.foreignBytes += Math.floor(freeBytes - computeReserveBytes(totalBytes) - spareBytes);
  }
}

async function startDrive(): Promise<Drive> {
  const drive = await new Drive().start();
  await drive.overwriteAll(3);
  return drive;
}

test.each([
  ['segments', /\.seg$/],
  ['index files', /\/\d+\.[ab]$/],
  ['bodies', /\/bodies\//],
])('a backup keeps the %s, which the same writes delete after its end', async (_, pattern) => {
  const drive = await startDrive();
  await drive.begin();
  const files = drive.listFiles(pattern);
  await drive.overwriteAll(6);
  expect(drive.listFiles(pattern)).toEqual(expect.arrayContaining(files));
  await drive.store.backup.end(true);
  await drive.overwriteAll(6);
  expect(drive.listFiles(pattern)).not.toEqual(expect.arrayContaining(files));
});

test('compaction pauses during a backup, and resumes without another write', async () => {
  const drive = await startDrive();
  await drive.begin();
  const { copiedBytes, removedSegments } = drive.store.maintenance.report();
  await drive.overwriteAll(6);
  await drive.deleteAll();
  await drive.pass(10);
  expect(drive.store.maintenance.report()).toMatchObject({ copiedBytes, removedSegments });
  const segmentCount = drive.listFiles(/\.seg$/).length;
  await drive.store.backup.end(true);
  await drive.pass(10);
  expect(drive.listFiles(/\.seg$/).length).toBeLessThan(segmentCount / 4);
});

test.each<[string, (drive: Drive) => unknown]>([
  ['its end', (drive) => drive.store.backup.end(true)],
  ['its expiry', (drive) => drive.clock.advance(HOUR_MS)],
  [
    'a crash',
    async (drive) => {
      // The bodies are orphans now, which the sweeper of a node drops.
      const { unreferenced } = (await drive.start()).store;
      await unreferenced.dropUnreferenced(unreferenced.listUnreferenced(0), 0);
    },
  ],
])('the retained files and the label are deleted after %s', async (_, finish) => {
  const drive = await startDrive();
  await drive.begin();
  await drive.overwriteAll(3);
  await drive.deleteAll();
  await drive.pass(2);
  const indexFileCount = drive.listFiles(/\/\d+\.[ab]$/).length;
  expect(drive.listFiles(/\/bodies\//)).toHaveLength(16);
  await finish(drive);
  await drive.pass(10);
  expect([drive.listFiles(/\/(bodies\/|backup-)/), drive.store.backup.retainedBytes]).toEqual([[], 0]);
  expect(drive.listFiles(/\/\d+\.[ab]$/).length).toBeLessThan(indexFileCount);
});

test('only a good backup is recorded, and the record survives a crash', async () => {
  for (const isGood of [false, true]) {
    const drive = await new Drive().start();
    await drive.begin();
    await drive.store.backup.end(isGood);
    expect((await drive.start()).store.backup.lastGoodMs).toBe(isGood ? 1 : 0);
  }
});

describe('when another program fills the drive, a backup', () => {
  test.each([
    ['gives way if it retains a large body', 'file', 1, 2 * MIB, 'aborted'],
    ['gives way if it holds up compaction', 'inline', 100, 1_000, 'aborted'],
    ['continues if it holds no space', 'file', 0, 0, 'running'],
  ] as const)('%s', async (_, where, count, size, state) => {
    const drive = await new Drive().start();
    await drive.begin();
    for (let i = 0; i <= count; i++) await drive.put(0, where, size || 1);
    await drive.pass(2);
    expect(drive.store.backup.current?.state).toBe('running');
    drive.leaveSpareBytes(-MIB);
    await drive.pass(30);
    expect(drive.store.backup.current?.state).toBe(state);
  });
});

test('the original is never rewound', async () => {
  const drive = await startDrive();
  await drive.begin();
  await drive.overwriteAll(1);
  const expected = await dumpStore(drive.store);
  expect(await dumpStore((await drive.start(REWIND)).store)).toEqual(expected);
});

test('the rewind of a copy survives a crash at each step', async () => {
  const original = await startDrive();
  for (const last = original.listFiles(/\.seg$/).at(-1); original.listFiles(/\.seg$/).at(-1) === last;)
    await original.put(1, 'inline', 1);
  await original.begin();
  const expected = await dumpStore(original.store);
  // A small write still fits into the last segment of the label.
  await original.put(1, 'inline', 1);
  await original.overwriteAll(2);
  const copy: DiskSnapshot = original.disk.takeSnapshot();
  expect(await dumpStore(original.store)).not.toEqual(expected);
  const changes = new Set(['write', 'sync', 'truncate', 'rename', 'remove', 'sync-directory']);
  let crashCount = 0;
  for (let isRewound = false; !isRewound; crashCount++) {
    let remainingSteps = crashCount;
    const crashed = Promise.withResolvers<void>();
    const disk = createTestDisk(`crash ${crashCount}`, (operation) => {
      if (!changes.has(operation) || remainingSteps-- !== 0) return;
      disk.crash();
      crashed.resolve();
    });
    disk.restore(copy);
    const drive = new Drive(disk);
    void drive.start(REWIND);
    await crashed.promise;
    await tick();
    isRewound = drive.listFiles(/\/backup-/).length === 0;
    // Once the decision is durable, the rewind must finish even if --restore has been removed.
    const isDecided = [...disk.snapshot('node.json')].some(
      ([path, bytes]) => path.endsWith('node.json') && bytes.includes('backup-start'),
    );
    await drive.start(isDecided ? {} : REWIND);
    expect(await dumpStore(drive.store)).toEqual(expected);
  }
  expect(crashCount).toBeGreaterThan(15);
});

// rsync would otherwise take a segment whose last batches it has not copied for unchanged.
test('a closed segment is truncated to its used size', async () => {
  const disk = createTestDisk('segments');
  const { registers } = await openStoreOrThrow(disk.boot(), { segmentBytes: 256 * 1024 });
  for (let n = 1; n <= 12; n++) {
    // Only the small batches are followed by preallocated zeros.
    const bytes = Buffer.alloc(n % 2 === 0 ? 1 : 100_000, n);
    await registers.promise(buildKeyAt(n), 'key', ballot(n), { bodyId: bodyId(n), bytes });
  }
  const closed = [...disk.snapshot(SEGMENT_SUFFIX).values()].slice(0, -1);
  const endsInZeros = closed.map((segment) => segment.subarray(-256).every((byte) => byte === 0));
  expect(endsInZeros).toEqual([false, false]);
});

/** Segments open on demand, so neither the start nor the number of descriptors depends on the size of the log. */
import { expect, test } from '@jest/globals';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import { formatSegmentName, SALT_BYTES } from '../../../../src/storage/log/log-format.ts';
import { recoverLog, type ApplyRecord } from '../../../../src/storage/directory/log-recovery.ts';
import { LogSegments, MAX_OPEN_SEGMENTS } from '../../../../src/storage/log/log-segments.ts';
import { verifyInlineBody, WriteAheadLog } from '../../../../src/storage/log/write-ahead-log.ts';
import { ballot, bodyId, buildKeyAt, node, openStoreOrThrow, TINY_INDEX, tombstone } from '../store-fixture.ts';
import { createTestDisk, tick, waitTicks } from '../test-disk.ts';

const getPath = (number: number): string => `/log/${formatSegmentName(number)}`;

/** Opening is slow, so that other operations overtake it. */
function countFiles(inner: Disk, counts: { open: number; opened: number }): Disk {
  const open: Disk['open'] = async (path, mode) => {
    await waitTicks(2);
    const file = await inner.open(path, mode);
    const close = file.close.bind(file);
    counts.open++;
    counts.opened++;
    file.close = () => close().finally(() => counts.open--);
    return file;
  };
  const methods: Partial<Disk> = {
    open,
    list: (path) => inner.list(path),
    syncDirectory: (path) => inner.syncDirectory(path),
  };
  return methods as Disk;
}

/** Segment `n` holds a body of the one byte `n`. */
async function createLog(segmentCount: number, saltByte = 1) {
  const sim = createTestDisk('segments');
  const mounted = sim.boot();
  await mounted.makeDirectory('/log');
  const counts = { open: 0, opened: 0 };
  const disk = countFiles(mounted, counts);
  const options = { directory: '/log', nodeId: node(1), keyBits: 48, salt: Buffer.alloc(SALT_BYTES, saltByte) };
  const ignore = (): void => undefined;
  const hooks = { onSeal: ignore, onDurable: ignore, onFailure: ignore, verifyOwnership: tick };
  const log = new WriteAheadLog(
    { disk, ...hooks, retryUntilSpace: (write) => write() },
    { ...options, segmentBytes: 1 },
    new LogSegments({ ...options, disk }),
    { position: 0, sequence: 1, fileBytes: 0 },
  );
  const positions = [0];
  for (let n = 1; n <= segmentCount; n++) {
    positions.push(
      log.append({ kind: 'stage', key: buildKeyAt(n, n), bodyId: bodyId(n) }, Buffer.of(n), 'none').bodyAt,
    );
    await log.commit();
  }
  expect(counts.open).toBeLessThanOrEqual(MAX_OPEN_SEGMENTS);
  await log.close();
  const position = log.durablePosition;
  const extents = log.segments.all().map((segment) => ({ ...segment, end: segment.end ?? position }));
  /** Replays everything into `apply`, or else nothing. */
  const recover = async (apply?: ApplyRecord): Promise<LogSegments> => {
    counts.opened = 0;
    const start = apply ? null : { position, sequence: segmentCount + 1, segments: extents };
    const outcome = await recoverLog({ disk, retryDelay: tick }, options, start, apply ?? ignore);
    if (outcome.kind !== 'recovered') throw new Error(outcome.kind);
    return outcome.segments;
  };
  const read = async (segments: LogSegments, n: number): Promise<number | null> =>
    verifyInlineBody(await segments.read(positions[n] ?? 0, 9), 1)?.[0] ?? null;
  return { sim, mounted, counts, recover, read };
}

test('a store keeps no more log and index files open than its share of the descriptors', async () => {
  const mounted = createTestDisk('descriptors').boot();
  const counts = { open: 0, opened: 0 };
  mounted.open = countFiles({ open: mounted.open.bind(mounted) } as Disk, counts).open;
  const store = await openStoreOrThrow(mounted, { ...TINY_INDEX, segmentBytes: 1024, openFilesMax: 4 });
  const numbers = Array.from({ length: 200 }, (_, i) => i + 1);
  for (const n of numbers) await store.registers.accept(buildKeyAt(n), `${n}`, ballot(n), tombstone(ballot(n)));
  await store.state.index.tables.whenIdle();
  await store.maintenance.verify(tick);
  await store.state.index.tables.whenIdle();
  expect(counts.open).toBeLessThanOrEqual(12);
  await store.close();
});

test('a start opens only what it replays, and reads keep a bounded number of files open', async () => {
  const numbers = Array.from({ length: MAX_OPEN_SEGMENTS + 20 }, (_, i) => i + 1);
  const { counts, recover, read } = await createLog(numbers.length);
  const segments = await recover();
  expect(counts).toEqual({ open: 1, opened: 1 });
  expect(await Promise.all(numbers.map((n) => read(segments, n)))).toEqual(numbers);
  expect(counts.open).toBe(MAX_OPEN_SEGMENTS);
  await segments.last()?.file.sync();
  await segments.close();
  expect(counts.open).toBe(0);
});

test('a replay awaits each record, and keeps one file open', async () => {
  const { counts, recover } = await createLog(3);
  const openFiles: number[] = [];
  await recover(async () => {
    await waitTicks(50);
    openFiles.push(counts.open);
  });
  expect(openFiles).toEqual([1, 1, 1]);
});

test('a truncated, misnamed, foreign or vanished segment reads as damage, but a damaged header does not', async () => {
  const { sim, mounted, recover, read } = await createLog(7);
  await (await mounted.open(getPath(1), 'update')).truncate(70);
  const foreign = (await createLog(3, 2)).sim.snapshot().get(getPath(3)) ?? Buffer.alloc(0);
  await (await mounted.open(getPath(3), 'update')).write(0, [foreign]);
  sim.flipBit(getPath(5), 0, 1);
  sim.flipBit(getPath(6), 20, 1);
  const segments = await recover();
  await mounted.rename(getPath(4), getPath(2));
  expect(await Promise.all([1, 2, 3, 4, 5, 6].map((n) => read(segments, n)))).toEqual([null, null, null, null, 5, 6]);
});

test('a read succeeds after a failure to open, even if its segment is removed meanwhile', async () => {
  const { sim, mounted, counts, recover, read } = await createLog(2);
  const segments = await recover();
  sim.failNext('open', 'EIO');
  await expect(read(segments, 1)).rejects.toMatchObject({ code: 'EIO' });
  const reading = read(segments, 1);
  await segments.remove(1);
  await mounted.remove(getPath(1));
  expect([await reading, counts.open]).toEqual([1, 1]);
});

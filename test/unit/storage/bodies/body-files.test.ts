import { beforeEach, describe, expect, test } from '@jest/globals';
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { setTimeout as sleep } from 'node:timers/promises';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { LiveRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import { CHUNK_CHECKSUM_BYTES } from '../../../../src/storage/bodies/body-format.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import type { BodyWriter } from '../../../../src/storage/io/store.ts';
import {
  makeSingleNodeLayout,
  tokenRange,
  ballot,
  bodyId,
  DIRECTORY,
  buildKeyAt,
  buildLiveRecord,
  openStoreOrThrow,
  tombstone,
} from '../store-fixture.ts';
import { type TestClock, createTestClock, createTestDisk } from '../test-disk.ts';
import { restoreSnapshot } from '../../../support/disk-snapshot.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { peek } from '../../../support/peek.ts';

const CHUNK_BYTES = 1024;
const bodyLimits = { ...BODY_LIMITS, inlineBytesMax: 512, chunkBytes: CHUNK_BYTES, lagBytesMax: 4096 };
const OPTIONS = { bodies: bodyLimits, recordCacheBytes: 0, bodyCacheBytes: 0 };
const key = buildKeyAt(0x123456789abc, 7);

/** Generates content that differs between chunks and between bodies. */
const makeBody = (n: number, size: number): Buffer =>
  Buffer.from(Array.from({ length: size }, (_, i) => (i * 7 + (i >> 8) * 13 + n) & 255));
const sha256 = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');
/** Returns the concatenated CRCs of the body's chunks. */
function computeChecksums(bytes: Buffer): Buffer {
  const checksums = Buffer.alloc((bytes.length / CHUNK_BYTES) * CHUNK_CHECKSUM_BYTES);
  for (let i = 0; i * CHUNK_BYTES < bytes.length; i++)
    checksums.writeUInt32BE(crc32(bytes.subarray(i * CHUNK_BYTES, (i + 1) * CHUNK_BYTES)), i * CHUNK_CHECKSUM_BYTES);
  return checksums;
}

const getBodyPath = (id: BodyId): string => `${DIRECTORY}/bodies/${id.slice(0, 2)}/${id.slice(2, 4)}/${id}`;

function buildLargeRecord(n: number, bytes: Buffer, version = n): LiveRecord {
  const record = buildLiveRecord(ballot(version), bodyId(n), bytes.length);
  return { ...record, body: { ...record.body, digest: sha256(bytes), where: 'file' } };
}

async function createStore(): Promise<{ disk: SimDisk; clock: TestClock; store: LocalStore }> {
  const [disk, clock] = [createTestDisk('1'), createTestClock()];
  return { disk, clock, store: await openStoreOrThrow(disk.boot(), OPTIONS, { clock }) };
}

async function openWriter(store: LocalStore, n: number, targetKey: ObjectKey = key): Promise<BodyWriter> {
  const writer = await store.bodies.openBody(targetKey, bodyId(n), 'SHA256');
  if (typeof writer === 'string') throw new Error(writer);
  return writer;
}

async function appendFrom(writer: BodyWriter, bytes: Buffer, end = bytes.length): Promise<void> {
  for (let at = writer.length; at < end; at += CHUNK_BYTES)
    await writer.append(bytes.subarray(at, Math.min(at + CHUNK_BYTES, end)));
}

/** Writes a body file that no record references yet. */
async function stageFile(store: LocalStore, n: number, bytes: Buffer, targetKey: ObjectKey = key): Promise<void> {
  const writer = await openWriter(store, n, targetKey);
  await appendFrom(writer, bytes);
  expect(await writer.finish({ size: bytes.length, digest: sha256(bytes) })).toBe('stored');
}

async function putFile(store: LocalStore, n: number, bytes: Buffer, targetKey: ObjectKey = key): Promise<void> {
  await stageFile(store, n, bytes, targetKey);
  await store.registers.accept(targetKey, `name ${n}`, ballot(n), buildLargeRecord(n, bytes));
}

const listFiles = (disk: SimDisk, directory: string): string[] =>
  [...disk.snapshot().keys()]
    .filter((path) => path.startsWith(`${DIRECTORY}/${directory}/`))
    .map((path) => path.slice(DIRECTORY.length + 1));

/** Waits for the store's background work. */
const waitForBackgroundWork = async (): Promise<void> => {
  for (let i = 0; i < 5; i++) await new Promise((resolve) => setImmediate(resolve));
};

const getChecksumsPath = (id: BodyId): string => `${DIRECTORY}/staging/${id}.sums`;

/** Counts the bytes written to checksum files. */
function countChecksumBytes(disk: Disk): () => number {
  let bytes = 0;
  const open = disk.open.bind(disk);
  disk.open = async (path, mode) => {
    const file = await open(path, mode);
    if (!path.endsWith('.sums')) return file;
    const write = file.write.bind(file);
    file.write = (position, chunks) => {
      for (const chunk of chunks) bytes += chunk.length;
      return write(position, chunks);
    };
    return file;
  };
  return () => bytes;
}

/** Blocks log writes between calls to `pause` and `resume`. */
function interceptLogWrites(disk: Disk): { readonly pause: () => void; readonly resume: () => void } {
  let gate = Promise.resolve();
  let resume = (): void => undefined;
  const open = disk.open.bind(disk);
  disk.open = async (path, mode) => {
    const file = await open(path, mode);
    const writeDurably = file.writeDurably.bind(file);
    file.writeDurably = async (position, chunks) => {
      await gate;
      await writeDurably(position, chunks);
    };
    return file;
  };
  return {
    pause: () => {
      gate = new Promise((resolve) => {
        resume = resolve;
      });
    },
    resume: () => {
      resume();
    },
  };
}

/** Copies the disk as a process kill would leave it, with unsynced writes intact. */
async function copyAfterKill(disk: SimDisk): Promise<SimDisk> {
  const copy = createTestDisk('copy');
  await restoreSnapshot(copy, disk.snapshot());
  return copy;
}

async function openStoreAndRecordCorruptions(disk: SimDisk): Promise<{ store: LocalStore; corruptions: string[] }> {
  const corruptions: string[] = [];
  return {
    store: await openStoreOrThrow(disk.boot(), OPTIONS, { onCorruption: (detail) => corruptions.push(detail) }),
    corruptions,
  };
}

let disk: SimDisk;

beforeEach(() => {
  disk = createTestDisk('1');
});

describe('a large body', () => {
  test.each([1, CHUNK_BYTES, CHUNK_BYTES + 1, 10 * CHUNK_BYTES, 10 * CHUNK_BYTES - 1, 0])(
    'of %i bytes is stored once finished and survives a restart',
    async (size) => {
      const disk = createTestDisk('1');
      let store = await openStoreOrThrow(disk.boot(), OPTIONS);
      const bytes = makeBody(1, size);
      const writer = await openWriter(store, 1);
      expect(writer.length).toBe(0);
      await appendFrom(writer, bytes);
      expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
      expect(await store.bodies.readBody(key, bodyId(1), 0, size)).toBeNull();
      expect(await writer.finish({ size, digest: sha256(bytes) })).toBe('stored');
      for (const isAccepted of [false, true]) {
        if (isAccepted) await store.registers.accept(key, 'n', ballot(1), buildLargeRecord(1, bytes));
        for (const isRestarted of [false, true]) {
          if (isRestarted) {
            await store.close();
            store = await openStoreOrThrow(disk.boot(), OPTIONS);
          }
          expect(peek(store).hasBody(key, bodyId(1))).toBe(true);
          expect(await store.bodies.readBody(key, bodyId(1), 0, size + 10)).toEqual({ bytes, size });
        }
      }
      expect(store.totals()).toMatchObject({ objects: 1, bodyBytes: size });
      expect(listFiles(disk, 'staging')).toEqual([]);
    },
  );

  test('supports arbitrary range reads', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), OPTIONS);
    const bytes = makeBody(1, 5 * CHUNK_BYTES + 100);
    await putFile(store, 1, bytes);
    for (const [offset, length] of [
      [0, 1],
      [CHUNK_BYTES - 1, 2],
      [CHUNK_BYTES, CHUNK_BYTES],
      [700, 3000],
      [5 * CHUNK_BYTES, 1000],
      [5 * CHUNK_BYTES + 100, 5],
      [9 * CHUNK_BYTES, 5],
      [0, 0],
    ] as const) {
      expect(await store.bodies.readBody(key, bodyId(1), offset, length)).toEqual({
        bytes: bytes.subarray(offset, offset + length),
        size: bytes.length,
      });
    }
  });

  test('supports pipelined appends', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), OPTIONS);
    const bytes = makeBody(1, 200 * CHUNK_BYTES + 5);
    const writer = await openWriter(store, 1);
    const appends: Promise<void>[] = [];
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES)
      appends.push(writer.append(bytes.subarray(at, at + CHUNK_BYTES)));
    await Promise.all(appends);
    expect(await writer.finish({ size: bytes.length, digest: sha256(bytes) })).toBe('stored');
    expect((await store.bodies.readBody(key, bodyId(1), 0, bytes.length))?.bytes.equals(bytes)).toBe(true);
  });
});

describe('a body writer', () => {
  test('discards a body whose size or SHA-256 does not match', async () => {
    for (const expected of [
      { size: 3000, digest: sha256(makeBody(2, 3000)) },
      { size: 3001, digest: sha256(makeBody(1, 3000)) },
    ]) {
      const { disk, store } = await createStore();
      const writer = await openWriter(store, 1);
      await appendFrom(writer, makeBody(1, 3000));
      expect(await writer.finish(expected)).toBe('mismatch');
      expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
      expect([...listFiles(disk, 'staging'), ...listFiles(disk, 'bodies')]).toEqual([]);
      await stageFile(store, 1, makeBody(1, 3000));
    }
  });

  test('has exclusive access to its body until it is released', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), OPTIONS);
    const [first, second] = await Promise.all([
      store.bodies.openBody(key, bodyId(1), 'SHA256'),
      store.bodies.openBody(key, bodyId(1), 'SHA256'),
    ]);
    expect(second).toBe('busy');
    expect(typeof (await store.bodies.openBody(key, bodyId(2), 'SHA256'))).toBe('object');
    if (typeof first === 'string') throw new Error(first);
    await first.abort('drop');
    await first.abort('drop');
    await expect(first.append(Buffer.alloc(10))).rejects.toMatchObject({ code: 'DHT_ERR_CONFLICT' });
    await stageFile(store, 1, makeBody(1, 100));
  });

  test('resumes an aborted write, including after a restart', async () => {
    let disk = createTestDisk('1');
    let store = await openStoreOrThrow(disk.boot(), OPTIONS);
    const bytes = makeBody(1, 20 * CHUNK_BYTES + 17);
    const writer = await openWriter(store, 1);
    await appendFrom(writer, bytes, 3 * CHUNK_BYTES);
    await writer.abort('keep');
    const reopened = await openWriter(store, 1);
    expect(reopened.length).toBe(3 * CHUNK_BYTES);
    await appendFrom(reopened, bytes, 8 * CHUNK_BYTES);
    await store.close();
    disk = await copyAfterKill(disk);
    store = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
    const last = await openWriter(store, 1);
    expect(last.length).toBe(8 * CHUNK_BYTES);
    await appendFrom(last, bytes);
    expect(await last.finish({ size: bytes.length, digest: sha256(bytes) })).toBe('stored');
    expect((await store.bodies.readBody(key, bodyId(1), 0, 1e6))?.bytes.equals(bytes)).toBe(true);
    expect(listFiles(disk, 'staging')).toEqual([]);
  });

  test('resumes after the last valid chunk', async () => {
    const { disk, store } = await createStore();
    const bytes = makeBody(1, 9 * CHUNK_BYTES + 1);
    const writer = await openWriter(store, 1);
    await appendFrom(writer, bytes);
    await writer.abort('keep');
    disk.flipBit(`${DIRECTORY}/staging/${bodyId(1)}`, 5 * CHUNK_BYTES + 9, 2);
    const reopened = await openWriter(store, 1);
    expect(reopened.length).toBe(5 * CHUNK_BYTES);
    await appendFrom(reopened, bytes);
    expect(await reopened.finish({ size: bytes.length, digest: sha256(bytes) })).toBe('stored');
  });

  test('resumes from the last background fsync after a process kill', async () => {
    const { disk, store } = await createStore();
    const bytes = makeBody(1, 300 * CHUNK_BYTES);
    const writer = await openWriter(store, 1);
    await appendFrom(writer, bytes, 200 * CHUNK_BYTES);
    await waitForBackgroundWork();
    const reopened = await openWriter(await openStoreOrThrow((await copyAfterKill(disk)).boot(), OPTIONS), 1);
    expect(reopened.length).toBeGreaterThanOrEqual(192 * CHUNK_BYTES);
    expect(reopened.length).toBeLessThan(200 * CHUNK_BYTES);
    await appendFrom(reopened, bytes);
    expect(await reopened.finish({ size: bytes.length, digest: sha256(bytes) })).toBe('stored');
  });

  test('writes each checksum only once', async () => {
    const diskIo = disk.boot();
    const checksumBytes = countChecksumBytes(diskIo);
    const store = await openStoreOrThrow(diskIo, OPTIONS);
    const bytes = makeBody(1, 1000 * CHUNK_BYTES);
    const writer = await openWriter(store, 1);
    await appendFrom(writer, bytes, 650 * CHUNK_BYTES);
    await waitForBackgroundWork();
    expect(checksumBytes()).toBeGreaterThanOrEqual(640 * CHUNK_CHECKSUM_BYTES);
    expect(checksumBytes()).toBeLessThan(650 * CHUNK_CHECKSUM_BYTES);
    await writer.abort('keep');
    expect(checksumBytes()).toBe(650 * CHUNK_CHECKSUM_BYTES);
    const reopened = await openWriter(store, 1);
    expect(reopened.length).toBe(650 * CHUNK_BYTES);
    await appendFrom(reopened, bytes);
    await reopened.abort('keep');
    expect(checksumBytes()).toBe(1000 * CHUNK_CHECKSUM_BYTES);
    expect(disk.snapshot().get(getChecksumsPath(bodyId(1)))).toEqual(computeChecksums(bytes));
  });

  test.each(['is stale', 'is missing', 'failed to write'] as const)(
    'repairs a checksum file that %s',
    async (scenario) => {
      const disk = createTestDisk('1');
      const diskIo = disk.boot();
      const store = await openStoreOrThrow(diskIo, OPTIONS);
      const bytes = makeBody(1, 300 * CHUNK_BYTES);
      let writer = await openWriter(store, 1);
      await appendFrom(writer, bytes, 150 * CHUNK_BYTES);
      await waitForBackgroundWork();
      if (scenario === 'is stale') {
        await writer.abort('keep');
        disk.flipBit(`${DIRECTORY}/staging/${bodyId(1)}`, 70 * CHUNK_BYTES + 9, 2);
        writer = await openWriter(store, 1);
        expect(writer.length).toBe(70 * CHUNK_BYTES);
        // Change the remaining chunks so that their old checksums no longer match.
        bytes.fill(1, 70 * CHUNK_BYTES);
      }
      if (scenario === 'is missing') await diskIo.remove(getChecksumsPath(bodyId(1)));
      if (scenario === 'failed to write') disk.failNext('write', 'EIO', 0, '.sums');
      const appended = appendFrom(writer, bytes, 290 * CHUNK_BYTES);
      if (scenario === 'failed to write') await expect(appended).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FAILED' });
      else await appended;
      const { length } = writer;
      await writer.abort('keep');
      expect(disk.snapshot().get(getChecksumsPath(bodyId(1)))).toEqual(computeChecksums(bytes.subarray(0, length)));
      const reopened = await openWriter(store, 1);
      expect(reopened.length).toBe(length);
      await appendFrom(reopened, bytes);
      expect(await reopened.finish({ size: bytes.length, digest: sha256(bytes) })).toBe('stored');
    },
  );

  test('reports a full disk on open and on append', async () => {
    const { disk, store } = await createStore();
    const writer = await openWriter(store, 1);
    disk.setCapacity(64 * 2 ** 20);
    await expect(store.bodies.openBody(key, bodyId(2), 'SHA256')).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    const bytes = makeBody(1, 100 * CHUNK_BYTES);
    await expect(appendFrom(writer, bytes)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    await expect(writer.finish({ size: bytes.length, digest: sha256(bytes) })).rejects.toMatchObject({
      code: 'DHT_ERR_DISK_FULL',
    });
    await writer.abort('drop');
    expect(listFiles(disk, 'staging')).toEqual([]);
    await store.registers.accept(key, 'n', ballot(1), tombstone(ballot(1)));
    disk.setCapacity(2 ** 30);
    await stageFile(store, 1, bytes);
  });

  test('fails to finish and deletes its file after a chunk write error', async () => {
    const { disk, store } = await createStore();
    const writer = await openWriter(store, 1);
    const bytes = makeBody(1, 3 * CHUNK_BYTES);
    disk.failNext('write', 'EIO');
    const appends = [0, 1, 2].map((i) => writer.append(bytes.subarray(i * CHUNK_BYTES, (i + 1) * CHUNK_BYTES)));
    expect((await Promise.allSettled(appends)).map(({ status }) => status)).toEqual([
      'rejected',
      'rejected',
      'rejected',
    ]);
    await expect(writer.finish({ size: bytes.length, digest: sha256(bytes) })).rejects.toThrow();
    expect(listFiles(disk, 'staging')).toEqual([]);
    await stageFile(store, 1, bytes);
  });

  test('reclaims aborted transfers when the disk is full', async () => {
    const { disk, store } = await createStore();
    const writer = await openWriter(store, 1);
    await appendFrom(writer, makeBody(1, 10 * CHUNK_BYTES));
    await writer.abort('keep');
    disk.setCapacity(64 * 2 ** 20 + 9 * CHUNK_BYTES);
    const next = await store.bodies.openBody(key, bodyId(2), 'SHA256');
    expect(typeof next).toBe('object');
    expect(listFiles(disk, 'staging')).toEqual([`staging/${bodyId(2)}`]);
  });

  test.each(['write', 'rename', 'open', 'make-directory'] as const)(
    'a %s error fails only the body being written',
    async (operation) => {
      const disk = createTestDisk('1');
      const failures: unknown[] = [];
      const store = await openStoreOrThrow(disk.boot(), OPTIONS, { onFailure: (error) => failures.push(error) });
      disk.failNext(operation, 'EIO');
      await expect(stageFile(store, 1, makeBody(1, 3000))).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FAILED' });
      expect(failures).toEqual([]);
      expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
      await putFile(store, 2, makeBody(2, 3000));
      expect((await store.bodies.readBody(key, bodyId(2), 0, 3000))?.bytes).toEqual(makeBody(2, 3000));
    },
  );

  test.each(['sync', 'sync-directory'] as const)(
    'treats a %s error as fatal unless it is ENOSPC',
    async (operation) => {
      for (const code of ['EIO', 'ENOSPC']) {
        const disk = createTestDisk('1');
        const failures: unknown[] = [];
        const store = await openStoreOrThrow(disk.boot(), OPTIONS, { onFailure: (error) => failures.push(error) });
        disk.failNext(operation, code);
        await expect(stageFile(store, 1, makeBody(1, 3000))).rejects.toMatchObject({
          code: code === 'EIO' ? 'DHT_ERR_DISK_FAILED' : 'DHT_ERR_DISK_FULL',
        });
        expect(failures.length).toBe(code === 'EIO' ? 1 : 0);
        expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
      }
    },
  );

  test('is aborted when the store closes', async () => {
    const { store } = await createStore();
    const writer = await openWriter(store, 1);
    await writer.append(makeBody(1, CHUNK_BYTES));
    const opening = store.bodies.openBody(key, bodyId(2), 'SHA256');
    await store.close();
    await expect(opening).rejects.toMatchObject({ code: 'DHT_ERR_NOT_READY' });
    await expect(store.bodies.openBody(key, bodyId(3), 'SHA256')).rejects.toMatchObject({ code: 'DHT_ERR_NOT_READY' });
    await expect(writer.append(makeBody(1, CHUNK_BYTES))).rejects.toMatchObject({ code: 'DHT_ERR_CONFLICT' });
  });
});

describe('a body file', () => {
  const bytes = makeBody(1, 5000);

  test.each(['another body', 'a tombstone', 'cleanup'] as const)(
    'is unlinked only after the change that replaces it is durable: %s',
    async (scenario) => {
      const { disk, store } = await createStore();
      await putFile(store, 1, bytes);
      await stageFile(store, 2, bytes);
      const replace = (): Promise<void> => {
        if (scenario === 'another body') return store.registers.accept(key, 'n', ballot(2), buildLargeRecord(2, bytes));
        if (scenario === 'a tombstone') return store.registers.accept(key, 'n', ballot(2), tombstone(ballot(2)));
        return store.registers.dropRegisters([{ key, accepted: ballot(1) }]);
      };
      const done = replace();
      expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
      expect(disk.snapshot().has(getBodyPath(bodyId(1)))).toBe(true);
      expect(await store.bodies.openBody(key, bodyId(1), 'SHA256')).toBe('busy');
      await done;
      await waitForBackgroundWork();
      expect(disk.snapshot().has(getBodyPath(bodyId(1)))).toBe(false);
      expect(await store.bodies.readBody(key, bodyId(1), 0, 10)).toBeNull();
      expect(peek(store).hasBody(key, bodyId(2))).toBe(true);
      await stageFile(store, 1, bytes);
      expect(peek(store).hasBody(key, bodyId(1))).toBe(true);
    },
  );

  test('is kept when its record is accepted again or a layout change discards its key', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), OPTIONS);
    await putFile(store, 1, bytes);
    await store.registers.accept(key, 'n', ballot(5), buildLargeRecord(1, bytes));
    await waitForBackgroundWork();
    expect((await store.bodies.readBody(key, bodyId(1), 0, 5000))?.bytes).toEqual(bytes);
    const layout = { ...makeSingleNodeLayout(3), ranges: [] };
    await store.node.adoptLayout(layout, [tokenRange(0, 0)]);
    await waitForBackgroundWork();
    expect(peek(store).getSummary(key)).toBeNull();
    expect(peek(store).hasBody(key, bodyId(1))).toBe(true);
    await store.registers.accept(key, 'n', ballot(9), buildLargeRecord(1, bytes));
    expect((await store.bodies.readBody(key, bodyId(1), 0, 5000))?.bytes).toEqual(bytes);
  });

  test('is kept until its replacement is durable, even on a full volume', async () => {
    const diskIo = disk.boot();
    const log = interceptLogWrites(diskIo);
    const store = await openStoreOrThrow(diskIo, OPTIONS);
    await putFile(store, 1, bytes);
    const writer = await openWriter(store, 1);
    log.pause();
    const done = store.registers.accept(key, 'n', ballot(2), tombstone(ballot(2)));
    await waitForBackgroundWork();
    await writer.abort('drop');
    // Leave too little space for another body, which triggers orphan collection.
    disk.setCapacity(disk.usedBytes() + 1024 * 1024);
    await expect(store.bodies.openBody(key, bodyId(2), 'SHA256')).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    expect(disk.snapshot().has(getBodyPath(bodyId(1)))).toBe(true);
    log.resume();
    await done;
    await waitForBackgroundWork();
    await expect(store.bodies.openBody(key, bodyId(2), 'SHA256')).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    expect(disk.snapshot().has(getBodyPath(bodyId(1)))).toBe(false);
    await store.close();
  });

  test.each(['drop', 'keep'] as const)('is unlinked when a writer that outlived it aborts with %s', async (mode) => {
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    await putFile(store, 1, bytes);
    const writer = await openWriter(store, 1);
    await store.registers.accept(key, 'n', ballot(2), tombstone(ballot(2)));
    await waitForBackgroundWork();
    await writer.abort(mode);
    await waitForBackgroundWork();
    expect([...listFiles(disk, 'bodies'), ...listFiles(disk, 'staging')]).toEqual([]);
    await store.close();
  });

  test('is kept if an open writer commits it after it was replaced', async () => {
    const diskIo = disk.boot();
    const log = interceptLogWrites(diskIo);
    const store = await openStoreOrThrow(diskIo, OPTIONS);
    await putFile(store, 1, bytes);
    const writer = await openWriter(store, 1);
    await appendFrom(writer, bytes);
    log.pause();
    const done = store.registers.accept(key, 'n', ballot(2), tombstone(ballot(2)));
    const staged = writer.finish({ size: bytes.length, digest: sha256(bytes) });
    await waitForBackgroundWork();
    log.resume();
    await done;
    expect(await staged).toBe('stored');
    await waitForBackgroundWork();
    disk.setCapacity(disk.usedBytes() + 1024 * 1024);
    await expect(store.bodies.openBody(key, bodyId(2), 'SHA256')).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    expect((await store.bodies.readBody(key, bodyId(1), 0, 5000))?.bytes).toEqual(bytes);
    await store.close();
  });

  test('is unlinked too early if the bug-injection option `unlinkBeforeSync` is set', async () => {
    const store = await openStoreOrThrow(disk.boot(), { ...OPTIONS, unlinkBeforeSync: true });
    await putFile(store, 1, bytes);
    let isDurable = false;
    let wasUnlinkedEarly = false;
    const done = store.registers.accept(key, 'n', ballot(2), tombstone(ballot(2))).then(() => {
      isDurable = true;
    });
    for (let i = 0; i < 20 && !isDurable; i++) {
      wasUnlinkedEarly ||= !disk.snapshot().has(getBodyPath(bodyId(1)));
      await Promise.resolve();
    }
    await done;
    expect(wasUnlinkedEarly).toBe(true);
  });

  test('stays readable after it is unlinked, as long as reads are at most `lingerMs` apart', async () => {
    const { disk, clock, store } = await createStore();
    await putFile(store, 1, bytes);
    expect(await store.bodies.readBody(key, bodyId(1), 0, 1000)).not.toBeNull();
    await store.registers.accept(key, 'n', ballot(2), tombstone(ballot(2)));
    await waitForBackgroundWork();
    expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
    expect(disk.snapshot().has(getBodyPath(bodyId(1)))).toBe(false);
    for (let at = 1000; at < 5000; at += 1000) {
      clock.advance(bodyLimits.lingerMs - 1);
      expect((await store.bodies.readBody(key, bodyId(1), at, 1000))?.bytes).toEqual(bytes.subarray(at, at + 1000));
    }
    clock.advance(bodyLimits.lingerMs);
    expect(await store.bodies.readBody(key, bodyId(1), 0, 1000)).toBeNull();
    await store.close();
  });

  test('stays readable while its replacement is in flight', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), OPTIONS);
    await putFile(store, 1, bytes);
    await store.bodies.readBody(key, bodyId(1), 0, 1000);
    const done = store.registers.accept(key, 'n', ballot(2), tombstone(ballot(2)));
    expect((await store.bodies.readBody(key, bodyId(1), 1000, 1000))?.bytes).toEqual(bytes.subarray(1000, 2000));
    await done;
    expect((await store.bodies.readBody(key, bodyId(1), 2000, 1000))?.bytes).toEqual(bytes.subarray(2000, 3000));
  });

  test('is closed as soon as it is unlinked if it was not read recently', async () => {
    const clock = createTestClock();
    const store = await openStoreOrThrow(createTestDisk('1').boot(), OPTIONS, { clock });
    await putFile(store, 1, bytes);
    await store.bodies.readBody(key, bodyId(1), 0, 1000);
    clock.advance(bodyLimits.lingerMs);
    await store.registers.accept(key, 'n', ballot(2), tombstone(ballot(2)));
    await waitForBackgroundWork();
    expect(await store.bodies.readBody(key, bodyId(1), 0, 1000)).toBeNull();
  });

  test('stays readable after an overwrite if an empty read located it, even if its handle was evicted', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), OPTIONS);
    await putFile(store, 1, bytes);
    expect(await store.bodies.readBody(key, bodyId(1), 0, 0)).toEqual({ bytes: Buffer.alloc(0), size: bytes.length });
    for (let n = 2; n <= bodyLimits.handlesMax + 2; n++) {
      await putFile(store, n, makeBody(n, 600), buildKeyAt(n));
      await store.bodies.readBody(buildKeyAt(n), bodyId(n), 0, 600);
    }
    await store.registers.accept(key, 'n', ballot(2), tombstone(ballot(2)));
    await waitForBackgroundWork();
    expect((await store.bodies.readBody(key, bodyId(1), 0, bytes.length))?.bytes).toEqual(bytes);
  });

  test.each([true, false])('outlasts an overwrite only if a read is expected (%s)', async (isExpected) => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), OPTIONS);
    await putFile(store, 1, bytes);
    if (isExpected) store.bodies.expectBodyRead(bodyId(1));
    await store.registers.accept(key, 'n', ballot(2), tombstone(ballot(2)));
    await waitForBackgroundWork();
    expect((await store.bodies.readBody(key, bodyId(1), 0, bytes.length))?.bytes).toEqual(
      isExpected ? bytes : undefined,
    );
  });

  test('fails verification after it is deleted, even if its handle is cached', async () => {
    const disk = createTestDisk('1').boot();
    const store = await openStoreOrThrow(disk, OPTIONS);
    await putFile(store, 1, bytes);
    await store.bodies.readBody(key, bodyId(1), 0, bytes.length);
    await disk.remove(getBodyPath(bodyId(1)));
    await store.registers.verify(key, () => Promise.resolve());
    expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
  });

  test('is reopened after its handle is evicted', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), OPTIONS);
    for (let n = 1; n <= 150; n++) await putFile(store, n, makeBody(n, 2000), buildKeyAt(n));
    for (let round = 0; round < 2; round++) {
      const read = await Promise.all(
        Array.from({ length: 150 }, (_, i) => store.bodies.readBody(buildKeyAt(i + 1), bodyId(i + 1), 0, 2000)),
      );
      expect(read.every((result, i) => result?.bytes.equals(makeBody(i + 1, 2000)) === true)).toBe(true);
    }
    await store.close();
  });

  test('is removed when the staging TTL expires with no referencing record', async () => {
    const { disk, clock, store } = await createStore();
    await stageFile(store, 1, bytes);
    clock.advance(bodyLimits.stagingTtlMs - 1);
    expect(peek(store).hasBody(key, bodyId(1))).toBe(true);
    clock.advance(bodyLimits.stagingTtlMs);
    expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
    await waitForBackgroundWork();
    expect(listFiles(disk, 'bodies')).toEqual([]);
  });

  test('is removed when the staged body limit is exceeded', async () => {
    const store = await openStoreOrThrow(disk.boot(), { ...OPTIONS, stagedBodiesMax: 2 });
    for (const n of [1, 2, 3]) await stageFile(store, n, bytes);
    await waitForBackgroundWork();
    expect([1, 2, 3].map((n) => peek(store).hasBody(key, bodyId(n)))).toEqual([false, true, true]);
    expect(listFiles(disk, 'bodies').length).toBe(2);
  });
});

describe('orphaned and missing body files', () => {
  const bytes = makeBody(1, 5000);

  const createLeftoverFile = (disk: SimDisk, path: string): Promise<void> =>
    restoreSnapshot(disk, [[path, Buffer.from('left over')]]);

  test('removes orphans after the staging TTL and ignores foreign files', async () => {
    await (await openStoreOrThrow(disk.boot(), OPTIONS)).close();
    const orphans = [
      `${DIRECTORY}/staging/${bodyId(5)}`,
      `${DIRECTORY}/staging/${bodyId(6)}.sums`,
      getBodyPath(bodyId(7)),
    ];
    const foreign = [
      `${DIRECTORY}/staging/notes.txt`,
      `${DIRECTORY}/bodies/00/00/readme`,
      `${DIRECTORY}/bodies/x/readme`,
    ];
    for (const path of [...orphans, ...foreign]) await createLeftoverFile(disk, path);
    const clock = createTestClock();
    const store = await openStoreOrThrow(disk.boot(), OPTIONS, { clock });
    await putFile(store, 1, bytes);
    clock.advance(bodyLimits.stagingTtlMs - 1);
    await waitForBackgroundWork();
    expect(orphans.every((path) => disk.snapshot().has(path))).toBe(true);
    expect(peek(store).hasBody(key, bodyId(7))).toBe(false);
    clock.advance(1);
    await waitForBackgroundWork();
    expect(orphans.some((path) => disk.snapshot().has(path))).toBe(false);
    expect(foreign.every((path) => disk.snapshot().has(path))).toBe(true);
    expect((await store.bodies.readBody(key, bodyId(1), 0, 5000))?.bytes).toEqual(bytes);
  });

  test.each(['directory fsync hit ENOSPC', 'later attempt aborted'] as const)(
    'removes a body file that reached its final path but has no log record: %s',
    async (scenario) => {
      const disk = createTestDisk('1');
      const clock = createTestClock();
      let store = await openStoreOrThrow(disk.boot(), OPTIONS, { clock });
      if (scenario === 'later attempt aborted') {
        await store.close();
        await createLeftoverFile(disk, getBodyPath(bodyId(7)));
        store = await openStoreOrThrow(disk.boot(), OPTIONS, { clock });
        await (await openWriter(store, 7)).abort('drop');
      } else {
        disk.failNext('sync-directory', 'ENOSPC');
        await expect(stageFile(store, 7, bytes)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
      }
      expect(disk.snapshot().has(getBodyPath(bodyId(7)))).toBe(true);
      for (let i = 0; i < 3; i++) {
        clock.advance(bodyLimits.stagingTtlMs);
        await waitForBackgroundWork();
      }
      expect([...listFiles(disk, 'bodies'), ...listFiles(disk, 'staging')]).toEqual([]);
    },
  );

  test('an aborted rewrite does not affect the stored body', async () => {
    const { disk, clock, store } = await createStore();
    await putFile(store, 1, bytes);
    await (await openWriter(store, 1)).abort('keep');
    for (let i = 0; i < 3; i++) {
      clock.advance(bodyLimits.stagingTtlMs);
      await waitForBackgroundWork();
    }
    expect(listFiles(disk, 'staging')).toEqual([]);
    expect((await store.bodies.readBody(key, bodyId(1), 0, 5000))?.bytes).toEqual(bytes);
  });

  test('removes the file of a replaced record at startup', async () => {
    const { disk, store } = await createStore();
    await putFile(store, 1, bytes);
    disk.failNext('remove', 'EIO');
    await store.registers.accept(key, 'n', ballot(2), tombstone(ballot(2)));
    await waitForBackgroundWork();
    await store.close();
    expect(listFiles(disk, 'bodies').length).toBe(1);
    const reopened = await openStoreOrThrow(disk.boot(), OPTIONS);
    await waitForBackgroundWork();
    expect(listFiles(disk, 'bodies')).toEqual([]);
    await reopened.close();
  });

  test("reports a missing file, keeps the object's metadata, and allows the body to be repaired", async () => {
    let store = await openStoreOrThrow(disk.boot(), OPTIONS);
    await putFile(store, 1, bytes);
    await stageFile(store, 2, bytes);
    await store.close();
    const diskIo = disk.boot();
    await diskIo.remove(getBodyPath(bodyId(1)));
    await diskIo.remove(getBodyPath(bodyId(2)));
    for (let restart = 0; restart < 2; restart++) {
      const result = await openStoreAndRecordCorruptions(disk);
      store = result.store;
      expect(result.corruptions).toEqual([`the file of body ${bodyId(1)} is missing`]);
      expect(peek(store).getSummary(key)).toMatchObject({ kind: 'object', bodyId: bodyId(1), accepted: ballot(1) });
      expect([1, 2].map((n) => peek(store).hasBody(key, bodyId(n)))).toEqual([false, false]);
      expect(await store.bodies.readBody(key, bodyId(1), 0, 10)).toBeNull();
      if (restart === 0) await store.close();
    }
    await stageFile(store, 1, bytes);
    expect((await store.bodies.readBody(key, bodyId(1), 0, 5000))?.bytes).toEqual(bytes);
    await store.close();
    const { store: last, corruptions } = await openStoreAndRecordCorruptions(disk);
    expect(corruptions).toEqual([]);
    expect(peek(last).hasBody(key, bodyId(1))).toBe(true);
  });

  test.each([
    ['a restart', 'the staging TTL'],
    ['a restart', 'a full disk'],
    ['an interrupted rebuild', 'the staging TTL'],
    ['an interrupted rebuild', 'a full disk'],
  ] as const)('keeps a missing file that was put back until its record is replaced: %s, %s', async (cause, trigger) => {
    const { disk, clock, store: first } = await createStore();
    const [path, backupPath] = [getBodyPath(bodyId(1)), `${DIRECTORY}/backup`];
    await putFile(first, 1, bytes);
    await first.close();
    const diskIo = disk.boot();
    await diskIo.rename(path, backupPath);
    let store = await openStoreOrThrow(diskIo, OPTIONS, { clock });
    // An accept, like a checkpoint, logs that the body has no file.
    await store.registers.accept(key, 'name 1', ballot(2), buildLargeRecord(1, bytes));
    await diskIo.rename(backupPath, path);
    if (cause === 'a restart') {
      await store.close();
      store = await openStoreOrThrow(diskIo, OPTIONS, { clock });
    } else await (await openWriter(store, 1)).abort('keep');
    const collectOrphans = async (): Promise<void> => {
      if (trigger === 'the staging TTL') clock.advance(bodyLimits.stagingTtlMs);
      else {
        disk.setUsedFraction(1);
        await expect(openWriter(store, 9)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
        disk.setUsedFraction(0);
        await store.space.measure();
      }
      await waitForBackgroundWork();
    };
    await collectOrphans();
    expect((await store.bodies.readBody(key, bodyId(1), 0, 5000))?.bytes).toEqual(bytes);
    await store.registers.accept(key, 'name 1', ballot(3), tombstone(ballot(3)));
    await collectOrphans();
    expect([...listFiles(disk, 'bodies'), ...listFiles(disk, 'staging')]).toEqual([]);
  });
});

describe('closing a store while the log is blocked on disk space', () => {
  test('completes and keeps the file of a body whose deletion was not durable', async () => {
    const { disk, clock, store } = await createStore();
    await putFile(store, 1, makeBody(1, 3000));
    await waitForBackgroundWork();
    disk.setUsedFraction(1);
    const outcomes = [
      store.registers.accept(key, 'name 1', ballot(2), tombstone(ballot(2))),
      ...Array.from({ length: 60 }, (_, i) => store.registers.promise(buildKeyAt(i), 'x'.repeat(500), ballot(9), null)),
    ].map((change) =>
      change.then(
        () => 'durable',
        () => 'rejected',
      ),
    );
    await waitForBackgroundWork();
    expect(store.space.view().isStalled).toBe(true);
    const closeResult = await Promise.race([store.close().then(() => 'closed'), sleep(500, 'still open')]);
    expect(closeResult).toBe('closed');
    expect(new Set(await Promise.all(outcomes))).toEqual(new Set(['rejected']));
    disk.setUsedFraction(null);
    const reopened = await openStoreOrThrow(disk.boot(), OPTIONS, { clock });
    expect(peek(reopened).getSummary(key)?.kind).toBe('object');
    expect((await reopened.bodies.readBody(key, bodyId(1), 0, 3000))?.bytes).toEqual(makeBody(1, 3000));
    await reopened.close();
  });
});

describe('corruption', () => {
  const bytes = makeBody(1, 5 * CHUNK_BYTES + 100);
  const checksumTableOffset = bytes.length;

  test.each([
    ['a chunk', 2 * CHUNK_BYTES + 5, 2 * CHUNK_BYTES],
    ['the last chunk', 5 * CHUNK_BYTES + 99, 5 * CHUNK_BYTES],
    ['the checksum table', checksumTableOffset + 3, 0],
  ])('in %s is never served, and rewriting the body repairs it', async (_region, position, offset) => {
    let store = await openStoreOrThrow(disk.boot(), OPTIONS);
    await putFile(store, 1, bytes);
    await store.close();
    disk.flipBit(getBodyPath(bodyId(1)), position, 1);
    const result = await openStoreAndRecordCorruptions(disk);
    store = result.store;
    expect(peek(store).hasBody(key, bodyId(1))).toBe(true);
    expect(await store.bodies.readBody(key, bodyId(1), offset, 10)).toBeNull();
    expect(result.corruptions).toEqual([`the file of body ${bodyId(1)} is corrupt`]);
    expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
    await stageFile(store, 1, bytes);
    expect((await store.bodies.readBody(key, bodyId(1), 0, bytes.length))?.bytes).toEqual(bytes);
  });

  test.each([
    ['the footer', 30],
    ['the magic number', 0],
    ['the version', 15],
    ['the size', 16],
    ['the chunk size', 27],
    ['the body ID', 33],
  ])('in %s is reported, and every chunk stays readable', async (_region, position) => {
    const { store, corruptions } = await openStoreAndRecordCorruptions(disk);
    await putFile(store, 1, bytes);
    disk.flipBit(getBodyPath(bodyId(1)), checksumTableOffset + 24 + position, 1);
    expect((await store.bodies.readBody(key, bodyId(1), 0, bytes.length))?.bytes).toEqual(bytes);
    expect([corruptions, peek(store).hasBody(key, bodyId(1))]).toEqual([
      [`the file of body ${bodyId(1)} is corrupt`],
      false,
    ]);
  });

  test('after the footer is found when the file is reopened for a check', async () => {
    const { store, corruptions } = await openStoreAndRecordCorruptions(disk);
    await putFile(store, 1, bytes);
    const file = disk.open(getBodyPath(bodyId(1)), 'update');
    disk.write(file, file.size, Buffer.alloc(3));
    expect((await store.bodies.readBody(key, bodyId(1), 0, bytes.length))?.bytes).toEqual(bytes);
    await store.registers.hold(key, () => store.bodyRepair.invalidateBodyHandle(key, bodyId(1)));
    expect((await store.bodies.readBody(key, bodyId(1), 0, bytes.length))?.bytes).toEqual(bytes);
    expect(corruptions).toEqual([`the file of body ${bodyId(1)} is corrupt`]);
  });

  test('in one chunk fails the read of the whole body that opens the file', async () => {
    const { store, corruptions } = await openStoreAndRecordCorruptions(disk);
    await putFile(store, 1, bytes);
    disk.flipBit(getBodyPath(bodyId(1)), 2 * CHUNK_BYTES, 1);
    expect([await store.bodies.readBody(key, bodyId(1), 0, bytes.length), corruptions.length]).toEqual([null, 1]);
  });

  test('in one chunk leaves the other chunks readable', async () => {
    const { disk, store } = await createStore();
    await putFile(store, 1, bytes);
    disk.flipBit(getBodyPath(bodyId(1)), 2 * CHUNK_BYTES + 5, 1);
    expect(await store.bodies.readBody(key, bodyId(1), 2 * CHUNK_BYTES - 1, 2)).toBeNull();
    expect(await store.bodies.readBody(key, bodyId(1), 0, 2 * CHUNK_BYTES)).not.toBeNull();
    expect(await store.bodies.readBody(key, bodyId(1), 3 * CHUNK_BYTES, 1e6)).not.toBeNull();
  });

  test('is not reported for a failed read', async () => {
    const { store, corruptions } = await openStoreAndRecordCorruptions(disk);
    await putFile(store, 1, bytes);
    for (const operation of ['open', 'read'] as const) {
      disk.failNext(operation, 'EMFILE');
      await expect(store.bodies.readBody(key, bodyId(1), 0, 10)).rejects.toMatchObject({
        code: 'DHT_ERR_DISK_FAILED',
        cause: { code: 'EMFILE' },
      });
      expect(await store.bodies.readBody(key, bodyId(1), 0, 10)).not.toBeNull();
    }
    expect(corruptions).toEqual([]);
  });
});

describe('chunks appended during a write', () => {
  /** Appends one chunk, then three more while the first disk write is in flight. `onFirstWrite` can fail that write. */
  async function appendDuringWrite(
    onFirstWrite: () => Promise<void>,
  ): Promise<{ writes: number[]; statuses: string[] }> {
    const disk = createTestDisk('batched').boot();
    const store = await openStoreOrThrow(disk, OPTIONS);
    const writes: number[] = [];
    const { promise: gate, resolve: resume } = Promise.withResolvers<void>();
    const open = disk.open.bind(disk);
    disk.open = async (path, mode) => {
      const file = await open(path, mode);
      const write = file.write.bind(file);
      file.write = async (position, chunks) => {
        if (writes.push(chunks.length) === 1) await gate.then(onFirstWrite);
        await write(position, chunks);
      };
      return file;
    };
    const writer = await openWriter(store, 1);
    const appended = [writer.append(makeBody(0, CHUNK_BYTES))];
    await waitForBackgroundWork();
    appended.push(...[1, 2, 3].map((n) => writer.append(makeBody(n, CHUNK_BYTES))));
    resume();
    return { writes, statuses: (await Promise.allSettled(appended)).map(({ status }) => status) };
  }

  test('are batched into the next write', async () => {
    const { writes, statuses } = await appendDuringWrite(() => Promise.resolve());
    expect([writes, statuses]).toEqual([[1, 3], Array(4).fill('fulfilled')]);
  });

  test('are rejected if the preceding write fails', async () => {
    const { statuses } = await appendDuringWrite(() =>
      Promise.reject(Object.assign(new Error('broken'), { code: 'EIO' })),
    );
    expect(statuses).toEqual(Array(4).fill('rejected'));
  });
});

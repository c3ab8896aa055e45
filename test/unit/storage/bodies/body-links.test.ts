/** Hard-linked bodies, discarded bodies, and how soon the space of a large body is freed. */
import { describe, expect, test } from '@jest/globals';
import { hash } from 'node:crypto';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { deriveLinkId, type BodyId } from '../../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { getBodyPath, getQuarantinePath } from '../../../../src/storage/bodies/body-format.ts';
import type { LocalStore, LocalStoreDeps, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import type { BodyCheck, WriteOrigin } from '../../../../src/storage/io/store.ts';
import { renewIdentity } from '../../../../src/storage/directory/identity-renewal.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  DIRECTORY,
  openStoreOrThrow,
  storeOptions,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestDisk, createTestRandom, tick } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const CHUNK_BYTES = 1024;
const OPTIONS = { bodies: { ...BODY_LIMITS, inlineBytesMax: 512, chunkBytes: CHUNK_BYTES } };
const DATA = Buffer.from(Array.from({ length: 3000 }, (_, i) => i + (i >> 8)));
const SHA256 = hash('sha256', DATA);
const [HEAD, ROW] = [buildKeyAt(1, 1), buildKeyAt(1, 2)];
const SOURCE = 'ab'.repeat(16) as BodyId;
const LINK = deriveLinkId(SOURCE, '1'.repeat(16));
const UNUSED_LINK = deriveLinkId(SOURCE, '2'.repeat(16));

const listFiles = (disk: SimDisk): string[] =>
  disk.files().flatMap(([path]) => (path.includes('/bodies/') ? [path.slice(-32)] : []));
const sumFileBytes = (store: LocalStore): number =>
  store.diskBytes() - store.totals().logBytes - store.maintenance.report().checkpointBytes;
const canRead = async (store: LocalStore, key: ObjectKey, id: BodyId): Promise<boolean> =>
  (await store.bodies.readBody(key, id, 0, DATA.length))?.bytes.equals(DATA) === true;
const isShared = (disk: SimDisk): boolean =>
  disk.getFileId(getBodyPath(DIRECTORY, SOURCE)) === disk.getFileId(getBodyPath(DIRECTORY, LINK));
const remove = (store: LocalStore, key: ObjectKey): Promise<void> =>
  store.registers.accept(key, key, ballot(9), tombstone(ballot(9)));

function accept(store: LocalStore, key: ObjectKey, id: BodyId, origin?: WriteOrigin): Promise<void> {
  const record = buildLiveRecord(ballot(1), id, DATA.length);
  const body = { ...record.body, digest: SHA256, where: 'file' } as const;
  return store.registers.accept(key, key, ballot(1), { ...record, body }, origin);
}

async function putFile(store: LocalStore, key: ObjectKey, id: BodyId, check: BodyCheck = 'SHA256'): Promise<void> {
  const writer = await store.bodies.openBody(key, id, check);
  if (writer === 'busy') throw new Error(writer);
  for (let at = 0; at < DATA.length; at += CHUNK_BYTES) await writer.append(DATA.subarray(at, at + CHUNK_BYTES));
  await writer.finish({ size: DATA.length, digest: SHA256 });
  await accept(store, key, id);
}

/** Opens a store in which HEAD references the body SOURCE. */
async function createStore(
  disk: SimDisk,
  deps: Partial<LocalStoreDeps> = {},
  options: Partial<LocalStoreOptions> = {},
): Promise<LocalStore> {
  const store = await openStoreOrThrow(disk.boot(), { ...OPTIONS, ...options }, deps);
  await putFile(store, HEAD, SOURCE);
  await tick();
  return store;
}

describe('linkBody', () => {
  test('stages a body without copying it, and the file counts once until its last link is gone', async () => {
    const disk = createTestDisk('1');
    let store = await createStore(disk);
    const usedBytes = disk.usedBytes();
    const link = (): Promise<string> => store.bodies.linkBody(ROW, HEAD, SOURCE, LINK);
    expect([...(await Promise.all([link(), link()])), await link()]).toEqual(['stored', 'stored', 'stored']);
    await store.bodies.linkBody(ROW, HEAD, SOURCE, UNUSED_LINK);
    await accept(store, ROW, LINK);
    expect(disk.usedBytes() - usedBytes).toBeLessThan(DATA.length);
    expect([sumFileBytes(store), store.totals().bodyBytes]).toEqual([DATA.length, 2 * DATA.length]);
    store = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect(sumFileBytes(store)).toBe(DATA.length);
    await remove(store, HEAD);
    await store.bodies.discardBody(ROW, UNUSED_LINK);
    await tick();
    expect([listFiles(disk), sumFileBytes(store), await canRead(store, ROW, LINK)]).toEqual([
      [LINK],
      DATA.length,
      true,
    ]);
    await remove(store, ROW);
    await tick();
    expect([listFiles(disk), sumFileBytes(store)]).toEqual([[], 0]);
  });

  test('reports a source that is unknown, replaced or has lost its file as missing', async () => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    expect(await store.bodies.linkBody(ROW, HEAD, UNUSED_LINK, LINK)).toBe('missing');
    disk.failNext('link', 'ENOENT');
    expect(await store.bodies.linkBody(ROW, HEAD, SOURCE, LINK)).toBe('missing');
    await remove(store, HEAD);
    expect(await store.bodies.linkBody(ROW, HEAD, SOURCE, LINK)).toBe('missing');
    expect(peek(store).hasBody(ROW, LINK)).toBe(false);
  });

  test.each(['EMLINK', 'EPERM'])('copies the data if the link fails with %s', async (code) => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    disk.failNext('link', code);
    expect(await store.bodies.linkBody(ROW, HEAD, SOURCE, LINK)).toBe('stored');
    expect([await canRead(store, ROW, LINK), sumFileBytes(store)]).toEqual([true, 2 * DATA.length]);
    expect(sumFileBytes(await openStoreOrThrow(disk.boot(), OPTIONS))).toBe(2 * DATA.length);
  });

  test('the footer check still rejects the file of an unrelated body', async () => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    await putFile(store, ROW, bodyId(1));
    disk.rename(getBodyPath(DIRECTORY, SOURCE), getBodyPath(DIRECTORY, bodyId(1)));
    expect(await canRead(store, ROW, bodyId(1))).toBe(false);
  });

  test('a rebuilt file replaces every link to the corrupt one', async () => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    const isIntact = async (key: ObjectKey): Promise<boolean> => (await store.registers.verify(key, tick)).isIntact;
    disk.flipBit(getBodyPath(DIRECTORY, SOURCE), 2000, 0);
    expect(await isIntact(HEAD)).toBe(false);
    expect(await store.bodies.linkBody(ROW, HEAD, SOURCE, LINK)).toBe('stored');
    await accept(store, ROW, LINK);
    expect([peek(store).hasBody(HEAD, SOURCE), peek(store).hasBody(ROW, LINK)]).toEqual([false, false]);
    await putFile(store, HEAD, SOURCE);
    expect([peek(store).hasBody(ROW, LINK), await isIntact(HEAD), await isIntact(ROW)]).toEqual([true, true, true]);
    expect([isShared(disk), sumFileBytes(store)]).toEqual([true, DATA.length]);
  });

  test('a rebuilt file replaces the links even if the old one has passed a scrub meanwhile', async () => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    await store.bodies.linkBody(ROW, HEAD, SOURCE, LINK);
    await accept(store, ROW, LINK);
    await putFile(store, HEAD, SOURCE);
    expect([isShared(disk), sumFileBytes(store)]).toEqual([true, DATA.length]);
  });
});

test('the scrub merges two files of the same data, also after a restart', async () => {
  const disk = createTestDisk('1');
  let store = await createStore(disk);
  await putFile(store, ROW, LINK);
  await store.close();
  store = await openStoreOrThrow(disk.boot(), OPTIONS);
  expect(isShared(disk)).toBe(false);
  for (const key of [HEAD, ROW]) await store.registers.verify(key, () => Promise.resolve());
  expect([isShared(disk), await canRead(store, ROW, LINK)]).toEqual([true, true]);
});

describe('a partial copy', () => {
  test('does not replace a link that was rebuilt while it was being written', async () => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    await store.bodies.linkBody(ROW, HEAD, SOURCE, LINK);
    await accept(store, ROW, LINK);
    disk.flipBit(getBodyPath(DIRECTORY, SOURCE), 2000, 0);
    expect([await canRead(store, HEAD, SOURCE), await canRead(store, ROW, LINK)]).toEqual([false, false]);
    const writer = await store.bodies.openBody(ROW, LINK, 'partial');
    if (writer === 'busy') throw new Error(writer);
    await putFile(store, HEAD, SOURCE);
    for (const length of [1024, 1024, 952]) await writer.append(Buffer.alloc(length), { checksum: 0 });
    await writer.finish({ size: DATA.length, digest: SHA256 });
    expect([peek(store).hasBody(HEAD, SOURCE), await canRead(store, HEAD, SOURCE)]).toEqual([true, true]);
  });
});

test('complete partial copies of several versions end up as one file', async () => {
  const disk = createTestDisk('1');
  const store = await openStoreOrThrow(disk.boot(), OPTIONS);
  const versions = [
    [HEAD, SOURCE],
    [ROW, LINK],
    [buildKeyAt(1, 3), UNUSED_LINK],
  ] as const;
  for (const [key, id] of versions) await putFile(store, key, id, 'partial');
  for (const [key] of versions) await store.registers.verify(key, tick);
  expect(new Set(versions.map(([, id]) => disk.getFileId(getBodyPath(DIRECTORY, id)))).size).toBe(1);
});

describe('a file that the log does not name', () => {
  test('is not removed to make space if it was there at startup', async () => {
    const disk = createTestDisk('1');
    await (await createStore(disk)).close();
    await renewIdentity({ disk: disk.boot(), random: createTestRandom('renewal') }, DIRECTORY, []);
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    disk.setUsedFraction(0.5);
    await expect(store.bodies.openBody(ROW, bodyId(1), 'SHA256')).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    expect(listFiles(disk)).toEqual([SOURCE]);
  });

  test.each([1024, 32_768])('serves its intact chunks of %i bytes, even without its footer', async (chunkBytes) => {
    for (const size of [chunkBytes + 1, 2 * chunkBytes - 1, 2 * chunkBytes, 2.5 * chunkBytes + 1]) {
      const disk = createTestDisk('1');
      const options = { bodies: { ...OPTIONS.bodies, chunkBytes } };
      let store = await openStoreOrThrow(disk.boot(), options);
      const data = Buffer.alloc(size, 'some data');
      const writer = await store.bodies.openBody(HEAD, SOURCE, 'size');
      if (writer === 'busy') throw new Error(writer);
      for (let at = 0; at < size; at += chunkBytes) await writer.append(data.subarray(at, at + chunkBytes));
      await writer.finish({ size, digest: hash('sha256', data) });
      await store.close();
      await renewIdentity({ disk: disk.boot(), random: createTestRandom('renewal') }, DIRECTORY, []);
      store = await openStoreOrThrow(disk.boot(), options);
      const path = getBodyPath(DIRECTORY, SOURCE);
      for (const position of [0, (disk.snapshot().get(path)?.length ?? 0) - 1]) {
        disk.flipBit(path, position, 0);
        const read = await store.bodies.readBody(HEAD, SOURCE, chunkBytes, size);
        expect([read?.size, read?.bytes.equals(data.subarray(chunkBytes))]).toEqual([size, true]);
        for (const length of [0, 1]) expect(await store.bodies.readBody(HEAD, SOURCE, 0, length)).toBeNull();
      }
    }
  });
});

describe('linkIdenticalBody', () => {
  const BODY = { bodyId: LINK, size: DATA.length, digest: SHA256 };

  test.each(['1', '2', '3', '4', '5', '6'])('durably links the file of another version (crash %s)', async (seed) => {
    const disk = createTestDisk(seed);
    await createStore(disk);
    let store = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect(await store.bodyRepair.linkIdenticalBody(ROW, BODY)).toBe(true);
    expect(sumFileBytes(store)).toBe(DATA.length);
    store = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect([await canRead(store, ROW, LINK), isShared(disk)]).toEqual([true, true]);
  });

  test('links neither other data nor a file with undetected corruption', async () => {
    const disk = createTestDisk('1');
    await createStore(disk);
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect(await store.bodyRepair.linkIdenticalBody(ROW, { ...BODY, digest: hash('sha256', 'other') })).toBe(false);
    disk.flipBit(getBodyPath(DIRECTORY, SOURCE), 2000, 0);
    expect(await store.bodyRepair.linkIdenticalBody(ROW, BODY)).toBe(false);
    expect(disk.files().filter(([path]) => path.includes(LINK))).toEqual([]);
  });

  test('links an intact file whose mark survived a restart', async () => {
    const disk = createTestDisk('1');
    let store = await createStore(disk);
    disk.flipBit(getBodyPath(DIRECTORY, SOURCE), 2000, 0);
    expect(await canRead(store, HEAD, SOURCE)).toBe(false);
    await store.close();
    disk.flipBit(getBodyPath(DIRECTORY, SOURCE), 2000, 0);
    store = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect([await store.bodyRepair.linkIdenticalBody(ROW, BODY), isShared(disk)]).toEqual([true, true]);
  });

  test('keeps its own intact file if both files have stale marks', async () => {
    const disk = createTestDisk('1');
    let store = await createStore(disk);
    await putFile(store, ROW, LINK);
    const paths = [SOURCE, LINK].map((id) => getBodyPath(DIRECTORY, id));
    for (const path of paths) disk.flipBit(path, 2000, 0);
    expect([await canRead(store, HEAD, SOURCE), await canRead(store, ROW, LINK)]).toEqual([false, false]);
    await store.close();
    for (const path of paths) disk.flipBit(path, 2000, 0);
    store = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect([await store.bodyRepair.linkIdenticalBody(ROW, BODY), isShared(disk)]).toEqual([true, false]);
    expect(peek(store).hasBody(ROW, LINK)).toBe(true);
  });

  test('reports a body that is being written, so that the caller does not download a second file', async () => {
    const store = await createStore(createTestDisk('1'));
    await store.bodies.openBody(ROW, LINK, 'partial');
    expect(await store.bodyRepair.linkIdenticalBody(ROW, BODY)).toBe('busy');
  });

  test('does not read a link with other data in place of a corrupt file', async () => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    const writer = await store.bodies.openBody(ROW, LINK, 'size');
    if (writer === 'busy') throw new Error(writer);
    const other = Buffer.alloc(DATA.length);
    for (let at = 0; at < other.length; at += CHUNK_BYTES) await writer.append(other.subarray(at, at + CHUNK_BYTES));
    await writer.finish({ size: other.length, digest: hash('sha256', other) });
    disk.flipBit(getBodyPath(DIRECTORY, SOURCE), 2000, 0);
    expect(await store.bodies.readBody(HEAD, SOURCE, 2000, 1)).toBeNull();
  });

  test('replaces a corrupt file', async () => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    await putFile(store, ROW, LINK);
    disk.flipBit(getBodyPath(DIRECTORY, LINK), 2000, 0);
    expect(await store.bodies.readBody(ROW, LINK, 2000, 1)).toMatchObject({ isMisplaced: true });
    expect(peek(store).hasBody(ROW, LINK)).toBe(false);
    expect(await store.bodyRepair.linkIdenticalBody(ROW, BODY)).toBe(true);
    expect([await canRead(store, ROW, LINK), peek(store).hasBody(ROW, LINK), isShared(disk)]).toEqual([
      true,
      true,
      true,
    ]);
  });
});

describe('a corrupt file', () => {
  test('stays corrupt and partly readable after a restart, until good bytes return', async () => {
    const disk = createTestDisk('1');
    let store = await createStore(disk);
    disk.flipBit(getBodyPath(DIRECTORY, SOURCE), 2000, 0);
    expect(await canRead(store, HEAD, SOURCE)).toBe(false);
    await store.close();
    const reported: (ObjectKey | null)[] = [];
    store = await openStoreOrThrow(disk.boot(), OPTIONS, { onCorruption: (_detail, key) => reported.push(key) });
    expect([reported, peek(store).hasBody(HEAD, SOURCE)]).toEqual([[HEAD], false]);
    expect((await store.bodies.readBody(HEAD, SOURCE, 2048, 1000))?.bytes).toEqual(DATA.subarray(2048));
    disk.flipBit(getBodyPath(DIRECTORY, SOURCE), 2000, 0);
    expect([(await store.registers.verify(HEAD, tick)).isIntact, peek(store).hasBody(HEAD, SOURCE)]).toEqual([
      true,
      true,
    ]);
  });

  test('is reported when the retry of a read also fails with EIO', async () => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    disk.addBadSector(getBodyPath(DIRECTORY, SOURCE), 10);
    for (const isStored of [true, false]) {
      await expect(store.bodies.readBody(HEAD, SOURCE, 0, 100)).rejects.toThrow();
      expect(peek(store).hasBody(HEAD, SOURCE)).toBe(isStored);
    }
    expect((await store.bodies.readBody(HEAD, SOURCE, 1024, 2000))?.bytes).toEqual(DATA.subarray(1024));
  });

  test.each(['EIO', 'Unknown system error -117'])('that fails to open with %s allows a new version', async (code) => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    for (let i = 0; i < 20; i++) disk.failNext('open', code, 0, SOURCE);
    disk.failNext('link', code);
    expect(await store.bodies.linkBody(ROW, HEAD, SOURCE, LINK)).toBe('missing');
    expect(peek(store).hasBody(HEAD, SOURCE)).toBe(false);
    expect(await store.bodyRepair.readDamagedChunk(HEAD, SOURCE, 0, 100)).toEqual({
      bytes: Buffer.alloc(0),
      checksum: null,
      recoveredChecksums: [],
    });
  });

  test.each(['/bodies/ab', '/bodies/ab/ab'])('is not assumed if %s cannot be listed at startup', async (path) => {
    const disk = createTestDisk('1');
    await (await createStore(disk)).close();
    for (let i = 0; i < 2; i++) disk.failNext('list', 'EIO', 0, path);
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect([peek(store).hasBody(HEAD, SOURCE), await canRead(store, HEAD, SOURCE)]).toEqual([true, true]);
  });

  test('serves its intact chunks after release 0.3.0 has quarantined it', async () => {
    const disk = createTestDisk('1');
    await (await createStore(disk)).close();
    disk.flipBit(getBodyPath(DIRECTORY, SOURCE), 10, 0);
    disk.makeDirectory(`${DIRECTORY}/quarantine`);
    disk.rename(getBodyPath(DIRECTORY, SOURCE), getQuarantinePath(DIRECTORY, SOURCE));
    disk.kill();
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect([peek(store).hasBody(HEAD, SOURCE), await store.bodies.readBody(HEAD, SOURCE, 0, 100)]).toEqual([
      false,
      null,
    ]);
    expect((await store.bodies.readBody(HEAD, SOURCE, 1024, 2000))?.bytes).toEqual(DATA.subarray(1024));
  });

  test('is removed with its record', async () => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    disk.flipBit(getBodyPath(DIRECTORY, SOURCE), 2000, 0);
    expect(await canRead(store, HEAD, SOURCE)).toBe(false);
    await remove(store, HEAD);
    await store.close();
    expect(disk.files().filter(([path]) => path.includes(SOURCE))).toEqual([]);
  });

  test.each(['in place', 'quarantined'])('serves nothing %s if only its SHA-256 is wrong', async (place) => {
    const disk = createTestDisk('1');
    let store = await openStoreOrThrow(disk.boot(), OPTIONS);
    const writer = await store.bodies.openBody(HEAD, SOURCE, 'size');
    if (writer === 'busy') throw new Error(writer);
    for (const length of [1024, 1024, 952]) await writer.append(Buffer.alloc(length));
    await writer.finish({ size: DATA.length, digest: SHA256 });
    await accept(store, HEAD, SOURCE);
    expect((await store.registers.verify(HEAD, tick)).isIntact).toBe(false);
    await store.close();
    if (place === 'quarantined') {
      disk.makeDirectory(`${DIRECTORY}/quarantine`);
      disk.rename(getBodyPath(DIRECTORY, SOURCE), getQuarantinePath(DIRECTORY, SOURCE));
      disk.kill();
    }
    store = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect(await store.bodies.readBody(HEAD, SOURCE, 0, 10)).toBeNull();
  });
});

describe('discardBody', () => {
  test('drops a staged body but never a referenced one', async () => {
    const disk = createTestDisk('1');
    let store = await createStore(disk);
    await store.bodies.stage(ROW, bodyId(1), Buffer.from('inline'));
    await store.bodies.discardBody(ROW, bodyId(1));
    // The record is accepted before its body arrives, so the body is both staged and referenced.
    await store.registers.accept(ROW, ROW, ballot(1), buildLiveRecord(ballot(1), bodyId(2), 6));
    await store.bodies.stage(ROW, bodyId(2), Buffer.from('inline'));
    await store.bodies.discardBody(ROW, bodyId(2));
    for (const key of [HEAD, ROW]) await store.bodies.discardBody(key, SOURCE);
    store = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect([peek(store).hasBody(ROW, bodyId(1)), peek(store).hasBody(ROW, bodyId(2))]).toEqual([false, true]);
    expect(await canRead(store, HEAD, SOURCE)).toBe(true);
  });

  test('drops a link that is still being created', async () => {
    const disk = createTestDisk('1');
    const store = await createStore(disk);
    await Promise.all([store.bodies.linkBody(ROW, HEAD, SOURCE, LINK), store.bodies.discardBody(ROW, LINK)]);
    await tick();
    expect([peek(store).hasBody(ROW, LINK), listFiles(disk)]).toEqual([false, [SOURCE]]);
  });
});

test('a crash at any step of link, discard, delete and checkpoint loses no body and keeps no deleted one', async () => {
  const steps: readonly ((store: LocalStore) => Promise<unknown>)[] = [
    (store) => store.bodies.linkBody(ROW, HEAD, SOURCE, UNUSED_LINK),
    (store) => store.bodies.discardBody(ROW, UNUSED_LINK),
    (store) => store.bodies.linkBody(ROW, HEAD, SOURCE, LINK),
    (store) => accept(store, ROW, LINK),
    (store) => remove(store, HEAD),
    (store) => Promise.resolve(store.maintenance.requestCheckpoint()),
  ];
  for (let run = 0, hasCrashed = true; hasCrashed; run++) {
    let operationsLeft = Infinity;
    // Each crash point runs with several seeds, which decide the fate of unsynced changes.
    const disk = createTestDisk(`crash ${run}`, () => {
      if (operationsLeft-- === 0) disk.crash();
    });
    const crashing = await createStore(disk);
    operationsLeft = Math.floor(run / 6);
    let doneSteps = 0;
    void (async () => {
      for (const step of steps) await step(crashing).then(() => doneSteps++);
    })();
    await tick();
    hasCrashed = operationsLeft < 0;
    operationsLeft = Infinity;
    const corruptions: string[] = [];
    const store = await openStoreOrThrow(disk.boot(), OPTIONS, { onCorruption: (detail) => corruptions.push(detail) });
    await tick();
    const isSourceLive = peek(store).getSummary(HEAD)?.kind === 'object';
    expect([await canRead(store, HEAD, SOURCE), listFiles(disk).includes(SOURCE)]).toEqual([
      isSourceLive,
      isSourceLive,
    ]);
    if (doneSteps >= 2) expect(listFiles(disk)).not.toContain(UNUSED_LINK);
    if (doneSteps < 3) expect(await store.bodies.linkBody(ROW, HEAD, SOURCE, LINK)).toBe('stored');
    if (doneSteps >= 5) expect(isSourceLive).toBe(false);
    expect([await canRead(store, ROW, LINK), sumFileBytes(store), corruptions]).toEqual([true, DATA.length, []]);
    if (!hasCrashed) expect([doneSteps, store.maintenance.report().sinceCheckpointBytes]).toEqual([steps.length, 0]);
  }
});

test('200 downloads of deleted bodies finish, and their files close once idle', async () => {
  const [disk, clock] = [createTestDisk('1'), createTestClock()];
  const store = await openStoreOrThrow(disk.boot(), OPTIONS, { clock });
  const bodies = Array.from({ length: 200 }, (_, n) => [buildKeyAt(n), bodyId(n)] as const);
  for (const [key, id] of bodies) await putFile(store, key, id);
  for (const [key, id] of bodies) await store.bodies.readBody(key, id, 0, CHUNK_BYTES);
  for (const [key] of bodies) await remove(store, key);
  await tick();
  expect(listFiles(disk)).toEqual([]);
  const countReadable = async (): Promise<number> =>
    (await Promise.all(bodies.map(([key, id]) => canRead(store, key, id)))).filter(Boolean).length;
  for (let i = 0; i < 2; i++) {
    clock.advance(BODY_LIMITS.lingerMs - 1);
    expect(await countReadable()).toBe(bodies.length);
  }
  clock.advance(BODY_LIMITS.lingerMs);
  expect(await countReadable()).toBe(0);
});

describe('writes that free space', () => {
  test('are accepted on a full volume', async () => {
    const disk = createTestDisk('1');
    await createStore(disk);
    disk.write(disk.open('/data/other', 'create'), 0, Buffer.alloc(2 ** 24));
    disk.setUsedFraction(0.98);
    disk.kill();
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    const bytes = Buffer.from('inline');
    const writes: readonly ((origin?: WriteOrigin) => Promise<unknown>)[] = [
      (origin) => store.bodies.stage(buildKeyAt(2), bodyId(2), bytes, origin),
      (origin) => store.registers.promise(buildKeyAt(3), 'n', ballot(1), { bodyId: bodyId(3), bytes }, origin),
      (origin) => store.bodies.linkBody(ROW, HEAD, SOURCE, LINK, origin),
    ];
    for (const write of writes) {
      await expect(write()).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
      await write('frees-space');
    }
    expect(store.admission.checkCapacity('frees-space')).toBe(null);
    await accept(store, ROW, LINK, 'frees-space');
    expect(await canRead(store, ROW, LINK)).toBe(true);
  });

  test('release the ballast if a link is out of space', async () => {
    const disk = createTestDisk('1');
    const clock = createTestClock();
    const store = await createStore(disk, { clock }, { space: { ...storeOptions.space, ballastBytes: 1 } });
    clock.advance(storeOptions.space.ballastPauseMs);
    disk.failNext('link', 'ENOSPC');
    await expect(store.bodies.linkBody(ROW, HEAD, SOURCE, LINK)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    expect(store.space.view().ballastBytes).toBe(1);
    disk.failNext('link', 'ENOSPC');
    expect(await store.bodies.linkBody(ROW, HEAD, SOURCE, LINK, 'frees-space')).toBe('stored');
    expect(store.space.view().ballastBytes).toBe(0);
  });
});

/** Damages a small store in every place, and checks what `dht salvage` makes of it. */
import { beforeAll, describe, expect, test } from '@jest/globals';
import type { ClusterId } from '../../../../../src/common/domain/ids.ts';
import { assertDefined } from '../../../../../src/common/domain/errors/assert.ts';
import { AUTH_REQUIRED_NAME, SYSTEM_PREFIX } from '../../../../../src/common/domain/registers/partition.ts';
import { getSlice } from '../../../../../src/common/encoding/system-record-encoding.ts';
import type { LocalStore } from '../../../../../src/storage/local-store.ts';
import { BATCH_HEADER_BYTES, SEGMENT_HEADER_BYTES } from '../../../../../src/storage/log/log-format.ts';
import { SystemCopyFile } from '../../../../../src/storage/directory/system-copy-file.ts';
import { getTwinPath } from '../../../../simulation/harness/index-damage.ts';
import type { SimDisk } from '../../../../simulation/harness/sim-disk.ts';
import { silentLog } from '../../../../support/silent-log.ts';
import {
  ballot,
  bodyId,
  DIRECTORY,
  node,
  openStore,
  openStoreOrThrow,
  storeOptions,
  tokenRange,
  tombstone,
} from '../../store-fixture.ts';
import { createTestDisk, tick } from '../../test-disk.ts';
import { IS_LONG_RUN } from '../../../../support/long-run.ts';
import { createFiles, LARGE, mount, put, readValues, salvage, toKey, type Files } from './salvage-fixture.ts';

const LOG = `${DIRECTORY}/log/000001.seg`;
const IDENTITY = `${DIRECTORY}/node.json`;
const POSITION = `${DIRECTORY}/durable-position`;
/** The short form samples the damaged positions and the interrupted steps. */
const STRIDE = IS_LONG_RUN ? 1 : 3;
const EXPECTED = { kept: 'first', replaced: 'new value', deleted: null, last: 'last value' };

const readAll = (disk: SimDisk, names = Object.keys(EXPECTED)) => readValues(disk, names);

async function writeHistory(store: LocalStore): Promise<void> {
  await put(store, 1, 'kept', 'first');
  await put(store, 2, 'replaced', 'old value');
  await put(store, 3, 'deleted', 'gone');
  await put(store, 4, 'replaced', 'new value');
  await store.registers.accept(toKey('deleted'), 'deleted', ballot(5), tombstone(ballot(5)));
  await put(store, 6, 'last', 'last value');
}

/** Overwrites the text, which no checksum can undo. */
function overwrite(text: string): (copies: Map<string, Buffer>) => void {
  return (copies) => {
    for (const bytes of copies.values())
      if (bytes.includes(text)) bytes.write('#'.repeat(text.length), bytes.indexOf(text));
  };
}

/** Zeroes the batch that contains the text. */
function eraseBatch(text: string): (copies: Map<string, Buffer>) => void {
  return (copies) => {
    const bytes = copies.get(LOG) as Buffer;
    const start = bytes.lastIndexOf('d417ba7c', bytes.indexOf(text), 'hex');
    bytes.fill(0, start, start + BATCH_HEADER_BYTES + bytes.readUInt32BE(start + 40));
  };
}

describe('a flipped bit', () => {
  test.each([LOG, IDENTITY])('anywhere in %s is corrected, and the damaged file is kept', async (path) => {
    const files = await createFiles(writeHistory);
    const original = files.get(path) as Buffer;
    const length = original.findLastIndex((byte) => byte !== 0) + 1;
    // The stride is coprime to 8, so it reaches every bit position.
    for (let bit = 0; bit < 8 * length; bit += 37) {
      const damaged = Buffer.from(original);
      damaged.writeUInt8(damaged.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
      const disk = mount(files, (copies) => copies.set(path, damaged));
      const { outcome, keptDirectory } = await salvage(disk);
      const after = disk.snapshot();
      // The identity file's last newline carries no information.
      if (path === IDENTITY && outcome === 'intact') continue;
      const kept = after.get(`${keptDirectory}/${path.split('/').at(-1)}.damaged`);
      expect([bit, outcome, after.get(path)?.equals(original), kept?.equals(damaged)]).toEqual([
        bit,
        'corrected',
        true,
        true,
      ]);
    }
  });

  test('in the length of an object never turns its bytes into records', async () => {
    const other = await createFiles((store) =>
      store.registers.accept(toKey('kept'), 'kept', ballot(9), tombstone(ballot(9))),
    );
    const log = other.get(LOG) as Buffer;
    const start = log.lastIndexOf('d417ba7c', log.length, 'hex') + BATCH_HEADER_BYTES;
    const forged = log.subarray(start, start + 10 + log.readUInt32BE(start + 6));
    // Without bit 9 of the length, the object would end where the forged record starts.
    const payload = Buffer.concat([Buffer.alloc(20, 'x'), forged, Buffer.alloc(512 - forged.length, 'y')]);
    const files = await createFiles(async (store) => {
      await writeHistory(store);
      await put(store, 7, 'forger', payload);
      await put(store, 8, 'later', 'later');
    });
    for (const isChecksumDamaged of [false, true]) {
      const disk = mount(files, (copies) => {
        const bytes = [...copies.values()].find((file) => file.includes(payload)) as Buffer;
        const at = bytes.indexOf(payload);
        bytes.writeUInt32BE(20, at - 4);
        if (isChecksumDamaged) bytes.fill(1, at - 8, at - 4);
      });
      await salvage(disk);
      expect(await readAll(disk)).toEqual(EXPECTED);
    }
  });
});

describe('damage that cannot be corrected', () => {
  test('never yields an unreported wrong value, wherever it is', async () => {
    const files = await createFiles(async (store) => {
      await writeHistory(store);
      await store.close();
    });
    const length = (files.get(LOG) as Buffer).findLastIndex((byte) => byte !== 0) + 1;
    for (let at = 0; at < length; at += 17 * STRIDE) {
      const disk = mount(files, (copies) =>
        copies.get(LOG)?.fill(at % 2 === 0 ? 0 : 0xa5, at, Math.min(length, at + 9)),
      );
      const { list, findings, needsPeers } = await salvage(disk);
      const hasGap = findings.some((finding) => finding.status === 'skipped' && finding.isGap);
      const wrong = Object.entries(await readAll(disk)).filter(
        ([name, value]) =>
          value !== EXPECTED[name as keyof typeof EXPECTED] &&
          value !== 'lost' &&
          !(value === null ? hasGap : list('may-be-outdated').includes(name)),
      );
      expect([at, wrong, needsPeers && !hasGap]).toEqual([at, [], false]);
    }
  });

  test.each([
    ['record 4', { replaced: 'lost' }],
    ['record 6', { last: 'lost' }],
    ['record 2', {}],
  ])('in %s affects only that key, and never exposes its older value', async (text, changes) => {
    const disk = mount(await createFiles(writeHistory), overwrite(text));
    expect((await openStore(disk.boot())).kind).toBe('corrupt');
    const before = disk.snapshot();
    expect((await salvage(disk, true)).list('lost')).toEqual(Object.keys(changes));
    expect(disk.snapshot()).toEqual(before);
    const { list } = await salvage(disk);
    expect([list('lost'), list('may-be-outdated')]).toEqual([Object.keys(changes), []]);
    expect(await readAll(disk)).toEqual({ ...EXPECTED, ...changes });
    expect(disk.snapshot().get(LOG)).toEqual(before.get(LOG));
    expect((await salvage(disk)).outcome).toBe('intact');
  });

  test('in a whole batch names the keys before it, and counts as a recovery', async () => {
    const disk = mount(await createFiles(writeHistory), eraseBatch('record 4'));
    expect((await salvage(disk)).list('may-be-outdated')).toEqual(['kept', 'replaced']);
    expect((await openStoreOrThrow(disk.boot())).node.layout()?.recoveries).toHaveLength(1);
  });

  test('in a whole batch names the keys whose previous version may have been archived there', async () => {
    const { list } = await salvage(mount(await createFiles(writeHistory), eraseBatch('record 3')));
    expect([list('may-be-outdated'), list('may-lack-versions')]).toEqual([['kept'], ['replaced']]);
  });

  test('in the only layout of a single node keeps its objects', async () => {
    const files = await createFiles(async (store) => put(store, 1, 'kept', 'first'));
    const disk = mount(files, (copies) => copies.get(LOG)?.fill(0, 0, SEGMENT_HEADER_BYTES + 100));
    expect(await salvage(disk)).toMatchObject({ needsPeers: false });
    expect(await readAll(disk, ['kept'])).toEqual({ kept: 'first' });
    expect((await openStoreOrThrow(disk.boot())).node.layout()?.members).toHaveLength(1);
  });

  test('in the only layout with an S3 profile selects the default one', async () => {
    const files = await createFiles(async (store) => {
      await store.node.adoptLayout(
        { ...assertDefined(store.node.layout(), 'a layout'), epoch: 2, minVersion: 13, s3Profile: 'aws' },
        [],
      );
      await put(store, 1, 'kept', 'first');
    });
    const disk = mount(files, (copies) =>
      [...copies.keys()].map((path) => path.endsWith('.seg') && copies.delete(path)),
    );
    await salvage(disk);
    expect((await openStoreOrThrow(disk.boot())).node.layout()?.s3Profile).toBe('minio');
  });

  test.each([false, true])('to the whole log sets the body files aside (peers: %s)', async (hasPeer) => {
    const files = await createFiles((store) => put(store, 1, 'large', LARGE).then(() => store.close()), hasPeer);
    const disk = mount(files, (copies) =>
      [...copies.keys()].map((path) => path.endsWith('.seg') && copies.delete(path)),
    );
    const { needsPeers, findings } = await salvage(disk);
    expect(needsPeers).toBe(hasPeer);
    expect(findings).toContainEqual({ status: 'set-aside', bodyId: bodyId(1) });
    expect((await openStoreOrThrow(disk.boot())).node.layout()?.members.length).toBe(hasPeer ? undefined : 1);
  });

  test('keeps a node without an identity file from starting empty after its first log was deleted', async () => {
    const salvaged = mount(await createFiles(writeHistory), overwrite('record 2'));
    await salvage(salvaged);
    const disk = mount(salvaged.snapshot(), (copies) => [copies.delete(LOG), copies.delete(IDENTITY)]);
    expect((await openStore(disk.boot())).kind).toBe('corrupt');
    await salvage(disk);
    expect(await readAll(disk)).toEqual(EXPECTED);
  });

  test('on a full disk fails clearly, gives the space back, and can be repeated', async () => {
    const files = await createFiles(writeHistory);
    const disk = mount(files, overwrite('record 2'));
    disk.setCapacity(disk.usedBytes() + 300);
    await expect(salvage(disk)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    expect([...disk.snapshot().keys()].filter((path) => path.includes('/log-'))).toEqual([]);
    disk.setCapacity(2 ** 30);
    await salvage(disk);
    expect(await readAll(disk)).toEqual(EXPECTED);
  });

  test.each(['empty', 'missing'])('such as an identity file that is %s loses no object', async (damage) => {
    const disk = mount(await createFiles(writeHistory), (copies) =>
      damage === 'empty' ? copies.set(IDENTITY, Buffer.alloc(0)) : copies.delete(IDENTITY),
    );
    expect(await salvage(disk)).toMatchObject({
      outcome: 'rewritten',
      findings: [],
      keptDirectory: `${DIRECTORY}/log`,
    });
    expect(await readAll(disk)).toEqual(EXPECTED);
  });

  test('keeps a node with peers from voting', async () => {
    const disk = mount(await createFiles(writeHistory, true), overwrite('record 4'));
    expect(await salvage(disk)).toMatchObject({ needsPeers: true });
    expect((await openStoreOrThrow(disk.boot())).node.rolledBackAfter).toBe('');
  });

  test('does not resume inside a stored copy of the log', async () => {
    const copy = (await createFiles(writeHistory)).get(LOG)?.subarray(0, 1800) as Buffer;
    const files = await createFiles(async (store) => {
      await put(store, 9, 'kept', 'newer');
      await put(store, 10, 'backup', copy);
      await put(store, 11, 'later', 'later');
    });
    const disk = mount(files, (copies) => {
      const bytes = copies.get(LOG) as Buffer;
      const start = bytes.lastIndexOf('d417ba7c', bytes.indexOf('backup'), 'hex');
      bytes.fill(0, start, start + 100);
    });
    await salvage(disk);
    expect(await readAll(disk, ['kept', 'replaced', 'later'])).toEqual({
      kept: 'newer',
      replaced: null,
      later: 'later',
    });
  });

  test.each(['000001.seg', '000002.seg'])('such as the loss of %s after a shutdown is detected', async (name) => {
    const files = await createFiles(async (store) => {
      await put(store, 1, '000001.seg', 'x'.repeat(2500));
      await put(store, 2, '000002.seg', 'x'.repeat(2500));
      await store.close();
    });
    const disk = mount(files, (copies) => copies.delete(`${DIRECTORY}/log/${name}`));
    expect((await openStore(disk.boot())).kind).toBe('corrupt');
    expect((await salvage(disk)).findings).toContainEqual(expect.objectContaining({ status: 'skipped', isGap: true }));
    const values = await readAll(disk, ['000001.seg', '000002.seg']);
    expect(values).toEqual({ '000001.seg': 'x'.repeat(2500), '000002.seg': 'x'.repeat(2500), [name]: null });
  });

  test('sets unexplained body files aside, even if the salvage is interrupted at any step', async () => {
    const files = await createFiles(async (store) => {
      await put(store, 7, 'unexplained', LARGE);
      await put(store, 8, 'large', LARGE);
    });
    for (let steps = 1, isInterrupted = true; isInterrupted; steps += STRIDE) {
      let remaining = steps;
      const crash = Promise.withResolvers<boolean>();
      const disk: SimDisk = mount(files, overwrite('record 7'), () => {
        if (--remaining !== 0) return;
        disk.crash();
        crash.resolve(true);
      });
      isInterrupted = await Promise.race([crash.promise, salvage(disk).then(() => false)]);
      remaining = -1;
      disk.crash();
      await salvage(disk);
      expect(await readAll(disk, ['unexplained', 'large'])).toEqual({ unexplained: 'lost', large: String(LARGE) });
      expect([...disk.snapshot().keys()]).toContain(`${DIRECTORY}/salvaged/files/${bodyId(7)}`);
    }
  });
});

describe('an I/O error', () => {
  test('in the identity file loses no object', async () => {
    const disk = mount(await createFiles(writeHistory), () => undefined);
    disk.addBadSector(IDENTITY, 10);
    await salvage(disk);
    expect(await readAll(disk)).toEqual(EXPECTED);
  });

  test.each(['000001.seg', '000002.seg'])('on opening %s is a gap, and the other segment is kept', async (name) => {
    const names = Array.from({ length: 12 }, (_, i) => `key ${i}`);
    const files = await createFiles(async (store) => {
      for (const [i, key] of names.entries()) await put(store, i + 1, key, key);
    });
    const disk = mount(files, (copies) => copies.delete(POSITION));
    for (let i = 0; i < 20; i++) disk.failNext('open', 'EIO', 0, `/log/${name}`);
    expect((await salvage(disk)).findings).toContainEqual(expect.objectContaining({ status: 'skipped', isGap: true }));
    const intact = names.filter((key) => files.get(`${DIRECTORY}/log/${name}`)?.includes(key) === false);
    expect(intact).not.toEqual([]);
    expect(Object.values(await readAll(disk, intact))).toEqual(intact);
  });

  test('in many adjacent sectors loses nothing after them', async () => {
    const files = await createFiles(
      async (store) => {
        await put(store, 1, 'damaged', 'x'.repeat(100_000));
        await put(store, 2, 'padding', 'y'.repeat(10_000));
        await put(store, 3, 'later', 'later');
      },
      false,
      { segmentBytes: 2 ** 20 },
    );
    const disk = mount(files, () => undefined);
    for (let at = 0; at < 100_000; at += 4096) disk.addBadSector(LOG, at);
    await salvage(disk);
    expect(await readAll(disk, ['later'])).toEqual({ later: 'later' });
  });
});

describe('the end of the log of a single node that was killed', () => {
  const writeLarge = async (store: LocalStore): Promise<void> => {
    await writeHistory(store);
    await put(store, 7, 'replaced', LARGE);
    // The position is stored in the background.
    await tick();
  };

  test.each([
    ['zeroed', eraseBatch('record 7')],
    ['truncated', (copies: Map<string, Buffer>) => copies.set(LOG, copies.get(LOG)?.subarray(0, 900) as Buffer)],
  ])('is known to be lost if it is %s', async (_, damage) => {
    const disk = mount(await createFiles(writeLarge), damage);
    expect((await openStore(disk.boot())).kind).toBe('corrupt');
    const { list, findings } = await salvage(disk);
    expect(list('may-be-outdated')).toContain('kept');
    expect(findings).toContainEqual({ status: 'set-aside', bodyId: bodyId(7) });
    expect(await readAll(disk, ['kept'])).toEqual({ kept: 'first' });
  });

  test('is not thought lost after a power failure at any step', async () => {
    const files = await createFiles(writeHistory);
    for (let crashAt = 1, isFinished = false; !isFinished; crashAt++) {
      let operationsLeft = crashAt;
      const disk: SimDisk = mount(
        files,
        () => undefined,
        () => {
          if (--operationsLeft === 0) disk.crash();
        },
      );
      const workload = openStoreOrThrow(disk.boot(), { segmentBytes: 4096 }).then(async (store) => {
        for (const hlc of [7, 8, 9]) await put(store, hlc, `key ${hlc}`, hlc === 8 ? LARGE : 'x'.repeat(2000));
        return true;
      });
      while (operationsLeft > 0 && !isFinished) isFinished = await Promise.race([workload, tick().then(() => false)]);
      operationsLeft = Infinity;
      expect(await readAll(disk)).toEqual(EXPECTED);
    }
  });

  test('is not thought lost if the stored position is corrupt, or belongs to another log', async () => {
    const files = await createFiles(writeLarge);
    const position = files.get(POSITION) as Buffer;
    const variants = [...position.keys()].flatMap((at) => [
      position.subarray(0, at),
      Buffer.from(position.map((byte, index) => (index === at ? byte ^ 0x10 : byte))),
    ]);
    for (const bytes of variants)
      expect((await openStore(mount(files, (copies) => copies.set(POSITION, bytes)).boot())).kind).toBe('opened');
    const salvaged = mount(files, overwrite('record 2'));
    await salvage(salvaged);
    expect((await openStore(salvaged.boot())).kind).toBe('opened');
  });

  test('is set aside with its body files if a power failure explains the damage', async () => {
    const disk = mount(await createFiles(writeLarge), (copies) => {
      const bytes = copies.get(LOG) as Buffer;
      copies.set(LOG, bytes.subarray(0, bytes.indexOf('record 7') + 8));
      copies.delete(POSITION);
    });
    expect(await readAll(disk)).toEqual(EXPECTED);
    const kept = [...disk.snapshot()].filter(([path]) => path.includes('/salvaged/')).map(([, bytes]) => bytes);
    expect([LARGE, 'record 7'].map((text) => kept.some((bytes) => bytes.includes(text)))).toEqual([true, true]);
  });
});

describe('the index of a compacted log', () => {
  const BLOCK_BYTES = 512;
  const expected: Record<string, string | null> = {};
  const isIndexFile = (path: string): boolean => path.includes('/index');
  const deleteManifests = (copies: Map<string, Buffer>): void => {
    for (const path of files.keys()) if (path.includes('manifest')) copies.delete(path);
  };
  const eraseBlock = (copies: Map<string, Buffer>, path: string, at: number): void => {
    for (const copy of [path, getTwinPath(path)]) copies.get(copy)?.fill(0, at, at + BLOCK_BYTES);
  };
  const readExpected = (disk: SimDisk) => readAll(disk, Object.keys(expected));
  const isRunFile = (path: string): boolean => runFiles.includes(path) || runFiles.includes(getTwinPath(path));
  let files: Files;
  let runFiles: string[];

  async function writeCompacted(store: LocalStore): Promise<void> {
    // Keeps the first segment from being compacted.
    await put(store, 1, 'dense', 'x'.repeat(2500));
    let hlc = 1;
    for (let i = 0; i < 24; i++) {
      const [name, value] = [`key ${i}`, i % 8 === 1 ? LARGE : `value ${i} `.repeat(i < 4 ? 100 : 1)];
      await put(store, ++hlc, name, value);
      expected[name] = String(value);
      if (i >= 4) await put(store, ++hlc, 'garbage', 'x'.repeat(1500));
    }
    // Only this body is moved, because its record is in a later, dense segment. The name table misses such a move.
    expected.moved = 'moved without its record';
    await put(store, ++hlc, 'moved', expected.moved, async () => {
      for (let i = 0; i < 4; i++) await put(store, ++hlc, 'garbage', 'x'.repeat(1500));
      await put(store, ++hlc, 'dense before', 'x'.repeat(2500));
    });
    await put(store, ++hlc, 'dense after', 'x'.repeat(2500));
    for (const name of ['key 0', 'key 7']) {
      await store.registers.accept(toKey(name), name, ballot(++hlc), tombstone(ballot(hlc)));
      await store.registers.purgeTombstones([{ key: toKey(name), ballot: ballot(hlc) }]);
      expected[name] = null;
    }
    for (let i = 0; i < 40; i++) await put(store, ++hlc, 'garbage', 'x'.repeat(1500)).then(tick);
    expect(store.maintenance.report().removedSegments).toBeGreaterThan(10);
    await store.close();
  }

  beforeAll(async () => {
    const maintenance = { ...storeOptions.maintenance, checkpointBytes: 16_384 };
    const tables = { blockBytes: BLOCK_BYTES, fileBytes: 2 ** 20, mergeWidth: 4 };
    files = await createFiles(writeCompacted, false, { maintenance, tables });
    runFiles = [];
    for (const path of [...files.keys()].filter((name) => /\d\.a$/.test(name)))
      if ((await openStore(mount(files, (copies) => eraseBlock(copies, path, 0)).boot())).kind === 'opened')
        runFiles.push(path);
  });

  test('loses nothing with any one block lost in both copies', async () => {
    let rewrites = 0;
    for (const path of runFiles)
      for (let at = 0; at < (files.get(path)?.length ?? 0); at += BLOCK_BYTES) {
        const disk = mount(files, (copies) => eraseBlock(copies, path, at));
        const { outcome, findings } = await salvage(disk);
        if (outcome === 'rewritten') rewrites++;
        expect([path, at, findings, await readExpected(disk)]).toEqual([path, at, [], expected]);
      }
    expect(rewrites).toBeGreaterThan(8);
  });

  test('is used without an identity file', async () => {
    const disk = mount(files, (copies) => copies.delete(IDENTITY));
    expect([(await salvage(disk)).findings, await readExpected(disk)]).toEqual([[], expected]);
  });

  test.each([
    ['both manifests', (path: string) => path.includes('manifest')],
    ['both checkpoints', (path: string) => /\d\.[ab]$/.test(path) && !isRunFile(path)],
    ['both tables', isRunFile],
  ])('keeps every object without %s, and names the deleted ones that return', async (_, isLost) => {
    const disk = mount(files, (copies) => [...files.keys()].filter(isLost).map((path) => copies.delete(path)));
    const outdated = (await salvage(disk)).list('may-be-outdated');
    const values = await readExpected(disk);
    for (const name of outdated) if (expected[name] === null) values[name] = null;
    expect(values).toEqual(expected);
  });

  test('survives a rebuild that fails', async () => {
    expect(files.has(LOG)).toBe(true);
    const disk = mount(files, deleteManifests);
    const listIndex = () => [...disk.snapshot().keys()].filter(isIndexFile);
    const before = listIndex();
    expect((await openStore(disk.boot(), { indexBytesMax: 8 })).kind).toBe('corrupt');
    expect(listIndex()).toEqual(before);
  });

  test('has a gap only while both copies are unreadable, and background scans pass it', async () => {
    const disk = mount(files, (copies) => runFiles.map((path) => eraseBlock(copies, path, 0)));
    const handle = disk.boot();
    const opened = await openStore(handle);
    if (opened.kind !== 'opened') throw new Error(opened.kind);
    const { store } = opened;
    const ring = tokenRange(0, 0);
    await expect(store.scanner.scan(ring, null, 100)).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DAMAGED' });
    expect((await store.scanner.scanTombstones(ring, null, 100)).next).toBeNull();
    expect((await store.scanner.scan(ring, null, 100, 'skip')).isLast).toBe(true);
    await store.recheckIndexGaps();
    expect(store.hasIndexGap).toBe(true);
    for (const path of runFiles) await (await handle.open(path, 'update')).writeDurably(0, [files.get(path) as Buffer]);
    await store.recheckIndexGaps();
    expect(store.hasIndexGap).toBe(false);
  });
});

test('a large log without an index is indexed in scratch space, which is then removed', async () => {
  const write = async (store: LocalStore): Promise<void> => {
    await Promise.all(Array.from({ length: 2500 }, (_, i) => put(store, i + 1, `${i}`.padEnd(1000, 'x'), 'value')));
  };
  const disk = mount(await createFiles(write, false, { segmentBytes: 2 ** 24 }), () => undefined);
  const volume = createTestDisk('scratch');
  const scratch = { disk: volume.boot(), parent: '/tmp', directory: '/tmp/index' };
  await scratch.disk.makeDirectory(scratch.parent);
  const deps = { allocateScratch: () => scratch };
  expect((await salvage(disk, true, deps)).outcome).toBe('intact');
  expect(await scratch.disk.list(scratch.parent)).toEqual([]);
  volume.setCapacity(100_000);
  await expect(salvage(disk, true, deps)).rejects.toThrow('TMPDIR');
});

test('the rewritten log keeps a damage mark that is in the index', async () => {
  const write = async (store: LocalStore): Promise<void> => {
    await put(store, 7, 'large', LARGE);
    await store.registers.hold(toKey('large'), () => store.bodyRepair.markWrongShard(toKey('large'), bodyId(7)));
    await writeHistory(store);
  };
  const files = await createFiles(write, false, { bodies: { ...storeOptions.bodies, damageMarksMax: 0 } });
  const disk = mount(files, eraseBatch('record 4'));
  await salvage(disk);
  expect(await readAll(disk, ['large', 'kept'])).toEqual({ large: 'lost', kept: 'first' });
});

describe('system records', () => {
  const NAME = `${SYSTEM_PREFIX}key/revoked`;

  test('a lost deletion is restored from the copy', async () => {
    const files = await createFiles(async (store) => {
      await put(store, 1, NAME, 'an access key');
      await put(store, 2, NAME, 'its revocation');
      await put(store, 3, 'later', 'later');
    });
    const disk = mount(files, eraseBatch('record 2'));
    const record = { key: toKey(NAME), name: NAME, accepted: ballot(2), record: tombstone(ballot(2)) };
    await new SystemCopyFile({ disk: disk.boot(), log: silentLog }, DIRECTORY).replace({
      clusterId: node(1) as string as ClusterId,
      watermark: ballot(0, 0),
      changedSlices: new Set([getSlice(record.key)]),
      buildSlice: () => Promise.resolve([{ ...record, body: Buffer.alloc(0) }]),
    });
    expect((await salvage(disk)).list('restored')).toEqual([NAME]);
    expect(await readAll(disk, [NAME, AUTH_REQUIRED_NAME])).toEqual({ [NAME]: null, [AUTH_REQUIRED_NAME]: null });
  });

  test('without a copy, a gap enables authentication', async () => {
    const disk = mount(await createFiles(writeHistory), eraseBatch('record 4'));
    await salvage(disk);
    expect(await readAll(disk, [AUTH_REQUIRED_NAME])).toEqual({ [AUTH_REQUIRED_NAME]: '{}' });
  });
});

import { describe, expect, test } from '@jest/globals';
import type { Disk, DiskFile } from '../../../src/common/ports/disk.ts';
import { SimDisk } from '../harness/sim-disk.ts';
import { createTestClock, createTestRandom, createTestDisk } from '../../unit/storage/test-disk.ts';

async function createFile(disk: Disk, path: string, text: string): Promise<DiskFile> {
  const file = await disk.open(path, 'create');
  await file.write(0, [Buffer.from(text)]);
  return file;
}

/** Crashes the disk after `prepare` under many seeds, and returns the distinct contents found at the path. */
async function collectCrashOutcomes(
  prepare: (disk: Disk) => Promise<void>,
  path: string,
): Promise<ReadonlySet<string | undefined>> {
  const contents = new Set<string | undefined>();
  for (let seed = 0; seed < 60; seed++) {
    const machine = createTestDisk(`crash ${seed}`);
    const disk = machine.boot();
    await disk.makeDirectory('/d');
    await prepare(disk);
    machine.crash();
    contents.add(machine.snapshot().get(path)?.toString('latin1'));
  }
  return contents;
}

describe('SimDisk crash', () => {
  test('keeps a file whose content and directory were synced', async () => {
    expect(
      await collectCrashOutcomes(async (disk) => {
        const file = await createFile(disk, '/d/a', 'kept');
        await file.sync();
        await disk.syncDirectory('/d');
      }, '/d/a'),
    ).toEqual(new Set(['kept']));
  });

  test('may lose a synced file whose directory was not synced', async () => {
    expect(
      await collectCrashOutcomes(async (disk) => {
        await (await createFile(disk, '/d/a', 'kept')).sync();
      }, '/d/a'),
    ).toEqual(new Set([undefined, 'kept']));
  });

  test('keeps, loses, tears or reorders unsynced writes', async () => {
    const a = 'a'.repeat(512);
    const contents = await collectCrashOutcomes(async (disk) => {
      const file = await disk.open('/d/a', 'create');
      await disk.syncDirectory('/d');
      await file.write(0, [Buffer.from(a)]);
      await file.write(512, [Buffer.from('b'.repeat(1024))]);
    }, '/d/a');
    expect(contents).toContain('');
    expect(contents).toContain(a);
    expect(contents).toContain(a + 'b'.repeat(1024));
    expect(contents).toContain(a + 'b'.repeat(512));
    expect(contents).toContain('\0'.repeat(512) + 'b'.repeat(1024));
  });

  test('keeps or rolls back an unsynced overwrite or rename', async () => {
    expect(
      await collectCrashOutcomes(async (disk) => {
        const file = await createFile(disk, '/d/a', 'old');
        await file.sync();
        await disk.syncDirectory('/d');
        await file.write(0, [Buffer.from('new')]);
      }, '/d/a'),
    ).toEqual(new Set(['old', 'new']));
    expect(
      await collectCrashOutcomes(async (disk) => {
        for (const name of ['a', 'b']) await (await createFile(disk, `/d/${name}`, name)).sync();
        await disk.syncDirectory('/d');
        await disk.rename('/d/a', '/d/b');
      }, '/d/b'),
    ).toEqual(new Set(['a', 'b']));
  });

  test('a sync covers only the writes made before it started', async () => {
    const contents = new Set<string | undefined>();
    for (let seed = 0; seed < 20; seed++) {
      const clock = createTestClock();
      const machine = new SimDisk(
        { clock, random: createTestRandom(`s${seed}`) },
        { capacityBytes: 2 ** 20, syncLatency: { minMs: 5, maxMs: 5 }, otherLatency: { minMs: 0, maxMs: 0 } },
      );
      const disk = machine.boot();
      await disk.makeDirectory('/d');
      const file = await createFile(disk, '/d/a', 'one');
      const synced = Promise.all([disk.syncDirectory('/d'), file.sync()]);
      await file.write(3, [Buffer.from('two')]);
      clock.advance(5);
      await synced;
      machine.crash();
      contents.add(machine.snapshot().get('/d/a')?.toString());
    }
    expect(contents).toEqual(new Set(['one', 'onetwo']));
  });

  test('releases the directory lock and never completes calls made by the crashed process', async () => {
    const clock = createTestClock();
    const latency = { minMs: 1, maxMs: 1 };
    const machine = new SimDisk(
      { clock, random: createTestRandom('1') },
      { capacityBytes: 2 ** 20, syncLatency: latency, otherLatency: latency },
    );
    const crashedDisk = machine.boot();
    const advanceAndAwait = async <T>(work: Promise<T>): Promise<T> => {
      clock.advance(1);
      return work;
    };
    await advanceAndAwait(crashedDisk.makeDirectory('/d'));
    await advanceAndAwait(crashedDisk.lock('/d'));
    const completedCalls: string[] = [];
    void crashedDisk.list('/d').then(() => completedCalls.push('in flight'));
    machine.crash();
    void crashedDisk.list('/d').then(() => completedCalls.push('later'));
    clock.advance(10);
    const disk = machine.boot();
    await advanceAndAwait(disk.lock('/d'));
    expect(completedCalls).toEqual([]);
  });

  test('is deterministic for a given seed', async () => {
    const run = async (): Promise<string[]> => {
      const machine = createTestDisk('same');
      const disk = machine.boot();
      await disk.makeDirectory('/d');
      for (let i = 0; i < 20; i++) await createFile(disk, `/d/${i}`, 'x'.repeat(3000));
      machine.crash();
      return [...machine.snapshot()].map(([path, bytes]) => `${path} ${bytes.toString('latin1')}`);
    };
    expect(await run()).toEqual(await run());
  });
});

describe('SimDisk faults', () => {
  test('an injected error fires once, after the configured number of successful operations', async () => {
    const machine = createTestDisk('1');
    const disk = machine.boot();
    await disk.makeDirectory('/d');
    const file = await createFile(disk, '/d/a', 'x');
    machine.failNext('sync', 'EIO', 1);
    await file.sync();
    await expect(file.sync()).rejects.toMatchObject({ code: 'EIO' });
    await file.sync();
  });

  test('a full disk rejects appends but allows overwrites', async () => {
    const machine = createTestDisk('1');
    const disk = machine.boot();
    await disk.makeDirectory('/d');
    const file = await createFile(disk, '/d/a', 'x'.repeat(100));
    machine.setCapacity(150);
    expect(await disk.getSpace('/d')).toMatchObject({ totalBytes: 150, freeBytes: 50 });
    await expect(file.write(100, [Buffer.alloc(51)])).rejects.toMatchObject({ code: 'ENOSPC' });
    await file.write(0, [Buffer.alloc(100)]);
  });

  test('a flipped bit is visible to reads', async () => {
    const machine = createTestDisk('1');
    const disk = machine.boot();
    await disk.makeDirectory('/d');
    const file = await createFile(disk, '/d/a', 'abc');
    machine.flipBit('/d/a', 1, 0);
    expect((await file.read(0, 3)).toString()).toBe('acc');
  });
});

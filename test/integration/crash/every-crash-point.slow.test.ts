/**
 * Crashes the local store at every disk operation of short workloads. The workloads cover every kind of write, segment
 * rollover, checkpoints and compaction. The store crashes again during recovery. It must then match its state from just
 * before or just after the interrupted change. CI tries a sample of the operations.
 *
 * Other tests inject disk errors instead of crashes, and verify that the harness detects a skipped fsync. The first
 * argument of CrashRun is an arbitrary random seed.
 */
import { describe, expect, test } from '@jest/globals';
import type { Disk } from '../../../src/common/ports/disk.ts';
import type { SimDiskOperation } from '../../simulation/harness/sim-disk.ts';
import { CrashRun } from './crash-run.ts';
import { scaled } from '../../support/long-run.ts';

/** Wraps a disk so that it skips an fsync required for durability. */
function skipFsync(skippedFsync: 'checkpoint fsync' | 'directory fsync'): (disk: Disk) => Disk {
  return (disk) => ({
    makeDirectory: (path) => disk.makeDirectory(path),
    list: (path) => disk.list(path),
    open: async (path, mode) => {
      const file = await disk.open(path, mode);
      if (skippedFsync !== 'checkpoint fsync' || !path.includes('/index')) return file;
      return {
        read: (position, length) => file.read(position, length),
        write: (position, chunks) => file.write(position, chunks),
        writeDurably: (position, chunks) => file.write(position, chunks),
        sync: () => Promise.resolve(),
        truncate: (length) => file.truncate(length),
        size: () => file.size(),
        close: () => file.close(),
      };
    },
    readFile: (path) => disk.readFile(path),
    rename: (from, to) => disk.rename(from, to),
    link: (from, to) => disk.link(from, to),
    getFileId: (path) => disk.getFileId(path),
    remove: (path) => disk.remove(path),
    removeDirectory: (path) => disk.removeDirectory(path),
    syncDirectory: (path) =>
      skippedFsync === 'directory fsync' && path.endsWith('/log') ? Promise.resolve() : disk.syncDirectory(path),
    getSpace: (path) => disk.getSpace(path),
    lock: (directory) => disk.lock(directory),
  });
}

describe('crash recovery', () => {
  test.each(scaled([1], [1, 2, 3]))(
    'changes stay atomic and durable after a crash at any operation and a crash during recovery (workload %i)',
    async (workload) => {
      const baseline = await new CrashRun(`every ${workload}`).run();
      expect(baseline.failure).toBeNull();
      expect(baseline.checkpoints).toBeGreaterThan(2);
      expect(baseline.compactedSegments).toBeGreaterThan(0);
      expect(baseline.removedSegments).toBeGreaterThan(0);
      expect(baseline.operations).toBeGreaterThan(150);
      for (let crashAt = 1; crashAt <= baseline.operations; crashAt += scaled(17, 1)) {
        const outcome = await new CrashRun(`every ${workload}`, { crashAt }).run();
        expect({ crashAt, failure: outcome.failure }).toEqual({ crashAt, failure: null });
      }
    },
    600_000,
  );

  test.each(['corrupt', 'missing'] as const)(
    'survives a crash at any operation when one copy of the index is %s',
    async (indexCopy) => {
      const { operations } = await new CrashRun('twins').run();
      const stride = scaled(47, 1);
      let fallbackCount = 0;
      for (let crashAt = 1; crashAt <= operations; crashAt += stride) {
        const { failure, usedTwins } = await new CrashRun('twins', { crashAt, indexCopy }).run();
        expect({ crashAt, failure }).toEqual({ crashAt, failure: null });
        if (usedTwins) fallbackCount++;
      }
      expect(fallbackCount).toBeGreaterThan(operations / stride / 2);
    },
    600_000,
  );

  test('survives crashes at random points of long workloads', async () => {
    for (let seed = 0; seed < scaled(5, 60); seed++) {
      const outcome = await new CrashRun(`long ${seed}`, { steps: 150, crashAt: 100 + ((seed * 7919) % 1500) }).run();
      expect({ seed, failure: outcome.failure }).toEqual({ seed, failure: null });
    }
  }, 600_000);
});

describe('disk errors', () => {
  const OPERATIONS: readonly SimDiskOperation[] = ['write', 'sync', 'open', 'rename', 'remove', 'sync-directory'];

  test.each(['EIO', 'ENOSPC'])(
    '%s at any operation loses no acknowledged change',
    async (code) => {
      for (const operation of OPERATIONS) {
        const { counts } = await new CrashRun(`errors ${operation}`).run();
        const count = counts.get(operation) ?? 0;
        expect(count).toBeGreaterThan(0);
        for (let skip = 0; skip < count; skip += Math.ceil(count / scaled(5, 40))) {
          const { failure } = await new CrashRun(`errors ${operation}`, { fault: { operation, code, skip } }).run();
          expect({ operation, skip, failure }).toEqual({ operation, skip, failure: null });
        }
      }
    },
    600_000,
  );
});

describe('the crash harness', () => {
  test.each(['checkpoint fsync', 'directory fsync'] as const)(
    'detects a skipped %s',
    async (skippedFsync) => {
      const options = { wrapDisk: skipFsync(skippedFsync) };
      const { operations } = await new CrashRun('forgetful', options).run();
      let violations = 0;
      for (let crashAt = 20; crashAt <= operations && violations === 0; crashAt++) {
        if ((await new CrashRun('forgetful', { ...options, crashAt }).run()).failure !== null) violations++;
      }
      expect(violations).toBeGreaterThan(0);
    },
    600_000,
  );
});

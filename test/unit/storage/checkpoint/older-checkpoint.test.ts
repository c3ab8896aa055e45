/**
 * Tests recovery from the older checkpoint when the newest checkpoint is corrupt or missing. Recovery must tolerate
 * object bodies that were corrupted, removed, expired, moved or replaced between the two checkpoints.
 */
import { hash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { Random } from '../../../../src/common/ports/random.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import { dumpStore } from '../store-dump.ts';
import {
  createSmallLogOptions,
  ballot,
  bodyId,
  DIRECTORY,
  buildKeyAt,
  buildLiveRecord,
  openStoreOrThrow,
  tombstone,
} from '../store-fixture.ts';
import { createTestRandom, createTestDisk, waitTicks } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const BODY_BYTES = 300;
const OPTIONS: Partial<LocalStoreOptions> = createSmallLogOptions(10_000);

const NO_MAINTENANCE: Partial<LocalStoreOptions> = {
  maintenance: { checkpointBytes: Infinity, minLiveFraction: -1, bytesPerSecond: Infinity, settleMs: 2 ** 30 },
};

const makeKey = (n: number): ObjectKey => buildKeyAt((n * 0x1234_5678_9ab) % 2 ** 48, n);
const makeBody = (n: number): Buffer => Buffer.from(`body ${n} `.repeat(BODY_BYTES)).subarray(0, BODY_BYTES);
const listFiles = (disk: SimDisk, suffix: string): string[] =>
  [...disk.snapshot().keys()].filter((path) => path.endsWith(suffix)).sort();

const FAULTS = {
  corrupt: (disk: SimDisk, newest: string) => {
    disk.flipBit(newest, 100, 3);
    return Promise.resolve();
  },
  missing: async (disk: SimDisk, newest: string) => {
    const mountedDisk = disk.boot();
    await mountedDisk.remove(newest);
    await mountedDisk.syncDirectory(`${DIRECTORY}/log`);
  },
};

/** Copies the disk and corrupts or deletes its newest checkpoint. Returns null if there is no checkpoint. */
async function copyWithFault(disk: SimDisk, fault: keyof typeof FAULTS): Promise<SimDisk | null> {
  const copy = createTestDisk('copy');
  copy.restore(disk.takeSnapshot());
  const newest = listFiles(copy, '.ckpt').at(-1);
  if (newest === undefined) return null;
  await FAULTS[fault](copy, newest);
  return copy;
}

async function put(store: LocalStore, key: ObjectKey, n: number): Promise<void> {
  void store.promise(key, `name of ${key}`, ballot(n), { bodyId: bodyId(n), bytes: makeBody(n) });
  const record = buildLiveRecord(ballot(n), bodyId(n), BODY_BYTES);
  const digest = hash('sha256', makeBody(n), 'hex');
  await store.accept(key, `name of ${key}`, ballot(n), { ...record, body: { ...record.body, digest } });
}

/** Like `put`, but stores the body in its own file. */
async function putLarge(store: LocalStore, key: ObjectKey, n: number): Promise<void> {
  const writer = await store.openBody(key, bodyId(n), 'SHA256');
  if (typeof writer === 'string') throw new Error(writer);
  const digest = hash('sha256', makeBody(n), 'hex');
  await writer.append(makeBody(n));
  await writer.finish({ size: BODY_BYTES, digest });
  const record = buildLiveRecord(ballot(n), bodyId(n), BODY_BYTES);
  const body = { ...record.body, digest, where: 'file' } as const;
  await store.accept(key, `name of ${key}`, ballot(n), { ...record, body });
}

/** Flips a bit in every on-disk copy of the body, then reads it so that the store detects the corruption. */
async function corruptBody(disk: SimDisk, store: LocalStore, key: ObjectKey): Promise<void> {
  const summary = peek(store).getSummary(key);
  if (summary?.kind !== 'object' || summary.bodyId === null || !peek(store).hasBody(key, summary.bodyId)) return;
  for (const [path, content] of disk.snapshot()) {
    const offset = content.indexOf(makeBody(parseInt(summary.bodyId, 16)));
    if (offset >= 0) disk.flipBit(path, offset + 17, 1);
  }
  expect(await store.readBody(key, summary.bodyId, 0, BODY_BYTES)).toBeNull();
}

async function applyRandomChange(disk: SimDisk, store: LocalStore, random: Random, n: number): Promise<void> {
  const key = makeKey(random.intBelow(60));
  switch (random.intBelow(12)) {
    case 0:
      return store.accept(key, `name of ${key}`, ballot(n), tombstone(ballot(n)));
    case 1:
      return store.dropRegisters([{ key, accepted: peek(store).getSummary(key)?.accepted ?? ballot(n) }]);
    case 2:
      return store.promise(key, `name of ${key}`, ballot(n), null);
    case 3:
      return corruptBody(disk, store, key);
    case 4:
      return putLarge(store, key, n);
    default:
      return put(store, key, n);
  }
}

/** Appends `count` segments of records that leave no live data. */
async function appendDeadSegments(store: LocalStore, from: number, count: number): Promise<void> {
  const end = store.durablePosition() + count * 4096;
  const name = 'x'.repeat(500);
  for (let n = from; store.durablePosition() < end; n++) await store.promise(makeKey(99), name, ballot(n), null);
}

async function checkpoint(store: LocalStore): Promise<void> {
  const { checkpoints } = store.maintenanceStats();
  store.requestCheckpoint();
  while (store.maintenanceStats().checkpoints === checkpoints) await waitTicks(1);
  await waitTicks(20);
}

describe.each(['corrupt', 'missing'] as const)('with the newest checkpoint %s, recovery', (fault) => {
  test('reproduces the state after bodies were corrupted, replaced or cleaned up', async () => {
    let recoveries = 0;
    for (let seed = 0; seed < 4; seed++) {
      const disk = createTestDisk(`harm ${seed}`);
      const random = createTestRandom(`harm ${seed}`);
      const store = await openStoreOrThrow(disk.boot(), OPTIONS);
      for (let n = 1; n <= 400; n++) {
        await applyRandomChange(disk, store, random, n);
        await waitTicks(1);
        if (n % 40 !== 0) continue;
        const copy = await copyWithFault(disk, fault);
        if (copy === null) continue;
        recoveries++;
        const reopened = await openStoreOrThrow(copy.boot(), OPTIONS);
        expect({ seed, n, dump: await dumpStore(reopened) }).toEqual({ seed, n, dump: await dumpStore(store) });
        await reopened.close();
      }
      expect(store.maintenanceStats().removedSegments).toBeGreaterThan(10);
      expect(store.maintenanceStats().compactedSegments).toBeGreaterThan(0);
      await store.close();
    }
    expect(recoveries).toBeGreaterThan(30);
  });

  const KEY = makeKey(1);
  test.each<readonly [string, (store: LocalStore, disk: SimDisk) => Promise<void>]>([
    [
      'was found corrupt and replaced',
      async (store, disk) => {
        await corruptBody(disk, store, KEY);
        await put(store, KEY, 5000);
      },
    ],
    ['was replaced', (store) => put(store, KEY, 5000)],
    ['was deleted', (store) => store.accept(KEY, `name of ${KEY}`, ballot(5000), tombstone(ballot(5000)))],
    ['was cleaned up', (store) => store.dropRegisters([{ key: KEY, accepted: ballot(2) }])],
  ])('tolerates a segment that was removed because its last body %s', async (_, discardBody) => {
    const disk = createTestDisk('alone');
    // Disable compaction, which would move the body.
    const options = { ...OPTIONS, ...NO_MAINTENANCE };
    const store = await openStoreOrThrow(disk.boot(), options);
    await store.stage(KEY, bodyId(1), makeBody(1));
    await appendDeadSegments(store, 10, 2);
    const record = buildLiveRecord(ballot(2), bodyId(1), BODY_BYTES);
    await store.accept(KEY, `name of ${KEY}`, ballot(2), record);
    await appendDeadSegments(store, 100, 2);
    await checkpoint(store);
    await discardBody(store, disk);
    await appendDeadSegments(store, 200, 2);
    await checkpoint(store);
    expect(listFiles(disk, '.seg')).not.toContain(`${DIRECTORY}/log/000001.seg`);
    const copy = await copyWithFault(disk, fault);
    if (copy === null) throw new Error('there is no checkpoint');
    const corruptions: string[] = [];
    const reopened = await openStoreOrThrow(copy.boot(), options, {
      onCorruption: (detail) => corruptions.push(detail),
    });
    expect(await dumpStore(reopened)).toEqual(await dumpStore(store));
    expect(peek(reopened).hasBody(KEY, bodyId(1))).toBe(false);
    expect(corruptions).toEqual([]);
    await Promise.all([reopened.close(), store.close()]);
  });

  test.each<readonly [string, Partial<LocalStoreOptions>, (store: LocalStore, disk: SimDisk) => Promise<void>]>([
    [
      'explicit request',
      NO_MAINTENANCE,
      async (store) => {
        for (let i = 0; i < 3; i++) await checkpoint(store);
      },
    ],
    [
      'corrupt checkpoint',
      NO_MAINTENANCE,
      async (store, disk) => {
        await checkpoint(store);
        await checkpoint(store);
        disk.flipBit(listFiles(disk, '.ckpt')[0] ?? '', 100, 3);
        expect(await store.verifyCheckpoints(() => waitTicks(1))).toBe(false);
        await waitTicks(50);
        expect(await store.verifyCheckpoints(() => waitTicks(1))).toBe(true);
      },
    ],
    // The segments have no live data, so compaction writes nothing either.
    ['log size', OPTIONS, () => waitTicks(50)],
  ])(
    'reproduces the state if nothing was written between two checkpoints (trigger: %s)',
    async (_, options, runMaintenance) => {
      const disk = createTestDisk('idle');
      const store = await openStoreOrThrow(disk.boot(), { ...OPTIONS, ...NO_MAINTENANCE });
      await put(store, KEY, 1);
      await appendDeadSegments(store, 10, 5);
      await store.close();
      const idleStore = await openStoreOrThrow(disk.boot(), { ...OPTIONS, ...options });
      await put(idleStore, KEY, 1000);
      await runMaintenance(idleStore, disk);
      const { checkpoints, removedSegments } = idleStore.maintenanceStats();
      expect(removedSegments).toBeGreaterThan(3);
      await waitTicks(50);
      expect(idleStore.maintenanceStats().checkpoints).toBe(checkpoints);
      const copy = await copyWithFault(disk, fault);
      if (copy === null) throw new Error('there is no checkpoint');
      const reopened = await openStoreOrThrow(copy.boot(), options);
      expect(await dumpStore(reopened)).toEqual(await dumpStore(idleStore));
      await Promise.all([reopened.close(), idleStore.close()]);
    },
  );
});

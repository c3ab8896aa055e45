/**
 * A start from the older checkpoint: what it names and what was replaced, moved or given up since must not matter.
 * The newest checkpoint is corrupt or missing; bodies were corrupt, released, expired or replaced between the two.
 */
import { hash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import type { ObjectKey } from '../../../src/common/domain/ring-position.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import type { SimDisk } from '../../simulation/harness/sim-disk.ts';
import type { ObjectStore, ObjectStoreOptions } from '../../../src/storage/object-store.ts';
import { dumpOf } from './store-dump.ts';
import { ballot, bodyId, DIRECTORY, keyAt, liveRecord, opened, tombstone } from './store-fixture.ts';
import { testRandom, testSimDisk } from './test-disk.ts';

const SIZE = 300;
const OPTIONS: Partial<ObjectStoreOptions> = {
  segmentBytes: 4096,
  recordCacheBytes: 0,
  bodyCacheBytes: 0,
  upkeep: { checkpointBytes: 10_000, liveShareMin: 0.5, bytesPerSecond: Infinity },
};

const NEVER = { upkeep: { checkpointBytes: Infinity, liveShareMin: -1, bytesPerSecond: Infinity } };

const keyOf = (n: number): ObjectKey => keyAt((n * 0x1234_5678_9ab) % 2 ** 48, n);
const bodyOf = (n: number): Buffer => Buffer.from(`body ${n} `.repeat(SIZE)).subarray(0, SIZE);
const turns = async (count: number): Promise<void> => {
  for (let i = 0; i < count; i++)
    await new Promise((resolve) => {
      setImmediate(resolve);
    });
};
const namesOf = (disk: SimDisk, ending: string): string[] =>
  [...disk.snapshot().keys()].filter((path) => path.endsWith(ending)).sort();

const HARMS = {
  corrupt: (disk: SimDisk, newest: string) => {
    disk.flipBit(newest, 100, 3);
    return Promise.resolve();
  },
  missing: async (disk: SimDisk, newest: string) => {
    const port = disk.boot();
    await port.remove(newest);
    await port.syncDirectory(`${DIRECTORY}/log`);
  },
};

/** The disk as it is now, with its newest checkpoint corrupt or missing; null: there is none. */
async function harmed(disk: SimDisk, harm: keyof typeof HARMS): Promise<SimDisk | null> {
  const copy = testSimDisk('copy');
  copy.restore(disk.takeSnapshot());
  const newest = namesOf(copy, '.ckpt').at(-1);
  if (newest === undefined) return null;
  await HARMS[harm](copy, newest);
  return copy;
}

async function put(store: ObjectStore, key: ObjectKey, n: number): Promise<void> {
  void store.promise(key, `name of ${key}`, ballot(n), { bodyId: bodyId(n), bytes: bodyOf(n) });
  const record = liveRecord(ballot(n), bodyId(n), SIZE);
  const sha256 = hash('sha256', bodyOf(n), 'hex');
  await store.accept(key, `name of ${key}`, ballot(n), { ...record, body: { ...record.body, sha256 } });
}

/** The same with a body in a file of its own. */
async function putLarge(store: ObjectStore, key: ObjectKey, n: number): Promise<void> {
  const writer = await store.openBody(key, bodyId(n), 'sha256');
  if (typeof writer === 'string') throw new Error(writer);
  const sha256 = hash('sha256', bodyOf(n), 'hex');
  await writer.append(bodyOf(n));
  await writer.finish({ size: SIZE, sha256 });
  const record = liveRecord(ballot(n), bodyId(n), SIZE);
  const body = { ...record.body, sha256, where: 'file' } as const;
  await store.accept(key, `name of ${key}`, ballot(n), { ...record, body });
}

/** One bit of the body changes wherever the disk has it, and the store finds out. */
async function spoil(disk: SimDisk, store: ObjectStore, key: ObjectKey): Promise<void> {
  const head = store.head(key);
  if (head?.kind !== 'object' || head.bodyId === null || !store.holdsBody(key, head.bodyId)) return;
  for (const [path, content] of disk.snapshot()) {
    const at = content.indexOf(bodyOf(parseInt(head.bodyId, 16)));
    if (at >= 0) disk.flipBit(path, at + 17, 1);
  }
  expect(await store.readBody(key, head.bodyId, 0, SIZE)).toBeNull();
}

async function change(disk: SimDisk, store: ObjectStore, random: Random, n: number): Promise<void> {
  const key = keyOf(random.below(60));
  switch (random.below(12)) {
    case 0:
      return store.accept(key, `name of ${key}`, ballot(n), tombstone(ballot(n)));
    case 1:
      return store.release([{ key, accepted: store.head(key)?.accepted ?? ballot(n) }]);
    case 2:
      return store.promise(key, `name of ${key}`, ballot(n), null);
    case 3:
      return spoil(disk, store, key);
    case 4:
      return putLarge(store, key, n);
    default:
      return put(store, key, n);
  }
}

/** Changes that leave nothing in use behind them: `count` segments of them. */
async function fill(store: ObjectStore, from: number, count: number): Promise<void> {
  const end = store.durablePosition() + count * 4096;
  const name = 'x'.repeat(500);
  for (let n = from; store.durablePosition() < end; n++) await store.promise(keyOf(99), name, ballot(n), null);
}

async function checkpoint(store: ObjectStore): Promise<void> {
  const { checkpoints } = store.upkeep();
  store.checkpointSoon();
  while (store.upkeep().checkpoints === checkpoints) await turns(1);
  await turns(20);
}

describe.each(['corrupt', 'missing'] as const)('with the newest checkpoint %s, a start', (harm) => {
  test('finds what there was, whatever bodies were corrupt, replaced or released since the older one', async () => {
    let starts = 0;
    for (let seed = 0; seed < 4; seed++) {
      const disk = testSimDisk(`harm ${seed}`);
      const random = testRandom(`harm ${seed}`);
      const store = await opened(disk.boot(), OPTIONS);
      for (let n = 1; n <= 400; n++) {
        await change(disk, store, random, n);
        await turns(1);
        if (n % 40 !== 0) continue;
        const copy = await harmed(disk, harm);
        if (copy === null) continue;
        starts++;
        const again = await opened(copy.boot(), OPTIONS);
        expect({ seed, n, dump: await dumpOf(again) }).toEqual({ seed, n, dump: await dumpOf(store) });
        await again.close();
      }
      expect(store.upkeep().removedSegments).toBeGreaterThan(10);
      expect(store.upkeep().compactedSegments).toBeGreaterThan(0);
      await store.close();
    }
    expect(starts).toBeGreaterThan(30);
  });

  const KEY = keyOf(1);
  test.each<readonly [string, (store: ObjectStore, disk: SimDisk) => Promise<void>, boolean]>([
    ['was found corrupt', (store, disk) => spoil(disk, store, KEY), true],
    ['was replaced', (store) => put(store, KEY, 5000), false],
    ['was deleted', (store) => store.accept(KEY, `name of ${KEY}`, ballot(5000), tombstone(ballot(5000))), false],
    ['was released', (store) => store.release([{ key: KEY, accepted: ballot(2) }]), false],
  ])('needs no segment that went because the last body in it %s', async (_, end, isLost) => {
    const disk = testSimDisk('alone');
    // Compaction would move the body.
    const options = { ...OPTIONS, ...NEVER };
    const store = await opened(disk.boot(), options);
    await store.stage(KEY, bodyId(1), bodyOf(1));
    await fill(store, 10, 2);
    const record = liveRecord(ballot(2), bodyId(1), SIZE);
    await store.accept(KEY, `name of ${KEY}`, ballot(2), record);
    await fill(store, 100, 2);
    await checkpoint(store);
    await end(store, disk);
    await fill(store, 200, 2);
    await checkpoint(store);
    expect(namesOf(disk, '.seg')).not.toContain(`${DIRECTORY}/log/000001.seg`);
    const copy = await harmed(disk, harm);
    if (copy === null) throw new Error('there is no checkpoint');
    const damage: string[] = [];
    const again = await opened(copy.boot(), options, { onDamage: (detail) => damage.push(detail) });
    expect(await dumpOf(again)).toEqual(await dumpOf(store));
    expect(again.holdsBody(KEY, bodyId(1))).toBe(false);
    expect(damage).toEqual(isLost ? ['bodies in the log that are corrupt or missing: 1'] : []);
    await Promise.all([again.close(), store.close()]);
  });

  test.each<readonly [string, Partial<ObjectStoreOptions>, (store: ObjectStore, disk: SimDisk) => Promise<void>]>([
    [
      'asked for',
      NEVER,
      async (store) => {
        for (let i = 0; i < 3; i++) await checkpoint(store);
      },
    ],
    [
      'replaced',
      NEVER,
      async (store, disk) => {
        await checkpoint(store);
        await checkpoint(store);
        disk.flipBit(namesOf(disk, '.ckpt')[0] ?? '', 100, 3);
        expect(await store.verifyCheckpoints(() => turns(1))).toBe(false);
        await turns(50);
        expect(await store.verifyCheckpoints(() => turns(1))).toBe(true);
      },
    ],
    // Nothing in the segments is in use, so compaction writes nothing either.
    ['due', OPTIONS, () => turns(50)],
  ])('finds everything when nothing was written between the checkpoints, which were %s', async (_, options, upkeep) => {
    const disk = testSimDisk('idle');
    const store = await opened(disk.boot(), { ...OPTIONS, ...NEVER });
    await put(store, KEY, 1);
    await fill(store, 10, 5);
    await store.close();
    const idle = await opened(disk.boot(), { ...OPTIONS, ...options });
    await put(idle, KEY, 1000);
    await upkeep(idle, disk);
    const { checkpoints, removedSegments } = idle.upkeep();
    expect(removedSegments).toBeGreaterThan(3);
    await turns(50);
    expect(idle.upkeep().checkpoints).toBe(checkpoints);
    const copy = await harmed(disk, harm);
    if (copy === null) throw new Error('there is no checkpoint');
    const again = await opened(copy.boot(), options);
    expect(await dumpOf(again)).toEqual(await dumpOf(idle));
    await Promise.all([again.close(), idle.close()]);
  });
});

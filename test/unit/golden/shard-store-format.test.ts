/**
 * Golden test for shard files, and for the log records and checkpoint items that describe them. The fixture must stay
 * readable, and a shard must encode to the same bytes. A format change needs a new fixture; never edit this one.
 */
import { describe, expect, test } from '@jest/globals';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { getBodyPath } from '../../../src/storage/bodies/body-format.ts';
import type { SimDisk } from '../../simulation/harness/sim-disk.ts';
import { assignSlot, getShard, putShard, SHARD_OPTIONS, SLOT, stageShard } from '../storage/shard-fixture.ts';
import { bodyId, buildKeyAt, DIRECTORY, openStoreOrThrow } from '../storage/store-fixture.ts';
import { createTestDisk, waitTicks } from '../storage/test-disk.ts';
import { peek } from '../../support/peek.ts';
import { convertToCurrentVersion } from './directory-version.ts';

const GOLDEN_PATH = path.join(import.meta.dirname, 'shard-store-v1.json');
/** Maps relative file paths to hex contents. Trailing zeros of log segments are omitted. */
const loadGolden = (): Readonly<Record<string, string>> =>
  JSON.parse(readFileSync(GOLDEN_PATH, 'utf8')) as Record<string, string>;

/** Key 1 is in a checkpoint and key 2 in the log. Each has a replaced, an accepted, a pinned and a staged shard. */
async function writeStore(disk: SimDisk): Promise<void> {
  const store = await openStoreOrThrow(disk.boot(), SHARD_OPTIONS);
  await assignSlot(store);
  for (const n of [1, 2]) {
    const key = buildKeyAt(n);
    for (const i of [1, 2]) await putShard(store, key, bodyId(10 * n + i), i);
    for (const i of [3, 4]) {
      await stageShard(store, key, bodyId(10 * n + i));
      await store.registers.hold(key, () => store.pins.pinShard(key, key, bodyId(10 * n + i)));
    }
    await store.pins.releasePin(key, bodyId(10 * n + 4), 'unpin');
    if (n === 1) store.maintenance.requestCheckpoint();
    await waitTicks(20);
  }
}

describe('shard storage format version 1', () => {
  test('writes shard files identical to the golden ones', async () => {
    const disk = createTestDisk('golden');
    await writeStore(disk);
    const file = getBodyPath(DIRECTORY, bodyId(11));
    expect(disk.snapshot().get(file)?.toString('hex')).toBe(loadGolden()[file.slice(DIRECTORY.length + 1)]);
  });

  test('reads the golden files', async () => {
    const disk = createTestDisk('golden').boot();
    for (const [name, hex] of Object.entries(convertToCurrentVersion(loadGolden()))) {
      // The checkpoint is from before the index was on disk.
      if (name.endsWith('.ckpt')) continue;
      const file = `${DIRECTORY}/${name}`;
      const zeros = name.startsWith('log/') ? 64 : 0;
      await disk.makeDirectory(path.dirname(file));
      await (await disk.open(file, 'create')).write(0, [Buffer.from(hex, 'hex'), Buffer.alloc(zeros)]);
    }
    const store = await openStoreOrThrow(disk, SHARD_OPTIONS);
    expect(Array.from(store.pins.listPins(), (pin) => [pin.bodyId, pin.wasAccepted])).toEqual(
      [11, 13, 21, 23].map((id) => [bodyId(id), id % 10 === 1]),
    );
    for (const id of [11, 12, 13, 14, 21, 22, 23, 24]) {
      const key = buildKeyAt(Math.floor(id / 10));
      const shard = { dataShards: 2, index: SLOT };
      expect(await store.bodies.readBody(key, bodyId(id), 0, 99)).toMatchObject({ bytes: getShard(), shard });
      // A read marks the file as corrupt if its footer contradicts the index.
      expect(peek(store).hasBody(key, bodyId(id))).toBe(true);
    }
  });
});

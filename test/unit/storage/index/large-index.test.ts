/** Work on a large index must read only the entries that it needs. */
import { hash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import { deriveLinkId, type BodyId } from '../../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { assignSlot, putShard, SHARD_OPTIONS } from '../shard-fixture.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  createSmallLogOptions,
  openStoreOrThrow,
  TINY_INDEX,
  tokenRange,
  tombstone,
} from '../store-fixture.ts';
import { createTestDisk } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const makeKey = (bucket: number, n = 0): ObjectKey => buildKeyAt(bucket * 2 ** 32, n);
const makeBodyId = (n: number): BodyId => hash('md5', String(n)) as BodyId;

describe('a large index', () => {
  test('finds a key and resumes a scan with a few reads among thousands of registers at one position', async () => {
    const disk = createTestDisk('position');
    const options = {
      ...createSmallLogOptions(2 ** 21, 2 ** 22),
      tables: { ...TINY_INDEX.tables, fileBytes: 2 ** 20 },
    };
    const first = await openStoreOrThrow(disk.boot(), options);
    const keys = Array.from({ length: 2000 }, (_, n) => makeKey(1, n));
    await Promise.all(keys.map((key) => first.registers.accept(key, key, ballot(1), tombstone(ballot(1)))));
    await first.close();
    const store = await openStoreOrThrow(disk.boot(), options);
    const { tables } = store.state.index;
    const { readBytes } = tables.stats();
    expect(store.maintenance.report().sinceCheckpointBytes).toBe(0);
    expect(await store.registers.findName(makeKey(1, 700))).toBe(keys[700]);
    expect((await store.scanner.scan(tokenRange(0, 0), makeKey(1, 1400), 1)).entries).toMatchObject([
      { key: keys[1401] },
    ]);
    expect(tables.stats().readBytes - readBytes).toBeLessThan(30 * TINY_INDEX.tables.blockBytes);
  });

  test.each([[makeKey(1)], [null]])('lists every link of a body with the key %s', async (key) => {
    const store = await openStoreOrThrow(createTestDisk('links').boot());
    const links = [1, 2].map((n) => ({
      key: makeKey(1, n),
      bodyId: deriveLinkId(makeBodyId(1), String(n).repeat(16)),
    }));
    for (const link of links)
      await store.registers.accept(link.key, 'name', ballot(1), buildLiveRecord(ballot(1), link.bodyId, 5));
    expect(await store.unreferenced.findReferences([{ key, bodyId: makeBodyId(1) }], 'any')).toEqual(links);
    await store.close();
  });

  test('needs no scan for missing bodies until one is missing or coded', async () => {
    const store = await openStoreOrThrow(createTestDisk('bodies').boot(), SHARD_OPTIONS);
    const key = makeKey(1);
    await store.registers.accept(key, 'name', ballot(1), buildLiveRecord(ballot(1), bodyId(1), 5));
    expect(store.bodyRepair.mayLackBodies()).toBe(true);
    await store.bodies.stage(key, bodyId(2), Buffer.alloc(5));
    await store.registers.accept(key, 'name', ballot(2), buildLiveRecord(ballot(2), bodyId(2), 5));
    expect(store.bodyRepair.mayLackBodies()).toBe(false);
    await assignSlot(store);
    await putShard(store, key, bodyId(3), 3);
    await assignSlot(store, 0);
    expect([peek(store).hasBody(key, bodyId(3)), store.bodyRepair.mayLackBodies()]).toEqual([false, true]);
    await store.close();
  });
});

/** Salvages a member of a cluster whose log has been compacted, and whose whole index is lost. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../../src/common/domain/errors/assert.ts';
import type { LocalStore } from '../../../../../src/storage/local-store.ts';
import { INDEX_PATH } from '../../../../simulation/harness/index-damage.ts';
import { peek } from '../../../../support/peek.ts';
import { buildCodedRecord, CHUNK_BYTES, SLOT, stageShard } from '../../shard-fixture.ts';
import { ballot, bodyId, openStoreOrThrow, storeOptions } from '../../store-fixture.ts';
import { tick } from '../../test-disk.ts';
import { createFiles, mount, put, salvage, toKey } from './salvage-fixture.ts';

const OPTIONS = {
  maintenance: { ...storeOptions.maintenance, checkpointBytes: 16_384 },
  bodies: { ...storeOptions.bodies, chunkBytes: CHUNK_BYTES },
};

async function salvageCompacted(write: (store: LocalStore) => Promise<void>) {
  const writeAndCompact = async (store: LocalStore): Promise<void> => {
    await write(store);
    for (let hlc = 10; hlc < 100; hlc++) await put(store, hlc, 'garbage', 'x'.repeat(1500)).then(tick);
    expect(store.maintenance.report().removedSegments).toBeGreaterThan(0);
    await store.close();
  };
  const disk = mount(await createFiles(writeAndCompact, true, OPTIONS), (copies) => {
    for (const path of copies.keys()) if (INDEX_PATH.test(path)) copies.delete(path);
  });
  return { result: await salvage(disk), store: await openStoreOrThrow(disk.boot(), OPTIONS) };
}

test('keeps the latest layout, without which the node could be neither restored nor exported', async () => {
  const { store } = await salvageCompacted(async (original) => {
    for (let hlc = 1; hlc < 9; hlc++) await put(original, hlc, 'garbage', 'x'.repeat(8000)).then(tick);
    await original.node.adoptLayout({ ...assertDefined(original.node.layout(), 'the layout'), epoch: 2 }, []);
  });
  expect(store.node.layout()?.epoch).toBe(2);
});

test('finds the shard of a record that compaction has moved', async () => {
  const key = toKey('coded');
  const { result, store } = await salvageCompacted(async (original) => {
    await stageShard(original, key, bodyId(1));
    await original.registers.accept(key, 'coded', ballot(1), buildCodedRecord(1, bodyId(1)));
  });
  expect([result.list('body-lost'), peek(store).hasBody(key, bodyId(1))]).toEqual([[], true]);
  expect((await store.bodies.readBody(key, bodyId(1), 0, 1))?.shard?.index).toBe(SLOT);
});

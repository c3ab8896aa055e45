/** Compaction logs no base entries, so replay skips its moves. Later changes to the moved keys must survive that. */
import { expect, test } from '@jest/globals';
import { dumpStore } from '../store-dump.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  createSmallLogOptions,
  openStoreOrThrow,
  tombstone,
} from '../store-fixture.ts';
import { createTestDisk, waitTicks } from '../test-disk.ts';

test('a crash keeps moved keys, and the changes that followed their move', async () => {
  const disk = createTestDisk('moves');
  const store = await openStoreOrThrow(disk.boot(), createSmallLogOptions(256 * 1024, 16 * 1024));
  for (let n = 1; n < 200 && store.maintenance.report().copiedBytes === 0; n++) {
    const [position, bytes] = n <= 3 ? [n, 100] : [4, 4000];
    const [key, name] = [buildKeyAt(position), `${position}`];
    await store.registers.promise(key, name, ballot(n), { bodyId: bodyId(n), bytes: Buffer.alloc(bytes, n) });
    await store.registers.accept(key, name, ballot(n), buildLiveRecord(ballot(n), bodyId(n), bytes));
    await waitTicks(3);
  }
  await store.registers.promise(buildKeyAt(1), '1', ballot(1000), null);
  await store.registers.accept(buildKeyAt(2), '2', ballot(1000), tombstone(ballot(1000)));
  const { copiedBytes, sinceCheckpointBytes, liveBytes } = store.maintenance.report();
  expect(copiedBytes).toBeGreaterThan(0);
  expect(sinceCheckpointBytes).toBeGreaterThan(copiedBytes);
  const dump = await dumpStore(store);
  disk.crash();
  const recovered = await openStoreOrThrow(disk.boot());
  expect(await dumpStore(recovered)).toEqual(dump);
  expect(recovered.maintenance.report().liveBytes).toBe(liveBytes);
  const [listed] = (await recovered.scanner.scanNames('1', null, 1)).entries;
  expect((await recovered.registers.readSummary(buildKeyAt(1)))?.recordLocation).toMatchObject({
    position: listed?.recordAt,
  });
});

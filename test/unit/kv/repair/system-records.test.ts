import { expect, test } from '@jest/globals';
import { SYSTEM_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import { SystemRecords, type SystemRecordsDeps } from '../../../../src/kv/repair/system/system-records.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { SIM_METER } from '../../../simulation/harness/sim-meter.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  createStoreDeps,
  makeSingleNodeLayout,
  openStoreOrThrow,
} from '../../storage/store-fixture.ts';
import { createTestDisk } from '../../storage/test-disk.ts';

test('the listener of a repair from the local copy can read the index', async () => {
  const disk = createTestDisk('system').boot();
  const store = await openStoreOrThrow(disk);
  const [key, name, body] = [buildKeyAt(0), `${SYSTEM_PREFIX}record`, Buffer.from('body')];
  const record = buildLiveRecord(ballot(1), bodyId(1), body.length);
  await store.node.adoptLayout(makeSingleNodeLayout(1), []);
  await store.registers.accept(key, name, ballot(1), record);
  let hasBody = false;
  const deps = {
    ...createStoreDeps(disk),
    store,
    meter: SIM_METER,
    views: { current: () => null },
    file: { readSlice: () => Promise.resolve({ records: [{ key, name, record, body }] }) },
    onRepaired: () => (hasBody = store.bodies.hasBody(key, bodyId(1))),
  };
  const records = new SystemRecords(deps as unknown as SystemRecordsDeps, NODE_TUNING);
  records.onAccepted(key, name);
  records.onCorruption(key);
  await records.close();
  expect(hasBody).toBe(true);
});

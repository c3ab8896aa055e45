import { crc32 } from 'node:zlib';
import { buildTableOptions } from '../../../../src/storage/index/index-tables.ts';
import { TableSet } from '../../../../src/storage/tables/table-set.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { createStoreDeps, DIRECTORY, storeOptions } from '../store-fixture.ts';

/** Removes the debt counters, which release 0.5.0 did not write, from the checkpoint of a closed store. */
export async function eraseDebtCounters(disk: SimDisk): Promise<void> {
  const [identity = ''] = String(disk.snapshot().get(`${DIRECTORY}/node.json`)).split('\n');
  const salt = Buffer.from((JSON.parse(identity) as { logSalt: string }).logSalt, 'hex');
  // Otherwise booting would lose unsynced writes.
  disk.kill();
  const options = buildTableOptions(`${DIRECTORY}/log`, salt, storeOptions);
  const opened = await TableSet.open(createStoreDeps(disk.boot()), options);
  if (opened.kind !== 'opened') throw new Error(`failed to open the checkpoint: ${opened.kind}`);
  const { tables, state } = opened;
  state.fill(0, 52, 64).writeUInt32BE(crc32(state.subarray(12, 64), crc32(salt)), 8);
  tables.start({
    verifyOwnership: () => Promise.resolve(),
    getFreeBytes: () => Infinity,
    onFailure: () => undefined,
    onDamage: () => undefined,
  });
  await tables.flush(() => Promise.resolve([state]));
  await tables.close();
}

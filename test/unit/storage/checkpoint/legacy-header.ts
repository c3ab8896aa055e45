import { crc32 } from 'node:zlib';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { DIRECTORY } from '../store-fixture.ts';

/** Gives the checkpoints of a closed store the header of release 0.5.0. Returns the erased bytes of each, in hex. */
export async function eraseDebtCounters(disk: SimDisk): Promise<string[]> {
  const files = disk.snapshot();
  const [identity = ''] = String(files.get(`${DIRECTORY}/node.json`)).split('\n');
  const salt = Buffer.from((JSON.parse(identity) as { logSalt: string }).logSalt, 'hex');
  // Otherwise booting would lose unsynced writes.
  disk.kill();
  const mounted = disk.boot();
  const erased: string[] = [];
  for (const path of files.keys().filter((name) => name.endsWith('.ckpt'))) {
    const file = await mounted.open(path, 'update');
    const header = await file.read(0, 64);
    erased.push(header.toString('hex', 52));
    header.fill(0, 52).writeUInt32BE(crc32(header.subarray(12), crc32(salt)), 8);
    await file.write(0, [header]);
    await file.sync();
    await file.close();
  }
  return erased;
}

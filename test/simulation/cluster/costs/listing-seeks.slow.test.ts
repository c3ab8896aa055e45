/** Counts the disk reads and messages of a listing, on disks with and without seeks. */
import { expect, test } from '@jest/globals';
import type { ErasureCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import type { Disk, DiskFile } from '../../../../src/common/ports/disk.ts';
import { scaled } from '../../../support/long-run.ts';
import { SimGateway } from '../../budgets/sim-gateway.ts';
import { runAtScale, type ScaleCluster } from '../../scale/scale-cluster.ts';

const SEEK_MS = 8;
/** Is stored in the log, and keeps the records too far apart to share a read. */
const BODY = Buffer.alloc(17 * 1024);

interface ListingCost {
  /** By node. The first is the coordinator. */
  readonly reads: readonly number[];
  readonly describeMessages: number;
}

/** Lists all keys twice, with no record cache: first on disks that read instantly, and then with a seek per read. */
function measure(nodeCount: number, code: ErasureCode | null, keyCount: number): Promise<ListingCost[]> {
  const disks: { reads: number; queue: Promise<unknown> }[] = [];
  let seek = (): Promise<void> => Promise.resolve();
  const wrapDisk = (disk: Disk): Disk => {
    const state = { reads: 0, queue: Promise.resolve() };
    disks.push(state);
    const open: Disk['open'] = async (...openArgs) => {
      const file = await disk.open(...openArgs);
      const read = file.read.bind(file);
      const readAfterSeek: DiskFile['read'] = (...args) => {
        state.reads++;
        state.queue = state.queue.then(() => seek());
        return state.queue.then(() => read(...args));
      };
      return Object.assign(file, { read: readAfterSeek });
    };
    return new Proxy(disk, {
      get: (target, name) => (name === 'open' ? open : (Reflect.get(target, name) as () => unknown).bind(target)),
    });
  };
  const steps = async (cluster: ScaleCluster): Promise<ListingCost[]> => {
    const gateway = new SimGateway(cluster.getNode(0).services);
    await gateway.send({ method: 'PUT', path: '/data' });
    const keys = Array.from({ length: keyCount }, (_, i) => i);
    for (const key of keys) await gateway.send({ method: 'PUT', path: `/data/${key}`, body: BODY });
    const list = async (): Promise<ListingCost> => {
      await cluster.sim.clock.sleep(100);
      for (const disk of disks) disk.reads = 0;
      const { byKind } = await cluster.count(async () => {
        const page = await gateway.send({ method: 'GET', path: '/data', query: 'list-type=2' });
        expect(String(page)).toContain(`<KeyCount>${keyCount}<`);
      });
      return { reads: disks.map(({ reads }) => reads), describeMessages: byKind.get('describe')?.messages ?? 0 };
    };
    const fast = await list();
    seek = () => cluster.sim.clock.sleep(SEEK_MS);
    return [fast, await list()];
  };
  return runAtScale(nodeCount, steps, { code, wrapDisk, recordCacheBytes: 256 });
}

test.each([
  ['2+2', 4, scaled(200, 1000), { dataShards: 2, parityShards: 2 }],
  ['three copies', 3, 100, null],
  ['three copies', 8, 200, null],
])('with %s on %d nodes, no hard disk reads twice its share of %d keys', async (_, nodeCount, keyCount, code) => {
  const [fast, slow] = (await measure(nodeCount, code, keyCount)) as [ListingCost, ListingCost];
  expect(Math.max(...slow.reads)).toBeLessThan((2 * keyCount) / nodeCount);
  const total = slow.reads.reduce((sum, count) => sum + count);
  expect(total).toBeGreaterThanOrEqual(keyCount);
  expect(total).toBeLessThan(keyCount + 20);
  // Without seeks, a coordinator that stores every record needs no round trip to load them.
  if (nodeCount <= 4) expect(fast.describeMessages).toBe(0);
});

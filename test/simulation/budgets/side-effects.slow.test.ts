/** Holds the side effects of workloads to the tables in side-effects/, which test/bench/README.md explains. */
import { expect, test } from '@jest/globals';
import pMap from 'p-map';
import type { ErasureCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import { authorizeOwner } from '../../support/object-model-factory.ts';
import { BUCKET, buildPut } from '../../support/store-fixture.ts';
import type { ScaleCluster } from '../scale/scale-cluster.ts';
import { checkTable, formatTable } from './budget-table.ts';
import { runMeasured, SIDE_EFFECTS, type SideEffects } from './measure-side-effects.ts';
import { SimGateway } from './sim-gateway.ts';

type Columns = Readonly<Record<string, SideEffects>>;

const MINUTE_MS = 60_000;
const MIB = 2 ** 20;
/** Is stored in the log, so only compaction frees its space. */
const OBJECT_BYTES = 100_000;
const OBJECT = buildPut(Buffer.alloc(OBJECT_BYTES, 'budget'));
/** Eight times the reserve, although the level is `low`. */
const FREE_BYTES = 8 * 1024 * MIB;

function checkSideEffects(name: string, sections: Readonly<Record<string, Columns>>): void {
  const tables = Object.entries(sections).map(([title, columns]) => [title, new Map(Object.entries(columns))] as const);
  checkTable(`side-effects/${name}.txt`, formatTable(SIDE_EFFECTS, new Map(tables)));
}

function listKeys(count: number): string[] {
  return Array.from({ length: count }, (_, i) => String(i));
}

async function putObject(cluster: ScaleCluster, key: string): Promise<void> {
  const { node, services } = cluster.getNode(0);
  // As the HTTP server does. Otherwise the host would enter standby, and postpone its background work.
  node.standby.recordRequest();
  await services.store.objects.put(authorizeOwner(BUCKET, key), OBJECT);
}

async function populate(cluster: ScaleCluster, keys: readonly string[]): Promise<void> {
  const { node, services } = cluster.getNode(0);
  await services.store.buckets.create(BUCKET, { owner: 'anna' }, true);
  await pMap(keys, (key) => putObject(cluster, key), { concurrency: 16 });
  await cluster.sim.clock.sleep(MINUTE_MS);
  expect(node.store.totals().logBytes).toBeGreaterThan(new Set(keys).size * OBJECT_BYTES);
}

test('a scattered prune of 5% costs exactly its budget', async () => {
  // This volume gets segments of 16 MiB. Deleting less than a quarter of one would start no compaction.
  const keys = listKeys(900);
  const pruned = keys.filter((_, i) => i % 20 === 0);
  const prune = await runMeasured(1, { volumeBytes: 8 * 1024 * MIB }, async (cluster, measure) => {
    const { node, services } = cluster.getNode(0);
    await populate(cluster, keys);
    expect(node.view().storage.level).toBe('ample');
    const before = node.store.totals();
    const effects = await measure(pruned.length, async () => {
      for (const key of pruned) await services.store.objects.delete(authorizeOwner(BUCKET, key), {});
      await cluster.sim.clock.sleep(10 * MINUTE_MS);
    });
    expect(node.store.totals().tombstones - before.tombstones).toBe(pruned.length);
    return effects;
  });
  checkSideEffects('prune', { 'Per deleted object of 100 kB (98 KiB)': { '5% prune': prune } });
});

test('steady overwrites cost exactly their budget, before and after the volume was briefly full', async () => {
  const keys = listKeys(1_200);
  const columns = await runMeasured(1, {}, async (cluster, measure) => {
    const { node } = cluster.getNode(0);
    const { clock } = cluster.sim;
    const random = cluster.sim.random.fork('overwritten keys');
    const drawKey = (): string => String(random.intBelow(keys.length));
    const overwrite = async (count: number): Promise<void> => {
      for (let i = 0; i < count; i++) {
        await putObject(cluster, drawKey());
        await clock.sleep(250);
      }
    };
    cluster.setFreeBytes(FREE_BYTES);
    // The measurement starts after the first round of compaction, and includes the second.
    await populate(cluster, [...keys, ...Array.from({ length: 1_500 }, drawKey)]);
    const { logBytes } = node.store.totals();
    const count = 2_100;
    const steady = await measure(count, () => overwrite(count));
    // Only reclaimed segments can make the log grow by less than was uploaded.
    expect(node.store.totals().logBytes - logBytes).toBeLessThan(count * OBJECT_BYTES);

    cluster.setFreeBytes(500 * MIB);
    await clock.sleep(5_000);
    expect(node.view().storage.level).toBe('full');
    cluster.setFreeBytes(FREE_BYTES);
    await clock.sleep(2 * MINUTE_MS);
    expect(node.view().storage.level).toBe('low');
    return { Steady: steady, 'Was full': await measure(50, () => overwrite(50)) };
  });
  checkSideEffects('overwrites', { 'Per overwrite of 100 kB (98 KiB)': columns });
});

/** Each task delivers one event. The pending one has a consumer that is down. */
function measureIdleHour(finishedCount: number): Promise<SideEffects> {
  return runMeasured(1, {}, async (cluster, measure) => {
    const { node, services } = cluster.getNode(0);
    const { buckets, objects, jobs } = services.store;
    const { clock } = cluster.sim;
    const delivered = new Set<string>();
    jobs.registerConsumer('finished', ({ key }) => Promise.resolve(void delivered.add(key)));
    jobs.registerConsumer('pending', () => Promise.reject(new Error('The consumer is down')));
    for (const [name, count] of Object.entries({ finished: finishedCount, pending: 1 })) {
      await buckets.create(name, { owner: 'anna', subscriptions: [{ id: name, kind: 'events' }] }, true);
      for (const key of listKeys(count)) await objects.put(authorizeOwner(name, key), buildPut('x'));
    }
    await clock.sleep(10 * MINUTE_MS);
    expect(delivered.size).toBe(finishedCount);
    const effects = await measure(1, () => clock.sleep(60 * MINUTE_MS));
    expect(node.store.totals().registersWithWork).toBe(1);
    return effects;
  });
}

test('an idle hour with one pending task costs exactly its budget, with and without finished tasks', async () => {
  checkSideEffects('idle-hour', {
    'Per idle hour with one pending task': {
      '0 done': await measureIdleHour(0),
      '100 done': await measureIdleHour(100),
    },
  });
});

/** One client sends the requests one at a time, so that they share no syncs. */
function measureVersionedPuts(nodeCount: number, code: ErasureCode | null): Promise<Columns> {
  const keys = listKeys(32);
  const body = Buffer.alloc(64 * 1024, 'budget');
  return runMeasured(nodeCount, { code }, async (cluster, measure) => {
    const { node, services } = cluster.getNode(0);
    const gateway = new SimGateway(services);
    const putAll = async (): Promise<void> => {
      for (const key of keys) {
        await gateway.send({ method: 'PUT', path: `/${BUCKET}/${key}`, body });
        // Lets the replicas outside the quorum finish.
        await cluster.sim.clock.sleep(20);
      }
      // Deferring a sync must not hide it.
      await cluster.sim.clock.sleep(20_000);
    };
    await services.store.buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, true);
    const newKey = await measure(keys.length, putAll);
    // Versions of the same minute would share a directory, and its sync.
    await cluster.sim.clock.sleep(MINUTE_MS);
    const newVersion = await measure(keys.length, putAll);
    const listing = await gateway.send({ method: 'GET', path: `/${BUCKET}`, query: 'versions=' });
    expect(String(listing).match(/<Version>/g)).toHaveLength(2 * keys.length);
    const storedFraction = node.store.totals().bodyBytes / (2 * keys.length * body.length);
    expect(storedFraction).toBeCloseTo(1 / (code?.dataShards ?? 1), 1);
    return { 'New key': newKey, Version: newVersion };
  });
}

test('versioned writes of 64 KiB cost exactly their budget', async () => {
  checkSideEffects('versioned-writes', {
    'Per versioned PUT 64K on 1 drive': await measureVersionedPuts(1, null),
    'Per versioned PUT 64K on 4 drives (2+2)': await measureVersionedPuts(4, { dataShards: 2, parityShards: 2 }),
  });
});

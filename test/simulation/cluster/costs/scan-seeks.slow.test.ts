/** What the scan for usage and lifecycle rules reads from a log that is not in memory. */
import { createHash } from 'node:crypto';
import { afterEach, expect, jest, test } from '@jest/globals';
import pMap from 'p-map';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { LogSegments } from '../../../../src/storage/log/log-segments.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { Scenario } from '../../../support/scenario.ts';
import { BUCKET, buildLifecycleRule, buildPut, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import { runOnNodes } from '../run-scenario.ts';

const OBJECTS = 600;
const BODY = Buffer.alloc(8192);

afterEach(() => void jest.restoreAllMocks());

/** Delays each read of the log that does not continue the previous one. Reads that include `badPosition` fail. */
function modelDrive(scenario: Scenario, seekMs: number) {
  const drive = { seeks: 0, bytes: 0, badPosition: -1, positions: [] as number[] };
  const read = Reflect.get(LogSegments.prototype, 'read');
  let head = -1;
  let queue = Promise.resolve();
  jest.spyOn(LogSegments.prototype, 'read').mockImplementation(async function (this: LogSegments, position, length) {
    const isSeek = position !== head;
    head = position + length;
    drive.seeks += Number(isSeek);
    drive.bytes += length;
    drive.positions.push(position);
    if (isSeek && seekMs > 0) await (queue = queue.then(() => scenario.sleep(seekMs)));
    if (drive.badPosition >= position && drive.badPosition < position + length) throw new Error('EIO');
    return await read.call(this, position, length);
  });
  return drive;
}

test('the scan needs at most 0.02 seeks per record, and skips the gaps only on a fast drive', () => {
  const space = { ...NODE_TUNING.store.space, ballastBytes: 4096, ballastChunkBytes: 1024 };
  const store = { ...NODE_TUNING.store, segmentBytes: 2 ** 21, recordCacheBytes: 4096, space };
  return runOnNodes(
    1,
    async (scenario, [node]) => {
      const service = scenario.getInstance(assertDefined(node, 'node')).service as DhtNode;
      const deps = { registers: service.objects, localReplica: service.localReplica };
      const model = createTestObjectStore(new MemoryObjects(), 'node', scenario.sim.clock, deps);
      const lifecycle = [buildLifecycleRule({ expiration: { days: 30 } })];
      await model.buckets.create(BUCKET, { owner: 'anna', lifecycle }, true);
      const bucket = await model.buckets.get(BUCKET);
      let count = 0;
      const put = (): Promise<unknown> => {
        const key = createHash('sha256').update(String(count++)).digest('hex');
        return model.objects.put(authorizeOwner(BUCKET, key), buildPut(BODY));
      };
      const scan = async (seekMs: number, badPosition = -1) => {
        const drive = Object.assign(modelDrive(scenario, seekMs), { badPosition });
        await model.jobs.runScan();
        jest.restoreAllMocks();
        expect(await model.jobs.getUsage(bucket)).toMatchObject({ objects: count, bytes: count * BODY.length });
        return drive;
      };
      await pMap(Array.from({ length: OBJECTS }), put, { concurrency: 4 });

      const fast = await scan(0);
      expect(fast.bytes).toBeLessThan((OBJECTS * BODY.length) / 2);
      expect((await scan(8)).bytes).toBeLessThan(BODY.length);
      await put();
      expect((await scan(8)).seeks).toBeLessThanOrEqual(0.02 * OBJECTS);
      // A bad sector between two records hides none of them.
      await put();
      await scan(8, (fast.positions[100] ?? 0) - 1);
      model.scope.stop();
    },
    new Scenario(ALL_RULES, { store, scrub: NODE_TUNING.scrub }, { replicas: 1 }),
  );
});

test('one pass over the log covers all buckets, versions and uploads, and the keys that expire', () => {
  const space = { ...NODE_TUNING.store.space, ballastBytes: 4096, ballastChunkBytes: 1024 };
  const store = { ...NODE_TUNING.store, recordCacheBytes: 2 ** 17, space };
  const buckets = ['expiring', 'versioned-a', 'versioned-b', 'versioned-c'];
  return runOnNodes(
    1,
    async (scenario, [node]) => {
      const service = scenario.getInstance(assertDefined(node, 'node')).service as DhtNode;
      const deps = { registers: service.objects, localReplica: service.localReplica };
      const model = createTestObjectStore(new MemoryObjects(), 'node', scenario.sim.clock, deps);
      const lifecycle = [buildLifecycleRule({ expiration: { atMs: 0 } })];
      for (const name of buckets) {
        const settings = name === 'expiring' ? { lifecycle } : ({ versioning: 'enabled' } as const);
        await model.buckets.create(name, { owner: 'anna', ...settings }, true);
      }
      const upload = await model.uploads.create(authorizeOwner('versioned-a', 'open'), {
        ...PLAIN_OBJECT,
        owner: 'anna',
        checksum: null,
      });
      for (let i = 0; i < 100; i++) {
        const key = createHash('sha256')
          .update(String(i % 50))
          .digest('hex');
        await pMap(buckets, (name) => model.objects.put(authorizeOwner(name, key), buildPut(BODY)));
        await model.uploads.putPart(upload, i + 1, {
          body: { data: BODY, checksumAlgorithm: null },
          customerKey: null,
        });
      }
      const drive = modelDrive(scenario, 8);
      await model.jobs.runScan();
      expect(drive.bytes).toBeLessThan(Math.max(...drive.positions) + 2 ** 21);
      // Those of the probe, and of the buckets' own records.
      expect(drive.seeks).toBeLessThan(20);
      const usages = await pMap(buckets, async (name) => model.jobs.getUsage(await model.buckets.get(name)));
      expect(usages.map((usage) => (usage?.bytes ?? NaN) / BODY.length)).toEqual([0, 200, 100, 100]);
      model.scope.stop();
    },
    new Scenario(ALL_RULES, { store, scrub: NODE_TUNING.scrub }, { replicas: 1 }),
  );
});

test('a recount reads the heads and versions in one pass over one log', () => {
  const space = { ...NODE_TUNING.store.space, ballastBytes: 4096, ballastChunkBytes: 1024 };
  const store = { ...NODE_TUNING.store, recordCacheBytes: 4096, space };
  return runOnNodes(
    3,
    async (scenario, [node]) => {
      const service = scenario.getInstance(assertDefined(node, 'node')).service as DhtNode;
      const deps = { registers: service.objects, localReplica: service.localReplica };
      const model = createTestObjectStore(new MemoryObjects(), 'node', scenario.sim.clock, deps);
      await model.buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, true);
      const keys = Array.from({ length: OBJECTS / 2 }, (_, i) => createHash('sha256').update(String(i)).digest('hex'));
      const put = (key: string): Promise<unknown> => model.objects.put(authorizeOwner(BUCKET, key), buildPut('x'));
      await pMap([...keys, ...keys], put, { concurrency: 4 });
      await scenario.sleep(5_000);
      const drive = modelDrive(scenario, 8);
      expect(await model.jobs.recountUsage(BUCKET)).toBe(true);
      expect(drive.seeks).toBeLessThan(20);
      expect(drive.bytes).toBeLessThan(scenario.getInstance(assertDefined(node, 'node')).store.totals().logBytes);
      expect(await model.jobs.getUsage(await model.buckets.get(BUCKET))).toMatchObject({ bytes: OBJECTS });
      model.scope.stop();
    },
    new Scenario(ALL_RULES, { store, scrub: NODE_TUNING.scrub }),
  );
});

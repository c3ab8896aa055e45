/** The scan of a node's own ranges: usage, the orphan check and the durable cursor. */
import { describe, expect, jest, test } from '@jest/globals';
import type { WallMs } from '../../../../src/common/domain/instant.ts';
import type { Span } from '../../../../src/common/ports/local-replica.ts';
import type { Authorization } from '../../../../src/iam/access/decision.ts';
import { createAdminUser } from '../../../../src/iam/access/principal.ts';
import type { Usage } from '../../../../src/model/buckets/bucket.ts';
import { DAY_MS } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { getTablePrefix } from '../../../../src/model/records/row-names.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { MemoryReplica, RING_SIZE } from '../../../support/memory-replica.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { BUCKET, buildLifecycleRule, buildPut, StoreFixture } from '../../../support/store-fixture.ts';
import { countRows, failUpdates, JobNode, MINUTE_MS } from './job-node.ts';
import { trustLocalClock } from '../../../simulation/harness/trust-local-clock.ts';

/** Returns the quarters of the ring from `start` up to `end`. */
const quarters = (start: number, end: number): Span[] => [[(start * RING_SIZE) / 4, (end * RING_SIZE) / 4]];

async function getUsage({ peer }: StoreFixture, bucket = BUCKET): Promise<Usage | null> {
  return await peer.jobs.getUsage(await peer.buckets.get(bucket));
}

/** Writes one-byte objects. */
async function fill(fixture: StoreFixture, count: number, prefix = ''): Promise<void> {
  for (let i = 0; i < count; i++) await fixture.put('x', {}, prefix + String(i).padStart(4, '0'));
}

describe('usage', () => {
  test('covers versions, adopted files and open uploads without a quota, like a recount', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await fixture.put('1');
    await fixture.put('22');
    // The promoted version keeps its row, and must count once.
    await fixture.deleteVersion(await fixture.put('deleted'));
    await fixture.delete('marker');
    await fixture.complete(await fixture.startUpload('4444', 'completed'));
    await fixture.startUpload('88888888', 'open');
    await fixture.peer.uploads.abort(await fixture.startUpload('aborted'));
    const plain = { name: `${BUCKET}/plain`, principal: createAdminUser('anna'), bucket: '' } as Authorization;
    await fixture.peer.objects.put(plain, buildPut('0'.repeat(16)));
    const { generation } = await fixture.peer.buckets.get(BUCKET);
    expect(await getUsage(fixture)).toBeNull();
    await fixture.node.jobs.runScan();
    const scanned = await getUsage(fixture);
    expect(scanned).toMatchObject({ bytes: 31, objects: 4, countedMs: fixture.clock.wallNow() });
    await fixture.node.jobs.recountUsage(BUCKET);
    expect(await getUsage(fixture)).toEqual(scanned);
    expect((await fixture.peer.buckets.findUncached(BUCKET))?.generation).toBe(generation);
  });

  test('covers versions whose rows span pages of the index', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    for (let i = 0; i < 3; i++) await fill(fixture, 280);
    for (let i = 0; i < 300; i++) await fixture.put('x', {}, '010');
    for (const i of [0, 2]) await new JobNode(fixture, { name: `node-${i}`, spans: quarters(i, i + 2) }).jobs.runScan();
    expect(await getUsage(fixture)).toMatchObject({ objects: 3 * 280 + 300 });
  });

  test.each([
    [0, 10],
    [5, undefined],
  ])('is exact or withheld if the store fails after %i records, and the scan resumes', async (count, objects) => {
    const lifecycle = [buildLifecycleRule({ prefix: 'z', expiration: { atMs: 0 } })];
    const fixture = await StoreFixture.create({ lifecycle });
    await fill(fixture, 10);
    await fixture.put('data', {}, 'z');
    const { replica } = new JobNode(fixture).start();
    jest.spyOn(replica, 'readRecords').mockImplementationOnce(async function* (pages) {
      yield* (await Array.fromAsync(replica.readRecords(pages))).slice(0, count);
      throw new Error('EIO');
    });
    await fixture.advance(5 * MINUTE_MS + 15_000);
    expect([await fixture.read(null, 'z'), (await getUsage(fixture))?.objects]).toEqual([null, objects]);
  });

  test('returns to zero, and excludes what the same scan expires', async () => {
    const fixture = await StoreFixture.create({ lifecycle: [buildLifecycleRule({ expiration: { days: 1 } })] });
    await fill(fixture, 3);
    await fixture.node.jobs.runScan();
    await fixture.advance(2 * DAY_MS);
    await fixture.node.jobs.runScan();
    expect(await getUsage(fixture)).toEqual({
      bytes: 0,
      objects: 0,
      metadataBytes: 0,
      countedMs: fixture.clock.wallNow(),
    });
  });

  test('is split across nodes, and published within seconds of each five-minute mark', async () => {
    const fixture = await StoreFixture.create();
    await fill(fixture, 100);
    const nodes = [0, 1, 2, 3].map((i) =>
      new JobNode(fixture, { name: `node-${i}`, spans: quarters(i, i + 1) }).start(),
    );
    await fixture.advance(5 * MINUTE_MS + 5_000);
    expect(await getUsage(fixture)).toMatchObject({ objects: 100 });
    expect(nodes.reduce((sum, { replica }) => sum + replica.loads, 0)).toBe(100);
    await fill(fixture, 150);
    await fixture.advance(5 * MINUTE_MS);
    expect(await getUsage(fixture)).toMatchObject({ objects: 150 });
    expect(nodes.map(({ meter }) => meter.value('dht_jobs_usage_age_seconds'))).toEqual([5, 0, 0, 0]);
  });

  test('waits for the slowest node instead of mixing in its previous report', async () => {
    const fixture = await StoreFixture.create();
    await fill(fixture, 20);
    new JobNode(fixture, { name: 'a', spans: quarters(0, 2) }).start();
    const slow = new JobNode(fixture, { name: 'b', spans: quarters(2, 4) }).start();
    await fixture.advance(6 * MINUTE_MS);
    slow.model.scope.stop();
    await fill(fixture, 100);
    await fixture.advance(5 * MINUTE_MS);
    expect(await getUsage(fixture)).toMatchObject({ objects: 20 });
    slow.restart();
    await fixture.advance(MINUTE_MS);
    expect(await getUsage(fixture)).toMatchObject({ objects: 100 });
  });

  test('counts nothing twice and omits nothing while ranges change owners', async () => {
    const fixture = await StoreFixture.create();
    await fill(fixture, 100);
    const [a, b, c] = ['a', 'b', 'c'].map((name) => new JobNode(fixture, { name })) as [JobNode, JobNode, JobNode];
    const scan = async (node: JobNode, start: number, end: number): Promise<number | undefined> => {
      node.replica.spans = quarters(start, end);
      await node.jobs.runScan();
      return (await getUsage(fixture))?.objects;
    };
    expect([await scan(a, 0, 2), await scan(b, 2, 4)]).toEqual([undefined, 100]);
    await fill(fixture, 110);
    // A third node joins.
    expect([await scan(c, 1, 3), await scan(a, 0, 1), await scan(b, 3, 4)]).toEqual([100, 100, 110]);
    await fill(fixture, 120);
    // It is lost, and its report is still there.
    expect([await scan(a, 0, 2), await scan(b, 2, 4)]).toEqual([110, 120]);
    expect(fixture.registers.listLiveKeys().filter((name) => name.includes('usage/node/'))).toHaveLength(2);
  });

  test('is not published from a scan during which the layout changed or a bucket was unreadable', async () => {
    const fixture = await StoreFixture.create();
    await fill(fixture, 10);
    const node = new JobNode(fixture);
    const recover = fixture.failReads((name) => name === BUCKET_PREFIX + BUCKET);
    await node.jobs.runScan();
    recover();
    fixture.runBefore(
      (operation) => operation === 'list',
      () => Promise.resolve(node.replica.epoch++),
    );
    await node.jobs.runScan();
    expect(await getUsage(fixture)).toBeNull();
  });

  test('costs a few requests for thousands of unchanged buckets', async () => {
    const fixture = await StoreFixture.create();
    const names = Array.from({ length: 1500 }, (_, i) => `${i}`.padEnd(63, '-bucket').replace(/-$/, 'x'));
    for (const name of names) {
      await fixture.peer.buckets.create(name, { owner: 'anna' }, true);
      await fixture.peer.objects.put(authorizeOwner(name, 'a'), buildPut('data'));
    }
    await fixture.node.jobs.runScan();
    await fixture.put('changed');
    fixture.registers.takeCosts();
    await fixture.node.jobs.runScan();
    // The report, the changed bucket and the summary. The report is too large to be inline.
    expect(fixture.registers.takeCosts()).toMatchObject({ reads: 3, writes: 3, listings: 5 });
    expect(await getUsage(fixture, names[0])).toMatchObject({ bytes: 4, objects: 1 });
  });

  test('from a recount is not replaced by scans that began before it', async () => {
    const fixture = await StoreFixture.create();
    const [a, b] = [0, 2].map((i) => new JobNode(fixture, { name: `node-${i}`, spans: quarters(i, i + 2) }));
    await a?.jobs.runScan();
    await fixture.advance(1_000);
    await fill(fixture, 20);
    await fixture.node.jobs.recountUsage(BUCKET);
    await b?.jobs.runScan();
    expect(await getUsage(fixture)).toMatchObject({ objects: 20 });
  });

  test('is recounted once for any number of waiting requests', async () => {
    const { node } = await StoreFixture.create();
    const find = jest.spyOn(node.buckets, 'find');
    await Promise.all(Array.from({ length: 10 }, () => node.jobs.recountUsage(BUCKET)));
    await node.jobs.recountUsage(BUCKET);
    expect(find).toHaveBeenCalledTimes(2);
  });

  test('is not reported by a cluster that has never had a bucket', async () => {
    const fixture = new StoreFixture();
    new JobNode(fixture).start();
    await fixture.advance(6 * MINUTE_MS);
    expect(fixture.registers.costs).toMatchObject({ reads: 0, rounds: 0, listings: 1 });
  });
});

describe('a bucket', () => {
  /** Scans, and returns the number of records read and the bucket's usage. */
  async function scan(fixture: StoreFixture, node: JobNode): Promise<[number, number | undefined]> {
    node.replica.loads = 0;
    await fixture.advance(1_000);
    await node.jobs.runScan();
    return [node.replica.loads, (await getUsage(fixture))?.bytes];
  }

  test('is read again only if it has changed', async () => {
    const fixture = await StoreFixture.create();
    const node = new JobNode(fixture);
    await fill(fixture, 10);
    await fixture.complete(await fixture.startUpload('4444', 'completed'));
    await fixture.node.jobs.runDueWork();
    expect(await scan(fixture, node)).toEqual([12, 14]);
    expect(await scan(fixture, node)).toEqual([0, 14]);
    await fixture.put('22', {}, '0000');
    expect(await scan(fixture, node)).toEqual([11, 15]);
    node.replica.spans = quarters(0, 2);
    await scan(fixture, node);
    node.replica.spans = quarters(0, 4);
    expect((await scan(fixture, node))[1]).toBe(15);
  });

  test('is read again when a version row reaches the replica after its head', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const node = new JobNode(fixture);
    for (const body of ['1', '22', '4444']) await fixture.put(body);
    await fixture.node.jobs.runDueWork();
    const { entries } = fixture.registers;
    node.replica.entries = new Map([...entries].filter(([name]) => !name.startsWith(getTablePrefix('version'))));
    expect((await scan(fixture, node))[1]).toBe(4);
    node.replica.entries = entries;
    expect((await scan(fixture, node))[1]).toBe(7);
  });

  test('is read again after a record was unreadable', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const node = new JobNode(fixture);
    for (const body of ['1', '22']) await fixture.put(body);
    await fixture.node.jobs.runDueWork();
    const load = node.replica.load.bind(node.replica);
    const spy = jest
      .spyOn(node.replica, 'load')
      .mockImplementation((name) => (name === `${BUCKET}/a` ? load(name) : Promise.reject(new Error('EIO'))));
    expect((await scan(fixture, node))[1]).toBe(2);
    spy.mockRestore();
    expect((await scan(fixture, node))[1]).toBe(3);
  });

  test('does not keep the size of a key that existed only during a scan', async () => {
    const fixture = await StoreFixture.create();
    const node = new JobNode(fixture);
    await fill(fixture, 1);
    fixture.runBefore(
      (_, name) => name === BUCKET_PREFIX + BUCKET,
      () => fixture.put('22'),
    );
    expect((await scan(fixture, node))[1]).toBe(3);
    node.replica.entries.delete(`${BUCKET}/a`);
    expect((await scan(fixture, node))[1]).toBe(1);
  });

  test.each([
    ['an expiration', { expiration: { days: 3 } }, 'off', null],
    ['a noncurrent expiration', { noncurrent: { days: 3, kept: 0 } }, 'enabled', null],
    ['the end of a retention', { noncurrent: { days: 1, kept: 0 } }, 'enabled', 4],
  ] as const)('is skipped until %s is due', async (_, rule, versioning, lockDays) => {
    const fixture = await StoreFixture.create({ versioning, lifecycle: [buildLifecycleRule(rule)] });
    const node = new JobNode(fixture);
    const untilMs = fixture.clock.wallNow() + (lockDays ?? 0) * DAY_MS;
    await fixture.put('1', lockDays === null ? {} : { retention: { mode: 'COMPLIANCE', untilMs } });
    if (versioning === 'enabled') await fixture.put('');
    await fixture.node.jobs.runDueWork();
    await fixture.advance(2 * DAY_MS);
    await scan(fixture, node);
    expect(await scan(fixture, node)).toEqual([0, 1]);
    await fixture.advance(2 * DAY_MS);
    expect((await scan(fixture, node))[1]).toBe(0);
  });

  test('is read again after its rules have changed, and after an action has failed', async () => {
    const fixture = await StoreFixture.create();
    const node = new JobNode(fixture);
    await fixture.put('1');
    await scan(fixture, node);
    await fixture.configure({ lifecycle: [buildLifecycleRule({ expiration: { atMs: 0 } })] });
    const recover = failUpdates(fixture, (name) => name === `${BUCKET}/a`);
    expect(await scan(fixture, node)).toEqual([1, 1]);
    recover();
    expect(await scan(fixture, node)).toEqual([1, 0]);
  });
});

describe('after a restart', () => {
  const OPTIONS = { scanIntervalMs: 10_000, saveIntervalMs: 50 };

  test('the scan resumes, and counts every object once', async () => {
    const fixture = await StoreFixture.create();
    await fill(fixture, 1500);
    const node = new JobNode(fixture, OPTIONS).start();
    await fixture.advance(10_350);
    // The scan is throttled.
    expect([Math.round(node.replica.loads / 256), await getUsage(fixture)]).toEqual([4, null]);
    node.restart();
    await fixture.advance(3_000);
    expect(await getUsage(fixture)).toMatchObject({ objects: 1500 });
    expect(node.replica.loads).toBeLessThan(1500 + 300);
  });

  test('the scan resumes on a full disk, and does not publish a partial count', async () => {
    const lifecycle = [buildLifecycleRule({ prefix: 'z', expiration: { atMs: 0 } })];
    const fixture = await StoreFixture.create({ lifecycle });
    await fill(fixture, 1500);
    await fixture.put('data', {}, 'z');
    const node = new JobNode(fixture, OPTIONS).start();
    await fixture.advance(1);
    fixture.registers.isFull = true;
    await fixture.advance(10_350);
    node.restart();
    fixture.registers.isFull = false;
    await fixture.advance(3_000);
    expect([await fixture.read(null, 'z'), await getUsage(fixture)]).toEqual([null, null]);
    expect(node.replica.loads).toBeLessThan(1500 + 300);
  });

  test('totals that belong to an earlier cursor are not used', async () => {
    const fixture = await StoreFixture.create();
    await fill(fixture, 1500);
    const node = new JobNode(fixture, OPTIONS).start();
    await fixture.advance(10_150);
    const counts = node.replica.files.get('scan-counts') ?? '';
    await fixture.advance(200);
    node.replica.files.set('scan-counts', counts);
    node.restart();
    await fixture.advance(3_000);
    expect(await getUsage(fixture)).toBeNull();
    await fixture.advance(10_000);
    expect(await getUsage(fixture)).toMatchObject({ objects: 1500 });
  });

  test.each([
    ['was ahead when the scan was scheduled', DAY_MS, 0, 0, 6],
    ['is behind until it is corrected', 0, -DAY_MS, 0, 1],
    ['stays behind', 0, -DAY_MS, -DAY_MS, 6],
  ])('the next scan does not wait for a clock that %s', async (_, before, atStart, later, minutes) => {
    const fixture = await StoreFixture.create();
    const { registers, clock } = fixture;
    const localReplica = new MemoryReplica(registers);
    let skewMs = before;
    const clusterTime = trustLocalClock({ wallNow: () => (clock.wallNow() + skewMs) as WallMs });
    const [first, second] = [0, 1].map(() =>
      createTestObjectStore(registers, 'a', clock, { localReplica, clusterTime }),
    );
    await fill(fixture, 1);
    first?.start();
    await fixture.advance(4.5 * MINUTE_MS);
    first?.scope.stop();
    skewMs = atStart;
    second?.start();
    await fixture.advance(100);
    skewMs = later;
    await fixture.advance(minutes * MINUTE_MS);
    expect(await getUsage(fixture)).toMatchObject({ objects: 1 });
  });

  test('the next scan is not postponed', async () => {
    const fixture = await StoreFixture.create();
    const node = new JobNode(fixture).start();
    await fixture.advance(4 * MINUTE_MS);
    node.model.scope.stop();
    await fixture.advance(2 * MINUTE_MS);
    node.restart();
    await fixture.advance(1);
    expect(node.meter.value('dht_jobs_scan_age_seconds')).toBeCloseTo(360, 1);
    await fixture.advance(2_000);
    expect(await getUsage(fixture)).toMatchObject({ objects: 0 });
  });
});

describe('the orphan check', () => {
  /** Leaves two versions and an open upload under the bucket's name, as writes that lose to DeleteBucket do. */
  async function leaveOrphans(removeBucket: (fixture: StoreFixture) => Promise<unknown>): Promise<StoreFixture> {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await fixture.put('old', { legalHold: 'ON' });
    await fixture.put('new');
    await fixture.startUpload('part', 'b');
    const { entries } = fixture.registers;
    const head = entries.get(`${BUCKET}/a`);
    entries.delete(`${BUCKET}/a`);
    await removeBucket(fixture);
    if (head !== undefined) entries.set(`${BUCKET}/a`, head);
    return fixture;
  }

  async function listLeftovers(fixture: StoreFixture): Promise<readonly string[]> {
    await fixture.node.jobs.runScan();
    await fixture.node.jobs.runDueWork();
    return fixture.registers.listLiveKeys().filter((name) => name.includes(`${BUCKET}/`));
  }

  test('removes everything that a deleted bucket left behind', async () => {
    const fixture = await leaveOrphans(({ peer }) => peer.buckets.delete(BUCKET));
    expect(await listLeftovers(fixture)).toEqual([]);
  });

  test('spares, and counts only, the contents of a successor', async () => {
    const fixture = await leaveOrphans((orphaned) => orphaned.recreateBucket());
    await fixture.put('kept', {}, 'b');
    expect(await listLeftovers(fixture)).toEqual([`${BUCKET}/b`]);
    expect(await getUsage(fixture)).toMatchObject({ bytes: 4, objects: 1 });
  });

  test.each([false, true])('leaves the contents of an unknown bucket alone (name reused: %s)', async (isReused) => {
    const fixture = await leaveOrphans(async (orphaned) => {
      orphaned.registers.entries.delete(BUCKET_PREFIX + BUCKET);
      await orphaned.advance(10_000);
      if (isReused) await orphaned.peer.buckets.create(BUCKET, { owner: 'bob' }, true);
    });
    expect(await listLeftovers(fixture)).toContain(`${BUCKET}/a`);
    expect([countRows(fixture, 'version'), countRows(fixture, 'part')]).toEqual([1, 1]);
  });
});

test.each([
  [false, undefined],
  [true, 1_000],
])('a running scan is unthrottled only once standby begins: %s', async (entersStandby, objects) => {
  const fixture = await StoreFixture.create();
  const { registers, clock } = fixture;
  await fill(fixture, 1_000);
  const localReplica = new MemoryReplica(registers, 'worker');
  const scanNames = jest.spyOn(localReplica, 'scanNames');
  const hasBegun = (): boolean => scanNames.mock.calls.length > 0;
  const standby = {
    isActive: () => entersStandby && hasBegun(),
    getIdleMs: () => 0,
    waitUntilAwake: () => Promise.resolve(),
  };
  const options = { scanIntervalMs: 2_000 };
  createTestObjectStore(registers, 'worker', clock, { localReplica, standby, options }).start();
  while (!hasBegun()) await fixture.advance(50);
  await fixture.advance(100);
  expect((await getUsage(fixture))?.objects).toBe(objects);
});

describe('a large scan', () => {
  /** Returns a node whose scan waits before it reads ahead, until `resume` is called. */
  async function startStalledScan(): Promise<{ fixture: StoreFixture; node: JobNode; resume: () => void }> {
    const fixture = await StoreFixture.create();
    await fill(fixture, 1_500);
    const node = new JobNode(fixture, { scanIntervalMs: 2_000 });
    const { promise, resolve } = Promise.withResolvers<void>();
    jest.spyOn(node.replica, 'readRecords').mockImplementationOnce(async function* (pages) {
      await promise;
      yield* node.replica.readRecords(pages);
    });
    node.start();
    await fixture.advance(5_000);
    return { fixture, node, resume: resolve };
  }

  test('shows progress before it reads its first record', async () => {
    const { meter } = (await startStalledScan()).node;
    expect(meter.value('dht_jobs_scanned_records_total')).toBe(0);
    expect(meter.value('dht_jobs_scan_prefetches_total', { kind: 'name' })).toBe(1_500);
  });

  test.each([
    [25, undefined],
    [35, 1_500],
  ])('speeds up after half an hour (%i minutes)', async (minutes, objects) => {
    const { fixture, resume } = await startStalledScan();
    await fixture.advance(minutes * MINUTE_MS);
    resume();
    await fixture.advance(200);
    expect((await getUsage(fixture))?.objects).toBe(objects);
  });
});

test('during standby, a bucket is counted again only if a request may have followed its latest count', async () => {
  const fixture = await StoreFixture.create();
  let idleMs = 7 * MINUTE_MS;
  const standby = { isActive: () => idleMs > 0, getIdleMs: () => idleMs, waitUntilAwake: () => Promise.resolve() };
  const { jobs, buckets } = createTestObjectStore(fixture.registers, 'worker', fixture.clock, { standby });
  const getCurrent = async (): Promise<Usage | null> => (await jobs.getCurrentUsage(await buckets.get(BUCKET))).usage;
  await jobs.recountUsage(BUCKET);
  await fill(fixture, 1);
  await fixture.advance(8 * MINUTE_MS);
  const first = await getCurrent();
  expect(first?.objects).toBe(1);
  await fixture.advance(MINUTE_MS);
  expect(await getCurrent()).toEqual(first);
  idleMs = 0;
  await fill(fixture, 2);
  expect((await getCurrent())?.objects).toBe(2);
});

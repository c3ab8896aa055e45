import { beforeEach, describe, expect, jest, test } from '@jest/globals';
import type { BodySource } from '../../../../src/common/domain/registers/object-operation.ts';
import { MAX_CACHE_AGE_MS } from '../../../../src/common/ports/cache-invalidation.ts';
import type { BucketSettings, QuotaLimits, Usage } from '../../../../src/model/buckets/bucket.ts';
import { getMetadataLimit } from '../../../../src/model/buckets/quotas.ts';
import { BUCKET_USAGE_PREFIX, updateValue, USAGE_SUMMARY_NAME } from '../../../../src/model/buckets/usage.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import type { PutObjectInput } from '../../../../src/model/objects/objects.ts';
import type { Upload } from '../../../../src/model/uploads/upload-records.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { connectQuotas, type MissingPeer } from '../../../support/quota-peers.ts';
import { BUCKET, buildLifecycleRule, buildPut, PLAIN_OBJECT, StoreFixture } from '../../../support/store-fixture.ts';

const [STORED, FULL, RETRY] = ['stored', 'QuotaExceeded', 'DHT_ERR_OVERLOADED'];
const MIB = 2 ** 20;

/** All requests go through `fixture.peer`. */
let fixture: StoreFixture;

async function createBucket(limits: Partial<QuotaLimits>, settings: Partial<BucketSettings> = {}): Promise<void> {
  fixture = await StoreFixture.create({ quota: { bytes: null, objects: null, ...limits }, ...settings });
}

/** Returns nodes that exchange their writes. Their requests must run within `fixture.run`. */
function createCluster(getMissing = (): MissingPeer | null => null): readonly [ObjectModel, ObjectModel] {
  const createNode = (index: 0 | 1): ObjectModel =>
    createTestObjectStore(fixture.registers, `member-${index}`, fixture.clock, {
      getQuotaPeers: () => connectQuotas(() => [getMissing() ?? nodes[index === 0 ? 1 : 0].quotas]),
    });
  const nodes: readonly [ObjectModel, ObjectModel] = [createNode(0), createNode(1)];
  return nodes;
}

const beginOutage = (): MissingPeer => ({ downSince: fixture.clock.monotonicNow() });

/** Resolves to STORED or the error's code. */
const settle = (write: Promise<unknown>): Promise<string> =>
  write.then(
    () => STORED,
    (error: unknown) => (error as { code: string }).code,
  );
const write = (key: string, request: PutObjectInput, node = fixture.peer): Promise<string> =>
  settle(node.objects.put(authorizeOwner(BUCKET, key), request));
const put = (key: string, size: number, node = fixture.peer): Promise<string> =>
  write(key, buildPut(Buffer.alloc(size)), node);
const putStream = (key: string, data: BodySource): Promise<string> =>
  write(key, { ...PLAIN_OBJECT, body: { data, checksumAlgorithm: null } });
const createUpload = (): Promise<Upload> =>
  fixture.peer.uploads.create(authorizeOwner(BUCKET, 'film'), { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
const putPart = (upload: Upload, data: BodySource, node = fixture.peer): Promise<string> =>
  settle(node.uploads.putPart(upload, 1, { body: { data, checksumAlgorithm: null }, customerKey: null }));

/** A body of `count` ten-byte chunks. `taken` counts the chunks that were read. */
function source(count: number, size: number | null = null): BodySource & { taken: number } {
  const body = {
    taken: 0,
    size,
    next: () => Promise.resolve(body.taken === count ? null : Buffer.alloc(10, ++body.taken)),
  };
  return body;
}

/** Returns once the upload is reserved or refused. It sends its body when the returned function is called. */
async function startPut(key: string, size: number): Promise<() => Promise<string>> {
  const [started, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const body = source(size / 10, size);
  const result = putStream(key, { size, next: () => (started.resolve(), resumed.promise.then(() => body.next())) });
  await Promise.race([started.promise, result]);
  return () => (resumed.resolve(), result);
}

async function recount(): Promise<Usage | null> {
  await fixture.peer.jobs.recountUsage(BUCKET);
  return await fixture.peer.jobs.getUsage(await fixture.peer.buckets.get(BUCKET));
}

async function storeUsage(usage: Partial<Usage>): Promise<void> {
  const { id: bucketId } = await fixture.peer.buckets.get(BUCKET);
  const record = { bucketId, bytes: 0, objects: 0, metadataBytes: 0, countedMs: fixture.clock.wallNow(), ...usage };
  await updateValue(fixture.registers, BUCKET_USAGE_PREFIX + BUCKET, () => record);
  fixture.peer.quotas.invalidateUsage();
}

describe('the estimated usage', () => {
  const countNow = async (): Promise<Usage | null> =>
    (await fixture.peer.jobs.getCurrentUsage(await fixture.peer.buckets.get(BUCKET))).usage;
  const estimate = async (node: ObjectModel): Promise<number | undefined> =>
    (await fixture.run(node.quotas.estimateUsage(await node.buckets.get(BUCKET), countNow)))?.bytes;

  test('includes the writes of other nodes near the limit, and starts no count', async () => {
    await createBucket({ bytes: 100 });
    const [writer, idle] = createCluster();
    await fixture.run(writer.jobs.recountUsage(BUCKET));
    expect([await fixture.run(put('a', 90, writer)), await fixture.run(put('b', 20, writer))]).toEqual([STORED, FULL]);
    const recountUsage = jest.spyOn(idle.jobs, 'recountUsage');
    expect([await estimate(writer), await estimate(idle)]).toEqual([90, 90]);
    expect(recountUsage).not.toHaveBeenCalled();
  });

  test('includes the writes that a restart has removed from the ledger', async () => {
    await createBucket({ bytes: 100 });
    await recount();
    await put('a', 100);
    await fixture.advance(1_000);
    expect(await estimate(createTestObjectStore(fixture.registers, 'restarted', fixture.clock))).toBe(100);
  });

  test('includes the writes of other nodes far below the limit, which keep their shares', async () => {
    await createBucket({ bytes: 1000 });
    const [writer, idle] = createCluster();
    await fixture.run(idle.jobs.recountUsage(BUCKET));
    await fixture.advance(10);
    await fixture.run(put('a', 10, writer));
    expect(await estimate(idle)).toBe(10);
    const report = jest.spyOn(idle.quotas, 'report');
    for (const key of ['b', 'c']) expect(await fixture.run(put(key, 100, writer))).toBe(STORED);
    expect(report).not.toHaveBeenCalled();
  });

  test('includes the writes of a node that does not reply', async () => {
    await createBucket({ bytes: 1000 });
    let missing: MissingPeer | null = null;
    const [writer, idle] = createCluster(() => missing);
    await fixture.run(idle.jobs.recountUsage(BUCKET));
    await fixture.run(put('a', 10, writer));
    missing = beginOutage();
    expect(await estimate(idle)).toBe(10);
  });

  test("includes the writes that another node's restart has removed from its ledger", async () => {
    await createBucket({ bytes: 100 });
    const reader = createTestObjectStore(fixture.registers, 'reader', fixture.clock, {
      getQuotaPeers: () => connectQuotas(() => [restarted.quotas]),
    });
    await recount();
    await put('a', 100);
    await fixture.advance(1_000);
    const restarted = createTestObjectStore(fixture.registers, 'restarted', fixture.clock);
    expect(await estimate(reader)).toBe(100);
  });
});

describe('a byte quota', () => {
  test('rejects a write that exceeds it and accepts one that fits', async () => {
    await createBucket({ bytes: 100 });
    expect([await put('a', 60), await put('b', 41)]).toEqual([STORED, FULL]);
    expect([await put('b', 40), await put('c', 0)]).toEqual([STORED, STORED]);
  });

  test('credits overwrites and deletes on the same node', async () => {
    await createBucket({ bytes: 100 });
    for (let i = 0; i < 10; i++) expect(await put('a', 50)).toBe(STORED);
    expect([await put('b', 50), await put('c', 50)]).toEqual([STORED, FULL]);
    await fixture.delete('a');
    expect(await put('c', 50)).toBe(STORED);
  });

  test('rejects an object above it after the deletion of objects that the count lacks', async () => {
    await createBucket({ bytes: 100 });
    fixture.peer.quotas.release(await fixture.peer.buckets.get(BUCKET), { bytes: 80, objects: 1, metadataBytes: 0 });
    expect([await put('a', 101), await putStream('a', source(11))]).toEqual([FULL, FULL]);
    expect(await put('a', 100)).toBe(STORED);
  });

  test('holds under concurrent writes, and releases the reservation of a failed write', async () => {
    await createBucket({ bytes: 100 });
    expect(await Promise.all(['a', 'b', 'c'].map((key) => put(key, 50)))).toEqual([STORED, STORED, FULL]);
    await fixture.delete('a');
    const precondition = { id: 'never', holds: () => false };
    expect(await write('b', { ...buildPut(Buffer.alloc(50)), precondition })).toBe('PreconditionFailed');
    expect(await put('d', 50)).toBe(STORED);
  });

  test('rejects a body of known length before reading it, and cuts off others at the limit', async () => {
    await createBucket({ bytes: 45 });
    const [known, unknown, small] = [source(5, 50), source(1000), source(4)];
    expect([await putStream('a', known), known.taken]).toEqual([FULL, 0]);
    expect([await putStream('a', unknown), unknown.taken]).toEqual([FULL, 5]);
    expect(fixture.registers.listLiveKeys()).not.toContain(`${BUCKET}/a`);
    expect(await putStream('a', small)).toBe(STORED);
  });

  test('counts uploaded parts, and releases them when the upload is aborted', async () => {
    await createBucket({ bytes: 45 });
    const upload = await createUpload();
    expect([await putPart(upload, source(4)), await putPart(upload, source(4))]).toEqual([STORED, FULL]);
    expect(await put('a', 10)).toBe(FULL);
    await fixture.peer.uploads.abort(upload);
    expect(await put('a', 45)).toBe(STORED);
  });

  test('releases space only once when an upload is aborted concurrently', async () => {
    await createBucket({ bytes: 100 });
    const upload = await createUpload();
    expect(await putPart(upload, source(4))).toBe(STORED);
    await Promise.allSettled([1, 2, 3, 4].map(() => fixture.peer.uploads.abort(upload)));
    expect([await put('a', 101), await put('a', 100)]).toEqual([FULL, STORED]);
  });

  test('charges nothing for completing an upload, then counts its parts as the object', async () => {
    await createBucket({ bytes: 45 });
    const upload = await createUpload();
    expect([await putPart(upload, source(2)), await putPart(upload, source(2))]).toEqual([STORED, STORED]);
    expect(await put('a', 10)).toBe(FULL);
    expect(await recount()).toMatchObject({ bytes: 40, objects: 0 });
    await fixture.complete(upload);
    expect(await recount()).toMatchObject({ bytes: 20, objects: 1 });
    expect(await put('a', 25)).toBe(STORED);
  });
});

test('an object quota counts versions and always allows deletes', async () => {
  await createBucket({ objects: 2 }, { versioning: 'enabled' });
  expect([await put('a', 5), await put('a', 5), await put('b', 5)]).toEqual([STORED, STORED, FULL]);
  await fixture.delete('a');
  // Both versions count; the delete marker does not.
  expect(await recount()).toMatchObject({ bytes: 10, objects: 2 });
});

describe('an overwrite at the limit', () => {
  test.each(['off', 'suspended'] as const)('is charged only for its growth with versioning %s', async (versioning) => {
    await createBucket({ bytes: 100, objects: 2 }, { versioning });
    expect([await put('a', 80), await put('b', 20)]).toEqual([STORED, STORED]);
    expect([await put('a', 81), await put('a', 80), await put('a', 70)]).toEqual([FULL, STORED, STORED]);
    expect([await putStream('a', source(9)), await putStream('a', source(8))]).toEqual([FULL, STORED]);
    expect([await put('b', 21), await put('c', 0)]).toEqual([FULL, FULL]);
    expect(await recount()).toMatchObject({ bytes: 100, objects: 2 });
  });

  test('can be a multipart upload or a copy in place', async () => {
    await createBucket({ objects: 1 });
    await put('a', 2 * MIB);
    const authz = await fixture.authorize('a', fixture.peer);
    const options = { wantBody: true, versionId: null, customerKey: null } as const;
    const found = await fixture.peer.reader.get(authz, options);
    if (found.kind === 'absent') throw new Error('The object is missing.');
    await fixture.peer.objects.copy(authz, found, { ...PLAIN_OBJECT, checksumAlgorithm: null });
    await fixture.complete(await fixture.startUpload('part'));
    expect([await fixture.read(), await put('b', 0)]).toEqual(['part', FULL]);
  });

  test.each([100, 120])('runs beside other overwrites and a new object, with a quota of %d bytes', async (bytes) => {
    await createBucket({ bytes });
    for (const key of 'abcd') await put(key, 20);
    const overwrites = [];
    for (const key of 'abcd') overwrites.push(await startPut(key, 20));
    expect([await put('e', bytes - 79), await put('e', bytes - 80)]).toEqual([FULL, STORED]);
    expect(await Promise.all(overwrites.map((finish) => finish()))).toEqual([STORED, STORED, STORED, STORED]);
    expect(await put('f', 1)).toBe(FULL);
  });

  test('lends no space that it would free, or that a delete has freed already', async () => {
    await createBucket({ bytes: 100 });
    expect([await put('a', 50), await put('b', 50)]).toEqual([STORED, STORED]);
    const finish = await startPut('a', 30);
    expect(await put('c', 1)).toBe(FULL);
    await fixture.delete('a');
    expect([await put('c', 21), await put('c', 20), await finish()]).toEqual([FULL, STORED, STORED]);
  });

  test('is told apart from a new object at every step of a commit', async () => {
    for (let delay = 0; delay < 300; delay += 3) {
      await createBucket({ bytes: 130 });
      // Otherwise the usage's lower bound of zero would hide a credit that is too large.
      await put('other', 30);
      await put('a', 30);
      const finishes = [await startPut('a', 30), await startPut('b', 30)];
      const writes = finishes.map((finish) => finish());
      for (let step = 0; step < delay; step++) await Promise.resolve();
      const results = await Promise.all([put('c', 41), put('d', 40), ...writes]);
      expect([delay, ...results]).toEqual([delay, FULL, STORED, STORED, STORED]);
    }
  });

  test.each([
    [100, [FULL, FULL, FULL, FULL]],
    [130, [STORED, FULL, FULL, FULL]],
    [200, [STORED, STORED, STORED, STORED]],
  ])(
    'loses its credit if versioning is enabled during the upload, with a quota of %d bytes',
    async (bytes, results) => {
      await createBucket({ bytes });
      await put('other', 20);
      for (const key of 'abcd') await put(key, 20);
      const overwrites = [];
      for (const key of 'abcd') overwrites.push(await startPut(key, 20));
      await fixture.peer.buckets.update(BUCKET, () => ({ versioning: 'enabled' }));
      expect(await Promise.all(overwrites.map((finish) => finish()))).toEqual(results);
      const free = bytes - 100 - 20 * results.filter((result) => result === STORED).length;
      expect([await put('e', free + 1), await put('e', free)]).toEqual([FULL, STORED]);
    },
  );

  test.each(['copy', 'completion'])(
    'loses its credit if versioning is enabled just before a %s commits',
    async (kind) => {
      await createBucket(kind === 'copy' ? { bytes: 3 * MIB } : { objects: 1 });
      await put('a', 2 * MIB);
      const authz = await fixture.authorize('a', fixture.peer);
      const found = await fixture.peer.reader.get(authz, { wantBody: true, versionId: null, customerKey: null });
      if (found.kind === 'absent') throw new Error('The object is missing.');
      const upload = await fixture.peer.uploads.create(authz, { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
      await putPart(upload, source(1));
      const { quotas, buckets, objects, uploads } = fixture.peer;
      const reserve = quotas.reserve.bind(quotas);
      jest.spyOn(quotas, 'reserve').mockImplementation(async (bucket, request) => {
        const reservation = await reserve(bucket, request);
        await buckets.update(BUCKET, () => ({ versioning: 'enabled' }));
        return reservation;
      });
      const result =
        kind === 'copy'
          ? objects.copy(authz, found, { ...PLAIN_OBJECT, checksumAlgorithm: null })
          : uploads.complete(authz, upload.id, { parts: [{ number: 1, etag: null, checksum: null }] });
      expect(await settle(result)).toBe(FULL);
    },
  );

  test('gets no credit for a version that it keeps', async () => {
    await createBucket({ bytes: 100 }, { versioning: 'enabled' });
    expect([await put('a', 60), await put('a', 60)]).toEqual([STORED, FULL]);
    await fixture.configure({ versioning: 'suspended' });
    expect([await put('a', 60), await put('a', 40)]).toEqual([FULL, STORED]);
    await fixture.configure({ versioning: 'enabled' });
    expect(await put('a', 40)).toBe(FULL);
  });
});

describe('the metadata limit', () => {
  test.each([
    [{ bytes: 1, objects: null }, 64 * MIB],
    [{ bytes: null, objects: 1 }, 64 * MIB],
    [{ bytes: 1024 * MIB, objects: null }, 1024 * MIB],
    [{ bytes: null, objects: 32 * 1024 }, 1024 * MIB],
    [{ bytes: 4096 * MIB, objects: 32 * 1024 }, 1024 * MIB],
  ])('of the quota %j is %d bytes', (limits, expected) => {
    expect(getMetadataLimit(limits)).toBe(expected);
  });

  test.each<[string, (i: number) => Promise<unknown>]>([
    ['empty objects', (i) => fixture.put('', {}, `key-${i}`)],
    ['delete markers', (i) => fixture.delete(`key-${i}`)],
    ['open uploads', createUpload],
    ['empty parts', async () => await fixture.startUpload('')],
  ])('bounds %s, which the scan counts like the writer', async (_name, add) => {
    await createBucket({ bytes: 1 }, { versioning: 'enabled' });
    await storeUsage({ metadataBytes: 64 * MIB - 10_000 });
    let count = 0;
    while (count < 100 && (await settle(add(count))) === STORED) count++;
    expect(count).toBeGreaterThan(5);
    expect(count).toBeLessThan(40);
    expect((await recount())?.metadataBytes).toBeGreaterThan(9_000);
    expect((await recount())?.metadataBytes).toBeLessThanOrEqual(10_000);
  });

  test('bounds tags and ACLs that are added later, but never blocks their removal or a lock', async () => {
    await createBucket({ bytes: 100 });
    for (const key of ['a', 'b']) await fixture.put('', {}, key);
    await storeUsage({ metadataBytes: 64 * MIB - 1000 });
    const text = 'x'.repeat(600);
    const tag = (key: string): Promise<string> => settle(fixture.update(null, { tags: [['name', text]] }, key));
    expect([await tag('a'), await tag('a'), await tag('b')]).toEqual([STORED, STORED, FULL]);
    const acl = [{ grantee: { user: text }, permission: 'READ' }] as const;
    expect(await settle(fixture.update(null, { acl }, 'b'))).toBe(FULL);
    await fixture.update(null, { tags: [] });
    expect(await tag('b')).toBe(STORED);
    await storeUsage({ metadataBytes: 65 * MIB });
    await fixture.update(null, { tags: [] }, 'b');
    expect(await fixture.update(null, { retention: { mode: 'COMPLIANCE', untilMs: 1e15 } })).toBe(true);
  });

  test('still lets a delete marker hide an object', async () => {
    await createBucket({ bytes: 100 }, { versioning: 'enabled' });
    await fixture.put('data');
    await storeUsage({ metadataBytes: 64 * MIB });
    expect([await settle(fixture.delete()), await settle(fixture.delete())]).toEqual([STORED, FULL]);
  });
});

test('a scan includes writes through other nodes', async () => {
  await createBucket({ bytes: 100 });
  expect([await put('a', 60), await put('b', 60, fixture.node)]).toEqual([STORED, STORED]);
  await fixture.node.jobs.runScan();
  await fixture.advance(2_000);
  expect(await put('c', 1)).toBe(FULL);
  await fixture.delete('b');
  expect(await put('c', 40)).toBe(STORED);
});

test('a scan that finds the same usage still credits deletes through other nodes', async () => {
  await createBucket({ bytes: 100 });
  await recount();
  expect(await put('a', 60)).toBe(STORED);
  await fixture.node.objects.delete(authorizeOwner(BUCKET, 'a'), {});
  await fixture.advance(1);
  await fixture.peer.jobs.runScan();
  expect(await put('a', 100)).toBe(STORED);
});

test.each(['recount', 'scan'])('a %s takes effect even if the previous one has a future timestamp', async (kind) => {
  await createBucket({ bytes: 100 });
  await storeUsage({ bytes: 40, countedMs: 1e15 });
  await updateValue(fixture.registers, USAGE_SUMMARY_NAME, () => ({ countedMs: 1e15, newestMs: 1e15 }));
  expect([await put('a', 60), await put('b', 40)]).toEqual([STORED, FULL]);
  await fixture.advance(1);
  await (kind === 'scan' ? fixture.peer.jobs.runScan() : recount());
  expect(await put('b', 40)).toBe(STORED);
});

test('a re-created bucket does not inherit the usage of its predecessor', async () => {
  await createBucket({ bytes: 100 });
  await put('a', 100);
  await recount();
  await fixture.node.objects.delete(authorizeOwner(BUCKET, 'a'), {});
  await fixture.recreateBucket({ quota: { bytes: 100, objects: null } });
  expect(await put('a', 100)).toBe(STORED);
});

test('writes read the usage once in a while, and never without a quota', async () => {
  const countReads = async (): Promise<number> => {
    let reads = 0;
    fixture.failReads((name) => name === USAGE_SUMMARY_NAME && ++reads < 0);
    await Promise.all(Array.from({ length: 10 }, (_, i) => put(String(i), 1000)));
    await put('last', 1000);
    return reads;
  };
  await createBucket({ objects: 100 });
  expect(await countReads()).toBe(1);
  fixture = await StoreFixture.create();
  expect([await countReads(), await fixture.read(null, 'last')]).toEqual([0, '\0'.repeat(1000)]);
});

describe('after a restart', () => {
  async function restart(): Promise<ObjectModel> {
    await fixture.advance(1_000);
    return createTestObjectStore(fixture.registers, 'restarted', fixture.clock);
  }

  test.each([false, true])('earlier writes still count (measured before them: %s)', async (isMeasured) => {
    await createBucket({ bytes: 100 });
    if (isMeasured) await recount();
    expect([await put('a', 30), await putPart(await createUpload(), source(3))]).toEqual([STORED, STORED]);
    const node = await restart();
    expect(await Promise.all([put('b', 41, node), put('c', 40, node), put('d', 1, node)])).toEqual([
      FULL,
      STORED,
      FULL,
    ]);
  });

  test.each([
    [false, 'DHT_ERR_OVERLOADED'],
    [true, STORED],
  ])('if the count fails and a measurement exists (%s), a write yields %s', async (isMeasured, expected) => {
    await createBucket({ bytes: 100 });
    await put('a', 60);
    if (isMeasured) await recount();
    const node = await restart();
    const recover = fixture.failReads((name) => name === `${BUCKET}/`);
    expect([await put('b', 1, node), await put('c', 41, node)]).toEqual([expected, RETRY]);
    recover();
    await fixture.advance(10_000);
    await put('c', 41, node);
    await fixture.advance(1);
    expect([await put('c', 41, node), await put('c', 39, node)]).toEqual([FULL, STORED]);
  });
});

describe('on two nodes', () => {
  test.each([
    ['delete', STORED],
    ['upload', FULL],
  ])('a new quota soon takes account of the %s of a node that had not seen it', async (request, result) => {
    fixture = await StoreFixture.create();
    const [a, b] = createCluster();
    await fixture.run(put('a', 50, b));
    await fixture.run(a.buckets.update(BUCKET, () => ({ quota: { bytes: 100, objects: null } })));
    expect((await b.buckets.get(BUCKET)).quota).toBeNull();
    await fixture.run<unknown>(
      request === 'delete' ? b.objects.delete(authorizeOwner(BUCKET, 'a'), {}) : put('b', 50, b),
    );
    await fixture.advance(2 * MAX_CACHE_AGE_MS);
    expect(await fixture.run(put('c', request === 'delete' ? 100 : 50, a))).toBe(result);
  });

  test('writes far below the quota send no message, again after a measurement', async () => {
    await createBucket({ bytes: 1000 });
    const [a, b] = createCluster();
    const reports = [a, b].map(({ quotas }) => jest.spyOn(quotas, 'report'));
    const countExchanges = async (size: number): Promise<number> => {
      for (const report of reports) report.mockClear();
      for (let i = 0; i < 10; i++) expect(await fixture.run(put(`${size}-${i}`, size, i % 2 ? a : b))).toBe(STORED);
      return reports.flatMap(({ mock }) => mock.calls).length;
    };
    expect(await countExchanges(30)).toBe(0);
    expect(await countExchanges(31)).toBeGreaterThan(0);
    await fixture.advance(10);
    await recount();
    await fixture.advance(2_000);
    expect(await countExchanges(15)).toBe(0);
  });

  test('refusals share exchanges at a bounded rate, and start no count', async () => {
    await createBucket({ bytes: 100 });
    const [a, b] = createCluster();
    await fixture.run(put('a', 100, b));
    const [report, count] = [jest.spyOn(b.quotas, 'report'), jest.spyOn(a.jobs, 'recountUsage')];
    const startMs = fixture.clock.wallNow();
    for (let round = 0; round < 10; round++) {
      const results = await fixture.run(Promise.all(Array.from({ length: 20 }, () => put('b', 1, a))));
      expect(new Set(results)).toEqual(new Set([FULL]));
    }
    expect(report.mock.calls.length).toBeLessThanOrEqual(1 + (fixture.clock.wallNow() - startMs) / 5);
    expect(report.mock.calls.length).toBeLessThanOrEqual(20);
    expect(count).not.toHaveBeenCalled();
  });

  test.each([
    ['deletes', 10_000, true, STORED],
    ['writes', 10_000, false, FULL],
    ['deletes', 1_000, true, STORED],
  ])('one count finds the last %s before each outage, %d ms apart', async (_title, uptimeMs, deletes, expected) => {
    await createBucket({ bytes: 100 });
    let missing: MissingPeer | null = null;
    const [a, b] = createCluster(() => missing);
    const count = jest.spyOn(a.jobs, 'recountUsage');
    for (const outage of [1, 2]) {
      missing = null;
      await fixture.advance(uptimeMs);
      expect([await fixture.run(put('a', 100, b)), await fixture.run(put('b', 101, a))]).toEqual([STORED, FULL]);
      await b.objects.delete(authorizeOwner(BUCKET, 'a'), {});
      if (!deletes)
        expect([await fixture.run(put('b', 101, a)), await fixture.run(put('a', 100, b))]).toContain(STORED);
      await fixture.advance(10);
      missing = beginOutage();
      expect(await fixture.run(put('b', 100, a))).toBe(expected);
      for (let i = 0; i < 5; i++) expect(await fixture.run(put('c', 1, a))).toBe(FULL);
      expect(count).toHaveBeenCalledTimes(outage);
      await a.objects.delete(authorizeOwner(BUCKET, 'b'), {});
    }
  });

  test.each([
    ['deletes', 100, STORED],
    ['writes', 0, FULL],
  ])('the %s of a node between two outages are found without an exchange in between', async (_title, size, result) => {
    await createBucket({ bytes: 100 });
    await fixture.advance(10);
    let missing: MissingPeer | null = beginOutage();
    const [a, b] = createCluster(() => missing);
    expect([await fixture.run(put('a', size, a)), await fixture.run(put('b', 101, a))]).toEqual([STORED, FULL]);
    await fixture.advance(10);
    missing = null;
    expect(await fixture.run(put('a', 100 - size, b))).toBe(STORED);
    await fixture.advance(10);
    missing = beginOutage();
    expect(await fixture.run(put('b', 100, a))).toBe(result);
  });

  test('no count covers a node that is only cut off, because it may still delete', async () => {
    await createBucket({ bytes: 100 });
    await fixture.advance(10);
    const [a, b] = createCluster(() => ({ downSince: null }));
    expect(await fixture.run(put('a', 100, a))).toBe(STORED);
    await fixture.run(b.objects.delete(authorizeOwner(BUCKET, 'a'), {}));
    expect(await fixture.run(put('b', 100, a))).toBe(RETRY);
    await fixture.advance(10_000);
    expect(await fixture.run(put('b', 100, a))).toBe(STORED);
  });

  test('a node that often misses an exchange causes few counts, no wrong refusal and no excess', async () => {
    await createBucket({ bytes: 100 });
    let isSlow = false;
    const [a, b] = createCluster(() => (isSlow ? { downSince: null } : null));
    const count = jest.spyOn(a.jobs, 'recountUsage');
    const results = new Set<string>();
    for (let round = 0; round < 60; round++) {
      isSlow = false;
      expect([await fixture.run(put('a', 100, b)), await fixture.run(put('b', 50, a))]).toEqual([STORED, FULL]);
      await b.objects.delete(authorizeOwner(BUCKET, 'a'), {});
      await fixture.advance(10_000);
      isSlow = true;
      results.add(await fixture.run(put('b', 100, a)));
      expect(await fixture.run(put('c', 101, a))).not.toBe(STORED);
      await a.objects.delete(authorizeOwner(BUCKET, 'b'), {});
    }
    expect(results).toEqual(new Set([STORED, RETRY]));
    expect(count.mock.calls.length).toBeLessThanOrEqual(7);
  });

  test('until the count after an outage succeeds, a write that does not fit must retry, and deletes work', async () => {
    await createBucket({ bytes: 100 }, { versioning: 'enabled' });
    const [a] = createCluster(() => outage);
    await put('a', 10);
    await storeUsage({ bytes: 100, metadataBytes: 64 * MIB });
    await fixture.advance(10);
    const outage = beginOutage();
    jest.spyOn(a.jobs, 'recountUsage').mockResolvedValueOnce(false);
    expect(await fixture.run(put('b', 90, a))).toBe(RETRY);
    await fixture.run(a.objects.delete(authorizeOwner(BUCKET, 'a'), {}));
    await fixture.advance(10_000);
    expect([await fixture.run(put('b', 91, a)), await fixture.run(put('b', 90, a))]).toEqual([FULL, STORED]);
  });

  test.each([
    ['written', 80, FULL],
    ['freed', 0, STORED],
  ])('a quota that is set again counts what was %s without it', async (_title, size, expected) => {
    await createBucket({ bytes: 100 });
    const [a, b] = createCluster();
    const setQuota = async (quota: QuotaLimits | null): Promise<void> => {
      await fixture.advance(10);
      await fixture.run(a.buckets.update(BUCKET, () => ({ quota })));
      await b.buckets.findUncached(BUCKET);
    };
    expect(await fixture.run(put('a', 80 - size, b))).toBe(STORED);
    await setQuota(null);
    expect(await fixture.run(put('a', size, b))).toBe(STORED);
    await setQuota({ bytes: 100, objects: null });
    expect(await fixture.run(put('b', 21, b))).toBe(expected);
  });

  test('a lifecycle rule frees space for the other node', async () => {
    await createBucket({ bytes: 100 }, { lifecycle: [buildLifecycleRule({ expiration: { days: 1 } })] });
    const [a, b] = createCluster();
    expect([await fixture.run(put('a', 100, a)), await fixture.run(put('b', 100, a))]).toEqual([STORED, FULL]);
    await fixture.advance(3 * 86_400_000);
    await fixture.run(b.jobs.runScan());
    expect([await fixture.run(put('b', 100, a)), await fixture.run(put('c', 1, b))]).toEqual([STORED, FULL]);
  });
});

describe.each([{ bytes: 1000, objects: null }, null])('if the quota changes to %j', (quota) => {
  test('a body of unknown length may outgrow the previous one', async () => {
    await createBucket({ bytes: 100 });
    const body = source(20);
    const next = async (): Promise<Buffer | null> => {
      if (body.taken === 5) await fixture.peer.buckets.update(BUCKET, () => ({ quota }));
      return await body.next();
    };
    expect(await putStream('a', { size: null, next })).toBe(STORED);
  });

  test('an overwrite may keep its previous version', async () => {
    await createBucket({ bytes: 100 });
    await put('a', 60);
    const finish = await startPut('a', 60);
    await fixture.peer.buckets.update(BUCKET, () => ({ quota, versioning: 'enabled' }));
    expect(await finish()).toBe(STORED);
  });
});

describe.each(['object', 'part'])('a slow %s', (kind) => {
  /** Like `startPut`, for either kind. */
  async function start(size: number, node: ObjectModel): Promise<() => Promise<string>> {
    const [started, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const body = source(size / 10, size);
    const data = { size, next: () => (started.resolve(), resumed.promise.then(() => body.next())) };
    const result =
      kind === 'part'
        ? putPart(await fixture.run(createUpload()), data, node)
        : write(`slow-${size}`, { ...PLAIN_OBJECT, body: { data, checksumAlgorithm: null } }, node);
    await fixture.run(started.promise);
    return () => (resumed.resolve(), fixture.run(result));
  }

  async function setQuota(bytes: number, node: ObjectModel): Promise<void> {
    await fixture.advance(10);
    await fixture.run(node.buckets.update(BUCKET, () => ({ quota: { bytes, objects: null } })));
    await fixture.advance(MAX_CACHE_AGE_MS);
  }

  test.each<[string, number | null, readonly number[]]>([
    ['is counted again', 1000, [990]],
    ['is counted again, among others', 1000, [100, 110, 120, 130, 140, 150, 160]],
    ['gets a lower quota', 10_000, [990]],
    ['gets its first quota', null, [990]],
  ])('is known to all nodes once it is stored, if the bucket %s meanwhile', async (_, bytes, sizes) => {
    fixture = await StoreFixture.create({ quota: bytes === null ? null : { bytes, objects: null } });
    const [writer, other] = createCluster();
    const uploads = [];
    for (const size of sizes) uploads.push(await start(size, writer));
    await setQuota(1000, other);
    for (const finish of uploads) expect(await finish()).toBe(STORED);
    const usage = other.quotas.estimateUsage(await other.buckets.get(BUCKET), () => Promise.resolve(null));
    expect((await fixture.run(usage))?.bytes).toBe(sizes.reduce((a, b) => a + b));
    expect(await fixture.run(put('later', 200, other))).toBe(FULL);
  });

  test('is charged exactly once on a single node that got its quota meanwhile', async () => {
    fixture = await StoreFixture.create();
    const finish = await start(90, fixture.peer);
    await setQuota(100, fixture.peer);
    expect([await finish(), await put('a', 11), await put('a', 10)]).toEqual([STORED, FULL, STORED]);
  });
});

test.each([0, 30, 60])('a measurement that saw %d of the 60 bytes written during it changes nothing', async (bytes) => {
  await createBucket({ bytes: 100 });
  const countedMs = fixture.clock.wallNow();
  await fixture.advance(10);
  expect([await put('a', 30), await put('b', 30)]).toEqual([STORED, STORED]);
  await fixture.advance(10);
  await storeUsage({ bytes, countedMs });
  expect([await put('c', 41), await put('c', 40)]).toEqual([FULL, STORED]);
});

describe.each([
  ['the same', 0],
  ['another', 1],
] as const)('an abort through %s node', (_name, aborter) => {
  let nodes: readonly [ObjectModel, ObjectModel];
  let upload: Upload;
  const putObject = (key: string, size: number): Promise<string> => fixture.run(put(key, size, nodes[0]));
  const sendPart = (data: BodySource): Promise<string> => fixture.run(putPart(upload, data, nodes[0]));
  const abort = (): Promise<void> => nodes[aborter].uploads.abort(upload);

  beforeEach(async () => {
    await createBucket({ bytes: 100 });
    [nodes, upload] = [createCluster(), await createUpload()];
  });

  test('frees the quota of a part in flight, and cuts the part off', async () => {
    const [started, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const body = source(9, 90);
    const next = (): Promise<Buffer | null> => (started.resolve(), resumed.promise.then(() => body.next()));
    const part = putPart(upload, { size: 90, next }, nodes[0]);
    await started.promise;
    await abort();
    expect(await putObject('a', 60)).toBe(STORED);
    resumed.resolve();
    expect([await part, await putObject('b', 41), await putObject('b', 40)]).toEqual(['NoSuchUpload', FULL, STORED]);
  });

  test.each([false, true])('frees stored parts exactly once (measured: %s)', async (isMeasured) => {
    expect([await putObject('a', 10), await sendPart(source(8)), await putObject('b', 11)]).toEqual([
      STORED,
      STORED,
      FULL,
    ]);
    await fixture.advance(10);
    if (isMeasured) await recount();
    await fixture.advance(3_000);
    await abort();
    expect([await putObject('b', 91), await putObject('b', 90)]).toEqual([FULL, STORED]);
  });

  test('frees parts that a count saw before it, but published after it', async () => {
    const countedMs = fixture.clock.wallNow();
    await sendPart(source(8));
    await fixture.advance(1_000);
    await abort();
    await fixture.advance(10_000);
    await storeUsage({ bytes: 80, countedMs });
    await fixture.advance(8_000);
    expect([await putObject('b', 101), await putObject('b', 100)]).toEqual([FULL, STORED]);
  });

  test('refuses a part that starts just after it', async () => {
    await abort();
    expect([await sendPart(source(8)), await putObject('a', 100)]).toEqual(['NoSuchUpload', STORED]);
  });
});

describe('on a single node, space that the latest measurement counted', () => {
  const createNode = (): ObjectModel =>
    createTestObjectStore(fixture.registers, 'single', fixture.clock, { isSingleNode: () => true });

  test.each(['abort', 'delete'])('is freed by the next request, if that is: %s', async (request) => {
    await createBucket({ bytes: 100 });
    const [node, upload] = [createNode(), await createUpload()];
    expect([await put('a', 40, node), await putPart(upload, source(4))]).toEqual([STORED, STORED]);
    await node.jobs.recountUsage(BUCKET);
    await (request === 'abort' ? node.uploads.abort(upload) : node.objects.delete(authorizeOwner(BUCKET, 'a'), {}));
    expect([await put('b', 61, node), await put('b', 60, node)]).toEqual([FULL, STORED]);
  });

  test('is freed by an abort while another part is in flight', async () => {
    await createBucket({ bytes: 100 });
    const [node, upload] = [createNode(), await createUpload()];
    await putPart(upload, source(4));
    await node.jobs.recountUsage(BUCKET);
    const [started, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<null>()];
    const data = { size: 40, next: () => (started.resolve(), resumed.promise) };
    const part = settle(
      node.uploads.putPart(upload, 2, { body: { data, checksumAlgorithm: null }, customerKey: null }),
    );
    await started.promise;
    await node.uploads.abort(upload);
    expect([await put('b', 101, node), await put('b', 100, node)]).toEqual([FULL, STORED]);
    resumed.resolve(null);
    await part;
  });
});

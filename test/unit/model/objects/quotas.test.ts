/** Quota enforcement and usage counting. */
import { beforeEach, describe, expect, test } from '@jest/globals';
import type { Authorization } from '../../../../src/model/access/decision.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { BodySource, PutOutcome } from '../../../../src/common/domain/object-operation.ts';
import type { BucketSettings, QuotaLimits } from '../../../../src/model/objects/bucket.ts';
import type { Upload } from '../../../../src/model/objects/multipart-uploads.ts';
import type { ObjectModel } from '../../../../src/model/objects/object-model.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { createTestObjectStore, authorizeOwner } from '../../../support/object-model-factory.ts';

const UNCONDITIONAL = { condition: { kind: 'none' }, opId: null } as const;
const WRITE = { ...UNCONDITIONAL, contentType: '', meta: [] } as const;

let registers: MemoryObjects;
let store: ObjectModel;

async function createBucket(limits: QuotaLimits, settings: Partial<BucketSettings> = {}): Promise<void> {
  await store.buckets.create('photos', { owner: 'anna', quota: { ...limits, used: null }, ...settings }, false);
}

const put = (key: string, size: number, node = store): Promise<PutOutcome> =>
  node.objects.put(authorizeOwner('photos', key), { ...WRITE, body: Buffer.alloc(size) });
const remove = (key: string): Promise<{ readonly kind: string }> =>
  store.objects.delete(authorizeOwner('photos', key), UNCONDITIONAL);

/** A body of `count` ten-byte chunks. `taken` counts the chunks that were read. */
function source(count: number, size: number | null = null): BodySource & { taken: number } {
  const body = {
    taken: 0,
    size,
    next: () => Promise.resolve(body.taken === count ? null : Buffer.alloc(10, ++body.taken)),
  };
  return body;
}
const putStream = (key: string, body: BodySource): Promise<PutOutcome> =>
  store.objects.putStream(authorizeOwner('photos', key), {
    ...WRITE,
    source: body,
    expectedSize: null,
    verify: () => null,
  });

/** Creates a multipart upload. */
async function createUpload(): Promise<{
  authz: Authorization;
  upload: Upload;
  part: (body: BodySource) => Promise<PutOutcome>;
}> {
  const authz = authorizeOwner('photos', 'film');
  const upload = await store.uploads.create({
    bucket: 'photos',
    key: 'film',
    owner: null,
    contentType: '',
    meta: [],
    storageClass: null,
    checksum: null,
  });
  const part = (body: BodySource): Promise<PutOutcome> =>
    store.uploads.putPart(upload, 1, { ...WRITE, source: body, expectedSize: null, verify: () => null });
  return { authz, upload, part };
}

const FULL = { kind: 'not-applied', code: 'DHT_ERR_QUOTA_EXCEEDED' };
const STORED = { kind: 'stored' };

beforeEach(() => {
  registers = new MemoryObjects();
  store = createTestObjectStore(registers, ALL_RULES);
});

describe('a byte quota', () => {
  test('rejects a write that exceeds it and accepts one that fits', async () => {
    await createBucket({ bytes: 100, objects: null });
    expect(await put('a', 60)).toMatchObject(STORED);
    expect(await put('b', 41)).toMatchObject(FULL);
    expect(await put('b', 40)).toMatchObject(STORED);
    expect(await put('c', 0)).toMatchObject(STORED);
  });

  test('credits overwrites and deletes on the same node', async () => {
    await createBucket({ bytes: 100, objects: null });
    for (let i = 0; i < 10; i++) expect(await put('a', 50)).toMatchObject(STORED);
    expect(await put('b', 50)).toMatchObject(STORED);
    expect(await put('c', 50)).toMatchObject(FULL);
    expect(await remove('a')).toMatchObject({ kind: 'deleted' });
    expect(await put('c', 50)).toMatchObject(STORED);
  });

  test('holds under concurrent writes, and releases the reservation of a failed write', async () => {
    await createBucket({ bytes: 100, objects: null });
    const outcomes = await Promise.all(['a', 'b', 'c'].map((key) => put(key, 50)));
    expect(outcomes.filter(({ kind }) => kind === 'stored')).toHaveLength(2);
    await remove('a');
    const write = { ...WRITE, condition: { kind: 'absent' }, body: Buffer.alloc(50) } as const;
    expect(await store.objects.put(authorizeOwner('photos', 'b'), write)).toMatchObject({
      kind: 'precondition-failed',
    });
    expect(await put('d', 50)).toMatchObject(STORED);
  });

  test('rejects a body of known length before reading it, and cuts off others at the limit', async () => {
    await createBucket({ bytes: 45, objects: null });
    const [known, unknown, small] = [source(5, 50), source(1000), source(4)];
    expect(await putStream('a', known)).toMatchObject(FULL);
    expect(known.taken).toBe(0);
    expect(await putStream('a', unknown)).toMatchObject(FULL);
    expect(unknown.taken).toBe(5);
    expect(registers.listLiveKeys()).not.toContain('photos/a');
    expect(await putStream('a', small)).toMatchObject(STORED);
  });

  test('counts uploaded parts, and releases them when the upload is aborted', async () => {
    await createBucket({ bytes: 45, objects: null });
    const { upload, part } = await createUpload();
    expect(await part(source(4))).toMatchObject(STORED);
    expect(await part(source(4))).toMatchObject(FULL);
    expect(await put('a', 10)).toMatchObject(FULL);
    await store.uploads.discard(upload);
    expect(await put('a', 45)).toMatchObject(STORED);
  });

  test('releases space only once when an upload is aborted concurrently', async () => {
    await createBucket({ bytes: 100, objects: null });
    const { upload, part } = await createUpload();
    expect(await part(source(4))).toMatchObject(STORED);
    registers.beforeOperation = async (operation) => {
      if (operation === 'delete') await new Promise(setImmediate);
    };
    await Promise.all([1, 2, 3, 4].map(() => store.uploads.discard(upload)));
    expect(await put('a', 101)).toMatchObject(FULL);
  });

  test('charges nothing for completing an upload, then counts its parts as the object', async () => {
    await createBucket({ bytes: 45, objects: null });
    const { authz, upload, part } = await createUpload();
    expect(await part(source(2))).toMatchObject(STORED);
    expect(await part(source(2))).toMatchObject(STORED);
    expect(await put('a', 10)).toMatchObject(FULL);
    await store.usage.count('photos');
    expect((await store.buckets.get('photos')).quota?.used).toMatchObject({ bytes: 40, objects: 0 });
    const parts = [{ number: 1, etag: null, checksum: null }];
    const write = { condition: { kind: 'none' }, isIfMatch: false, checksum: null } as const;
    await store.uploads.complete(authz, upload.id, parts, write);
    await store.usage.count('photos');
    expect((await store.buckets.get('photos')).quota?.used).toMatchObject({ bytes: 20, objects: 1 });
    expect(await put('a', 25)).toMatchObject(STORED);
  });
});

test('an object quota counts versions and always allows deletes', async () => {
  await createBucket({ bytes: null, objects: 2 }, { versioning: 'enabled' });
  for (const key of ['a', 'a']) expect(await put(key, 5)).toMatchObject(STORED);
  expect(await put('b', 5)).toMatchObject(FULL);
  expect(await remove('a')).toMatchObject({ kind: 'deleted' });
  await store.usage.count('photos');
  // Both versions count; the delete marker does not.
  expect((await store.buckets.get('photos')).quota?.used).toMatchObject({ bytes: 10, objects: 2 });
});

test('a usage scan includes writes through other nodes', async () => {
  await createBucket({ bytes: 100, objects: null });
  const other = createTestObjectStore(registers, ALL_RULES, 'other');
  expect(await put('a', 60)).toMatchObject(STORED);
  expect(await put('b', 60, other)).toMatchObject(STORED);
  await store.usage.scan();
  expect(await put('c', 1)).toMatchObject(FULL);
  expect(await remove('b')).toMatchObject({ kind: 'deleted' });
  expect(await put('c', 40)).toMatchObject(STORED);
});

test('a usage scan takes effect even if the previous one has a future timestamp', async () => {
  const used = { bytes: 0, objects: 0, countedMs: 1e15 };
  await store.buckets.create('photos', { owner: 'anna', quota: { bytes: 100, objects: null, used } }, false);
  expect(await put('a', 60)).toMatchObject(STORED);
  await store.usage.count('photos');
  expect(await put('b', 40)).toMatchObject(STORED);
});

test('a bucket without a quota is neither counted nor limited', async () => {
  await store.buckets.create('photos', { owner: 'anna' }, false);
  expect(await put('a', 1000)).toMatchObject(STORED);
  await store.usage.scan();
  expect((await store.buckets.get('photos')).quota).toBeNull();
});

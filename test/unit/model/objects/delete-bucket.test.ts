import { describe, expect, test } from '@jest/globals';
import { BUCKET_PREFIX, VERSION_PREFIX } from '../../../../src/model/documents/reserved-names.ts';
import { SETTINGS_CACHE } from '../../../../src/model/documents/document-cache.ts';
import { versionName } from '../../../../src/model/objects/versions.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, StoreFixture, createStreamedWrite, UNCONDITIONAL, WRITE } from '../../../support/store-fixture.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');
const LATE = { ...WRITE, body: Buffer.from('late') };
const isRemoval = (operation: string, name: string): boolean =>
  operation === 'delete' && name === BUCKET_PREFIX + BUCKET;

describe('DeleteBucket', () => {
  test.each([
    ['an object', AUTHZ.name],
    ['a noncurrent version', versionName(BUCKET, 'a', 1)],
  ])('finds %s after an empty page', async (_name, name) => {
    const fixture = await StoreFixture.create();
    await fixture.registers.put({ ...LATE, name });
    fixture.timeOutFirstPages();
    await expect(fixture.node.buckets.delete(BUCKET)).rejects.toMatchObject({ code: 'BucketNotEmpty' });
    expect(await fixture.peer.buckets.findUncached(BUCKET)).toMatchObject({ state: 'open' });
  });

  test('deletes an empty bucket after an empty page', async () => {
    const fixture = await StoreFixture.create();
    fixture.timeOutFirstPages();
    await fixture.node.buckets.delete(BUCKET);
    expect(fixture.registers.listLiveKeys()).toEqual([]);
  });

  test.each([`${BUCKET}/`, `${VERSION_PREFIX}${BUCKET}/`])('reports a failure to list %j', async (prefix) => {
    const fixture = await StoreFixture.create();
    fixture.failReads((name) => name === prefix);
    await expect(fixture.node.buckets.delete(BUCKET)).rejects.toMatchObject({ code: 'DHT_ERR_NO_QUORUM' });
    expect(await fixture.peer.buckets.findUncached(BUCKET)).toMatchObject({ state: 'open' });
  });

  test('fails if it stalls after the listing and a write is acknowledged', async () => {
    const fixture = await StoreFixture.create();
    fixture.runBefore(isRemoval, () => fixture.run(fixture.put('data')));
    await expect(fixture.node.buckets.delete(BUCKET)).rejects.toMatchObject({ code: 'OperationAborted' });
    expect(await fixture.read()).toBe('data');
  });

  test.each(['off', 'enabled'] as const)(
    'rolls back a write that it missed, with versioning %s',
    async (versioning) => {
      const fixture = await StoreFixture.create({ versioning });
      let write: Promise<unknown> = Promise.resolve();
      fixture.runBefore(isRemoval, async () => {
        write = fixture.peer.objects.put(AUTHZ, LATE);
        await new Promise(setImmediate);
      });
      await fixture.node.buckets.delete(BUCKET);
      expect(await fixture.run(write)).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NOT_FOUND' });
      expect(fixture.registers.listLiveKeys()).toEqual([]);
    },
  );

  test.each(['off', 'suspended'] as const)('rolls back only that write, with versioning %s', async (versioning) => {
    const fixture = await StoreFixture.create({ versioning });
    await fixture.node.buckets.find(BUCKET);
    await fixture.peer.buckets.delete(BUCKET);
    fixture.runBefore(
      (operation, name) => operation === 'get' && name === BUCKET_PREFIX + BUCKET,
      () => fixture.registers.put({ ...WRITE, name: AUTHZ.name, body: Buffer.from('written through /v1') }),
    );
    await fixture.node.objects.put(AUTHZ, LATE);
    expect(await fixture.read()).toBe('written through /v1');
  });
});

test('a write is rolled back if the bucket is deleted just before the write would reopen it', async () => {
  const fixture = await StoreFixture.create({ state: 'closing' });
  const name = BUCKET_PREFIX + BUCKET;
  fixture.runBefore(
    (operation, actual) => operation === 'put' && actual === name,
    () => fixture.registers.delete({ ...UNCONDITIONAL, name }),
  );
  expect(await fixture.run(fixture.node.objects.put(AUTHZ, LATE))).toMatchObject({ code: 'DHT_ERR_NOT_FOUND' });
  expect(fixture.registers.listLiveKeys()).toEqual([]);
});

test('only one of two requests re-creates a bucket', async () => {
  const fixture = await StoreFixture.create();
  await fixture.peer.buckets.delete(BUCKET);
  const creates = ['anna', 'bob'].map((owner) => fixture.node.buckets.create(BUCKET, { owner }, false));
  const results = await fixture.run(Promise.allSettled(creates));
  expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected']);
});

test('CreateBucket finds pre-existing /v1 objects after an empty page', async () => {
  const fixture = await StoreFixture.create();
  await fixture.registers.put({ ...LATE, name: 'other/a' });
  fixture.timeOutFirstPages();
  const created = fixture.node.buckets.create('other', { owner: 'bob' }, false);
  await expect(created).rejects.toMatchObject({ code: 'BucketAlreadyExists' });
});

describe('a request that was authorized for a deleted bucket', () => {
  test('cannot change the objects of a new bucket with that name', async () => {
    const fixture = await StoreFixture.create();
    const authz = await fixture.authorize();
    await fixture.recreateBucket();
    await fixture.put('data');
    const { objects } = fixture.node;
    const noBucket = { code: 'DHT_ERR_NOT_FOUND' };
    expect(await objects.put(authz, LATE)).toMatchObject(noBucket);
    expect(await objects.putStream(authz, createStreamedWrite('late'))).toMatchObject(noBucket);
    expect(await objects.delete(authz, UNCONDITIONAL)).toMatchObject(noBucket);
    await expect(objects.deleteVersion(authz, 'null', () => true)).rejects.toMatchObject(noBucket);
    await expect(objects.updateAttributes(authz, null, () => ({ tags: null }))).rejects.toMatchObject(noBucket);
    expect(await fixture.listVersionBodies()).toEqual(['data']);
  });

  test.each(['off', 'enabled'] as const)('cannot finish a slow upload, with versioning %s', async (versioning) => {
    const fixture = await StoreFixture.create({ versioning });
    const next = async (): Promise<null> => {
      await fixture.recreateBucket();
      await fixture.put('data');
      return null;
    };
    const outcome = await fixture.node.objects.putStream(await fixture.authorize(), {
      ...createStreamedWrite(''),
      source: { next },
    });
    expect(outcome).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NOT_FOUND' });
    expect(await fixture.listVersionBodies()).toEqual(['data']);
  });

  test('cannot configure or delete the new bucket', async () => {
    const fixture = await StoreFixture.create();
    const { buckets } = fixture.node;
    const deleted = await buckets.get(BUCKET);
    await fixture.recreateBucket();
    const noBucket = { code: 'NoSuchBucket' };
    await expect(buckets.update(deleted, () => ({ policy: '{}' }))).rejects.toMatchObject(noBucket);
    await expect(buckets.delete(deleted)).rejects.toMatchObject(noBucket);
  });
});

test('a bucket name is reused only after the deleted bucket has expired from every cache', async () => {
  const fixture = await StoreFixture.create();
  await fixture.node.buckets.find(BUCKET);
  await fixture.recreateBucket();
  expect(fixture.clock.nowMs()).toBe(SETTINGS_CACHE.maxAgeMs);
  expect(await fixture.node.buckets.find(BUCKET)).toMatchObject({ owner: 'bob' });
});

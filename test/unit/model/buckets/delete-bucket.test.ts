import { describe, expect, test } from '@jest/globals';
import { SETTINGS_CACHE } from '../../../../src/documents/document-cache.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { getTablePrefix } from '../../../../src/model/records/row-names.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, buildStreamedPut, LEGAL_HOLD, StoreFixture } from '../../../support/store-fixture.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');
const LATE = buildPut('late');
const RECORD_NAME = BUCKET_PREFIX + BUCKET;
const SEGMENT_PREFIX = `${getTablePrefix('events')}${BUCKET}/`;
const UNKNOWN = { code: 'DHT_ERR_OUTCOME_UNKNOWN' };
const NO_BUCKET = { code: 'NoSuchBucket' };

/** Runs `action` after DeleteBucket has scanned the heads. */
function runAfterScan(fixture: StoreFixture, action: () => Promise<unknown>): void {
  fixture.runBefore((operation, name) => operation === 'list' && name === SEGMENT_PREFIX, action);
}

describe('DeleteBucket', () => {
  test.each(['an object', 'a delete marker'])('finds %s after an empty page', async (content) => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await (content === 'an object' ? fixture.put('data') : fixture.delete());
    fixture.timeOutFirstPages();
    await expect(fixture.node.buckets.delete(BUCKET)).rejects.toMatchObject({ code: 'BucketNotEmpty' });
    expect(await fixture.peer.buckets.findUncached(BUCKET)).toMatchObject({ state: 'open' });
  });

  test('finds an adopted /v1 object', async () => {
    const fixture = await StoreFixture.create();
    await fixture.node.objects.put(await fixture.authorizeName('other/a'), LATE);
    await fixture.node.buckets.create('other', { owner: 'bob' }, true);
    await expect(fixture.node.buckets.delete('other')).rejects.toMatchObject({ code: 'BucketNotEmpty' });
  });

  test('deletes an empty bucket after an empty page', async () => {
    const fixture = await StoreFixture.create();
    fixture.timeOutFirstPages();
    await fixture.node.buckets.delete(BUCKET);
    expect(await fixture.peer.buckets.findUncached(BUCKET)).toBeNull();
    expect(await fixture.peer.buckets.listNames()).toEqual([]);
  });

  test.each([`${BUCKET}/`, SEGMENT_PREFIX])('reports a failure to list %j', async (prefix) => {
    const fixture = await StoreFixture.create();
    fixture.failReads((name) => name === prefix);
    await expect(fixture.node.buckets.delete(BUCKET)).rejects.toMatchObject({ code: 'DHT_ERR_NO_QUORUM' });
    expect(await fixture.peer.buckets.findUncached(BUCKET)).toMatchObject({ state: 'open' });
  });

  test('fails if it stalls after the scan and a write is acknowledged', async () => {
    const fixture = await StoreFixture.create();
    runAfterScan(fixture, () => fixture.put('data'));
    await expect(fixture.node.buckets.delete(BUCKET)).rejects.toMatchObject({ code: 'OperationAborted' });
    expect(await fixture.read()).toBe('data');
  });

  test('fails if the bucket is reopened before the scan', async () => {
    const fixture = await StoreFixture.create();
    let isClosing = false;
    fixture.runBefore(
      (operation) => (isClosing ||= operation === 'update') && operation === 'get',
      () => fixture.configure({ state: 'open' }),
    );
    await expect(fixture.node.buckets.delete(BUCKET)).rejects.toMatchObject({ code: 'OperationAborted' });
    expect(await fixture.peer.buckets.findUncached(BUCKET)).not.toBeNull();
  });
});

describe.each(['off', 'enabled', 'suspended'] as const)(
  'writes that lose to DeleteBucket, versioning %s',
  (versioning) => {
    /** Leaves two writes, the second of them locked, under the ID of the deleted bucket. */
    async function loseRace(): Promise<StoreFixture> {
      const fixture = await StoreFixture.create({ versioning });
      const bucket = await fixture.node.buckets.get(BUCKET);
      await fixture.peer.buckets.delete(BUCKET);
      // Both writers looked up the bucket before it was deleted.
      fixture.node.buckets.find = () => Promise.resolve(bucket);
      fixture.node.buckets.findUncached = (name) => fixture.peer.buckets.findUncached(name);
      for (const write of [LATE, buildPut('locked', LEGAL_HOLD)])
        await expect(fixture.node.objects.put(AUTHZ, write)).rejects.toMatchObject(UNKNOWN);
      return fixture;
    }

    test('are invisible in the next bucket, whose first write purges them', async () => {
      const fixture = await loseRace();
      await fixture.run(fixture.peer.buckets.create(BUCKET, { owner: 'bob', versioning: 'enabled' }, false));
      expect([await fixture.read(), await fixture.listVersionBodies()]).toEqual([null, []]);
      await fixture.put('new');
      expect(await fixture.listVersionBodies()).toEqual(['new']);
      expect(fixture.registers.listLiveKeys()).toEqual([RECORD_NAME, AUTHZ.name]);
    });

    test('neither block nor replace a later /v1 object', async () => {
      const fixture = await loseRace();
      await fixture.peer.objects.put(await fixture.authorizeName(), buildPut('plain'));
      await expect(fixture.node.objects.put(AUTHZ, LATE)).rejects.toMatchObject(NO_BUCKET);
      expect(String(fixture.registers.entries.get(AUTHZ.name)?.body)).toBe('plain');
    });
  },
);

test('a write is not acknowledged if the bucket is deleted just before the write would reopen it', async () => {
  const fixture = await StoreFixture.create({ state: 'closing' });
  const { id } = await fixture.node.buckets.get(BUCKET);
  const deleted = { state: 'deleted', name: BUCKET, id, firstId: id, deletedMs: 0 };
  fixture.runBefore(
    (operation, name) => operation === 'update' && name === RECORD_NAME,
    () => fixture.peer.documents.write(RECORD_NAME, deleted, { kind: 'none' }),
  );
  await expect(fixture.node.objects.put(AUTHZ, LATE)).rejects.toMatchObject(UNKNOWN);
});

test('a write has an unknown outcome if its bucket cannot be confirmed', async () => {
  const fixture = await StoreFixture.create();
  await fixture.node.buckets.find(BUCKET);
  fixture.failReads((name) => name === RECORD_NAME);
  await expect(fixture.node.objects.put(AUTHZ, LATE)).rejects.toMatchObject(UNKNOWN);
});

test('objects are never purged because the record of their bucket was lost', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('data');
  fixture.registers.entries.delete(RECORD_NAME);
  await fixture.advance(1000);
  await fixture.peer.buckets.create(BUCKET, { owner: 'bob' }, true);
  await expect(fixture.put('new')).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DAMAGED' });
  await expect(fixture.read()).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DAMAGED' });
  expect(String(fixture.registers.entries.get(AUTHZ.name)?.body)).toBe('data');
});

test.each([BUCKET, 'unused'])('only one of two requests creates the bucket %s', async (name) => {
  const fixture = await StoreFixture.create();
  await fixture.peer.buckets.delete(BUCKET);
  const creates = ['anna', 'bob'].map((owner) => fixture.node.buckets.create(name, { owner }, false));
  const results = await fixture.run(Promise.allSettled(creates));
  expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected']);
});

test('CreateBucket finds pre-existing /v1 objects after an empty page', async () => {
  const fixture = await StoreFixture.create();
  await fixture.node.objects.put(await fixture.authorizeName('other/a'), LATE);
  fixture.timeOutFirstPages();
  const created = fixture.node.buckets.create('other', { owner: 'bob' }, false);
  await expect(created).rejects.toMatchObject({ code: 'BucketAlreadyExists' });
});

describe('a request that was authorized for a deleted bucket', () => {
  test('cannot read or change the objects of a new bucket with that name', async () => {
    const fixture = await StoreFixture.create();
    const authz = await fixture.authorize();
    await fixture.recreateBucket();
    await fixture.put('data');
    const { objects, reader } = fixture.node;
    for (const request of [
      () => objects.put(authz, LATE),
      () => objects.delete(authz, {}),
      () => objects.deleteVersion(authz, 'null', { bypassesGovernance: false }),
      () => objects.updateProtection(authz, null, { event: 'ObjectTagging:Delete', change: () => ({ tags: [] }) }),
    ])
      await expect(request()).rejects.toMatchObject(NO_BUCKET);
    await expect(reader.find(authz, null)).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
    expect(await fixture.listVersionBodies()).toEqual(['data']);
  });

  test.each(['off', 'enabled'] as const)('cannot finish a slow upload, with versioning %s', async (versioning) => {
    const fixture = await StoreFixture.create({ versioning });
    const upload = buildStreamedPut('late', () => fixture.recreateBucket().then(() => fixture.put('data')));
    await expect(fixture.node.objects.put(await fixture.authorize(), upload)).rejects.toMatchObject(NO_BUCKET);
    expect(await fixture.listVersionBodies()).toEqual(['data']);
  });

  test('cannot commit to the new bucket after a pause', async () => {
    const fixture = await StoreFixture.create();
    fixture.runBefore(
      (operation, name) => operation === 'update' && name === AUTHZ.name,
      () => fixture.recreateBucket().then(() => fixture.put('data')),
    );
    await expect(fixture.node.objects.put(await fixture.authorize(), LATE)).rejects.toMatchObject(NO_BUCKET);
    expect(await fixture.listVersionBodies()).toEqual(['data']);
  });

  test('cannot configure or delete the new bucket', async () => {
    const fixture = await StoreFixture.create();
    const { buckets } = fixture.node;
    const deleted = await buckets.get(BUCKET);
    await fixture.recreateBucket();
    await expect(buckets.update(deleted, () => ({ policy: '{}' }))).rejects.toMatchObject(NO_BUCKET);
    await expect(buckets.transferOwnership(deleted, 'anna')).rejects.toMatchObject(NO_BUCKET);
    await expect(buckets.delete(deleted)).rejects.toMatchObject(NO_BUCKET);
  });
});

test('a bucket name is reused only after the deleted bucket has expired from every cache', async () => {
  const fixture = await StoreFixture.create();
  await fixture.node.buckets.find(BUCKET);
  await fixture.recreateBucket();
  expect(fixture.clock.nowMs()).toBe(SETTINGS_CACHE.maxAgeMs);
  expect(await fixture.node.buckets.find(BUCKET)).toMatchObject({ owner: 'bob' });
});

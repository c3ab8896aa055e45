/** An authorization under a bucket's settings reveals nothing that was written after that bucket was deleted. */
import { describe, expect, test } from '@jest/globals';
import { MAX_INLINE_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import { BUCKET, buildPut, StoreFixture } from '../../../support/store-fixture.ts';

const KEY = 'dir/secret';
const READ = { wantBody: true, versionId: null, customerKey: null } as const;
const PAGE = { prefix: '', delimiter: null, limit: 10, after: null, cursor: null };
const NAMES = { ...PAGE, prefix: `${BUCKET}/` };

/** Authorizes requests on `node`, and returns functions that run them. */
async function authorizeReads(fixture: StoreFixture) {
  const { reader, listings } = fixture.node;
  const [object, bucket] = [await fixture.authorize(KEY), await fixture.authorize(null)];
  return {
    get: () => reader.get(object, READ),
    find: () => reader.find(object, 'null'),
    keys: () => listings.listKeys(bucket, PAGE),
    keyPrefixes: () => listings.listKeys(bucket, { ...PAGE, delimiter: '/' }),
    versions: () => listings.listVersions(bucket, PAGE),
    versionPrefixes: () => listings.listVersions(bucket, { ...PAGE, delimiter: '/' }),
    names: () => listings.listNames(bucket, NAMES),
    namePrefixes: () => listings.listNames(bucket, { ...NAMES, delimiter: '/' }),
    cursor: () => listings.listNames(bucket, { ...NAMES, limit: 1 }),
  };
}

async function writeObjects(fixture: StoreFixture): Promise<void> {
  for (const key of [KEY, `${KEY}2`])
    await fixture.peer.objects.put(await fixture.authorizeName(`${BUCKET}/${key}`), buildPut('secret'));
}

const READS = ['get', 'find', 'keys', 'keyPrefixes', 'versions', 'versionPrefixes', 'names', 'namePrefixes'] as const;

describe('objects outside any bucket', () => {
  test.each(READS)('are not revealed by %s under the cached settings of a deleted bucket', async (read) => {
    const fixture = await StoreFixture.create();
    const reads = await authorizeReads(fixture);
    await fixture.peer.buckets.delete(BUCKET);
    await writeObjects(fixture);
    await expect(reads[read]()).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
    // The retry is authorized without the bucket.
    expect(await fixture.node.buckets.find(BUCKET)).toBeNull();
  });

  test('are not revealed by the failed precondition of a large upload', async () => {
    const fixture = await StoreFixture.create();
    const authz = await fixture.authorize(KEY);
    await fixture.peer.buckets.delete(BUCKET);
    await writeObjects(fixture);
    const put = { ...buildPut(Buffer.alloc(MAX_INLINE_BODY_BYTES + 1)), precondition: { id: '', holds: () => false } };
    await expect(fixture.node.objects.put(authz, put)).rejects.toMatchObject({ code: 'NoSuchBucket' });
  });

  test.each(READS)('are returned by %s once a bucket has adopted them', async (read) => {
    const fixture = await StoreFixture.create();
    await fixture.peer.buckets.delete(BUCKET);
    await writeObjects(fixture);
    await fixture.run(fixture.peer.buckets.create(BUCKET, { owner: 'anna' }, true));
    expect(JSON.stringify(await (await authorizeReads(fixture))[read]())).toContain('dir/');
  });
});

async function readWhileRecreating(read: (typeof READS)[number] | 'cursor'): Promise<unknown> {
  const fixture = await StoreFixture.create();
  const reads = await authorizeReads(fixture);
  const [isPaused, mayResume] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  fixture.runBefore(
    (_, name) => name.startsWith(BUCKET),
    () => (isPaused.resolve(), mayResume.promise),
  );
  const result = reads[read]();
  await isPaused.promise;
  await fixture.recreateBucket();
  await writeObjects(fixture);
  mayResume.resolve();
  return await result;
}

test.each(['get', 'keyPrefixes', 'versionPrefixes', 'namePrefixes'] as const)(
  'a bucket that is re-created during %s is not revealed',
  async (read) => {
    await expect(readWhileRecreating(read)).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
  },
);

test('a bucket that is re-created during a listing is not revealed by the cursor', async () => {
  expect(await readWhileRecreating('cursor')).toEqual({ objects: [], commonPrefixes: [], cursor: null });
});

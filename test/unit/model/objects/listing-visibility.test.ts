/** What listings show of an object, and which heads and names they hide. */
import { hash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { encodeCursor, parseCursor } from '../../../../src/common/domain/registers/list-cursor.ts';
import { ROW_PREFIX, SYSTEM_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, StoreFixture } from '../../../support/store-fixture.ts';

const PAGE = { prefix: '', delimiter: '/', limit: 10, after: null, cursor: null };
/** Not tied to a bucket, like the authorization of a listing that spans buckets. */
const ANY_BUCKET = authorizeOwner('', '');

/** Returns the result of each kind of listing, at the top level of the bucket. */
async function listAll(fixture: StoreFixture) {
  const { listings } = fixture.peer;
  const authz = await fixture.authorize(null, fixture.peer);
  const request = { ...PAGE, prefix: `${BUCKET}/` };
  const { versions, commonPrefixes } = await listings.listVersions(authz, PAGE);
  return [
    await listings.listKeys(authz, PAGE),
    { objects: versions, commonPrefixes },
    await listings.listNames(authz, request),
    await listings.listNames(ANY_BUCKET, request),
  ];
}

test('an entry has the plaintext ETag and the revision, but no user metadata', async () => {
  const fixture = await StoreFixture.create({ encryption: { kind: 'sse-s3' } });
  const metadata = { contentType: 'text/plain', user: [['a', 'b']], headers: {} } as const;
  const { receipt } = await fixture.peer.objects.put(authorizeOwner(BUCKET, 'a'), { ...buildPut('x'), metadata });
  const version = { content: { etag: hash('md5', 'x'), size: 1 }, metadata: { user: [] } };
  for (const { objects } of await listAll(fixture))
    expect(objects).toMatchObject([{ version, revision: receipt.version }]);
});

test('the heads that a deleted bucket left behind are hidden, and form no common prefix', async () => {
  const fixture = await StoreFixture.create();
  const keys = ['dead', 'dead/a', 'mixed/a'];
  for (const key of keys) await fixture.put('', {}, key);
  const { entries } = fixture.registers;
  const leftovers = [...entries].filter(([name]) => name.startsWith(BUCKET));
  for (const key of keys) await fixture.delete(key);
  const staleAuthz = await fixture.authorize(null, fixture.peer);
  await fixture.recreateBucket();
  for (const [name, entry] of leftovers) entries.set(name, entry);
  for (const key of ['live', 'mixed/b']) await fixture.put(key, {}, key);
  for (const page of await listAll(fixture))
    expect(page).toMatchObject({
      objects: [{ version: { content: { size: 'live'.length } } }],
      commonPrefixes: [expect.stringMatching(/mixed\/$/)],
    });
  await expect(fixture.peer.listings.listKeys(staleAuthz, PAGE)).rejects.toMatchObject({ code: 'NoSuchBucket' });
  expect((await fixture.peer.listings.listNames(staleAuthz, { ...PAGE, prefix: 'photos/l' })).objects).toEqual([]);
});

test('a head that holds only undelivered events is hidden, and forms no common prefix', async () => {
  const fixture = await StoreFixture.create({ subscriptions: [{ id: 'queue', kind: 'events' }] });
  for (const key of ['a', 'b/a']) {
    await fixture.put('', {}, key);
    await fixture.delete(key);
  }
  expect(fixture.registers.listLiveKeys()).toContain(`${BUCKET}/b/a`);
  for (const page of await listAll(fixture)) expect(page).toMatchObject({ objects: [], commonPrefixes: [] });
});

test('common prefixes are not probed in an ordinary versioned bucket', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  for (const key of ['a/1', 'b/1']) await fixture.put('', {}, key);
  fixture.registers.takeCosts();
  const pages = await listAll(fixture);
  expect(fixture.registers.takeCosts().listings).toBe(pages.length);
});

test('a listing across buckets shows a bucket that its node has not cached yet', async () => {
  const fixture = await StoreFixture.create();
  await fixture.node.buckets.find('videos');
  await fixture.peer.buckets.create('videos', { owner: 'anna' }, false);
  await fixture.peer.objects.put(authorizeOwner('videos', 'a'), buildPut(''));
  const { objects } = await fixture.node.listings.listNames(ANY_BUCKET, { ...PAGE, delimiter: null });
  expect(objects).toMatchObject([{ name: 'videos/a' }]);
});

test.each(['', '\0', ROW_PREFIX, SYSTEM_PREFIX])('no cursor or prefix (%j) discloses a reserved name', async (text) => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  for (const key of ['a', 'a', 'b']) await fixture.put('', {}, key);
  const { listings } = fixture.node;
  const request = { prefix: '', delimiter: null, limit: 1, cursor: null };
  const { objects } = await listings.listNames(ANY_BUCKET, { ...request, prefix: text });
  expect(objects).toHaveLength(text === '' ? 1 : 0);
  for (const kind of ['name', 'prefix'] as const) {
    const page = await listings.listNames(ANY_BUCKET, { ...request, cursor: encodeCursor({ kind, text }) });
    expect(page.objects).toMatchObject([{ name: 'photos/a' }]);
    expect(parseCursor(page.cursor ?? '')?.text).toBe('photos/a');
  }
});

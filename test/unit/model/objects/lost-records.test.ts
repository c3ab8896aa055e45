/** A lost record affects only itself: it is listed, fails clearly, and keeps whatever it might reference. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/assert.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { ANONYMOUS, createAdminUser } from '../../../../src/iam/access/principal.ts';
import { DAY_MS } from '../../../../src/model/buckets/lifecycle-rules.ts';
import type { VersionMarker } from '../../../../src/model/objects/listings.ts';
import { formatRowName, toVersionRow, type Table } from '../../../../src/model/records/row-names.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, buildLifecycleRule, buildPut, LEGAL_HOLD, StoreFixture } from '../../../support/store-fixture.ts';
import { collectAll, completeParts, listRows, putPart } from '../uploads/upload-fixture.ts';

const HEAD = `${BUCKET}/a`;
const LOST = { code: 'DHT_ERR_DATA_LOST' };
const PAGE = { prefix: '', delimiter: null, limit: 1000, after: null };

async function listKeys(fixture: StoreFixture): Promise<string[]> {
  const { objects } = await fixture.peer.listings.listKeys(await fixture.authorize(null), PAGE);
  return objects.map(({ key }) => key);
}

/** Lists one version per page, so that every version serves as a marker. */
async function listVersionIds(fixture: StoreFixture): Promise<string[]> {
  const ids: string[] = [];
  let after: VersionMarker | null = null;
  do {
    const page = await fixture.peer.listings.listVersions(await fixture.authorize(null), { ...PAGE, limit: 1, after });
    ids.push(...page.versions.map(({ version }) => version.id));
    after = page.next as VersionMarker | null;
  } while (after !== null && ids.length < 20);
  return ids;
}

function loseRow(fixture: StoreFixture, table: Table): void {
  fixture.registers.loseRecord(assertDefined(listRows(fixture, table)[0], 'a row'));
}

function loseVersion(fixture: StoreFixture, id: string): void {
  fixture.registers.loseRecord(formatRowName(HEAD, toVersionRow(id)));
}

describe('a lost head in an unversioned bucket', () => {
  async function setUp(): Promise<StoreFixture> {
    const fixture = await StoreFixture.create();
    for (const key of ['a', 'b']) await fixture.put(key, {}, key);
    fixture.registers.loseRecord(HEAD);
    return fixture;
  }

  test('is listed, cannot be read, and keeps the bucket from being deleted', async () => {
    const fixture = await setUp();
    const names = await fixture.peer.listings.listNames(await fixture.authorize(null), { ...PAGE, cursor: null });
    expect(names.objects.map(({ name }) => name)).toEqual([HEAD, `${BUCKET}/b`]);
    expect([await listKeys(fixture), await listVersionIds(fixture)]).toEqual([
      ['a', 'b'],
      ['null', 'null'],
    ]);
    await expect(fixture.read()).rejects.toMatchObject(LOST);
    await fixture.delete('b');
    await expect(fixture.run(fixture.peer.buckets.delete(BUCKET))).rejects.toMatchObject({ code: 'BucketNotEmpty' });
  });

  test.each<[string, (fixture: StoreFixture) => Promise<unknown>, string | null]>([
    ['PutObject', (fixture) => fixture.put('new'), 'new'],
    ['DeleteObject', (fixture) => fixture.delete(), null],
    ['CompleteMultipartUpload', async (fixture) => fixture.complete(await fixture.startUpload('new')), 'new'],
  ])('is replaced by %s', async (_, write, body) => {
    const fixture = await setUp();
    await write(fixture);
    expect(await fixture.read()).toBe(body);
  });

  test('is not replaced by a conditional write', async () => {
    const fixture = await setUp();
    const put = { ...buildPut('new'), precondition: { id: 'any', holds: () => true } };
    await expect(fixture.peer.objects.put(authorizeOwner(BUCKET, 'a'), put)).rejects.toMatchObject(LOST);
  });

  test('is not replaced by a node that has yet to learn that versioning is enabled', async () => {
    const fixture = await StoreFixture.create();
    const authz = await fixture.authorize();
    await fixture.configure({ versioning: 'enabled' });
    await fixture.put('locked', LEGAL_HOLD);
    fixture.registers.loseRecord(HEAD);
    await expect(fixture.node.objects.delete(authz, {})).rejects.toMatchObject(LOST);
    await expect(fixture.read()).rejects.toMatchObject(LOST);
  });
});

describe('in a versioned bucket', () => {
  test('the versions behind a lost head stay listed and readable, and nothing replaces it', async () => {
    const fixture = await StoreFixture.create();
    await fixture.put('0');
    await fixture.run(fixture.configure({ versioning: 'enabled' }));
    const [first, second] = [await fixture.put('1'), await fixture.put('2')];
    const other = await fixture.put('other', {}, 'b');
    fixture.registers.loseRecord(HEAD);
    expect(await listVersionIds(fixture)).toEqual([second, first, 'null', other]);
    expect([await fixture.read(first), await fixture.read('null')]).toEqual(['1', '0']);
    for (const attempt of [
      () => fixture.read(),
      () => fixture.read(second),
      () => fixture.put('3'),
      () => fixture.delete(),
    ])
      await expect(attempt()).rejects.toMatchObject(LOST);
  });

  test('a version behind a lost head grants nothing through its ACL', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const id = await fixture.put('1', { acl: [{ grantee: { user: 'bob' }, permission: 'READ' }] });
    await fixture.put('2');
    fixture.registers.loseRecord(HEAD);
    const bucket = await fixture.peer.buckets.get(BUCKET);
    expect((await fixture.peer.reader.findForAuthorization(HEAD, bucket.id, id))?.protection.acl).toBeNull();
  });

  test('a version behind a lost head does not escape a Deny through its outdated tags', async () => {
    const allow = { Effect: 'Allow', Principal: '*', Action: 's3:GetObjectVersion', Resource: `arn:aws:s3:::${HEAD}` };
    const deny = { ...allow, Effect: 'Deny', Condition: { StringEquals: { 's3:ExistingObjectTag/secret': 'yes' } } };
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const versionId = await fixture.put('1');
    await fixture.deleteVersion(await fixture.put('2'));
    await fixture.update(null, { tags: [['secret', 'yes']] });
    fixture.registers.loseRecord(HEAD);
    const isAllowed = async (...Statement: object[]): Promise<boolean> => {
      await fixture.configure({ policy: JSON.stringify({ Statement }) });
      const { authorizer, buckets } = fixture.node;
      const bucket = assertDefined(await buckets.findUncached(BUCKET), 'the bucket');
      const query = { principal: ANONYMOUS, action: 's3:GetObjectVersion', conditionValues: () => [] } as const;
      return (await authorizer.authorize({ ...query, versionId }, bucket, 'a')) !== null;
    };
    expect([await isAllowed(allow), await isAllowed(allow, deny)]).toEqual([true, false]);
  });

  test('a lost row is listed, and an older version never becomes current in its place', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const [first, second, third] = [await fixture.put('1'), await fixture.put('2'), await fixture.put('3')];
    loseVersion(fixture, second);
    expect(await listVersionIds(fixture)).toEqual([third, second, first]);
    await expect(fixture.read(second)).rejects.toMatchObject(LOST);
    await expect(fixture.deleteVersion(third)).rejects.toMatchObject(LOST);
    await fixture.deleteVersion(first);
    expect([await fixture.put('4'), third, second]).toEqual(await listVersionIds(fixture));
  });

  test('the lost row of a version that is current again is rewritten from the head', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const first = await fixture.put('1');
    await fixture.deleteVersion(await fixture.put('2'));
    loseVersion(fixture, first);
    await fixture.put('3');
    expect(await fixture.listVersionBodies()).toEqual(['3', '1']);
  });

  test('lifecycle expires the versions around a lost one', async () => {
    const lifecycle = [buildLifecycleRule({ noncurrent: { days: 1, kept: 0 } })];
    const fixture = await StoreFixture.create({ versioning: 'enabled', lifecycle });
    const ids = [await fixture.put('1'), await fixture.put('2'), await fixture.put('3'), await fixture.put('4')];
    loseVersion(fixture, ids[1] ?? '');
    await fixture.advance(3 * DAY_MS);
    for (let scan = 0; scan < 2; scan++) await fixture.node.jobs.runScan();
    expect(await listVersionIds(fixture)).toEqual([ids[3], ids[1]]);
  });
});

describe('multipart uploads', () => {
  test('a lost part is listed, and must be uploaded again instead of falling back to an earlier upload', async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('old');
    const earlier = listRows(fixture, 'part');
    await putPart(fixture, upload, 1, 'lost');
    fixture.registers.loseRecord(listRows(fixture, 'part').find((name) => !earlier.includes(name)) ?? '');
    const { parts } = await fixture.peer.uploads.listParts(upload, { after: 0, limit: 10, customerKey: null });
    expect(parts).toMatchObject([{ number: 1, etag: '' }]);
    await expect(fixture.complete(upload)).rejects.toMatchObject(LOST);
    await putPart(fixture, upload, 1, 'new');
    await completeParts(fixture, upload, [1]);
    await collectAll(fixture);
    expect([await fixture.read(), listRows(fixture, 'part').length]).toEqual(['new', 1]);
  });

  test('an upload with a lost entry is listed and can be aborted', async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    loseRow(fixture, 'upload-entry');
    const query = { prefix: '', delimiter: '', keyMarker: '', idMarker: '', limit: 10 };
    const { uploads } = await fixture.peer.uploads.list(await fixture.peer.buckets.get(BUCKET), query);
    expect(uploads).toMatchObject([{ key: 'a', id: upload.id }]);
    await fixture.peer.uploads.abort(upload);
    await collectAll(fixture);
    expect(listRows(fixture)).toEqual([]);
  });

  test.each([
    ['manifest', 0],
    ['part', 0],
    ['upload', 1],
  ] as const)('a lost %s row keeps the parts, and a delete then leaves %i', async (table, partsLeft) => {
    const fixture = await StoreFixture.create();
    await fixture.complete(await fixture.startUpload('data'));
    loseRow(fixture, table);
    await collectAll(fixture);
    expect(listRows(fixture, 'part')).toHaveLength(1);
    await fixture.delete();
    await collectAll(fixture);
    expect([await fixture.read(), listRows(fixture, 'part').length]).toEqual([null, partsLeft]);
  });
});

test('a lost bucket record fails closed, and leaves the other buckets listed', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('data');
  await fixture.peer.buckets.create('other', { owner: 'anna' }, false);
  fixture.registers.loseRecord(BUCKET_PREFIX + BUCKET);
  await fixture.advance(60_000);
  const { buckets, authorizer } = fixture.node;
  await expect(buckets.find(BUCKET)).rejects.toMatchObject(LOST);
  const admin = createAdminUser('anna');
  expect(
    await buckets.listFor(
      admin,
      ({ name }) => name,
      () => true,
    ),
  ).toEqual(['other']);
  const query = { principal: { kind: 'anonymous' }, conditionValues: () => [] } as const;
  expect(await authorizer.findUnlistable(query, [HEAD])).toEqual(new Set([`${BUCKET}/`]));
});

/** A lost record affects only itself: it is listed, fails clearly, and keeps whatever it might reference. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { ANONYMOUS, createAdminUser } from '../../../../src/iam/access/principal.ts';
import { DAY_MS } from '../../../../src/model/buckets/lifecycle-rules.ts';
import type { VersionMarker } from '../../../../src/model/objects/listings.ts';
import { formatRowName, toVersionRow, type Table } from '../../../../src/model/records/row-names.ts';
import { CHECKED_PARTS } from '../../../../src/model/uploads/upload-data.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, buildLifecycleRule, buildPut, LEGAL_HOLD, StoreFixture } from '../../../support/store-fixture.ts';
import { collectAll, completeParts, listRows, putPart } from '../uploads/upload-fixture.ts';

const HEAD = `${BUCKET}/a`;
const LOST = { code: 'DHT_ERR_DATA_LOST' };
const LOCKED = { code: 'ObjectLocked' };
const WITH_LOCK = { versioning: 'enabled', objectLock: { default: null } } as const;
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

function toRow(id: string): string {
  return formatRowName(HEAD, toVersionRow(id));
}

function loseVersion(fixture: StoreFixture, id: string): void {
  fixture.registers.loseRecord(toRow(id));
}

/** Returns a function that makes the record readable again. */
function lose({ registers }: StoreFixture, name: string): () => void {
  const entry = assertDefined(registers.entries.get(name), name);
  registers.loseRecord(name);
  return () => void registers.entries.set(name, entry);
}

/** Leaves the row changes of later commits pending. Returns a function that ends that. */
function failRowWrites({ registers }: StoreFixture): () => void {
  const { interceptUpdate } = registers;
  registers.interceptUpdate = ({ name }, apply) =>
    name === HEAD ? apply() : { kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: 'injected' };
  return () => void Object.assign(registers, { interceptUpdate });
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
    ['DeleteObject of the null version', (fixture) => fixture.deleteVersion('null'), null],
    ['CompleteMultipartUpload', async (fixture) => fixture.complete(await fixture.startUpload('new')), 'new'],
  ])('is replaced by %s', async (_, write, body) => {
    const fixture = await setUp();
    await write(fixture);
    expect(await fixture.read()).toBe(body);
  });

  test('is not replaced by a conditional write or an abort', async () => {
    const fixture = await setUp();
    await expect(fixture.peer.uploads.abort(await fixture.startUpload('data'))).rejects.toMatchObject(LOST);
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

  test.each([false, true])('a row keeps its ACL unless the lost head may have revoked it (%s)', async (isPromoted) => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const acl = [{ grantee: { user: 'bob' }, permission: 'READ' }] as const;
    const [id, newer] = [await fixture.put('1', { acl }), await fixture.put('2')];
    if (isPromoted) await fixture.deleteVersion(newer);
    fixture.registers.loseRecord(HEAD);
    const bucket = await fixture.peer.buckets.get(BUCKET);
    const version = await fixture.peer.reader.findForAuthorization(HEAD, bucket.id, id);
    expect(version?.protection.acl).toEqual(isPromoted ? null : acl);
  });

  test.each([false, true])('a listing trusts no ACL or tags behind a lost head (lost: %s)', async (isLost) => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const acl = [{ grantee: { user: 'bob' }, permission: 'READ' }] as const;
    const [id, newer] = [await fixture.put('1', { acl }), await fixture.put('2')];
    await fixture.deleteVersion(newer);
    // Only the head has this change. The row of the promoted version keeps the grant.
    await fixture.update(id, { acl: null });
    if (isLost) fixture.registers.loseRecord(HEAD);
    const { versions } = await fixture.peer.listings.listVersions(await fixture.authorize(null), PAGE);
    const listed = versions.find(({ version }) => version.id === id)?.version;
    expect(listed).toMatchObject({ protection: { acl: null }, ...(isLost && { hasUnverifiedTags: true }) });
  });

  test('the versions behind a lost head can be locked and deleted, and the head can still return', async () => {
    const fixture = await StoreFixture.create(WITH_LOCK);
    const multipart = (await fixture.complete(await fixture.startUpload('1'))).id;
    const [second, third] = [await fixture.put('2'), await fixture.put('3', LEGAL_HOLD)];
    await fixture.put('4');
    const repair = lose(fixture, HEAD);
    await expect(fixture.put('5')).rejects.toThrow('dht lost discard photos/a');
    await fixture.update(second, LEGAL_HOLD);
    for (const id of [second, third]) await expect(fixture.deleteVersion(id)).rejects.toMatchObject(LOCKED);
    await fixture.update(third, { legalHold: 'OFF' });
    for (const id of [third, third, multipart]) await fixture.deleteVersion(id);
    await collectAll(fixture);
    expect([await fixture.read(third), listRows(fixture, 'part')]).toEqual([null, []]);
    repair();
    expect(await fixture.listVersionBodies()).toEqual(['4', '2']);
    await expect(fixture.deleteVersion(second)).rejects.toMatchObject(LOCKED);
  });

  test.each(['promoted', 'pending'])('a row whose lock only the lost head knew (%s) is not deleted', async (state) => {
    const fixture = await StoreFixture.create(WITH_LOCK);
    const [id, newer] = [await fixture.put('1'), await fixture.put('2')];
    if (state === 'promoted') await fixture.deleteVersion(newer);
    const allowRowWrites = failRowWrites(fixture);
    await fixture.update(id, LEGAL_HOLD);
    allowRowWrites();
    fixture.registers.loseRecord(HEAD);
    await expect(fixture.deleteVersion(id)).rejects.toMatchObject(LOST);
    expect(await fixture.read(id)).toBe('1');
  });

  test('webhooks learn of a deletion behind a lost head', async () => {
    const fixture = await StoreFixture.create({
      versioning: 'enabled',
      subscriptions: [{ id: 'hook', kind: 'events' }],
    });
    const delivered: string[] = [];
    fixture.node.jobs.registerConsumer('hook', ({ events }) => {
      delivered.push(...events.map(({ type, versionId }) => `${type} ${versionId}`));
      return Promise.resolve();
    });
    const id = await fixture.put('1');
    await fixture.put('2');
    fixture.registers.loseRecord(HEAD);
    await fixture.deleteVersion(id);
    await fixture.node.jobs.runDueWork();
    expect([delivered, listRows(fixture, 'events')]).toEqual([[`ObjectRemoved:Delete ${id}`], []]);
  });

  test('a deletion behind a lost head respects a concurrent lock', async () => {
    const fixture = await StoreFixture.create(WITH_LOCK);
    const id = await fixture.put('1');
    await fixture.put('2');
    fixture.registers.loseRecord(HEAD);
    const update = { event: 'ObjectLegalHold:Put', change: () => LEGAL_HOLD } as const;
    fixture.runBefore(
      (operation, name) => operation === 'update' && name === toRow(id),
      () => fixture.node.objects.updateProtection(authorizeOwner(BUCKET, 'a'), id, update),
    );
    await expect(fixture.deleteVersion(id)).rejects.toMatchObject(LOCKED);
  });

  test('a deletion behind a lost head also removes a version that is promoted meanwhile', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const [id, newer] = [await fixture.put('1'), await fixture.put('2')];
    const repair = lose(fixture, HEAD);
    fixture.runBefore(
      (operation, name) => operation === 'update' && name === toRow(id),
      () => {
        repair();
        return fixture.node.objects.deleteVersion(authorizeOwner(BUCKET, 'a'), newer, { bypassesGovernance: false });
      },
    );
    await fixture.deleteVersion(id);
    expect(await fixture.read()).toBeNull();
  });

  test.each([
    [0, false, 2],
    [1, false, 3],
    [0, true, 5],
  ])('behind a lost head, lifecycle with %i kept (pending changes: %s) leaves %i', async (kept, isPending, left) => {
    const lifecycle = [buildLifecycleRule({ noncurrent: { days: 1, kept } })];
    const fixture = await StoreFixture.create({ versioning: 'enabled', lifecycle });
    const ids: string[] = [];
    for (const body of '12345') ids.unshift(await fixture.put(body));
    const allowRowWrites = failRowWrites(fixture);
    if (isPending) await fixture.update(ids[3] ?? '', { tags: [['keep', 'yes']] });
    allowRowWrites();
    fixture.registers.loseRecord(HEAD);
    await fixture.advance(3 * DAY_MS);
    await fixture.node.jobs.runScan();
    expect((await listVersionIds(fixture)).slice(1)).toEqual(ids.slice(1, left));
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
    await fixture.deleteVersion(third);
    for (const id of [null, second]) await expect(fixture.read(id)).rejects.toMatchObject(LOST);
    await expect(fixture.update(null, LEGAL_HOLD)).rejects.toMatchObject(LOST);
    const put = { ...buildPut('new'), precondition: { id: 'any', holds: () => true } };
    await expect(fixture.peer.objects.put(authorizeOwner(BUCKET, 'a'), put)).rejects.toMatchObject(LOST);
    expect([await listKeys(fixture), await listVersionIds(fixture)]).toEqual([['a'], [second, first]]);
    const fourth = await fixture.put('4');
    expect(await listVersionIds(fixture)).toEqual([fourth, second, first]);
    for (const id of [fourth, second]) await fixture.deleteVersion(id);
    expect(await fixture.listVersionBodies()).toEqual(['1']);
  });

  test.each(['write', 'scan'])('a promoted lost row keeps its lock, and a %s restores it to the head', async (by) => {
    const fixture = await StoreFixture.create(WITH_LOCK);
    const [id, newer] = [await fixture.put('1', LEGAL_HOLD), await fixture.put('2')];
    const repair = lose(fixture, toRow(id));
    await expect(fixture.deleteVersion(id)).rejects.toMatchObject(LOST);
    await fixture.deleteVersion(newer);
    await expect(fixture.deleteVersion(id)).rejects.toMatchObject(LOST);
    repair();
    expect(await fixture.read()).toBe('1');
    if (by === 'scan') await fixture.node.jobs.runScan();
    else await expect(fixture.deleteVersion(id)).rejects.toMatchObject(LOCKED);
    const { objects } = await fixture.peer.listings.listKeys(await fixture.authorize(null), PAGE);
    expect([objects[0]?.version.protection.legalHold, await fixture.read()]).toEqual(['ON', '1']);
  });

  test.each([false, true])(
    'a lock that waits for its lost row blocks nothing else (promoted: %s)',
    async (promotes) => {
      const fixture = await StoreFixture.create(WITH_LOCK);
      const [id, second] = [await fixture.put('1'), await fixture.put('2')];
      const allowRowWrites = failRowWrites(fixture);
      await fixture.update(id, LEGAL_HOLD);
      allowRowWrites();
      const repair = lose(fixture, toRow(id));
      const third = await fixture.put('3');
      await fixture.update(second, { tags: [['k', 'v']] });
      await collectAll(fixture);
      for (const other of promotes ? [second, third] : [second]) await fixture.deleteVersion(other);
      // The row returns after the transaction has found it lost.
      fixture.runBefore(
        (operation, name) => operation === 'get' && name === toRow(id),
        () => Promise.resolve(repair()),
      );
      for (let i = 0; i < 2; i++) await expect(fixture.deleteVersion(id)).rejects.toMatchObject(LOCKED);
      await fixture.update(id, { legalHold: 'OFF' });
      await fixture.deleteVersion(id);
      expect(await fixture.listVersionBodies()).toEqual(promotes ? [] : ['3']);
    },
  );

  test('a completion that waits for its lost upload row blocks nothing else, and keeps the parts', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const upload = await fixture.startUpload('1');
    const row = assertDefined(listRows(fixture, 'upload')[0], 'a row');
    let repair = (): void => undefined;
    fixture.runBefore(
      (operation, name) => operation === 'update' && name === row,
      () => Promise.resolve(void (repair = lose(fixture, row))),
    );
    await fixture.complete(upload);
    await fixture.put('2');
    repair();
    await collectAll(fixture);
    await expect(fixture.peer.uploads.abort(upload)).rejects.toMatchObject({ code: 'NoSuchUpload' });
    expect(await fixture.listVersionBodies()).toEqual(['2', '1']);
  });

  test('lifecycle does not expire a promoted lost row, whose tags are unknown', async () => {
    const lifecycle = [buildLifecycleRule({ expiration: { days: 1 } })];
    const fixture = await StoreFixture.create({ versioning: 'enabled', lifecycle });
    const [id, newer] = [await fixture.put('1'), await fixture.put('2')];
    loseVersion(fixture, id);
    await fixture.deleteVersion(newer);
    await fixture.advance(3 * DAY_MS);
    await fixture.node.jobs.runScan();
    expect(await listVersionIds(fixture)).toEqual([id]);
  });

  test('a write while versioning is suspended replaces a lost null version', async () => {
    const fixture = await StoreFixture.create();
    await fixture.put('0');
    await fixture.run(fixture.configure({ versioning: 'enabled' }));
    await fixture.put('1');
    await fixture.run(fixture.configure({ versioning: 'suspended' }));
    loseRow(fixture, 'version');
    await fixture.put('2');
    expect([await fixture.listVersionBodies(), listRows(fixture, 'version').length]).toEqual([['2', '1'], 1]);
  });

  test('the lost row of a large version that is current again is rewritten from the head', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const large = '1'.repeat(300_000);
    const first = await fixture.put(large);
    await fixture.deleteVersion(await fixture.put('2'));
    loseVersion(fixture, first);
    await fixture.put('3');
    expect(await fixture.listVersionBodies()).toEqual(['3', large]);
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

  test.each([3, CHECKED_PARTS + 1])(
    'a download fails before its first byte once part %i is known lost',
    async (count) => {
      const fixture = await StoreFixture.create();
      const upload = await fixture.startUpload('x');
      const numbers = Array.from({ length: count }, (_, i) => i + 1);
      for (const number of numbers.slice(1)) await putPart(fixture, upload, number, 'x');
      await completeParts(fixture, upload, numbers);
      const repair = lose(fixture, listRows(fixture, 'part').find((name) => name.includes(`0${count}/`)) ?? '');
      const options = { wantBody: true, versionId: null, customerKey: null } as const;
      const found = await fixture.peer.reader.get(await fixture.authorize(), options);
      const readFirst = async (length: number): Promise<string> =>
        found.kind === 'found' ? String(await found.open({ offset: 0, length }).next()) : '';
      if (count > CHECKED_PARTS) await expect(fixture.read()).rejects.toMatchObject(LOST);
      await expect(readFirst(count)).rejects.toMatchObject(LOST);
      expect(await readFirst(count - 1)).toBe('x');
      repair();
      expect(await readFirst(count)).toBe('x');
    },
  );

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

  test('an upload with a lost row can be aborted, unless a version uses it or may use it', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const [completed, open] = [await fixture.startUpload('completed'), await fixture.startUpload('open')];
    const { id } = await fixture.complete(completed);
    await fixture.put('newer');
    for (const name of listRows(fixture, 'upload')) fixture.registers.loseRecord(name);
    const { uploads, buckets } = fixture.peer;
    const bucket = await buckets.get(BUCKET);
    await expect(uploads.abortLost(completed, bucket)).rejects.toMatchObject({ code: 'NoSuchUpload' });
    const repair = lose(fixture, toRow(id));
    await expect(uploads.abortLost(completed, bucket)).rejects.toMatchObject(LOST);
    repair();
    await uploads.abortLost(open, bucket);
    await collectAll(fixture);
    expect((['upload', 'upload-entry', 'part'] as const).map((table) => listRows(fixture, table).length)).toEqual([
      1, 0, 1,
    ]);
    expect(await fixture.read(id)).toBe('completed');
  });

  test('the parts of a lost upload row stay while a lost version may use them', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const older = await fixture.put('older');
    const { id } = await fixture.complete(await fixture.startUpload('data'));
    loseVersion(fixture, older);
    loseRow(fixture, 'upload');
    await fixture.deleteVersion(id);
    await collectAll(fixture);
    expect(listRows(fixture, 'part')).toHaveLength(1);
  });

  test.each(['manifest', 'part', 'upload'] as const)('a lost %s row keeps the parts until a delete', async (table) => {
    const fixture = await StoreFixture.create();
    await fixture.complete(await fixture.startUpload('data'));
    loseRow(fixture, table);
    await collectAll(fixture);
    expect(listRows(fixture, 'part')).toHaveLength(1);
    await fixture.delete();
    await collectAll(fixture);
    expect([await fixture.read(), listRows(fixture)]).toEqual([null, []]);
  });
});

test('a lost record reveals its key only to a client that may list it', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('data');
  fixture.registers.loseRecord(HEAD);
  const { authorizer, buckets } = fixture.node;
  const query = { principal: ANONYMOUS, action: 's3:GetObject', conditionValues: () => [] } as const;
  const authorize = async (): Promise<unknown> =>
    authorizer.authorize(query, assertDefined(await buckets.findUncached(BUCKET), 'the bucket'), 'a');
  expect(await authorize()).toBeNull();
  const allow = { Effect: 'Allow', Principal: '*', Action: 's3:ListBucket', Resource: `arn:aws:s3:::${BUCKET}` };
  await fixture.configure({ policy: JSON.stringify({ Statement: [allow] }) });
  await expect(authorize()).rejects.toMatchObject(LOST);
});

test('a lost bucket record fails closed, and is still listed', async () => {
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
  ).toEqual(['other', BUCKET]);
  const query = { principal: { kind: 'anonymous' }, conditionValues: () => [] } as const;
  expect(await authorizer.findUnlistable(query, [HEAD])).toEqual(new Set([`${BUCKET}/`]));
});

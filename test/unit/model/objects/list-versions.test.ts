/** ListObjectVersions reads heads and rows separately, and writes can happen between the reads and between pages. */
import { describe, expect, test } from '@jest/globals';
import type { VersionMarker, VersionsPage, VersionsRequest } from '../../../../src/model/objects/listings.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, StoreFixture } from '../../../support/store-fixture.ts';

const KEYS = ['a', 'b', 'c', 'd'];

const createFixture = (): Promise<StoreFixture> => StoreFixture.create({ versioning: 'enabled' });

async function listVersions(fixture: StoreFixture, request: Partial<VersionsRequest> = {}): Promise<VersionsPage> {
  const page = { prefix: '', delimiter: null, limit: 100, after: null, ...request };
  return await fixture.node.listings.listVersions(await fixture.authorize(null), page);
}

const getIds = ({ versions }: VersionsPage): readonly string[] => versions.map(({ version }) => version.id);

async function putAll(fixture: StoreFixture, keys: readonly string[]): Promise<readonly string[]> {
  const ids: string[] = [];
  for (const key of keys) ids.push(await fixture.put('', {}, key));
  return ids;
}

async function importAll(fixture: StoreFixture, ids: readonly string[]): Promise<void> {
  for (const versionId of ids) {
    const imported = { versionId, modifiedMs: 0, etag: 'etag' };
    await fixture.peer.objects.put(authorizeOwner(BUCKET, 'a'), { ...buildPut(''), imported });
  }
}

/** Returns "key versionId" for each version. With `deletes`, deletes each page before requesting the next. */
async function listAllPages(fixture: StoreFixture, limit: number, deletes: boolean): Promise<readonly string[]> {
  const listed: string[] = [];
  let after: VersionMarker | null = null;
  do {
    const page: VersionsPage = await listVersions(fixture, { limit, after });
    if (deletes) for (const { key, version } of page.versions) await fixture.deleteVersion(version.id, key);
    listed.push(...page.versions.map(({ key, version }) => `${key} ${version.id}`));
    expect(new Set(listed).size).toBe(listed.length);
    after = page.next;
  } while (after !== null);
  return listed;
}

describe('concurrent writes', () => {
  test.each([
    ['heads', 1],
    ['heads', 2],
    ['rows', 1],
    ['rows', 2],
  ])('before page of %s number %d omit and reorder no version', async (kind, page) => {
    const fixture = await createFixture();
    const existing = await putAll(fixture, [...KEYS, ...KEYS]);
    const list = fixture.registers.list.bind(fixture.registers);
    let reads = 0;
    fixture.registers.list = async (request) => {
      const isHeads = request.prefix.startsWith(BUCKET);
      if (isHeads === (kind === 'heads') && ++reads === page) await putAll(fixture, [...KEYS, ...KEYS]);
      // Short pages, so that both scans continue in the middle of the listing.
      return await list({ ...request, limit: kind === 'heads' ? 2 : 3 });
    };
    const { versions } = await listVersions(fixture);
    expect(reads).toBeGreaterThanOrEqual(page);
    expect(versions.map(({ version }) => version.id)).toEqual(expect.arrayContaining([...existing]));
    for (const key of KEYS) {
      const ids = versions.filter((entry) => entry.key === key).map(({ version }) => version.id);
      expect(ids).toEqual([...new Set(ids)].toSorted().toReversed());
    }
  });

  test('between two pages of heads omit no version whose row was not yet read', async () => {
    const fixture = await createFixture();
    const existing = await putAll(fixture, [...KEYS, ...KEYS]);
    const list = fixture.registers.list.bind(fixture.registers);
    fixture.registers.list = async (request) => {
      if (!request.prefix.startsWith(BUCKET)) return await list(request);
      if (request.cursor !== null) await putAll(fixture, KEYS);
      return await list({ ...request, limit: 2 });
    };
    expect(getIds(await listVersions(fixture))).toEqual(expect.arrayContaining([...existing]));
  });
});

test('a promoted version is listed once, although it keeps its row', async () => {
  const fixture = await createFixture();
  const [first, second, third = ''] = await putAll(fixture, ['a', 'a', 'a']);
  await fixture.deleteVersion(third);
  const page = await listVersions(fixture);
  expect(getIds(page)).toEqual([second, first]);
  expect(page.versions.map(({ isLatest }) => isLatest)).toEqual([true, false]);
});

test('a committed change shows before it is applied to the row', async () => {
  const fixture = await createFixture();
  const [first = '', second = '', third] = await putAll(fixture, ['a', 'a', 'a']);
  const listAfterCommit = async (change: () => Promise<unknown>): Promise<VersionsPage> => {
    const page = Promise.withResolvers<VersionsPage>();
    fixture.runBefore(
      (operation, name) => operation === 'update' && name.startsWith('\0'),
      () => listVersions(fixture).then(page.resolve),
    );
    await change();
    return await page.promise;
  };
  const tagged = await listAfterCommit(() => fixture.update(first, { tags: [['k', 'v']] }));
  expect(tagged.versions.at(-1)?.version).toMatchObject({ protection: { tags: [['k', 'v']] } });
  expect(getIds(await listAfterCommit(() => fixture.deleteVersion(second)))).toEqual([third, first]);
});

describe('a marker', () => {
  test.each([0, 1, 2, 3].flatMap((nullAt) => [1, 2, 3].map((limit) => [nullAt, limit])))(
    'that has been deleted hides nothing (null version at %d, pages of %d)',
    async (nullAt, limit) => {
      const fixture = await createFixture();
      for (let i = 0; i < 4; i++) {
        await fixture.configure({ versioning: i === nullAt ? 'suspended' : 'enabled' });
        await putAll(fixture, ['a', 'b']);
      }
      const all = await listAllPages(fixture, limit, false);
      expect(all).toHaveLength(8);
      expect(await listAllPages(fixture, limit, true)).toEqual(all);
    },
  );

  test('that is a deleted null version repeats no newer version', async () => {
    const fixture = await createFixture();
    const oldest = await fixture.put('');
    await fixture.configure({ versioning: 'suspended' });
    await fixture.put('');
    await fixture.configure({ versioning: 'enabled' });
    await fixture.put('');
    await fixture.deleteVersion('null');
    expect(getIds(await listVersions(fixture, { after: { key: 'a', versionId: 'null' } }))).toEqual([oldest]);
  });

  test.each([
    ['UUIDs', ['3', '1', '2'].map((digit) => `00000000-0000-0000-0000-00000000000${digit}`)],
    ['the IDs of another cluster', ['3', '1', '2'].map((digit) => digit.padStart(22, '0'))],
  ])('resolves %s, whether or not the version still exists', async (_, ids) => {
    const fixture = await createFixture();
    await importAll(fixture, ids);
    const native = await putAll(fixture, ['a', 'a']);
    const all = [...ids, ...native].toReversed().map((id) => `a ${id}`);
    expect(await listAllPages(fixture, 1, false)).toEqual(all);
    expect(await listAllPages(fixture, 1, true)).toEqual(all);
  });

  test('may have a version ID of any form only if its key has imported versions', async () => {
    const fixture = await createFixture();
    await importAll(fixture, ['one', 'two', 'three']);
    expect(getIds(await listVersions(fixture, { after: { key: 'a', versionId: 'two' } }))).toEqual(['one']);
    await expect(listVersions(fixture, { after: { key: 'b', versionId: 'two' } })).rejects.toMatchObject({
      code: 'InvalidArgument',
    });
  });

  test('that is a folder object does not hide the keys in the folder', async () => {
    const fixture = await createFixture();
    const [, first, second] = await putAll(fixture, ['d/', 'd/a', 'd/a']);
    const after = { key: 'd/', versionId: null };
    expect(getIds(await listVersions(fixture, { prefix: 'd/', delimiter: '/', after }))).toEqual([second, first]);
  });
});

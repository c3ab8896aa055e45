/** ListObjectVersions reads current and noncurrent versions separately, and writes can happen between the reads. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { ListOutcome, ListRequest } from '../../../../src/common/domain/object-operation.ts';
import { listVersions, type VersionsPage } from '../../../../src/model/objects/listings.ts';
import { S3Gateway } from '../../../support/s3-gateway.ts';

const KEYS = ['a', 'b', 'c', 'd'];

let gateway: S3Gateway;

beforeEach(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/photos');
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  await gateway.send('PUT', '/photos?versioning', { body });
});

afterEach(() => gateway.stop());

async function putAll(): Promise<readonly string[]> {
  const ids: string[] = [];
  for (const key of KEYS) ids.push(String((await gateway.send('PUT', `/photos/${key}`)).headers['x-amz-version-id']));
  return ids;
}

test.each([
  ['current', 1],
  ['current', 2],
  ['noncurrent', 1],
  ['noncurrent', 2],
])('lists every existing version in order when keys are overwritten before %s page %d', async (kind, page) => {
  const existing = [...(await putAll()), ...(await putAll())];
  let reads = 0;
  const list = async (request: ListRequest): Promise<ListOutcome> => {
    if (request.prefix.startsWith('photos/') === (kind === 'current') && ++reads === page) {
      await putAll();
      await putAll();
    }
    // Short pages, so that both scans continue in the middle of the listing.
    return await gateway.registers.list({ ...request, limit: kind === 'current' ? 2 : 3 });
  };
  const request = { bucket: 'photos', prefix: '', delimiter: null, limit: 100, after: null };
  const { versions } = await listVersions({ list }, request);
  expect(versions.map(({ versionId }) => versionId)).toEqual(expect.arrayContaining(existing));
  for (const key of KEYS) {
    const ids = versions.filter((version) => version.key === key).map(({ versionId }) => versionId);
    expect(ids).toEqual(ids.toSorted().toReversed());
  }
});

test.each([0, 1, 2, 3].flatMap((nullAt) => [1, 2, 3].map((limit) => [nullAt, limit])))(
  'deleting each page before requesting the next omits nothing (null version at %d, pages of %d)',
  async (nullAt, limit) => {
    for (let i = 0; i < 4; i++) {
      const status = i === nullAt ? 'Suspended' : 'Enabled';
      const body = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
      await gateway.send('PUT', '/photos?versioning', { body });
      for (const key of ['a', 'b']) await gateway.send('PUT', `/photos/${key}`);
    }
    const listAll = async (deletes: boolean): Promise<readonly string[]> => {
      const listed: string[] = [];
      let after: VersionsPage['next'] = null;
      do {
        const request = { bucket: 'photos', prefix: '', delimiter: null, limit };
        const page: VersionsPage = await listVersions(gateway.registers, { ...request, after });
        const targets = page.versions.map(({ key, versionId }) => `/photos/${key}?versionId=${versionId}`);
        if (deletes) for (const target of targets) await gateway.send('DELETE', target);
        listed.push(...targets);
        after = page.next;
      } while (after !== null);
      return listed;
    };
    const all = await listAll(false);
    expect(all).toHaveLength(8);
    expect(await listAll(true)).toEqual(all);
  },
);

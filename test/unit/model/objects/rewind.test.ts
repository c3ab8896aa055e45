/** Which version a rewind selects, how it pages, and how it races with other writes. */
import { expect, jest, test } from '@jest/globals';
import { PLACEHOLDER_ID_PREFIX } from '../../../../src/common/domain/http/import-state.ts';
import type { BucketSettings } from '../../../../src/model/buckets/bucket.ts';
import { DAY_MS, type LifecycleRule } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { REWIND_PAGE_VERSIONS, type RewindStart } from '../../../../src/model/objects/rewind.ts';
import { formatRowName, toVersionRow } from '../../../../src/model/records/row-names.ts';
import { KeyRegisters } from '../../../../src/model/transaction/key-registers.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { runRewind, type RewindOptions } from '../../../support/rewind.ts';
import {
  BUCKET,
  buildLifecycleRule,
  buildPut,
  forEachInterleaving,
  LEGAL_HOLD,
  StoreFixture,
} from '../../../support/store-fixture.ts';
import { JobNode } from '../jobs/job-node.ts';

const create = (settings: Partial<BucketSettings> = {}): Promise<StoreFixture> =>
  StoreFixture.create({ versioning: 'enabled', ...settings });

/** Returns a time between the earlier and the later writes. */
async function markTime(fixture: StoreFixture): Promise<number> {
  await fixture.advance(20_000);
  return fixture.clock.wallNow() - 10_000;
}

async function start(fixture: StoreFixture): Promise<RewindStart> {
  await fixture.advance(1_000);
  return await fixture.run(fixture.node.rewinds.start(await fixture.node.buckets.get(BUCKET)));
}

async function rewind(fixture: StoreFixture, toMs: number, options: Partial<RewindOptions> = {}): Promise<object> {
  const results = await runRewind(fixture.node, { toMs, start: options.start ?? (await start(fixture)), ...options });
  expect(new Set(results.map(({ key }) => key)).size).toBe(results.length);
  return Object.fromEntries(results.map(({ key, outcome, error }) => [key, error?.code ?? outcome]));
}

test('a null version and a delete marker return, and every version stays', async () => {
  const fixture = await create({ versioning: 'off' });
  await fixture.put('null');
  await fixture.configure({ versioning: 'enabled' });
  await fixture.put('old', {}, 'b');
  await fixture.delete('b');
  const toMs = await markTime(fixture);
  for (const key of ['a', 'b']) await fixture.put('bad', {}, key);
  expect(await rewind(fixture, toMs)).toEqual({ a: 'restored', b: 'deleted' });
  expect(await rewind(fixture, toMs)).toEqual({ a: 'unchanged', b: 'unchanged' });
  expect(await fixture.listVersionBodies()).toEqual(['null', 'bad', 'null', 'marker', 'bad', 'marker', 'old']);
});

test('a multipart object counts from its completion, and its parts outlive the source version', async () => {
  const fixture = await create();
  const body = 'good'.repeat(1_000);
  const upload = await fixture.startUpload(body);
  const { id } = await fixture.complete(upload);
  const late = await fixture.startUpload('bad');
  const toMs = await markTime(fixture);
  await fixture.complete(late);
  fixture.registers.takeCosts();
  expect(await rewind(fixture, toMs)).toEqual({ a: 'restored' });
  expect(fixture.registers.takeCosts().bytesStaged).toBeLessThan(body.length);
  await fixture.deleteVersion(id);
  const row = await new KeyRegisters(fixture.registers, `${BUCKET}/a`).readUpload(upload.id);
  expect([row?.state, row?.refs, await fixture.read()]).toEqual(['attached', 1, body]);
});

test("under Object Lock, the new version gets the default retention and not the source's lock", async () => {
  const fixture = await create({ objectLock: { default: { mode: 'COMPLIANCE', unit: 'Days', count: 1 } } });
  await fixture.put('good', { ...LEGAL_HOLD, retention: { mode: 'GOVERNANCE', untilMs: 9e12 } });
  const toMs = await markTime(fixture);
  await fixture.put('bad', LEGAL_HOLD);
  expect(await rewind(fixture, toMs)).toEqual({ a: 'restored' });
  const retention = { mode: 'COMPLIANCE', untilMs: fixture.clock.wallNow() + DAY_MS };
  expect(await fixture.peer.reader.find(await fixture.authorize(), null)).toMatchObject({
    version: { protection: { retention, legalHold: null } },
  });
});

test('a key that has lost its version from that time is reported, and is not set to an older one', async () => {
  const fixture = await create();
  await fixture.put('outdated', {}, 'gap');
  const ids = new Map<string, string>();
  for (const key of ['gap', 'marker', 'only']) ids.set(key, await fixture.put('good', {}, key));
  await fixture.put('good', {}, 'tidied');
  const toMs = await markTime(fixture);
  ids.set('tidied', await fixture.put('bad', {}, 'tidied'));
  ids.set('unknown', await fixture.put('bad', {}, 'unknown'));
  for (const key of ['gap', 'only', 'tidied', 'unknown']) await fixture.put('bad', {}, key);
  await fixture.delete('marker');
  for (const [key, id] of ids) await fixture.deleteVersion(id, key);
  const missing = { gap: 'missing', marker: 'missing', only: 'missing' };
  expect(await rewind(fixture, toMs)).toEqual({ ...missing, tidied: 'restored', unknown: 'missing' });
  expect(await fixture.read(null, 'only')).toBe('bad');
  const results = await rewind(fixture, toMs, { deletesNewer: true });
  expect(results).toEqual({ ...missing, tidied: 'unchanged', unknown: 'missing' });
});

test('a gap in an imported history is dated as in its source', async () => {
  const fixture = await create();
  await fixture.advance(DAY_MS);
  const toMs = fixture.clock.wallNow() - 5_000;
  const importVersion = (key: string, versionId: string, offsetMs: number): Promise<unknown> => {
    const imported = { versionId, modifiedMs: toMs + offsetMs, etag: versionId };
    const put = { ...buildPut(versionId, { origin: 'imported' }), imported };
    return fixture.peer.objects.put(authorizeOwner(BUCKET, key), put);
  };
  for (const key of ['gap', 'overwritten', 'placeholder', 'tidied']) await importVersion(key, 'older', -2);
  for (const key of ['gap', 'overwritten']) await importVersion(key, 'deleted', -1);
  await importVersion('tidied', 'deleted', 1);
  const placeholder = { versionId: `${PLACEHOLDER_ID_PREFIX}id`, modifiedMs: toMs };
  await fixture.peer.objects.delete(authorizeOwner(BUCKET, 'placeholder'), { imported: placeholder });
  for (const key of ['gap', 'placeholder', 'tidied']) await importVersion(key, 'newer', 2);
  await fixture.put('newer', {}, 'overwritten');
  for (const key of ['gap', 'overwritten', 'tidied']) await fixture.deleteVersion('deleted', key);
  const missing = { gap: 'missing', overwritten: 'missing', placeholder: 'missing' };
  expect(await rewind(fixture, toMs)).toEqual({ ...missing, tidied: 'restored' });
});

test('lost records fail only their own keys', async () => {
  const fixture = await create();
  await fixture.put('outdated', {}, 'row');
  const id = await fixture.put('good', {}, 'row');
  for (const key of ['head', 'sound']) await fixture.put('good', {}, key);
  const toMs = await markTime(fixture);
  for (const key of ['head', 'row', 'sound']) await fixture.put('bad', {}, key);
  fixture.registers.loseRecord(`${BUCKET}/head`);
  fixture.registers.loseRecord(formatRowName(`${BUCKET}/row`, toVersionRow(id.padStart(22, '0'))));
  const lost = 'DHT_ERR_DATA_LOST';
  expect(await rewind(fixture, toMs, { deletesNewer: true })).toEqual({ head: lost, row: lost, sound: 'restored' });
});

test('keys with more versions than a page are searched across pages', async () => {
  const fixture = await create();
  for (const key of ['b', 'c']) await fixture.put('good', {}, key);
  const toMs = await markTime(fixture);
  // The first page ends with the last version of "a", and the second just before the target of "b".
  for (const key of ['a', 'b']) for (let i = 0; i < REWIND_PAGE_VERSIONS; i++) await fixture.put('bad', {}, key);
  await fixture.put('bad', {}, 'c');
  expect(await rewind(fixture, toMs)).toEqual({ a: 'newer', b: 'restored', c: 'restored' });
  expect(await fixture.read(null, 'b')).toBe('good');
});

test('a slow page ends early, and the next one continues after its last key', async () => {
  const fixture = await create();
  const keys = Array.from({ length: 40 }, (_, i) => `key${i}`);
  const toMs = await markTime(fixture);
  for (const key of keys) await fixture.put('bad', {}, key);
  const options = { start: await start(fixture), deletesNewer: true, pace: () => fixture.clock.sleep(6_000) };
  let pageCount = 0;
  const results = await fixture.run(rewind(fixture, toMs, { ...options, onPage: () => pageCount++ }));
  expect([results, pageCount]).toEqual([Object.fromEntries(keys.map((key) => [key, 'deleted'])), 3]);
});

test('a page checks the parts of only one very large object, and counts none that stays as it is', async () => {
  const fixture = await create();
  for (const key of ['a', 'b', 'c', 'd']) await fixture.put('good', {}, key);
  const toMs = await markTime(fixture);
  for (const key of ['b', 'c', 'd']) await fixture.put('bad', {}, key);
  const { listings } = fixture.node;
  const listVersions = listings.listVersions.bind(listings);
  const data = { kind: 'upload', uploadId: 'upload', manifestId: 'manifest', partCount: 10_000 } as const;
  jest.spyOn(listings, 'listVersions').mockImplementation(async (...args) => {
    const page = await listVersions(...args);
    const versions = page.versions.map(({ version, ...entry }) => ({
      ...entry,
      version: version.kind === 'object' ? { ...version, content: { ...version.content, data } } : version,
    }));
    return { ...page, versions };
  });
  let pageCount = 0;
  const results = await rewind(fixture, toMs, { onPage: () => pageCount++ });
  expect([results, pageCount]).toEqual([{ a: 'unchanged', b: 'restored', c: 'restored', d: 'restored' }, 3]);
});

test.each(['restore', 'marker'])('a write at any step of a %s stays current', async (kind) => {
  await forEachInterleaving(async () => {
    const fixture = await create();
    if (kind === 'restore') await fixture.put('good');
    const toMs = await markTime(fixture);
    await fixture.put('bad');
    const options = { start: await start(fixture), deletesNewer: true };
    return {
      fixture,
      work: () => rewind(fixture, toMs, options),
      concurrent: () => fixture.put('later'),
      check: async () => expect(await fixture.read()).toBe('later'),
    };
  });
});

test('a write after the start stays current, however it is dated', async () => {
  const fixture = await create();
  for (const key of ['early', 'imported', 'promoted', 'tagged']) await fixture.put('good', {}, key);
  const toMs = await markTime(fixture);
  for (const key of ['promoted', 'tagged']) await fixture.put('bad', {}, key);
  const worse = await fixture.put('worse', {}, 'promoted');
  const starting = fixture.node.rewinds.start(await fixture.node.buckets.get(BUCKET));
  // The peer still has the earlier settings.
  await fixture.advance(1);
  await fixture.put('later', {}, 'early');
  const options = { start: await fixture.run(starting) };
  const imported = { versionId: 'foreign', modifiedMs: toMs + 1, etag: 'etag' };
  await fixture.peer.objects.put(authorizeOwner(BUCKET, 'imported'), { ...buildPut('later'), imported });
  await fixture.deleteVersion(worse, 'promoted');
  await fixture.update(null, { tags: [['a', 'b']] }, 'tagged');
  expect(Object.values(await rewind(fixture, toMs, options))).toEqual(Array(4).fill('conflict'));
});

/** Starts the rewind of a key on which the rule is due. */
async function startBeforeExpiry(
  rule: Partial<LifecycleRule>,
): Promise<{ fixture: StoreFixture; run: () => Promise<object>; expire: () => Promise<void> }> {
  const fixture = await create({ lifecycle: [buildLifecycleRule(rule)] });
  for (const body of ['oldest', 'older', 'good']) await fixture.put(body);
  const toMs = await markTime(fixture);
  await fixture.put('bad');
  await fixture.startUpload('part');
  await fixture.advance(2 * DAY_MS);
  const options = { start: await start(fixture) };
  const expire = async (): Promise<void> => void (await new JobNode(fixture).jobs.runScan());
  return { fixture, run: () => rewind(fixture, toMs, options), expire };
}

test.each([{ noncurrent: { days: 1, kept: 2 } }, { expiration: { days: 1 } }, { abortUploadsDays: 1 }])(
  'the rule %j does not keep the bad version, at whichever step it applies',
  async (rule) => {
    await forEachInterleaving(async () => {
      const { fixture, run, expire } = await startBeforeExpiry(rule);
      return { fixture, work: run, concurrent: expire, check: async () => expect(await fixture.read()).toBe('good') };
    });
  },
);

test.each([
  ['', 'restored'],
  ['before', 'conflict'],
  ['after', 'conflict'],
])('with several expiries and a write "%s" them, the outcome is %s', async (order, outcome) => {
  const { fixture, run, expire } = await startBeforeExpiry({ noncurrent: { days: 1, kept: 1 } });
  if (order === 'before') await fixture.update(null, { tags: [['a', 'b']] });
  await expire();
  if (order === 'after') await fixture.update(null, { tags: [['a', 'b']] });
  expect(await fixture.listVersionBodies()).toEqual(['bad', 'good']);
  expect(await run()).toEqual({ a: outcome });
});

test('a version that expires during its rewind is reported as missing', async () => {
  await forEachInterleaving(async () => {
    const { fixture, run, expire } = await startBeforeExpiry({ noncurrent: { days: 1, kept: 0 } });
    let results: object;
    return {
      fixture,
      work: async () => (results = await run()),
      concurrent: expire,
      check: async () => expect(results).toEqual({ a: (await fixture.read()) === 'good' ? 'restored' : 'missing' }),
    };
  });
});

test('a version that is dated in the future can be rewound', async () => {
  const fixture = await create();
  await fixture.put('good');
  const toMs = await markTime(fixture);
  const imported = { versionId: 'foreign', modifiedMs: toMs + DAY_MS, etag: 'etag' };
  await fixture.peer.objects.put(authorizeOwner(BUCKET, 'a'), { ...buildPut('bad'), imported });
  expect(await rewind(fixture, toMs)).toEqual({ a: 'restored' });
});

test('suspending versioning during a page does not let it replace the null version', async () => {
  const fixture = await create({ versioning: 'off' });
  await fixture.put('null');
  await fixture.configure({ versioning: 'enabled' });
  await fixture.put('good');
  const toMs = await markTime(fixture);
  await fixture.put('bad');
  const pace = (): Promise<void> => fixture.node.buckets.update(BUCKET, () => ({ versioning: 'suspended' }));
  expect(await rewind(fixture, toMs, { pace })).toEqual({ a: 'OperationAborted' });
  expect(await fixture.listVersionBodies()).toEqual(['bad', 'good', 'null']);
});

test('subscribers receive the new versions', async () => {
  const subscriptions = [
    { id: 'events', kind: 'events' },
    { id: 'copy', kind: 'latest-state' },
  ] as const;
  const fixture = await create();
  await fixture.put('good');
  const toMs = await markTime(fixture);
  await fixture.put('bad');
  await fixture.configure({ subscriptions });
  await rewind(fixture, toMs);
  expect(fixture.registers.entries.get(`${BUCKET}/a`)?.record).toMatchObject({
    value: expect.stringMatching(/"ObjectCreated:Copy".*"dirty":\{"copy"/),
  });
});

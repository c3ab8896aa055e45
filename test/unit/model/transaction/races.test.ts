/** Transactions that are retried, interrupted, or paused while another node changes the key. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { OpId } from '../../../../src/common/domain/ids.ts';
import { parseRowName } from '../../../../src/model/records/row-names.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import {
  BUCKET,
  buildLifecycleRule,
  buildPut,
  buildStreamedPut,
  forEachInterleaving,
  StoreFixture,
} from '../../../support/store-fixture.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');
const VERSIONED = { versioning: 'enabled' } as const;
const NO_BYPASS = { bypassesGovernance: false };
const TAGS = [['album', 'summer']] as const;
const identify = (digit: number) => ({ identity: { opId: String(digit).repeat(32) as OpId } });
const listRows = ({ registers }: StoreFixture): string[] =>
  registers.listLiveKeys().filter((name) => parseRowName(name) !== null);

async function readTags(fixture: StoreFixture, versionId: string): Promise<unknown> {
  const found = await fixture.peer.reader.find(await fixture.authorize(), versionId);
  return found.kind === 'found' ? found.version.protection.tags : null;
}

/** Fails row writes, so that a commit's changes stay pending as after a crash. Returns a function that ends this. */
function failRowWrites({ registers }: StoreFixture): () => void {
  registers.interceptUpdate = ({ name }, apply) =>
    parseRowName(name) === null ? apply() : { kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: '' };
  return () => void (registers.interceptUpdate = (_request, apply) => apply());
}

test('tags set on a promoted version survive when it becomes noncurrent again', async () => {
  const fixture = await StoreFixture.create(VERSIONED);
  const first = await fixture.put('first');
  await fixture.deleteVersion(await fixture.put('second'));
  await fixture.update(null, { tags: TAGS });
  await fixture.put('third');
  expect(await readTags(fixture, first)).toEqual(TAGS);
});

test.each(['overwritten', 'deleted'])(
  'a PUT is correct if the head that it read during its upload is %s',
  async (how) => {
    const fixture = await StoreFixture.create(VERSIONED);
    const first = await fixture.put('first');
    const large = 'x'.repeat(200_000);
    const request = buildPut(large);
    const verify = async (): Promise<void> => {
      expect(fixture.registers.costs.reads).toBeGreaterThan(reads);
      await (how === 'deleted' ? fixture.deleteVersion(first) : fixture.put('second'));
    };
    const { reads } = fixture.registers.costs;
    await fixture.peer.objects.put(AUTHZ, { ...request, body: { ...request.body, verify } });
    const older = how === 'deleted' ? [] : ['second', 'first'];
    expect(await fixture.listVersionBodies()).toEqual([large, ...older]);
    expect(listRows(fixture)).toHaveLength(older.length);
  },
);

test('ExpiredObjectDeleteMarker keeps an object that concurrently replaced the marker', () =>
  forEachInterleaving(async () => {
    const lifecycle = [buildLifecycleRule({ expiration: { markers: true } })];
    const fixture = await StoreFixture.create({ versioning: 'suspended', lifecycle });
    await fixture.delete();
    return {
      fixture,
      work: () => fixture.run(fixture.node.jobs.runScan()),
      concurrent: () => fixture.put('new'),
      check: async () => expect(await fixture.read()).toBe('new'),
    };
  }));

test('a write fails if its bucket was deleted after authorization', async () => {
  const fixture = await StoreFixture.create();
  await fixture.peer.buckets.delete(BUCKET);
  await expect(fixture.put('late')).rejects.toMatchObject({ code: 'NoSuchBucket' });
  expect(fixture.registers.entries.has(AUTHZ.name)).toBe(false);
});

test('a re-created bucket does not return an object that a late write left in the deleted one', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('late');
  const head = assertDefined(fixture.registers.entries.get(AUTHZ.name), 'head');
  await fixture.delete();
  await fixture.recreateBucket();
  fixture.registers.entries.set(AUTHZ.name, head);
  expect(await fixture.read()).toBeNull();
});

test('retried writes and deletes are idempotent in a versioned bucket', async () => {
  const fixture = await StoreFixture.create(VERSIONED);
  const { objects } = fixture.node;
  await fixture.put('earlier');
  for (const write of [
    async () => (await objects.put(AUTHZ, { ...buildPut('small'), ...identify(0) })).version.id,
    async () => (await objects.put(AUTHZ, { ...buildStreamedPut('streamed'), ...identify(1) })).version.id,
    async () => (await objects.delete(AUTHZ, identify(2))).marker?.id,
  ])
    expect(await write()).toBe(await write());
  expect(await fixture.listVersionBodies()).toEqual(['marker', 'streamed', 'small', 'earlier']);
  const reused = objects.put(AUTHZ, { ...buildPut('other'), ...identify(0) });
  await expect(reused).rejects.toMatchObject({ code: 'DHT_ERR_KEY_REUSED' });
});

test('a retry does not mistake an attempt in a deleted bucket for its own', async () => {
  const fixture = await StoreFixture.create();
  const write = { ...buildPut('data'), ...identify(0) };
  await fixture.peer.objects.put(AUTHZ, write);
  await fixture.delete();
  await fixture.recreateBucket();
  await fixture.peer.objects.put(AUTHZ, write);
  expect(await fixture.read()).toBe('data');
});

describe('a change that is committed but not yet applied to its row', () => {
  test('is visible to reads, and is applied by the next writer', async () => {
    const fixture = await StoreFixture.create(VERSIONED);
    const [tagged, deleted] = [await fixture.put('tagged'), await fixture.put('deleted')];
    await fixture.put('current');
    let recover = failRowWrites(fixture);
    await fixture.update(tagged, { tags: TAGS });
    expect(await readTags(fixture, tagged)).toEqual(TAGS);
    recover();
    await fixture.put('next');
    recover = failRowWrites(fixture);
    await fixture.deleteVersion(deleted);
    expect(await fixture.read(deleted)).toBeNull();
    recover();
    await fixture.put('last');
    expect(await readTags(fixture, tagged)).toEqual(TAGS);
    expect(await fixture.listVersionBodies()).toEqual(['last', 'next', 'current', 'tagged']);
  });

  test('never overwrites a later change', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create(VERSIONED);
      const id = await fixture.put('data');
      await fixture.put('current');
      const recover = failRowWrites(fixture);
      await fixture.update(id, { tags: [['album', 'winter']] });
      recover();
      return {
        fixture,
        work: () => fixture.node.objects.put(AUTHZ, buildPut('late')),
        concurrent: () => fixture.update(id, { tags: TAGS }),
        check: async () => expect(await readTags(fixture, id)).toEqual(TAGS),
      };
    }));
});

describe.each([false, true])('a paused writer resurrects no deleted version (tombstones purged: %s)', (isPurged) => {
  test.each(['off', 'enabled'] as const)('that was written with versioning %s', (versioning) =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create({ versioning });
      const id = await fixture.put('deleted');
      await fixture.configure(VERSIONED);
      return {
        fixture,
        work: () => fixture.node.objects.put(AUTHZ, buildPut('late')),
        concurrent: async () => {
          // The tombstone must outrank the head even if the deleting node's clock is behind.
          fixture.registers.hasSharedClock = false;
          fixture.registers.nowMs -= 1000;
          await fixture.deleteVersion(id);
          if (isPurged) fixture.registers.purgeTombstones();
        },
        check: async () => expect([await fixture.listVersionBodies(), listRows(fixture)]).toEqual([['late'], []]),
      };
    }),
  );
});

test('a version is archived although an unrelated tombstone raised the watermark', async () => {
  const fixture = await StoreFixture.create(VERSIONED);
  await fixture.put('first');
  await fixture.deleteVersion(await fixture.put('other', {}, 'b'), 'b');
  fixture.registers.purgeTombstones();
  await fixture.put('second');
  expect(await fixture.listVersionBodies()).toEqual(['second', 'first']);
});

test('concurrent deletes of the two newest versions resurrect neither', () =>
  forEachInterleaving(async () => {
    const fixture = await StoreFixture.create(VERSIONED);
    await fixture.put('first');
    const [second, third] = [await fixture.put('second'), await fixture.put('third')];
    return {
      fixture,
      work: () => fixture.node.objects.deleteVersion(AUTHZ, third, NO_BYPASS),
      concurrent: () => fixture.deleteVersion(second),
      check: async () => expect(await fixture.listVersionBodies()).toEqual(['first']),
    };
  }));

test('a paused abort fails if the upload was completed and its object deleted, which leaves no head', () =>
  forEachInterleaving(async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    let successCount = 0;
    const count = (request: Promise<unknown>): Promise<unknown> =>
      request.then(
        () => successCount++,
        () => undefined,
      );
    return {
      fixture,
      work: () => count(fixture.node.uploads.abort(upload)),
      concurrent: () => count(fixture.complete(upload)).then(() => fixture.delete()),
      check: () => Promise.resolve(expect(successCount).toBe(1)),
    };
  }));

describe('the null version is never reported as missing while it is replaced', () => {
  test.each(['read', 'update'])('by a concurrent %s', (operation) =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create();
      await fixture.put('old');
      await fixture.configure(VERSIONED);
      await fixture.put('current');
      await fixture.configure({ versioning: 'suspended' });
      const authz = await fixture.authorize();
      const { reader, objects } = fixture.node;
      const update = { event: 'ObjectTagging:Put', change: () => ({ tags: TAGS }) } as const;
      let isFound = false;
      return {
        fixture,
        work: async () =>
          (isFound =
            operation === 'read'
              ? (await reader.find(authz, 'null')).kind === 'found'
              : (await objects.updateProtection(authz, 'null', update)) !== null),
        concurrent: () => fixture.put('new'),
        check: () => Promise.resolve(expect(isFound).toBe(true)),
      };
    }),
  );
});

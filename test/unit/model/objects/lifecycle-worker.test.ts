import { describe, expect, test } from '@jest/globals';
import { BUCKET_PREFIX, UPLOAD_PREFIX, VERSION_PREFIX } from '../../../../src/model/documents/reserved-names.ts';
import { encodeTags, type Attributes } from '../../../../src/model/objects/attributes.ts';
import type { BucketSettings } from '../../../../src/model/objects/bucket.ts';
import { DAY_MS, type LifecycleRule } from '../../../../src/model/objects/lifecycle-rules.ts';
import { WALL_START_MS } from '../../../simulation/harness/sim-clock.ts';
import {
  BUCKET,
  forEachInterleaving,
  LEGAL_HOLD,
  buildLifecycleRule,
  StoreFixture,
} from '../../../support/store-fixture.ts';

const EXPIRE = { expiration: { days: 1 } };
const NONCURRENT = { noncurrent: { days: 1, kept: 0 } };
const MARKERS = { expiration: { markers: true } } as const;
const ABORT = { abortUploadsDays: 1 };
const TEMPORARY = [['class', 'temporary']] as const;
const TAGGED = { tags: encodeTags(TEMPORARY) };

function setUp(rule: Partial<LifecycleRule>, versioning: BucketSettings['versioning'] = 'enabled') {
  return StoreFixture.create({ versioning, lifecycle: [buildLifecycleRule(rule)] });
}

async function scanAfter(fixture: StoreFixture, days: number): Promise<(string | null)[]> {
  await fixture.advance(days * DAY_MS);
  await fixture.node.lifecycle.scan();
  return await fixture.listVersionBodies();
}

const isListing = (operation: string, name: string): boolean => operation === 'list' && name.startsWith(VERSION_PREFIX);
const isObjectRead = (operation: string, name: string): boolean => operation === 'get' && name === `${BUCKET}/a`;

describe('Expiration', () => {
  test.each([
    ['off', []],
    ['enabled', ['marker', 'data']],
  ] as const)('applies when due and not before, with versioning %s', async (versioning, remaining) => {
    const fixture = await setUp(EXPIRE, versioning);
    await fixture.put('data');
    expect(await scanAfter(fixture, 0.9)).toEqual(['data']);
    expect(await scanAfter(fixture, 0.1)).toEqual(remaining);
  });

  test.each<Partial<LifecycleRule>>([
    { ...EXPIRE, prefix: 'b' },
    { ...EXPIRE, tags: TEMPORARY },
    { ...EXPIRE, sizeAbove: 4 },
    { ...EXPIRE, sizeBelow: 4 },
    { ...EXPIRE, isEnabled: false },
    { expiration: { atMs: WALL_START_MS + 10 * DAY_MS } },
    MARKERS,
    NONCURRENT,
    ABORT,
  ])('keeps the object under %j', async (rule) => {
    const lifecycle = [buildLifecycleRule(rule), buildLifecycleRule({ ...EXPIRE, prefix: 'other/' })];
    const fixture = await StoreFixture.create({ lifecycle });
    await fixture.put('data');
    expect(await scanAfter(fixture, 5)).toEqual(['data']);
  });

  test.each([
    ['overwritten', async (fixture: StoreFixture) => (await fixture.put('data', TAGGED)) !== ''],
    ['untagged', (fixture: StoreFixture) => fixture.update(null, { tags: null })],
  ])('keeps an object that is %s during the scan', (_name, change) =>
    forEachInterleaving(async () => {
      const fixture = await setUp({ ...EXPIRE, tags: TEMPORARY }, 'off');
      await fixture.put('data', TAGGED);
      await fixture.advance(2 * DAY_MS);
      let isChanged = false;
      return {
        fixture,
        work: () => fixture.node.lifecycle.scan(),
        concurrent: async () => (isChanged = await change(fixture)),
        check: async () => expect(await fixture.read()).toBe(isChanged ? 'data' : null),
      };
    }),
  );
});

describe('NoncurrentVersionExpiration', () => {
  test('counts days from the creation of the successor', async () => {
    const fixture = await setUp(NONCURRENT);
    await fixture.put('first');
    await fixture.put('second');
    await fixture.advance(10 * DAY_MS);
    await fixture.put('third');
    expect(await scanAfter(fixture, 0.9)).toEqual(['third', 'second']);
    expect(await scanAfter(fixture, 0.1)).toEqual(['third']);
  });

  test('does not mistake an older version for the successor when the listing repeats a key', async () => {
    const fixture = await setUp(NONCURRENT, 'off');
    // The first page of 500 ends with the null version of "a". Deleting it makes the next page repeat the key.
    for (let i = 0; i < 497; i++) await fixture.put('other', {}, String(i));
    await fixture.put('null');
    await fixture.configure({ versioning: 'enabled' });
    await fixture.put('locked', LEGAL_HOLD);
    const current = await fixture.put('current');
    await fixture.put('other', {}, 'b');
    let [isNullDeleted, isRelisted] = [false, false];
    const isReadAfterRelisting = (operation: string, name: string): boolean => {
      isNullDeleted ||= operation === 'delete';
      isRelisted ||= isNullDeleted && operation === 'list' && name === `${BUCKET}/`;
      return isRelisted && isObjectRead(operation, name);
    };
    fixture.runBefore(isReadAfterRelisting, () => fixture.put('new'));
    await scanAfter(fixture, 2);
    expect([await fixture.read('null'), await fixture.read(current)]).toEqual([null, 'current']);
  });

  test('deletes all due versions in one scan, and keeps NewerNoncurrentVersions for each key', async () => {
    const fixture = await setUp({ noncurrent: { days: 1, kept: 2 } });
    for (const key of ['a', 'b']) for (const n of [1, 2, 3, 4, 5]) await fixture.put(key + String(n), {}, key);
    expect(await scanAfter(fixture, 2)).toEqual(['a5', 'a4', 'a3', 'b5', 'b4', 'b3']);
  });

  test.each<Partial<LifecycleRule>>([
    { ...NONCURRENT, prefix: 'b' },
    { ...NONCURRENT, tags: TEMPORARY },
    { noncurrent: { days: 0, kept: 0 } },
    MARKERS,
  ])('keeps noncurrent versions under %j', async (rule) => {
    const fixture = await setUp(rule);
    await fixture.put('old');
    await fixture.put('new', TAGGED);
    expect(await scanAfter(fixture, 5)).toEqual(['new', 'old']);
  });

  const retention = (mode: string): Attributes => ({
    'retention-mode': mode,
    'retain-until': String(WALL_START_MS + 5 * DAY_MS),
  });

  test.each([
    ['COMPLIANCE retention', retention('COMPLIANCE'), ['new']],
    ['GOVERNANCE retention', retention('GOVERNANCE'), ['new']],
    ['a legal hold', LEGAL_HOLD, ['new', 'locked']],
  ])('keeps a version while it is under %s', async (_name, lock, afterRetention) => {
    const fixture = await setUp(NONCURRENT);
    await fixture.put('locked', lock);
    await fixture.put('new');
    expect(await scanAfter(fixture, 4)).toEqual(['new', 'locked']);
    expect(await scanAfter(fixture, 1)).toEqual(afterRetention);
  });

  /** Each returns whether the version still existed after the change. */
  const changes: Record<string, (fixture: StoreFixture, old: string, marker: string) => Promise<boolean>> = {
    locked: (fixture, old) => fixture.update(old, LEGAL_HOLD),
    untagged: (fixture, old) => fixture.update(old, { tags: null }),
    restored: async (fixture, _old, marker) => {
      await fixture.deleteVersion(marker);
      return (await fixture.read()) !== null;
    },
    'restored and overwritten': async (fixture, old, marker) => {
      await fixture.deleteVersion(marker);
      await fixture.put('new');
      return (await fixture.read(old)) !== null;
    },
  };

  test.each(Object.entries(changes))('keeps a version that is %s during the scan', (_name, change) =>
    forEachInterleaving(async () => {
      const fixture = await setUp({ ...NONCURRENT, tags: TEMPORARY });
      const old = await fixture.put('old', TAGGED);
      const marker = await fixture.delete();
      await fixture.advance(2 * DAY_MS);
      let exists = false;
      return {
        fixture,
        work: () => fixture.node.lifecycle.scan(),
        concurrent: async () => (exists = await change(fixture, old, marker)),
        check: async () => {
          await fixture.put('next');
          expect(await fixture.read(old)).toBe(exists ? 'old' : null);
        },
      };
    }),
  );

  test.each(['noncurrent', 'current'])('recounts newer versions after a %s one is deleted', async (which) => {
    const fixture = await setUp({ noncurrent: { days: 1, kept: 2 } });
    for (const body of ['first', 'second']) await fixture.put(body);
    const [third, fourth] = [await fixture.put('third'), await fixture.put('fourth')];
    fixture.runBefore(isObjectRead, () => fixture.deleteVersion(which === 'current' ? fourth : third));
    expect((await scanAfter(fixture, 2)).slice(1)).toEqual(['second', 'first']);
  });

  test('does not mistake a new null version for the successor', async () => {
    const fixture = await setUp(NONCURRENT);
    await fixture.put('old');
    await fixture.configure({ versioning: 'suspended' });
    const marker = await fixture.delete();
    fixture.runBefore(isObjectRead, async () => {
      await fixture.deleteVersion(marker);
      await fixture.put('new');
    });
    expect(await scanAfter(fixture, 2)).toEqual(['new', 'old']);
  });

  test('keeps the current version when a crash left a newer null version behind', async () => {
    const fixture = await setUp(NONCURRENT);
    await fixture.put('old');
    await fixture.configure({ versioning: 'suspended' });
    await fixture.put('null', LEGAL_HOLD);
    await fixture.configure({ versioning: 'enabled' });
    await fixture.put('new');
    const { entries } = fixture.registers;
    const oldest = fixture.registers.listLiveKeys().findLast((name) => name.startsWith(VERSION_PREFIX)) ?? '';
    const stored = entries.get(oldest);
    // After the listing, "old" becomes current although "null" is still stored.
    fixture.runBefore(isObjectRead, () => Promise.resolve(stored && entries.set(`${BUCKET}/a`, stored)));
    await scanAfter(fixture, 2);
    expect(await fixture.read()).toBe('old');
  });
});

describe('ExpiredObjectDeleteMarker', () => {
  test.each([MARKERS, EXPIRE])('%j removes a marker only when it is the last version', async (rule) => {
    const fixture = await setUp(rule);
    const old = await fixture.put('old');
    await fixture.delete();
    fixture.timeOutFirstPages();
    expect(await scanAfter(fixture, 2)).toEqual(['marker', 'old']);
    await fixture.deleteVersion(old);
    expect(await scanAfter(fixture, 0)).toEqual([]);
  });

  test('keeps a marker outside the prefix', async () => {
    const fixture = await setUp({ ...MARKERS, prefix: 'b' });
    await fixture.delete();
    expect(await scanAfter(fixture, 2)).toEqual(['marker']);
  });

  test('keeps a marker that became noncurrent', async () => {
    const fixture = await setUp(MARKERS);
    await fixture.delete();
    fixture.runBefore(isObjectRead, () => fixture.put('new'));
    expect(await scanAfter(fixture, 2)).toEqual(['new', 'marker']);
  });

  test('keeps an object that replaces a null marker', () =>
    forEachInterleaving(async () => {
      const fixture = await setUp(MARKERS, 'suspended');
      await fixture.delete();
      return {
        fixture,
        work: () => fixture.node.lifecycle.scan(),
        concurrent: () => fixture.put('new'),
        check: async () => expect(await fixture.listVersionBodies()).toEqual(['new']),
      };
    }));
});

describe('AbortIncompleteMultipartUpload', () => {
  const uploadCount = ({ registers }: StoreFixture): number =>
    registers.listLiveKeys().filter((name) => name.startsWith(UPLOAD_PREFIX)).length;

  test('aborts an upload when due and not before', async () => {
    const fixture = await setUp(ABORT);
    await fixture.startUpload('data');
    await scanAfter(fixture, 0.9);
    expect(uploadCount(fixture)).toBe(1);
    await scanAfter(fixture, 0.1);
    expect(uploadCount(fixture)).toBe(0);
  });

  test.each<Partial<LifecycleRule>>([
    { ...ABORT, prefix: 'b' },
    { ...ABORT, tags: TEMPORARY },
    { ...ABORT, sizeAbove: 100 },
    { ...ABORT, sizeBelow: 1 },
    { ...ABORT, isEnabled: false },
    { abortUploadsDays: 0 },
    EXPIRE,
  ])('keeps an upload under %j', async (rule) => {
    const lifecycle = [buildLifecycleRule(rule), buildLifecycleRule({ ...ABORT, prefix: 'other/' })];
    const fixture = await StoreFixture.create({ lifecycle });
    await fixture.startUpload('data');
    await scanAfter(fixture, 5);
    expect(uploadCount(fixture)).toBe(1);
  });

  test('keeps an upload if the bucket is re-created without the rule during the scan', async () => {
    const fixture = await setUp(ABORT);
    fixture.runBefore(
      (operation, name) => operation === 'list' && name.startsWith(UPLOAD_PREFIX),
      async () => {
        await fixture.recreateBucket();
        await fixture.startUpload('data');
        await fixture.advance(2 * DAY_MS);
      },
    );
    await scanAfter(fixture, 0);
    expect(uploadCount(fixture)).toBe(1);
  });

  test('keeps an upload if the rule is removed during the scan', async () => {
    const fixture = await setUp(ABORT);
    await fixture.startUpload('data');
    fixture.runBefore(isListing, () => fixture.configure({ lifecycle: [] }));
    await scanAfter(fixture, 2);
    expect(uploadCount(fixture)).toBe(1);
  });
});

describe('a scan', () => {
  test.each([EXPIRE, NONCURRENT, MARKERS])('stops applying %j once the rule is removed', async (rule) => {
    const fixture = await setUp(rule);
    for (const body of ['old', 'new']) await fixture.put(body);
    await fixture.delete('b');
    fixture.runBefore(isListing, () => fixture.configure({ lifecycle: [] }));
    expect(await scanAfter(fixture, 2)).toEqual(['new', 'old', 'marker']);
  });

  test('does not apply the rules of a deleted bucket to its replacement', async () => {
    const fixture = await setUp({ expiration: { atMs: 0 } }, 'off');
    const list = fixture.registers.list.bind(fixture.registers);
    let replaced: Promise<unknown> | null = null;
    // The scan lists current and noncurrent versions concurrently; both must wait.
    fixture.registers.list = async (request) => {
      if (request.limit > 100 && !request.prefix.startsWith(BUCKET_PREFIX))
        await (replaced ??= fixture.recreateBucket().then(() => fixture.put('data')));
      return await list(request);
    };
    expect(await scanAfter(fixture, 2)).toEqual(['data']);
  });

  test('continues after a key or a bucket fails', async () => {
    const fixture = await setUp(EXPIRE);
    await fixture.peer.buckets.create('broken', { owner: 'anna', lifecycle: [buildLifecycleRule(EXPIRE)] }, false);
    for (const key of ['a', 'b']) await fixture.put(key, {}, key);
    await fixture.advance(2 * DAY_MS);
    const recover = fixture.failReads((name) => name === `${BUCKET_PREFIX}broken` || name === `${BUCKET}/a`);
    await fixture.node.lifecycle.scan();
    recover();
    expect(await fixture.listVersionBodies()).toEqual(['a', 'marker', 'b']);
  });

  test('deletes nothing when the rules cannot be read again', async () => {
    const fixture = await setUp(EXPIRE);
    await fixture.put('data');
    let reads = 0;
    fixture.failReads((name) => name === BUCKET_PREFIX + BUCKET && ++reads === 2);
    expect(await scanAfter(fixture, 2)).toEqual(['data']);
  });
});

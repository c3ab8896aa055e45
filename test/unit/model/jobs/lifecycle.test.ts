import { describe, expect, jest, test } from '@jest/globals';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import type { ObjectProtection, RetentionMode } from '../../../../src/model/records/object-version.ts';
import type { BucketSettings } from '../../../../src/model/buckets/bucket.ts';
import { DAY_MS, type LifecycleRule } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { createJobsOptions } from '../../../../src/model/jobs/jobs.ts';
import { WALL_START_MS } from '../../../simulation/harness/sim-clock.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import {
  BUCKET,
  buildPut,
  forEachInterleaving,
  LEGAL_HOLD,
  buildLifecycleRule,
  StoreFixture,
} from '../../../support/store-fixture.ts';
import { countRows, JobNode } from './job-node.ts';

const EXPIRE = { expiration: { days: 1 } };
const NONCURRENT = { noncurrent: { days: 1, kept: 0 } };
const MARKERS = { expiration: { markers: true } } as const;
const ABORT = { abortUploadsDays: 1 };
const TEMPORARY = [['class', 'temporary']] as const;
const TAGGED = { tags: TEMPORARY };

function setUp(rule: Partial<LifecycleRule>, versioning: BucketSettings['versioning'] = 'enabled') {
  return StoreFixture.create({ versioning, lifecycle: [buildLifecycleRule(rule)] });
}

async function scanAfter(fixture: StoreFixture, days: number): Promise<(string | null)[]> {
  await fixture.advance(days * DAY_MS);
  await fixture.node.jobs.runScan();
  return await fixture.listVersionBodies();
}

/** The first operation of a transaction, which follows the nomination of its candidate. */
const isObjectRead = (_operation: string, name: string): boolean => name === `${BUCKET}/a`;

function configureAfterNomination(fixture: StoreFixture, settings: Partial<BucketSettings>): void {
  const { buckets } = fixture.node;
  jest.spyOn(buckets, 'findLatest').mockImplementationOnce(async (name) => {
    await fixture.configure(settings);
    return await buckets.findLatest(name);
  });
}

test('no rule applies while replication is held', async () => {
  const fixture = await setUp({ ...EXPIRE, ...ABORT }, 'off');
  await fixture.put('data');
  await fixture.startUpload('data');
  await fixture.configure({ replicationHold: 'held' });
  expect([await scanAfter(fixture, 5), countRows(fixture, 'upload-entry')]).toEqual([['data'], 1]);
  await fixture.configure({ replicationHold: 'resumed' });
  expect([await scanAfter(fixture, 1), countRows(fixture, 'upload-entry')]).toEqual([[], 0]);
});

describe('after a recovery', () => {
  const replication = { role: '', destination: { target: 'offsite', bucket: 'copy' }, rules: [], configuredMs: 0 };

  test.each([
    ['is held if it is replicated', replication, [['data'], 1]],
    ['is not held otherwise', null, [[], 0]],
  ])('a bucket %s', async (_case, config, expected) => {
    const fixture = await setUp({ ...EXPIRE, ...ABORT }, 'off');
    await fixture.configure({ replication: config });
    await fixture.put('data');
    await fixture.startUpload('data');
    await scanAfter(fixture, 0);
    jest.spyOn(fixture.node.buckets, 'getRecoveryEpoch').mockReturnValue(2);
    expect([await scanAfter(fixture, 5), countRows(fixture, 'upload-entry')]).toEqual(expected);
  });

  test('an expiration that was nominated before it does not apply', async () => {
    const fixture = await setUp(EXPIRE, 'off');
    await fixture.configure({ replication });
    await fixture.put('data');
    const getEpoch = jest.spyOn(fixture.node.buckets, 'getRecoveryEpoch');
    fixture.runBefore(isObjectRead, () => Promise.resolve(getEpoch.mockReturnValue(2)));
    expect(await scanAfter(fixture, 5)).toEqual(['data']);
    expect(getEpoch).toHaveReturnedWith(2);
  });
});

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
    ['untagged', (fixture: StoreFixture) => fixture.update(null, { tags: [] })],
  ])('keeps an object that is %s during the scan', (_name, change) =>
    forEachInterleaving(async () => {
      const fixture = await setUp({ ...EXPIRE, tags: TEMPORARY }, 'off');
      await fixture.put('data', TAGGED);
      await fixture.advance(2 * DAY_MS);
      let isChanged = false;
      return {
        fixture,
        work: () => fixture.node.jobs.runScan(),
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

  test('matches versions with their keys across pages', async () => {
    const fixture = await setUp(NONCURRENT);
    for (let i = 0; i < 300; i++) await fixture.put('old');
    await fixture.put('new');
    // This key sorts before "a" followed by the separator of a row's ID, unless that is the lowest character.
    for (const key of ['a\x01', 'a/']) await fixture.put('old', {}, key);
    await fixture.advance(2 * DAY_MS);
    for (const key of ['a\x01', 'a/']) await fixture.put('new', {}, key);
    expect(await scanAfter(fixture, 0)).toEqual(['new', 'new', 'old', 'new', 'old']);
  });

  test('deletes all due versions in one scan, and keeps NewerNoncurrentVersions for each key', async () => {
    const fixture = await setUp({ noncurrent: { days: 1, kept: 2 } });
    for (const key of ['a', 'b']) for (const n of [1, 2, 3, 4, 5]) await fixture.put(key + String(n), {}, key);
    expect(await scanAfter(fixture, 2)).toEqual(['a5', 'a4', 'a3', 'b5', 'b4', 'b3']);
  });

  test('a count-only rule deletes all but the newest noncurrent versions, regardless of age', async () => {
    const fixture = await setUp({ noncurrent: { days: 0, kept: 2, isCountOnly: true } });
    for (const n of [1, 2, 3, 4, 5]) await fixture.put(String(n));
    expect(await scanAfter(fixture, 0)).toEqual(['5', '4', '3']);
  });

  test('a rule that release 0.2.0 stored without NoncurrentDays stays without effect', async () => {
    const fixture = await setUp({ noncurrent: { days: 0, kept: 1 } });
    for (const n of [1, 2, 3]) await fixture.put(String(n));
    expect(await scanAfter(fixture, 5)).toEqual(['3', '2', '1']);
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

  const retention = (mode: RetentionMode): Partial<ObjectProtection> => ({
    retention: { mode, untilMs: WALL_START_MS + 5 * DAY_MS },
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
    retained: (fixture, old) => fixture.update(old, retention('GOVERNANCE')),
    untagged: (fixture, old) => fixture.update(old, { tags: [] }),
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
        work: () => fixture.node.jobs.runScan(),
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

  test('keeps the current version although it also has a row', async () => {
    const fixture = await setUp(NONCURRENT);
    await fixture.put('older', LEGAL_HOLD);
    await fixture.put('old');
    await fixture.deleteVersion(await fixture.put('new'));
    expect(countRows(fixture, 'version')).toBe(2);
    expect(await scanAfter(fixture, 2)).toEqual(['old', 'older']);
  });

  test('does not delete a newer null version in place of the one that is due', async () => {
    const fixture = await setUp(NONCURRENT, 'suspended');
    await fixture.put('old');
    await fixture.configure({ versioning: 'enabled' });
    await fixture.put('successor');
    await fixture.configure({ versioning: 'suspended' });
    fixture.runBefore(isObjectRead, () => fixture.put('new'));
    expect(await scanAfter(fixture, 2)).toEqual(['new', 'successor']);
  });

  test('applies a rule that was made stricter during the scan', async () => {
    const fixture = await setUp(NONCURRENT);
    for (const body of ['old', 'new']) await fixture.put(body);
    const lifecycle = [buildLifecycleRule({ noncurrent: { days: 1, kept: 1 } })];
    fixture.runBefore(isObjectRead, () => fixture.configure({ lifecycle }));
    expect(await scanAfter(fixture, 2)).toEqual(['new', 'old']);
  });
});

describe('ExpiredObjectDeleteMarker', () => {
  test.each([MARKERS, EXPIRE])('%j removes a marker only when it is the last version', async (rule) => {
    const fixture = await setUp(rule);
    const old = await fixture.put('old');
    await fixture.delete();
    expect(await scanAfter(fixture, 2)).toEqual(['marker', 'old']);
    await fixture.deleteVersion(old);
    expect(await scanAfter(fixture, 0)).toEqual([]);
  });

  test('does not mistake a listing that timed out for the absence of older versions', async () => {
    const fixture = await setUp(MARKERS);
    await fixture.put('old');
    await fixture.delete();
    const node = new JobNode(fixture);
    // The replica has missed the row of the older version.
    node.replica.entries = new Map([...fixture.registers.entries].filter(([name]) => name === `${BUCKET}/a`));
    fixture.timeOutFirstPages();
    await node.jobs.runScan();
    expect(await fixture.read()).toBeNull();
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
        work: () => fixture.node.jobs.runScan(),
        concurrent: () => fixture.put('new'),
        check: async () => expect(await fixture.listVersionBodies()).toEqual(['new']),
      };
    }));
});

describe('AbortIncompleteMultipartUpload', () => {
  test('aborts an upload when due and not before', async () => {
    const fixture = await setUp(ABORT);
    await fixture.startUpload('data');
    await scanAfter(fixture, 0.9);
    expect(countRows(fixture, 'upload-entry')).toBe(1);
    await scanAfter(fixture, 0.1);
    expect(countRows(fixture, 'upload-entry')).toBe(0);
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
    expect(countRows(fixture, 'upload-entry')).toBe(1);
  });

  test('keeps an upload if the bucket is re-created without the rule', async () => {
    const fixture = await setUp(ABORT);
    await fixture.startUpload('data');
    await scanAfter(fixture, 0);
    // The scan has the rules of the old bucket cached.
    await fixture.recreateBucket();
    await fixture.startUpload('data');
    await scanAfter(fixture, 2);
    expect(countRows(fixture, 'upload-entry')).toBe(1);
  });

  test('keeps an upload if the rule is disabled after the scan has found it', async () => {
    const fixture = await setUp(ABORT);
    await fixture.startUpload('part');
    fixture.runBefore(isObjectRead, () =>
      fixture.configure({ lifecycle: [buildLifecycleRule({ ...ABORT, isEnabled: false })] }),
    );
    await scanAfter(fixture, 2);
    expect(countRows(fixture, 'upload-entry')).toBe(1);
  });

  test('keeps an upload if the rule is removed during the scan', async () => {
    const fixture = await setUp(ABORT);
    await fixture.startUpload('data');
    fixture.runBefore(isObjectRead, () => fixture.configure({ lifecycle: [] }));
    await scanAfter(fixture, 2);
    expect(countRows(fixture, 'upload-entry')).toBe(1);
  });
});

describe('a scan', () => {
  test.each([EXPIRE, NONCURRENT, MARKERS])('stops applying %j once the rule is removed', async (rule) => {
    const fixture = await setUp(rule);
    for (const body of ['old', 'new']) await fixture.put(body);
    await fixture.delete('b');
    const isHeadAccess = (_operation: string, name: string): boolean => name.startsWith(`${BUCKET}/`);
    fixture.runBefore(isHeadAccess, () => fixture.configure({ lifecycle: [] }));
    expect(await scanAfter(fixture, 2)).toEqual(['new', 'old', 'marker']);
  });

  test('does not apply the rules of a deleted bucket to its replacement', async () => {
    const fixture = await setUp({ expiration: { atMs: 0 } }, 'off');
    await fixture.put('old');
    fixture.runBefore(isObjectRead, async () => {
      await fixture.delete();
      await fixture.recreateBucket();
      await fixture.put('data');
    });
    expect(await scanAfter(fixture, 2)).toEqual(['data']);
  });

  test('continues after a key or a bucket fails', async () => {
    const fixture = await setUp(EXPIRE);
    await fixture.peer.buckets.create('broken', { owner: 'anna', lifecycle: [buildLifecycleRule(EXPIRE)] }, false);
    await fixture.peer.objects.put(authorizeOwner('broken', 'a'), buildPut('data'));
    for (const key of ['a', 'b']) await fixture.put(key, {}, key);
    await fixture.advance(2 * DAY_MS);
    const recover = fixture.failReads((name) => name === `${BUCKET_PREFIX}broken` || name === `${BUCKET}/a`);
    await fixture.node.jobs.runScan();
    recover();
    expect(await fixture.listVersionBodies()).toEqual(['a', 'marker', 'b']);
  });

  test('deletes nothing when the rules cannot be read again', async () => {
    const fixture = await setUp(EXPIRE);
    await fixture.put('data');
    await fixture.advance(2 * DAY_MS);
    let recover = (): void => undefined;
    fixture.runBefore(isObjectRead, () =>
      Promise.resolve((recover = fixture.failReads((name) => name === BUCKET_PREFIX + BUCKET))),
    );
    await fixture.node.jobs.runScan();
    recover();
    expect(await fixture.listVersionBodies()).toEqual(['data']);
  });

  test('does not destroy an object once versioning is enabled', async () => {
    const fixture = await setUp(EXPIRE, 'off');
    await fixture.put('data');
    configureAfterNomination(fixture, { versioning: 'enabled' });
    expect(await scanAfter(fixture, 2)).toEqual(['marker', 'data']);
  });

  test('does not destroy an object if versioning is enabled during its transaction', async () => {
    const fixture = await setUp(EXPIRE, 'off');
    await fixture.put('data');
    // Keeps the plan out of the Paxos round, so that it reads the rules after the head.
    jest.spyOn(fixture.node.buckets, 'findLatest').mockResolvedValueOnce(null);
    fixture.runBefore(isObjectRead, () => fixture.configure({ versioning: 'enabled' }));
    expect(await scanAfter(fixture, 2)).toEqual(['data']);
    expect(await scanAfter(fixture, 0)).toEqual(['marker', 'data']);
  });

  test.each([{ lifecycle: [] }, { replicationHold: 'held' }] as const)(
    'keeps an unversioned object after %j',
    async (settings) => {
      const fixture = await setUp(EXPIRE, 'off');
      await fixture.put('data');
      configureAfterNomination(fixture, settings);
      expect(await scanAfter(fixture, 2)).toEqual(['data']);
    },
  );

  test('does not apply a removed rule to later tags', async () => {
    const fixture = await setUp({ ...EXPIRE, ...TAGGED }, 'off');
    await fixture.put('data', TAGGED);
    fixture.runBefore(isObjectRead, async () => {
      await fixture.update(null, { tags: [] });
      await fixture.configure({ lifecycle: [] });
      await fixture.update(null, TAGGED);
    });
    expect(await scanAfter(fixture, 2)).toEqual(['data']);
  });

  test('expires an unversioned object without reading it first', async () => {
    const fixture = await setUp(EXPIRE, 'off');
    await fixture.put('data');
    const get = jest.spyOn(fixture.registers, 'get');
    expect(await scanAfter(fixture, 2)).toEqual([]);
    expect(get.mock.calls.map(([{ name }]) => name)).not.toContain(`${BUCKET}/a`);
  });

  test('keeps an object that was overwritten, although the local replica is stale', async () => {
    const fixture = await setUp(EXPIRE);
    await fixture.put('old');
    await fixture.advance(2 * DAY_MS);
    const node = new JobNode(fixture);
    node.replica.entries = new Map(fixture.registers.entries);
    await fixture.put('new');
    await node.jobs.runScan();
    expect(await fixture.listVersionBodies()).toEqual(['new', 'old']);
  });

  test('deletes versions and uploads on a full disk', async () => {
    const fixture = await setUp({ ...NONCURRENT, ...ABORT });
    for (const body of ['old', 'new']) await fixture.put(body);
    await fixture.startUpload('part');
    await fixture.advance(2 * DAY_MS);
    fixture.registers.isFull = true;
    // The usage report is refused.
    await expect(fixture.node.jobs.runScan()).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    expect([await fixture.listVersionBodies(), countRows(fixture, 'upload-entry')]).toEqual([['new'], 0]);
  });

  test('expires an unversioned object on a full disk', async () => {
    const fixture = await setUp(EXPIRE, 'off');
    await fixture.put('data');
    await fixture.advance(2 * DAY_MS);
    fixture.registers.isFull = true;
    await fixture.node.jobs.runScan().catch(() => undefined);
    expect(await fixture.read()).toBeNull();
  });

  test.each([
    ['is freed', NONCURRENT, true, []],
    ['gets no marker once the reserve is used up', NONCURRENT, false, ['data']],
    ['gets no marker that would never free space', {}, true, ['data']],
  ])('a disk that is full of current versions %s', async (_case, rule, canLendReserve, remaining) => {
    const fixture = await setUp({ ...EXPIRE, ...rule });
    await fixture.put('data');
    const node = new JobNode(fixture);
    node.replica.canLendReserve = canLendReserve;
    fixture.registers.isFull = true;
    for (let scan = 0; scan < 2; scan++) {
      await fixture.advance(2 * DAY_MS);
      await node.jobs.runScan().catch(() => undefined);
    }
    expect(await fixture.listVersionBodies()).toEqual(remaining);
  });

  test.each([
    ['enabled', 'data'],
    ['suspended', null],
  ] as const)('a full, suspended bucket expires only null versions (written while %s)', async (versioning, body) => {
    const fixture = await setUp(EXPIRE, versioning);
    await fixture.put('data');
    await fixture.configure({ versioning: 'suspended' });
    await fixture.advance(2 * DAY_MS);
    fixture.registers.isFull = true;
    await fixture.node.jobs.runScan().catch(() => undefined);
    expect(await fixture.read()).toBe(body);
  });

  test('runs several times in a shortened day', async () => {
    const fixture = await setUp(EXPIRE, 'off');
    await fixture.put('data');
    new JobNode(fixture, createJobsOptions(10_000)).start();
    await fixture.advance(9_000);
    expect(await fixture.read()).toBe('data');
    await fixture.advance(4_000);
    expect(await fixture.read()).toBeNull();
  });
});

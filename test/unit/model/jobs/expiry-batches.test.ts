import { describe, expect, test } from '@jest/globals';
import { DAY_MS } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { formatRowName, toVersionRow } from '../../../../src/model/records/row-names.ts';
import { getFeedName } from '../../../../src/model/transaction/change-feed.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import {
  BUCKET,
  buildLifecycleRule,
  buildPut,
  forEachInterleaving,
  LEGAL_HOLD,
  StoreFixture,
} from '../../../support/store-fixture.ts';
import { countRows, failUpdates, JobNode } from './job-node.ts';

const TAGGED = { tags: [['class', 'temporary']] } as const;
const NONCURRENT = { noncurrent: { days: 1, kept: 0 } };
const SUBSCRIBED = { subscriptions: [{ id: 'hook', kind: 'events' }] } as const;

const isHeadRead = (_operation: string, name: string): boolean => name === `${BUCKET}/a`;

describe('the noncurrent versions of one key', () => {
  /** Returns the IDs, oldest first. The body of each version is its index. */
  async function createVersions(count: number): Promise<[StoreFixture, string[]]> {
    const lifecycle = [buildLifecycleRule({ ...NONCURRENT, ...TAGGED })];
    const fixture = await StoreFixture.create({ versioning: 'enabled', lifecycle });
    const ids: string[] = [];
    for (let i = 0; i < count; i++) ids.push(await fixture.put(String(i), TAGGED));
    await fixture.advance(2 * DAY_MS);
    return [fixture, ids];
  }

  test('cost about one write each, and each reaches the audit log, listeners and usage', async () => {
    const [fixture, ids] = await createVersions(301);
    const { jobs, actions, model } = new JobNode(fixture);
    const bucket = await model.buckets.get(BUCKET);
    const { cursor } = model.changeFeed.read(getFeedName(bucket), 0);
    fixture.registers.takeCosts();
    await jobs.runScan();
    expect(fixture.registers.costs.rounds).toBeLessThan(330);
    expect(actions.map(({ versionId }) => versionId).reverse()).toEqual(ids.slice(0, -1));
    expect(new Set(model.changeFeed.read(getFeedName(bucket), cursor).changes).size).toBe(300);
    expect([countRows(fixture, 'version'), (await jobs.getUsage(bucket))?.objects]).toEqual([0, 1]);
  });

  test('each have an event if a subscription needs it', async () => {
    const [fixture] = await createVersions(5);
    await fixture.configure(SUBSCRIBED);
    const { jobs } = fixture.node;
    let count = 0;
    jobs.registerConsumer('hook', ({ events }) => Promise.resolve(void (count += events.length)));
    await jobs.runScan();
    await jobs.runDueWork();
    expect(count).toBe(4);
  });

  test.each([
    ['locked', LEGAL_HOLD],
    ['untagged', { tags: [] }],
  ])('expire, except for one that is %s after its nomination', async (_, protection) => {
    const [fixture, ids] = await createVersions(5);
    fixture.runBefore(isHeadRead, () => fixture.update(ids[1] ?? '', protection));
    await fixture.node.jobs.runScan();
    expect(await fixture.listVersionBodies()).toEqual(['4', '1']);
  });

  test('stay if one of them has become current', async () => {
    const [fixture, ids] = await createVersions(3);
    fixture.runBefore(isHeadRead, () => fixture.deleteVersion(ids[2] ?? ''));
    await fixture.node.jobs.runScan();
    expect(await fixture.listVersionBodies()).toEqual(['1', '0']);
  });

  test('are given up after one failure, and other keys expire', async () => {
    const [fixture] = await createVersions(300);
    for (const body of ['old', 'new']) await fixture.put(body, TAGGED, 'b');
    await fixture.advance(2 * DAY_MS);
    let attempts = 0;
    failUpdates(fixture, (name) => name === `${BUCKET}/a` && ++attempts > 0);
    const node = new JobNode(fixture);
    await node.jobs.runScan();
    expect([attempts, node.actions.map(({ key }) => key)]).toEqual([1, ['b']]);
  });

  test('release their multipart uploads', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled', lifecycle: [buildLifecycleRule(NONCURRENT)] });
    for (let i = 0; i < 40; i++) await fixture.complete(await fixture.startUpload(String(i)));
    await fixture.advance(2 * DAY_MS);
    await fixture.node.jobs.runScan();
    await fixture.advance(DAY_MS);
    await fixture.node.jobs.runDueWork();
    expect([countRows(fixture, 'part'), await fixture.read()]).toEqual([1, '39']);
  });
});

describe('a delete marker whose last versions expire', () => {
  /** Returns the IDs of the objects, oldest first. The body of each is its index. */
  async function createDeletedKey(count: number): Promise<[StoreFixture, string[]]> {
    const lifecycle = [buildLifecycleRule({ ...NONCURRENT, expiration: { markers: true } })];
    const fixture = await StoreFixture.create({ versioning: 'enabled', lifecycle });
    const ids: string[] = [];
    for (let i = 0; i < count; i++) ids.push(await fixture.put(String(i)));
    await fixture.delete();
    await fixture.advance(2 * DAY_MS);
    return [fixture, ids];
  }

  test.each([
    [1, 1],
    [40, 2],
  ])('is removed with %i of them in %i commits', async (count, commits) => {
    const [fixture] = await createDeletedKey(count);
    const { jobs, actions } = new JobNode(fixture);
    let headWrites = 0;
    fixture.registers.beforeOperation = (operation, name) => {
      if (operation === 'update' && name === `${BUCKET}/a`) headWrites++;
      return Promise.resolve();
    };
    await jobs.runScan();
    expect([headWrites, actions.length, actions.at(-1)?.deleteMarker]).toEqual([2 * commits, count + 1, true]);
    expect([await fixture.listVersionBodies(), countRows(fixture, 'version')]).toEqual([[], 0]);
  });

  test('has its own event if a subscription needs it', async () => {
    const [fixture] = await createDeletedKey(1);
    await fixture.configure(SUBSCRIBED);
    const { jobs } = fixture.node;
    let count = 0;
    jobs.registerConsumer('hook', ({ events }) => Promise.resolve(void (count += events.length)));
    await jobs.runScan();
    await jobs.runDueWork();
    expect(count).toBe(2);
  });

  test.each([0, 1, 2])('stays if the local replica has missed version %i', async (index) => {
    const [fixture, ids] = await createDeletedKey(3);
    const missed = formatRowName(`${BUCKET}/a`, toVersionRow(ids[index] ?? ''));
    const node = new JobNode(fixture);
    node.replica.entries = new Map([...fixture.registers.entries].filter(([name]) => name !== missed));
    await node.jobs.runScan();
    expect(await fixture.listVersionBodies()).toEqual(['marker', String(index)]);
  });

  test('stays if its rule is removed after its nomination', async () => {
    const [fixture] = await createDeletedKey(1);
    fixture.runBefore(isHeadRead, () => fixture.configure({ lifecycle: [buildLifecycleRule(NONCURRENT)] }));
    await fixture.node.jobs.runScan();
    expect(await fixture.listVersionBodies()).toEqual(['marker']);
  });

  test('stays if a version is locked during the scan', () =>
    forEachInterleaving(async () => {
      const [fixture, [id = '']] = await createDeletedKey(1);
      let isLocked = false;
      return {
        fixture,
        work: () => fixture.node.jobs.runScan(),
        concurrent: async () => (isLocked = await fixture.update(id, LEGAL_HOLD)),
        check: async () => expect(await fixture.listVersionBodies()).toEqual(isLocked ? ['marker', '0'] : []),
      };
    }));

  test('does not take an object with it that is written during the scan', () =>
    forEachInterleaving(async () => {
      const [fixture] = await createDeletedKey(1);
      return {
        fixture,
        work: () => fixture.node.jobs.runScan(),
        concurrent: () => fixture.put('new'),
        check: async () => expect(await fixture.read()).toBe('new'),
      };
    }));
});

describe('the delete marker of an expiration', () => {
  /** Returns the ID of the marker, which is due together with the version behind it. */
  async function createExpiredKey(): Promise<[StoreFixture, string]> {
    const lifecycle = [buildLifecycleRule({ ...NONCURRENT, expiration: { days: 1 } })];
    const fixture = await StoreFixture.create({ versioning: 'enabled', lifecycle });
    await fixture.put('old');
    await fixture.advance(2 * DAY_MS);
    const { jobs, actions } = new JobNode(fixture);
    await jobs.runScan();
    await fixture.advance(2 * DAY_MS);
    return [fixture, actions[0]?.createdVersionId ?? ''];
  }

  test('is removed without a tombstone for its row', async () => {
    const [fixture, id] = await createExpiredKey();
    await fixture.node.jobs.runScan();
    expect(await fixture.listVersionBodies()).toEqual([]);
    expect(fixture.registers.entries.has(formatRowName(`${BUCKET}/a`, toVersionRow(id)))).toBe(false);
  });

  test('leaves no row if it is deleted while a writer archives it', () =>
    forEachInterleaving(async () => {
      const [fixture, id] = await createExpiredKey();
      return {
        fixture,
        work: () => fixture.node.objects.put(authorizeOwner(BUCKET, 'a'), buildPut('new')),
        concurrent: () => fixture.deleteVersion(id),
        check: async () =>
          expect([await fixture.listVersionBodies(), countRows(fixture, 'version')]).toEqual([['new', 'old'], 1]),
      };
    }));
});

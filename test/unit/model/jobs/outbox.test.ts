import { describe, expect, test } from '@jest/globals';
import { expandAcl, type CannedAcl } from '../../../../src/iam/access/acl.ts';
import {
  toNotificationSettings,
  type BucketSettings,
  type Subscription,
} from '../../../../src/model/buckets/bucket.ts';
import { DAY_MS } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { ItemError } from '../../../../src/model/jobs/item-error.ts';
import type { Delivery } from '../../../../src/model/jobs/outbox.ts';
import type { ObjectProtection } from '../../../../src/model/records/object-version.ts';
import type { EventType } from '../../../../src/model/records/records.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { getTablePrefix } from '../../../../src/model/records/row-names.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import {
  BUCKET,
  buildLifecycleRule,
  buildPut,
  forEachInterleaving,
  StoreFixture,
} from '../../../support/store-fixture.ts';
import { countRows, failUpdates, JobNode, listWork, MINUTE_MS } from './job-node.ts';

const FIRST: Subscription = { id: 'first', kind: 'events' };
const SECOND: Subscription = { id: 'second', kind: 'events' };
const MIRROR: Subscription = { id: 'mirror', kind: 'latest-state' };

class Consumer {
  readonly deliveries: Delivery[] = [];
  attempts = 0;
  /** Runs before a delivery is recorded. */
  behave: () => Promise<unknown> = () => Promise.resolve();

  constructor({ id }: Subscription, ...nodes: Pick<ObjectModel, 'jobs'>[]) {
    for (const { jobs } of nodes)
      jobs.registerConsumer(id, async (delivery) => {
        this.attempts++;
        await this.behave();
        this.deliveries.push(delivery);
      });
  }

  /** The size of each written object, which the tests use as its number. */
  get sizes(): (number | undefined)[] {
    return this.deliveries.flatMap(({ events }) => events.map(({ object }) => object?.size));
  }
}

const fail = (): Promise<never> => Promise.reject(new Error('The consumer is down.'));
const hang = (): Promise<never> => new Promise(() => undefined);
const succeed = (): Promise<void> => Promise.resolve();
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

function setUp(subscriptions: Subscription[], settings: Partial<BucketSettings> = {}): Promise<StoreFixture> {
  return StoreFixture.create({ subscriptions, ...settings });
}

/** Writes objects whose sizes run from `from` up to `to`, exclusive. */
async function write(fixture: StoreFixture, from: number, to: number, key = 'a'): Promise<void> {
  for (let size = from; size < to; size++) await fixture.put('x'.repeat(size), {}, key);
}

describe('an events subscription', () => {
  test('receives client and lifecycle changes, after which nothing is left', async () => {
    const fixture = await setUp([FIRST], { lifecycle: [buildLifecycleRule({ expiration: { days: 1 } })] });
    const consumer = new Consumer(FIRST, fixture.node);
    await fixture.put('data');
    await fixture.advance(2 * DAY_MS);
    await fixture.node.jobs.runScan();
    await fixture.node.jobs.runDueWork();
    const events = [{ type: 'ObjectCreated:Put' }, { type: 'LifecycleExpiration:Delete' }];
    expect(consumer.deliveries).toMatchObject([{ bucket: { name: BUCKET }, key: 'a', events }]);
    expect(fixture.registers.listLiveKeys()).not.toContain(`${BUCKET}/a`);
  });

  test.each([false, true])('receives spilled events once and in order (head gone: %s)', async (isHeadGone) => {
    const fixture = await setUp([FIRST]);
    const consumer = new Consumer(FIRST, fixture.node);
    await write(fixture, 0, 700);
    expect(countRows(fixture, 'events')).toBeGreaterThan(16);
    if (isHeadGone) fixture.registers.entries.delete(`${BUCKET}/a`);
    await fixture.node.jobs.runDueWork();
    expect(consumer.sizes).toEqual(range(isHeadGone ? consumer.sizes.length : 700));
    expect([consumer.sizes.length > 650, listWork(fixture)]).toEqual([true, []]);
  });

  test('loses and reorders nothing when commits and spills happen during a delivery', () =>
    forEachInterleaving(async () => {
      const fixture = await setUp([FIRST]);
      const consumer = new Consumer(FIRST, fixture.node);
      await write(fixture, 0, 50);
      return {
        fixture,
        work: () => fixture.node.jobs.runDueWork(),
        concurrent: () => write(fixture, 50, 130),
        check: async () => {
          await fixture.node.jobs.runDueWork();
          expect([consumer.sizes, listWork(fixture)]).toEqual([range(130), []]);
        },
      };
    }));

  test('stays in order if a listing misses a segment that is written concurrently', async () => {
    const fixture = await setUp([FIRST]);
    const consumer = new Consumer(FIRST, fixture.node);
    await write(fixture, 0, 5);
    const { registers } = fixture;
    const list = registers.list.bind(registers);
    registers.list = async (request) => {
      registers.list = list;
      await write(fixture, 5, 130);
      const page = await list(request);
      return page.kind === 'page' ? { ...page, objects: page.objects.slice(1) } : page;
    };
    await fixture.node.jobs.runDueWork();
    expect(consumer.sizes).toEqual(range(130));
  });

  test('receives an event again if the node crashes before removing it', async () => {
    const fixture = await setUp([FIRST]);
    const consumer = new Consumer(FIRST, fixture.node, fixture.peer);
    await write(fixture, 0, 1);
    const recover = failUpdates(fixture, () => true);
    expect(await fixture.node.jobs.runDueWork()).toBe(1);
    recover();
    await fixture.peer.jobs.runDueWork();
    expect([consumer.sizes, listWork(fixture)]).toEqual([[0, 0], []]);
  });

  test('keeps its events while it has no consumer, until it is removed', async () => {
    const fixture = await setUp([FIRST]);
    await write(fixture, 0, 50);
    await fixture.node.jobs.runDueWork();
    expect(listWork(fixture)).toHaveLength(2);
    await fixture.configure({ subscriptions: [] });
    await fixture.advance(5_000);
    await fixture.node.jobs.runDueWork();
    expect(listWork(fixture)).toEqual([]);
  });

  test('is not mistaken for a removed one because of cached settings', async () => {
    const fixture = await setUp([]);
    const consumer = new Consumer(FIRST, fixture.node);
    await fixture.node.buckets.get(BUCKET);
    await fixture.configure({ subscriptions: [FIRST] });
    await write(fixture, 0, 1);
    await fixture.node.jobs.runDueWork();
    expect(consumer.sizes).toEqual([0]);
  });

  test('is served on a full disk', async () => {
    const fixture = await setUp([FIRST]);
    const consumer = new Consumer(FIRST, fixture.node);
    await write(fixture, 0, 50);
    fixture.registers.isFull = true;
    await fixture.node.jobs.runDueWork();
    expect([consumer.sizes, listWork(fixture)]).toEqual([range(50), []]);
  });
});

test.each([new ItemError('Rejected.'), new DhtError('DHT_ERR_DATA_LOST', 'Lost.')])(
  'keys that fail with %s delay only themselves, are counted, and catch up in order',
  async (error) => {
    const fixture = await setUp([FIRST]);
    const node = new JobNode(fixture).start();
    const delivered: string[] = [];
    let [attempts, isFailing] = [0, true];
    node.jobs.registerConsumer(FIRST.id, async ({ key, events }) => {
      attempts++;
      // Slow enough that the retries alone would keep the bucket's slots busy.
      if (isFailing && key.startsWith('bad'))
        throw await node.model.scope.wait(attempts > 100 ? 9_000 : 0).then(() => error);
      delivered.push(...events.map(({ object }) => `${key} ${object?.size}`));
    });
    for (const key of range(100)) await write(fixture, 0, 2, `bad-${key}`);
    for (const size of range(5)) {
      await write(fixture, size, size + 1, 'good');
      await fixture.advance(2_500);
      expect(delivered.splice(0)).toEqual([`good ${size}`]);
    }
    expect(node.meter.value('dht_jobs_stuck_deliveries')).toBe(100);
    isFailing = false;
    await fixture.advance(MINUTE_MS);
    expect([delivered.length, delivered.filter((line) => line.startsWith('bad-7 '))]).toEqual([
      200,
      ['bad-7 0', 'bad-7 1'],
    ]);
    expect(node.meter.value('dht_jobs_stuck_deliveries')).toBe(0);
  },
);

describe('a consumer that is down', () => {
  test.each([fail, hang])('neither blocks nor duplicates another one (%p), and catches up', async (behave) => {
    const fixture = await setUp([FIRST, SECOND]);
    const node = new JobNode(fixture).start();
    const [down, healthy] = [new Consumer(FIRST, node), new Consumer(SECOND, node)];
    down.behave = behave;
    for (let key = 0; key < 100; key++) await write(fixture, 0, 1, `other-${key}`);
    for (let from = 1; from < 200; from += 20) {
      await write(fixture, from, from + 20);
      await fixture.advance(1_500);
      expect(healthy.sizes.filter(Boolean)).toEqual(range(from + 20).slice(1));
    }
    expect(healthy.sizes).toHaveLength(300);
    down.behave = succeed;
    await fixture.advance(2 * MINUTE_MS);
    expect([down.sizes.filter(Boolean), down.sizes.length, listWork(fixture)]).toEqual([range(201).slice(1), 300, []]);
  });

  test('does not delay another one, however many buckets it has', async () => {
    const fixture = await setUp([SECOND]);
    const node = new JobNode(fixture).start();
    const healthy = new Consumer(SECOND, node);
    new Consumer(FIRST, node).behave = hang;
    for (const bucket of range(8).map((i) => `down-${i}`)) {
      await fixture.node.buckets.create(bucket, { owner: 'owner', subscriptions: [FIRST] }, true);
      for (const key of range(8)) await fixture.node.objects.put(authorizeOwner(bucket, String(key)), buildPut(''));
    }
    await fixture.advance(1_500);
    await write(fixture, 0, 1);
    await fixture.advance(1_500);
    expect(healthy.sizes).toEqual([0]);
  });

  test('shares a limited number of deliveries with the others that are down', async () => {
    const subscriptions = range(10).map((i): Subscription => ({ id: `down-${i}`, kind: 'events' }));
    const fixture = await setUp([SECOND]);
    const node = new JobNode(fixture).start();
    const healthy = new Consumer(SECOND, node);
    const consumers = subscriptions.map((subscription) => new Consumer(subscription, node));
    for (const consumer of consumers) consumer.behave = hang;
    for (const bucket of range(8).map((i) => `down-${i}`)) {
      await fixture.node.buckets.create(bucket, { owner: 'owner', subscriptions }, true);
      for (const key of range(12)) await fixture.node.objects.put(authorizeOwner(bucket, String(key)), buildPut(''));
    }
    await fixture.advance(10_000);
    await write(fixture, 0, 1);
    await fixture.advance(1_500);
    expect(consumers.reduce((sum, { attempts }) => sum + attempts, 0)).toBeLessThanOrEqual(768);
    expect(healthy.sizes).toEqual([0]);
  });

  test('does not make another one read its segments again', async () => {
    const fixture = await setUp([FIRST, SECOND]);
    const node = new JobNode(fixture).start();
    const healthy = new Consumer(SECOND, node);
    new Consumer(FIRST, node).behave = hang;
    await write(fixture, 0, 700);
    await fixture.advance(1_500);
    await write(fixture, 700, 701);
    fixture.registers.takeCosts();
    await fixture.advance(1_000);
    expect([healthy.sizes.length, fixture.registers.takeCosts()]).toMatchObject([701, { listings: 1, writes: 1 }]);
  });

  test.each([
    ['fail', fail, 300, 2_000],
    ['hang', hang, 40, 12_000],
  ])('delays no other key while some %s', async (_, misbehave, count, limitMs) => {
    const fixture = await setUp([FIRST]);
    const node = new JobNode(fixture).start();
    const delivered: string[] = [];
    node.jobs.registerConsumer(FIRST.id, async ({ key }) => {
      if (key.startsWith('bad')) await misbehave();
      delivered.push(key);
    });
    for (const key of [...range(count).map((i) => `bad-${i}`), 'first']) await write(fixture, 0, 1, key);
    await fixture.advance(limitMs);
    expect(delivered).toEqual(['first']);
    await fixture.advance(2 * MINUTE_MS);
    await write(fixture, 0, 1, 'second');
    await fixture.advance(1_500);
    expect(delivered).toEqual(['first', 'second']);
  });

  test('catches up after an outage although some keys keep failing', async () => {
    const fixture = await setUp([FIRST]);
    const node = new JobNode(fixture).start();
    let isDown = true;
    node.jobs.registerConsumer(FIRST.id, ({ key }) => (isDown || key.startsWith('bad') ? fail() : succeed()));
    for (const key of [...range(40).map((i) => `bad-${i}`), 'good']) await write(fixture, 0, 1, key);
    await fixture.advance(5 * MINUTE_MS);
    isDown = false;
    await fixture.advance(2 * MINUTE_MS);
    expect(listWork(fixture)).toHaveLength(40);
  });

  test('is retried with one backoff for the bucket, and shows in the metrics', async () => {
    const fixture = await setUp([FIRST]);
    const node = new JobNode(fixture).start();
    const consumer = new Consumer(FIRST, node);
    consumer.behave = fail;
    for (let key = 0; key < 200; key++) await write(fixture, 0, 2, String(key));
    await fixture.advance(3 * MINUTE_MS);
    consumer.attempts = 0;
    await fixture.advance(2 * MINUTE_MS);
    expect(consumer.attempts).toBeLessThanOrEqual(64);
    expect(node.meter.value('dht_jobs_outbox_events')).toBe(400);
    expect(node.meter.value('dht_jobs_backlog_items', { kind: 'outbox' })).toBe(200);
    expect(node.meter.value('dht_jobs_backlog_age_seconds', { kind: 'outbox' })).toBeGreaterThan(290);
  });

  test('keeps its age when the key is written again', async () => {
    const fixture = await setUp([FIRST]);
    const node = new JobNode(fixture).start();
    new Consumer(FIRST, node).behave = fail;
    await write(fixture, 0, 1);
    await fixture.advance(3 * MINUTE_MS);
    await write(fixture, 1, 2);
    await fixture.advance(MINUTE_MS);
    expect(node.meter.value('dht_jobs_backlog_age_seconds', { kind: 'outbox' })).toBeGreaterThan(230);
  });

  test('stays in the backlog when the clock is set back', async () => {
    const fixture = await setUp([FIRST]);
    const node = new JobNode(fixture).start();
    new Consumer(FIRST, node).behave = fail;
    await write(fixture, 0, 1);
    await fixture.advance(MINUTE_MS);
    const wallNow = fixture.clock.wallNow.bind(fixture.clock);
    Object.assign(fixture.clock, { wallNow: () => wallNow() - DAY_MS });
    await fixture.advance(2 * MINUTE_MS);
    expect(node.meter.value('dht_jobs_backlog_age_seconds', { kind: 'outbox' })).toBeGreaterThan(110);
  });

  test('slows down writes through every node above the backlog limit, but not deletes', async () => {
    const fixture = await setUp([FIRST]);
    const limit = { maxBacklogEvents: 50 };
    const owner = new JobNode(fixture, limit).start();
    const gateway = new JobNode(fixture, { ...limit, name: 'gateway', spans: [] }).model;
    const put = (): Promise<unknown> => gateway.objects.put(authorizeOwner(BUCKET, 'a'), buildPut('data'));
    const consumer = new Consumer(FIRST, owner);
    consumer.behave = fail;
    await write(fixture, 0, 50);
    await fixture.advance(12_000);
    expect(await owner.jobs.findBacklogOverflow()).toBeNull();
    await put();
    await fixture.advance(12_000);
    expect(await owner.jobs.findBacklogOverflow()).toBe('A bucket has 51 undelivered events (limit 50).');
    await expect(put()).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
    fixture.registers.takeCosts();
    await expect(put()).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
    expect(fixture.registers.takeCosts()).toMatchObject({ reads: 0, rounds: 0 });
    await gateway.objects.delete(authorizeOwner(BUCKET, 'a'), {});
    consumer.behave = succeed;
    await fixture.advance(MINUTE_MS);
    expect(await owner.jobs.findBacklogOverflow()).toBeNull();
    await put();
  });

  describe('with a full backlog', () => {
    const OVERLOADED = { code: 'DHT_ERR_OVERLOADED' };
    type Update = (event: EventType, set: Partial<ObjectProtection>, freesSpace?: boolean) => Promise<unknown>;

    /** The object is public, and the bucket's rule selects its creation and `events`. */
    async function fillBacklog(events: string[]): Promise<Update> {
      const rule = { id: '', webhook: 'A', arn: '', events: ['s3:ObjectCreated:*', ...events], prefix: '', suffix: '' };
      const fixture = await StoreFixture.create(toNotificationSettings({ subscriptions: [] }, [rule]));
      const { jobs, model } = new JobNode(fixture, { maxBacklogEvents: 1 });
      const update: Update = (event, set, freesSpace = false) =>
        model.objects.updateProtection(authorizeOwner(BUCKET, 'a'), null, { event, freesSpace, change: () => set });
      await write(fixture, 0, 2);
      await update('ObjectAcl:Put', toAcl('public-read'));
      await jobs.runDueWork();
      return update;
    }

    const toAcl = (canned: CannedAcl): Partial<ObjectProtection> => ({
      owner: 'owner',
      acl: expandAcl(canned, 'owner', 'owner'),
    });

    test('rejects the changes of metadata that would add to it, and no others', async () => {
      const update = await fillBacklog(['s3:ObjectTagging:*']);
      await expect(update('ObjectTagging:Put', { tags: [] }, true)).rejects.toMatchObject(OVERLOADED);
      await update('ObjectAcl:Put', toAcl('public-read-write'), true);
      await update('ObjectRetention:Put', { retention: null });
    });

    test('places a legal hold, but neither repeats nor lifts it', async () => {
      const update = await fillBacklog(['s3:ObjectLegalHold:Put']);
      await update('ObjectLegalHold:Put', { legalHold: 'ON' });
      for (const legalHold of ['ON', 'OFF'] as const)
        await expect(update('ObjectLegalHold:Put', { legalHold }, true)).rejects.toMatchObject(OVERLOADED);
    });

    test('revokes a grant, but neither repeats that nor adds one', async () => {
      const update = await fillBacklog(['s3:ObjectAcl:Put']);
      await update('ObjectAcl:Put', toAcl('private'), true);
      for (const canned of ['private', 'public-read'] as const)
        await expect(update('ObjectAcl:Put', toAcl(canned), true)).rejects.toMatchObject(OVERLOADED);
    });
  });

  test('lets a delete marker pass a full backlog only if it replaces an object', async () => {
    const fixture = await setUp([FIRST], { versioning: 'suspended' });
    const { jobs, model } = new JobNode(fixture, { maxBacklogEvents: 1 });
    const remove = (): Promise<unknown> => model.objects.delete(authorizeOwner(BUCKET, 'a'), {});
    await write(fixture, 0, 2);
    await jobs.runDueWork();
    await remove();
    await expect(remove()).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
  });

  test('keeps limiting the backlog on a full disk, which still accepts deletes', async () => {
    const fixture = await setUp([FIRST]);
    const { jobs, model } = new JobNode(fixture, { maxBacklogEvents: 1 });
    const bucket = await fixture.peer.buckets.get(BUCKET);
    await write(fixture, 0, 2);
    fixture.registers.isFull = true;
    await jobs.runDueWork();
    await expect(jobs.checkBacklog(bucket)).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
    await model.objects.delete(authorizeOwner(BUCKET, 'a'), {});
    const consumer = new Consumer(FIRST, model);
    await jobs.runDueWork();
    await jobs.checkBacklog(bucket);
    expect([consumer.sizes.length, listWork(fixture)]).toEqual([3, []]);
  });

  test('stops slowing down writes once the node that reported its backlog is gone', async () => {
    const fixture = await setUp([FIRST]);
    const { jobs } = new JobNode(fixture, { maxBacklogEvents: 1 });
    const bucket = await fixture.peer.buckets.get(BUCKET);
    await write(fixture, 0, 2);
    await jobs.runDueWork();
    await expect(jobs.checkBacklog(bucket)).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
    await fixture.advance(5 * MINUTE_MS);
    await jobs.checkBacklog(bucket);
  });
});

test('a delivery to one latest-state subscription leaves the flag of another one', async () => {
  const second: Subscription = { ...MIRROR, id: 'second-mirror' };
  const fixture = await setUp([MIRROR, second]);
  const delivered = new Consumer(MIRROR, fixture.node);
  await write(fixture, 0, 1);
  await fixture.node.jobs.runDueWork();
  const worker = new JobNode(fixture);
  const delayed = new Consumer(second, worker);
  await worker.jobs.runDueWork();
  expect([delivered.deliveries.length, delayed.deliveries.length]).toEqual([1, 1]);
});

test('a latest-state subscription is told once, and again if a commit came between', async () => {
  const fixture = await setUp([MIRROR]);
  const consumer = new Consumer(MIRROR, fixture.node);
  const seen: (string | null)[] = [];
  await write(fixture, 0, 100);
  await fixture.put('old');
  consumer.behave = async () => seen.push(await fixture.read()) === 1 && (await fixture.put('new'));
  await fixture.node.jobs.runDueWork();
  expect([seen, listWork(fixture)]).toEqual([['old', 'new'], []]);
});

describe('a deleted bucket', () => {
  test('delivers its waiting events first, and stays if it cannot', async () => {
    const fixture = await setUp([FIRST, MIRROR]);
    const [consumer, mirror] = [new Consumer(FIRST, fixture.node), new Consumer(MIRROR, fixture.node)];
    await write(fixture, 0, 50);
    await fixture.delete();
    for (const behave of [fail, hang]) {
      consumer.behave = behave;
      await expect(fixture.run(fixture.node.buckets.delete(BUCKET))).rejects.toMatchObject({ code: 'BucketNotEmpty' });
    }
    consumer.behave = succeed;
    await fixture.node.buckets.delete(BUCKET);
    expect([consumer.sizes.length, mirror.deliveries.length]).toEqual([51, 1]);
  });

  test('discards the events of notification rules that were just removed', async () => {
    const rule = { id: '', webhook: 'A', arn: '', events: ['s3:ObjectCreated:*'], prefix: '', suffix: '' };
    const fixture = await StoreFixture.create(toNotificationSettings({ subscriptions: [] }, [rule]));
    await write(fixture, 0, 50);
    await fixture.delete();
    await fixture.node.buckets.update(BUCKET, (bucket) => toNotificationSettings(bucket, []));
    await fixture.node.buckets.delete(BUCKET);
    expect(listWork(fixture)).toEqual([]);
  });

  test.each([
    ['an event in a head', FIRST, false],
    ['a latest-state flag', MIRROR, false],
    ['an event segment', FIRST, true],
  ])('is blocked by only %s', async (_, subscription, isSpilled) => {
    const fixture = await setUp([subscription]);
    await write(fixture, 0, isSpilled ? 50 : 1);
    await fixture.delete();
    if (isSpilled) fixture.registers.entries.delete(`${BUCKET}/a`);
    await expect(fixture.run(fixture.node.buckets.delete(BUCKET))).rejects.toMatchObject({ code: 'BucketNotEmpty' });
  });

  test.each([false, true])('drops the events of a write that lost to it (re-created: %s)', async (isRecreated) => {
    const fixture = await setUp([FIRST, MIRROR]);
    const worker = new JobNode(fixture).model;
    const [consumer, mirror] = [new Consumer(FIRST, worker), new Consumer(MIRROR, worker)];
    // The worker still has the bucket in its cache.
    await worker.buckets.get(BUCKET);
    const authz = await fixture.authorize();
    const deleteBucket = (): Promise<void> =>
      isRecreated ? fixture.recreateBucket({ subscriptions: [FIRST, MIRROR] }) : fixture.peer.buckets.delete(BUCKET);
    fixture.runBefore((operation) => operation === 'update', deleteBucket);
    const put = fixture.node.objects.put(authz, buildPut('data'));
    await expect(put).rejects.toMatchObject({ code: 'DHT_ERR_OUTCOME_UNKNOWN' });
    expect(listWork(fixture)).toEqual([`${BUCKET}/a`]);
    await worker.jobs.runDueWork();
    expect([consumer.attempts, mirror.attempts, listWork(fixture)]).toEqual([0, 0, []]);
  });

  test('is not assumed when the record of a bucket is missing or unavailable', async () => {
    const fixture = await setUp([FIRST]);
    const consumer = new Consumer(FIRST, fixture.node);
    await write(fixture, 0, 1);
    for (const prefix of [BUCKET_PREFIX, getTablePrefix('events')]) {
      const recover = fixture.failReads((name) => name.startsWith(prefix));
      expect(await fixture.node.jobs.runDueWork()).toBe(1);
      recover();
    }
    fixture.registers.entries.delete(BUCKET_PREFIX + BUCKET);
    expect(await fixture.node.jobs.runDueWork()).toBe(1);
    expect([consumer.attempts, listWork(fixture)]).toEqual([0, [`${BUCKET}/a`]]);
  });
});

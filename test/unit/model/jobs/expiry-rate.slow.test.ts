/** What expiry costs, and how fast it is in virtual time. */
import { describe, expect, test } from '@jest/globals';
import { sleep } from '../../../../src/common/ports/clock.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import type { BucketSettings } from '../../../../src/model/buckets/bucket.ts';
import { DAY_MS } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { BUCKET, buildLifecycleRule, StoreFixture } from '../../../support/store-fixture.ts';
import { countRows, JobNode } from './job-node.ts';

const EXPIRE_ALL = { lifecycle: [buildLifecycleRule({ expiration: { atMs: 0 } })] };
const SUBSCRIBED = { subscriptions: [{ id: 'hook', kind: 'events' }] } as const;
const EVERY_SECOND = { scanIntervalMs: 1_000 };

async function createKeys(count: number, settings: Partial<BucketSettings> = {}): Promise<StoreFixture> {
  const fixture = await StoreFixture.create(EXPIRE_ALL);
  for (let i = 0; i < count; i++) await fixture.put('x', {}, String(i));
  await fixture.configure(settings);
  return fixture;
}

function delayWrites({ registers, clock }: StoreFixture, syncMs: number): void {
  registers.beforeOperation = (operation) => (operation === 'update' ? sleep(clock, syncMs) : Promise.resolve());
}

describe('current objects', () => {
  test('expire in one Paxos round each', async () => {
    const fixture = await createKeys(200);
    fixture.registers.takeCosts();
    await fixture.node.jobs.runScan();
    expect(fixture.registers.costs.rounds).toBeLessThan(210);
    expect(await fixture.listVersionBodies()).toEqual([]);
  });

  test.each([
    ['faster than the scan reads other records', 1, 600],
    ['with enough concurrency for a slow disk', 50, 6_000],
  ])('expire %s', async (_, syncMs, durationMs) => {
    const fixture = await createKeys(3_000);
    delayWrites(fixture, syncMs);
    const node = new JobNode(fixture, EVERY_SECOND).start();
    await fixture.advance(1_000 + durationMs);
    expect(node.actions.length).toBe(3_000);
  });

  test('share the reads of their rules', async () => {
    const fixture = await createKeys(400);
    const { registers, clock } = fixture;
    let groupCommit: Promise<unknown> | null = null;
    let reads = 0;
    registers.beforeOperation = async (operation, name) => {
      if (name === BUCKET_PREFIX + BUCKET) reads++;
      if (operation === 'update') await (groupCommit ??= sleep(clock, 1).then(() => (groupCommit = null)));
    };
    await fixture.run(fixture.node.jobs.runScan());
    expect(reads).toBeLessThan(80);
  });

  test('are scanned again without a pause after a scan that expired many', async () => {
    const fixture = await createKeys(8);
    delayWrites(fixture, 5_000);
    const node = new JobNode(fixture, EVERY_SECOND).start();
    await fixture.run(fixture.put('x'));
    await fixture.advance(15_000);
    expect(node.actions.length).toBe(9);
  });
});

test('a full batch of noncurrent versions uses up the minimum concurrency', async () => {
  const lifecycle = [buildLifecycleRule({ noncurrent: { days: 1, kept: 0 } })];
  const fixture = await StoreFixture.create({ versioning: 'enabled', lifecycle });
  for (let i = 0; i < 4 * 33; i++) await fixture.put('x', {}, String(i % 4));
  await fixture.advance(2 * DAY_MS);
  const writes = { running: 0, peak: 0 };
  fixture.registers.beforeOperation = async (operation) => {
    if (operation !== 'update') return;
    writes.peak = Math.max(writes.peak, ++writes.running);
    await sleep(fixture.clock, 1);
    writes.running--;
  };
  await fixture.run(fixture.node.jobs.runScan());
  expect(countRows(fixture, 'version')).toBe(0);
  expect(writes.peak).toBeLessThan(2 * 32);
});

describe('with notifications', () => {
  test('a bucket delivers more than one lane of events per sweep interval', async () => {
    const fixture = await createKeys(3_000, SUBSCRIBED);
    await fixture.node.jobs.runScan();
    const node = new JobNode(fixture).start();
    let events = 0;
    node.jobs.registerConsumer('hook', () => sleep(fixture.clock, 4).then(() => void events++));
    await fixture.advance(2_800);
    expect(events).toBe(3_000);
  });

  test('a slow disk does not limit deliveries to the concurrency of the receiver', async () => {
    const fixture = await createKeys(1_000, SUBSCRIBED);
    await fixture.node.jobs.runScan();
    delayWrites(fixture, 50);
    const receiver = { started: 0, ended: 0, peak: 0 };
    new JobNode(fixture).start().jobs.registerConsumer('hook', async () => {
      receiver.peak = Math.max(receiver.peak, ++receiver.started - receiver.ended);
      await sleep(fixture.clock, 4);
      receiver.ended++;
    });
    await fixture.advance(2_000);
    expect(receiver).toEqual({ started: 1_000, ended: 1_000, peak: 8 });
  });

  test('expiry slows down long before the backlog blocks clients, but goes on while the target is down', async () => {
    const fixture = await createKeys(1_000, SUBSCRIBED);
    const node = new JobNode(fixture, { ...EVERY_SECOND, maxBacklogEvents: 800 }).start();
    await fixture.advance(1_900);
    expect(node.actions.length).toBeLessThan(600);
    await fixture.advance(3_000);
    expect(node.actions.length).toBe(1_000);
  });
});

test('incomplete uploads and their parts are removed with enough concurrency for a slow disk', async () => {
  const fixture = await StoreFixture.create({ lifecycle: [buildLifecycleRule({ abortUploadsDays: 1 })] });
  for (let i = 0; i < 400; i++) await fixture.startUpload('x', String(i));
  await fixture.node.jobs.runDueWork();
  await fixture.advance(2 * DAY_MS);
  delayWrites(fixture, 200);
  new JobNode(fixture, EVERY_SECOND).start();
  await fixture.advance(18_000);
  expect([countRows(fixture, 'upload'), countRows(fixture, 'part')]).toEqual([0, 0]);
});

import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import { DAY_MS } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { createJobsOptions } from '../../../../src/model/jobs/jobs-options.ts';
import { WorkSweeper, type Work, type WorkSweeperDeps } from '../../../../src/model/jobs/work-sweeper.ts';
import { getTablePrefix } from '../../../../src/model/records/row-names.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, forEachInterleaving, PLAIN_OBJECT, StoreFixture } from '../../../support/store-fixture.ts';
import { countRows, failUpdates, JobNode, listWork, MINUTE_MS } from './job-node.ts';

/** Keeps the scan out of the costs. */
const NO_SCAN = { scanIntervalMs: DAY_MS, maxScanPauseMs: DAY_MS };
const isVersionRow = (name: string): boolean => name.startsWith(getTablePrefix('version'));

/** Deletes a noncurrent version, but fails to delete its row. */
async function leavePendingDelete(fixture: StoreFixture, key = 'a'): Promise<void> {
  const versionId = await fixture.put('old', {}, key);
  await fixture.put('new', {}, key);
  const recover = failUpdates(fixture, isVersionRow);
  await fixture.deleteVersion(versionId, key);
  recover();
}

async function leaveGarbage(fixture: StoreFixture, key = 'a'): Promise<void> {
  await fixture.complete(await fixture.startUpload('data', key));
  await fixture.delete(key);
}

test('an idle node reads no record and sends no request, however much it stores', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  for (let i = 0; i < 20; i++) await fixture.complete(await fixture.startUpload('data'));
  const node = new JobNode(fixture, NO_SCAN).start();
  await fixture.advance(10_000);
  expect(listWork(fixture)).toEqual([]);
  fixture.registers.takeCosts();
  node.replica.loads = 0;
  await fixture.advance(5 * MINUTE_MS);
  expect([node.replica.loads, fixture.registers.costs]).toMatchObject([0, { reads: 0, rounds: 0, listings: 0 }]);
});

test('an idle sweeper resumes within a second of new work', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  const node = new JobNode(fixture, NO_SCAN);
  const listeners = new Set<() => void>();
  node.replica.subscribeToWork = (listener) => {
    listeners.add(listener);
    return () => void listeners.delete(listener);
  };
  node.start();
  await fixture.advance(2_000);
  await leavePendingDelete(fixture);
  node.replica.loads = 0;
  await fixture.advance(7_300);
  expect(node.replica.loads).toBe(0);
  for (const listener of listeners) listener();
  await fixture.advance(1_000);
  expect(node.replica.loads).toBeGreaterThan(0);
});

describe('crash recovery', () => {
  test('applies pending changes, even on a full disk', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await leavePendingDelete(fixture);
    fixture.registers.isFull = true;
    new JobNode(fixture).start();
    await fixture.advance(4_000);
    expect(countRows(fixture, 'version')).toBe(1);
    await fixture.advance(2_000);
    expect([countRows(fixture, 'version'), listWork(fixture), await fixture.read()]).toEqual([0, [], 'new']);
  });

  test('keeps the pending changes of a later commit', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create({ versioning: 'enabled' });
      const oldest = await fixture.put('oldest');
      await leavePendingDelete(fixture);
      const oldestRow = fixture.registers.listLiveKeys().findLast(isVersionRow);
      const deleteOldest = async (): Promise<void> => {
        const recover = failUpdates(fixture, (name) => name === oldestRow);
        await fixture.deleteVersion(oldest);
        recover();
      };
      return {
        fixture,
        work: () => fixture.node.jobs.runDueWork(),
        concurrent: deleteOldest,
        check: async () => {
          await fixture.node.jobs.runDueWork();
          expect([countRows(fixture, 'version'), await fixture.listVersionBodies()]).toEqual([0, ['new']]);
        },
      };
    }));

  test('tombstones a head that stays empty', async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    await fixture.peer.uploads.abort(upload);
    await expect(fixture.peer.uploads.abort(upload)).rejects.toMatchObject({ code: 'NoSuchUpload' });
    expect(listWork(fixture)).toContain(`${BUCKET}/a`);
    await fixture.node.jobs.runDueWork();
    expect(fixture.registers.listLiveKeys().filter((name) => name.includes(`${BUCKET}/`))).toEqual([]);
  });

  test('purges a key whose write lost to DeleteBucket', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await leavePendingDelete(fixture);
    const { entries } = fixture.registers;
    const head = entries.get(`${BUCKET}/a`);
    entries.delete(`${BUCKET}/a`);
    await fixture.peer.buckets.delete(BUCKET);
    if (head !== undefined) entries.set(`${BUCKET}/a`, head);
    await fixture.node.jobs.runDueWork();
    expect(fixture.registers.listLiveKeys().filter((name) => name.includes(`${BUCKET}/`))).toEqual([]);
  });

  test('ignores work that only a stale local record has', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await leavePendingDelete(fixture);
    const node = new JobNode(fixture, NO_SCAN);
    node.replica.entries = new Map(fixture.registers.entries);
    await fixture.put('newest');
    fixture.registers.takeCosts();
    node.start();
    await fixture.advance(5 * MINUTE_MS);
    const { rounds, reads } = fixture.registers.takeCosts();
    expect([rounds, reads < 12, await fixture.listVersionBodies()]).toEqual([0, true, ['newest', 'new']]);
  });

  test('is left to the owner for a minute', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await leavePendingDelete(fixture);
    const replica = new JobNode(fixture, { ...NO_SCAN, spans: [] }).start();
    fixture.registers.takeCosts();
    await fixture.advance(MINUTE_MS);
    expect([replica.replica.loads, fixture.registers.costs.reads]).toEqual([0, 0]);
    await fixture.advance(10_000);
    expect(listWork(fixture)).toEqual([]);
  });

  test('has bounded concurrency, and reaches every key although many keep failing', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    for (let i = 10; i < 60; i++) await leavePendingDelete(fixture, String(i));
    fixture.failReads((name) => /\/[12]\d$/.test(name));
    const reads = { active: 0, peak: 0 };
    fixture.registers.beforeOperation = async (operation) => {
      if (operation !== 'get') return;
      reads.peak = Math.max(reads.peak, ++reads.active);
      await fixture.clock.sleep(10);
      reads.active--;
    };
    const node = new JobNode(fixture, NO_SCAN).start();
    await fixture.advance(8 * MINUTE_MS);
    expect([listWork(fixture).length, node.meter.value('dht_jobs_backlog_items', { kind: 'recovery' })]).toEqual([
      20, 20,
    ]);
    expect(reads.peak).toBeLessThanOrEqual(8);
  });
});

describe('garbage collection', () => {
  test('frees the parts of a deleted object after 8 minutes, although the node keeps restarting', async () => {
    const fixture = await StoreFixture.create();
    await leaveGarbage(fixture);
    const node = new JobNode(fixture);
    const parts = [];
    for (let minute = 0; minute < 9; minute++) {
      node.restart();
      await fixture.advance(MINUTE_MS - 1);
      parts.push(countRows(fixture, 'part'));
    }
    expect([parts, listWork(fixture)]).toEqual([[1, 1, 1, 1, 1, 1, 1, 1, 0], []]);
    expect(node.meter.value('dht_jobs_freed_bytes_total')).toBeGreaterThanOrEqual(4);
  });

  test('falls to another replica within 15 minutes if the owner does nothing', async () => {
    const fixture = await StoreFixture.create();
    await leaveGarbage(fixture);
    new JobNode(fixture, { spans: [] }).start();
    await fixture.advance(10 * MINUTE_MS);
    expect(countRows(fixture, 'part')).toBe(0);
  });

  test('does not poll garbage that is not due, and collects more of it than it can track', async () => {
    const fixture = await StoreFixture.create();
    for (let i = 0; i < 20; i++) await leaveGarbage(fixture, String(i));
    const node = new JobNode(fixture, { ...NO_SCAN, maxTrackedItems: 5 }).start();
    await fixture.advance(2 * MINUTE_MS);
    fixture.registers.takeCosts();
    await fixture.advance(5 * MINUTE_MS);
    expect([fixture.registers.costs.reads, node.meter.value('dht_jobs_backlog_items', { kind: 'gc' })]).toEqual([0, 0]);
    await fixture.advance(2 * MINUTE_MS);
    expect([countRows(fixture, 'part'), listWork(fixture)]).toEqual([0, []]);
  });

  test('is not delayed by a bucket whose tasks fail', async () => {
    const fixture = await StoreFixture.create({ subscriptions: [{ id: 'down', kind: 'events' }] });
    await fixture.peer.buckets.create('other', { owner: 'anna' }, false);
    for (let i = 0; i < 20; i++) await leaveGarbage(fixture, String(i));
    const { uploads } = fixture.peer;
    await uploads.abort(
      await uploads.create(authorizeOwner('other', 'a'), { ...PLAIN_OBJECT, owner: 'anna', checksum: null }),
    );
    fixture.failReads((name) => name.includes(`${BUCKET}/`));
    new JobNode(fixture).start();
    await fixture.advance(6_500);
    expect(listWork(fixture).filter((name) => name.includes('other/'))).toEqual([]);
  });
});

test('a stopped node starts nothing', async () => {
  const fixture = await StoreFixture.create();
  await leaveGarbage(fixture);
  new JobNode(fixture).start().model.scope.stop();
  fixture.registers.takeCosts();
  await fixture.advance(DAY_MS);
  expect(fixture.registers.costs).toMatchObject({ reads: 0, rounds: 0, listings: 0 });
});

test('a backlog that exceeds the tracked items is not read again for every full lane', async () => {
  const fixture = new StoreFixture();
  const { model, replica } = new JobNode(fixture);
  const { scope } = model;
  const names = Array.from({ length: 30_000 }, (_, i) => String(i + 1).padStart(5, '0'));
  const backlog = new Set(names);
  replica.scanWork = (after, limit) => {
    const page = names.slice(Number(after), Number(after) + limit);
    const entries = page
      .filter((name) => backlog.has(name))
      .map((name) => ({ name, position: 1, version: ZERO_BALLOT }));
    return Promise.resolve({ entries, next: page.at(-1) ?? null });
  };
  let reads = 0;
  const describeWork = (id: string): Promise<Work> => {
    reads++;
    const run = (): Promise<null> => scope.wait(5).then(() => (backlog.delete(id), null));
    return Promise.resolve({ tasks: [{ job: 'recovery', bucket: BUCKET, id, delayMs: 0, run }], events: 0 });
  };
  const metrics = { setBacklog: () => null, recordSuccess: () => null };
  new WorkSweeper(
    { localReplica: replica, clock: fixture.clock, scope, metrics } as unknown as WorkSweeperDeps,
    { concurrency: { recovery: 8 }, ranges: [['', null]], untrackedDelayMs: 0, describe: describeWork },
    { ...createJobsOptions(), maxTrackedItems: 0 },
  ).start();
  while (backlog.size > 0) await fixture.advance(1_000);
  scope.stop();
  expect(reads / names.length).toBeLessThan(4);
}, 60_000);

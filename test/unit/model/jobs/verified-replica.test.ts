/** A recount takes records from the local log, but only those that a quorum has listed. */
import { expect, jest, test } from '@jest/globals';
import { getKeyPrefixes } from '../../../../src/model/jobs/bucket-contents.ts';
import { BUCKET, StoreFixture } from '../../../support/store-fixture.ts';
import { JobNode } from './job-node.ts';

/** Returns a node that has 50 objects of one byte, and misses every later change. */
async function createStaleNode() {
  const fixture = await StoreFixture.create();
  for (let i = 0; i < 50; i++) await fixture.put('x', {}, String(i));
  const { replica, jobs } = new JobNode(fixture);
  replica.entries = new Map(replica.entries);
  const readRecords = jest.spyOn(replica, 'readRecords').mockImplementation(async function* (pages) {
    for await (const page of pages)
      for (const entry of page)
        yield { ...entry, record: entry.location === undefined ? null : await replica.load(entry.name) };
  });
  const getUsage = async () => jobs.getUsage(await fixture.peer.buckets.get(BUCKET));
  return { fixture, replica, jobs, readRecords, getUsage };
}

test('counts the overwrite, delete and new key that the node has missed', async () => {
  const { fixture, replica, jobs, getUsage } = await createStaleNode();
  await fixture.put('x'.repeat(100), {}, '1');
  await fixture.delete('2');
  await fixture.put('x'.repeat(1000), {}, 'new');
  await jobs.recountUsage(BUCKET);
  expect(await getUsage()).toMatchObject({ objects: 50, bytes: 1148 });
  expect(replica.loads).toBe(48);
});

test('publishes nothing if a record that the node lacks has no quorum', async () => {
  const { fixture, jobs, getUsage } = await createStaleNode();
  await fixture.put('x', {}, 'new');
  const get = fixture.registers.get.bind(fixture.registers);
  const failure = { kind: 'unavailable', code: 'DHT_ERR_NO_QUORUM', detail: 'injected failure' } as const;
  fixture.registers.get = (request) => (request.name === `${BUCKET}/new` ? Promise.resolve(failure) : get(request));
  expect([await jobs.recountUsage(BUCKET), await getUsage()]).toEqual([false, null]);
});

test('lists the records if the node lacks many of them', async () => {
  const { fixture, jobs, readRecords, getUsage } = await createStaleNode();
  for (let i = 0; i < 20; i++) await fixture.put('x', {}, `new-${i}`);
  await jobs.recountUsage(BUCKET);
  expect(await getUsage()).toMatchObject({ objects: 70 });
  expect(readRecords).not.toHaveBeenCalled();
});

test.each([
  [0, 1],
  [10, 1],
  [600, 3],
])('lists %i version rows in %i pages, however many heads there are', async (rows, pages) => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  for (let i = 0; i < 600; i++) await fixture.put('x', {}, String(i));
  for (let i = 0; i < rows; i++) await fixture.put('x', {}, String((i * 61) % 600));
  const { jobs } = new JobNode(fixture);
  const list = jest.spyOn(fixture.registers, 'list');
  await Promise.all([jobs.recountUsage(BUCKET), fixture.advance(1_000)]);
  // Each listing passes all tombstones up to its last row, so one for each page of heads would take quadratic time.
  expect(list.mock.calls.filter(([{ prefix }]) => prefix === getKeyPrefixes(BUCKET)[1])).toHaveLength(pages);
  expect(await jobs.getUsage(await fixture.peer.buckets.get(BUCKET))).toMatchObject({ objects: 600 + rows });
});

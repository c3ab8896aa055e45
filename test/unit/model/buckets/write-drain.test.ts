/** No write that uses the previous settings commits after a confirmed change of versioning. */
import { expect, jest, test } from '@jest/globals';
import { MAX_CACHE_AGE_MS } from '../../../../src/common/ports/cache-invalidation.ts';
import { Documents } from '../../../../src/documents/documents.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, StoreFixture } from '../../../support/store-fixture.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');

/** Returns an unversioned bucket with one object, and a function that enables versioning through another node. */
async function createFixture() {
  const fixture = await StoreFixture.create();
  await fixture.put('first');
  const peers = { broadcast: fixture.node.documents.invalidateLocally, isOutsideLayout: () => false };
  const documents = new Documents(fixture.registers.connect(), peers);
  const { buckets } = createTestObjectStore(fixture.registers, 'other', fixture.clock, { documents });
  return { fixture, enableVersioning: () => buckets.updateOnAllNodes(BUCKET, () => ({ versioning: 'enabled' })) };
}

test.each([
  [300, 300],
  [60_000, MAX_CACHE_AGE_MS],
])('a commit that stalls for %i ms delays the change by %i ms', async (stallMs, expectedMs) => {
  const { fixture, enableVersioning } = await createFixture();
  const stalled = Promise.withResolvers<void>();
  fixture.registers.beforeOperation = async (operation, name) => {
    if (operation !== 'update' || name !== AUTHZ.name) return;
    stalled.resolve();
    await fixture.clock.sleep(stallMs);
  };
  void fixture.node.objects.put(AUTHZ, buildPut('second'));
  await stalled.promise;
  await fixture.run(enableVersioning());
  expect(fixture.clock.nowMs()).toBe(expectedMs);
});

test('a write that has looked up the bucket, but has not begun to commit, keeps the null version', async () => {
  const { fixture, enableVersioning } = await createFixture();
  jest.spyOn(fixture.node.keyNames, 'prepareWrite').mockImplementationOnce(enableVersioning);
  await fixture.node.objects.put(AUTHZ, buildPut('second'));
  expect(await fixture.listVersionBodies()).toEqual(['second', 'first']);
});

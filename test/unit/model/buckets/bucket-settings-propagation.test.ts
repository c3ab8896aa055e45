/** Changes to bucket settings through one node, as observed by another node that has them cached. */
import { describe, expect, test } from '@jest/globals';
import type { Action } from '../../../../src/iam/access/actions.ts';
import type { Principal } from '../../../../src/iam/access/principal.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, buildStreamedPut, StoreFixture } from '../../../support/store-fixture.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');

async function createCachedBucket(): Promise<StoreFixture> {
  const fixture = await StoreFixture.create();
  await fixture.node.objects.put(AUTHZ, buildPut('first'));
  return fixture;
}

test('an uncached read observes an update or deletion through another node', async () => {
  const { node, peer } = await StoreFixture.create();
  expect(await node.buckets.find(BUCKET)).toMatchObject({ versioning: 'off' });
  await peer.buckets.update(BUCKET, () => ({ versioning: 'enabled' }));
  expect(await node.buckets.findUncached(BUCKET)).toMatchObject({ versioning: 'enabled' });
  expect(await node.buckets.find(BUCKET)).toMatchObject({ versioning: 'enabled' });
  await peer.buckets.delete(BUCKET);
  expect(await node.buckets.findUncached(BUCKET)).toBeNull();
  expect(await node.buckets.find(BUCKET)).toBeNull();
});

describe('enabling versioning through one node', () => {
  const enable = (fixture: StoreFixture): Promise<void> =>
    fixture.run(fixture.peer.buckets.updateOnAllNodes(BUCKET, () => ({ versioning: 'enabled' })));

  test('preserves a version that another node overwrites immediately afterward', async () => {
    const fixture = await createCachedBucket();
    await enable(fixture);
    await fixture.node.objects.put(AUTHZ, buildPut('second'));
    expect(await fixture.listVersionBodies()).toEqual(['second', 'first']);
  });

  test('takes effect immediately in a re-created bucket', async () => {
    const fixture = await createCachedBucket();
    await fixture.delete();
    await fixture.recreateBucket({ versioning: 'enabled' });
    for (const body of ['second', 'third']) await fixture.node.objects.put(AUTHZ, buildPut(body));
    expect(await fixture.listVersionBodies()).toEqual(['third', 'second']);
  });

  test('applies to an upload that was already in flight', async () => {
    const fixture = await createCachedBucket();
    await fixture.node.objects.put(
      AUTHZ,
      buildStreamedPut('late', () => enable(fixture)),
    );
    expect(await fixture.listVersionBodies()).toEqual(['late', 'first']);
  });
});

describe('transferring a bucket', () => {
  const isAllowed = async ({ node }: StoreFixture, name: string, action: Action, key: string | null) => {
    const principal: Principal = { kind: 'user', name, grants: [], mayCreateBuckets: false, roles: [] };
    const query = { principal, action, conditionValues: () => [] };
    return (await node.authorizer.authorize(query, await node.buckets.get(BUCKET), key)) !== null;
  };

  test("moves the owner's access and grants to the new owner, on every node", async () => {
    const fixture = await createCachedBucket();
    const grant = (user: string) => ({ grantee: { user }, permission: 'FULL_CONTROL' }) as const;
    await fixture.configure({ acl: [grant('anna'), grant('carl')] });
    const getAccess = (user: string): Promise<boolean[]> =>
      Promise.all([isAllowed(fixture, user, 's3:ListBucket', null), isAllowed(fixture, user, 's3:GetObject', 'a')]);
    expect([await getAccess('anna'), await getAccess('bob')].flat()).toEqual([true, true, false, false]);
    await fixture.run(fixture.peer.buckets.transferOwnership(BUCKET, 'bob'));
    expect([await getAccess('anna'), await getAccess('bob')].flat()).toEqual([false, false, true, true]);
    expect(await fixture.node.buckets.get(BUCKET)).toMatchObject({ acl: [grant('bob'), grant('carl')] });
    expect(await fixture.read()).toBe('first');
  });
});

import { expect, test } from '@jest/globals';
import type { Action } from '../../../../src/iam/access/actions.ts';
import { ANONYMOUS, type Principal } from '../../../../src/iam/access/principal.ts';
import { waitForSlice } from '../../../../src/common/pacing/time-slice.ts';
import type { BucketSettings } from '../../../../src/model/buckets/bucket.ts';
import { Authorizer } from '../../../../src/model/objects/authorizer.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { BUCKET, StoreFixture } from '../../../support/store-fixture.ts';

const BERT: Principal = {
  kind: 'user',
  name: 'bert',
  grants: [{ resource: 'photos/', permissions: ['write', 'list'] }],
  mayCreateBuckets: false,
  roles: [],
};

/** Authorizes the action in a bucket whose only object, "a", has the tag color=red. */
async function isAllowed(
  principal: Principal,
  action: Action,
  key: string,
  settings: Partial<BucketSettings>,
): Promise<boolean> {
  const fixture = await StoreFixture.create(settings);
  await fixture.put('a', { tags: [['color', 'red']] });
  const conditionValues = (name: string): readonly string[] =>
    name === 'aws:username' && principal.kind === 'user' ? [principal.name] : [];
  const { authorizer, buckets } = fixture.node;
  return (await authorizer.authorize({ principal, action, conditionValues }, await buckets.get(BUCKET), key)) !== null;
}

const policy = (Effect: string, Action: string, Condition: object): Partial<BucketSettings> => ({
  policy: JSON.stringify({
    Statement: [{ Effect, Principal: '*', Action, Resource: 'arn:aws:s3:::photos/*', Condition }],
  }),
});

test("a policy condition can test the object's tags", async () => {
  const tagged = (color: string): Partial<BucketSettings> =>
    policy('Allow', 's3:GetObject', { StringEquals: { 's3:ExistingObjectTag/color': color } });
  expect(await isAllowed(ANONYMOUS, 's3:GetObject', 'a', tagged('red'))).toBe(true);
  expect(await isAllowed(ANONYMOUS, 's3:GetObject', 'a', tagged('blue'))).toBe(false);
  const otherKey = policy('Allow', 's3:GetObject', { StringEquals: { 's3:ExistingObjectTag/size': 'red' } });
  expect(await isAllowed(ANONYMOUS, 's3:GetObject', 'a', otherKey)).toBe(false);
});

test('only a principal that may list the bucket can learn that a key is missing', async () => {
  expect(await isAllowed(BERT, 's3:GetObject', 'none', {})).toBe(true);
  expect(await isAllowed(BERT, 's3:GetObject', 'a', {})).toBe(false);
  expect(await isAllowed(ANONYMOUS, 's3:GetObject', 'none', {})).toBe(false);
  const ifTagged = policy('Allow', 's3:DeleteObject', { StringEquals: { 's3:ExistingObjectTag/color': 'red' } });
  expect(await isAllowed(BERT, 's3:DeleteObject', 'none', ifTagged)).toBe(false);
});

test('a Deny on a missing tag also applies when the object does not exist', async () => {
  const denied = policy('Deny', 's3:PutObject', {
    Null: { 's3:ExistingObjectTag/color': 'true' },
    StringEquals: { 'aws:username': 'bert' },
  });
  expect(await isAllowed(BERT, 's3:PutObject', 'a', denied)).toBe(true);
  expect(await isAllowed(BERT, 's3:PutObject', 'none', denied)).toBe(false);
});

test('two clients with the same principal take turns to evaluate policies', async () => {
  const { node } = await StoreFixture.create(
    policy('Deny', 's3:GetObject', { Bool: { 'aws:SecureTransport': 'false' } }),
  );
  const bucket = await node.buckets.get(BUCKET);
  const clock = new NodeClock();
  const authorizer = new Authorizer({ buckets: node.buckets, keyNames: node.keyNames, reader: node.reader, clock });
  const order: string[] = [];
  const authorize = async (clientKey: string): Promise<void> => {
    const query = {
      principal: BERT,
      action: 's3:GetObject',
      conditionValues: (): string[] => ['false'],
      clientKey,
    } as const;
    await authorizer.authorize(query, bucket, 'a');
    order.push(clientKey);
  };
  await Promise.all([waitForSlice(clock), ...['presigned', 'presigned', 'presigned', 'signer'].map(authorize)]);
  expect(order).toEqual(['presigned', 'signer', 'presigned', 'presigned']);
});

import { expect, test } from '@jest/globals';
import type { Action } from '../../../../src/model/access/actions.ts';
import { ANONYMOUS, type Principal } from '../../../../src/model/access/principal.ts';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { encodeAttributes } from '../../../../src/model/objects/attributes.ts';
import { newBucket, type BucketSettings } from '../../../../src/model/objects/bucket.ts';
import { Buckets } from '../../../../src/model/objects/buckets.ts';
import { Authorizer } from '../../../../src/model/objects/authorizer.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';

const BERT: Principal = {
  kind: 'user',
  name: 'bert',
  grants: [{ resource: 'photos/', rights: ['write', 'list'] }],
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
  const registers = new MemoryObjects();
  const documents = new Documents(registers);
  const buckets = new Buckets({ documents, objects: registers, clock: new NodeClock(), isSingleNode: () => true });
  await buckets.create('photos', { ...newBucket('anna'), ...settings }, true);
  const meta = encodeAttributes({ tags: '[["color","red"]]' });
  const condition = { kind: 'none' } as const;
  await registers.put({ name: 'photos/a', body: Buffer.from('a'), contentType: '', meta, condition, opId: null });
  const conditionValues = (name: string): readonly string[] =>
    name === 'aws:username' && principal.kind === 'user' ? [principal.name] : [];
  const bucket = await buckets.get('photos');
  return (
    (await new Authorizer({ buckets, registers }).authorize({ principal, action, conditionValues }, bucket, key)) !==
    null
  );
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

import { expect, test } from '@jest/globals';
import type { Action } from '../../../../src/model/access/actions.ts';
import { ANONYMOUS, type Principal } from '../../../../src/model/access/principal.ts';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { attributesMeta } from '../../../../src/model/objects/attributes.ts';
import { newBucket, type BucketSettings } from '../../../../src/model/objects/bucket.ts';
import { Buckets } from '../../../../src/model/objects/buckets.ts';
import { Gatekeeper } from '../../../../src/model/objects/gatekeeper.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';

const BERT: Principal = {
  kind: 'user',
  name: 'bert',
  grants: [{ resource: 'photos/', rights: ['write', 'list'] }],
  mayCreateBuckets: false,
  roles: [],
};

/** Whether somebody may do it, in a bucket with one object "a" that has the tag colour=red. */
async function may(
  principal: Principal,
  action: Action,
  key: string,
  settings: Partial<BucketSettings>,
): Promise<boolean> {
  const registers = new MemoryObjects();
  const documents = new Documents(registers);
  const buckets = new Buckets({ documents, objects: registers, clock: new NodeClock(), isAlone: () => true });
  await buckets.create('photos', { ...newBucket('anna'), ...settings }, true);
  const meta = attributesMeta({ tags: '[["colour","red"]]' });
  const condition = { kind: 'none' } as const;
  await registers.put({ name: 'photos/a', body: Buffer.from('a'), contentType: '', meta, condition, opId: null });
  const valuesOf = (name: string): readonly string[] =>
    name === 'aws:username' && principal.kind === 'user' ? [principal.name] : [];
  const bucket = await buckets.get('photos');
  return (await new Gatekeeper({ buckets, registers }).permit({ principal, action, valuesOf }, bucket, key)) !== null;
}

const policy = (Effect: string, Action: string, Condition: object): Partial<BucketSettings> => ({
  policy: JSON.stringify({
    Statement: [{ Effect, Principal: '*', Action, Resource: 'arn:aws:s3:::photos/*', Condition }],
  }),
});

test('a policy sees the tags of the object', async () => {
  const tagged = (colour: string): Partial<BucketSettings> =>
    policy('Allow', 's3:GetObject', { StringEquals: { 's3:ExistingObjectTag/colour': colour } });
  expect(await may(ANONYMOUS, 's3:GetObject', 'a', tagged('red'))).toBe(true);
  expect(await may(ANONYMOUS, 's3:GetObject', 'a', tagged('blue'))).toBe(false);
  const otherKey = policy('Allow', 's3:GetObject', { StringEquals: { 's3:ExistingObjectTag/size': 'red' } });
  expect(await may(ANONYMOUS, 's3:GetObject', 'a', otherKey)).toBe(false);
});

test('who may list the bucket may know that an object is not there, and others may not', async () => {
  expect(await may(BERT, 's3:GetObject', 'none', {})).toBe(true);
  expect(await may(BERT, 's3:GetObject', 'a', {})).toBe(false);
  expect(await may(ANONYMOUS, 's3:GetObject', 'none', {})).toBe(false);
  const ifTagged = policy('Allow', 's3:DeleteObject', { StringEquals: { 's3:ExistingObjectTag/colour': 'red' } });
  expect(await may(BERT, 's3:DeleteObject', 'none', ifTagged)).toBe(false);
});

test('a policy that denies a new object without a tag is not forgotten because nothing is there', async () => {
  const denied = policy('Deny', 's3:PutObject', {
    Null: { 's3:ExistingObjectTag/colour': 'true' },
    StringEquals: { 'aws:username': 'bert' },
  });
  expect(await may(BERT, 's3:PutObject', 'a', denied)).toBe(true);
  expect(await may(BERT, 's3:PutObject', 'none', denied)).toBe(false);
});

import { describe, expect, test } from '@jest/globals';
import { CANNED_ACLS, expandAcl, isPublicAcl, type Acl, type CannedAcl } from '../../../../src/model/access/acl.ts';
import { RIGHTS, type Action } from '../../../../src/model/access/actions.ts';
import {
  decide,
  type AccessRequest,
  type BucketAccess,
  type ObjectAccess,
} from '../../../../src/model/access/decision.ts';
import { parsePolicy, type Policy } from '../../../../src/model/access/policy.ts';
import { ANONYMOUS, owner, type Grant, type Principal } from '../../../../src/model/access/principal.ts';

const user = (name: string, grants: readonly Grant[] = []): Principal => ({
  kind: 'user',
  name,
  grants,
  mayCreateBuckets: false,
  roles: ['see', 'run'],
});
const [OWNER, BERT] = [user('anna'), user('bert')];
const BLOCK = {
  blockPublicAcls: false,
  ignorePublicAcls: false,
  blockPublicPolicy: false,
  restrictPublicBuckets: false,
};

const settings = (more: Partial<BucketAccess> = {}): BucketAccess => ({
  owner: 'anna',
  acl: [],
  policy: null,
  publicAccessBlock: null,
  hasAcls: true,
  isVersioned: false,
  ...more,
});
const request = (principal: Principal, more: Partial<AccessRequest> = {}): AccessRequest => ({
  principal,
  action: 's3:GetObject',
  bucket: 'photos',
  key: '2026/a.jpg',
  settings: settings(),
  object: null,
  valuesOf: () => [],
  ...more,
});
const kind = (principal: Principal, more: Partial<AccessRequest> = {}): string => decide(request(principal, more)).kind;
const policy = (members: object): Policy => {
  const statement = {
    Principal: '*',
    Action: '*',
    Resource: ['arn:aws:s3:::photos', 'arn:aws:s3:::photos/*'],
    ...members,
  };
  return parsePolicy(JSON.stringify({ Statement: statement }), 'photos') as Policy;
};

test('a permit says who may do what to which object', () => {
  const decision = decide(request(OWNER));
  expect(decision).toMatchObject({ permit: { principal: OWNER, action: 's3:GetObject', name: 'photos/2026/a.jpg' } });
});

test("a bucket is its owner's and the service's owner's alone, unless something else allows", () => {
  expect(kind(OWNER)).toBe('granted');
  expect(kind(owner('root'))).toBe('granted');
  expect(kind(BERT)).toBe('denied');
  expect(kind(ANONYMOUS)).toBe('denied');
  expect(kind(OWNER, { settings: null })).toBe('denied');
});

test.each<readonly [string, Partial<AccessRequest>, boolean]>([
  ['2026/a.jpg', {}, true],
  ['2025/a.jpg', { key: '2025/a.jpg' }, false],
  ['another bucket', { bucket: 'photos2' }, false],
  ['another right', { action: 's3:PutObject' }, false],
  ['the bucket', { action: 's3:GetBucketVersioning', key: null }, false],
  ['the bucket with a prefix', { action: 's3:GetBucketVersioning', key: null, valuesOf: () => ['2026/'] }, false],
  ['a listing below', { action: 's3:ListBucket', key: null, valuesOf: () => ['2026/'] }, true],
  ['a listing beside', { action: 's3:ListBucket', key: null, valuesOf: () => ['2025/'] }, false],
  ['a listing of all', { action: 's3:ListBucket', key: null }, false],
  ['a name in no bucket', { bucket: null, settings: null, key: 'photos/2026/x' }, true],
  ['another name in no bucket', { bucket: null, settings: null, key: 'photos/2025/x' }, false],
])('a grant for photos/2026/ and %s', (_what, more, isGranted) => {
  const reader = user('bert', [{ resource: 'photos/2026/', rights: ['read', 'list'] }]);
  expect(kind(reader, more)).toBe(isGranted ? 'granted' : 'denied');
});

test('listing buckets requires a user, and creating one requires the permission', () => {
  const service = { bucket: null, key: null, settings: null };
  expect(kind(ANONYMOUS, { ...service, action: 's3:ListAllMyBuckets' })).toBe('denied');
  expect(kind(BERT, { ...service, action: 's3:ListAllMyBuckets' })).toBe('granted');
  expect(kind(BERT, { ...service, action: 's3:CreateBucket' })).toBe('denied');
});

describe('a policy', () => {
  const all = user('bert', [{ resource: '', rights: RIGHTS }]);
  const denies = settings({ policy: policy({ Effect: 'Deny' }) });
  const allows = settings({ policy: policy({ Effect: 'Allow' }) });

  test('that denies wins over grants and over the owner of the bucket, who can still take it back', () => {
    for (const principal of [all, OWNER]) expect(kind(principal, { settings: denies })).toBe('denied');
    const about: readonly Action[] = ['s3:GetBucketPolicy', 's3:PutBucketPolicy', 's3:DeleteBucketPolicy'];
    for (const action of about) {
      expect(kind(OWNER, { settings: denies, key: null, action })).toBe('granted');
      expect(kind(all, { settings: denies, key: null, action })).toBe('denied');
    }
    expect(kind(owner('root'), { settings: denies })).toBe('granted');
  });

  test('that allows lets strangers in, unless the bucket restricts what is public', () => {
    expect(kind(ANONYMOUS, { settings: allows })).toBe('granted');
    const restricted = { ...allows, publicAccessBlock: { ...BLOCK, restrictPublicBuckets: true } };
    expect(kind(ANONYMOUS, { settings: restricted })).toBe('denied');
    expect(kind(OWNER, { settings: restricted })).toBe('granted');
  });

  test('that hangs on tags has them asked for', () => {
    const tagged = settings({
      policy: policy({ Effect: 'Deny', Condition: { StringEquals: { 's3:ExistingObjectTag/a': 'b' } } }),
    });
    const unknown = { settings: tagged, valuesOf: () => undefined };
    expect(kind(OWNER, unknown)).toBe('ask-object');
    expect(kind(OWNER, { ...unknown, valuesOf: () => ['b'] })).toBe('denied');
    expect(kind(OWNER, { ...unknown, valuesOf: () => ['c'] })).toBe('granted');
  });
});

describe('access lists', () => {
  /** What strangers, users and the bucket's owner get from an object of "carl". */
  const EXPECTED: Readonly<Record<CannedAcl, readonly [anonymous: boolean, user: boolean, bucketOwner: boolean]>> = {
    private: [false, false, false],
    'public-read': [true, true, true],
    'public-read-write': [true, true, true],
    'authenticated-read': [false, true, true],
    'bucket-owner-read': [false, false, true],
    'bucket-owner-full-control': [false, false, true],
  };
  const objectOf = (acl: Acl): { readonly object: ObjectAccess } => ({
    object: { owner: 'carl', acl, isWriterOwned: true },
  });
  // The owner of the bucket has access by being that; so another one is named here.
  const inBucketOf = (name: string): Partial<AccessRequest> => ({ settings: settings({ owner: name }) });

  test.each(CANNED_ACLS)('%s of an object', (canned) => {
    const acl = expandAcl(canned, 'carl', 'anna');
    const found = [ANONYMOUS, BERT, OWNER].map((one) => kind(one, { ...objectOf(acl), ...inBucketOf('dora') }));
    expect(found.map((one) => one === 'granted')).toEqual(EXPECTED[canned]);
    expect(kind(user('carl'), objectOf(acl))).toBe('granted');
    expect(isPublicAcl(acl)).toBe(/^(?:public|authenticated)/.test(canned));
  });

  const open = settings({ acl: expandAcl('public-read-write', 'anna', 'anna') });

  test('of a bucket let others list and write, and neither read nor administer', () => {
    const allowed = (action: Action, key: string | null): string => kind(ANONYMOUS, { settings: open, action, key });
    expect(allowed('s3:ListBucket', null)).toBe('granted');
    expect(allowed('s3:PutObject', 'a')).toBe('granted');
    expect(allowed('s3:GetObject', 'a')).toBe('denied');
    expect(allowed('s3:PutBucketAcl', null)).toBe('denied');
    expect(allowed('s3:DeleteBucket', null)).toBe('denied');
  });

  test('count for nothing where the bucket says so', () => {
    const asked = { action: 's3:ListBucket', key: null } as const;
    expect(kind(BERT, { ...asked, settings: { ...open, hasAcls: false } })).toBe('denied');
    const ignored = { ...open, publicAccessBlock: { ...BLOCK, ignorePublicAcls: true } };
    expect(kind(BERT, { ...asked, settings: ignored })).toBe('denied');
    const forBert: Acl = [{ grantee: { user: 'bert' }, permission: 'READ' }];
    expect(kind(BERT, { ...asked, settings: { ...ignored, acl: forBert } })).toBe('granted');
  });

  test('of an object are asked for only where they matter', () => {
    const unseen = (principal: Principal, action: Action): string => {
      const { object: _seen, ...rest } = request(principal, { action });
      return decide(rest).kind;
    };
    expect(unseen(BERT, 's3:GetObject')).toBe('ask-object');
    expect(unseen(OWNER, 's3:GetObject')).toBe('granted');
    expect(unseen(BERT, 's3:PutObject')).toBe('denied');
  });
});

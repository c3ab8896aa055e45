import { describe, expect, test } from '@jest/globals';
import { CANNED_ACLS, expandAcl, isPublicAcl, type Acl, type CannedAcl } from '../../../../src/iam/access/acl.ts';
import type { Action } from '../../../../src/iam/access/actions.ts';
import { USER_PERMISSIONS } from '../../../../src/common/domain/identity/permissions.ts';
import {
  decide,
  type AccessRequest,
  type BucketAccess,
  type ObjectAccess,
} from '../../../../src/iam/access/decision.ts';
import { parsePolicy, type Policy } from '../../../../src/iam/access/policy.ts';
import { ANONYMOUS, createAdminUser, type Grant, type Principal } from '../../../../src/iam/access/principal.ts';

const user = (name: string, grants: readonly Grant[] = []): Principal => ({
  kind: 'user',
  name,
  grants,
  mayCreateBuckets: false,
  roles: ['viewer', 'operator'],
});
const [OWNER, OTHER_USER] = [user('anna'), user('bert')];
const NO_PUBLIC_ACCESS_BLOCK = {
  blockPublicAcls: false,
  ignorePublicAcls: false,
  blockPublicPolicy: false,
  restrictPublicBuckets: false,
};

const settings = (overrides: Partial<BucketAccess> = {}): BucketAccess => ({
  owner: 'anna',
  acl: [],
  policy: null,
  publicAccessBlock: null,
  hasAcls: true,
  isVersioned: false,
  ...overrides,
});
const request = (principal: Principal, overrides: Partial<AccessRequest> = {}): AccessRequest => ({
  principal,
  action: 's3:GetObject',
  bucket: 'photos',
  key: '2026/a.jpg',
  settings: settings(),
  object: null,
  conditionValues: () => [],
  ...overrides,
});
const getDecision = (principal: Principal, overrides: Partial<AccessRequest> = {}): string =>
  decide(request(principal, overrides)).kind;
const policy = (members: object): Policy => {
  const statement = {
    Principal: '*',
    Action: '*',
    Resource: ['arn:aws:s3:::photos', 'arn:aws:s3:::photos/*'],
    ...members,
  };
  return parsePolicy(JSON.stringify({ Statement: statement }), 'photos') as Policy;
};

test('an authorization records the principal, action and object', () => {
  const decision = decide(request(OWNER));
  const authz = decision.kind === 'granted' ? decision.authorization : null;
  expect(authz).toMatchObject({ principal: OWNER, action: 's3:GetObject', name: 'photos/2026/a.jpg' });
});

test('by default only the bucket owner and administrators have access', () => {
  expect(getDecision(OWNER)).toBe('granted');
  expect(getDecision(createAdminUser('root'))).toBe('granted');
  expect(getDecision(OTHER_USER)).toBe('denied');
  expect(getDecision(ANONYMOUS)).toBe('denied');
  expect(getDecision(OWNER, { settings: null })).toBe('denied');
});

test.each<readonly [string, Partial<AccessRequest>, boolean]>([
  ['2026/a.jpg', {}, true],
  ['2025/a.jpg', { key: '2025/a.jpg' }, false],
  ['another bucket', { bucket: 'photos2' }, false],
  ['an action that needs another permission', { action: 's3:PutObject' }, false],
  ['a bucket-level action', { action: 's3:GetBucketVersioning', key: null }, false],
  [
    'a bucket-level action with a prefix parameter',
    { action: 's3:GetBucketVersioning', key: null, conditionValues: () => ['2026/'] },
    false,
  ],
  ['a listing inside the prefix', { action: 's3:ListBucket', key: null, conditionValues: () => ['2026/'] }, true],
  ['a listing outside the prefix', { action: 's3:ListBucket', key: null, conditionValues: () => ['2025/'] }, false],
  ['a listing of the whole bucket', { action: 's3:ListBucket', key: null }, false],
  ['a matching name in the built-in bucket', { bucket: '', settings: null, key: 'photos/2026/x' }, true],
  ['a non-matching name in the built-in bucket', { bucket: '', settings: null, key: 'photos/2025/x' }, false],
])('evaluates a grant on photos/2026/ for %s', (_name, overrides, isGranted) => {
  const reader = user('bert', [{ resource: 'photos/2026/', permissions: ['read', 'list'] }]);
  expect(getDecision(reader, overrides)).toBe(isGranted ? 'granted' : 'denied');
});

test('ListBuckets requires an authenticated user, and CreateBucket requires an explicit permission', () => {
  const service = { bucket: null, key: null, settings: null };
  expect(getDecision(ANONYMOUS, { ...service, action: 's3:ListAllMyBuckets' })).toBe('denied');
  expect(getDecision(OTHER_USER, { ...service, action: 's3:ListAllMyBuckets' })).toBe('granted');
  expect(getDecision(OTHER_USER, { ...service, action: 's3:CreateBucket' })).toBe('denied');
});

describe('bucket policies', () => {
  const fullyGranted = user('bert', [{ resource: '', permissions: USER_PERMISSIONS }]);
  const denySettings = settings({ policy: policy({ Effect: 'Deny' }) });
  const allowSettings = settings({ policy: policy({ Effect: 'Allow' }) });

  test('a Deny overrides grants and bucket ownership, but the owner can still change the policy', () => {
    for (const principal of [fullyGranted, OWNER])
      expect(getDecision(principal, { settings: denySettings })).toBe('denied');
    const policyActions: readonly Action[] = ['s3:GetBucketPolicy', 's3:PutBucketPolicy', 's3:DeleteBucketPolicy'];
    for (const action of policyActions) {
      expect(getDecision(OWNER, { settings: denySettings, key: null, action })).toBe('granted');
      expect(getDecision(fullyGranted, { settings: denySettings, key: null, action })).toBe('denied');
    }
    expect(getDecision(createAdminUser('root'), { settings: denySettings })).toBe('granted');
  });

  test('an Allow grants access to anonymous clients unless RestrictPublicBuckets is set', () => {
    expect(getDecision(ANONYMOUS, { settings: allowSettings })).toBe('granted');
    const restricted = {
      ...allowSettings,
      publicAccessBlock: { ...NO_PUBLIC_ACCESS_BLOCK, restrictPublicBuckets: true },
    };
    expect(getDecision(ANONYMOUS, { settings: restricted })).toBe('denied');
    expect(getDecision(OWNER, { settings: restricted })).toBe('granted');
  });

  test('a condition on object tags requires reading the object', () => {
    const tagged = settings({
      policy: policy({ Effect: 'Deny', Condition: { StringEquals: { 's3:ExistingObjectTag/a': 'b' } } }),
    });
    const unknown = { settings: tagged, conditionValues: () => undefined };
    expect(getDecision(OWNER, unknown)).toBe('needs-object');
    expect(getDecision(OWNER, { ...unknown, conditionValues: () => ['b'] })).toBe('denied');
    expect(getDecision(OWNER, { ...unknown, conditionValues: () => ['c'] })).toBe('granted');
  });
});

describe('ACLs', () => {
  /** Expected read access to an object that carl owns. */
  const EXPECTED_READ_ACCESS: Readonly<
    Record<CannedAcl, readonly [anonymous: boolean, user: boolean, bucketOwner: boolean]>
  > = {
    private: [false, false, false],
    'public-read': [true, true, true],
    'public-read-write': [true, true, true],
    'authenticated-read': [false, true, true],
    'bucket-owner-read': [false, false, true],
    'bucket-owner-full-control': [false, false, true],
  };
  const withObjectAcl = (acl: Acl): { readonly object: ObjectAccess } => ({
    object: { owner: 'carl', acl, isWriterOwned: true },
  });
  // The bucket owner has access regardless of the ACL, so the ACL tests assign the bucket to a user who is not tested.
  const withBucketOwner = (name: string): Partial<AccessRequest> => ({ settings: settings({ owner: name }) });

  test.each(CANNED_ACLS)('applies the canned object ACL %s', (canned) => {
    const acl = expandAcl(canned, 'carl', 'anna');
    const decisions = [ANONYMOUS, OTHER_USER, OWNER].map((candidate) =>
      getDecision(candidate, { ...withObjectAcl(acl), ...withBucketOwner('dora') }),
    );
    expect(decisions.map((candidate) => candidate === 'granted')).toEqual(EXPECTED_READ_ACCESS[canned]);
    expect(getDecision(user('carl'), withObjectAcl(acl))).toBe('granted');
    expect(isPublicAcl(acl)).toBe(/^(?:public|authenticated)/.test(canned));
  });

  const publicSettings = settings({ acl: expandAcl('public-read-write', 'anna', 'anna') });

  test('a public-read-write bucket ACL allows listing and writing, but not reading or administration', () => {
    const decideAnonymous = (action: Action, key: string | null): string =>
      getDecision(ANONYMOUS, { settings: publicSettings, action, key });
    expect(decideAnonymous('s3:ListBucket', null)).toBe('granted');
    expect(decideAnonymous('s3:PutObject', 'a')).toBe('granted');
    expect(decideAnonymous('s3:GetObject', 'a')).toBe('denied');
    expect(decideAnonymous('s3:PutBucketAcl', null)).toBe('denied');
    expect(decideAnonymous('s3:DeleteBucket', null)).toBe('denied');
  });

  test('disabled ACLs grant nothing, and IgnorePublicAcls ignores only public grants', () => {
    const accessRequest = { action: 's3:ListBucket', key: null } as const;
    expect(getDecision(OTHER_USER, { ...accessRequest, settings: { ...publicSettings, hasAcls: false } })).toBe(
      'denied',
    );
    const ignored = { ...publicSettings, publicAccessBlock: { ...NO_PUBLIC_ACCESS_BLOCK, ignorePublicAcls: true } };
    expect(getDecision(OTHER_USER, { ...accessRequest, settings: ignored })).toBe('denied');
    const forBert: Acl = [{ grantee: { user: 'bert' }, permission: 'READ' }];
    expect(getDecision(OTHER_USER, { ...accessRequest, settings: { ...ignored, acl: forBert } })).toBe('granted');
  });

  test('the object ACL is read only if it can affect the decision', () => {
    const decideWithoutObject = (principal: Principal, action: Action): string => {
      const { object: _object, ...rest } = request(principal, { action });
      return decide(rest).kind;
    };
    expect(decideWithoutObject(OTHER_USER, 's3:GetObject')).toBe('needs-object');
    expect(decideWithoutObject(OWNER, 's3:GetObject')).toBe('granted');
    expect(decideWithoutObject(OTHER_USER, 's3:PutObject')).toBe('denied');
  });
});

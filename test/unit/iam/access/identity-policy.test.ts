import { describe, expect, test } from '@jest/globals';
import {
  getRequiredPermission,
  getResourceType,
  KNOWN_ACTIONS,
  RESOURCE_ACTIONS,
  type Action,
} from '../../../../src/iam/access/actions.ts';
import { USER_PERMISSIONS, type UserPermission } from '../../../../src/common/domain/identity/permissions.ts';
import {
  decide,
  findDeniedEffect,
  type AccessRequest,
  type BucketAccess,
} from '../../../../src/iam/access/decision.ts';
import { parseIdentityPolicy } from '../../../../src/iam/access/identity-policy.ts';
import { ON_IMPORT, translatePolicy } from '../../../../src/iam/access/minio/translation.ts';
import { parseStoredPolicy, type Policy } from '../../../../src/iam/access/policy.ts';
import {
  createAdminUser,
  restrictUser,
  retainsPermissions,
  hasRole,
  isAdmin,
  type User,
} from '../../../../src/iam/access/principal.ts';
import { createBucketFilter, listNamedFolders } from '../../../../src/iam/access/visibility.ts';

const ANNA: User = { kind: 'user', name: 'anna', grants: [], mayCreateBuckets: false, roles: [] };
const BUCKET: BucketAccess = {
  owner: 'bert',
  acl: [],
  policy: null,
  publicAccessBlock: null,
  hasAcls: true,
  isVersioned: false,
};

const arn = (name: string): string => `arn:aws:s3:::${name}`;
const allow = (Action: unknown, Resource: unknown = '*', rest = {}): object => ({
  Effect: 'Allow',
  Action,
  Resource,
  ...rest,
});
const deny = (Action: unknown, Resource: unknown = '*', rest = {}): object => ({
  Effect: 'Deny',
  Action,
  Resource,
  ...rest,
});
const toText = (...Statement: object[]): string => JSON.stringify({ Version: '2012-10-17', Statement });

function parse(...statements: object[]): Policy {
  const policy = parseIdentityPolicy(toText(...statements));
  if (typeof policy === 'string') throw new Error(policy);
  return policy;
}

const withPolicy = (...statements: object[]): User => ({ ...ANNA, policy: parse(...statements) });
const limit = (user: User, ...statements: object[]): User =>
  restrictUser(user, { limit: { policy: parse(...statements) } });

function evaluate(principal: User, action: Action, rest: Partial<AccessRequest> = {}): string {
  const request = { bucket: 'photos', key: 'a', settings: BUCKET, object: null, conditionValues: () => [] };
  return decide({ principal, action, ...request, ...rest }).kind;
}

describe('parsing', () => {
  test.each([
    [allow('s3:*', '*', { Principal: { AWS: ['*', 'anna'] } }), 'has no Principal'],
    [allow('s3:GetObjet'), 'Unknown action'],
    [deny('ec2:*'), 'Unknown action'],
    [{ Effect: 'Deny', Action: ['admin:*', 's3:*'] }, 'no Resource'],
    [deny('s3:*', 'photos/*'), 'Invalid resource'],
    [deny('s3:*', arn('${jwt:department}/*')), 'Unsupported policy variable'],
    [allow('s3:*', '*', { Condition: { StringEquals: { 'ldap:user': 'a' } } }), 'Unsupported condition key'],
    [allow('s3:*', arn('x'.repeat(21_000))), 'exceeds'],
  ])('rejects statement %#', (statement, message) => {
    expect(parseIdentityPolicy(toText(statement))).toContain(message);
  });

  test.each([
    [allow([], '*', { NotAction: 's3:GetObject' }), { Action: undefined }],
    [
      deny('s3:*', arn('photos/*'), { NotAction: [], NotResource: [] }),
      { NotAction: undefined, NotResource: undefined },
    ],
  ])("an empty element does not change how MinIO's statement %# is translated", (statement, omitted) => {
    const translate = (elements: object): unknown => translatePolicy(toText(elements), ON_IMPORT);
    expect(translate(statement)).toEqual(translate({ ...statement, ...omitted }));
  });

  test('actions of MinIO load and allow nothing', () => {
    const user = withPolicy(
      { Effect: 'Allow', Action: ['admin:*'] },
      allow('kms:*', 'arn:minio:kms:::key'),
      allow(['sts:AssumeRole', 's3:ForceDeleteBucket', 's3:PutObjectFanOut']),
    );
    expect(RESOURCE_ACTIONS.filter((action) => evaluate(user, action) !== 'denied')).toEqual([]);
    expect(hasRole(user, 'viewer')).toBe(false);
  });

  test.each([
    [{ Effect: 'Deny', Action: 'admin:CreateUser' }, false],
    [{ Effect: 'Deny', Action: 'kms:DeleteKey' }, false],
    [deny('*'), false],
    [{ Effect: 'Deny', NotAction: 's3:*', Resource: '*' }, false],
    [{ Effect: 'Deny', NotAction: ['admin:*', 'kms:*'], Resource: '*' }, true],
    [deny('*', arn('secret/*')), true],
  ])('denying an administrative action removes every role: %j', (statement, expected) => {
    expect(isAdmin({ ...createAdminUser('anna'), policy: parse(statement) })).toBe(expected);
  });

  test("MinIO's s3:DeleteBucketCors can deny, but not allow, changing CORS rules", () => {
    expect(evaluate(withPolicy(allow('s3:DeleteBucketCors')), 's3:PutBucketCORS', { key: null })).toBe('denied');
    const user = withPolicy(allow('s3:*'), deny('s3:DeleteBucketCors'));
    expect(evaluate(user, 's3:PutBucketCORS', { key: null })).toBe('denied');
  });
});

describe('evaluation', () => {
  const policy = parseStoredPolicy(toText(allow('s3:*', arn('photos/*'), { Principal: '*' })), 'photos');
  const object = {
    owner: null,
    acl: [{ grantee: { user: 'anna' }, permission: 'READ' }],
    isWriterOwned: false,
  } as const;
  const SOURCES: [string, User, Partial<AccessRequest>][] = [
    ['an identity policy', withPolicy(allow('s3:*')), {}],
    ['a grant', { ...ANNA, grants: [{ resource: '', permissions: ['read'] }] }, {}],
    ['the admin role', createAdminUser('anna'), {}],
    ['bucket ownership', ANNA, { settings: { ...BUCKET, owner: 'anna' } }],
    ['the bucket policy', ANNA, { settings: { ...BUCKET, policy } }],
    ['an ACL', ANNA, { object }],
  ];

  test.each(SOURCES)('a Deny and every limit override %s', (_, user, rest) => {
    const users = [
      user,
      limit(user, allow('s3:GetObject')),
      { ...user, policy: [...(user.policy ?? []), ...parse(deny('s3:Get*', arn('photos/*')))] },
      limit(user, allow('s3:PutObject')),
      limit(user, allow('s3:*'), deny('s3:GetObject')),
      limit(limit(user, allow('s3:PutObject')), allow('s3:*')),
    ];
    const results = users.map((principal) => evaluate(principal, 's3:GetObject', rest));
    expect(results).toEqual(['granted', 'granted', 'denied', 'denied', 'denied', 'denied']);
  });

  test('a limit allows nothing by itself, and removes every role', () => {
    expect(evaluate(limit(ANNA, allow('*')), 's3:GetObject')).toBe('denied');
    expect(hasRole(limit(createAdminUser('anna'), allow('*')), 'viewer')).toBe(false);
  });

  test.each(['s3:PutReplicationConfiguration', 's3:ImportObject'] as const)('a limit never allows %s', (action) => {
    const admin = createAdminUser('anna');
    expect([admin, limit(admin, allow('s3:*'))].map((user) => evaluate(user, action))).toEqual(['granted', 'denied']);
  });

  test('a Deny in the bucket policy overrides an identity policy', () => {
    const denial = parseStoredPolicy(toText(deny('s3:*', arn('photos/*'), { Principal: '*' })), 'photos');
    const settings = { ...BUCKET, policy: denial };
    expect(evaluate(withPolicy(allow('s3:*')), 's3:GetObject', { settings })).toBe('denied');
  });

  test('NotAction, NotResource and variables', () => {
    const user = withPolicy(
      { Effect: 'Allow', NotAction: ['s3:Delete*', 'admin:*'], Resource: '*' },
      { Effect: 'Deny', Action: 's3:PutObject', NotResource: arn('photos/${aws:username}/*') },
    );
    expect(evaluate(user, 's3:PutObject', { key: 'anna/a' })).toBe('granted');
    expect(evaluate(user, 's3:PutObject', { key: 'bert/a' })).toBe('denied');
    expect(evaluate(user, 's3:DeleteObject', { key: 'anna/a' })).toBe('denied');
  });

  test('a condition on object tags needs the object, also in a limit', () => {
    const statement = allow('s3:*', '*', { Condition: { StringEquals: { 's3:ExistingObjectTag/a': 'b' } } });
    for (const user of [withPolicy(statement), limit(createAdminUser('anna'), statement)])
      expect(evaluate(user, 's3:GetObject', { conditionValues: () => undefined })).toBe('needs-object');
  });

  test("a bucket's ARN matches no /v1 name that merely starts with the bucket's name", () => {
    const user = withPolicy(allow('s3:*', [arn('photos'), arn('photos/*')]));
    for (const action of ['s3:GetObject', 's3:ListBucket'] as const) {
      const results = ['photos/a', 'photos', '/photos/a', ''].map((key) =>
        evaluate(user, action, { bucket: '', settings: null, key }),
      );
      expect(results).toEqual(['granted', 'denied', 'denied', 'denied']);
    }
  });
});

describe('grants', () => {
  const ADMIN_ACTIONS = ['s3:PutReplicationConfiguration', 's3:PutBucketQuota', 's3:ImportObject'];

  /** The documented meaning of a grant. */
  function isCovered(resource: string, permission: UserPermission, action: Action, name: string): boolean {
    const isListing = action.startsWith('s3:ListBucket');
    const target = getResourceType(action) === 'object' || isListing ? name : 'photos/';
    const required = getRequiredPermission(action);
    const isBackup = required === 'list' || required === 'read' || /MultipartUpload/.test(action);
    return target.startsWith(resource) && (permission === 'backup' ? isBackup : permission === required);
  }

  test.each(['', 'photos/', 'photos/a', 'photos/a*', 'photos/${aws:username}', 'photo/', '/'])(
    'the statements of a grant on "%s" allow exactly what it covers',
    (resource) => {
      const mismatches: string[] = [];
      for (const permission of USER_PERMISSIONS) {
        const user = { ...ANNA, grants: [{ resource, permissions: [permission] }] };
        for (const action of RESOURCE_ACTIONS.filter((name) => !ADMIN_ACTIONS.includes(name)))
          for (const text of ['anna', 'a*b', 'b']) {
            const key = getResourceType(action) === 'object' ? text : null;
            const isGranted = evaluate(user, action, { key, conditionValues: () => [text] }) === 'granted';
            if (isGranted !== isCovered(resource, permission, action, `photos/${text}`))
              mismatches.push(`${permission} ${action} ${text}`);
          }
      }
      expect(mismatches).toEqual([]);
    },
  );

  test('only a grant on all buckets allows creating one', () => {
    const results = ['', 'photos/'].map((resource) =>
      evaluate({ ...ANNA, grants: [{ resource, permissions: ['administer'] }] }, 's3:CreateBucket', {
        key: null,
        settings: null,
      }),
    );
    expect(results).toEqual(['granted', 'denied']);
  });
});

describe('visibility', () => {
  const NAMES = ['anna', 'logs-1', 'owned', 'photos', 'photos-2'];
  const fromOffice = { Condition: { IpAddress: { 'aws:SourceIp': '10.0.0.0/8' } } };

  test.each<[User, string[]]>([
    [withPolicy(allow('s3:ListAllMyBuckets', arn('*'))), NAMES],
    [withPolicy(allow('s3:ListAllMyBuckets', '*', fromOffice)), ['owned']],
    [withPolicy(allow('admin:*')), ['owned']],
    [withPolicy(allow('s3:GetObject', [arn('logs-*/*'), arn('${aws:username}/*')])), ['anna', 'logs-1', 'owned']],
    [withPolicy(allow('s3:GetObject'), deny('s3:*', arn('photos*'))), ['anna', 'logs-1', 'owned']],
    [withPolicy({ Effect: 'Allow', Action: 's3:Get*', NotResource: arn('photos*') }), ['anna', 'logs-1', 'owned']],
    [{ ...ANNA, grants: [{ resource: 'photos-2/a', permissions: ['read'] }] }, ['owned', 'photos-2']],
    [limit(createAdminUser('anna'), allow('s3:ListBucket', arn('photos'))), ['photos']],
    [limit(ANNA, allow('s3:*')), ['owned']],
  ])('ListBuckets of user %#', (user, expected) => {
    const isVisible = createBucketFilter(user, () => []);
    expect(NAMES.filter((name) => isVisible({ name, owner: name === 'owned' ? 'anna' : 'bert' }))).toEqual(expected);
  });

  test('finds the home folder of a user', () => {
    const Condition = { StringLike: { 's3:prefix': ['${aws:username}/*', '*'] } };
    const user = withPolicy(allow('s3:ListBucket', arn('home'), { Condition }));
    expect(['home', 'other'].map((name) => listNamedFolders(user, name, () => []))).toEqual([['anna/'], []]);
  });

  test('does not expand variables beyond the longest name', () => {
    const Condition = { StringLike: { 's3:prefix': ['${aws:Referer}/', `${'${aws:Referer}'.repeat(100)}/`] } };
    const user = withPolicy(allow('s3:ListBucket', '*', { Condition }));
    const referer = 'r'.repeat(1000);
    expect(listNamedFolders(user, 'home', () => [referer]).map(({ length }) => length)).toEqual([1001]);
  });
});

describe('the cost of parsing', () => {
  const parse = (actions: readonly string[]): Policy | string =>
    parseIdentityPolicy(JSON.stringify({ Statement: allow(actions) }));

  test('a repeated action is matched once', () => {
    expect(parse(Array<string>(1500).fill('s3:*ore*'))).toMatchObject([{ actions: { length: 1 } }]);
  });

  test('a policy may name every action', () => {
    expect(parse(KNOWN_ACTIONS)).toHaveLength(1);
  });

  test('hundreds of distinct wildcards are rejected', () => {
    const actions = Array.from({ length: 400 }, (_, i) => `s3:${'*'.repeat(1 + (i % 20))}e${'*'.repeat(1 + i / 20)}`);
    expect(parse(actions)).toBe('The policy has too many distinct actions with wildcards.');
  });
});

describe('retainsPermissions', () => {
  const [read, write, noSecrets] = [allow('s3:GetObject'), allow('s3:PutObject'), deny('s3:*', arn('secret/*'))];
  const admin = createAdminUser('anna');

  test.each<[string, User, User, boolean]>([
    ['an Allow is added and a Deny removed', withPolicy(read, noSecrets), withPolicy(write, read), true],
    ['a limit is widened', limit(admin, read), limit(admin, read, write), true],
    ['a limit is removed', limit(admin, read), admin, true],
    ['an Allow is removed', withPolicy(read, write), withPolicy(read), false],
    ['a Deny is added', withPolicy(read), withPolicy(read, noSecrets), false],
    ['a Deny is added to an administrator', admin, { ...admin, policy: parse(noSecrets) }, false],
    ['a limit is added', admin, limit(admin, read), false],
    ['a limit is narrowed', limit(admin, read, write), limit(admin, read), false],
    ['a limit gains a Deny', limit(admin, read), limit(admin, read, noSecrets), false],
    ['the parent of a limited key loses the admin role', limit(admin, read), limit(ANNA, read), false],
  ])('%s', (_, previous, current, expected) => {
    expect(retainsPermissions(previous, current)).toBe(expected);
  });
});

test.each([
  ['/secret/*', 'secret/a', 's3:DeleteObject'],
  ['secret/*', '/secret/a', 's3:DeleteObject'],
  ['/secret/*', 'public/a', null],
])('a Deny of %s and an effect on the prefix %s: %s is denied', (pattern, prefix, expected) => {
  const caller = { principal: withPolicy(deny('s3:*', arn(`photos/${pattern}`))), conditionValues: () => [] };
  expect(findDeniedEffect(caller, ['s3:DeleteObject'], { bucket: 'photos', prefix })).toBe(expected);
});

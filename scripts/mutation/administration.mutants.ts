/** Mutants for the /v1 routes that manage buckets, users and KMS keys. */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/model/access/decision.ts',
    ['test/integration/v1-buckets.test.ts'],
    [['a bucket owner changes the quota', "'s3:PutBucketQuota',", '']],
  ),
  ...createMutants(
    'src/api/v1/bucket-routes.ts',
    [
      'test/integration/v1-buckets.test.ts',
      'test/integration/permissions.test.ts',
      'test/integration/revocation.test.ts',
    ],
    [
      ['a viewer may transfer a bucket', "requireRole('admin', deps)", "requireRole('viewer', deps)"],
      ['an operator may transfer a bucket', "requireRole('admin', deps)", "requireRole('operator', deps)"],
      ['a bucket is transferred to a name instead of an ID', 'user.id ?? user.name', 'user.name'],
      [
        'a bucket is transferred to an unknown user',
        'await identities.readUser(userName)',
        '(await identities.readUser(userName)) ?? createAdminUser(userName)',
      ],
      ['anonymous clients may use the bucket routes', '&& identity.principal !== ANONYMOUS', ''],
      ['a quota needs no permission', 'if (authz === null)', 'if (false)'],
      [
        'reading a quota needs only list permission',
        "authorize(request, 's3:GetBucketQuota')",
        "authorize(request, 's3:ListBucket')",
      ],
      [
        'setting a quota needs only the permission to read it',
        "'s3:PutBucketQuota'); const { bytes",
        "'s3:GetBucketQuota'); const { bytes",
      ],
      [
        'removing a quota needs only the permission to read it',
        "'s3:PutBucketQuota'); await request.store",
        "'s3:GetBucketQuota'); await request.store",
      ],
      [
        'a quota is set on a re-created bucket',
        'update(bucket, () => ({ quota: { bytes, objects } }))',
        'update(name, () => ({ quota: { bytes, objects } }))',
      ],
      [
        'a quota is removed from a re-created bucket',
        'update(bucket, () => ({ quota: null }))',
        'update(bucket.name, () => ({ quota: null }))',
      ],
      ['usage needs no permission', 'USAGE_ACTIONS.some(isGranted)', 'true'],
      [
        'a permission for a prefix reveals usage',
        'authorizer.authorizeVersion({ ...caller, action }, bucket, null, null) !== null',
        'authorizer.filterAllowed(caller, bucket, null, [action]).length > 0',
      ],
      ['a bucket listing ignores a revocation', '!(await getContext(req).accessChecks.recheck())', 'false'],
    ],
  ),
  ...createMutants(
    'src/api/v1/kms-routes.ts',
    ['test/integration/kms-routes.test.ts'],
    [
      ['a viewer may manage KMS keys', "requireRole('admin', deps)", "requireRole('viewer', deps)"],
      ['an operator may manage KMS keys', "requireRole('admin', deps)", "requireRole('operator', deps)"],
      ['anyone may list KMS keys', "'/v1/kms/keys', adminOnly,", "'/v1/kms/keys',"],
      ['anyone may create a KMS key', 'adminOnly, create', 'create'],
      ['anyone may rotate a KMS key', 'adminOnly, rotate', 'rotate'],
      ['anyone may disable a KMS key', 'adminOnly, disable', 'disable'],
      ['anyone may enable a KMS key', 'adminOnly, enable', 'enable'],
    ],
  ),
  ...createMutants(
    'src/api/v1/user-routes.ts',
    ['test/integration/permissions.test.ts'],
    [
      ['a viewer may manage users', "requireRole('admin', deps)", "requireRole('viewer', deps)"],
      ['an operator may manage users', "requireRole('admin', deps)", "requireRole('operator', deps)"],
      ['anyone may list users', "'/v1/users', adminOnly,", "'/v1/users',"],
      ['anyone may read a user', "get('/v1/users/:name', adminOnly,", "get('/v1/users/:name',"],
      ['anyone may change a user', "put('/v1/users/:name', adminOnly,", "put('/v1/users/:name',"],
      ['anyone may delete a user', 'adminOnly, deleteUser', 'deleteUser'],
      ['anyone may list access keys', "'/v1/keys', adminOnly,", "'/v1/keys',"],
      ['anyone may create an access key', "'/v1/users/:name/keys', adminOnly,", "'/v1/users/:name/keys',"],
      ['anyone may delete an access key', 'adminOnly, deleteKey', 'deleteKey'],
    ],
  ),
  ...createMutants(
    'src/model/buckets/buckets.ts',
    ['test/unit/model/buckets/bucket-settings-propagation.test.ts'],
    [
      [
        'a transfer does not wait for stale caches',
        'return this.updateOnAllNodes(target,',
        'return this.update(target,',
      ],
      ['the previous owner keeps its grants', '? { ...grant, grantee: { user: owner } }', '? grant'],
      ['a transfer moves the grants of other users', '&& grant.grantee.user === bucket.owner', ''],
    ],
  ),
];

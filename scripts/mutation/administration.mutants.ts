/** Mutants for the /v1 routes that manage buckets, users and KMS keys. */
import { createMutants, createPermissionMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/iam/access/decision.ts',
    ['test/integration/v1/v1-buckets.test.ts'],
    [['a bucket owner changes the quota', "'s3:PutBucketQuota',", '']],
  ),
  ...createMutants(
    'src/api/v1/bucket-handlers.ts',
    [
      'test/integration/v1/v1-buckets.test.ts',
      'test/integration/auth/permissions.test.ts',
      'test/integration/auth/revocation.slow.test.ts',
    ],
    [
      ['a bucket is transferred to a name instead of an ID', 'user.id ?? user.name', 'user.name'],
      [
        'a bucket is transferred to an unknown user',
        'await identities.readUser(body.user)',
        '(await identities.readUser(body.user)) ?? createAdminUser(body.user)',
      ],
      [
        'a quota is set on a re-created bucket',
        'update(bucket, () => ({ quota: { bytes, objects } }))',
        'update(bucket.name, () => ({ quota: { bytes, objects } }))',
      ],
      [
        'a quota is removed from a re-created bucket',
        'update(bucket, () => ({ quota: null }))',
        'update(bucket.name, () => ({ quota: null }))',
      ],
      ['a bucket listing ignores a revocation', '!(await context.accessChecks.recheck())', 'false'],
    ],
  ),
  ...createPermissionMutants('buckets', [
    ['a viewer may transfer a bucket', 'PutBucketOwner', 'viewer'],
    ['an operator may transfer a bucket', 'PutBucketOwner', 'operator'],
  ]),
  ...createMutants(
    'src/common/operations/buckets.ts',
    ['test/integration/v1/v1-buckets.test.ts', 'test/integration/auth/permissions.test.ts'],
    [
      ['reading a quota needs only list permission', "permission: 's3:GetBucketQuota'", "permission: 's3:ListBucket'"],
      [
        'setting a quota needs only the permission to read it',
        "'s3:PutBucketQuota', credentials: AUTHENTICATED, body",
        "'s3:GetBucketQuota', credentials: AUTHENTICATED, body",
      ],
      [
        'removing a quota needs only the permission to read it',
        "'s3:PutBucketQuota', credentials: AUTHENTICATED, errors",
        "'s3:GetBucketQuota', credentials: AUTHENTICATED, errors",
      ],
    ],
  ),
  ...createPermissionMutants('configuration', [
    ['a viewer may manage KMS keys', 'CreateKmsKey', 'viewer'],
    ['an operator may manage KMS keys', 'CreateKmsKey', 'operator'],
    ['anyone may list KMS keys', 'ListKmsKeys', 'none'],
    ['anyone may create a KMS key', 'CreateKmsKey', 'none'],
    ['anyone may rotate a KMS key', 'RotateKmsKey', 'none'],
    ['anyone may disable a KMS key', 'DisableKmsKey', 'none'],
    ['anyone may enable a KMS key', 'EnableKmsKey', 'none'],
  ]),
  ...createPermissionMutants('identities', [
    ['a viewer may manage users', 'PutUser', 'viewer'],
    ['an operator may manage users', 'PutUser', 'operator'],
    ['anyone may list users', 'ListUsers', 'none'],
    ['anyone may read a user', 'GetUser', 'none'],
    ['anyone may change a user', 'PutUser', 'none'],
    ['anyone may delete a user', 'DeleteUser', 'none'],
    ['anyone may list access keys', 'ListAccessKeys', 'none'],
    ['anyone may create an access key', 'CreateAccessKey', 'none'],
    ['anyone may delete an access key', 'DeleteAccessKey', 'none'],
  ]),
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

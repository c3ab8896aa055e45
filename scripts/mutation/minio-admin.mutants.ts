/** Mutants for MinIO's admin API and the import of its IAM export. */
import { createMutants, createPermissionMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/iam/access/minio/resources.ts',
    ['test/unit/iam/access/minio/translation.test.ts'],
    [['an exception for objects changes the bucket', ', ...add(stillDenied, resources.names)', '']],
  ),
  ...createMutants(
    'src/compat/minio/admin/admin-api.ts',
    ['test/unit/compat/minio/admin/admin-api.test.ts'],
    [
      ['the body need not match the signature', "hash('sha256', outcome.bytes, 'hex') !== sha256", 'false'],
      ['an unsigned body passes authorization', "|| payload?.kind !== 'hashed'", ''],
      ['access is not rechecked after decryption', '!(await context.accessChecks.recheck())', 'false'],
      ['calls take no request slot', 'ticket.admit();', ''],
    ],
  ),
  ...createMutants(
    'src/compat/minio/admin/body-cipher.ts',
    ['test/unit/compat/minio/admin/admin-api.test.ts'],
    [['keys are derived concurrently', 'new FairSemaphore(deps.clock, 1)', 'new FairSemaphore(deps.clock, 99)']],
  ),
  ...createMutants(
    'src/compat/minio/admin/user-calls.ts',
    ['test/unit/compat/minio/admin/admin-api.test.ts'],
    [
      ["a user takes over another user's key", '(key !== null && key.user !== name)', 'false'],
      ['administrators can lock themselves out', 'name === caller.name', 'false'],
    ],
  ),
  ...createMutants(
    'src/compat/minio/admin/service-account-calls.ts',
    ['test/unit/compat/minio/admin/admin-api.test.ts'],
    [
      ['a service account loses its inline policy', '...translateInlinePolicy(policy, null),', ''],
      ['an edit removes the inline policy', '(fields.newPolicy,', '(fields.newPolicy ?? null,'],
      ['any key is a service account', 'key === null || !isServiceAccount(key)', 'key === null'],
    ],
  ),
  ...createMutants(
    'src/compat/minio/admin/admin-call.ts',
    ['test/integration/auth/access-matrix.test.ts'],
    [
      ['any user may call the admin API', "permission: 'admin'", "permission: 'none'"],
      ['temporary credentials may call the admin API', "['access-key']", "['access-key', 'temporary']"],
    ],
  ),
  ...createPermissionMutants('identities', [['an operator may import users', 'ImportIam', 'operator']]),
  ...createMutants(
    'src/migration/iam/iam-import.ts',
    ['test/unit/migration/iam/iam-import.slow.test.ts'],
    [
      ['a dry run imports', 'if (!this.#options.dryRun) await result.create?.();', 'await result.create?.();'],
      ["an OpenID token escapes a skipped policy's Deny", 'needsPlaceholder = hasDeny', 'needsPlaceholder = false'],
      ["an import replaces an administrator's policy", 'isPlaceholderPolicy(existing) && ', ''],
      [
        "a built-in policy replaces another's placeholder",
        ' && existing.replacesBuiltIn === identity.replacesBuiltIn',
        '',
      ],
      ["a user escapes a policy's Deny", 'policies.isDenyLost || groups.isDenyLost', 'groups.isDenyLost'],
      ["a user escapes a group's Deny", 'policies.isDenyLost || groups.isDenyLost', 'policies.isDenyLost'],
      [
        'a member of a disabled group is enabled',
        "!isEnabled || memberships.some(([, { status }]) => status !== 'enabled')",
        '!isEnabled',
      ],
      ['a group is imported without its Deny', 'if (isDenyLost) return', 'if (false) return'],
      [
        'a different policy of the same name is attached',
        'canonicalizePolicy(existing.document) === canonicalizePolicy(stored.document)',
        'true',
      ],
      ['a user with other permissions gets the key', '!isDeepStrictEqual(fields, imported)', 'false'],
      ['a user with other keys gets the key', 'keys.items.length > 0', 'false'],
      ['a deleted key is imported again', '(await identities.isKeyRevoked(id))', 'false'],
      ['an unknown parent is the root user', 'name === this.#options.sourceRootUser ||', 'true ||'],
      ['a missing inline policy is no limit', "&& claims?.['sa-policy'] !== 'embedded-policy'", ''],
      ['a redefined built-in policy is ignored', 'matchesBuiltIn(original, builtIn.document)', 'true'],
    ],
  ),
  ...createMutants(
    'src/iam/access/minio/translation.ts',
    ['test/unit/iam/access/minio/translation.test.ts'],
    [
      ['an unsupported Deny is dropped', 'lostDeny !== null || ', ''],
      ['an imported bucket policy applies to users', '[...it.tests, IS_ANONYMOUS]', 'it.tests'],
      [
        "a running server widens a bucket policy's Allow",
        'isBucketPolicy || translated === null',
        'translated === null',
      ],
    ],
  ),
  ...createMutants(
    'src/iam/access/minio/evaluation.ts',
    ['test/unit/compat/minio/admin/policy-meaning.test.ts'],
    [
      ['an Allow of objects changes the bucket', 'IMPLIED_ACTIONS.has(request.action)', 'true'],
      ['a listing through BUCKET/* escapes its Deny', '(isDeny || isMinio === true)', 'isMinio === true'],
    ],
  ),
  ...createMutants(
    'src/iam/access/decision.ts',
    ['test/unit/compat/minio/admin/policy-meaning.test.ts'],
    [
      ["a policy with AWS's semantics gains MinIO's", 'policy.filter(({ isMinio }) => isMinio)', 'policy'],
      [
        'an implied action escapes its own Deny',
        "result === 'none' ? evaluateAsMinio(minioAllows",
        "result !== 'allow' ? evaluateAsMinio(minioAllows",
      ],
      ['an implied action escapes the Deny of the action that implies it', "standIn.kind !== 'granted'", 'false'],
    ],
  ),
  ...createMutants(
    'src/api/s3/acl-document.ts',
    ['test/unit/compat/minio/admin/policy-meaning.test.ts'],
    [['an ignored ACL is stored', 'publicAccessBlock?.ignorePublicAcls === true', 'false']],
  ),
  ...createMutants(
    'src/iam/access/minio/stored-policy.ts',
    ['test/unit/compat/minio/admin/admin-api.test.ts'],
    [['a replaced policy reads back as its predecessor', 'written.digest ===', 'written.digest !==']],
  ),
  ...createMutants(
    'src/migration/iam/iam-export.ts',
    ['test/unit/migration/iam/iam-import.slow.test.ts'],
    [
      ['decompression is unbounded', 'totalBytes > MAX_UNZIPPED_BYTES', 'false'],
      ['checksums are ignored', 'crc32(data) !== entry.crc32', 'false'],
    ],
  ),
  ...createMutants(
    'src/compat/minio/admin/user-calls.ts',
    ['test/unit/compat/minio/admin/admin-api.test.ts'],
    [["a new user claims root's stand-in", 'name === ROOT_STAND_IN ||', '']],
  ),
  ...createMutants(
    'src/compat/minio/admin/service-account-calls.ts',
    ['test/unit/compat/minio/admin/admin-api.test.ts'],
    [
      [
        'a user named like the root key gets root accounts',
        "name !== '' && (await identities.readUser(name)) !== null",
        'false',
      ],
    ],
  ),
  ...createMutants(
    'src/migration/iam/iam-import.ts',
    ['test/unit/migration/iam/iam-import.slow.test.ts'],
    [['an IAM import revives a deleted group', 'await groups.isRevoked(name)', 'false']],
  ),
];

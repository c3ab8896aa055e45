/** Mutants for Object Lock. Each entry is [injected bug, original code, replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const LOCK_TESTS = ['test/unit/model/records/object-lock.test.ts'];
const PROTECTION_TESTS = ['test/unit/model/transaction/version-protection.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/model/records/object-version.ts', LOCK_TESTS, [
    ['a legal hold does not prevent deletion', "if (legalHold === 'ON') return true;", ''],
    ['a bypass overrides a legal hold', "if (legalHold === 'ON')", "if (legalHold === 'ON' && !bypassesGovernance)"],
    ['retention ends early', 'retention.untilMs > nowMs', 'retention.untilMs > nowMs + 1'],
    ['a bypass overrides COMPLIANCE', "bypassesGovernance && retention.mode === 'GOVERNANCE'", 'bypassesGovernance'],
    ['GOVERNANCE needs no bypass', 'bypassesGovernance && retention.mode', 'retention.mode'],
  ]),
  ...createMutants('src/model/transaction/plans.ts', LOCK_TESTS, [
    ['Years count as days', 'rule.count * YEAR_DAYS', 'rule.count'],
    ['the default retention is not applied', 'getDefaultRetention(bucket, nowMs) : null', 'null : null'],
    ['the default retention replaces an explicit one', 'draft.protection.retention ?? (imported', '(imported'],
  ]),
  ...createMutants('src/model/transaction/plans.ts', PROTECTION_TESTS, [
    ['a locked version is destroyed', "bypass !== 'all' && isLocked", 'false && isLocked'],
    ['an implicit overwrite bypasses GOVERNANCE', "victim, refs, 'none')", "victim, refs, 'governance')"],
    ['an unversioned delete bypasses GOVERNANCE', "null, guard, 'none')", "null, guard, 'governance')"],
    [
      'an unversioned write ignores the null version',
      'isNull ? yield* findVersion(head, NULL_VERSION_ID) : null',
      'null',
    ],
    [
      'a null version replaces a version with an ID',
      'isNull ? yield* findVersion(head, NULL_VERSION_ID) : null',
      'isNull ? current : null',
    ],
    ['enabled versioning destroys the null version', 'const victim = isNull ?', 'const victim = true ?'],
  ]),
  ...createMutants(
    'src/api/s3/operations/delete-object.ts',
    ['test/integration/s3/s3-object-lock.test.ts'],
    [
      [
        'DeleteObject always bypasses GOVERNANCE',
        '...options, bypassesGovernance',
        '...options, bypassesGovernance: true',
      ],
      ['DeleteObject bypasses without the permission', 'if (bypassesGovernance)', 'if (false)'],
      [
        'DeleteObject reports a locked version as deleted',
        'PreconditionFailedError)) throw error;',
        'PreconditionFailedError)) return { versionId, isMarker: false };',
      ],
    ],
  ),
  ...createMutants(
    'src/api/s3/operations/object-retention.ts',
    ['test/integration/s3/s3-object-lock.test.ts'],
    [
      ['retention can be shortened', '>= existing.untilMs', '>= 0'],
      ['COMPLIANCE can become GOVERNANCE', 'retention.mode === existing?.mode', 'existing !== null'],
      ['an active retention counts as expired', 'isRetentionActive(existing, readWriteTime(clusterTime))', 'false'],
      ['a bypass changes COMPLIANCE', "bypassesGovernance && existing.mode === 'GOVERNANCE'", 'bypassesGovernance'],
      ['GOVERNANCE changes without a bypass', 'bypassesGovernance && existing.mode', 'existing.mode'],
      ['PutObjectRetention bypasses without the permission', 'if (bypassesGovernance)', 'if (false)'],
    ],
  ),
  ...createMutants(
    'src/api/s3/operations/object-legal-hold.ts',
    ['test/integration/s3/s3-object-lock.test.ts'],
    [['PutObjectLegalHold stores nothing', '{ legalHold: status }', '{}']],
  ),
  ...createMutants(
    'src/api/s3/object-version.ts',
    ['test/integration/s3/s3-object-lock.test.ts'],
    [
      ['a bucket without Object Lock accepts locks', 'if (objectLock === null)', 'if (false)'],
      [
        'a lock is set on the current version instead',
        'objects.updateProtection(authz, versionId,',
        'objects.updateProtection(authz, null,',
      ],
    ],
  ),
  ...createMutants(
    'src/api/s3/object-headers.ts',
    ['test/integration/s3/s3-object-lock.test.ts'],
    [
      ['PutObject drops the lock headers', '...lock', 'retention: null, legalHold: null'],
      ['a bucket without Object Lock accepts lock headers', 'bucket.objectLock === null', 'false'],
    ],
  ),
  ...createMutants(
    'src/api/s3/operations/bucket-versioning.ts',
    ['test/integration/s3/s3-object-lock.test.ts'],
    [['versioning can be suspended under Object Lock', "objectLock !== null && status === 'Suspended'", 'false']],
  ),
  ...createMutants(
    'src/api/s3/operations/object-lock-configuration.ts',
    ['test/integration/s3/s3-object-lock.test.ts'],
    [['Object Lock is enabled without versioning', "versioning !== 'enabled'", 'false']],
  ),
  ...createMutants(
    'src/api/s3/operations/create-bucket.ts',
    ['test/integration/s3/s3-object-lock.test.ts'],
    [['CreateBucket enables Object Lock without versioning', "versioning: 'enabled',", '']],
  ),
  ...createMutants(
    'src/api/s3/operations/copy-object.ts',
    ['test/integration/s3/s3-object-lock.test.ts'],
    [
      [
        'a copy inherits the lock',
        'protection, encryption,',
        'protection: source.object.version.protection, encryption,',
      ],
      ['a copy inherits the storage class', "['storage-class',", '['],
    ],
  ),
];

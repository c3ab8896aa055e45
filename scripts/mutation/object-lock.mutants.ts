/**
 * Mutants for Object Lock and for the checks that prevent versions from being overwritten. Each entry is [injected bug,
 * original code, replacement]. `ending` is the stored name of the attribute that flags a version as being deleted.
 */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/model/objects/object-lock.ts',
    ['test/unit/model/objects/object-lock.test.ts'],
    [
      ['a legal hold does not prevent deletion', 'if (hasLegalHold(record)) return true;', ''],
      ['a bypass overrides a legal hold', 'if (hasLegalHold(record))', 'if (hasLegalHold(record) && !isBypassed)'],
      ['retention ends early', 'retention.untilMs > nowMs', 'retention.untilMs > nowMs + 1'],
      ['a bypass overrides COMPLIANCE', "isBypassed && retention.mode === 'GOVERNANCE'", 'isBypassed'],
      ['GOVERNANCE needs no bypass', 'isBypassed && retention.mode', 'retention.mode'],
      ['Years count as days', 'rule.count * YEAR_DAYS', 'rule.count'],
    ],
  ),
  ...createMutants(
    'src/model/objects/objects.ts',
    ['test/unit/model/objects/version-protection.test.ts', 'test/unit/model/objects/races.test.ts'],
    [
      ['DeleteObjectVersion ignores locks', '!(await mayDelete(record, isCurrent))', 'false'],
      ['DeleteObjectVersion ignores its condition', '!isConditionMet(condition, record)', 'false'],
      [
        'DeleteObjectVersion deletes a second null version',
        'getVersionHlc(found.record) !== getVersionHlc(flagged)',
        'false',
      ],
      ['the current version is not flagged before its deletion', 'isVersioned && !isDeleting(record)', 'false'],
      [
        'the noncurrent copy of a version is deleted although the version is not flagged for deletion',
        'if (isDeleting(current)) await this.#tombstoneNoncurrent',
        'await this.#tombstoneNoncurrent',
      ],
      [
        'a noncurrent version is deleted unconditionally',
        'name: noncurrentName, condition: unchanged',
        "name: noncurrentName, condition: { kind: 'none' }",
      ],
      [
        'the current version is replaced unconditionally',
        "{ kind: 'version', versions: [current.version] }",
        "{ kind: 'none' }",
      ],
      [
        'a version that became current is deleted as noncurrent',
        'getVersionHlc(current.record) === getVersionHlc(noncurrent)',
        'false',
      ],
      [
        'a version that is being deleted can be locked',
        'current !== null && (await this.#finishPendingDelete(authz, current.record))',
        'false',
      ],
      [
        'a version that is being deleted can become noncurrent',
        'existing !== null && (await this.#finishPendingDelete(authz, existing.record))',
        'false',
      ],
      [
        'a lock is set on a stale noncurrent copy',
        'name !== authz.name && !(await this.#confirmNoncurrent(authz, record))',
        'false',
      ],
      [
        'a stale noncurrent copy replaces a locked one',
        'condition: ifNoncurrentIsStale(record)',
        "condition: { kind: 'none' }",
      ],
      ['a deletion flag inherited from another version is honored', "&& getAttribute(record, 'modified') !== null", ''],
      ['a metadata update activates an inherited deletion flag', ", ending: isDeleting(record) ? 'yes' : null", ''],
      [
        'an unversioned write destroys a locked null version',
        '!isNull(record) || this.#isLocked(record)',
        '!isNull(record)',
      ],
      [
        'an unversioned write destroys a version with an ID',
        '!isNull(record) || this.#isLocked(record)',
        'this.#isLocked(record)',
      ],
      [
        'an implicit overwrite bypasses GOVERNANCE',
        'this.#deps.clock.wallNow(), false)',
        'this.#deps.clock.wallNow(), true)',
      ],
      [
        'a version of a versioned bucket loses its ID',
        "if (bucket !== null && bucket.versioning !== 'off') return VERSIONING_CHANGED;",
        '',
      ],
      ['a locked version in an unversioned bucket loses its ID', 'if (this.#isLocked(version)) return LOCKED;', ''],
      ['an unknown outcome is reported as not applied', "if (kind !== 'precondition-failed') return null;", ''],
      ['a slow upload ignores that versioning was enabled meanwhile', '? null : VERSIONING_CHANGED', '? null : null'],
      ['a slow upload ignores that the bucket was created meanwhile', '? null : BUCKET_CREATED', '? null : null'],
      [
        'a slow upload ignores an unavailable bucket',
        'this.#recheckBucket(authz, request).catch(unavailable)',
        'this.#recheckBucket(authz, request).catch(() => null)',
      ],
      ['suspended versioning destroys a locked current version', '&& this.#isLocked(existing.record)', '&& false'],
      [
        'suspended versioning destroys a current version with an ID',
        'isEnabled || getVersionId(existing.record) !== NULL_VERSION',
        'isEnabled',
      ],
      [
        'enabled versioning destroys the null version',
        'isEnabled || getVersionId(existing.record)',
        'getVersionId(existing.record)',
      ],
      ['a null version replaces a locked noncurrent one', '&& !this.#isLocked(record);', ';'],
      ['a null version replaces a newer one', '&& getVersionHlc(record) < clock', ''],
      [
        'a null version replaces versions with an ID',
        'isNull(record) && getVersionHlc(record)',
        'getVersionHlc(record)',
      ],
      [
        'a noncurrent null version is deleted unconditionally',
        'name: noncurrent.name, condition: unchanged',
        "name: noncurrent.name, condition: { kind: 'none' }",
      ],
      ['a versioned write is unconditional', 'isMet ? unchanged : NEVER', "isMet ? { kind: 'none' } : NEVER"],
      [
        'a failure to keep the previous version is ignored',
        'rules.savesNoncurrentVersionFirst) await this.#archiveVersion(authz, existing); const unchanged',
        'true) await this.#archiveVersion(authz, existing).catch(String); const unchanged',
      ],
      [
        'an unavailable version counts as missing',
        "if (outcome.kind === 'unavailable') throw new DhtError(outcome.code, outcome.detail);",
        '',
      ],
    ],
  ),
  ...createMutants(
    'src/model/objects/objects.ts',
    ['test/integration/s3-object-lock.test.ts'],
    [
      ['the default retention is not applied', 'skipsDefaultRetention ? {} :', 'true ? {} :'],
      ['the default retention is added to an explicit one', '|| getRetention(request) !== null', ''],
      ['delete markers get the default retention', 'isDeleteMarker(request) ||', ''],
    ],
  ),
  ...createMutants(
    'src/api/s3/operations/delete-object.ts',
    ['test/integration/s3-object-lock.test.ts'],
    [
      ['DeleteObject ignores locks', '!isLocked(record, now, bypassesGovernance)', 'true'],
      [
        'DeleteObject always bypasses GOVERNANCE',
        'isLocked(record, now, bypassesGovernance)',
        'isLocked(record, now, true)',
      ],
      ['DeleteObject bypasses without the permission', 'if (bypassesGovernance)', 'if (false)'],
      ['DeleteObject reports a locked version as deleted', "outcome.kind === 'locked'", 'false'],
    ],
  ),
  ...createMutants(
    'src/api/s3/operations/object-retention.ts',
    ['test/integration/s3-object-lock.test.ts'],
    [
      ['retention can be shortened', '>= existing.untilMs', '>= 0'],
      ['COMPLIANCE can become GOVERNANCE', 'mode === existing.mode &&', ''],
      ['an active retention counts as expired', 'existing.untilMs <= now', 'true'],
      ['a bypass changes COMPLIANCE', "bypassesGovernance && existing.mode === 'GOVERNANCE'", 'bypassesGovernance'],
      ['GOVERNANCE changes without a bypass', 'bypassesGovernance && existing.mode', 'existing.mode'],
      ['PutObjectRetention bypasses without the permission', 'if (bypassesGovernance)', 'if (false)'],
    ],
  ),
  ...createMutants(
    'src/api/s3/operations/object-legal-hold.ts',
    ['test/integration/s3-object-lock.test.ts'],
    [['PutObjectLegalHold stores nothing', "{ 'legal-hold': status }", '{}']],
  ),
  ...createMutants(
    'src/api/s3/object-version.ts',
    ['test/integration/s3-object-lock.test.ts'],
    [
      ['a bucket without Object Lock accepts locks', 'if (objectLock === null)', 'if (false)'],
      [
        'a lock is set on the current version instead',
        'objects.updateAttributes(authz, versionId,',
        'objects.updateAttributes(authz, null,',
      ],
    ],
  ),
  ...createMutants(
    'src/api/s3/object-headers.ts',
    ['test/integration/s3-object-lock.test.ts'],
    [
      ['PutObject drops the lock headers', '...parseLockHeaders(request, bucket),', ''],
      ['a bucket without Object Lock accepts lock headers', 'bucket.objectLock === null', 'false'],
    ],
  ),
  ...createMutants(
    'src/api/s3/operations/bucket-versioning.ts',
    ['test/integration/s3-object-lock.test.ts'],
    [['versioning can be suspended under Object Lock', "objectLock !== null && status === 'Suspended'", 'false']],
  ),
  ...createMutants(
    'src/api/s3/operations/object-lock-configuration.ts',
    ['test/integration/s3-object-lock.test.ts'],
    [['Object Lock is enabled without versioning', "versioning !== 'enabled'", 'false']],
  ),
  ...createMutants(
    'src/api/s3/operations/create-bucket.ts',
    ['test/integration/s3-object-lock.test.ts'],
    [['CreateBucket enables Object Lock without versioning', "versioning: 'enabled',", '']],
  ),
  ...createMutants(
    'src/api/s3/operations/copy-object.ts',
    ['test/integration/s3-object-lock.test.ts'],
    [
      ['a copy inherits the deletion flag', "'cache-control',", "'cache-control', 'ending',"],
      ['a copy inherits every attribute', '...getUserMetadata(record),', '...record.meta,'],
    ],
  ),
];

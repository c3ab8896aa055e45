/**
 * Mutants of the S3 lifecycle rules and the job that applies them. Each entry is [description of the bug, original
 * code, replacement]. A version's "successor" is the next newer version of the same key.
 */
import { createMutants, type Mutant } from './mutant.ts';

const BATCH_TESTS = ['test/unit/model/jobs/expiry-batches.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/model/buckets/lifecycle-rules.ts',
    ['test/unit/model/buckets/lifecycle-rules.test.ts'],
    [
      ['a disabled rule applies', 'rule.isEnabled &&', ''],
      ['the prefix is ignored', 'key.startsWith(rule.prefix) &&', ''],
      ['the lower size bound is inclusive', 'size > rule.sizeAbove', 'size >= rule.sizeAbove'],
      ['the upper size bound is inclusive', 'size < rule.sizeBelow', 'size <= rule.sizeBelow'],
      [
        'a filter with several tags matches if only one tag does',
        'rule.tags.every(',
        'rule.tags.length === 0 || rule.tags.some(',
      ],
      ['tag values are ignored', '&& tag[1] === value', ''],
      ['tag keys are ignored', 'tag[0] === name &&', ''],
      ['expiry is rounded down to midnight', 'Math.ceil(due / DAY_MS)', 'Math.floor(due / DAY_MS)'],
      [
        'Expiration ignores the filter',
        "'markers' in expiration || !matchesRule(rule, object)",
        "'markers' in expiration",
      ],
    ],
  ),
  ...createMutants(
    'src/model/buckets/lifecycle-rules.ts',
    ['test/unit/model/jobs/lifecycle.test.ts'],
    [
      ['Expiration ignores Days', 'addLifecycleDays(object.modifiedMs, expiration.days, dayMs)', '0'],
      ['Expiration ignores Date', '? expiration.atMs :', '? 0 :'],
      ['an object without a rule expires', 'object, dayMs)?.atMs ?? Infinity', 'object, dayMs)?.atMs ?? 0'],
      ['an upload without a rule is aborted', 'time.dayMs)?.atMs ?? Infinity', 'time.dayMs)?.atMs ?? 0'],
      ['ExpiredObjectDeleteMarker deletes objects', 'isDeleteMarker && rules.some', 'rules.some'],
      [
        'ExpiredObjectDeleteMarker ignores the filter',
        'in rule.expiration && matchesRule(rule, object)',
        'in rule.expiration',
      ],
      ['a count-only rule keeps no version', 'true) return noncurrent.kept', 'true) return 0'],
      [
        'NoncurrentVersionExpiration ignores the filter',
        '|| !matchesRule(rule, object)) return Infinity',
        ') return Infinity',
      ],
      [
        "NoncurrentDays counts from the version's creation",
        'addLifecycleDays(noncurrentSinceMs,',
        'addLifecycleDays(object.modifiedMs,',
      ],
      ['NewerNoncurrentVersions is ignored', '? noncurrent.kept :', '? 0 :'],
      ['a rule without AbortIncompleteMultipartUpload aborts uploads', 'abortUploadsDays === null ||', ''],
      ['a rule with a tag filter aborts uploads', 'tags.length > 0 ||', ''],
      ['a rule with a lower size bound aborts uploads', '|| sizeAbove !== null', ''],
      ['a rule with an upper size bound aborts uploads', '|| sizeBelow !== null', ''],
      ['a disabled rule aborts uploads', 'return isEnabled &&', 'return'],
      ['an abort ignores the prefix', '&& key.startsWith(prefix)', ''],
      ['an abort ignores DaysAfterInitiation', 'addLifecycleDays(initiatedMs, abortUploadsDays, dayMs)', 'initiatedMs'],
    ],
  ),
  ...createMutants(
    'src/model/buckets/bucket-codec.ts',
    ['test/unit/model/buckets/bucket-codec.test.ts'],
    [
      ['a stored NoncurrentDays of 0 deletes versions', 'noncurrent.days < 1', 'false'],
      ['a rule without days applies although it is not count-only', 'noncurrent.isCountOnly === true &&', ''],
      ['a count-only rule without a count deletes all versions', '&& noncurrent.kept > 0', ''],
      ['a stored DaysAfterInitiation of 0 aborts uploads', 'abortUploadsDays < 1', 'false'],
    ],
  ),
  ...createMutants(
    'src/model/jobs/lifecycle.ts',
    ['test/unit/model/jobs/lifecycle.test.ts'],
    [
      ['a newer null version is deleted', 'version?.seq !== candidate.version.seq', 'version === null'],
      ['the rules are rechecked from the cache', 'buckets.findLatest(planned.name)', 'buckets.find(planned.name)'],
      [
        'rules that cannot be read are assumed to be unchanged',
        'buckets.findLatest(planned.name)',
        'buckets.findLatest(planned.name).catch(() => planned)',
      ],
      ['an in-round expiry uses cached rules', 'buckets.findLatest(cached.name)', 'buckets.find(cached.name)'],
      ['an in-round expiry applies earlier rules to later tags', 'context.head.revision === revision', 'true'],
      ['an in-round expiry ignores new settings', '|| !canExpireInRound(latest, candidate)', ''],
      ['an in-round expiry ignores a recovery', '&& !replication &&', '&&'],
      ['an in-round expiry ignores a hold', "&& replicationHold !== 'held'", ''],
      ['an object expires under a stale versioning state', '|| bucket.versioning !== planned.versioning', ''],
      [
        'an object expires although its rule was removed or no longer matches',
        '&& isCurrentVersionDue(bucket.lifecycle, object, isMarker, this.getTime())',
        '',
      ],
      ['a noncurrent delete marker counts as expired', 'version === head.current &&', ''],
      [
        'a delete marker that hides a version is removed',
        '(isMarker && (yield* hasOtherVersion([version, ...expired])))',
        'false',
      ],
      [
        'a version expires although its successor was deleted',
        'yield* findBySeq(head, candidate.successor)',
        '(yield* findBySeq(head, candidate.successor)) ?? versions[0] ?? null',
      ],
      ['a removed rule deletes noncurrent versions', 'return required === 0;', 'return true;'],
      [
        'newer versions are not recounted',
        'if (required === 0 || required === Infinity) return required === 0;',
        'return required !== Infinity;',
      ],
      ['a version counts as newer than itself', 'row.name >= end', 'row.name > end'],
      ['the current version counts as a newer noncurrent one', 'isInclusive: false', 'isInclusive: true'],
      ['Object Lock is bypassed', "version.id, guard, 'none')", "version.id, guard, 'all')"],
      ['governance mode is bypassed', "version.id, guard, 'none')", "version.id, guard, 'governance')"],
      [
        'the successor is always the current version',
        'this.#successor = version; this.#newerNoncurrent++;',
        'this.#newerNoncurrent++;',
      ],
      ['a removed rule aborts uploads', '|| !this.isUploadDue(bucket.lifecycle, upload)', ''],
      [
        'the rules for uploads are rechecked from the cache',
        'buckets.findLatest(upload.bucket)',
        'buckets.find(upload.bucket)',
      ],
    ],
  ),
  ...createMutants('src/model/jobs/lifecycle.ts', BATCH_TESTS, [
    ['a batch is not rechecked', 'yield* this.#requireDue(name, batch, versions, context);', ''],
    ['the marker of a batch is not rechecked', 'if (current !== undefined)', 'else if (current !== undefined)'],
    ['a batch overlooks a version between its own', 'prev === expected', 'expected !== undefined'],
    ['a batch overlooks a version below its own', 'prev === expected) continue', 'prev === expected) break'],
    ['one due version makes a whole batch due', 'Math.max(...versions.map(', 'Math.min(...versions.map('],
    ['a batch has one event for all versions', 'if (needsEventPerVersion(context.bucket, name))', 'if (false)'],
  ]),
  ...createMutants('src/model/transaction/plans.ts', BATCH_TESTS, [
    [
      'a batch bypasses Object Lock',
      "destroy(context, version, refs, 'none')",
      "destroy(context, version, refs, 'all')",
    ],
  ]),
];

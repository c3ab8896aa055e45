/**
 * Mutants of the S3 lifecycle rules and their worker. Each entry is [description of the bug, original code,
 * replacement]. A version's "successor" is the next newer version of the same key.
 */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/model/objects/lifecycle-rules.ts',
    ['test/unit/model/objects/lifecycle-rules.test.ts'],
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
    'src/model/objects/lifecycle-rules.ts',
    ['test/unit/model/objects/lifecycle-worker.test.ts'],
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
      ['a stored NoncurrentDays of 0 deletes versions', 'noncurrent.days < 1 ||', ''],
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
      [
        'a rule without AbortIncompleteMultipartUpload aborts uploads',
        'abortUploadsDays === null || abortUploadsDays < 1',
        'abortUploadsDays === 0',
      ],
      ['a stored DaysAfterInitiation of 0 aborts uploads', '|| abortUploadsDays < 1', ''],
      ['a rule with a tag filter aborts uploads', 'tags.length > 0 ||', ''],
      ['a rule with a lower size bound aborts uploads', '|| sizeAbove !== null', ''],
      ['a rule with an upper size bound aborts uploads', '|| sizeBelow !== null', ''],
      ['a disabled rule aborts uploads', 'return isEnabled &&', 'return'],
      ['an abort ignores the prefix', '&& key.startsWith(prefix)', ''],
      ['an abort ignores DaysAfterInitiation', 'addLifecycleDays(begunMs, abortUploadsDays, dayMs)', 'begunMs'],
    ],
  ),
  ...createMutants(
    'src/model/objects/lifecycle-worker.ts',
    ['test/unit/model/objects/lifecycle-worker.test.ts'],
    [
      [
        'an object expires although it was overwritten or untagged after the listing',
        "{ kind: 'version', versions: [record.version] }",
        "{ kind: 'none' }",
      ],
      ['a removed rule expires objects', 'if (!isDue(await this.#currentRules(bucket))) return false;', ''],
      ['a removed rule removes delete markers', 'isCurrent && isDue(await this.#currentRules(bucket))', 'isCurrent'],
      [
        'a removed rule deletes noncurrent versions',
        'required(await this.#currentRules(bucket), record)',
        'required(bucket.lifecycle, record)',
      ],
      [
        'a removed rule aborts uploads',
        'isUploadDue(await this.#currentRules(bucket),',
        'isUploadDue(bucket.lifecycle,',
      ],
      ['the rules are rechecked from the cache', 'buckets.findUncached(name)', 'buckets.find(name)'],
      [
        'rules that cannot be read are assumed to be unchanged',
        'buckets.findUncached(name)',
        'buckets.findUncached(name).catch(() => arguments[0])',
      ],
      [
        'the rules of a deleted bucket stay in effect',
        'bucket.lifecycle : []',
        'bucket.lifecycle : arguments[0].lifecycle',
      ],
      ['a delete marker that hides a version is removed', 'getVersionHlc(other) < getVersionHlc(record);', 'false;'],
      ['a noncurrent delete marker counts as expired', 'isCurrent && isDue(', 'isDue('],
      ['a newer null version is deleted', 'getVersionHlc(record) === getVersionHlc(listed.record) &&', ''],
      ['a current version is deleted as noncurrent', 'isCurrent || isLocked(', 'isLocked('],
      ['a locked version is deleted', '|| isLocked(record, this.#time().nowMs, false)', ''],
      ['governance mode is bypassed', 'this.#time().nowMs, false)', 'this.#time().nowMs, true)'],
      ['Object Lock is checked on the stale record from the listing', 'isLocked(record,', 'isLocked(version.record,'],
      [
        'tags are checked on the stale record from the listing',
        'this.#currentRules(bucket), record)',
        'this.#currentRules(bucket), version.record)',
      ],
      [
        'a version expires although its successor was deleted',
        'found === null || getVersionHlc(found)',
        'found !== null && getVersionHlc(found)',
      ],
      [
        'a version expires although its successor, a null version, was replaced',
        '|| getVersionHlc(found) !== getVersionHlc(successor.record)',
        '',
      ],
      ['the successor is always the current version', 'successor = version;', 'successor ??= version;'],
      ['the successor may belong to another key', 'successor?.key !== version.key || version.isLatest', 'false'],
      ['a key that is listed twice reuses the successor from the first listing', ' || version.isLatest', ''],
      ['newer versions are not recounted', 'return ids.size >= count;', 'return true;'],
      ['the current version counts as a newer noncurrent one', '&& getVersionHlc(other) < getVersionHlc(current)', ''],
      ['a version counts as newer than itself', 'getVersionHlc(other) > getVersionHlc(record) &&', ''],
      ['one failure aborts the whole scan', 'scan.failed++;', 'throw error;'],
    ],
  ),
];

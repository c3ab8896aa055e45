/**
 * One mutant for each safety rule of the object model, and for each race that an earlier release had. The S3 simulation
 * must kill those of TESTS, which proves that it can detect such bugs.
 * Each entry is [injected bug, original code, replacement].
 */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/simulation/must-fail/s3-rules.test.ts'];
/** For races that few seeds reach. */
const RACE_TESTS = ['test/unit/model/transaction/races.test.ts'];
const QUOTA_TESTS = ['test/unit/model/buckets/quotas.test.ts'];
const BODY_IN_ROW_TESTS = ['test/unit/model/transaction/body-in-row.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/model/transaction/transaction.ts', TESTS, [
    ['a commit does not compare the head', 'mayPropose && isUnchanged(getLiveRecord(state), snapshot)', 'mayPropose'],
    [
      'a writer does not apply pending changes first',
      'const deferred = await this.#key.applyPending(snapshot);',
      'const deferred: PendingChange[] = [];',
    ],
    [
      'the current version is not archived before the commit',
      'const outcome = await this.#update(body, swap, { after, hasPriority, planned: change }).finally(() => after);',
      'mayPropose = true; const outcome = await this.#update(body, swap);',
    ],
    ['a commit follows a failed archive', 'let mayPropose = archive === undefined;', 'let mayPropose = true;'],
    ['a null version is archived without being marked', 'change.archives && !head.isArchivable', 'false'],
    ['a full outbox is not spilled', 'found !== null && isOutboxFull(head)', 'false'],
    [
      'an archive is undone after an unknown outcome',
      "if (outcome.kind === 'written' || outcome.kind === 'kept') return outcome;",
      `if (outcome.kind === 'written' || outcome.kind === 'kept') return outcome;
      const last = this.#proposals.at(-1)?.change;
      if (last?.archives) await this.#key.updateRow(toVersionRow(last.current.prev), () => ({ kind: 'delete' }));`,
    ],
    ['a writer ignores newer settings in the head', '&& stamp.generation <= bucket.generation', ''],
    ['a write does not confirm its bucket', 'if (commit !== null) await this.#confirmBucket(commit);', ''],
    ['a re-created bucket inherits versions', "if (state === 'deleted') return 'purge';", "return 'proceed';"],
    ['a retry does not confirm its bucket', 'change === null || change.current.kind', 'change?.current.kind'],
    ['a rejected retry does not look for its earlier attempt', 'if (this.#request.identity?.opId ||', 'if (false ||'],
    ['a rejected write keeps its staged body', 'body !== null && !this.#mayUseBody', 'false'],
  ]),
  ...createMutants('src/model/transaction/transaction.ts', RACE_TESTS, [
    ['a retry finds its attempt in a deleted bucket', 'bucket.id + opId', 'opId'],
    ['rows are read while the key has no head', 'found === null && needsReads(this.#plan(head))', 'false'],
    [
      'a result that changes nothing is not revalidated',
      'if (!(await this.#key.isHeadUnchanged(snapshot))) return CONFLICT;',
      '',
    ],
  ]),
  ...createMutants('src/model/transaction/key-registers.ts', RACE_TESTS, [
    ['a tombstone can be older than its stamp', '{ above: headVersion,', '{'],
  ]),
  ...createMutants('src/model/transaction/key-registers.ts', TESTS, [
    [
      'a paused writer applies an outdated change to a row',
      'if (record !== null && getStamp(record) >= stamp) return KEEP;',
      '',
    ],
    ['a paused writer archives an outdated version', '|| (record !== null && getStamp(record) >= stamp)', ''],
    ['a missing row gets no tombstone', 'isFenced ? KEEP : DELETE', 'record === null ? KEEP : DELETE'],
    ['an archive ignores a newer tombstone', 'record === null && toSeq(deletedAt) >= stamp', 'false'],
    [
      'an archive ignores a purged tombstone',
      'state.record?.version ?? state.watermark',
      'state.record?.version ?? { epoch: 0, hlc: 0 }',
    ],
  ]),
  ...createMutants('src/model/transaction/next-head.ts', TESTS, [
    [
      'a commit with row changes has no event',
      '=== 0 || source === null',
      '=== 0 || source === null || change.pending.length > 0',
    ],
  ]),
  ...createMutants('src/model/transaction/plans.ts', TESTS, [
    [
      'a copy does not reference its upload',
      'this.#adjust(uploadId, manifestId, 1)',
      'this.#adjust(uploadId, manifestId, 0)',
    ],
    [
      'a repeated abort discards a completed upload',
      'Plan<Change> { yield* requireOpenUpload(uploadId);',
      'Plan<Change> {',
    ],
    ['an aborted upload is completed', 'yield* requireOpenUpload(uploadId); this.#completions', 'this.#completions'],
    ['a self-copy restores a replaced body', 'found.seq === source.version.seq &&', ''],
    [
      'a copy revives a source that was deleted meanwhile',
      'if (!isSame) throw',
      'if (found === null) return source.version; if (!isSame) throw',
    ],
    [
      'an overwrite destroys a locked version',
      "yield* destroy(context, victim, refs, 'none')",
      "yield* destroy(context, victim, refs, 'all')",
    ],
  ]),
  // The transaction reloads changed settings too, so only the quota shows the difference.
  ...createMutants('src/model/objects/objects.ts', QUOTA_TESTS, [
    [
      'a slow upload uses the settings from before its body',
      'this.#run(authz, currentBucket, {',
      'this.#run(authz, bucket, {',
    ],
  ]),
  ...createMutants('src/model/objects/objects.ts', TESTS, [
    [
      'a copy inherits the protection of its source',
      'const put = { ...request,',
      'const put = { ...request, protection: source.version.protection,',
    ],
  ]),
  ...createMutants('src/model/objects/object-reader.ts', RACE_TESTS, [
    [
      'a read ignores pending changes',
      'overlayPending(head, row, decodeVersionRow(register.record).version)',
      'decodeVersionRow(register.record).version',
    ],
    ['a read does not revalidate a miss', 'if (!(await key.isHeadUnchanged(snapshot))) continue;', ''],
    ['a read returns the object of a deleted bucket', 'isInBucket(head, bucketId)', 'true'],
  ]),
  ...createMutants('src/model/objects/noncurrent-versions.ts', TESTS, [
    ['a listing ignores pending changes', 'overlayPending(head, toVersionRow(stored.seq), stored)', 'stored'],
    ['a listing includes rows at or above the head', 'head.current?.prev ?? null', "'f'.repeat(22)"],
  ]),
  ...createMutants('src/model/uploads/upload-collector.ts', TESTS, [
    ['the parts of an open upload are collected', "if (row?.state === 'open') return true;", ''],
    ['a part that arrives late is kept', '!(await this.#isInUse(rows, ref.table, rowName))', 'false'],
  ]),
  ...createMutants('src/model/uploads/uploads.ts', TESTS, [
    [
      'an abort bypasses the head',
      'await transactions.run({ name: upload.name, bucket, *plan() {',
      `await new UploadRegisters(this.#deps.registers, upload).updateRow(({ state }) => {
        return state === 'open' ? { state: 'garbage' } : null;
      });
      void ({ *plan() {`,
    ],
  ]),
  ...createMutants('src/model/jobs/lifecycle.ts', TESTS, [
    [
      'lifecycle does not recheck its rule',
      'this.#requireDue(name, [candidate], [requireNominated(candidate, found)], context);',
      '(function* () {})();',
    ],
  ]),
  ...createMutants('src/model/jobs/outbox.ts', TESTS, [
    ['a job trims events that it did not deliver', 'seqs.has(event.seq) &&', ''],
    ['a job clears the flag of a later commit', '&& head.dirty[subscription] === delivered.dirty[subscription]', ''],
    ['a job does not confirm the bucket', 'await buckets.confirmExists({ name, id })', 'true'],
  ]),
  ...createMutants('src/model/buckets/buckets.ts', TESTS, [
    [
      'DeleteBucket discards undelivered events',
      'events.some(({ bucketId }) => bucketId === id) || (bucket.id === id && !isBuiltIn(bucket) && isDirty)',
      'false',
    ],
    [
      'a change of versioning does not wait for stale caches',
      'await this.update(target, change); await this.#waitForAllNodes(getTargetName(target));',
      'await this.update(target, change);',
    ],
  ]),
  ...createMutants('src/model/transaction/key-registers.ts', BODY_IN_ROW_TESTS, [
    [
      'a body moves to its row although the head has changed',
      'isUnchanged(getLiveRecord(state), snapshot) ? moved : KEEP',
      'moved',
    ],
    [
      'a body moves to its row without an archive',
      '(await this.archiveCurrent(snapshot, head.current, found)) !== null',
      'false',
    ],
  ]),
];

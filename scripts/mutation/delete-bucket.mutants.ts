/**
 * Injected bugs in DeleteBucket and in requests that race with it, each as [description, original code, replacement].
 *
 * DeleteBucket marks the bucket "closing", lists it to check that it is empty, and then deletes it. A concurrent write
 * cancels the deletion by reopening the bucket.
 */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/model/buckets/delete-bucket.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/model/records/scan.ts', TESTS, [
    ['an empty page ends the listing', 'while (cursor !== null)', 'while (false)'],
    [
      'a failed page counts as empty',
      'throw new DhtError(page.code, page.detail);',
      "return { kind: 'page', objects: [], commonPrefixes: [], cursor: null };",
    ],
  ]),
  ...createMutants('src/model/buckets/buckets.ts', TESTS, [
    ['the emptiness check ignores delete markers', 'includesHidden: true', 'includesHidden: false'],
    ['the emptiness check ignores adopted objects', 'isInBucket(head, id)', 'bucket.id === id'],
    ['a bucket that is not empty is deleted', 'if (await this.#hasVersions(name, id))', 'if (false)'],
    ['a non-empty bucket is not reopened', 'await this.#reopen(name); throw error;', 'throw error;'],
    ['a bucket reopened before the listing is deleted', "bucket.state !== 'closing'", 'false'],
    [
      'a bucket reopened after the listing is deleted',
      "{ kind: 'version', versions: [closing.version] }",
      "{ kind: 'none' }",
    ],
    ['a write does not cancel a stalled deletion', '? await this.#reopen(name) :', "? { ...record, state: 'open' } :"],
    [
      'a write to a deleted bucket is acknowledged',
      "record?.state === 'open' ? record.id",
      'record !== null ? record.id',
    ],
    [
      'an update applies to a re-created bucket',
      "bucket === null || (typeof target !== 'string' && bucket.id !== target.id)",
      'bucket === null',
    ],
    [
      'a name is reused while the old bucket is cached',
      'clock.wallNow() - previous.deletedMs < RECENT_DELETION_MS',
      'false',
    ],
    ['CreateBucket replaces a concurrently created bucket', "{ kind: 'absent' }", "{ kind: 'none' }"],
    [
      'CreateBucket replaces a concurrently re-created bucket',
      "{ kind: 'version', versions: [deleted.version] }",
      "{ kind: 'none' }",
    ],
    ['an unknown bucket ID counts as deleted', '|| id < record.firstId', ''],
  ]),
  ...createMutants('src/model/transaction/guards.ts', TESTS, [
    ['an authorization applies to a re-created bucket', 'bucket.id !== (bucketId ?? bucket.id)', 'false'],
  ]),
  ...createMutants('src/model/transaction/transaction.ts', TESTS, [
    ['a write does not recheck that its bucket exists', 'if (commit !== null) await this.#confirmBucket(commit);', ''],
    ['a paused write commits to a re-created bucket', 'bucket?.id !== this.#bucket.id', 'false'],
    ['the versions of a deleted bucket are inherited', "return 'purge';", "return 'proceed';"],
  ]),
  ...createMutants('src/model/objects/object-reader.ts', TESTS, [
    ['the objects of another bucket are readable', 'if (!isInBucket(head, bucketId))', 'if (false)'],
  ]),
  ...createMutants(
    'src/api/s3/operations/delete-bucket.ts',
    ['test/integration/s3/s3-object-lock.test.ts'],
    [['DeleteBucket applies to a re-created bucket', 'buckets.delete(bucket)', 'buckets.delete(bucket.name)']],
  ),
  ...createMutants(
    'src/api/s3/bucket-configuration.ts',
    ['test/integration/s3/s3-object-lock.test.ts'],
    [
      [
        'settings apply to a re-created bucket',
        'buckets.update(bucket, change); request.respond(status);',
        'buckets.update(bucket.name, change); request.respond(status);',
      ],
      [
        'versioning applies to a re-created bucket',
        'buckets.updateOnAllNodes(bucket,',
        'buckets.updateOnAllNodes(bucket.name,',
      ],
    ],
  ),
  ...createMutants(
    'src/model/buckets/buckets.ts',
    ['test/unit/model/jobs/outbox.test.ts'],
    [
      [
        'events in a head do not block DeleteBucket',
        'events.some(({ bucketId }) => bucketId === id) || (bucket',
        '(bucket',
      ],
      ['a latest-state flag does not block DeleteBucket', '&& isDirty', '&& false'],
      [
        'event segments do not block DeleteBucket',
        'decodeRow<EventSegment>(record).events.some(({ bucketId }) => bucketId === id)',
        'false',
      ],
    ],
  ),
  ...createMutants(
    'src/model/buckets/buckets.ts',
    ['test/unit/model/transaction/purge.test.ts'],
    [
      [
        'the ID of a later bucket counts as deleted',
        "|| id > record.id) return 'unknown'; if (id < record.id",
        ") return 'unknown'; if (id !== record.id",
      ],
    ],
  ),
  ...createMutants(
    'src/model/transaction/transaction.ts',
    ['test/unit/model/transaction/purge.test.ts', 'test/unit/model/buckets/delete-bucket.test.ts'],
    [
      [
        'a purge needs no evidence that the bucket was deleted',
        "bucket.id)) !== 'deleted') return;",
        "bucket.id)) === 'live') return;",
      ],
      [
        'a purge destroys the objects of a live bucket',
        "bucket.id)) !== 'deleted') return;",
        "bucket.id)) === 'unknown') return;",
      ],
      ['a purge overwrites a concurrent write', 'if (!isUnchanged(getLiveRecord(state), snapshot)) return KEEP;', ''],
      [
        'a write purges the objects of an unknown bucket',
        "if (state === 'deleted') return 'purge';",
        "return 'purge';",
      ],
    ],
  ),
];

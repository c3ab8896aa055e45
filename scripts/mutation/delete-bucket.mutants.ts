/**
 * Injected bugs in DeleteBucket and in requests that race with it, each as [description, original code, replacement].
 *
 * DeleteBucket marks the bucket "closing", lists it to check that it is empty, and then deletes it. A concurrent write
 * cancels the deletion by reopening the bucket.
 */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/model/objects/find-first.ts',
    ['test/unit/model/objects/delete-bucket.test.ts'],
    [
      ['an empty page ends the listing', 'while (cursor !== null)', 'while (false)'],
      ['a failed page counts as empty', 'throw new DhtError(page.code, page.detail);', 'return null;'],
    ],
  ),
  ...createMutants(
    'src/model/objects/buckets.ts',
    ['test/unit/model/objects/delete-bucket.test.ts', 'test/unit/model/objects/races.test.ts'],
    [
      ['the emptiness check ignores current objects', '[`${name}/`,', '['],
      ['the emptiness check ignores noncurrent versions', ', `${VERSION_PREFIX}${name}/`]', ']'],
      ['a bucket that is not empty is deleted', 'if (!(await this.#isEmpty(name)))', 'if (false)'],
      ['a non-empty bucket is not reopened', 'await this.#reopen(name); throw error;', 'throw error;'],
      ['a bucket reopened before the listing is deleted', "parseBucket(closing).state !== 'closing'", 'false'],
      [
        'a bucket reopened after the listing is deleted',
        "{ kind: 'version', versions: [closing.version] }",
        "{ kind: 'none' }",
      ],
      ['a write to a closing bucket is acknowledged', "parseBucket(document).state === 'open'", 'true'],
      [
        'a write to a deleted bucket is acknowledged',
        'if (document === null) return false;',
        'if (document === null) return true;',
      ],
      ['a write does not cancel a stalled deletion', 'return await this.#reopen(name);', 'return true;'],
      ['a write is acknowledged although reopening failed', 'return reopened !== null;', 'return true;'],
      ['an update applies to a re-created bucket', 'document.createdMs !== target.createdMs', 'false'],
      [
        'a name is reused while the old bucket is cached',
        'await this.#waitForCacheExpiry(); return await documents.write(',
        'return await documents.write(',
      ],
      ['CreateBucket replaces a concurrently created bucket', "{ kind: 'absent' }", "{ kind: 'none' }"],
    ],
  ),
  ...createMutants(
    'src/model/objects/objects.ts',
    ['test/unit/model/objects/delete-bucket.test.ts'],
    [
      ['an authorization applies to a re-created bucket', 'bucketCreatedMs === bucket.createdMs', 'true'],
      ['a version of another bucket is deleted', "if (bucket === 'gone') throw toDhtError(NO_BUCKET);", ''],
      ['a version of another bucket is updated', "(await this.#findBucket(authz)) === 'gone'", 'false'],
      ['a write does not recheck that its bucket exists', '!(await buckets.confirmExists(bucket.name))', 'false'],
      ['a rollback deletes another object', "{ kind: 'version', versions: [version] }", "{ kind: 'none' }"],
      ['a rollback deletes another null version', 'getVersionHlc(record) === version.hlc', 'true'],
    ],
  ),
  ...createMutants(
    'src/api/s3/operations/delete-bucket.ts',
    ['test/integration/s3-object-lock.test.ts'],
    [['DeleteBucket applies to a re-created bucket', 'buckets.delete(bucket)', 'buckets.delete(bucket.name)']],
  ),
  ...createMutants(
    'src/api/s3/bucket-configuration.ts',
    ['test/integration/s3-object-lock.test.ts'],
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
];

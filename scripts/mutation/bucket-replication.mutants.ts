/** Mutants for the checks that keep bucket replication from deleting, overwriting or exposing data. */
import { createMutants, createPermissionMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/integration/services/bucket-replication.slow.test.ts'];
const DIRECTORY = 'src/services/bucket-replication';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(`${DIRECTORY}/replicator.ts`, TESTS, [
    ['deletes are always replicated', 'replicatesDeletes && (await', '(await'],
    ['a foreign object is deleted', '|| !isOwnCopy(copy, bucket)', ''],
    ['a backfill replaces newer writes', 'if (isBackfill &&', 'if (false &&'],
    ['a promoted version is a backfill', 'getBallotWallMs(ballot) < configuredMs', 'true'],
    ['a late import is no backfill', '|| toSeq(ballot) === version.seq', ''],
    ['a seed is not adopted', 'if (getImportOrigin(version) === null) return false;', ''],
    ['a backfill revives a deleted key', 'return deletion.deletedMs >= version.modifiedMs;', 'return false;'],
    ['a discard rolls the copy back', 'if (isRollback &&', 'if (false &&'],
    ['an ambiguous key is deleted', 'isAmbiguousKey(key) ? null :', ''],
    ['the copy of a lost object is deleted', 'if (this.#isAhead(copy, bucket, revision))', 'if (false)'],
    ['the copy of a lost write is overwritten', 'copy !== null && this.#isAhead(copy, bucket, revision)', 'false'],
  ]),
  ...createMutants(`${DIRECTORY}/transfer.ts`, TESTS, [
    ['encryption is not probed', 'if (SSE_HEADER in headers) await this.#probeEncryption(transfer);', ''],
    ['a plaintext copy is kept', "await client.deleteObject(key, response.get('x-amz-version-id'));", ''],
    ['a plaintext version is only hidden', "key, response.get('x-amz-version-id')", 'key'],
    [
      'plaintext parts are completed',
      'if (!this.#confirmEncryption(transfer, response)) throw createEncryptionError(); return',
      'return',
    ],
    ['a superseded upload is completed', 'checkWanted(transfer).then(', 'Promise.resolve().then('],
  ]),
  ...createMutants('src/model/objects/object-reader.ts', TESTS, [
    ['a discard deletes the copy', '&& !head.isAfterDiscard', ''],
  ]),
  ...createMutants(`${DIRECTORY}/object-copy.ts`, TESTS, [
    ['a client replaces the report of gaps', 'if (isReservedKey(key))', 'if (false)'],
  ]),
  ...createMutants(`${DIRECTORY}/gap-report.ts`, TESTS, [
    ['a report with gaps is deleted', 'if (gaps.count > 0)', 'if (false)'],
  ]),
  ...createMutants(`${DIRECTORY}/resync.ts`, TESTS, [
    ['a new resync record is deleted', 'ageMs > ORPHAN_AGE_MS', 'true'],
    ['a clean verification keeps the gap of a backfill', ' || stored.last === undefined', ''],
    ['a rejected report counts as published', 'if (rejection !== null)', 'if (false)'],
  ]),
  ...createMutants(
    `${DIRECTORY}/lease.ts`,
    ['test/unit/services/bucket-replication/lease.test.ts'],
    [
      ["another node's lease is released", 'held?.renewedMs === this.#renewedMs', 'held !== null'],
      ['a held lease is taken', '!isFree ||', ''],
    ],
  ),
  ...createMutants(`${DIRECTORY}/bucket-replication.ts`, TESTS, [
    ['a held bucket writes a report to the backup', '&& !this.#deps.store.buckets.isReplicationHeld(next)', ''],
    ['a cycle is accepted', '.at(-1) === name', '.at(-1) === null'],
    ['a bucket is its own destination', 'destination.bucket === name &&', 'false &&'],
  ]),
  ...createMutants(`${DIRECTORY}/targets.ts`, TESTS, [
    ['a target is replaced without a request', "mayReplace ? 'any' : 'create'", "'any'"],
  ]),
  ...createMutants('src/documents/collections.ts', TESTS, [
    ['a target in use is removed', '[replication.destination.target]', '[]'],
  ]),
  ...createPermissionMutants('configuration', [
    ['any user manages targets', 'PutReplicationTarget', 'none'],
    ['an operator manages targets', 'PutReplicationTarget', 'operator'],
  ]),
  ...createMutants('src/iam/access/decision.ts', TESTS, [
    ['a bucket owner configures replication', "'s3:PutReplicationConfiguration',", ''],
  ]),
];

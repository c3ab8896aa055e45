/** Mutants of the inventory of body files (R17) and of the removal of their directories. */
import { createMutants, type Mutant } from './mutant.ts';

const STORE = ['test/unit/storage/bodies/body-inventory.test.ts'];
const REFERENCES = ['test/unit/storage/bodies/body-references.test.ts'];
const HANDLERS = ['test/unit/kv/bodies/unconfirmed-bodies.test.ts'];
const CATCH_UP = ['test/unit/kv/repair/shard-catch-up.test.ts'];
const CLUSTER = ['test/simulation/must-fail/inventory-rules.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/storage/bodies/body-inventory.ts', STORE, [
    ['a repaired file is reported as missing', 'if (!this.isUnconfirmed(key, bodyId)) return;', ''],
    ['an inaccessible file counts as seen', 'if (failure !== null) throw failure.error;', ''],
    ['the inventory ends despite a gap', 'await this.#rejectIfRowsSkipped();', ''],
    ['the files of lost rows become orphans', 'if (!this.#hasSkippedRows) await', 'await'],
    ['a stored body becomes an orphan', 'if (this.#hasFile(key, bodyId)) this.#deps', 'if (false) this.#deps'],
    ['references behind the walk are missed', 'if (!this.#isRunning) return;', 'return;'],
    ['the files of a torn write are swept', 'if (this.#options.hasTornWrite)', 'if (false)'],
    ['a drive counts before its sample', '!this.#isSampled || ', ''],
    ['a drive counts despite missing files', ' || this.#hasFoundDamage', ''],
    ['the sample has only the first keys', 'random.intBelow(count)', 'count'],
  ]),
  ...createMutants('src/storage/bodies/body-references.ts', REFERENCES, [
    ['a search misses a version that moves', 'this.#searches.add(search);', ''],
    ['a search reuses an outdated pass', 'if (location !== undefined)', 'if (false)'],
    ['a failed pass finds nothing', 'throw error;', ''],
  ]),
  ...createMutants(
    'src/migration/minio-files.ts',
    ['test/unit/migration/conversion/deletion/reclaim.test.ts'],
    [["MinIO's files are deleted during the inventory", 'drive.inventoryProgress !== undefined', 'false']],
  ),
  ...createMutants('src/storage/bodies/body-files.ts', STORE, [
    ['an unsynced orphan is linked', 'if (mayBeOrphan) await', 'if (false) await'],
    ['a stop syncs every directory', 'this.#unsyncedDirectories.size > MAX_UNSYNCED_DIRECTORIES', 'false'],
    ['the directory of a writer is removed', 'bodyId.startsWith(prefix)', 'false'],
  ]),
  ...createMutants('src/storage/bodies/body-directories.ts', STORE, [
    ['a recreated directory counts as durable', 'this.#durable.delete(directory);', ''],
    ['a writer overtakes a removal', 'directory.startsWith(removed)', 'false'],
  ]),
  ...createMutants('src/storage/store/unreferenced-bodies.ts', STORE, [
    ['a claim omits a missing link', ' || this.#deps.bodyStore.isTakingInventory', ''],
  ]),
  ...createMutants('src/storage/store/local-body-store.ts', STORE, [
    ['a missing link counts as stored', 'this.confirmBody(key, newBodyId)', 'null'],
  ]),
  ...createMutants('src/kv/repair/sync-source.ts', CLUSTER, [
    ['a missing file is acknowledged', 'await confirmAcceptedBodies(store, request.entries);', ''],
  ]),
  ...createMutants('src/kv/replication/replica.ts', CLUSTER, [
    ['ACCEPT trusts the log', 'store.bodies.confirmBody(held.key, body.bodyId)', 'null'],
  ]),
  ...createMutants('src/kv/replication/replica.ts', HANDLERS, [
    ['PREPARE trusts the log', 'store.bodies.confirmBody(held.key, codedBodyId)', 'null'],
  ]),
  ...createMutants('src/kv/bodies/write/upload-sessions.ts', HANDLERS, [
    ['a small shard trusts the log', 'await store.bodies.confirmBody(key, bodyId);', ''],
    ['an upload trusts the log', 'store.bodies.confirmBody(session.key, bodyId)', 'null'],
  ]),
  ...createMutants('src/kv/bodies/repair/body-handover.ts', HANDLERS, [
    ['a handover trusts the log', 'await store.bodies.confirmBody(key, bodyId);', ''],
  ]),
  ...createMutants('src/kv/bodies/repair/lost-bodies.ts', HANDLERS, [
    ['a body report trusts the log', 'await store.bodies.confirmBody(key, bodyId)', 'void [key, bodyId]'],
  ]),
  ...createMutants('src/kv/repair/snapshot-shards.ts', HANDLERS, [
    ['a snapshot source trusts the log', 'await store.bodies.confirmBody(key, bodyId);', ''],
  ]),
  ...createMutants('src/kv/repair/snapshot-merge.ts', HANDLERS, [
    ['a restore trusts the log for its own record', 'await store.bodies.confirmBody(key, summary.bodyId)', 'void key'],
    [
      'a restore trusts the log for a newer record',
      'await store.bodies.confirmBody(key, record.body.bodyId)',
      'void key',
    ],
  ]),
  ...createMutants('src/kv/repair/shard-catch-up.ts', CATCH_UP, [
    ['catch-up trusts the log', 'await confirmAcceptedBodies(this.#deps.store, entries);', ''],
    ['the pin of a write-back trusts the log', 'await store.bodies.confirmBody(key, body.bodyId);', ''],
  ]),
  ...createMutants('src/kv/repair/range-sync.ts', CLUSTER, [
    ['repair trusts the log', 'store.bodies.confirmBody(key, body.bodyId)', 'null'],
  ]),
  ...createMutants(
    'src/node/status/health/tolerance.ts',
    ['test/unit/node/status/health/health-verdict.test.ts'],
    [['unchecked files add tolerance', '!mayLackFiles(reports.get(nodeId))', 'true']],
  ),
];

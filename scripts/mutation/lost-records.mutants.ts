/** Checks that keep a corrupt or lost record from destroying or exposing other data. */
import { createMutants, type Mutant } from './mutant.ts';

const MODEL = ['test/unit/model/objects/lost-records.test.ts'];
const CLUSTER = ['test/simulation/cluster/damage/lost-records.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/kv/repair/corruption-repair.ts',
    ['test/unit/kv/repair/corruption-repair.test.ts'],
    [
      ['queue: a lost record takes a slot', 'options.pendingMax + MAX_LOST_ITEMS', 'options.pendingMax'],
      ['queue: a lost body keeps its slot', "deps.lostItems.get(key)?.part === 'body'", 'false'],
      [
        'queue: a report during a verification is dropped',
        'this.#queue.has(key) || this.pendingCount',
        'this.pendingCount',
      ],
    ],
  ),
  ...createMutants(
    'src/kv/repair/corruption-repair.ts',
    ['test/simulation/cluster/damage/lost-records.slow.test.ts'],
    [['the last intact record stays on a previous replica', '&& !(await restoreRecord(key))', '']],
  ),
  ...createMutants(
    'src/kv/replication/list-run.ts',
    ['test/simulation/swarm/damage.slow.test.ts'],
    [['a lost record stops a listing', 'this.#request.includesCorrupt === true', 'false']],
  ),
  ...createMutants(
    'src/kv/replication/list-run.ts',
    ['test/simulation/swarm/regression-cases.slow.test.ts'],
    [
      [
        'a listing trusts a tombstone that was never chosen',
        'batch.push(next);',
        "batch.push(next.entry?.recordKind === 'tombstone' ? { ...next, isResolved: true } : next);",
      ],
    ],
  ),
  ...createMutants('src/kv/register/corrupt-copies.ts', CLUSTER, [
    ['a corrupt majority is not repaired', 'equalBallots(other.record.version, record.version)', 'other === null'],
  ]),
  ...createMutants('src/kv/register/write-operation.ts', CLUSTER, [
    ['any update replaces a lost record', 'isLost && intent.replacesLost !== true', 'false'],
    ['a rebalance does not move a lost record', 'hasFoundLoss && !this.#replicaSets.isMoving', 'hasFoundLoss'],
  ]),
  ...createMutants('src/kv/repair/range-sync.ts', CLUSTER, [
    ['a corrupt copy is stored as a value', 'if (isCorruptCopy(record)) {', 'if (false) {'],
  ]),
  ...createMutants('src/kv/repair/replica-cleanup.ts', CLUSTER, [
    ['cleanup deletes a corrupt record', '!(await store.registers.setAsideIfCorrupt(key))', 'key === null'],
    ['cleanup deletes the last intact record', 'await this.#deps.offerLostRecords(range.new);', ''],
  ]),
  ...createMutants(
    'src/cluster/membership/driver/membership-driver.ts',
    ['test/unit/cluster/membership/driver/membership-driver.test.ts'],
    [['a rejoin discards the last intact record', 'await this.#deps.prepareJoin();', 'void 0;']],
  ),
  ...createMutants('src/model/transaction/transaction.ts', MODEL, [
    ['a commit drops the lock of a lost row', '[...kept, ...change.pending]', 'change.pending'],
    ['a row that has just returned is deleted despite its lock', '.length < deferred.length', '.length < 0'],
    [
      'a write replaces a lost head that may be locked',
      "if (this.#bucket.versioning !== 'off') return await this.#commitBehindLost(lost, onConflict);",
      '',
    ],
    [
      'cached settings decide whether a lost head may be replaced',
      "await this.#reloadBucket(); if (this.#bucket.versioning !== 'off')",
      "if (this.#bucket.versioning !== 'off')",
    ],
    ['any write replaces a lost head', 'if (this.#request.replacesLost !== true) throw error;', ''],
    ['a row is deleted although the lost head may have locked it', '(bucket.objectLock !== null ||', '('],
    ['lifecycle trusts tags that the lost head may have changed', '|| target.needsVerifiedRow === true', ''],
    [
      'a version that is promoted during its deletion stays',
      'return (await this.#retry(onConflict)) ?? commit;',
      'return commit;',
    ],
  ]),
  ...createMutants('src/model/transaction/lost-head.ts', MODEL, [
    ['the pending changes of a lost head are ignored', 'lost.hasWork !== true &&', ''],
    ['the row of a promoted version is trusted', 'newest === null || newest.seq <= version.seq', 'newest === null'],
    ['a row is deleted after a concurrent lock', '|| !equalBallots(record.version, register.record.version)', ''],
  ]),
  ...createMutants('src/model/transaction/plans.ts', MODEL, [
    ['a client deletes a version whose lock is lost', "bucket.objectLock !== null && bypass !== 'lost'", 'false'],
    ['a completed upload with a lost row is aborted', 'if (users > 0) throw createNoSuchUploadError();', ''],
  ]),
  ...createMutants('src/model/transaction/key-registers.ts', MODEL, [
    ['parts are collected that a lost version may use', 'if (isLostVersion(version)) return null;', ''],
  ]),
  ...createMutants('src/model/objects/object-reader.ts', MODEL, [
    ['a stale ACL applies behind a lost head', 'withProtection(version, { acl: null })', 'version'],
  ]),
  ...createMutants('src/model/objects/authorizer.ts', MODEL, [
    ['the keys of a lost bucket are listable', 'hidden.add(`${name}/`);', ''],
  ]),
  ...createMutants('src/model/buckets/buckets.ts', MODEL, [
    [
      'DeleteBucket ignores a lost head',
      'if (isLostRecord(record)) return true;',
      'if (isLostRecord(record)) continue;',
    ],
  ]),
  ...createMutants('src/model/uploads/upload-registers.ts', MODEL, [
    [
      'an earlier upload takes the place of a lost part',
      "{ prefix, from, limit }, 'include'",
      "{ prefix, from, limit }, 'skip'",
    ],
  ]),
];

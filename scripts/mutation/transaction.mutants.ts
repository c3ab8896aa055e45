/** Mutants for the rules in protocol#objects. Each entry is [injected bug, original code, replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['races', 'version-protection', 'costs', 'imports'].map(
  (name) => `test/unit/model/transaction/${name}.test.ts`,
);

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/model/transaction/transaction.ts', TESTS, [
    [
      'the commit is unconditional',
      'isUnchanged(getLiveRecord(state), snapshot) ? this.#propose',
      'true ? this.#propose',
    ],
    ['pending changes are dropped', 'await this.#key.applyPending(snapshot);', '[] as PendingChange[];'],
    [
      'the current version is not archived',
      'change.archives && head.current !== null',
      'false && head.current !== null',
    ],
    ['a null version is archived without being marked', 'change.archives && !head.isArchivable', 'false'],
    ['a failure to archive is ignored', 'let mayPropose = archive === undefined;', 'let mayPropose = true;'],
    [
      'a refused archive never raises the version of the head',
      'if (fence !== null) await this.#key.replaceHead',
      'if (false) await this.#key.replaceHead',
    ],
    [
      'a result without a change is not revalidated',
      'if (!(await this.#key.isHeadUnchanged(snapshot))) return CONFLICT;',
      '',
    ],
    ['stale settings are used', '&& stamp.generation <= bucket.generation', ''],
    ['an operation ID applies across buckets', 'bucket.id + opId', 'opId'],
    ['an unused link is kept', 'link !== null && !this.#mayUseBody', 'false'],
  ]),
  ...createMutants('src/model/transaction/key-registers.ts', TESTS, [
    [
      'an old pending change overwrites a newer one',
      'if (record !== null && getStamp(record) >= stamp) return KEEP;',
      '',
    ],
    ['an old archive overwrites a newer one', '|| (record !== null && getStamp(record) >= stamp)', ''],
    ['a missing row gets no tombstone', 'isFenced ? KEEP', 'record === null ? KEEP'],
    ['an archive ignores tombstones', 'toSeq(deletedAt) >= stamp', 'false'],
    ['an archive ignores the watermark', '?? state.watermark', '?? { ...state.watermark, epoch: 0 }'],
    [
      'an unavailable record counts as missing',
      "if (outcome.kind === 'unavailable') throw new DhtError(outcome.code, outcome.detail);",
      '',
    ],
  ]),
  ...createMutants('src/model/transaction/plans.ts', TESTS, [
    ['DeleteObjectVersion ignores its condition', 'yield* guard(victim, context);', ''],
    ['an imported delete marker deletes an unversioned object', 'if (imported !== null) throw', 'if (false) throw'],
    ['an imported ID can be used twice', '(yield* findVersion(head, versionId)) !== null', 'false'],
  ]),
  ...createMutants('src/model/objects/object-reader.ts', TESTS, [
    ['a read ignores pending changes', 'overlayPending(head, row,', 'overlayPending({ ...head, pending: [] }, row,'],
    ['a miss is not revalidated', 'if (!(await key.isHeadUnchanged(snapshot))) continue;', ''],
  ]),
  ...createMutants('src/model/objects/objects.ts', TESTS, [
    ['a self-copy frees quota', 'commit, keptBytes);', 'commit);'],
  ]),
  ...createMutants(
    'src/model/transaction/plans.ts',
    ['test/unit/model/transaction/guards.test.ts', 'test/unit/model/uploads/upload-collector.test.ts'],
    [
      [
        'a delete without a version ID destroys a version while versioning is suspended',
        "context.bucket.versioning !== 'off';",
        "context.bucket.versioning === 'enabled';",
      ],
      ['a row is taken for a version with another ID', 'version?.id === id ||', 'true ||'],
      [
        'a self-copy restores replaced tags or permissions',
        'JSON.stringify(found.protection) === JSON.stringify(source.version.protection)',
        'true',
      ],
      ['an upload with references becomes garbage', "refs > 0 ? 'attached'", "refs > 1 ? 'attached'"],
    ],
  ),
  ...createMutants(
    'src/model/transaction/transaction.ts',
    ['test/unit/model/transaction/guards.test.ts'],
    [['a body is discarded after an unknown outcome', "|| outcome.kind === 'unknown')", ')']],
  ),
  ...createMutants(
    'src/model/transaction/key-registers.ts',
    ['test/unit/model/transaction/guards.test.ts'],
    [
      ['a commit clears the pending changes of a later one', 'isSameVersion && remaining', 'remaining'],
      ['pending changes are cleared although they failed', 'let remaining = null as', 'let remaining = [] as'],
    ],
  ),
  ...createMutants(
    'src/kv/replication/register-writer.ts',
    ['test/unit/kv/replication/write-scheduler.test.ts'],
    [
      ['an update stops waiting for its earlier step', 'return state.isSettled ? request', 'return true ? request'],
      ['an update is dropped after a slow earlier step', '|| state.hasRunChange) return', '|| true) return'],
      [
        'a round waits for a step that needs the key',
        'largeBodies.sleeper.withTimeout(settled, options.callTimeoutMs)',
        'settled',
      ],
    ],
  ),
  ...createMutants(
    'src/model/transaction/key-registers.ts',
    ['test/unit/model/transaction/races.test.ts', 'test/unit/model/transaction/version-protection.test.ts'],
    [
      [
        'bookkeeping overwrites a concurrent commit',
        'isUnchanged(getLiveRecord(state), snapshot) ? replacement : KEEP',
        'replacement',
      ],
    ],
  ),
  ...createMutants(
    'src/model/objects/objects.ts',
    ['test/unit/model/transaction/guards.test.ts', 'test/unit/model/transaction/version-protection.test.ts'],
    [
      ['every version delete bypasses GOVERNANCE', 'request.bypassesGovernance ?', 'true ?'],
      ['a bypass overrides every lock', "? 'governance' : 'none'", "? 'all' : 'none'"],
    ],
  ),
];

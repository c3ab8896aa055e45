/** Mutants for the rule that an expiration waits for the object's off-site copy. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/integration/services/archive.slow.test.ts'];
const SIMULATION = ['test/simulation/swarm/archive.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/model/buckets/copy-state.ts', SIMULATION, [
    ['an object expires before its copy exists', "return state === 'copied' ? null : state;", 'return null;'],
    ['a copy at the previous endpoint counts', ', replication?.configuredMs]', ']'],
  ]),
  ...createMutants('src/model/buckets/copy-state.ts', TESTS, [
    ['a confirmation outlasts a recovery', '[id, seq, recoveryEpoch,', '[id, seq,'],
    [
      'a changed object that the rule left out has no status',
      'Object.hasOwn(dirty, REPLICATION_SUBSCRIPTION)',
      'false',
    ],
    ['an object that the rule leaves out expires', "?? 'excluded'", ''],
    ['a pause releases the waiting objects', 'isPaused && !keepsCopy', 'false'],
    ['an expiration deletes the copy of a paused archive', 'rule === null && copy', 'copy'],
    ['a paused archive counts any copy', '&& copy.id === computeCopyId(bucket, current)', ''],
  ]),
  ...createMutants('src/api/s3/operations/bucket-replication.ts', TESTS, [
    ['an edited rule leaves out what it covered', 'prefixesOverlap(rule.prefix, prefix)', 'rule.prefix === prefix'],
  ]),
  ...createMutants('src/model/jobs/lifecycle.ts', TESTS, [
    ['only the scan checks for the copy', 'findWaitCause(bucket, object.key, head) !== null', 'false'],
  ]),
  ...createMutants('src/model/transaction/next-head.ts', TESTS, [
    [
      'a confirmation outlasts a change of tags',
      '&& isDeepStrictEqual(before.protection.tags, after.protection.tags)',
      '',
    ],
  ]),
  ...createMutants('src/services/bucket-replication/copy-records.ts', TESTS, [
    ['a copy is confirmed for tags that it lacks', 'head?.revision !== revision ||', 'head === null ||'],
    ['a corrupt copy is confirmed again', "isCorrupt ? 'corrupt' : 'copied'", "'copied'"],
  ]),
  ...createMutants('src/services/bucket-replication/copy-records.ts', SIMULATION, [
    ['a missing copy stays confirmed', 'return hasCopy ? null : record;', 'return record;'],
  ]),
  ...createMutants('src/services/bucket-replication/replicator.ts', TESTS, [
    ['a late write leaves the replaced copy confirmed', 'if (newer !== null)', 'if (false)'],
  ]),
  ...createMutants('src/services/bucket-replication/shared-destinations.ts', TESTS, [
    ['a mirror shares a destination with an archive', 'a.replicatesDeletes && b', 'a.replicatesDeletes || b'],
    ['a second target name hides a shared destination', 'if (isSameEndpoint)', 'if (otherTarget === target)'],
  ]),
  ...createMutants('src/services/bucket-replication/bucket-replication.ts', TESTS, [
    ['concurrent configurations share a destination', 'if (error instanceof ModelError)', 'if (false)'],
    ['a new endpoint makes a destination shared', 'replication, connection.endpoint)', 'replication)'],
  ]),
  ...createMutants('src/services/bucket-replication/targets.ts', TESTS, [
    ['a cached endpoint confirms a copy', 'this.#reloaded.get(id) === undefined', 'false'],
  ]),
];

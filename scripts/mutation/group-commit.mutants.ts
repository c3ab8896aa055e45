/** Mutants for the shards that travel with PREPARE, and for the fsyncs that they share. */
import { createMutants, type Mutant } from './mutant.ts';

const SHARDS = ['test/simulation/cluster/erasure-coding/small-shards.slow.test.ts'];
const UPLOADS = ['test/unit/storage/bodies/body-uploads.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/storage/store/change-writer.ts', UPLOADS, [
    [
      'an accept does not wait for the commit that it joins',
      'return log.whenOpenBatchDurable();',
      'return Promise.resolve();',
    ],
    ['a late commit is never started', 'void log.commit().catch(() => null)', 'undefined'],
    ['only the first late commit is started', 'this.#delayedCommit = null;', ''],
  ]),
  ...createMutants('src/storage/bodies/body-writer.ts', UPLOADS, [
    ['a single chunk is not synced', 'this.#file.writeDurably(position, chunks)', 'this.#file.write(position, chunks)'],
    [
      'a single chunk has no durable entry',
      'syncEntry === null ? [] :',
      'syncEntry === null || this.#writesDurably ? [] :',
    ],
  ]),
  ...createMutants('src/storage/bodies/local-bodies.ts', UPLOADS, [
    ['the file of an accepted record is logged late', "isNew && (check === 'upload'", "(check === 'upload'"],
  ]),
  ...createMutants('src/kv/replication/replica.ts', SHARDS, [
    ['each accept has its own fsync', 'isCoded && uploadSessions.expectsCommit', 'false'],
    ['an inline write waits for files', 'isCoded && uploadSessions.expectsCommit', 'uploadSessions.expectsCommit'],
  ]),
  ...createMutants(
    'src/kv/bodies/inline-body.ts',
    ['test/unit/kv/bodies/inline-body.test.ts'],
    [['a body stays in the pool', ' && !isPooled(only)', '']],
  ),
  ...createMutants('src/kv/bodies/small-shards.ts', SHARDS, []),
  ...createMutants('src/kv/replication/body-stager.ts', SHARDS, [
    ['stripes in memory have no limit', 'isCandidate && hasRoom', 'isCandidate'],
    ['a stripe keeps its share', 'this.#stripeShardWrites -= shardCount;', ''],
    ['a slow stripe causes no pause', 'if (settled === null) this.#pauseStripes();', ''],
    ['the pause never grows', '2 * previousMs', 'previousMs'],
  ]),
  ...createMutants('src/kv/replication/quorum-write.ts', SHARDS, [
    ['a late stripe is never uploaded', "isLarge && outcome.kind === 'no-reply'", 'false'],
    ['a stripe gets no extra time', 'STRIPE_TIMEOUT_FACTOR = 2', 'STRIPE_TIMEOUT_FACTOR = 1'],
  ]),
];

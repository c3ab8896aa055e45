/** Mutants for the shards and copies that travel with PREPARE, and for the fsyncs that they share. */
import { createMutants, type Mutant } from './mutant.ts';

const SHARDS = ['test/simulation/cluster/erasure-coding/small-shards.slow.test.ts'];
const COPIES = 'test/simulation/cluster/logged-copies.slow.test.ts';
const PLAN = 'test/unit/kv/bodies/write/write-plan.test.ts';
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
    'src/kv/bodies/write/inline-body.ts',
    ['test/unit/kv/bodies/write/inline-body.test.ts'],
    [['a body stays in the pool', ' && !isPooled(only)', '']],
  ),
  ...createMutants(
    'src/kv/bodies/write/write-plan.ts',
    [PLAN, COPIES],
    [
      ['a large copy is sent to any member', 'getMinVersion(view.layout)', 'Infinity'],
      ['a busy key logs large bodies', ' || inputs.isKeyBusy', ''],
      ['a stalled replica gets large fragments', ' && !stalledReplicas.has(id)', ''],
    ],
  ),
  ...createMutants('src/kv/bodies/write/prepare-budget.ts', SHARDS, [
    ['stripes in memory have no limit', '!hasRoom || ', ''],
    ['a stripe keeps its share', 'this.#largeFragments -= fragments;', ''],
    ['a slow stripe causes no pause', 'if (settled === null) this.#startPause();', ''],
    ['the pause never grows', '2 * previousMs', 'previousMs'],
  ]),
  ...createMutants('src/kv/replication/quorum-write.ts', SHARDS, [
    ['a late stripe is never uploaded', "isLarge && outcome.kind === 'no-reply'", 'false'],
    ['a stripe gets no extra time', 'TIMEOUT_FACTOR = 2', 'TIMEOUT_FACTOR = 1'],
  ]),
];

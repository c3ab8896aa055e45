/** Mutants for the checks that keep data outside each host and zone (C1). */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/simulation/must-fail/domain-rules.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/bodies/body-sweeper.ts', TESTS, [
    ['a displaced shard is deleted although a host needs it', '!isNeeded(i)', 'true'],
  ]),
  ...createMutants('src/kv/register/write-operation.ts', TESTS, [
    ['a rejected ACCEPT counts as an unusable replica', 'rejected: this.#rejecters', 'rejected: []'],
  ]),
  ...createMutants(
    'src/kv/register/domain-wait.ts',
    ['test/unit/kv/register/domain-wait.test.ts'],
    [
      ['every write skips the other hosts', 'if (input.skipsDomains)', 'if (true)'],
      ['one stalled replica ends the wait', 'pending.some(', 'pending.length > 0 && pending.every('],
      ['a backlog ends the wait at once', '!hasWaitExpired &&', '!isBacklogged &&'],
    ],
  ),
  ...createMutants('src/kv/replication/quorum-write.ts', TESTS, [
    ['the status misses a write that one host could lose', 'this.#reportIfUnprotected(round)', 'void round'],
  ]),
  ...createMutants(
    'src/cluster/layout/next-layout.ts',
    ['test/unit/cluster/layout/domain-catch-up.test.ts'],
    [['a rebalance ends with its data on one host', '(sets) => awaitsDomain(layout, sets, input)', '() => false']],
  ),
];

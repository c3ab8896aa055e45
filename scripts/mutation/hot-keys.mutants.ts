/** Mutants for contended keys. Each entry is [the injected bug, the original code, its replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const CLUSTER_TESTS = ['test/simulation/cluster/replication/hot-key.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/replication/quorum-write.ts', CLUSTER_TESTS, [
    ['a preempted update only backs off', 'round.isPreempted && this.#task.onConflict !== null', 'false'],
    ["the owner's report of contention is ignored", '&& reply.isContended', '&& false'],
  ]),
  ...createMutants(
    'src/kv/register/write-operation.ts',
    ['test/unit/kv/replication/register-updates.test.ts'],
    [["a retry ignores the replicas' histories", 'return canFetchHistories ?', 'return false ?']],
  ),
];

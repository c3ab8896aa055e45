/** Mutants for the checks that keep data outside each host and zone (C1). */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/simulation/must-fail/domain-rules.slow.test.ts'];
const HOSTS = ['test/simulation/swarm/hosts.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/bodies/repair/body-sweeper.ts', TESTS, [
    ['a displaced shard is deleted although a host needs it', '!isNeeded(i)', 'true'],
  ]),
  ...createMutants('src/kv/register/write-operation.ts', TESTS, [
    ['a rejected ACCEPT counts as an unusable replica', 'rejected: this.#rejecters', 'rejected: []'],
    ['every write skips the other hosts', 'this.hasProposed ? this.#requiredDomains : []', '[]'],
    ['a backlog never ends the wait', 'this.#requiredDomains.flatMap(({ outside }) => outside)', '[]'],
  ]),
  ...createMutants(
    'src/kv/register/domain-wait.ts',
    ['test/unit/kv/register/domain-wait.test.ts'],
    [['one stalled replica ends the wait', '!stalled.includes(id)', 'stalled.length === 0']],
  ),
  ...createMutants('src/kv/replication/coordinator.ts', TESTS, [
    ['a replica stays stalled after an outage', 'stalledReplicas.delete(id)', 'void id'],
  ]),
  ...createMutants('src/kv/replication/quorum-write.ts', TESTS, [
    ['the status misses a write that one host could lose', 'this.#reportIfUnprotected(round)', 'void round'],
  ]),
  ...createMutants(
    'src/cluster/layout/next-layout.ts',
    ['test/unit/cluster/layout/domain-catch-up.test.ts'],
    [['a rebalance ends with its data on one host', '(sets) => awaitsDomain(layout, sets, input)', '() => false']],
  ),
  ...createMutants('src/cluster/layout/next-layout.ts', HOSTS, [
    ['a rebalance completes on the reports of a lost host', 'sets.new, () => true,', 'sets.new, (id) => live.has(id),'],
  ]),
];

/** Mutants of how a replica waits for index entries. */
import { createMutants, type Mutant } from './mutant.ts';

const LOADS = ['test/unit/kv/replication/index-loads.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/replication/replica.ts', LOADS, [
    ['the epoch is checked before the load', '!rules.fenceAfterLoad && ', ''],
  ]),
  ...createMutants('src/kv/replication/index-loads.ts', LOADS, [
    ['a failed load blocks its key', 'result.catch(finish);', ''],
  ]),
  ...createMutants(
    'src/kv/bodies/repair/body-sweeper.ts',
    ['test/unit/kv/bodies/repair/body-sweeper.test.ts'],
    [['claims outlive their layout', 'this.#requireSettledLayout(epoch); return', 'return']],
  ),
];

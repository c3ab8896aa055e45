import { createMutants, type Mutant } from './mutant.ts';

const COPY_TESTS = ['test/unit/kv/replication/large-get.test.ts'];
const STRIPE_TESTS = ['test/simulation/cluster/erasure-coding/small-coded-reads.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/bodies/read/read-plan.ts', COPY_TESTS, [
    ['a logged copy is only probed', "if (where === 'inline')", "if (where === 'inline' && isSmall)"],
  ]),
  ...createMutants('src/kv/bodies/read/body-lookup.ts', COPY_TESTS, [
    ['a fetched range is served from the wrong offset', 'offset - range.offset', '0'],
  ]),
  ...createMutants('src/kv/bodies/read/body-lookup.ts', STRIPE_TESTS, [
    ['an unopened stripe keeps its budget', 'if (offered !== null) release?.();', ''],
  ]),
  ...createMutants('src/kv/replication/quorum-read.ts', STRIPE_TESTS, [
    ['the shards of an outdated record are used', 'round.prefetch?.bodyId === body.bodyId', 'round.prefetch !== null'],
  ]),
];

import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/integration/s3/cors.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/api/s3/cors.ts', TESTS, [
    [
      'any origin may read a response',
      'matchesOrigin(candidate, origin) && candidate.methods.includes(requested)',
      'true',
    ],
  ]),
  ...createMutants('src/api/s3/cors-lookup.ts', TESTS, [
    ['rejected requests start any number of lookups', 'this.#pending.size < MAX_CONCURRENT_LOOKUPS', 'true'],
  ]),
];

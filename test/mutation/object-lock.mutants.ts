import type { Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  {
    name: 'a legal hold does not protect',
    file: 'src/s3/object-lock.ts',
    from: 'if (hasLegalHold(record)) return true;',
    to: '',
    tests: ['test/unit/s3/object-lock.test.ts'],
  },
];

/** Mutants of the refusal of a directory that release 0.6.0 has not converted. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/golden/converted-directory.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/storage/directory/identity-file.ts', TESTS, [
    ['an unconverted directory is opened', 'format < MIN_FORMAT_VERSION && !isUnused', 'false'],
    ['an identity that release 0.6.0 has renewed is refused', ' && !isUnused', ''],
  ]),
  ...createMutants('src/storage/directory/older-directory.ts', TESTS, [
    ['an unconverted directory without an identity is salvaged', '.some(isOlderCheckpoint)', '.some(() => false)'],
  ]),
];

/** Mutants of the conversion of a directory of release 0.5.0. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/storage/index-builder.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/storage/store-recovery.ts', TESTS, [
    ['the tables of an interrupted conversion are used', 'options.hasIndexTables ? await', 'true ? await'],
  ]),
  ...createMutants('src/storage/volume/store-directory.ts', TESTS, [
    [
      'the old checkpoints are deleted before the conversion is durable',
      'identity = { ...identity, hasIndexTables: true };',
      'for (const path of await listLegacyCheckpoints(disk, logDirectory)) await disk.remove(path);' +
        'identity = { ...identity, hasIndexTables: true };',
    ],
  ]),
];

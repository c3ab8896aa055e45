/** Mutants of the index tables. Each entry is [the bug, original code, replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const DAMAGE = ['test/unit/storage/tables/damage.test.ts'];
const DIRECTORIES = ['test/unit/storage/tables/twin-directories.test.ts'];
const FAULTS = ['test/unit/storage/tables/faults.test.ts'];
const MODEL = ['test/unit/storage/tables/model.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/storage/tables/catalog.ts', FAULTS, [
    [
      'a manifest refers to files whose names are not durable',
      'await directory.sync(); await directory.verifyOwnership();',
      'await directory.verifyOwnership();',
    ],
    [
      'a flush resolves before its manifests are durable',
      'await directory.replace(name); await directory.sync();',
      'await directory.replace(name);',
    ],
    ['the files of a half-committed flush are deleted', 'this.#areManifestsCurrent = false; for', 'for'],
    ['a stale manifest is kept after a restart', 'found?.areCopiesEqual ?? false', 'found !== null'],
  ]),
  ...createMutants('src/storage/tables/twin-directories.ts', DIRECTORIES, [
    ['twins: a file is removed before its copy is durable', 'others.length > 0 &&', 'false &&'],
    ['twins: stale copies win after a rollback', '[this.#homes.a, this.#homes.b,', '[this.#homes.b, this.#homes.a,'],
    ['twins: writing continues without any directory', 'found.length === 0 ||', ''],
    ['twins: a damaged directory stays in use', 'found.some(({ path }) => path === folder.path)', 'false'],
  ]),
  ...createMutants('src/storage/tables/manifest-reader.ts', DIRECTORIES, [
    ['twins: an unlisted index counts as missing', 'folders.scanErrors.length === 0', 'true'],
    ['twins: the wrong user loses the index', 'if (isDenied(error)) throw error;', ';'],
  ]),
  ...createMutants('src/storage/tables/lsm-table.ts', MODEL, [
    ['files are deleted while they are read', 'await Promise.allSettled(this.#readsInFlight);', ''],
  ]),
  ...createMutants('src/storage/tables/table-maintenance.ts', MODEL, [
    ['every merge drops removal markers', 'olderRuns === 0', 'true'],
  ]),
  ...createMutants('src/storage/tables/merged-cursor.ts', DAMAGE, [
    ['older rows show through a gap', 'gap.age < age', 'false'],
  ]),
  ...createMutants('src/storage/tables/run-writer.ts', DAMAGE, [
    ['a merge forgets a gap', 'this.#gaps.push(gap);', ''],
  ]),
  ...createMutants('src/storage/tables/twin-repair.ts', DAMAGE, [
    ['a repair discards a page that is unreadable for a moment', 'if (extent.mayRecover === true) return null;', ''],
  ]),
  ...createMutants(
    'src/storage/tables/twin-repair.ts',
    ['test/unit/storage/maintenance/checkpoint.slow.test.ts'],
    [['a repaired copy is not durable', 'await directory.sync();', '']],
  ),
];

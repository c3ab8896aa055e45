/** Repair must notice a layout change that happens while it reads the index. */
import { createMutants, type Mutant } from './mutant.ts';

const UNIT = ['index-scans', 'anti-entropy', 'replica-cleanup'].map((name) => `test/unit/kv/repair/${name}.test.ts`);

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/repair/sync-source.ts', UNIT, [
    ['a page outlives its epoch', 'if (staleAfterScan !== null) return staleAfterScan;', ''],
    ['an acknowledgment outlives its epoch', 'if (staleAfterVersions !== null) return staleAfterVersions;', ''],
  ]),
  ...createMutants('src/kv/repair/range-sync.ts', UNIT, [
    ['a copy outlives its epoch', "this.#isEpochCurrent() ? run() : 'superseded'", 'run()'],
  ]),
  ...createMutants('src/kv/repair/replica-cleanup.ts', UNIT, [
    ['a cleanup outlives its epoch', 'passId !== this.#passId || ', ''],
  ]),
];

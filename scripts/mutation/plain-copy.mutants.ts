/** Mutants for plain copies. Each entry is [the injected bug, the original code, its replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const STORE_TESTS = ['test/unit/storage/backup/copy-retention.test.ts'];
const CLUSTER_TESTS = ['test/unit/kv/offline/cluster-copy.test.ts'];
const START_TESTS = ['test/unit/node/lifecycle/startup/plain-copy-start.test.ts'];
const STARTUP_TESTS = ['test/unit/node/lifecycle/startup/corrupt-log-startup.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/storage/backup/copy-retention.ts', STORE_TESTS, [
    ['a compacted segment is summarized at once', '!this.#moves.has(number) && ', ''],
    ['a segment before the anchor is not kept', ' || this.#moves.has(segment)', ''],
    ['no summary is kept', 'segment >= oldest.segment || ', ''],
    ['the files of an anchor are not kept', "path.endsWith('.a') &&", 'false &&'],
    ['the previous anchor is dropped at once', 'this.#anchors.slice(-1)', 'this.#anchors.slice(0, 0)'],
    ['one deletion releases a segment', "index.find(key)?.kind !== 'object'", 'true'],
    ['a restart forgets the moves', 'saved.moves.map(', 'saved.moves.slice(0, 0).map('],
    ['kept files fill the volume', ' || totalBytes - freeBytes >= MAX_USED_FRACTION * totalBytes', ''],
    ['kept files have no limit', 'while (this.#isOverBudget &&', 'while (false &&'],
  ]),
  ...createMutants('src/storage/backup/link-retaining-disk.ts', STORE_TESTS, [
    ['the first name of a linked file is not kept', '?.firstId === bodyId', '?.firstId === path'],
    ['a kept name outlives the last link', 'file.linkIds.size > 0 ?', 'true ?'],
  ]),
  ...createMutants('src/storage/maintenance/log-maintenance.ts', STORE_TESTS, [
    ['an upload does not get the space of kept files', 'retention.keptBytes > 0', 'false'],
  ]),
  ...createMutants('src/storage/directory/store-directory.ts', STORE_TESTS, [
    ['a node starts on an incomplete copy', 'isCopy ? recoverCopy : recoverStore', 'recoverStore'],
    ['a start deletes the only name of a body file', 'if (isCopy) await restoreLinks', 'if (false) await restoreLinks'],
  ]),
  ...createMutants('src/storage/directory/salvage/segment-scan.ts', STORE_TESTS, [
    ['the log of a copy goes on after a hole', 'this.#log.isCopy === true &&', 'false &&'],
  ]),
  ...createMutants('src/kv/offline/salvage.ts', CLUSTER_TESTS, [
    ['some members restore without the others', 'members?.length === size &&', ''],
  ]),
  ...createMutants('src/node/lifecycle/startup/plain-copy-start.ts', START_TESTS, [
    ['a copy waits for originals to restore', ' && isWhole;', ';'],
  ]),
  ...createMutants('src/node/lifecycle/startup/corrupt-log-startup.ts', STARTUP_TESTS, [
    ['a copy relies on peers that may be rolled back', ' && !mayBeRolledBack', ''],
  ]),
];

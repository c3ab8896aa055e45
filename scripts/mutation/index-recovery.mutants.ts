/** Mutants of how the index stays consistent with the log. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/storage/index/index-recovery.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/storage/index/key-index.ts', TESTS, [
    ['no base entry is logged', 'this.logBaseEntry?.(', 'void ('],
    ['a base entry replaces a replayed row', 'if (this.#byKey.isModified(encodeKey(key), KEY_BYTES)) return;', ''],
    ['a removed key keeps its name', 'if (!isKept)', 'if (false)'],
    ['finished work keeps its row', 'isKept && next.entry.hasWork', 'isKept'],
  ]),
  ...createMutants('src/storage/index/discards.ts', TESTS, [
    ['a discard hides later writes', 'generation < span.generation', 'true'],
    ['a checkpoint forgets a discard', 'writer.list(this.#spans,', 'writer.list([],'],
  ]),
  ...createMutants('src/storage/index/store-state.ts', TESTS, [
    [
      'a lost body has no base entry',
      'this.index.prepareChange(key); this.index.setBodyPosition',
      'this.index.setBodyPosition',
    ],
    [
      'a promise during a discard deletes a live register',
      'entry === null || this.index.find(key) !== null',
      'entry === null',
    ],
  ]),
  ...createMutants('src/storage/bodies/damage-marks.ts', TESTS, [
    ['a discarded body loses its damage mark', ' || state.index.discards.spans.length > 0', ''],
  ]),
  ...createMutants('src/storage/maintenance/segment-usage.ts', TESTS, [
    ['the usage pass misses a concurrent accept', 'usage.keepEntry(entry)', 'entry'],
    ['the usage pass misses staged bodies', 'usage.addBody(at, size)', ''],
    ['the usage pass takes a gap for absence', 'position >= this.lostRowsEnd && ', ''],
  ]),
  ...createMutants('src/storage/maintenance/log-cleaner.ts', TESTS, [
    ['a second gap protects no newer segments', 'this.#lastLoss?.lostBlocks !== lostBlocks', 'this.#lastLoss === null'],
    ['a gap keeps every segment', 'usage.lostRowsEnd = this.#findLostRowsEnd()', ''],
  ]),
  ...createMutants(
    'src/storage/maintenance/log-compaction.ts',
    ['test/integration/crash/index-model.slow.test.ts'],
    [['a move has no base entry', 'state.prepare(record);', '']],
  ),
  ...createMutants('src/storage/maintenance/checkpoint-writer.ts', TESTS, [
    ['a checkpoint is ahead of the log', 'await waitForLog();', ''],
  ]),
];

/** Mutants for I49: what the verification accepts is restored identically. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/integration/services/lossy-targets.test.ts'];
const DIRECTORY = 'src/services/bucket-replication';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(`${DIRECTORY}/comparison.ts`, TESTS, [
    ['a verification ignores metadata', 'diffFields(getFields(current.version), fields).length > 0', 'false'],
  ]),
  ...createMutants(`${DIRECTORY}/copy-upload.ts`, TESTS, [
    ['a changed value is accepted', 'differing.length === 0 || isPartial', 'true'],
  ]),
  ...createMutants(`${DIRECTORY}/replicator.ts`, TESTS, [
    ['a partial copy is uploaded again', 'restored?.isPartial === true', 'false'],
    ['a key destroys the copy above it', 'losses.includes(FOLDER_KEYS)', 'false'],
  ]),
  ...createMutants(`${DIRECTORY}/restore.ts`, TESTS, [
    ["a key is restored from another's copy", "if (kind === 'not-replicable')", 'if (false)'],
    ['a missing permission costs the tags', 'readFields(key, headers, true)', 'readFields(key, headers)'],
  ]),
  ...createMutants(`${DIRECTORY}/target-probe.ts`, TESTS, [
    ['a key overwrites the copy of its alias', 'if (matches(key) &&', 'if (false &&'],
    ['a held bucket probes its target', '&& !this.#deps.buckets.isReplicationHeld(bucket)', ''],
    ['probes pile up', '?.hasLeftovers !== true', '!== null'],
  ]),
];

import { expect, test } from '@jest/globals';
import { type Merge, narrowMerge } from '../../../../src/storage/tables/merge-policy.ts';
import { createEmptyRun, sumBy } from '../../../../src/storage/tables/run.ts';

test.each([
  [100, [9, 1, 2, 8, 1, 1, 2, 30]],
  [24, [9, 1, 2, 8, 1, 1, 2]],
  [4, [1, 1, 2]],
  [2, [1, 1]],
  [1, undefined],
])('with room for %i rows, a merge takes the most adjacent runs that fit', (maxRows, expected) => {
  const inputs = [9, 1, 2, 8, 1, 1, 2, 30].map((rowCount) => ({ ...createEmptyRun(), rowCount }));
  const fits = (merge: Merge): boolean => sumBy(merge.inputs, (run) => run.rowCount) <= maxRows;
  expect(narrowMerge({ inputs, output: createEmptyRun() }, fits)?.inputs.map((run) => run.rowCount)).toEqual(expected);
});

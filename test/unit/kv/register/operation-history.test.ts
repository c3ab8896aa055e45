import { describe, expect, test } from '@jest/globals';
import type { OpResult } from '../../../../src/common/domain/registers/stored-object.ts';
import { appendOperations, findLongestHistory } from '../../../../src/kv/register/operation-history.ts';
import { ballot, opId } from '../../../support/register-replica.ts';

/** Creates entries of a key's history of applied writes. `hlc` is the hybrid logical clock timestamp of a write. */
const createOperations = (...timestamps: readonly number[]): OpResult[] =>
  timestamps.map((hlc) => ({ opId: opId(`${hlc}`), version: ballot(hlc), kind: 'replaced' }));
const getTimestamps = (history: readonly OpResult[]): readonly number[] => history.map(({ version }) => version.hlc);

describe('appendOperations', () => {
  test.each([
    ['appends new operations', createOperations(1, 2, 3), createOperations(2, 3, 4, 5), [1, 2, 3, 4, 5]],
    ['leaves the history unchanged if nothing is new', createOperations(1, 2, 3), createOperations(2, 3), [1, 2, 3]],
    [
      'drops an operation that lost to a competing write',
      createOperations(1, 2, 9),
      createOperations(2, 10),
      [1, 2, 10],
    ],
    ['replaces the history after a gap', createOperations(1, 2, 3), createOperations(7, 8), [7, 8]],
    ['initializes an empty history', [], createOperations(7, 8), [7, 8]],
  ])('%s', (_, history, latest, expected) => {
    const initialLength = history.length;
    expect(appendOperations(history, latest)).toBe(expected.length - initialLength);
    expect(getTimestamps(history)).toEqual(expected);
  });
});

test('findLongestHistory selects the longest history that overlaps the operations stored in the record', () => {
  const recordOperations = createOperations(5, 6, 7);
  expect(getTimestamps(findLongestHistory(recordOperations, []))).toEqual([5, 6, 7]);
  expect(
    getTimestamps(
      findLongestHistory(recordOperations, [
        createOperations(4, 5),
        createOperations(1, 2, 3),
        createOperations(2, 3, 4, 5, 6),
      ]),
    ),
  ).toEqual([2, 3, 4, 5, 6, 7]);
});

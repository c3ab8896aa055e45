import { describe, expect, test } from '@jest/globals';
import type { OpResult } from '../../../../src/common/domain/stored-object.ts';
import { appendOperations, findLongestHistory } from '../../../../src/kv/register/operation-history.ts';
import { ballot, opId } from '../../../support/register-replica.ts';

const ops = (...timestamps: readonly number[]): OpResult[] =>
  timestamps.map((hlc) => ({ opId: opId(`${hlc}`), version: ballot(hlc), kind: 'replaced' }));
const getTimestamps = (history: readonly OpResult[]): readonly number[] => history.map(({ version }) => version.hlc);

describe('appendOperations', () => {
  test.each([
    ['appends new operations', ops(1, 2, 3), ops(2, 3, 4, 5), [1, 2, 3, 4, 5]],
    ['leaves the history unchanged if nothing is new', ops(1, 2, 3), ops(2, 3), [1, 2, 3]],
    ['drops an operation that lost to a competing write', ops(1, 2, 9), ops(2, 10), [1, 2, 10]],
    ['replaces the history after a gap', ops(1, 2, 3), ops(7, 8), [7, 8]],
    ['initializes an empty history', [], ops(7, 8), [7, 8]],
  ])('%s', (_, history, latest, expected) => {
    const initialLength = history.length;
    expect(appendOperations(history, latest)).toBe(expected.length - initialLength);
    expect(getTimestamps(history)).toEqual(expected);
  });
});

test('selects the longest history that overlaps the record', () => {
  const record = ops(5, 6, 7);
  expect(getTimestamps(findLongestHistory(record, []))).toEqual([5, 6, 7]);
  expect(getTimestamps(findLongestHistory(record, [ops(4, 5), ops(1, 2, 3), ops(2, 3, 4, 5, 6)]))).toEqual([
    2, 3, 4, 5, 6, 7,
  ]);
});

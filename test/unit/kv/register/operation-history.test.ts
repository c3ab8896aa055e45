import { describe, expect, test } from '@jest/globals';
import type { OpResult } from '../../../../src/common/domain/stored-object.ts';
import { appendOperations, longestHistory } from '../../../../src/kv/register/operation-history.ts';
import { ballot, opId } from '../../../support/register-replica.ts';

const ops = (...at: readonly number[]): OpResult[] =>
  at.map((hlc) => ({ opId: opId(`${hlc}`), version: ballot(hlc), kind: 'replaced' }));
const times = (history: readonly OpResult[]): readonly number[] => history.map(({ version }) => version.hlc);

describe('a history that grows by the operations of each record', () => {
  test.each([
    ['adds what is new', ops(1, 2, 3), ops(2, 3, 4, 5), [1, 2, 3, 4, 5]],
    ['stays as it is when nothing is new', ops(1, 2, 3), ops(2, 3), [1, 2, 3]],
    ['drops an operation that lost against another', ops(1, 2, 9), ops(2, 10), [1, 2, 10]],
    ['starts anew behind a gap', ops(1, 2, 3), ops(7, 8), [7, 8]],
    ['starts with the first record', [], ops(7, 8), [7, 8]],
  ])('%s', (_, seen, latest, expected) => {
    const before = seen.length;
    expect(appendOperations(seen, latest)).toBe(expected.length - before);
    expect(times(seen)).toEqual(expected);
  });
});

test('the longest history that leads to the record counts', () => {
  const record = ops(5, 6, 7);
  expect(times(longestHistory(record, []))).toEqual([5, 6, 7]);
  expect(times(longestHistory(record, [ops(4, 5), ops(1, 2, 3), ops(2, 3, 4, 5, 6)]))).toEqual([2, 3, 4, 5, 6, 7]);
});

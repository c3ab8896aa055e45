import { expect, test } from '@jest/globals';
import { listBodyCounts } from '../../../../../src/node/lifecycle/monitoring/body-counts.ts';
import { MAX_BODY_COUNTS } from '../../../../../src/rpc/protocol/health-messages.ts';

/** One body for each k from 1 to 15. */
const TOTALS = Array.from({ length: 16 }, (_, k) => ({ count: Math.min(k, 1), bytes: k }));

test('every value of k fits in a report', () => {
  expect(listBodyCounts(TOTALS, 12)).toHaveLength(MAX_BODY_COUNTS);
});

test('the lowest values of k are counted under a higher one', () => {
  expect(listBodyCounts(TOTALS, 12)[0]).toEqual({ dataShards: 7, count: 7, bytes: 28 });
});

test.each([1, 4, 7, 15])('the count of the target k = %i stays exact', (dataShards) => {
  expect(listBodyCounts(TOTALS, dataShards)).toContainEqual({ dataShards, count: 1, bytes: dataShards });
});

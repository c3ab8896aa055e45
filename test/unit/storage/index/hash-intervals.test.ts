import { expect, test } from '@jest/globals';
import { getSystemRange } from '../../../../src/cluster/ring/system-range.ts';
import { toSpans } from '../../../../src/storage/index/bucket-table.ts';
import { visitIntervals } from '../../../../src/storage/index/hash-intervals.ts';

test('summarizes the system range without scanning the system records', () => {
  const visits: unknown[] = [];
  visitIntervals(toSpans(getSystemRange(48), 48), null, {
    visitPage: null,
    visitBucket: (bucket) => visits.push(bucket),
    visitPartialBucket: (span, sign) => visits.push([span, sign]),
  });
  expect(visits).toEqual([0, [{ first: 1, last: 2 ** 32 - 1 }, -1]]);
});

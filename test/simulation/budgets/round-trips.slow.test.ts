/** The sequential round trips in a cluster with more nodes than replicas, where the coordinator stores few records. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/assert.ts';
import { completeManyParts, measureRoundTrips, REQUESTS } from './measure-round-trips.ts';

test('an overwrite and a completion of 1,000 parts stay within their targets on eight nodes', async () => {
  const overwrite = assertDefined(REQUESTS['Versioned PUT 4K, overwrite'], 'the request');
  // Each row has other keys, so that for some the coordinator is not a replica.
  const requests = { a: overwrite, b: overwrite, c: overwrite, d: overwrite, complete: completeManyParts(1000) };
  const counts = Object.fromEntries(await measureRoundTrips(8, null, requests));
  expect(counts).toEqual({ a: 5, b: 5, c: 5, d: 5, complete: 12 });
});

/** The sequential round trips in a cluster with more nodes than replicas, where the coordinator stores few records. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { completeManyParts, measureRoundTrips, REQUESTS } from './measure-round-trips.ts';

test('an overwrite and a completion of 1,000 parts stay within their targets on eight nodes', async () => {
  const overwrite = assertDefined(REQUESTS['Versioned PUT 4K, overwrite'], 'the request');
  // All samples of a row use one key, so that each placement counts: the coordinator is any replica, or none.
  const rows = Array.from({ length: 16 }, (_, i): [string, typeof overwrite] => [
    `key${i}`,
    (gateway, _key, registers) => overwrite(gateway, `key${i}`, registers),
  ]);
  const counts = await measureRoundTrips(8, null, { ...Object.fromEntries(rows), complete: completeManyParts(1000) });
  expect([...counts.values()]).toEqual([...rows.map(() => 5), 12]);
});

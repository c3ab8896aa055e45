/** Holds the costs of S3 requests to budgets.txt and round-trips.txt, which test/bench/README.md explains. */
import { expect, test } from '@jest/globals';
import { reclaimLeakedChunks } from '../../support/chunk-pool.ts';
import { checkTable, formatRoundTrips, formatTable, listChanges } from './budget-table.ts';
import { CATEGORIES, measureCosts, type Costs } from './measure-costs.ts';
import { measureRoundTrips } from './measure-round-trips.ts';

const CLUSTERS = [
  { label: '1 node', nodeCount: 1, code: null },
  { label: '3 copies', nodeCount: 3, code: null },
  { label: 'Code 2+1', nodeCount: 3, code: { dataShards: 2, parityShards: 1 } },
];

test('each request costs exactly its budget', async () => {
  // The codec copies the chunks that do not come from the pool.
  await reclaimLeakedChunks();
  const costs = new Map<string, Map<string, Costs>>();
  for (const { label, nodeCount, code } of CLUSTERS) costs.set(label, await measureCosts(nodeCount, code));
  checkTable('budgets.txt', formatTable(CATEGORIES, costs));
});

test('each request takes exactly its budget of sequential round trips', async () => {
  const counts = new Map<string, Map<string, number>>();
  for (const { label, nodeCount, code } of CLUSTERS)
    if (nodeCount > 1) counts.set(label, await measureRoundTrips(nodeCount, code));
  checkTable('round-trips.txt', formatRoundTrips(counts));
});

test('a failure names each changed, new and removed cost', () => {
  const before = ['1 node  PUT 4K  GET 4K', '  syncs  2  -', '    sync  1  -', '    syncDirectory  1  -'];
  const after = ['1 node  PUT 4K  GET 4K', '  syncs  2  1', '    sync  2  1'];
  expect(listChanges(before.join('\n'), after.join('\n'))).toEqual([
    '1 node, GET 4K, syncs: 0 -> 1',
    '1 node, GET 4K, syncs, sync: 0 -> 1',
    '1 node, PUT 4K, syncs, sync: 1 -> 2',
    '1 node, PUT 4K, syncs, syncDirectory: 1 -> 0',
  ]);
});

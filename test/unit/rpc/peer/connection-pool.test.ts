import { expect, test } from '@jest/globals';
import { MAX_MEMBERS } from '../../../../src/common/domain/limits.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { createConnectionPools, fitPoolSizes, resizePools } from '../../../../src/rpc/peer/connection-pool.ts';
import type { PendingCall } from '../../../../src/rpc/peer/pending-call.ts';

const OPTIONS = NODE_TUNING.peer;

function countConnections(memberCount: number): number {
  const pools = resizePools(createConnectionPools(OPTIONS), fitPoolSizes(OPTIONS, memberCount));
  return Object.values(pools ?? {})
    .flat()
    .reduce((sum, { connectionsMax }) => sum + connectionsMax, 0);
}

test.each([200, 290, 500, MAX_MEMBERS])('the connections of %d busy members fit the inbound limit', (memberCount) => {
  expect(countConnections(memberCount) * memberCount).toBeLessThan(OPTIONS.acceptedConnectionsMax);
});

test('a cluster of 200 members uses as many connections per peer as a small one', () => {
  expect(countConnections(200)).toBe(countConnections(3));
});

test('the pools keep their size while an upload has calls in flight', () => {
  const pools = createConnectionPools(OPTIONS);
  pools.upload[0].waiting.add({} as PendingCall);
  expect(resizePools(pools, fitPoolSizes(OPTIONS, MAX_MEMBERS))).toBeNull();
});

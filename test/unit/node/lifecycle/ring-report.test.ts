/** What a node says of a ring whose members are all up: `dht status`, the console and `dht_ring_safe` follow it. */
import { expect, test } from '@jest/globals';
import { foundingLayout } from '../../../../src/cluster/layout/founding-layout.ts';
import type { Layout } from '../../../../src/common/domain/layout.ts';
import type { RingView } from '../../../../src/node/status/node-service.ts';
import { ringReport } from '../../../../src/node/status/ring-report.ts';
import { joinerOf, nodeIdOf, randomIdOf } from '../../cluster/ring/ring-fixture.ts';

function reportOf(memberCount: number, replicas: number): RingView {
  return ringReport({
    layout: foundingLayout({
      clusterId: nodeIdOf('cluster') as unknown as Layout['clusterId'],
      keyBits: 16,
      replicas,
      tokensPerNode: 2,
      candidatesPerToken: 2,
      members: Array.from({ length: memberCount }, (_, i) => joinerOf(`n${i}:1`)),
    }),
    keyBits: 16,
    self: randomIdOf('n0:1'),
    liveness: () => 'alive',
    down: new Map(),
    fork: null,
    overload: { full: new Set(), slow: new Set() },
    storageTrouble: null,
    moves: { arcs: 0, keysLeft: 0, bytesLeft: 0, estimatedSeconds: null },
    repair: { underReplicatedObjects: 0, comparisonsLeft: 0, summary: '' } as unknown as RingView['repair'],
  });
}

test.each([
  [1, 3, false, 'No: there is only one copy of everything, and one failure can lose it.'],
  [3, 1, false, 'No: there is only one copy of everything, and one failure can lose it.'],
  [2, 3, false, 'No: there are only 2 of 3 copies of everything.'],
  [2, 2, true, 'Yes: every replica of every arc is up.'],
  [3, 3, true, 'Yes: every replica of every arc is up.'],
])('%i members that keep %i copies: safe is %j', (memberCount, replicas, isSafe, safety) => {
  expect(reportOf(memberCount, replicas)).toMatchObject({ isSafe, safety });
});

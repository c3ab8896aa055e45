import { expect, test } from '@jest/globals';
import type { ClusterView } from '../../../../src/cluster/ring/cluster-view.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { Sleeper } from '../../../../src/common/pacing/sleeper.ts';
import { MAX_CACHE_AGE_MS } from '../../../../src/common/ports/cache-invalidation.ts';
import { CacheInvalidator } from '../../../../src/node/lifecycle/cache-invalidator.ts';
import type { PeerCaller } from '../../../../src/rpc/peer/peer-caller.ts';
import { StoreFixture } from '../../../support/store-fixture.ts';

const INVALIDATION = { name: 'record', drainsWrites: false };

function toLayout(epoch: number, nodeIds: readonly string[]): Layout {
  return { epoch, members: nodeIds.map((nodeId) => ({ nodeId })) } as unknown as Layout;
}

/** Every node starts with the members a and b. */
function createCluster() {
  const time = new StoreFixture();
  const layouts = new Map<string, Layout>();
  const invalidated = new Set<string>();
  const call = async ({ nodeId }: { nodeId: 'a' | 'b' | 'c' }) => ({
    kind: 'reply',
    reply: await nodes[nodeId].handle(INVALIDATION),
  });
  const createNode = (self: string): CacheInvalidator => {
    const stored = toLayout(1, ['a', 'b']);
    const current = () =>
      ({ self, layout: layouts.get(self) ?? stored, unreachable: new Set() }) as unknown as ClusterView;
    const invalidateCaches = (): Promise<boolean> => Promise.resolve(invalidated.add(self).has(self));
    const deps = { clock: time.clock, sleeper: new Sleeper(time.clock), views: { current }, invalidateCaches };
    return new CacheInvalidator({ ...deps, caller: { call } as unknown as PeerCaller }, stored);
  };
  const nodes = { a: createNode('a'), b: createNode('b'), c: createNode('c') };
  const adopt = (nodeIds: readonly (keyof typeof nodes)[], layout: Layout): void => {
    for (const nodeId of nodeIds) {
      layouts.set(nodeId, layout);
      nodes[nodeId].onLayout(layout);
    }
  };
  return { time, invalidated, adopt, broadcast: () => time.run(nodes.a.broadcast(INVALIDATION)) };
}

test('a sender that has missed a join confirms only once it has reached the new member', async () => {
  const { time, invalidated, adopt, broadcast } = createCluster();
  const joined = toLayout(2, ['a', 'b', 'c']);
  adopt(['b', 'c'], joined);
  expect(await broadcast()).toBe(false);
  time.clock.after(200, () => adopt(['a'], joined));
  expect(await broadcast()).toBe(true);
  expect([...invalidated]).toEqual(['b', 'c']);
});

test.each([
  ['the sender', 'b', 'a'],
  ['another member', 'a', 'b'],
] as const)('nothing is confirmed for five seconds after %s has learned of a departure', async (_, first, last) => {
  const { time, adopt, broadcast } = createCluster();
  adopt(['a', 'b'], toLayout(2, ['a', 'b', 'c']));
  adopt([first], toLayout(3, ['a', 'b']));
  await time.advance(MAX_CACHE_AGE_MS);
  adopt([last], toLayout(3, ['a', 'b']));
  await time.advance(MAX_CACHE_AGE_MS - 1);
  expect(await broadcast()).toBe(false);
  await time.advance(1);
  expect(await broadcast()).toBe(true);
});

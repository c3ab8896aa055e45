/** A node with a corrupt log either rejoins under a new node ID or fails to start. */
import { expect, test } from '@jest/globals';
import type { Layout } from '../../../../../src/common/domain/cluster/layout.ts';
import {
  decideCorruptLogStartup,
  type CorruptLogDecision,
} from '../../../../../src/node/lifecycle/startup/corrupt-log-startup.ts';
import type { PeerCaller } from '../../../../../src/rpc/peer/peer-caller.ts';
import { buildStableLayout, buildMember, toSortableNodeId } from '../../../cluster/ring/ring-fixture.ts';
import { createTestClock } from '../../../storage/test-disk.ts';

const MEMBERS = ['a', 'b', 'c', 'd'].map((label, i) => buildMember(label, [i * 50]));
const LAYOUT = buildStableLayout(MEMBERS, { epoch: 9 });

/** Runs the startup decision on node `a`. The listed peers reply with their layouts; the rest are unreachable. */
async function decideStartup(
  layoutsByPeer: Readonly<Record<string, Layout | null>>,
  peers = MEMBERS.slice(1),
  { isCopy = false, isServing = false } = {},
): Promise<CorruptLogDecision> {
  const clock = createTestClock();
  const caller = {
    call: ({ advertise }: { readonly advertise: string }, { kind }: { readonly kind: string }) => {
      const label = advertise.split(':')[0] ?? '';
      const layout = layoutsByPeer[label];
      if (layout === undefined) return Promise.resolve({ kind: 'not-sent', detail: 'connection refused' });
      const reply =
        kind === 'report' ? { kind: 'report-reply', report: { isServing } } : { kind: 'layout-reply', layout };
      return Promise.resolve({ kind: 'reply', from: toSortableNodeId(label), reply });
    },
  } as unknown as PeerCaller;
  const options = { waitMs: 1_000, retryMs: 100, callTimeoutMs: 100 };
  const addresses = peers.map(({ advertise }) => advertise);
  const decision = decideCorruptLogStartup({ caller, clock }, options, {
    nodeId: toSortableNodeId('a'),
    advertise: MEMBERS[0]?.advertise ?? '',
    addresses,
    isCopy,
  });
  let isDecided = false;
  void decision.then(() => (isDecided = true));
  while (!isDecided) {
    await new Promise((resolve) => setImmediate(resolve));
    clock.advance(100);
  }
  return decision;
}

test('rejoins as a new member if every token range has a quorum without the node', async () => {
  expect(await decideStartup({ b: LAYOUT, c: LAYOUT, d: LAYOUT })).toEqual({
    kind: 'replace-identity',
    rejoinSeeds: ['b:7000', 'c:7000', 'd:7000'],
  });
});

test('keeps its identity while the cluster may need its data', async () => {
  expect(await decideStartup({ b: LAYOUT })).toMatchObject({
    kind: 'blocked',
    detail: expect.stringContaining('down: ') as unknown,
  });
  expect(await decideStartup({})).toEqual({ kind: 'blocked', detail: 'no cluster member is reachable' });
});

test.each([
  [false, 'blocked'],
  [true, 'replace-identity'],
])('a plain copy relies only on peers that are serving: %s', async (isServing, kind) => {
  const decision = await decideStartup({ b: LAYOUT, c: LAYOUT, d: LAYOUT }, undefined, { isCopy: true, isServing });
  expect(decision.kind).toBe(kind);
});

test('does not wait for other members if it knows none', async () => {
  expect(await decideStartup({}, [])).toEqual({ kind: 'alone' });
});

test('keeps its identity if forced recoveries split the peers into separate clusters, at any epoch', async () => {
  const others = MEMBERS.slice(1);
  const buildRecoveredLayout = (recoveredBy: string, epoch: number): Layout => ({
    ...buildStableLayout(others, { epoch }),
    recoveries: [{ epoch, fromEpoch: 9, atMs: 0, by: recoveredBy, lost: ['a:7000'] }],
  });
  const outcome = await decideStartup({
    b: buildRecoveredLayout('b:7000', 100),
    c: buildRecoveredLayout('c:7000', 200),
    d: buildRecoveredLayout('c:7000', 200),
  });
  expect(outcome).toMatchObject({ kind: 'blocked', detail: expect.stringContaining('different clusters') as unknown });
});

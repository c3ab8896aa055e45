/** Tests whether a node with a corrupt log rejoins as a new member or fails to start. */
import { expect, test } from '@jest/globals';
import type { Layout } from '../../../../src/common/domain/layout.ts';
import {
  decideCorruptLogStartup,
  type CorruptLogDecision,
} from '../../../../src/node/lifecycle/corrupt-log-startup.ts';
import type { PeerCaller } from '../../../../src/rpc/peer/peer-caller.ts';
import { buildStableLayout, buildMember, toSortableNodeId } from '../../cluster/ring/ring-fixture.ts';
import { testClock } from '../../storage/test-disk.ts';

const MEMBERS = ['a', 'b', 'c', 'd'].map((label, i) => buildMember(label, [i * 50]));
const LAYOUT = buildStableLayout(MEMBERS, { epoch: 9 });

/** Runs the decision on node `a`. The listed peers reply with their layouts; all others are unreachable. */
async function decide(layoutsByPeer: Readonly<Record<string, Layout | null>>): Promise<CorruptLogDecision> {
  const clock = testClock();
  const caller = {
    call: ({ advertise }: { readonly advertise: string }) => {
      const label = advertise.split(':')[0] ?? '';
      const layout = layoutsByPeer[label];
      if (layout === undefined) return Promise.resolve({ kind: 'not-sent', detail: 'connection refused' });
      return Promise.resolve({ kind: 'reply', from: toSortableNodeId(label), reply: { kind: 'layout-reply', layout } });
    },
  } as unknown as PeerCaller;
  const options = { waitMs: 1_000, retryMs: 100, callTimeoutMs: 100 };
  const addresses = MEMBERS.slice(1).map(({ advertise }) => advertise);
  const decision = decideCorruptLogStartup({ caller, clock }, options, { nodeId: toSortableNodeId('a'), addresses });
  let isSettled = false;
  void decision.then(() => (isSettled = true));
  while (!isSettled) {
    await new Promise((resolve) => setImmediate(resolve));
    clock.advance(100);
  }
  return decision;
}

test('rejoins as a new member if every token range has a quorum without the node', async () => {
  expect(await decide({ b: LAYOUT, c: LAYOUT, d: LAYOUT })).toEqual({
    kind: 'renew',
    rejoin: ['b:7000', 'c:7000', 'd:7000'],
  });
});

test('keeps its identity while the cluster may need its data', async () => {
  expect(await decide({ b: LAYOUT })).toMatchObject({
    kind: 'blocked',
    detail: expect.stringContaining('down: ') as unknown,
  });
  expect(await decide({})).toEqual({ kind: 'blocked', detail: 'no cluster member is reachable' });
});

test('keeps its identity if the peers were recovered into separate clusters, regardless of epoch', async () => {
  const others = MEMBERS.slice(1);
  const buildRecoveredLayout = (by: string, epoch: number): Layout => ({
    ...buildStableLayout(others, { epoch }),
    recoveries: [{ epoch, fromEpoch: 9, atMs: 0, by, lost: ['a:7000'] }],
  });
  const outcome = await decide({
    b: buildRecoveredLayout('b:7000', 100),
    c: buildRecoveredLayout('c:7000', 200),
    d: buildRecoveredLayout('c:7000', 200),
  });
  expect(outcome).toMatchObject({ kind: 'blocked', detail: expect.stringContaining('different clusters') as unknown });
});

/** A node that can't read its own log asks the others whether the ring can do without it. */
import { expect, test } from '@jest/globals';
import type { Layout } from '../../../../src/common/domain/layout.ts';
import { decideDamagedStart, type DamagedOutcome } from '../../../../src/node/lifecycle/damaged-start.ts';
import type { PeerCaller } from '../../../../src/rpc/peer/peer-caller.ts';
import { layoutOf, memberAt, nodeIdOf } from '../../cluster/ring/ring-fixture.ts';
import { testClock } from '../../storage/test-disk.ts';

const MEMBERS = ['a', 'b', 'c', 'd'].map((label, i) => memberAt(label, [i * 50]));
const RING = layoutOf(MEMBERS, { epoch: 9 });

/** What `a` decides when these nodes show these layouts, and all others are silent. */
async function decide(shown: Readonly<Record<string, Layout | null>>): Promise<DamagedOutcome> {
  const clock = testClock();
  const caller = {
    call: ({ advertise }: { readonly advertise: string }) => {
      const label = advertise.split(':')[0] ?? '';
      const layout = shown[label];
      if (layout === undefined) return Promise.resolve({ kind: 'not-sent', detail: 'nobody is there' });
      return Promise.resolve({ kind: 'reply', from: nodeIdOf(label), reply: { kind: 'layout-reply', layout } });
    },
  } as unknown as PeerCaller;
  const options = { waitMs: 1_000, retryMs: 100, callTimeoutMs: 100 };
  const addresses = MEMBERS.slice(1).map(({ advertise }) => advertise);
  const decided = decideDamagedStart({ caller, clock }, options, { nodeId: nodeIdOf('a'), addresses });
  let isOver = false;
  void decided.then(() => (isOver = true));
  while (!isOver) {
    await new Promise((resolve) => setImmediate(resolve));
    clock.advance(100);
  }
  return decided;
}

test('it comes back as a new member when every arc has a live majority without it', async () => {
  expect(await decide({ b: RING, c: RING, d: RING })).toEqual({
    kind: 'renew',
    rejoin: ['b:7000', 'c:7000', 'd:7000'],
  });
});

test('it changes nothing while the ring may need what it has', async () => {
  expect(await decide({ b: RING })).toMatchObject({
    kind: 'needed',
    detail: expect.stringContaining('down: ') as unknown,
  });
  expect(await decide({})).toEqual({ kind: 'needed', detail: 'no member of the ring answers' });
});

test('it changes nothing when the others are in rings that were recovered apart, whatever their epochs', async () => {
  const others = MEMBERS.slice(1);
  const recovered = (by: string, epoch: number): Layout => ({
    ...layoutOf(others, { epoch }),
    recoveries: [{ epoch, fromEpoch: 9, atMs: 0, by, lost: ['a:7000'] }],
  });
  const outcome = await decide({
    b: recovered('b:7000', 100),
    c: recovered('c:7000', 200),
    d: recovered('c:7000', 200),
  });
  expect(outcome).toMatchObject({ kind: 'needed', detail: expect.stringContaining('different rings') as unknown });
});

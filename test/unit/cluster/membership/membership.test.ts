/** Joining, founding, leaving and being replaced, in small rings of the real machines under a virtual clock. */
import { describe, expect, test } from '@jest/globals';
import type { MembershipEvent } from '../../../../src/cluster/membership/membership-event.ts';
import { MembershipRing } from '../../../simulation/harness/membership/membership-ring.ts';

const shape = { keyBits: 16, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1 };
const options = { ring: shape, latencyMs: [0.2, 3], writeMs: [0.5, 5], catchUpMs: [5, 60] } as const;
const [a, b, c, d] = ['localhost:7400', 'localhost:7401', 'localhost:7402', 'localhost:7403'] as const;

type JoinEvent = Extract<MembershipEvent, { kind: 'join' }>;

function join(seeds: readonly string[], more: Partial<JoinEvent> = {}): JoinEvent {
  return { kind: 'join', seeds, initialNames: [], whenMember: 'stay', timeoutMs: null, ...more };
}

function ringOf(...names: readonly string[]): MembershipRing {
  const ring = new MembershipRing(1, options);
  names.forEach((name, i) => {
    ring.start(name, i === 0 ? { kind: 'bootstrap' } : join([names[0] as string]));
    ring.run(ring.nowMs + 3000, () => ring.node(name).outcome.joined);
  });
  ring.run(ring.nowMs + 1000, () => ring.wrongPointers(names).length === 0);
  expect(ring.wrongPointers(names)).toEqual([]);
  return ring;
}

const epochOf = (ring: MembershipRing, name: string): number => ring.machine(name).clusterView()?.layout.epoch ?? 0;

describe('founding', () => {
  test('a node told to found is a ring of one at epoch 1', () => {
    const ring = ringOf(a);
    expect(epochOf(ring, a)).toBe(1);
    expect(ring.machine(a).state.kind).toBe('member');
  });

  test('a node with no order stays alone', () => {
    const ring = new MembershipRing(1, options);
    ring.start(a, null);
    ring.run(10_000);
    expect(ring.machine(a).state.kind).toBe('idle');
    expect(ring.machine(a).clusterView()).toBeNull();
  });

  test('three initial nodes found one ring when all three are there, and not before', () => {
    const ring = new MembershipRing(1, options);
    const initialNames = [a, b, c];
    const order = join(initialNames, { initialNames });
    ring.start(a, order);
    ring.start(b, order);
    ring.run(5000);
    expect(ring.machine(a).clusterView()).toBeNull();
    expect(ring.machine(a).state.detail).toContain(c);
    expect(ring.node(b).disk.promisedFounder).toBe(ring.node(a).disk.nodeId);
    ring.start(c, order);
    expect(ring.run(8000, () => ring.wrongPointers(initialNames).length === 0)).toBe(true);
    expect(epochOf(ring, c)).toBe(1);
    expect(ring.clusters.size).toBe(1);
  });

  test('initial nodes that write their own names in another way found one ring', () => {
    const ring = new MembershipRing(1, options);
    for (const name of [a, b, c]) {
      const initialNames = [a, b, c].map((other) => (other === name ? name.replace('localhost', '127.0.0.1') : other));
      ring.start(name, join(initialNames, { initialNames }));
    }
    expect(ring.run(8000, () => ring.wrongPointers([a, b, c]).length === 0)).toBe(true);
    expect(ring.clusters.size).toBe(1);
  });

  test('a promise is durable before it is told: after a crash of all, the same founder is followed', () => {
    const ring = new MembershipRing(1, options);
    const initialNames = [a, b, c];
    const order = join(initialNames, { initialNames });
    ring.start(a, order);
    ring.start(b, order);
    ring.run(3000);
    ring.crash(b);
    ring.start(b, null);
    expect(ring.node(b).disk.promisedFounder).toBe(ring.node(a).disk.nodeId);
  });

  test('an initial node whose disk was wiped after the founding joins the ring and founds none', () => {
    const ring = new MembershipRing(1, options);
    const initialNames = [a, b, c];
    const order = join(initialNames, { initialNames });
    for (const name of initialNames) ring.start(name, order);
    ring.run(5000);
    ring.wipe(a);
    ring.start(a, order);
    expect(ring.run(15_000, () => ring.wrongPointers(initialNames).length === 0)).toBe(true);
    expect(ring.clusters.size).toBe(1);
  });
});

describe('joining', () => {
  test('with no seed in time it fails with the reason', () => {
    const ring = new MembershipRing(1, options);
    ring.start(a, join([b], { timeoutMs: 2000 }));
    ring.run(4000);
    expect(ring.node(a).outcome.joinFailure).toContain(b);
    expect(ring.machine(a).state.kind).toBe('failed');
  });

  test('a joiner with another M is refused', () => {
    const ring = ringOf(a, b);
    const other = new MembershipRing(2, { ...options, ring: { ...shape, keyBits: 20 } });
    ring.nodes.set(d, other.node(d));
    ring.start(d, join([a]));
    ring.run(ring.nowMs + 3000);
    expect(ring.node(d).outcome.joinFailure).toContain('M = 16');
  });

  test("a ring of one that never stored anything is given up for the seeds' ring", () => {
    const ring = ringOf(a, b);
    ring.start(c, { kind: 'bootstrap' });
    ring.run(ring.nowMs + 1000);
    ring.give(c, join([a], { whenMember: 'abandon', timeoutMs: 10_000 }));
    expect(ring.run(ring.nowMs + 5000, () => ring.wrongPointers([a, b, c]).length === 0)).toBe(true);
    expect(ring.node(c).outcome.joinFailure).toBeNull();
  });

  test('a node in a ring of its own that may not give it up is told so', () => {
    const ring = ringOf(a, b);
    ring.start(c, { kind: 'bootstrap' });
    ring.run(ring.nowMs + 1000);
    ring.give(c, join([a], { whenMember: 'compare', timeoutMs: 10_000 }));
    ring.run(ring.nowMs + 3000);
    expect(ring.node(c).outcome.joinFailure).toContain('already in a cluster');
    expect(ring.machine(c).state.kind).toBe('member');
  });

  test('joining the ring one is in already succeeds at once', () => {
    const ring = ringOf(a, b);
    ring.node(b).outcome.joined = false;
    ring.give(b, join([a], { whenMember: 'compare', timeoutMs: 10_000 }));
    expect(ring.run(ring.nowMs + 1000, () => ring.node(b).outcome.joined)).toBe(true);
    expect(epochOf(ring, b)).toBe(epochOf(ring, a));
  });

  test('a disk that was missing at one start takes its place back from the node that was started without it', () => {
    const ring = ringOf(a, b, c, d);
    const old = ring.node(d).disk;
    const oldTokens = ring
      .machine(a)
      .clusterView()
      ?.layout.members.find((member) => member.nodeId === old.nodeId)?.tokens;
    ring.wipe(d);
    ring.start(d, join([a]));
    expect(
      ring.run(ring.nowMs + 10_000, () => ring.wrongPointers([a, b, c, d]).length === 0 && ring.node(d).outcome.joined),
    ).toBe(true);
    const memberD = () =>
      ring
        .machine(a)
        .clusterView()
        ?.layout.members.filter((member) => member.name === d) ?? [];
    expect(memberD()).toMatchObject([{ tokens: oldTokens, nodeId: ring.node(d).disk.nodeId }]);
    ring.crash(d);
    ring.node(d).disk = old;
    ring.start(d, join([a]));
    expect(
      ring.run(
        ring.nowMs + 20_000,
        () => ring.machine(d).state.kind === 'member' && ring.wrongPointers([a, b, c, d]).length === 0,
      ),
    ).toBe(true);
    expect(memberD()).toMatchObject([{ tokens: oldTokens, nodeId: old.nodeId, state: 'member' }]);
  });

  test('a disk that comes back after every other one was replaced finds the ring at the old addresses', () => {
    const ring = ringOf(a, b, c);
    const old = ring.node(c).disk;
    const isIntact = (): boolean =>
      ring.wrongPointers([a, b, c]).length === 0 &&
      [a, b, c].every((name) => ring.machine(name).state.kind === 'member');
    for (const name of [c, a, b]) {
      ring.wipe(name);
      ring.start(name, join([a, b, c].filter((other) => other !== name)));
      expect(ring.run(ring.nowMs + 20_000, isIntact)).toBe(true);
    }
    ring.crash(c);
    ring.node(c).disk = old;
    ring.start(c, join([a]));
    expect(ring.run(ring.nowMs + 30_000, isIntact)).toBe(true);
  });
});

describe('leaving', () => {
  test('the last member just stops and keeps its ring', () => {
    const ring = ringOf(a);
    ring.give(a, { kind: 'leave' });
    expect(ring.node(a).outcome.left).toBe(true);
    expect(ring.node(a).disk.layout).not.toBeNull();
  });

  test('two that leave at once: one hands over to the other, which then is the last', () => {
    const ring = ringOf(a, b);
    ring.give(a, { kind: 'leave' });
    ring.give(b, { kind: 'leave' });
    expect(ring.run(ring.nowMs + 8000, () => ring.node(a).outcome.left && ring.node(b).outcome.left)).toBe(true);
  });

  test('a leaver stays until a majority of the newest voters has the layout without it', () => {
    const ring = ringOf(a, b, c, d);
    ring.give(d, { kind: 'leave' });
    const isOut = (): boolean => ring.node(d).disk.layout?.members.every((member) => member.name !== d) === true;
    expect(
      ring.run(ring.nowMs + 5000, () => {
        if (!ring.node(d).outcome.left) return false;
        const layout = ring.node(d).disk.layout;
        const reported = [a, b, c].filter(
          (name) =>
            layout?.voters.includes(ring.node(name).disk.nodeId) &&
            (ring.node(name).disk.layout?.epoch ?? 0) >= layout.epoch,
        );
        expect(isOut()).toBe(true);
        expect(reported.length).toBeGreaterThan((layout?.voters.length ?? 0) / 2);
        return true;
      }),
    ).toBe(true);
  });

  test('a leaver that crashes on the way and returns goes on leaving', () => {
    const ring = ringOf(a, b, c, d);
    ring.give(d, { kind: 'leave' });
    expect(
      ring.run(
        ring.nowMs + 5000,
        () =>
          ring.node(d).disk.layout?.members.some((member) => member.name === d && member.state === 'leaving') === true,
      ),
    ).toBe(true);
    ring.crash(d);
    ring.start(d, join([a]));
    expect(ring.run(ring.nowMs + 20_000, () => ring.node(d).outcome.left)).toBe(true);
    expect(ring.wrongPointers([a, b, c])).toEqual([]);
  });

  test('a leaver that an old wish to join brings back hands over and leaves once more', () => {
    const ring = ringOf(a, b, c, d);
    ring.give(d, { kind: 'leave' });
    expect(ring.run(ring.nowMs + 5000, () => ring.node(d).outcome.left)).toBe(true);
    const {
      identity: from,
      disk: { nodeId },
    } = ring.node(d);
    ring.give(a, {
      kind: 'request',
      id: 1_000_000,
      from,
      epoch: 0,
      request: { kind: 'join', node: { nodeId, name: d, advertise: d }, zone: '', weight: 1, keyBits: shape.keyBits },
    });
    const isMemberFor = (name: string): boolean =>
      ring.node(name).disk.layout?.members.some((member) => member.name === d) === true;
    expect(ring.run(ring.nowMs + 5000, () => isMemberFor(a) && isMemberFor(d))).toBe(true);
    ring.run(ring.nowMs + 10);
    expect(ring.machine(d).state.kind).toBe('leaving');
    expect(ring.run(ring.nowMs + 20_000, () => !isMemberFor(a) && ring.machine(d).state.kind === 'left')).toBe(true);
    expect(ring.run(ring.nowMs + 5000, () => ring.wrongPointers([a, b, c]).length === 0)).toBe(true);
  });

  test('a wish to leave that the network repeats after its sender has left and joined again takes nobody out', () => {
    const ring = ringOf(a, b, c, d);
    const {
      identity: from,
      disk: { nodeId, layout },
    } = ring.node(d);
    const epoch = layout?.epoch ?? 0;
    ring.give(d, { kind: 'leave' });
    expect(ring.run(ring.nowMs + 5000, () => ring.node(d).outcome.left)).toBe(true);
    ring.crash(d);
    ring.run(ring.nowMs + 3000);
    ring.start(d, join([a]));
    const isMember = (): boolean =>
      ring.node(a).disk.layout?.members.some((member) => member.name === d && member.state === 'member') === true;
    expect(ring.run(ring.nowMs + 5000, () => isMember() && ring.wrongPointers([a, b, c, d]).length === 0)).toBe(true);
    for (const [i, name] of [a, b, c].entries())
      ring.give(name, { kind: 'request', id: 1_000_000 + i, from, epoch, request: { kind: 'leave', nodeId } });
    expect(ring.run(ring.nowMs + 5000, () => !isMember())).toBe(false);
  });

  test('a node that left may join again with the same disk', () => {
    const ring = ringOf(a, b, c, d);
    ring.give(d, { kind: 'leave' });
    ring.run(ring.nowMs + 5000, () => ring.node(d).outcome.left);
    ring.crash(d);
    ring.run(ring.nowMs + 3000);
    ring.start(d, join([a]));
    expect(
      ring.run(ring.nowMs + 5000, () => ring.wrongPointers([a, b, c, d]).length === 0 && ring.node(d).outcome.joined),
    ).toBe(true);
  });
});

describe('being away', () => {
  test('a node that was away during a change learns the newest layout when it returns', () => {
    const ring = ringOf(a, b, c);
    ring.crash(c);
    ring.start(d, join([a]));
    ring.run(ring.nowMs + 8000, () => ring.node(d).outcome.joined);
    ring.start(c, join([a]));
    expect(ring.run(ring.nowMs + 3000, () => ring.wrongPointers([a, b, c, d]).length === 0)).toBe(true);
  });

  test('a broken link makes a node avoid its neighbour, while nobody else does', () => {
    const ring = ringOf(a, b, c, d);
    const neighbour = ring
      .machine(a)
      .clusterView()
      ?.layout.members.find((member) => member.name === b)?.nodeId;
    ring.cut(a, b);
    ring.run(ring.nowMs + 10_000);
    const avoiders = [a, b, c, d].filter(
      (name) => neighbour !== undefined && ring.machine(name).clusterView()?.unreachable.has(neighbour),
    );
    expect(avoiders).toEqual([a]);
    ring.cuts.clear();
    expect(ring.run(ring.nowMs + 1500, () => ring.wrongPointers([a, b, c, d]).length === 0)).toBe(true);
  });

  test('without a majority of voters nothing changes, and everything goes on when they are back', () => {
    const ring = ringOf(a, b, c);
    ring.crash(b);
    ring.crash(c);
    ring.start(d, join([a]));
    ring.run(ring.nowMs + 15_000);
    expect(epochOf(ring, d)).toBe(0);
    expect(ring.machine(a).pendingMoves.joins).toEqual([d]);
    ring.start(b, join([a]));
    ring.start(c, join([a]));
    expect(ring.run(ring.nowMs + 10_000, () => ring.wrongPointers([a, b, c, d]).length === 0)).toBe(true);
  });
});

/** Members that stay down are taken out by the others, and only then; in small rings under a virtual clock. */
import { describe, expect, test } from '@jest/globals';
import type { MembershipEvent } from '../../../../src/cluster/membership/membership-event.ts';
import { MembershipRing } from '../../../simulation/harness/membership/membership-ring.ts';

const OUT_AFTER_MS = 30_000;
const options = {
  ring: { keyBits: 16, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1 },
  latencyMs: [0.2, 3],
  writeMs: [0.5, 5],
  catchUpMs: [5, 60],
  outAfterMs: OUT_AFTER_MS,
} as const;
const NAMES = ['localhost:7400', 'localhost:7401', 'localhost:7402', 'localhost:7403', 'localhost:7404'] as const;
const [a, b, c, d, e] = NAMES;

const join = (seeds: readonly string[]): MembershipEvent => ({
  kind: 'join',
  seeds,
  initialNames: [],
  whenMember: 'stay',
  timeoutMs: null,
});

function ringOf(...names: readonly string[]): MembershipRing {
  const ring = new MembershipRing(1, options);
  names.forEach((name, i) => {
    ring.start(name, i === 0 ? { kind: 'bootstrap' } : join([names[0] as string]));
    ring.run(ring.nowMs + 3000, () => ring.node(name).outcome.joined);
  });
  ring.run(ring.nowMs + 5000);
  return ring;
}

const membersAt = (ring: MembershipRing, name: string): readonly string[] =>
  (ring.machine(name).clusterView()?.layout.members ?? []).map((m) => m.name).sort();
const isOutAt = (ring: MembershipRing, name: string, who: string): boolean =>
  !membersAt(ring, name).includes(who) && ring.machine(name).clusterView()?.layout.phase === 'stable';

/** Milliseconds until `who` is out as `at` sees it; null: not within `msMax`. */
function outTime(ring: MembershipRing, at: string, who: string, msMax: number): number | null {
  const startMs = ring.nowMs;
  return ring.run(startMs + msMax, () => isOutAt(ring, at, who)) ? ring.nowMs - startMs : null;
}

describe('a member that stays down', () => {
  test('is out after outAfter and the time it takes to be sure of its failure, not earlier', () => {
    const ring = ringOf(a, b, c, d);
    ring.crash(c);
    const tookMs = outTime(ring, a, c, 60_000) ?? 0;
    expect(tookMs).toBeGreaterThan(OUT_AFTER_MS);
    expect(tookMs).toBeLessThan(OUT_AFTER_MS + 10_000);
    expect(ring.run(ring.nowMs + 2_000, () => ring.wrongPointers([a, b, d]).length === 0)).toBe(true);
  });

  test('stays a member of a ring of three, which says why', () => {
    const ring = ringOf(a, b, c);
    const { nodeId } = ring.node(c).disk;
    ring.crash(c);
    expect(outTime(ring, a, c, 120_000)).toBeNull();
    expect(ring.machine(a).downMembers.get(nodeId)).toMatchObject({
      verdict: { kind: 'blocked', reason: { kind: 'no-spare-node', up: 2, members: 3 } },
    });
  });

  test('that comes back now and then begins anew each time', () => {
    const ring = ringOf(a, b, c, d);
    for (let spell = 0; spell < 4; spell++) {
      ring.crash(c);
      expect(outTime(ring, a, c, 25_000)).toBeNull();
      ring.start(c, join([a]));
      ring.run(ring.nowMs + 3000);
    }
    expect(ring.wrongPointers([a, b, c, d])).toEqual([]);
  });

  test('is counted on by a steward that was restarted meanwhile, which first looks for itself', () => {
    const ring = ringOf(a, b, c, d, e);
    const victim = NAMES.find(
      (name) => !ring.machine(a).clusterView()?.layout.voters.includes(ring.node(name).disk.nodeId),
    ) as string;
    const others = NAMES.filter((name) => name !== victim);
    ring.crash(victim);
    ring.run(ring.nowMs + OUT_AFTER_MS + 3_000);
    for (const name of others) {
      ring.crash(name);
      ring.start(name, join([a]));
      ring.run(ring.nowMs + 500);
    }
    const tookMs = outTime(ring, others[0] as string, victim, 60_000) ?? Infinity;
    expect(tookMs).toBeLessThan(OUT_AFTER_MS - 5_000);
    expect(tookMs).toBeGreaterThan(8_000);
  });

  test('is not taken out by the smaller side of a cut, nor at once when the cut is healed', () => {
    const ring = ringOf(a, b, c, d, e);
    for (const cutOff of [d, e]) for (const other of [a, b, c]) ring.cut(cutOff, other);
    ring.run(ring.nowMs + 3 * OUT_AFTER_MS);
    for (const name of NAMES) expect(membersAt(ring, name)).toEqual([...NAMES]);
    ring.cuts.clear();
    ring.run(ring.nowMs + OUT_AFTER_MS);
    expect(ring.wrongPointers(NAMES)).toEqual([]);
    expect(membersAt(ring, a)).toEqual([...NAMES]);
  });

  test('that announced a restart has until its deadline, and then outAfter like any other', () => {
    const ring = ringOf(a, b, c, d);
    ring.give(c, { kind: 'stopping' });
    ring.run(ring.nowMs + 100);
    ring.crash(c);
    const tookMs = outTime(ring, a, c, 200_000) ?? 0;
    expect(tookMs).toBeGreaterThan(60_000 + OUT_AFTER_MS);
  });
});

describe('a member that returns after it was taken out', () => {
  test('joins again by itself, without votes of its old life', () => {
    const ring = ringOf(a, b, c, d);
    const { nodeId } = ring.node(c).disk;
    ring.crash(c);
    expect(outTime(ring, a, c, 60_000)).not.toBeNull();
    const outEpoch = ring.machine(a).clusterView()?.layout.epoch ?? 0;
    ring.start(c, null);
    expect(ring.run(ring.nowMs + 10_000, () => ring.wrongPointers([a, b, c, d]).length === 0)).toBe(true);
    expect(ring.node(c).disk.nodeId).toBe(nodeId);
    expect(ring.node(c).outcome.left).toBe(false);
    expect(ring.machine(c).clusterView()?.layout.epoch).toBeGreaterThan(outEpoch);
  });

  test("in the middle of the move that takes it out doesn't take that for a leave of its own", () => {
    const slow = new MembershipRing(2, { ...options, catchUpMs: [3000, 4000] });
    [a, b, c, d].forEach((name, i) => {
      slow.start(name, i === 0 ? { kind: 'bootstrap' } : join([a]));
      slow.run(slow.nowMs + 20_000, () => slow.node(name).outcome.joined);
    });
    slow.run(slow.nowMs + 10_000);
    slow.crash(c);
    expect(
      slow.run(
        slow.nowMs + 60_000,
        () =>
          slow
            .machine(a)
            .clusterView()
            ?.layout.members.some((m) => m.name === c && m.state === 'lost') === true,
      ),
    ).toBe(true);
    slow.start(c, null);
    expect(
      slow.run(
        slow.nowMs + 40_000,
        () => slow.wrongPointers([a, b, c, d]).length === 0 && slow.machine(c).state.kind === 'member',
      ),
    ).toBe(true);
    expect(slow.node(c).outcome.left).toBe(false);
  });
});

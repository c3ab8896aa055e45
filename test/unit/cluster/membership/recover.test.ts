/** Recovery by an operator's word, in small rings of the real machines under a virtual clock. */
import { describe, expect, test } from '@jest/globals';
import type { MembershipEvent } from '../../../../src/cluster/membership/membership-event.ts';
import { MembershipRing } from '../../../simulation/harness/membership/membership-ring.ts';

const options = {
  ring: { keyBits: 16, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1 },
  latencyMs: [0.2, 3],
  writeMs: [0.5, 5],
  catchUpMs: [5, 60],
} as const;
const NAMES = ['localhost:7400', 'localhost:7401', 'localhost:7402', 'localhost:7403', 'localhost:7404'] as const;
const [a, b, c, d, e] = NAMES;
const ACCEPTED: MembershipEvent = { kind: 'recover', acceptDataLoss: true, atMs: 1_000 };
/** Time after which a failure is certain everywhere. */
const CERTAIN_MS = 10_000;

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
  expect(ring.wrongPointers(names)).toEqual([]);
  return ring;
}

const layoutAt = (ring: MembershipRing, name: string) => ring.machine(name).clusterView()?.layout;
const membersAt = (ring: MembershipRing, name: string): readonly string[] =>
  (layoutAt(ring, name)?.members ?? []).map((m) => m.name).sort();

function recover(ring: MembershipRing, name: string, event: MembershipEvent = ACCEPTED): string | null {
  ring.node(name).outcome.recovery = null;
  ring.give(name, event);
  ring.run(ring.nowMs + 12_000, () => ring.node(name).outcome.recovery !== null);
  return ring.node(name).outcome.recovery;
}

/** The ring of exactly these, stable, and each of them a member of it. */
function isRing(ring: MembershipRing, names: readonly string[], msMax = 15_000): boolean {
  return ring.run(
    ring.nowMs + msMax,
    () =>
      ring.wrongPointers(names).length === 0 &&
      names.every(
        (name) => layoutAt(ring, name)?.phase === 'stable' && layoutAt(ring, name)?.members.length === names.length,
      ),
  );
}

describe('a recovery is refused', () => {
  test('while the voters and every arc have a majority', () => {
    const ring = ringOf(a, b, c);
    expect(recover(ring, a)).toContain('nothing to recover');
    ring.crash(c);
    ring.run(ring.nowMs + CERTAIN_MS);
    expect(recover(ring, a)).toContain('nothing to recover');
  });

  test('while it is not certain that the others are down', () => {
    const ring = ringOf(a, b);
    ring.crash(b);
    ring.run(ring.nowMs + 2_000);
    expect(recover(ring, a)).toContain(`${b} is not yet confirmed down`);
  });

  test('without the flag, with what would be lost and what to start instead', () => {
    const ring = ringOf(a, b, c);
    ring.crash(b);
    ring.crash(c);
    ring.run(ring.nowMs + CERTAIN_MS);
    const epoch = layoutAt(ring, a)?.epoch;
    const refusal = recover(ring, a, { kind: 'recover', acceptDataLoss: false, atMs: 1 }) ?? '';
    expect(refusal).toContain(`Members to remove permanently: ${b}, ${c}.`);
    expect(refusal).toContain('Only a minority of replicas survives for 100.0 % of the key space');
    expect(refusal).toMatch(/To avoid data loss, start localhost:740[12] with its disk/);
    expect(layoutAt(ring, a)?.epoch).toBe(epoch);
  });

  test('when a survivor sees one of the lost alive', () => {
    const ring = ringOf(a, b, c, d, e);
    for (const name of [c, d]) ring.crash(name);
    ring.run(ring.nowMs + CERTAIN_MS);
    ring.cut(a, e);
    ring.run(ring.nowMs + CERTAIN_MS);
    expect(recover(ring, a)).toMatch(/did not agree|is still reachable|nothing to recover/);
    expect(layoutAt(ring, a)?.recoveries).toEqual([]);
  });
});

describe('a recovery of two nodes', () => {
  test.each([
    [a, b],
    [b, a],
  ])('%s goes on without %s, with a record of it, and takes others in', (left, lost) => {
    const ring = ringOf(a, b);
    const epoch = layoutAt(ring, left)?.epoch ?? 0;
    ring.wipe(lost);
    ring.run(ring.nowMs + CERTAIN_MS);
    expect(recover(ring, left)).toBe('recovered');
    expect(isRing(ring, [left])).toBe(true);
    expect(layoutAt(ring, left)?.recoveries).toMatchObject([{ fromEpoch: epoch, by: left, lost: [lost], atMs: 1_000 }]);
    ring.start(lost, join([left]));
    expect(isRing(ring, [a, b])).toBe(true);
    ring.crash(left);
    ring.start(left, join([lost]));
    expect(isRing(ring, [a, b])).toBe(true);
  });

  test.each([
    [a, b],
    [b, a],
  ])('%s recovered without %s, whose disk was not lost: it joins again by itself', (left, lost) => {
    const ring = ringOf(a, b);
    ring.crash(lost);
    ring.run(ring.nowMs + CERTAIN_MS);
    expect(recover(ring, left)).toBe('recovered');
    expect(isRing(ring, [left])).toBe(true);
    ring.start(lost, join([left]));
    expect(isRing(ring, [a, b], 60_000)).toBe(true);
    expect(ring.machine(lost).fork).toBeNull();
  });

  test('each of two that were cut off from each other recovers: two rings, which never merge', () => {
    const ring = ringOf(a, b);
    ring.cut(a, b);
    ring.run(ring.nowMs + CERTAIN_MS);
    expect(recover(ring, a)).toBe('recovered');
    expect(recover(ring, b)).toBe('recovered');
    ring.run(ring.nowMs + 5_000);
    ring.cuts.clear();
    expect(ring.run(ring.nowMs + 60_000, () => ring.machine(a).fork !== null && ring.machine(b).fork !== null)).toBe(
      true,
    );
    ring.run(ring.nowMs + 60_000);
    expect([membersAt(ring, a), membersAt(ring, b)]).toEqual([[a], [b]]);
  });
});

describe('a recovery of three and five nodes', () => {
  test('two of three are gone: the last goes on, and others join it', () => {
    const ring = ringOf(a, b, c);
    ring.wipe(a);
    ring.wipe(b);
    ring.run(ring.nowMs + CERTAIN_MS);
    expect(recover(ring, c)).toBe('recovered');
    expect(isRing(ring, [c])).toBe(true);
    ring.start(a, join([c]));
    ring.start(b, join([c]));
    expect(isRing(ring, [a, b, c], 30_000)).toBe(true);
  });

  test('two operators at two survivors make one ring', () => {
    for (let delayMs = 0; delayMs < 40; delayMs += 2) {
      const ring = ringOf(a, b, c, d, e);
      for (const name of [c, d, e]) ring.crash(name);
      ring.run(ring.nowMs + CERTAIN_MS);
      ring.give(a, ACCEPTED);
      ring.at(delayMs, () => {
        ring.give(b, ACCEPTED);
      });
      ring.run(ring.nowMs + 12_000);
      const outcomes = [a, b].map((name) => ring.node(name).outcome.recovery);
      if (!outcomes.includes('recovered')) expect(recover(ring, a)).toBe('recovered');
      expect(isRing(ring, [a, b])).toBe(true);
    }
  });

  test('all survivors crash in the middle of it: the next attempt ends it', () => {
    for (let crashMs = 1; crashMs < 30; crashMs += 2) {
      const ring = ringOf(a, b, c, d, e);
      for (const name of [c, d, e]) ring.crash(name);
      ring.run(ring.nowMs + CERTAIN_MS);
      ring.give(a, ACCEPTED);
      ring.run(ring.nowMs + crashMs);
      for (const name of [a, b]) ring.crash(name);
      for (const name of [a, b]) ring.start(name, join([a, b]));
      ring.run(ring.nowMs + 2 * CERTAIN_MS);
      if (layoutAt(ring, a)?.recoveries.length === 0) expect(recover(ring, a)).toBe('recovered');
      expect(isRing(ring, [a, b], 30_000)).toBe(true);
    }
  });

  test('members given up that return one after the other join again; their old layout has no vote', () => {
    const ring = ringOf(a, b, c, d, e);
    for (const name of [c, d, e]) ring.crash(name);
    ring.run(ring.nowMs + CERTAIN_MS);
    expect(recover(ring, a)).toBe('recovered');
    expect(isRing(ring, [a, b])).toBe(true);
    for (const [i, name] of [c, d, e].entries()) {
      ring.start(name, join([a]));
      expect(isRing(ring, [a, b, ...[c, d, e].slice(0, i + 1)], 60_000)).toBe(true);
    }
  });

  test('members given up that return together could have taken writes: they stay apart and say so', () => {
    const ring = ringOf(a, b, c, d, e);
    for (const name of [c, d, e]) ring.cut(a, name);
    for (const name of [c, d, e]) ring.cut(b, name);
    ring.run(ring.nowMs + CERTAIN_MS);
    expect(recover(ring, a)).toBe('recovered');
    ring.run(ring.nowMs + 5_000);
    ring.cuts.clear();
    expect(ring.run(ring.nowMs + 60_000, () => [c, d, e].some((name) => ring.machine(name).fork !== null))).toBe(true);
    ring.run(ring.nowMs + 30_000);
    expect(membersAt(ring, a)).toEqual([a, b]);
    for (const name of [c, d, e]) expect(layoutAt(ring, name)?.recoveries).toEqual([]);
  });

  test("a survivor that is lost in the middle of the recovery's move is given up by another one", () => {
    const slow = new MembershipRing(3, { ...options, catchUpMs: [60_000, 60_000] });
    NAMES.forEach((name, i) => {
      slow.start(name, i === 0 ? { kind: 'bootstrap' } : join([a]));
      slow.run(slow.nowMs + 200_000, () => slow.node(name).outcome.joined);
    });
    slow.run(slow.nowMs + 100_000);
    for (const name of [d, e]) slow.wipe(name);
    slow.run(slow.nowMs + CERTAIN_MS);
    expect(recover(slow, a)).toBe('recovered');
    expect(layoutAt(slow, a)?.phase).toBe('moving');
    slow.wipe(b);
    slow.run(slow.nowMs + CERTAIN_MS);
    const second = recover(slow, a);
    if (second !== 'recovered') expect(second).toContain('nothing to recover');
    expect(slow.run(slow.nowMs + 300_000, () => layoutAt(slow, a)?.phase === 'stable')).toBe(true);
  });
});

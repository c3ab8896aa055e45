/** How soon changes show everywhere, in virtual time. */
import { describe, expect, test } from '@jest/globals';
import type { MembershipEvent } from '../../../../src/cluster/membership/membership-event.ts';
import { MembershipRing } from '../../../simulation/harness/membership/membership-ring.ts';

const shape = { keyBits: 16, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1 };
const options = { ring: shape, latencyMs: [0.2, 3], writeMs: [0.5, 5], catchUpMs: [5, 60] } as const;
const names = Array.from({ length: 10 }, (_, i) => `localhost:${7400 + i}`);
const first = names[0] as string;

function join(...seeds: string[]): MembershipEvent {
  return { kind: 'join', seeds, initialNames: [], whenMember: 'stay', timeoutMs: null };
}

/** A ring of these nodes, each joined through another one; and the longest time that one join took. */
function grownRing(seed: number, members: readonly string[]): { ring: MembershipRing; slowestMs: number } {
  const ring = new MembershipRing(seed, options);
  let slowestMs = 0;
  members.forEach((name, i) => {
    const startedMs = ring.nowMs;
    ring.start(name, i === 0 ? { kind: 'bootstrap' } : join(members[ring.random.below(i)] as string));
    const present = members.slice(0, i + 1);
    const isDone = (): boolean => ring.wrongPointers(present).length === 0 && ring.node(name).outcome.joined;
    if (!ring.run(startedMs + 10_000, isDone))
      throw new Error(`join of ${name}: ${ring.wrongPointers(present).join('; ')} ${ring.machine(name).state.detail}`);
    slowestMs = Math.max(slowestMs, ring.nowMs - startedMs);
    ring.run(ring.nowMs + 1000);
  });
  return { ring, slowestMs };
}

describe('speed of change in an idle ring', () => {
  test.each([5, 10])('each join up to %i nodes is done and visible everywhere within 2 s', (count) => {
    for (const seed of [1, 2, 3]) expect(grownRing(seed, names.slice(0, count)).slowestMs).toBeLessThan(2000);
  });

  test.each([2, 3, 5, 10])('one of %i nodes leaves: all others show it within 2 s, and it may go', (count) => {
    for (const seed of [1, 2, 3]) {
      const members = names.slice(0, count);
      const { ring } = grownRing(seed, members);
      const leaver = members[seed % count] as string;
      const others = members.filter((name) => name !== leaver);
      const startedMs = ring.nowMs;
      ring.give(leaver, { kind: 'leave' });
      const isDone = (): boolean =>
        ring.node(leaver).outcome.left &&
        others.every((name) => ring.machine(name).clusterView()?.layout.members.length === others.length) &&
        ring.wrongPointers(others).length === 0;
      expect(ring.run(startedMs + 2000, isDone)).toBe(true);
    }
  });

  test.each([2, 3, 5, 10])('one of %i nodes is killed: the pointers of all others are right within 3 s', (count) => {
    for (const mode of ['refused', 'silent'] as const) {
      for (const seed of [1, 2, 3, 4]) {
        const members = names.slice(0, count);
        const { ring } = grownRing(seed, members);
        const victim = members[seed % count] as string;
        const others = members.filter((name) => name !== victim);
        ring.run(ring.nowMs + ring.random.below(500));
        const startedMs = ring.nowMs;
        if (mode === 'silent') for (const other of others) ring.cut(victim, other);
        ring.crash(victim);
        if (!ring.run(startedMs + 3000, () => ring.wrongPointers(others).length === 0)) {
          throw new Error(`${mode}, seed ${seed}: ${ring.wrongPointers(others).join('; ')}`);
        }
        ring.run(startedMs + 8000);
        expect(ring.wrongPointers(others)).toEqual([]);
        const victimId = ring.node(victim).disk.nodeId;
        expect(others.map((name) => ring.machine(name).memberLiveness(victimId))).toEqual(others.map(() => 'down'));
      }
    }
  });

  test('a killed node that comes back with its disk is shown by all within 2 s', () => {
    const members = names.slice(0, 7);
    const { ring } = grownRing(5, members);
    const victim = members[3] as string;
    ring.crash(victim);
    ring.run(ring.nowMs + 10_000);
    const startedMs = ring.nowMs;
    ring.start(victim, join(first));
    expect(ring.run(startedMs + 2000, () => ring.wrongPointers(members).length === 0)).toBe(true);
  });

  test('a planned restart is skipped at once and accused by nobody', () => {
    const members = names.slice(0, 5);
    const { ring } = grownRing(6, members);
    const victim = members[2] as string;
    const others = members.filter((name) => name !== victim);
    const startedMs = ring.nowMs;
    ring.give(victim, { kind: 'stopping' });
    expect(ring.run(startedMs + 300, () => ring.wrongPointers(others).length === 0)).toBe(true);
    ring.crash(victim);
    ring.run(ring.nowMs + 20_000);
    const victimId = ring.node(victim).disk.nodeId;
    expect(others.map((name) => ring.machine(name).memberLiveness(victimId))).toEqual(others.map(() => 'restarting'));
  });

  test('an idle ring of ten sends about as many messages as its pings need', () => {
    const { ring } = grownRing(7, names);
    ring.run(ring.nowMs + 5000);
    const before = ring.messages;
    ring.run(ring.nowMs + 10_000);
    const perNodeAndSecond = (ring.messages - before) / 10 / 10;
    expect(perNodeAndSecond).toBeLessThan(13);
    expect(perNodeAndSecond).toBeGreaterThan(10);
  });
});

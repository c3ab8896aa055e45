/**
 * What an installation adds to membership: a record of its ring that founders ask first, and members that nobody wants
 * back.
 */
import { describe, expect, test } from '@jest/globals';
import type { MembershipEvent } from '../../../../src/cluster/membership/membership-event.ts';
import { MembershipRing } from '../../../simulation/harness/membership/membership-ring.ts';

const shape = { keyBits: 16, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1 };
const NAMES = ['dht-0:7400', 'dht-1:7400', 'dht-2:7400', 'dht-3:7400', 'dht-4:7400'] as const;
const FIRST = NAMES.slice(0, 3);
const start: MembershipEvent = { kind: 'join', seeds: FIRST, initialNames: FIRST, whenMember: 'stay', timeoutMs: null };

function ringOf(seed: number): MembershipRing {
  return new MembershipRing(seed, {
    ring: shape,
    latencyMs: [0.2, 3],
    writeMs: [0.5, 5],
    catchUpMs: [5, 60],
    outAfterMs: null,
    hasRecord: true,
  });
}

const areMembers = (ring: MembershipRing, names: readonly string[]): boolean =>
  ring.wrongPointers(names).length === 0 && names.every((name) => ring.machine(name).state.kind === 'member');

describe('a recorded ring', () => {
  test('is founded once the record has its founder', () => {
    const ring = ringOf(1);
    for (const name of FIRST) ring.start(name, start);
    expect(ring.run(20_000, () => areMembers(ring, FIRST))).toBe(true);
    expect([...ring.clusters]).toEqual([ring.recordedFounder]);
  });

  test.each([1, 2, 3, 4, 5])(
    'stays the only one when the first node loses its disk and all others are away or empty (%d)',
    (seed) => {
      const ring = ringOf(seed);
      for (const name of FIRST) ring.start(name, start);
      expect(ring.run(20_000, () => areMembers(ring, FIRST))).toBe(true);
      for (const name of FIRST) ring.wipe(name);
      for (const name of FIRST) ring.start(name, start);
      ring.run(ring.nowMs + 60_000);
      expect(ring.clusters.size).toBe(1);
      for (const name of FIRST) expect(ring.machine(name).state.kind).toBe('joining');
      expect(ring.machine(FIRST[0] as string).state.detail).toContain('not authorized');
    },
  );

  test('takes a node back that lost its disk', () => {
    const ring = ringOf(7);
    for (const name of FIRST) ring.start(name, start);
    ring.run(20_000, () => areMembers(ring, FIRST));
    ring.wipe(FIRST[0] as string);
    ring.run(ring.nowMs + 5_000);
    ring.start(FIRST[0] as string, start);
    expect(ring.run(ring.nowMs + 30_000, () => areMembers(ring, FIRST))).toBe(true);
    expect(ring.clusters.size).toBe(1);
  });
});

describe('members that are down and not wanted back', () => {
  function ringOfFive(): MembershipRing {
    const ring = ringOf(11);
    for (const name of NAMES) ring.start(name, start);
    expect(ring.run(40_000, () => areMembers(ring, NAMES))).toBe(true);
    return ring;
  }

  test.each(NAMES.slice(0, 3))('leave on the word of any member: %s', (teller) => {
    const ring = ringOfFive();
    let stayers: readonly string[] = NAMES;
    for (const gone of ['dht-4:7400', 'dht-3:7400']) {
      stayers = stayers.filter((name) => name !== gone);
      ring.crash(gone);
      ring.run(ring.nowMs + 15_000);
      ring.give(teller, { kind: 'orphans', names: [gone] });
      const isOut = (name: string): boolean =>
        ring.machine(name).clusterView()?.layout.members.length === stayers.length;
      expect(ring.run(ring.nowMs + 30_000, () => areMembers(ring, stayers) && stayers.every(isOut))).toBe(true);
    }
  });

  test('stay when they are up, whatever is said', () => {
    const ring = ringOfFive();
    ring.give('dht-0:7400', { kind: 'orphans', names: ['dht-4:7400', 'nobody:1'] });
    ring.run(ring.nowMs + 20_000);
    expect(areMembers(ring, NAMES)).toBe(true);
  });
});

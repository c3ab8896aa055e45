import { describe, expect, test } from '@jest/globals';
import { fc } from '../../../support/property-testing.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { bootOfIncarnation, firstIncarnation } from '../../../../src/cluster/liveness/incarnation.ts';
import {
  ACCUSERS_MAX,
  accuse,
  accusersNeeded,
  mergeRumours,
  suspicionMs,
  type Rumour,
} from '../../../../src/cluster/liveness/suspicion.ts';

const a = 'a'.repeat(32) as NodeId;
const b = 'b'.repeat(32) as NodeId;
const alive: Rumour = { incarnation: 5, state: 'alive', accusers: [] };

const rumor: fc.Arbitrary<Rumour> = fc.record({
  incarnation: fc.integer({ min: 0, max: 3 }),
  state: fc.constantFrom('alive', 'restarting', 'suspect', 'down', 'left'),
  accusers: fc.uniqueArray(fc.constantFrom(a, b), { maxLength: 2 }).map((ids) => [...ids].sort()),
});

describe('suspicion', () => {
  test('the higher incarnation wins regardless of state', () => {
    const suspect: Rumour = { incarnation: 5, state: 'suspect', accusers: [a] };
    expect(mergeRumours(suspect, { ...alive, incarnation: 6 }).state).toBe('alive');
    expect(mergeRumours(suspect, { ...alive, incarnation: 4 })).toBe(suspect);
  });

  test('at equal incarnation, precedence is left > down > suspect > restarting > alive', () => {
    const states = ['alive', 'restarting', 'suspect', 'down', 'left'] as const;
    states.forEach((weak, i) => {
      for (const strong of states.slice(i + 1)) {
        expect(mergeRumours({ ...alive, state: strong }, { ...alive, state: weak }).state).toBe(strong);
        expect(mergeRumours({ ...alive, state: weak }, { ...alive, state: strong }).state).toBe(strong);
      }
    });
  });

  test('accumulates distinct accusers up to a limit', () => {
    const once = accuse(alive, a);
    expect(once).toEqual({ incarnation: 5, state: 'suspect', accusers: [a] });
    expect(accuse(once, a)).toBe(once);
    expect(accuse(once, b).accusers).toEqual([a, b]);
    const saturated = [...'0123456789'].reduce((r, digit) => accuse(r, digit.repeat(32) as NodeId), alive);
    expect(saturated.accusers).toHaveLength(ACCUSERS_MAX);
  });

  test('a down node does not revert to suspect', () => {
    const down: Rumour = { incarnation: 5, state: 'down', accusers: [a, b] };
    expect(accuse(down, 'c'.repeat(32) as NodeId)).toBe(down);
  });

  test('merging converges regardless of order and duplicates', () => {
    fc.assert(
      fc.property(
        fc.array(rumor, { minLength: 1, maxLength: 6 }),
        fc.infiniteStream(fc.nat()),
        (rumors, draws: Iterator<number>) => {
          const initial: Rumour = { incarnation: 0, state: 'alive', accusers: [] };
          const merged = rumors.reduce(mergeRumours, initial);
          const shuffled = [...rumors, ...rumors]
            .map((r) => ({ r, at: Number(draws.next().value) }))
            .sort((x, y) => x.at - y.at)
            .map(({ r }) => r);
          expect(shuffled.reduce(mergeRumours, initial)).toEqual(merged);
        },
      ),
    );
  });

  test('the suspicion timeout is 4 s for up to 10 members and then grows logarithmically', () => {
    expect(suspicionMs(4000, 2)).toBe(4000);
    expect(suspicionMs(4000, 10)).toBe(4000);
    expect(suspicionMs(4000, 1000)).toBeCloseTo(12_000);
  });

  test('requires two accusers if there are at least two other members', () => {
    expect([1, 2, 9].map(accusersNeeded)).toEqual([1, 2, 2]);
  });

  test('the first incarnation after a restart exceeds all incarnations of the previous boot', () => {
    expect(firstIncarnation(3, 0)).toBeGreaterThan(firstIncarnation(2, 0.999) + 900_000);
    expect(bootOfIncarnation(firstIncarnation(7, 0.999) + 12)).toBe(7);
  });
});

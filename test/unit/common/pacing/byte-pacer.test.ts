import { describe, expect, test } from '@jest/globals';
import { fc } from '../../../support/property-testing.ts';
import { BytePacer } from '../../../../src/common/pacing/byte-pacer.ts';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';

const OPTIONS = { rateMin: 1_000, rateStart: 16_000, rateMax: 1_000_000, burstBytes: 500 };
const at = (ms: number): MonotonicMs => ms as MonotonicMs;

describe('a byte pacer', () => {
  test('lets a burst pass, then no more than its rate, whatever the pieces', () => {
    fc.assert(
      fc.property(fc.array(fc.integer({ min: 1, max: 5_000 }), { minLength: 1, maxLength: 30 }), (pieces) => {
        const pacer = new BytePacer(OPTIONS, at(0));
        let now = 0;
        let spent = 0;
        for (const bytes of pieces) {
          now += pacer.spend(bytes, at(now));
          spent += bytes;
          expect(spent).toBeLessThanOrEqual(OPTIONS.burstBytes + (now / 1000) * OPTIONS.rateStart + 1e-6);
        }
      }),
    );
  });

  test('stays within its bounds', () => {
    const pacer = new BytePacer(OPTIONS, at(0));
    for (let i = 1; i < 10; i++) {
      pacer.spend(pacer.rate, at(i * 1_000));
      pacer.follow(9, at(i * 1_000));
    }
    expect(pacer.rate).toBe(OPTIONS.rateMin);
    for (let i = 0; i < 100; i++) pacer.follow(0, at(10_000 + i));
    expect(pacer.rate).toBe(OPTIONS.rateMax);
  });

  test('falls from what really moves: a limit that was never reached holds nothing back', () => {
    const pacer = new BytePacer(OPTIONS, at(0));
    pacer.spend(6_000, at(1_000));
    pacer.follow(2.2, at(1_000));
    expect(pacer.rate).toBe(3_000);
  });

  test('keeps its rate while it moves next to nothing: clients wait for something else', () => {
    const pacer = new BytePacer(OPTIONS, at(0));
    pacer.spend(900, at(1_000));
    pacer.follow(5, at(1_000));
    expect(pacer.rate).toBe(OPTIONS.rateStart);
  });

  test('saves up no more than one burst while nothing happens', () => {
    const pacer = new BytePacer(OPTIONS, at(0));
    expect(pacer.spend(500, at(0))).toBe(0);
    expect(pacer.spend(500, at(3_600_000))).toBe(0);
    expect(pacer.spend(16_000, at(3_600_000))).toBeCloseTo(1_000);
  });
});

/**
 * Copies through a machine that moves `capacity` bytes a second, and serves clients the more slowly the busier it is;
 * how much they wait is told a second late, and wrong by a fifth at times.
 */
function copy(capacity: number, seconds: number): { readonly rates: number[]; readonly slowdowns: number[] } {
  const pacer = new BytePacer({ rateMin: 3e6, rateStart: 64e6, rateMax: 16e9, burstBytes: 8e6 }, at(0));
  const rates: number[] = [];
  const slowdowns = [0];
  for (let i = 1; i <= seconds; i++) {
    const moved = Math.min(pacer.rate, 0.95 * capacity);
    pacer.spend(moved, at(i * 1000));
    const told = (1 + (slowdowns.at(-1) ?? 0)) * (1 + [0.2, -0.1, 0, -0.2, 0.1][i % 5]!) - 1;
    pacer.follow(Math.max(0, told), at(i * 1000));
    rates.push(moved);
    slowdowns.push((0.8 * moved) / (capacity - moved));
  }
  return { rates, slowdowns };
}

describe('with clients, a byte pacer', () => {
  test.each([60e6, 200e6, 1e9])(
    'finds within seconds the rate at which they wait less than twice as long, and stays there (%d bytes/s)',
    (capacity) => {
      const { rates, slowdowns } = copy(capacity, 300);
      expect(Math.max(...slowdowns.slice(10))).toBeLessThan(1);
      const settled = rates.slice(10);
      expect(Math.min(...settled) / Math.max(...settled)).toBeGreaterThan(0.5);
      // At 0.55 of the capacity they wait twice as long.
      expect(settled.reduce((a, b) => a + b) / settled.length / capacity).toBeGreaterThan(0.33);
    },
  );
});

/** Test doubles: a seeded Random, a manual clock and a zero-latency simulated disk. */
import { createHash } from 'node:crypto';
import type { MonotonicMs, WallMs } from '../../../src/common/domain/instant.ts';
import type { Clock } from '../../../src/common/ports/clock.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { SimDisk, type SimDiskOperation } from '../../simulation/harness/sim-disk.ts';

/** Creates a mulberry32 generator from a string seed. */
export function createTestRandom(seed: string): Random {
  let state = createHash('sha256').update(seed).digest().readUInt32BE(0);
  const float = (): number => {
    state = (state + 0x6d2b79f5) | 0;
    let t = Math.imul(state ^ (state >>> 15), 1 | state);
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t;
    return ((t ^ (t >>> 14)) >>> 0) / 2 ** 32;
  };
  const below = (bound: number): number => Math.floor(float() * bound);
  return {
    float,
    intBelow: below,
    hex: (byteCount) => Array.from({ length: byteCount }, () => below(256).toString(16).padStart(2, '0')).join(''),
    fork: (label) => createTestRandom(`${seed}/${label}`),
  };
}

export interface TestClock extends Clock {
  /** Advances time and runs the due timers in order. */
  advance(ms: number): void;
}

export function createTestClock(): TestClock {
  let now = 0;
  let timers: { at: number; fn: () => void }[] = [];
  return {
    monotonicNow: () => now as MonotonicMs,
    wallNow: () => (1_700_000_000_000 + now) as WallMs,
    after: (delayMs, fn) => {
      const entry = { at: now + delayMs, fn };
      timers.push(entry);
      return {
        cancel: () => {
          timers = timers.filter((other) => other !== entry);
        },
      };
    },
    advance: (ms) => {
      now += ms;
      const dueTimers = timers.filter(({ at }) => at <= now).sort((a, b) => a.at - b.at);
      timers = timers.filter(({ at }) => at > now);
      for (const { fn } of dueTimers) fn();
    },
  };
}

export function createTestDisk(
  seed: string,
  onOperation?: (operation: SimDiskOperation, count: number) => void,
): SimDisk {
  const zeroLatency = { minMs: 0, maxMs: 0 };
  return new SimDisk(
    { clock: createTestClock(), random: createTestRandom(seed), ...(onOperation === undefined ? {} : { onOperation }) },
    { capacityBytes: 2 ** 30, syncLatency: zeroLatency, otherLatency: zeroLatency },
  );
}

/** Waits for the next event-loop tick. */
export function tick(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

export async function waitTicks(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await tick();
}

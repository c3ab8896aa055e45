import { expect, test } from '@jest/globals';
import type { MonotonicMs } from '../../../src/common/domain/instant.ts';
import { WorkTurns } from '../../../src/api/http/work-turns.ts';
import type { Clock } from '../../../src/common/ports/clock.ts';

/** A clock whose timers run as late as the test says. */
class LateClock {
  #nowMs = 0;
  #timers: { readonly delayMs: number; readonly fn: () => void }[] = [];

  readonly clock = {
    monotonicNow: () => this.#nowMs as MonotonicMs,
    after: (delayMs: number, fn: () => void) => void this.#timers.push({ delayMs, fn }),
  } as unknown as Clock;

  get timerCount(): number {
    return this.#timers.length;
  }

  runTimers(lateMs: number, times = 1): void {
    for (let i = 0; i < times; i++) {
      const timers = this.#timers;
      this.#timers = [];
      this.#nowMs += Math.max(0, ...timers.map(({ delayMs }) => delayMs)) + lateMs;
      for (const { fn } of timers) fn();
    }
  }
}

function begin(turns: WorkTurns, client: string, count: number, begun: string[] = []): string[] {
  for (let i = 0; i < count; i++) {
    const turn = turns.begin(client);
    if (turn === null) begun.push(client);
    else void turn.then(() => begun.push(client));
  }
  return begun;
}

test('while the event loop is in time, every request begins at once', () => {
  const time = new LateClock();
  const turns = new WorkTurns(time.clock);
  expect(begin(turns, 'a', 500)).toHaveLength(500);
  time.runTimers(10, 5);
  expect(begin(turns, 'a', 500)).toHaveLength(500);
});

test('while it is late, new requests wait until fewer than 128 are left, and clients take turns', async () => {
  const time = new LateClock();
  const turns = new WorkTurns(time.clock);
  begin(turns, 'a', 500);
  time.runTimers(300, 10);
  const begun: string[] = [];
  begin(turns, 'a', 10, begun);
  begin(turns, 'b', 2, begun);
  for (let i = 0; i < 372; i++) turns.end();
  await Promise.resolve();
  expect(begun).toEqual([]);
  for (let i = 0; i < 5; i++) turns.end();
  await Promise.resolve();
  expect(begun).toEqual(['a', 'b', 'a', 'b', 'a']);
});

test('once it is in time again, more begin with each measurement; without requests none is made', async () => {
  const time = new LateClock();
  const turns = new WorkTurns(time.clock);
  begin(turns, 'a', 500);
  time.runTimers(300, 10);
  const begun = begin(turns, 'a', 100);
  time.runTimers(0, 48);
  await Promise.resolve();
  expect(begun).toHaveLength(12);
  time.runTimers(0, 20);
  await Promise.resolve();
  expect(begun).toHaveLength(100);
  for (let i = 0; i < 600; i++) turns.end();
  time.runTimers(0);
  expect(time.timerCount).toBe(0);
  expect(begin(turns, 'a', 500)).toHaveLength(500);
});

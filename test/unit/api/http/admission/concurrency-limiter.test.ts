import { expect, test } from '@jest/globals';
import type { MonotonicMs } from '../../../../../src/common/domain/instant.ts';
import { ConcurrencyLimiter } from '../../../../../src/api/http/admission/concurrency-limiter.ts';
import type { Clock } from '../../../../../src/common/ports/clock.ts';

/** A clock that simulates event-loop lag by firing its timers late. */
class LaggingClock {
  #nowMs = 0;
  #timers: { readonly delayMs: number; readonly fn: () => void }[] = [];

  readonly clock = {
    monotonicNow: () => this.#nowMs as MonotonicMs,
    after: (delayMs: number, fn: () => void) => void this.#timers.push({ delayMs, fn }),
  } as unknown as Clock;

  get timerCount(): number {
    return this.#timers.length;
  }

  runTimers(lagMs: number, times = 1): void {
    for (let i = 0; i < times; i++) {
      const timers = this.#timers;
      this.#timers = [];
      this.#nowMs += Math.max(0, ...timers.map(({ delayMs }) => delayMs)) + lagMs;
      for (const { fn } of timers) fn();
    }
  }
}

/** A client whose name starts with a digit is anonymous. */
function startRequests(
  limiter: ConcurrencyLimiter,
  client: string,
  count: number,
  startedClients: string[] = [],
): string[] {
  for (let i = 0; i < count; i++) {
    const isAnonymous = /^\d/.test(client);
    const ready = limiter.begin({ key: client, groups: isAnonymous ? ['anonymous'] : [], isAnonymous });
    if (ready === null) startedClients.push(client);
    else void ready.then(() => startedClients.push(client));
  }
  return startedClients;
}

test('starts every request immediately while there is no lag', () => {
  const laggingClock = new LaggingClock();
  const limiter = new ConcurrencyLimiter(laggingClock.clock);
  expect(startRequests(limiter, 'a', 500)).toHaveLength(500);
  laggingClock.runTimers(10, 5);
  expect(startRequests(limiter, 'a', 500)).toHaveLength(500);
});

test('under lag, queues requests until fewer than 128 are in flight, then dequeues round-robin', async () => {
  const laggingClock = new LaggingClock();
  const limiter = new ConcurrencyLimiter(laggingClock.clock);
  startRequests(limiter, 'a', 500);
  laggingClock.runTimers(300, 10);
  const startedClients: string[] = [];
  startRequests(limiter, 'a', 10, startedClients);
  startRequests(limiter, 'b', 2, startedClients);
  for (let i = 0; i < 372; i++) limiter.end();
  await Promise.resolve();
  expect(startedClients).toEqual([]);
  for (let i = 0; i < 5; i++) limiter.end();
  await Promise.resolve();
  expect(startedClients).toEqual(['a', 'b', 'a', 'b', 'a']);
});

test('the anonymous clients share one turn, and take it round-robin', async () => {
  const laggingClock = new LaggingClock();
  const limiter = new ConcurrencyLimiter(laggingClock.clock);
  startRequests(limiter, 'a', 128);
  laggingClock.runTimers(300);
  const startedClients: string[] = [];
  for (const client of ['1', '2', '3', 'b']) startRequests(limiter, client, 4, startedClients);
  for (let i = 0; i < 7; i++) limiter.end();
  await Promise.resolve();
  expect(startedClients).toEqual(['1', 'b', '2', 'b', '3', 'b', '1']);
});

test('raises the limit gradually after event-loop lag ends, and stops measuring lag when idle', async () => {
  const laggingClock = new LaggingClock();
  const limiter = new ConcurrencyLimiter(laggingClock.clock);
  startRequests(limiter, 'a', 500);
  laggingClock.runTimers(300, 10);
  const startedClients = startRequests(limiter, 'a', 100);
  laggingClock.runTimers(0, 48);
  await Promise.resolve();
  expect(startedClients).toHaveLength(12);
  laggingClock.runTimers(0, 20);
  await Promise.resolve();
  expect(startedClients).toHaveLength(100);
  for (let i = 0; i < 600; i++) limiter.end();
  laggingClock.runTimers(0);
  expect(laggingClock.timerCount).toBe(0);
  expect(startRequests(limiter, 'a', 500)).toHaveLength(500);
});

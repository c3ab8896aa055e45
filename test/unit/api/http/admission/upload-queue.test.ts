import { beforeEach, expect, test } from '@jest/globals';
import { MAX_UPLOAD_WAIT_MS, UploadQueue } from '../../../../../src/api/http/admission/upload-queue.ts';
import type { MonotonicMs } from '../../../../../src/common/domain/instant.ts';
import type { Clock } from '../../../../../src/common/ports/clock.ts';

let nowMs: number;
let timers: (() => void)[];
let queue: UploadQueue;

/** Counts as slow whenever it waits for its client. */
class Upload {
  state: 'waiting' | 'running' | 'rejected' | 'evicted' | 'done' = 'waiting';
  isConnected = true;
  isSlow = false;
  bytesPerSecond = 2000;
  readonly startedAt = nowMs as MonotonicMs;
  #release = (): void => undefined;

  constructor(key: string) {
    void Promise.resolve(queue.acquire(this, { key, groups: [], isAnonymous: false })).then((release) => {
      this.state = release === null ? 'rejected' : 'running';
      this.#release = release ?? this.#release;
    });
  }

  readonly transferredBytes = (): number => (this.bytesPerSecond * nowMs) / 1000;

  isClientWaiting(): boolean {
    return this.isConnected;
  }

  isBlockedOnClient(): boolean {
    return this.isSlow;
  }

  isResponding(): boolean {
    return false;
  }

  evict(): void {
    this.state = 'evicted';
  }

  finish(): void {
    this.state = 'done';
    this.#release();
  }
}

const start = (client: string, count: number): Upload[] => Array.from({ length: count }, () => new Upload(client));
const count = (uploads: readonly Upload[], wanted: Upload['state']): number =>
  uploads.filter(({ state }) => state === wanted).length;

async function advance(seconds: number): Promise<void> {
  for (let i = 0; i < seconds; i++) {
    nowMs += 1000;
    for (const timer of timers.splice(0)) timer();
  }
  await new Promise(setImmediate);
}

beforeEach(() => {
  [nowMs, timers] = [0, []];
  const clock = { monotonicNow: () => nowMs, after: (_ms: number, timer: () => void) => timers.push(timer) };
  queue = new UploadQueue(clock as unknown as Clock, () => 4);
});

test('a burst runs in order, and leaves a slot for another client', async () => {
  const burst = start('a', 10);
  const other = start('b', 1);
  for (const [i, upload] of burst.entries()) {
    await advance(0);
    expect(burst.slice(i).map(({ state }) => state)[0]).toBe('running');
    expect(count(burst, 'running')).toBeLessThanOrEqual(3);
    upload.finish();
  }
  expect(count(other, 'running')).toBe(1);
});

test('a later burst does not wait for the end of an earlier one', async () => {
  const [first, second] = [start('a', 50), start('b', 5)];
  for (let round = 0; round < 5; round++) {
    await advance(0);
    for (const upload of [...first, ...second].filter(({ state }) => state === 'running')) upload.finish();
  }
  expect(count(second, 'done')).toBe(5);
});

test("a waiting upload evicts a slow one of a client with more slots, but not its own client's", async () => {
  const slow = start('a', 10);
  for (const upload of slow) upload.isSlow = true;
  await advance(10);
  expect(count(slow, 'evicted')).toBe(0);
  const others = start('b', 2);
  await advance(10);
  expect([count(slow, 'evicted'), count(others, 'running')]).toEqual([1, 2]);
});

test("a waiting upload evicts one of its own client's if these are all but stalled", async () => {
  const stalled = start('a', 3);
  for (const upload of stalled) Object.assign(upload, { isSlow: true, bytesPerSecond: 100 });
  const fast = start('a', 1);
  await advance(0);
  await advance(10);
  expect([count(stalled, 'evicted'), count(fast, 'running')]).toEqual([1, 1]);
});

test('the wait ends when the client disconnects, or after the time limit', async () => {
  const [gone, patient] = start('a', 5).slice(3) as [Upload, Upload];
  gone.isConnected = false;
  await advance(1);
  expect([gone.state, patient.state]).toEqual(['rejected', 'waiting']);
  await advance(MAX_UPLOAD_WAIT_MS / 1000);
  expect([patient.state, timers]).toEqual(['rejected', []]);
});

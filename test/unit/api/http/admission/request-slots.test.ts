import { describe, expect, test } from '@jest/globals';
import type { MonotonicMs } from '../../../../../src/common/domain/instant.ts';
import type { Client } from '../../../../../src/api/http/admission/client.ts';
import { RequestSlots, type EvictableRequest } from '../../../../../src/api/http/admission/request-slots.ts';
import type { Clock } from '../../../../../src/common/ports/clock.ts';

let nowMs = 0;
const clock = { monotonicNow: () => nowMs as MonotonicMs } as Clock;

class FakeRequest implements EvictableRequest {
  bytes = 0;
  startedAt: MonotonicMs | null = nowMs as MonotonicMs;
  isBlocked: boolean;
  isEvicted = false;
  isResponding = (): boolean => false;

  constructor(isBlocked = true) {
    this.isBlocked = isBlocked;
  }

  transferredBytes(): number {
    return this.bytes;
  }

  isBlockedOnClient(): boolean {
    return this.isBlocked;
  }

  evict(): void {
    this.isEvicted = true;
  }
}

/** Advances the clock while each request transfers data at its given rate in bytes per second. */
function advance(seconds: number, rates: readonly (readonly [FakeRequest, number])[]): void {
  nowMs += seconds * 1000;
  for (const [request, rate] of rates) request.bytes += seconds * rate;
}

const user = (key: string): Client => ({ key, groups: [], isAnonymous: false });
const anonymous = (key: string): Client => ({ key, groups: ['anonymous'], isAnonymous: true });

const acquireMany = (slots: RequestSlots, client: string, count: number): FakeRequest[] =>
  Array.from({ length: count }, () => {
    const request = new FakeRequest();
    expect(slots.acquire(request, user(client))).not.toBeNull();
    return request;
  });

describe('RequestSlots', () => {
  test('keeps slots free for other clients, and releases idempotently', () => {
    const slots = new RequestSlots(clock, 8);
    const releases = Array.from({ length: 6 }, () => slots.acquire(new FakeRequest(), user('a')));
    expect(slots.acquire(new FakeRequest(), user('a'))).toBeNull();
    expect(slots.acquire(new FakeRequest(), user('b'))).not.toBeNull();
    releases[0]?.();
    releases[0]?.();
    expect(slots.usedCount).toBe(6);
    expect(slots.acquire(new FakeRequest(), user('a'))).not.toBeNull();
    expect(slots.acquire(new FakeRequest(), user('a'))).toBeNull();
  });

  test('gives all anonymous clients together the share of one user', () => {
    const slots = new RequestSlots(clock, 100);
    for (let i = 0; i < 200; i++) slots.acquire(new FakeRequest(), anonymous(String(i)));
    expect(slots.usedCount).toBe(75);
  });

  test('keeps slots free for other anonymous clients', () => {
    const slots = new RequestSlots(clock, 100);
    for (let i = 0; i < 200; i++) slots.acquire(new FakeRequest(), anonymous('1'));
    expect(slots.usedCount).toBe(60);
    expect(slots.acquire(new FakeRequest(), anonymous('2'))).not.toBeNull();
  });

  test("an anonymous client does not evict a user's slow request, but another user does", () => {
    const slots = new RequestSlots(clock, 1);
    acquireMany(slots, 'a', 1);
    advance(3, []);
    expect(slots.acquire(new FakeRequest(), anonymous('1'))).toBeNull();
    expect(slots.acquire(new FakeRequest(), user('b'))).not.toBeNull();
  });

  test("a visitor that has used up its share does not evict another visitor's paused request", () => {
    const slots = new RequestSlots(clock, 100);
    const paused = new FakeRequest();
    slots.acquire(paused, anonymous('1'));
    advance(3, []);
    for (let i = 0; i < 200; i++) slots.acquire(new FakeRequest(), anonymous('2'));
    expect(paused.isEvicted).toBe(false);
  });

  test('a download that seems paused is evicted only if its own client has used up its share', () => {
    const slots = new RequestSlots(clock, 100);
    const downloads = [...acquireMany(slots, 'a', 1), ...acquireMany(slots, 'b', 1)];
    for (const download of downloads) download.isResponding = () => true;
    advance(3, []);
    for (let i = 0; i < 200; i++) slots.acquire(new FakeRequest(false), user('b'));
    expect(downloads.map(({ isEvicted }) => isEvicted)).toEqual([false, true]);
  });

  test('a visitor evicts a slow request once its group has no slot left', () => {
    const slots = new RequestSlots(clock, 100);
    for (let i = 0; i < 200; i++) slots.acquire(new FakeRequest(), anonymous(String(i)));
    advance(3, []);
    expect(slots.acquire(new FakeRequest(), anonymous('new'))).not.toBeNull();
  });

  test('evicts the slowest request first, and never evicts a request above the minimum transfer rate', () => {
    const slots = new RequestSlots(clock, 4);
    const [slow, fast, slowest] = acquireMany(slots, 'a', 3) as [FakeRequest, FakeRequest, FakeRequest];
    advance(3, [
      [slow, 8_000],
      [fast, 100_000],
      [slowest, 1_000],
    ]);
    expect(slots.acquire(new FakeRequest(), user('a'))).not.toBeNull();
    expect([slow.isEvicted, fast.isEvicted, slowest.isEvicted]).toEqual([false, false, true]);
    expect(slots.acquire(new FakeRequest(), user('a'))).not.toBeNull();
    expect([slow.isEvicted, fast.isEvicted]).toEqual([true, false]);
    expect(slots.acquire(new FakeRequest(), user('a'))).toBeNull();
    expect(slots.usedCount).toBe(3);
  });

  test('evicts a formerly fast request only after it has been slow for a full measurement window', () => {
    const slots = new RequestSlots(clock, 1);
    const [request] = acquireMany(slots, 'a', 1) as [FakeRequest];
    advance(3, [[request, 1_000_000]]);
    expect(slots.acquire(new FakeRequest(), user('a'))).toBeNull();
    advance(3, [[request, 1_000]]);
    expect(slots.acquire(new FakeRequest(), user('a'))).not.toBeNull();
    expect(request.isEvicted).toBe(true);
  });

  test('does not evict a request that is, or recently was, waiting on the server', () => {
    const slots = new RequestSlots(clock, 1);
    const request = new FakeRequest(false);
    slots.acquire(request, user('a'));
    advance(60, []);
    expect(slots.acquire(new FakeRequest(), user('b'))).toBeNull();
    request.isBlocked = true;
    advance(3, []);
    expect(slots.acquire(new FakeRequest(), user('b'))).toBeNull();
    advance(3, []);
    request.isBlocked = false;
    expect(slots.acquire(new FakeRequest(), user('b'))).toBeNull();
    expect(request.isEvicted).toBe(false);
  });

  test('does not evict a request that is queued or has just started', () => {
    const slots = new RequestSlots(clock, 1);
    const [request] = acquireMany(slots, 'a', 1) as [FakeRequest];
    advance(60, []);
    request.startedAt = null;
    expect(slots.acquire(new FakeRequest(), user('b'))).toBeNull();
    advance(3, []);
    request.startedAt = nowMs as MonotonicMs;
    advance(1, []);
    expect(slots.acquire(new FakeRequest(), user('b'))).toBeNull();
    advance(2, []);
    expect(slots.acquire(new FakeRequest(), user('b'))).not.toBeNull();
  });

  test('does not rescan the slots for every rejected request', () => {
    const slots = new RequestSlots(clock, 1);
    let checkCount = 0;
    const request = new FakeRequest();
    request.isBlockedOnClient = () => {
      checkCount++;
      return false;
    };
    slots.acquire(request, user('a'));
    nowMs += 10_000;
    for (let i = 0; i < 1000; i++) expect(slots.acquire(new FakeRequest(), user('b'))).toBeNull();
    expect(checkCount).toBeLessThan(5);
  });
});

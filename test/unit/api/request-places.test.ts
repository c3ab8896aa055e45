import { describe, expect, test } from '@jest/globals';
import type { MonotonicMs } from '../../../src/common/domain/instant.ts';
import { RequestPlaces, type PlacedRequest } from '../../../src/api/http/request-places.ts';
import type { Clock } from '../../../src/common/ports/clock.ts';

let nowMs = 0;
const clock = { monotonicNow: () => nowMs as MonotonicMs } as Clock;

class FakeRequest implements PlacedRequest {
  bytes = 0;
  begunAt: MonotonicMs | null = nowMs as MonotonicMs;
  isAwaited: boolean;
  isCut = false;

  constructor(isAwaited = true) {
    this.isAwaited = isAwaited;
  }

  movedBytes(): number {
    return this.bytes;
  }

  isClientAwaited(): boolean {
    return this.isAwaited;
  }

  cut(): void {
    this.isCut = true;
  }
}

/** Advances the clock while each request transfers data at its given rate in bytes per second. */
function advance(seconds: number, rates: readonly (readonly [FakeRequest, number])[]): void {
  nowMs += seconds * 1000;
  for (const [request, rate] of rates) request.bytes += seconds * rate;
}

const acquireMany = (slots: RequestPlaces, client: string, count: number): FakeRequest[] =>
  Array.from({ length: count }, () => {
    const request = new FakeRequest();
    expect(slots.take(request, client)).not.toBeNull();
    return request;
  });

describe('RequestSlots', () => {
  test('keeps slots free for other clients, and releases idempotently', () => {
    const slots = new RequestPlaces(clock, 8);
    const releases = Array.from({ length: 6 }, () => slots.take(new FakeRequest(), 'a'));
    expect(slots.take(new FakeRequest(), 'a')).toBeNull();
    expect(slots.take(new FakeRequest(), 'b')).not.toBeNull();
    releases[0]?.();
    releases[0]?.();
    expect(slots.takenCount).toBe(6);
    expect(slots.take(new FakeRequest(), 'a')).not.toBeNull();
    expect(slots.take(new FakeRequest(), 'a')).toBeNull();
  });

  test('evicts the slowest request first, and never one above the minimum rate', () => {
    const slots = new RequestPlaces(clock, 4);
    const [slow, fast, slowest] = acquireMany(slots, 'a', 3) as [FakeRequest, FakeRequest, FakeRequest];
    advance(3, [
      [slow, 8_000],
      [fast, 100_000],
      [slowest, 1_000],
    ]);
    expect(slots.take(new FakeRequest(), 'a')).not.toBeNull();
    expect([slow.isCut, fast.isCut, slowest.isCut]).toEqual([false, false, true]);
    expect(slots.take(new FakeRequest(), 'a')).not.toBeNull();
    expect([slow.isCut, fast.isCut]).toEqual([true, false]);
    expect(slots.take(new FakeRequest(), 'a')).toBeNull();
    expect(slots.takenCount).toBe(3);
  });

  test('evicts a request that slows down only after a slow measurement window', () => {
    const slots = new RequestPlaces(clock, 1);
    const [request] = acquireMany(slots, 'a', 1) as [FakeRequest];
    advance(3, [[request, 1_000_000]]);
    expect(slots.take(new FakeRequest(), 'a')).toBeNull();
    advance(3, [[request, 1_000]]);
    expect(slots.take(new FakeRequest(), 'a')).not.toBeNull();
    expect(request.isCut).toBe(true);
  });

  test('does not evict a request that is, or recently was, waiting on the server', () => {
    const slots = new RequestPlaces(clock, 1);
    const request = new FakeRequest(false);
    slots.take(request, 'a');
    advance(60, []);
    expect(slots.take(new FakeRequest(), 'b')).toBeNull();
    request.isAwaited = true;
    advance(3, []);
    expect(slots.take(new FakeRequest(), 'b')).toBeNull();
    advance(3, []);
    request.isAwaited = false;
    expect(slots.take(new FakeRequest(), 'b')).toBeNull();
    expect(request.isCut).toBe(false);
  });

  test('does not evict a request that is queued or has just started', () => {
    const slots = new RequestPlaces(clock, 1);
    const [request] = acquireMany(slots, 'a', 1) as [FakeRequest];
    advance(60, []);
    request.begunAt = null;
    expect(slots.take(new FakeRequest(), 'b')).toBeNull();
    advance(3, []);
    request.begunAt = nowMs as MonotonicMs;
    advance(1, []);
    expect(slots.take(new FakeRequest(), 'b')).toBeNull();
    advance(2, []);
    expect(slots.take(new FakeRequest(), 'b')).not.toBeNull();
  });

  test('does not rescan the slots for every rejected request', () => {
    const slots = new RequestPlaces(clock, 1);
    let checkCount = 0;
    const request = new FakeRequest();
    request.isClientAwaited = () => {
      checkCount++;
      return false;
    };
    slots.take(request, 'a');
    nowMs += 10_000;
    for (let i = 0; i < 1000; i++) expect(slots.take(new FakeRequest(), 'b')).toBeNull();
    expect(checkCount).toBeLessThan(5);
  });
});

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

/** Lets seconds pass in which each of the requests moves as many bytes a second as it says. */
function pass(seconds: number, rates: readonly (readonly [FakeRequest, number])[]): void {
  nowMs += seconds * 1000;
  for (const [request, rate] of rates) request.bytes += seconds * rate;
}

const takeMany = (places: RequestPlaces, client: string, count: number): FakeRequest[] =>
  Array.from({ length: count }, () => {
    const request = new FakeRequest();
    expect(places.take(request, client)).not.toBeNull();
    return request;
  });

describe('places for requests', () => {
  test('are never all for one client, and come back once', () => {
    const places = new RequestPlaces(clock, 8);
    const leave = Array.from({ length: 6 }, () => places.take(new FakeRequest(), 'a'));
    expect(places.take(new FakeRequest(), 'a')).toBeNull();
    expect(places.take(new FakeRequest(), 'b')).not.toBeNull();
    leave[0]?.();
    leave[0]?.();
    expect(places.takenCount).toBe(6);
    expect(places.take(new FakeRequest(), 'a')).not.toBeNull();
    expect(places.take(new FakeRequest(), 'a')).toBeNull();
  });

  test('are taken from the slowest clients first, and never from one that is fast enough', () => {
    const places = new RequestPlaces(clock, 4);
    const [slow, fast, slowest] = takeMany(places, 'a', 3) as [FakeRequest, FakeRequest, FakeRequest];
    pass(3, [
      [slow, 8_000],
      [fast, 100_000],
      [slowest, 1_000],
    ]);
    expect(places.take(new FakeRequest(), 'a')).not.toBeNull();
    expect([slow.isCut, fast.isCut, slowest.isCut]).toEqual([false, false, true]);
    expect(places.take(new FakeRequest(), 'a')).not.toBeNull();
    expect([slow.isCut, fast.isCut]).toEqual([true, false]);
    expect(places.take(new FakeRequest(), 'a')).toBeNull();
    expect(places.takenCount).toBe(3);
  });

  test('are not taken from a client that began fast and has become slow until that shows', () => {
    const places = new RequestPlaces(clock, 1);
    const [request] = takeMany(places, 'a', 1) as [FakeRequest];
    pass(3, [[request, 1_000_000]]);
    expect(places.take(new FakeRequest(), 'a')).toBeNull();
    pass(3, [[request, 1_000]]);
    expect(places.take(new FakeRequest(), 'a')).not.toBeNull();
    expect(request.isCut).toBe(true);
  });

  test('are not taken from clients that wait for the node, or did until now', () => {
    const places = new RequestPlaces(clock, 1);
    const request = new FakeRequest(false);
    places.take(request, 'a');
    pass(60, []);
    expect(places.take(new FakeRequest(), 'b')).toBeNull();
    request.isAwaited = true;
    pass(3, []);
    expect(places.take(new FakeRequest(), 'b')).toBeNull();
    pass(3, []);
    request.isAwaited = false;
    expect(places.take(new FakeRequest(), 'b')).toBeNull();
    expect(request.isCut).toBe(false);
  });

  test('are not taken from clients whose requests the node has only just begun', () => {
    const places = new RequestPlaces(clock, 1);
    const [request] = takeMany(places, 'a', 1) as [FakeRequest];
    pass(60, []);
    request.begunAt = null;
    expect(places.take(new FakeRequest(), 'b')).toBeNull();
    pass(3, []);
    request.begunAt = nowMs as MonotonicMs;
    pass(1, []);
    expect(places.take(new FakeRequest(), 'b')).toBeNull();
    pass(2, []);
    expect(places.take(new FakeRequest(), 'b')).not.toBeNull();
  });

  test('are not looked through for each request that is refused', () => {
    const places = new RequestPlaces(clock, 1);
    let looks = 0;
    const request = new FakeRequest();
    request.isClientAwaited = () => {
      looks++;
      return false;
    };
    places.take(request, 'a');
    nowMs += 10_000;
    for (let i = 0; i < 1000; i++) expect(places.take(new FakeRequest(), 'b')).toBeNull();
    expect(looks).toBeLessThan(5);
  });
});

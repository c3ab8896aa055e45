import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { identifyClient, type Client } from '../../../../../src/api/http/admission/client.ts';
import { ANONYMOUS, createAdminUser } from '../../../../../src/iam/access/principal.ts';
import {
  BUDGET_BYTES,
  MAX_WAIT_MS,
  MemoryBudget,
  MIN_HOLD_MS,
} from '../../../../../src/api/http/admission/memory-budget.ts';
import { RequestMemory } from '../../../../../src/api/http/admission/request-memory.ts';
import type { MonotonicMs, WallMs } from '../../../../../src/common/domain/instant.ts';
import type { Clock } from '../../../../../src/common/ports/clock.ts';

const MIB = 2 ** 20;
const clock: Clock = {
  monotonicNow: () => Date.now() as MonotonicMs,
  wallNow: () => Date.now() as WallMs,
  after: (delayMs, run) => {
    const timer = setTimeout(run, delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
};
let budget: MemoryBudget;
let heap: { live: number; garbage: number; collectionCount: number };

beforeEach(() => {
  jest.useFakeTimers();
  heap = { live: 0.1, garbage: 0, collectionCount: 0 };
  budget = new MemoryBudget(clock, {
    measureUsage: () => heap.live + heap.garbage,
    collectGarbage: () => {
      heap.garbage = 0;
      heap.collectionCount++;
    },
  });
});
afterEach(() => void jest.useRealTimers());

/** A client whose name starts with a digit is anonymous. */
class FakeRequest {
  readonly client: Client;
  readonly memory: RequestMemory;
  readonly accessChecks = { recheckIfDue: () => Promise.resolve() };
  readonly metrics = undefined;
  state: 'waiting' | 'running' | 'rejected' | 'evicted' = 'waiting';
  isConnected = true;
  isStalled = false;

  /** @param visitor - The address and the link of the holder of a presigned URL. */
  constructor(client: string, mebibytes: number, visitor = '') {
    const isAnonymous = /^\d/.test(client);
    const principal = isAnonymous ? ANONYMOUS : createAdminUser(client);
    const identity = { principal, isPresigned: visitor !== '', signatureValue: visitor };
    this.client = identifyClient(identity, { remote: { address: visitor || client, scheme: 'http' } });
    this.memory = new RequestMemory(budget, this);
    this.memory.reserve(mebibytes * MIB).then(
      () => (this.state = 'running'),
      () => (this.state = 'rejected'),
    );
  }

  isClientWaiting = (): boolean => this.isConnected;
  isResponding = (): boolean => false;
  transferredBytes = (): number => 0;
  isBlockedOnClient = (): boolean => this.isStalled;
  waitUntilDequeued = (ready: Promise<void>): Promise<boolean> => ready.then(this.isClientWaiting);

  evict(): void {
    this.state = 'evicted';
    this.memory.release();
  }
}

async function send(client: string, mebibytes: number, count = 1): Promise<FakeRequest[]> {
  const requests = Array.from({ length: count }, () => new FakeRequest(client, mebibytes));
  await jest.advanceTimersByTimeAsync(1);
  return requests;
}

const count = (requests: readonly FakeRequest[], state: FakeRequest['state']): number =>
  requests.filter((request) => request.state === state).length;

test('one client gets half of the budget, and its queue does not delay another client', async () => {
  const greedy = await send('anna', 16, 20);
  expect(count(greedy, 'running')).toBe(8);
  expect(count(await send('ben', 16), 'running')).toBe(1);
});

test('a queued request starts when memory is released', async () => {
  const requests = await send('anna', 64, 3);
  requests[0]?.memory.release();
  await jest.advanceTimersByTimeAsync(1);
  expect(count(requests, 'running')).toBe(3);
  for (const { memory } of requests) memory.release();
  expect(budget.usedBytes).toBe(0);
});

test('anonymous clients leave half of the budget to users, however many addresses they have', async () => {
  for (let address = 0; address < 200; address++) await send(String(address), 1, 5);
  expect(budget.usedBytes).toBeLessThanOrEqual(BUDGET_BYTES / 2);
  expect(count(await send('anna', 64), 'running')).toBe(1);
});

test('waiting anonymous requests leave room in the queue for a user', async () => {
  for (let address = 0; address < 12; address++) await send(String(address), 16, 200);
  expect(count(await send('anna', 64, 20), 'rejected')).toBe(0);
});

test('a request that holds memory grows or fails at once, and never waits', async () => {
  const [{ memory }] = (await send('anna', 64, 2)) as [FakeRequest];
  await memory.reserve(128 * MIB);
  await expect(memory.reserve(129 * MIB)).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
  expect(budget.usedBytes).toBe(192 * MIB);
});

test('only the response to a read can be rejected', async () => {
  const [{ memory }] = (await send('anna', 1)) as [FakeRequest];
  expect(() => memory.holdResponse(BUDGET_BYTES, true)).toThrow('Too many');
  memory.holdResponse(BUDGET_BYTES, false);
  expect(budget.usedBytes).toBe(BUDGET_BYTES);
});

test('the queue is bounded in length and time, and drops clients that disconnect', async () => {
  const requests = await send('anna', 64, 800);
  expect([count(requests, 'running'), count(requests, 'waiting')]).toEqual([2, 768]);
  for (const request of requests.slice(2, 70)) request.isConnected = false;
  await jest.advanceTimersByTimeAsync(1000);
  expect(count(requests, 'waiting')).toBe(700);
  await jest.advanceTimersByTimeAsync(MAX_WAIT_MS);
  expect(count(requests, 'waiting')).toBe(0);
  expect(budget.usedBytes).toBe(128 * MIB);
  expect(jest.getTimerCount()).toBe(0);
});

test('small requests cannot overtake a large one forever', async () => {
  const small = [...(await send('anna', 8, 100)), ...(await send('ben', 8, 100))];
  const large = await send('carl', 64);
  for (const { memory } of small.slice(0, 12)) memory.release();
  await jest.advanceTimersByTimeAsync(1);
  expect(count(large, 'running')).toBe(1);
});

test.each([
  { client: 'carl', isStalled: true, evicted: 2 },
  { client: 'carl', isStalled: false, evicted: 0 },
  { client: 'anna', isStalled: true, evicted: 0 },
  { client: '10.0.0.1', isStalled: true, evicted: 0 },
])('$client evicts $evicted requests of users (stalled: $isStalled)', async ({ client, isStalled, evicted }) => {
  const holders = [...(await send('anna', 32, 4)), ...(await send('ben', 32, 2))];
  for (const holder of holders) holder.isStalled = isStalled;
  const waiter = await send(client, 64);
  await jest.advanceTimersByTimeAsync(MIN_HOLD_MS - 1000);
  expect(count(holders, 'evicted')).toBe(0);
  await jest.advanceTimersByTimeAsync(2000);
  expect([count(holders.slice(0, 4), 'evicted'), count(holders.slice(4), 'evicted')]).toEqual([evicted, 0]);
  expect(count(waiter, 'running')).toBe(evicted > 0 ? 1 : 0);
});

test.each([0.1, 0.9])('a response is never evicted, with %d of the heap in use', async (live) => {
  const holders = [...(await send('anna', 32, 4)), ...(await send('ben', 32, 2))];
  for (const holder of holders) Object.assign(holder, { isStalled: true, isResponding: () => true });
  heap.live = live;
  const waiter = await send('carl', 64);
  await jest.advanceTimersByTimeAsync(MAX_WAIT_MS + 1000);
  expect([count(holders, 'running'), count(waiter, 'rejected')]).toEqual([6, 1]);
});

test('a request body is evicted only once it has become slow', async () => {
  const startMs = Date.now();
  const holders = [...(await send('anna', 32, 4)), ...(await send('ben', 32, 2))];
  const transferredBytes = (): number => 100 * Math.min(Date.now() - startMs, 10_000);
  for (const holder of holders) Object.assign(holder, { isStalled: true, transferredBytes });
  const waiter = await send('carl', 64);
  await jest.advanceTimersByTimeAsync(10_000);
  expect(count(holders, 'evicted')).toBe(0);
  await jest.advanceTimersByTimeAsync(MIN_HOLD_MS + 1000);
  expect([count(holders, 'evicted'), count(waiter, 'running')]).toEqual([2, 1]);
});

test('streams leave room for the largest request, and for the small stream of another client', async () => {
  const stream = async (client: string, mebibytes: number): Promise<RequestMemory> => {
    const [{ memory }] = (await send(client, 1)) as [FakeRequest];
    await memory.reserve(mebibytes * MIB);
    try {
      memory.holdStream(mebibytes * MIB);
    } catch (error) {
      memory.release();
      throw error;
    }
    return memory;
  };
  const lone = await stream('anna', 150);
  await expect(stream('ben', 5)).rejects.toThrow('Too many large archives');
  lone.release();
  for (const client of ['anna', 'ben']) await stream(client, 56);
  await expect(stream('anna', 1)).rejects.toThrow('Too many large archives');
  await stream('carl', 1);
  expect(count(await send('dora', 64), 'running')).toBe(1);
});

test('a slow request is not evicted if that would not make room', async () => {
  await send('anna', 32, 4);
  await send('ben', 32);
  const [upload] = (await send('dora', 1)) as [FakeRequest];
  upload.isStalled = true;
  const waiter = await send('carl', 64);
  await jest.advanceTimersByTimeAsync(2 * MIN_HOLD_MS);
  expect([upload.state, waiter[0]?.state]).toEqual(['running', 'waiting']);
});

test('a client that holds a little memory still gets slow requests evicted', async () => {
  const holders = [...(await send('anna', 32, 4)), ...(await send('ben', 32, 2))];
  const download = await send('carl', 0.125);
  for (const holder of [...holders, ...download]) holder.isStalled = true;
  const listing = await send('carl', 50);
  await jest.advanceTimersByTimeAsync(MIN_HOLD_MS + 1000);
  expect([download[0]?.state, listing[0]?.state]).toEqual(['running', 'running']);
});

test("the holders of presigned URLs cannot use up the signer's share", async () => {
  const completions = Array.from({ length: 10 }, (_, i) => new FakeRequest('anna', 36, `10.0.0.${i}`));
  expect(count(await send('anna', 50), 'running')).toBe(1);
  expect(count(completions, 'running')).toBe(3);
});

test('the holder of one presigned URL leaves memory for the holders of others', async () => {
  for (let i = 0; i < 50; i++) new FakeRequest('anna', 8, '10.0.0.1');
  const other = new FakeRequest('anna', 36, '10.0.0.2');
  await jest.advanceTimersByTimeAsync(1);
  expect(other.state).toBe('running');
});

test('a nearly full heap admits one large request and small ones, and the rest once it has room', async () => {
  heap.live = 0.9;
  const large = await send('anna', 1, 3);
  expect(count(large, 'running')).toBe(1);
  expect(count(await send('anna', 1 / 32), 'running')).toBe(1);
  expect(heap.collectionCount).toBe(1);
  heap.live = 0.1;
  heap.garbage = 0.8;
  await jest.advanceTimersByTimeAsync(2_000);
  expect(count(large, 'running')).toBe(3);
});

test('garbage delays no request, and only a nearly full heap is collected', async () => {
  await send('anna', 1, 3);
  expect(heap.collectionCount).toBe(0);
  heap.garbage = 0.8;
  expect(count(await send('anna', 1, 3), 'running')).toBe(3);
});

test('a nearly full heap keeps reservations from growing, but not responses from being sent', async () => {
  const [request] = await send('anna', 1, 2);
  heap.live = 0.9;
  await expect(request?.memory.reserve(2 * MIB)).rejects.toThrow('Too many large requests');
  expect(() => request?.memory.holdResponse(2 * MIB, true)).not.toThrow();
});

test('a nearly full heap evicts stalled requests although the budget has room', async () => {
  const stalled = await send('anna', 1, 3);
  for (const request of stalled) request.isStalled = true;
  heap.live = 0.9;
  const waiting = await send('ben', 1);
  await jest.advanceTimersByTimeAsync(MIN_HOLD_MS + 1_000);
  expect([count(stalled, 'evicted'), count(waiting, 'running')]).toEqual([3, 1]);
});

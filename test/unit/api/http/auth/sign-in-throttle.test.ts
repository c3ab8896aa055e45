import type { HttpRequest } from '../../../../../src/common/ports/http-exchange.ts';
import { beforeEach, expect, test } from '@jest/globals';
import type { MonotonicMs, WallMs } from '../../../../../src/common/domain/instant.ts';
import { resolveClient } from '../../../../../src/api/http/request/remote-client.ts';
import { getContext } from '../../../../../src/api/http/request/request-context.ts';
import { SignInThrottle, type Attempt } from '../../../../../src/api/http/auth/sign-in-throttle.ts';
import { RecordingMeter } from '../../../../support/recording-meter.ts';
import { createFakeRequest } from '../../../../support/fake-request.ts';

let nowMs: number;
let delays: number[];
let meter: RecordingMeter;
let throttle: SignInThrottle;
beforeEach(() => {
  nowMs = 0;
  delays = [];
  const after = (delayMs: number, run: () => void) => {
    delays.push(delayMs);
    run();
    return { cancel: () => undefined };
  };
  const clock = { monotonicNow: () => nowMs as MonotonicMs, wallNow: () => 0 as WallMs, after };
  meter = new RecordingMeter();
  throttle = new SignInThrottle(clock, meter);
});

const connect = (remoteAddress = '192.0.2.1'): HttpRequest => createFakeRequest({ socket: { remoteAddress } });
const isAllowed = (attempt: Partial<Attempt>, req = connect()): Promise<boolean> =>
  throttle.check(req, { mechanism: 'token', keyId: 'app', isValid: false, ...attempt }).then(
    () => true,
    () => false,
  );
/** Sends invalid credentials until an attempt is throttled, and returns how many attempts were allowed. */
async function exhaustAttempts(req = connect()): Promise<number> {
  let count = 0;
  while (count < 1000 && (await isAllowed({}, req))) count++;
  return count;
}

test("failed attempts are delayed, then rejected, and later allowed at the token bucket's refill rate", async () => {
  expect(await exhaustAttempts()).toBe(22);
  expect(delays).toEqual([1000, 2000]);
  nowMs += 10_000;
  expect(await exhaustAttempts()).toBe(10);
});

test('valid credentials are rejected while the client is throttled, and accepted afterward', async () => {
  await exhaustAttempts();
  expect(await isAllowed({ isValid: true })).toBe(false);
  nowMs += 1000;
  expect(await isAllowed({ isValid: true })).toBe(true);
});

test('addresses that are forged through a trusted proxy share one limit, which spares verified clients', async () => {
  const forward = (claimed: string, actual: string): HttpRequest => {
    const context = getContext(connect('10.0.0.1'));
    context.remote = resolveClient(context.remote, { 'x-forwarded-for': claimed, 'x-real-ip': actual }, ['10.0.0.1']);
    return context.req;
  };
  const guesses = Array.from({ length: 50 }, (_, i) => isAllowed({}, forward(`203.0.113.${i}`, '192.0.2.1')));
  expect((await Promise.all(guesses)).filter(Boolean)).toHaveLength(22);
  expect(await isAllowed({ isValid: true }, forward('192.0.2.2', '192.0.2.2'))).toBe(true);
  expect(await isAllowed({ isValid: true }, connect('10.0.0.1'))).toBe(true);
});

test('successes neither consume nor restore attempts', async () => {
  for (let i = 0; i < 10; i++) await isAllowed({});
  for (let i = 0; i < 100; i++) await isAllowed({ isValid: true });
  expect(await exhaustAttempts()).toBe(12);
});

test('throttling applies to the whole IPv6 /64, but not to other addresses, keys or mechanisms', async () => {
  await exhaustAttempts(connect('2001:db8::1'));
  expect(await isAllowed({ isValid: true }, connect('2001:db8::2'))).toBe(false);
  expect(await isAllowed({ isValid: true }, connect('2001:db8:1::1'))).toBe(true);
  expect(await isAllowed({ isValid: true, keyId: 'other' }, connect('2001:db8::1'))).toBe(true);
  expect(await isAllowed({ isValid: true, mechanism: 'signature' }, connect('2001:db8::1'))).toBe(true);
});

test('an authenticated connection is exempt from throttling until it sends invalid credentials', async () => {
  const [authenticated, presigned] = [connect(), connect()];
  await isAllowed({ isValid: true }, authenticated);
  await isAllowed({ isValid: true, isDelegated: true }, presigned);
  await exhaustAttempts();
  expect(await isAllowed({ isValid: true }, authenticated)).toBe(true);
  expect(await isAllowed({ isValid: true }, presigned)).toBe(false);
  expect(await isAllowed({}, authenticated)).toBe(false);
  expect(await isAllowed({ isValid: true }, authenticated)).toBe(false);
});

test('a connection authenticated with one key is not exempt for another key', async () => {
  const req = connect();
  await isAllowed({ isValid: true, keyId: 'other' }, req);
  await exhaustAttempts();
  expect(await isAllowed({ isValid: true }, req)).toBe(false);
});

test('the failure metric does not reveal whether a throttled attempt had valid credentials', async () => {
  await exhaustAttempts();
  const countFailures = (): number => meter.value('dht_gateway_sign_in_failures_total', { mechanism: 'token' });
  const before = countFailures();
  await isAllowed({});
  expect([before > 0, countFailures()]).toEqual([true, before]);
});

test('evicts the least recently used token bucket when there are more than 10,000', async () => {
  await exhaustAttempts();
  for (let i = 0; i < 10_000; i++) await isAllowed({}, connect(`10.0.${i >> 8}.${i & 255}`));
  expect(await isAllowed({})).toBe(true);
});

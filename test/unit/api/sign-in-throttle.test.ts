import type { IncomingMessage } from 'node:http';
import { beforeEach, expect, test } from '@jest/globals';
import type { MonotonicMs, WallMs } from '../../../src/common/domain/instant.ts';
import { SignInThrottle, type Attempt } from '../../../src/api/http/sign-in-throttle.ts';
import { RecordingMeter } from '../../support/recording-meter.ts';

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

const connect = (remoteAddress = '192.0.2.1'): IncomingMessage => ({ socket: { remoteAddress } }) as IncomingMessage;
const isAllowed = (attempt: Partial<Attempt>, req = connect()): Promise<boolean> =>
  throttle.check(req, { mechanism: 'token', keyId: 'app', isValid: false, ...attempt }).then(
    () => true,
    () => false,
  );
/** Guesses until an attempt is rejected, and returns how many were allowed. */
async function exhaust(req = connect()): Promise<number> {
  let count = 0;
  while (count < 1000 && (await isAllowed({}, req))) count++;
  return count;
}

test('guesses are delayed, then rejected, and then allowed at the refill rate', async () => {
  expect(await exhaust()).toBe(22);
  expect(delays).toEqual([1000, 2000]);
  nowMs += 10_000;
  expect(await exhaust()).toBe(10);
});

test('a correct guess is rejected like a wrong one while throttled, and works later', async () => {
  await exhaust();
  expect(await isAllowed({ isValid: true })).toBe(false);
  nowMs += 1000;
  expect(await isAllowed({ isValid: true })).toBe(true);
});

test('successes neither consume nor restore attempts', async () => {
  for (let i = 0; i < 10; i++) await isAllowed({});
  for (let i = 0; i < 100; i++) await isAllowed({ isValid: true });
  expect(await exhaust()).toBe(12);
});

test('other addresses, keys and mechanisms are not affected, but the same IPv6 /64 is', async () => {
  await exhaust(connect('2001:db8::1'));
  expect(await isAllowed({ isValid: true }, connect('2001:db8::2'))).toBe(false);
  expect(await isAllowed({ isValid: true }, connect('2001:db8:1::1'))).toBe(true);
  expect(await isAllowed({ isValid: true, keyId: 'other' }, connect('2001:db8::1'))).toBe(true);
  expect(await isAllowed({ isValid: true, mechanism: 'signature' }, connect('2001:db8::1'))).toBe(true);
});

test('an authenticated connection is exempt until it fails', async () => {
  const [authenticated, presigned] = [connect(), connect()];
  await isAllowed({ isValid: true }, authenticated);
  await isAllowed({ isValid: true, isDelegated: true }, presigned);
  await exhaust();
  expect(await isAllowed({ isValid: true }, authenticated)).toBe(true);
  expect(await isAllowed({ isValid: true }, presigned)).toBe(false);
  expect(await isAllowed({}, authenticated)).toBe(false);
  expect(await isAllowed({ isValid: true }, authenticated)).toBe(false);
});

test('a connection authenticated as one user is not exempt for another user', async () => {
  const req = connect();
  await isAllowed({ isValid: true, user: 'anna' }, req);
  await exhaust();
  expect(await isAllowed({ isValid: true, user: 'root' }, req)).toBe(false);
});

test('the failure metric does not reveal whether a rejected guess was correct', async () => {
  await exhaust();
  const failures = (): number => meter.value('dht_gateway_sign_in_failures_total', { mechanism: 'token' });
  const before = failures();
  await isAllowed({});
  expect([before > 0, failures()]).toEqual([true, before]);
});

test('evicts the least recently used token bucket when there are more than 10,000', async () => {
  await exhaust();
  for (let i = 0; i < 10_000; i++) await isAllowed({}, connect(`10.0.${i >> 8}.${i & 255}`));
  expect(await isAllowed({})).toBe(true);
});

/** The CORS headers of errors and of requests without an origin. s3-requests.test.ts covers the matching of rules. */
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { RequestContext } from '../../../src/api/http/request/request-context.ts';
import { PendingSlots } from '../../../src/api/http/admission/pending-slots.ts';
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { buildPresignedQuery } from '../../support/sign-request.ts';

const ORIGIN = 'https://app.example';
const ALLOW_ORIGIN = 'access-control-allow-origin';
const key = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
const CORS =
  `<CORSConfiguration><CORSRule><AllowedOrigin>${ORIGIN}</AllowedOrigin><AllowedMethod>GET</AllowedMethod>` +
  '<AllowedMethod>PUT</AllowedMethod><ExposeHeader>ETag</ExposeHeader></CORSRule></CORSConfiguration>';

let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/photos');
  await gateway.send('PUT', '/photos?cors', { body: CORS });
  await gateway.send('PUT', '/photos/a', { body: 'a' });
});
afterAll(() => gateway.stop());
afterEach(() => void jest.restoreAllMocks());

/** Sends a request from the allowed origin, from another one, and without one. */
async function expectCors(status: number, target: string, init: { key?: string; headers?: object } = { key }) {
  const results: unknown[] = [];
  for (const origin of [{ origin: ORIGIN }, { origin: 'https://other.example' }, {}]) {
    const response = await gateway.sendWithToken('GET', target, { ...init, headers: { ...init.headers, ...origin } });
    results.push([response.status, response.headers.get(ALLOW_ORIGIN), response.headers.get('vary')?.split(',')[0]]);
  }
  expect(results).toEqual([ORIGIN, null, null].map((allowed) => [status, allowed, 'Origin']));
}

async function sendPreflight(target: string, origin = ORIGIN): Promise<readonly [number, string | null]> {
  const headers = { origin, 'access-control-request-method': 'PUT' };
  const response = await gateway.sendWithToken('OPTIONS', target, { headers });
  expect(response.headers.get('vary')).toMatch(/^Origin, [^,]*Headers, [^,]*Method$/);
  return [response.status, response.headers.get(ALLOW_ORIGIN)];
}

test.each<[string, number, string, Parameters<typeof expectCors>[2]?]>([
  ['an object', 200, '/photos/a', { key }],
  ['an unmodified object', 304, '/photos/a', { key, headers: { 'if-none-match': '*' } }],
  ['a missing key', 404, '/photos/missing', { key }],
  ['an anonymous request', 403, '/photos/a', {}],
  ['invalid credentials', 403, '/photos/a', { key: 'unknown:secret' }],
  ['a malformed signature', 400, '/photos/a?X-Amz-Algorithm=x&X-Amz-Signature=x', {}],
  ['a malformed key', 400, '/photos/%ff', { key }],
  ['a malformed query', 400, '/photos/a?a=%ff', { key }],
  ['an unimplemented operation', 501, '/photos/a?torrent', { key }],
])('the response to %s follows the rules and varies by origin', (_name, status, target, init) =>
  expectCors(status, target, init),
);

test("an expired URL has AWS's message, for both signature versions", async () => {
  const request = { method: 'GET', host: gateway.host, path: '/photos/a' };
  const v4 = buildPresignedQuery(ROOT_KEY, request, { 'X-Amz-Date': '20200101T000000Z' });
  for (const query of [v4, `AWSAccessKeyId=${ROOT_KEY.id}&Expires=1&Signature=x`]) {
    await expectCors(403, `/photos/a?${query}`, {});
    const response = await gateway.sendWithToken('GET', `/photos/a?${query}`);
    expect(await response.text()).toContain('<Message>Request has expired</Message>');
  }
});

test('an error has the rules that were set last', async () => {
  await gateway.send('DELETE', '/photos?cors');
  const denied = await gateway.sendWithToken('GET', '/photos/a', { key: 'a:b', headers: { origin: ORIGIN } });
  expect(denied.headers.get(ALLOW_ORIGIN)).toBeNull();
  await gateway.send('PUT', '/photos?cors', { body: CORS });
  await expectCors(403, '/photos/a', { key: 'a:b' });
});

const throwing = (code: 'DHT_ERR_NOT_READY' | 'DHT_ERR_NO_QUORUM') => (): never => {
  throw new DhtError(code, 'injected');
};

describe.each<[string, () => unknown]>([
  ['is overloaded', () => jest.spyOn(PendingSlots.prototype, 'acquire').mockReturnValue(false)],
  [
    'is not ready',
    () => jest.spyOn(RequestContext.prototype, 'requireStarted').mockImplementation(throwing('DHT_ERR_NOT_READY')),
  ],
  ['has no quorum', () => jest.spyOn(gateway.registers, 'get').mockImplementation(throwing('DHT_ERR_NO_QUORUM'))],
])('a node that %s', (_name, injectFault) => {
  test('approves the preflight, so that a script can read the error of the actual request', async () => {
    await expectCors(200, '/photos/a');
    injectFault();
    // A bucket-level request invalidates the cached rules.
    await expectCors(503, '/photos');
    await expectCors(503, '/photos/a');
    expect(await sendPreflight('/photos/a')).toEqual([200, ORIGIN]);
    expect(await sendPreflight('/photos/a', 'https://other.example')).toEqual([503, null]);
    expect(await sendPreflight('/unknown/a')).toEqual([503, null]);
  });
});

test('the preflight for an invalid key is approved', async () => {
  expect(await sendPreflight(`/photos/${'a'.repeat(2000)}`)).toEqual([200, ORIGIN]);
});

test('only a request with an origin looks up its bucket for an error', async () => {
  const find = jest.spyOn(gateway.store.buckets, 'find');
  await gateway.sendWithToken('GET', '/photos/a', { key: 'unknown:secret' });
  expect(find).not.toHaveBeenCalled();
  await gateway.sendWithToken('GET', '/photos/missing', { key, headers: { origin: ORIGIN } });
  const countWithOrigin = find.mock.calls.length;
  await gateway.sendWithToken('GET', '/photos/missing', { key });
  expect(find).toHaveBeenCalledTimes(2 * countWithOrigin);
});

test('rejected requests start a bounded number of lookups, and do not wait for a slow one', async () => {
  const { promise, resolve } = Promise.withResolvers<null>();
  const find = jest.spyOn(gateway.store.buckets, 'find').mockReturnValue(promise);
  const send = async (_: unknown, i: number): Promise<number> =>
    (await gateway.sendWithToken('GET', `/bucket-${i}/a`, { key: 'a:b', headers: { origin: ORIGIN } })).status;
  expect(new Set(await Promise.all(Array.from({ length: 20 }, send)))).toEqual(new Set([403]));
  expect(find).toHaveBeenCalledTimes(16);
  resolve(null);
});

test('STS and missing buckets vary by origin too, and /v1 has no CORS headers', async () => {
  const getHeaders = async (target: string): Promise<unknown> => {
    const { headers } = await gateway.sendWithToken('GET', target, { key, headers: { origin: ORIGIN } });
    return [headers.get(ALLOW_ORIGIN), headers.has('vary')];
  };
  for (const target of ['/?Action=AssumeRole', '/missing/a', '/'])
    expect(await getHeaders(target)).toEqual([null, true]);
  for (const target of ['/v1/objects/photos/a', '/v1/buckets']) expect(await getHeaders(target)).toEqual([null, false]);
});

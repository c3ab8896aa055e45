/** Sign-in throttling, trusted proxies and virtual hosts across all ports of a real node. */
import { expect, test } from '@jest/globals';
import { encodeForm, FORM_TYPE, sendRaw, type RawRequest, type RawResponse } from '../../support/raw-request.ts';
import { NODE_KEY, signRequest, startSecuredNode } from '../../support/secured-node.ts';
import { buildSignedHeaders } from '../../support/sign-request.ts';
import { useTestDirectory } from '../../support/program.ts';

useTestDirectory();

const withForwardedFor = (address: string, request: RawRequest): RawRequest => ({
  ...request,
  headers: { host: 'localhost', ...request.headers, 'x-forwarded-for': address },
});

test('failed authentication is throttled by forwarded client address for every mechanism', async () => {
  const { ports } = await startSecuredNode(['--trusted-proxies', '127.0.0.1']);
  const get = (target: string, headers: RawRequest['headers']): RawRequest => ({ method: 'GET', target, headers });
  const signIn = (secretKey: string): RawRequest => ({
    method: 'POST',
    target: '/session',
    headers: { 'x-console': '1' },
    body: JSON.stringify({ accessKey: 'root', secretKey }),
  });
  const cookie = `dht-session=cm9vdA.${Date.now() + 3_600_000}.${'0'.repeat(32)}.${'A'.repeat(43)}`;
  const form = encodeForm(Object.entries({ key: 'a', policy: 'e30=', AWSAccessKeyId: 'root', signature: 'x' }));
  const guesses: readonly (readonly [port: number, guess: (i: number) => RawRequest, count: number, code: string])[] = [
    [ports.console, () => signIn('wrong'), 30, 'DHT_ERR_TOO_MANY_ATTEMPTS'],
    [ports.console, () => get('/session', { cookie }), 50, 'DHT_ERR_TOO_MANY_ATTEMPTS'],
    [ports.gateway, () => get('/v1/objects', { authorization: 'Bearer root:x' }), 50, 'DHT_ERR_TOO_MANY_ATTEMPTS'],
    [
      ports.admin,
      (i) => get('/v1/node', { authorization: `Basic ${btoa(`u${i}:x`)}` }),
      50,
      'DHT_ERR_TOO_MANY_ATTEMPTS',
    ],
    [ports.gateway, () => ({ ...signRequest('GET', '/'), target: '/files' }), 200, 'SlowDown'],
    [
      ports.gateway,
      () => ({ method: 'POST', target: '/files', headers: { 'content-type': FORM_TYPE }, body: form }),
      200,
      'SlowDown',
    ],
  ];
  const codes = await Promise.all(
    guesses.map(async ([port, guess, count, code], n) => {
      const send = (i: number): Promise<RawResponse> => sendRaw(port, withForwardedFor(`192.0.2.${n}`, guess(i)));
      const responses = await Promise.all(Array.from({ length: count }, (_, i) => send(i)));
      return responses.find((response) => response.code === code && /sign-ins/.test(response.text))?.code;
    }),
  );
  expect(codes).toEqual(guesses.map(([, , , code]) => code));
  expect((await sendRaw(ports.console, withForwardedFor('198.51.100.1', signIn(NODE_KEY.secret)))).status).toBe(200);
  expect((await sendRaw(ports.gateway, withForwardedFor('192.0.2.0', signRequest('GET', '/')))).status).toBe(200);
  const metrics = await sendRaw(ports.admin, get('/metrics', { host: 'localhost' }));
  expect(metrics.text).toMatch(/^dht_gateway_sign_in_failures_total\{.*mechanism="console".*\} 10$/m);
}, 60_000);

test('policies and the Location header honor X-Forwarded-*; the admin port rejects virtual-hosted URLs', async () => {
  const { ports, send } = await startSecuredNode(['--trusted-proxies', '127.0.0.1', '--s3-domain', 's3.test']);
  const Condition = { IpAddress: { 'aws:SourceIp': '192.0.2.0/24' }, Bool: { 'aws:SecureTransport': 'true' } };
  const Statement = [
    { Effect: 'Allow', Principal: '*', Action: 's3:PutObject', Resource: 'arn:aws:s3:::files/*', Condition },
  ];
  await send('PUT', '/files?policy', JSON.stringify({ Version: '2012-10-17', Statement }));
  const post = (address: string, scheme: string): Promise<RawResponse> => {
    const headers = { host: 'files.s3.test', 'content-type': FORM_TYPE, 'x-forwarded-proto': scheme };
    return sendRaw(
      ports.gateway,
      withForwardedFor(address, { method: 'POST', target: '/', headers, body: encodeForm([['key', 'a']]) }),
    );
  };
  expect((await post('192.0.2.1', 'https')).headerText).toContain('Location: https://files.s3.test/a\r\n');
  expect((await post('192.0.2.1', 'http')).status).toBe(403);
  expect((await post('192.0.2.1, 198.51.100.1', 'https')).status).toBe(403);

  for (const [host, status] of [
    ['localhost', 200],
    ['files.s3.test', 401],
  ] as const) {
    const target = '/v1/node';
    const headers = { ...buildSignedHeaders(NODE_KEY, { method: 'GET', host, path: target }), host };
    expect((await sendRaw(ports.admin, { method: 'GET', target, headers })).status).toBe(status);
  }
}, 60_000);

test('behind an untrusted proxy, address conditions deny, status names the setting, and guesses add up', async () => {
  const { ports, send } = await startSecuredNode();
  const Condition = { IpAddress: { 'aws:SourceIp': '127.0.0.0/8' } };
  const Statement = [{ Effect: 'Allow', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::files/*', Condition }];
  await send('PUT', '/files?policy', JSON.stringify({ Version: '2012-10-17', Statement }));
  await send('PUT', '/files/a');
  const readStatus = async (): Promise<string> => (await sendRaw(ports.admin, signRequest('GET', '/v1/ring'))).text;
  const read = { method: 'GET', target: '/files/a', headers: { host: 'localhost' } };
  expect((await sendRaw(ports.gateway, read)).status).toBe(200);
  expect(await readStatus()).not.toContain('DHT_TRUSTED_PROXIES');
  expect((await sendRaw(ports.gateway, withForwardedFor('127.0.0.1', read))).status).toBe(403);
  expect(await readStatus()).toContain('DHT_TRUSTED_PROXIES');

  const body = JSON.stringify({ accessKey: 'root', secretKey: 'wrong' });
  const guess = { method: 'POST', target: '/session', headers: { 'x-console': '1' }, body };
  const guesses = Array.from({ length: 30 }, (_, i) => sendRaw(ports.console, withForwardedFor(`192.0.2.${i}`, guess)));
  expect((await Promise.all(guesses)).map(({ status }) => status)).toContain(429);
}, 60_000);

/** Who gets in at the gateway, and over what: bearer tokens and TLS, on real sockets. */
import * as https from 'node:https';
import * as net from 'node:net';
import * as tls from 'node:tls';
import { afterEach, describe, expect, test } from '@jest/globals';
import { parseBearerTokens } from '../../src/api/http/bearer-tokens.ts';
import {
  CERTIFICATE,
  CERTIFICATE_KEY,
  OTHER_KEY,
  RENEWED_CERTIFICATE,
  RENEWED_CERTIFICATE_KEY,
} from '../support/gateway-certificate.ts';
import { until } from '../support/real-ring.ts';
import { EdgeFixture, problemOf } from './edge-fixture.ts';

const ANNA = 'anna-token-0123456789';
const BERT = 'bert-token-0123456789';
const BERT_OLD = 'bert-token-of-last-year';
const TOKENS = parseBearerTokens(`anna:${ANNA}\n\nbert: ${BERT}\r\nbert:${BERT_OLD}\n`);
const TLS = { cert: Buffer.from(CERTIFICATE), key: Buffer.from(CERTIFICATE_KEY) };
const bearer = (token: string): { headers: { authorization: string } } => ({
  headers: { authorization: `Bearer ${token}` },
});

let edge: EdgeFixture;

afterEach(() => edge.stop());

async function metric(line: string): Promise<number> {
  const text = await (await edge.admin('/metrics')).text();
  return Number(
    text
      .split('\n')
      .find((one) => one.startsWith(`${line} `))
      ?.split(' ')
      .at(-1) ?? NaN,
  );
}

describe('a gateway with tokens', () => {
  test('serves whoever shows one of them', async () => {
    edge = await EdgeFixture.start({ tokens: TOKENS });
    expect((await edge.object('x', { method: 'PUT', body: 'hello', ...bearer(ANNA) })).status).toBe(201);
    for (const token of [ANNA, BERT, BERT_OLD, `anna:${ANNA}`])
      expect(await (await edge.object('x', bearer(token))).text()).toBe('hello');
    expect((await edge.object('x', { headers: { authorization: `bearer  ${ANNA}` } })).status).toBe(200);
  });

  test.each([
    ['nothing', {}],
    ['an unknown token', { authorization: 'Bearer nobody-0123456789ab' }],
    ['a part of a token', { authorization: `Bearer ${ANNA.slice(0, -1)}` }],
    ['more than a token', { authorization: `Bearer ${ANNA}x` }],
    ['a name', { authorization: 'Bearer anna' }],
    ['a token with the name of another', { authorization: `Bearer bert:${ANNA}` }],
    ['another scheme', { authorization: `Basic ${ANNA}` }],
    ['an empty token', { authorization: 'Bearer ' }],
  ])('answers 401 to %s, and does nothing', async (_what, headers) => {
    edge = await EdgeFixture.start({ tokens: TOKENS });
    for (const [method, outcome] of [
      ['PUT', 'not-applied'],
      ['DELETE', 'not-applied'],
      ['GET', undefined],
    ] as const) {
      const response = await edge.object('x', { method, headers, ...(method === 'PUT' && { body: 'hello' }) });
      expect(response.status).toBe(401);
      expect(response.headers.get('www-authenticate')).toBe('Bearer');
      const problem = await problemOf(response);
      expect([problem.code, problem.outcome]).toEqual(['DHT_ERR_UNAUTHORIZED', outcome]);
    }
    expect((await edge.object('x', { method: 'HEAD', headers })).status).toBe(401);
    expect((await fetch(`http://127.0.0.1:${edge.port}/v1/objects`, { headers })).status).toBe(401);
    expect((await edge.object('x', bearer(ANNA))).status).toBe(404);
  });

  test('ends the connection of whoever has no token with the answer', async () => {
    edge = await EdgeFixture.start({ tokens: TOKENS });
    const answer = await edge.raw('GET /v1/objects/x HTTP/1.1\r\nHost: x\r\n\r\n');
    expect(answer).toMatch(/^HTTP\/1.1 401 /);
    expect(answer).toMatch(/^connection: close\r$/im);
  });

  test('gives each user a share of its places, whatever address they come from', async () => {
    edge = await EdgeFixture.start({ tokens: TOKENS, requestsMax: 4 });
    const answers: (() => void)[] = [];
    edge.node.nextPut = () =>
      new Promise((resolve) => {
        answers.push(() => {
          resolve({ kind: 'precondition-failed', current: null });
        });
      });
    const held = Array.from({ length: 3 }, () => edge.object('x', { method: 'PUT', body: 'hello', ...bearer(ANNA) }));
    while (answers.length < 3) await new Promise((resolve) => setImmediate(resolve));
    expect((await edge.object('x', bearer(ANNA))).status).toBe(503);
    expect((await edge.object('x', bearer(BERT))).status).toBe(404);
    for (const answer of answers) answer();
    for (const { status } of await Promise.all(held)) expect(status).toBe(412);
    expect((await edge.object('x', bearer(ANNA))).status).toBe(404);
  });

  test('keeps the idempotency keys of different users apart, and knows a user by all tokens', async () => {
    edge = await EdgeFixture.start({ tokens: TOKENS });
    for (const token of [ANNA, BERT, BERT_OLD]) {
      expect(
        (
          await edge.object('x', {
            method: 'PUT',
            body: 'hello',
            headers: { authorization: `Bearer ${token}`, 'idempotency-key': 'nightly' },
          })
        ).status,
      ).toBeLessThan(300);
    }
    const [anna, bert, bertOld] = edge.node.puts.map((request) => request.opId);
    expect(anna).not.toBe(bert);
    expect(bert).toBe(bertOld);
  });

  test('refuses before it looks at the name or the method, so that nothing is told to strangers', async () => {
    edge = await EdgeFixture.start({ tokens: TOKENS });
    expect(await edge.target('/v1/objects/..')).toMatch(/^HTTP\/1.1 401 /);
    expect(await edge.target('/v1/objects/x', 'PATCH')).toMatch(/^HTTP\/1.1 401 /);
    expect(await edge.target('http://x/v1/objects/x')).toMatch(/^HTTP\/1.1 401 /);
    expect(await edge.target('/v1/objects/x?consistency=one')).toMatch(/^HTTP\/1.1 401 /);
  });

  test('goes by the first of two authorizations in one request', async () => {
    edge = await EdgeFixture.start({ tokens: TOKENS });
    const answer = await edge.raw(
      'GET /v1/objects/x HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer wrong-0123456789abc\r\nAuthorization: ' +
        `Bearer ${ANNA}\r\nConnection: close\r\n\r\n`,
    );
    expect(answer).toMatch(/^HTTP\/1.1 401 /);
  });

  test('does not ask a stranger for the body it announces', async () => {
    edge = await EdgeFixture.start({ tokens: TOKENS });
    const answer = await edge.raw(
      'PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000000\r\nExpect: 100-continue\r\n\r\n',
    );
    expect(answer).toMatch(/^HTTP\/1.1 401 /);
    expect(answer).not.toContain('100 Continue');
  });

  test('keeps an account of writes and refusals, without secrets', async () => {
    edge = await EdgeFixture.start({ tokens: TOKENS });
    await edge.object('x?X-Amz-Signature=secret', bearer('guess-0123456789abcdef'));
    await edge.object('x', { method: 'PUT', body: 'hello', ...bearer(ANNA) });
    await edge.object('x', bearer(ANNA));
    await fetch(`http://127.0.0.1:${edge.port}/v1/users/eve`, { method: 'PUT', ...bearer(BERT) });
    await until(() => Promise.resolve(edge.auditLines.length === 3), 5_000, 'three lines');
    const lines = edge.auditLines.map((line) => JSON.parse(line) as Record<string, unknown>);
    expect(lines).toMatchObject([
      { user: null, method: 'GET', path: '/v1/objects/x', parameters: ['X-Amz-Signature'], status: 401 },
      { user: 'anna', method: 'PUT', path: '/v1/objects/x', status: 201, bytes: 5, remote: expect.any(String) },
      { user: 'bert', method: 'PUT', path: '/v1/users/eve', status: 401 },
    ]);
    for (const secret of [ANNA, BERT, 'guess', 'secret']) expect(edge.auditLines.join()).not.toContain(secret);
  });

  test('describes itself to anyone', async () => {
    edge = await EdgeFixture.start({ tokens: TOKENS });
    expect((await fetch(`http://127.0.0.1:${edge.port}/v1/openapi.json`)).status).toBe(200);
  });

  test('logs who was let in, counts without names, and never shows a token', async () => {
    edge = await EdgeFixture.start({ tokens: TOKENS });
    await edge.object('x', bearer(BERT));
    await edge.object('x', bearer(BERT_OLD));
    await edge.object('x', bearer('guess-0123456789abcdef'));
    await edge.object('x');
    expect(await metric('dht_gateway_rejected_requests_total{reason="unauthorized"}')).toBe(2);
    expect(await metric('dht_gateway_requests_total{method="GET",route="/v1/objects/{name}",code="401"}')).toBe(2);
    const log = edge.logLines.join('');
    expect(log).toContain('"user":"bert"');
    expect(log).toContain('Invalid token');
    const metrics = await (await edge.admin('/metrics')).text();
    for (const secret of [ANNA, BERT, BERT_OLD, 'guess-']) expect(log + metrics).not.toContain(secret);
    expect(metrics).not.toMatch(/anna|bert/);
  });
});

describe('the admin port of a gateway with tokens', () => {
  const TOLD = [
    '/',
    '/v1/node',
    '/v1/node?files=true',
    '/v1/ring',
    '/v1/ring/lookup?name=secret.txt',
    '/v1/ring/capacity',
    '/v1/ring/preview?add=',
    '/v1/events',
    '/v1/openapi.json',
    '/none',
    '/v1/none',
    '/V1/node',
    '//v1/node',
    '/v1/node/',
    '/v1/%6eode',
    '/metrics/',
    '/livez/../v1/node',
  ];
  const RUN = ['/v1/sign-in-link', '/v1/ring/remove', '/v1/node/join', '/v1/node/leave', '/v1/ring/recover'];
  const OPEN = ['/livez', '/readyz', '/startupz', '/healthz/cluster', '/metrics'];
  const basic = (password: string): { headers: { authorization: string } } => ({
    headers: { authorization: `Basic ${Buffer.from(`any name:${password}`).toString('base64')}` },
  });
  const start = async (adminToken: string | null = null): Promise<void> => {
    edge = await EdgeFixture.start({ tokens: TOKENS, adminToken });
    expect((await edge.object('secret.txt', { method: 'PUT', body: 'x', ...bearer(ANNA) })).status).toBe(201);
  };
  const status = async (path: string, init?: RequestInit): Promise<number> => {
    const response = await edge.admin(path, init);
    await response.body?.cancel();
    return response.status;
  };

  test('tells a stranger no more than health and metrics, whatever the method', async () => {
    await start();
    expect(edge.untried('admin', [...TOLD, ...RUN, ...OPEN])).toEqual([]);
    for (const path of TOLD) {
      for (const method of ['GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'OPTIONS'])
        expect([path, method, await status(path, { method })]).toEqual([path, method, 401]);
      for (const init of [bearer('guess-0123456789abcdef'), basic('guess-0123456789abcdef'), basic('')])
        expect(await status(path, init)).toBe(401);
    }
    for (const path of RUN) expect(await status(path, { method: 'POST' })).toBe(401);
    for (const path of OPEN) {
      const response = await edge.admin(path);
      expect(response.status).toBe(200);
      expect(await response.text()).not.toMatch(/secret|anna|bert/);
    }
  });

  test('tells whoever shows a token of the gateway or that of the operator', async () => {
    await start('of-the-operator');
    for (const path of ['/v1/node', '/v1/ring', '/v1/events']) {
      for (const init of [bearer(ANNA), bearer('of-the-operator'), basic(BERT), basic('of-the-operator')])
        expect([path, await status(path, init)]).toEqual([path, 200]);
    }
    expect(await status('/v1/node/leave', { method: 'POST', ...bearer(ANNA) })).toBe(401);
    expect(await status('/v1/node/leave', { method: 'POST', ...bearer('of-the-operator') })).toBe(202);
  });

  test('shows object keys and digests only to administrators', async () => {
    await start('of-the-operator');
    for (const path of ['/v1/node?files=true', '/v1/node?limit=1&files=true', '/v1/ring/lookup?name=a']) {
      expect([path, await status(path, bearer(ANNA))]).toEqual([path, 401]);
      expect([path, await status(path, bearer('of-the-operator'))]).toEqual([path, 200]);
    }
    edge.node.stored.clear();
    expect(await status('/v1/node?files=true', bearer(ANNA))).toBe(200);
  });

  test('lets a browser ask for the token, and takes it from no page of another site', async () => {
    await start();
    const { headers } = await edge.admin('/v1/ring');
    expect(headers.get('www-authenticate')).toMatch(/^Bearer, Basic realm="[^"]+"/);
    const ask = async (lines: string, { authorization } = basic(ANNA).headers): Promise<string> =>
      (
        await edge.raw(
          `GET /v1/ring HTTP/1.1\r\nConnection: close\r\nAuthorization: ${authorization}\r\n${lines}\r\n`,
          { port: edge.adminPort },
        )
      ).slice(0, 12);
    expect(await ask('Host: localhost:9464\r\nSec-Fetch-Site: same-origin\r\n')).toBe('HTTP/1.1 200');
    expect(await ask('Host: localhost:9464\r\nSec-Fetch-Site: cross-site\r\n')).toBe('HTTP/1.1 403');
    expect(await ask('Host: localhost:9464\r\nOrigin: https://site.example\r\n')).toBe('HTTP/1.1 403');
    expect(await ask('Host: site.example\r\nSec-Fetch-Site: same-origin\r\n')).toBe('HTTP/1.1 403');
    expect(await ask('Host: site.example\r\n', bearer(ANNA).headers)).toBe('HTTP/1.1 200');
  });
});

describe('a gateway whose tokens are replaced', () => {
  test('lets the new ones in and the old ones no longer', async () => {
    edge = await EdgeFixture.start({ tokens: TOKENS });
    edge.tokens = parseBearerTokens('carl:carl-token-0123456789');
    expect((await edge.object('x', bearer('carl-token-0123456789'))).status).toBe(404);
    expect((await edge.object('x', bearer(ANNA))).status).toBe(401);
  });
});

describe('a gateway without tokens', () => {
  test('serves anyone, with a token or without', async () => {
    edge = await EdgeFixture.start();
    expect((await edge.object('x')).status).toBe(404);
    expect((await edge.object('x', bearer('anything'))).status).toBe(404);
  });
});

describe('a gateway with a certificate', () => {
  function get(path: string, options: https.RequestOptions = {}): Promise<{ status: number; body: string }> {
    return new Promise((resolve, reject) => {
      const request = https.request(
        { host: '127.0.0.1', port: edge.port, path, ca: CERTIFICATE, agent: false, ...options },
        (response) => {
          const chunks: Buffer[] = [];
          response.on('data', (chunk: Buffer) => chunks.push(chunk));
          response.on('end', () => {
            resolve({ status: response.statusCode ?? 0, body: Buffer.concat(chunks).toString() });
          });
          response.on('error', reject);
        },
      );
      request.on('error', reject);
      request.end();
    });
  }

  const rawTls = (bytes: string): Promise<string> =>
    new Promise((resolve) => {
      const socket = tls.connect({ host: '127.0.0.1', port: edge.port, ca: CERTIFICATE }, () => socket.write(bytes));
      const chunks: Buffer[] = [];
      socket.on('data', (chunk: Buffer) => chunks.push(chunk));
      socket.on('error', () => undefined);
      socket.on('close', () => {
        resolve(Buffer.concat(chunks).toString('latin1'));
      });
    });

  test('serves objects over HTTPS, with TLS 1.3 and 1.2', async () => {
    edge = await EdgeFixture.start({ tls: TLS });
    expect(await get('/v1/objects/x', { minVersion: 'TLSv1.3' })).toMatchObject({ status: 404 });
    expect(await get('/v1/openapi.json', { maxVersion: 'TLSv1.2' })).toMatchObject({ status: 200 });
    await expect(get('/v1/openapi.json', { ca: [] })).rejects.toThrow(/self-signed/);
  });

  test('needs a token all the same', async () => {
    edge = await EdgeFixture.start({ tls: TLS, tokens: TOKENS });
    expect(await get('/v1/objects/x')).toMatchObject({ status: 401 });
    expect(await get('/v1/objects/x', bearer(ANNA))).toMatchObject({ status: 404 });
  });

  test('cuts who speaks plain HTTP or nonsense, and serves on', async () => {
    edge = await EdgeFixture.start({ tls: TLS });
    expect(await edge.target('/v1/objects/x')).not.toContain('HTTP/1.1 2');
    await edge.raw('\x16\x03\x01\xff\xff'.repeat(40), { end: true });
    expect(await get('/v1/openapi.json')).toMatchObject({ status: 200 });
  });

  test('answers bytes that are no request once, encrypted, and closes', async () => {
    edge = await EdgeFixture.start({ tls: TLS });
    expect(await rawTls('NONSENSE\r\n\r\n')).toMatch(/^HTTP\/1.1 400 [^]*DHT_ERR_REQUEST_INVALID/);
  });

  test('cuts clients that make no progress', async () => {
    edge = await EdgeFixture.start({ tls: TLS, progress: { intervalMs: 30, sentBytesMin: 100, takingLooksMax: 3 } });
    expect(await rawTls('PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\nhello')).toBe('');
  });

  test('shows a renewed certificate to new connections, and cuts none of the old ones', async () => {
    edge = await EdgeFixture.start({ tls: TLS });
    const agent = new https.Agent({ keepAlive: true, maxSockets: 1 });
    expect(await get('/v1/openapi.json', { agent })).toMatchObject({ status: 200 });
    edge.renewTls({ cert: Buffer.from(RENEWED_CERTIFICATE), key: Buffer.from(RENEWED_CERTIFICATE_KEY) });
    expect(await get('/v1/openapi.json', { agent })).toMatchObject({ status: 200 });
    agent.destroy();
    expect(await get('/v1/openapi.json', { ca: RENEWED_CERTIFICATE })).toMatchObject({ status: 200 });
    await expect(get('/v1/openapi.json')).rejects.toThrow(/self-signed/);
  });

  test('keeps its certificate when the renewed one can not be used', async () => {
    edge = await EdgeFixture.start({ tls: TLS });
    expect(() => {
      edge.renewTls({ cert: Buffer.from(RENEWED_CERTIFICATE), key: TLS.key });
    }).toThrow(/invalid TLS certificate or key/);
    expect(await get('/v1/openapi.json')).toMatchObject({ status: 200 });
  });

  test('does not wait for a handshake when it closes', async () => {
    edge = await EdgeFixture.start({ tls: TLS });
    const socket = net.connect({ host: '127.0.0.1', port: edge.port });
    const closed = new Promise((resolve) => socket.on('error', () => undefined).on('close', resolve));
    await new Promise((resolve) => socket.once('connect', resolve));
    await edge.stop();
    await closed;
  });

  test('does not start with a key that is not its own, or with no certificate at all', async () => {
    edge = await EdgeFixture.start();
    await expect(EdgeFixture.start({ tls: { ...TLS, key: Buffer.from(OTHER_KEY) } })).rejects.toMatchObject({
      code: 'DHT_ERR_SETTING_INVALID',
    });
    await expect(EdgeFixture.start({ tls: { ...TLS, cert: Buffer.from('none') } })).rejects.toMatchObject({
      code: 'DHT_ERR_SETTING_INVALID',
    });
  });
});

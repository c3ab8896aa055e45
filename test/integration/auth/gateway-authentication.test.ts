/** Bearer token authentication and TLS on the gateway and admin ports. */
import * as https from 'node:https';
import * as net from 'node:net';
import * as tls from 'node:tls';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import {
  CERTIFICATE,
  CERTIFICATE_KEY,
  MISMATCHED_KEY,
  RENEWED_CERTIFICATE,
  RENEWED_CERTIFICATE_KEY,
} from '../../support/gateway-certificate.ts';
import { waitUntil } from '../../support/real-cluster.ts';
import { DISK_FULL } from '../fake-node.ts';
import { createClientKey, HttpFixture, readProblem } from '../http-fixture.ts';
import { listOperations, toPath } from '../../support/operations.ts';

const ANNA_TOKEN = 'anna:anna-token-0123456789';
const BERT_TOKEN = 'bert:bert-token-0123456789';
const BERT_OLD_TOKEN = 'bert-old:bert-token-of-last-year';
const OPERATOR_TOKEN = 'operator-token';
const KEYS = [createClientKey(ANNA_TOKEN), createClientKey(BERT_TOKEN), createClientKey(BERT_OLD_TOKEN, 'bert')];
const TLS = { cert: Buffer.from(CERTIFICATE), key: Buffer.from(CERTIFICATE_KEY) };
const bearer = (token: string): { headers: { authorization: string } } => ({
  headers: { authorization: `Bearer ${token}` },
});

let fixture: HttpFixture;

afterEach(() => fixture.stop());

describe('gateway with bearer tokens', () => {
  beforeEach(async () => {
    fixture = await HttpFixture.start({ keys: KEYS });
  });

  test('accepts every access key', async () => {
    expect((await fixture.fetchObject('x', { method: 'PUT', body: 'hello', ...bearer(ANNA_TOKEN) })).status).toBe(201);
    for (const token of [ANNA_TOKEN, BERT_TOKEN, BERT_OLD_TOKEN])
      expect(await (await fixture.fetchObject('x', bearer(token))).text()).toBe('hello');
    expect((await fixture.fetchObject('x', { headers: { authorization: `bearer  ${ANNA_TOKEN}` } })).status).toBe(200);
  });

  test.each([
    ['no credentials', {}],
    ['an unknown token', { authorization: 'Bearer unknown-0123456789ab' }],
    ['a truncated token', { authorization: `Bearer ${ANNA_TOKEN.slice(0, -1)}` }],
    ['a token with an extra character', { authorization: `Bearer ${ANNA_TOKEN}x` }],
    ['an access key ID without the secret', { authorization: 'Bearer anna' }],
    ['a secret without the access key ID', { authorization: `Bearer ${ANNA_TOKEN.replace('anna:', '')}` }],
    ['the secret of another key', { authorization: `Bearer ${ANNA_TOKEN.replace('anna:', 'bert:')}` }],
    ['another scheme', { authorization: `Basic ${ANNA_TOKEN}` }],
    ['an empty token', { authorization: 'Bearer ' }],
  ])('returns 401 and changes nothing when the client sends %s', async (_label, headers) => {
    for (const [method, outcome] of [
      ['PUT', 'not-applied'],
      ['DELETE', 'not-applied'],
      ['GET', undefined],
    ] as const) {
      const response = await fixture.fetchObject('x', { method, headers, ...(method === 'PUT' && { body: 'hello' }) });
      expect(response.status).toBe(401);
      expect(response.headers.get('www-authenticate')).toBe('Bearer');
      const problem = await readProblem(response);
      expect([problem.code, problem.outcome]).toEqual(['DHT_ERR_UNAUTHORIZED', outcome]);
    }
    expect((await fixture.fetchObject('x', { method: 'HEAD', headers })).status).toBe(401);
    expect((await fetch(`http://127.0.0.1:${fixture.port}/v1/objects`, { headers })).status).toBe(401);
    expect((await fixture.fetchObject('x', bearer(ANNA_TOKEN))).status).toBe(404);
  });

  test('closes the connection after an unauthenticated request', async () => {
    const response = await fixture.sendRaw('GET /v1/objects/x HTTP/1.1\r\nHost: x\r\n\r\n');
    expect(response).toMatch(/^HTTP\/1.1 401 /);
    expect(response).toMatch(/^connection: close\r$/im);
  });

  test('shares request slots fairly by user, regardless of source address', async () => {
    await fixture.stop();
    fixture = await HttpFixture.start({ keys: KEYS, requestsMax: 4 });
    const resolvers: (() => void)[] = [];
    fixture.node.nextUpdate = () =>
      new Promise((resolve) => {
        resolvers.push(() => {
          resolve(DISK_FULL);
        });
      });
    const pendingRequests = Array.from({ length: 3 }, (_, i) =>
      fixture.fetchObject(`x${i}`, { method: 'PUT', body: 'hello', ...bearer(ANNA_TOKEN) }),
    );
    while (resolvers.length < 3) await new Promise((resolve) => setImmediate(resolve));
    expect((await fixture.fetchObject('x', bearer(ANNA_TOKEN))).status).toBe(503);
    expect((await fixture.fetchObject('x', bearer(BERT_TOKEN))).status).toBe(404);
    for (const resolve of resolvers) resolve();
    for (const { status } of await Promise.all(pendingRequests)) expect(status).toBe(507);
    expect((await fixture.fetchObject('x', bearer(ANNA_TOKEN))).status).toBe(404);
  });

  test('scopes idempotency keys by user, across all access keys of that user', async () => {
    for (const token of [ANNA_TOKEN, BERT_TOKEN, BERT_OLD_TOKEN]) {
      expect(
        (
          await fixture.fetchObject('x', {
            method: 'PUT',
            body: 'hello',
            headers: { authorization: `Bearer ${token}`, 'idempotency-key': 'nightly' },
          })
        ).status,
      ).toBeLessThan(300);
    }
    const [anna, bert, bertOld] = fixture.node.updates.map((request) => request.opId);
    expect(anna).not.toBe(bert);
    expect(bert).toBe(bertOld);
  });

  test('authenticates before validating the key or method', async () => {
    expect(await fixture.sendTarget('/v1/objects/..')).toMatch(/^HTTP\/1.1 401 /);
    expect(await fixture.sendTarget('/v1/objects/x', 'PATCH')).toMatch(/^HTTP\/1.1 401 /);
    expect(await fixture.sendTarget('http://x/v1/objects/x')).toMatch(/^HTTP\/1.1 401 /);
    expect(await fixture.sendTarget('/v1/objects/x?consistency=one')).toMatch(/^HTTP\/1.1 401 /);
  });

  test('uses the first of two Authorization headers', async () => {
    const response = await fixture.sendRaw(
      'GET /v1/objects/x HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer wrong-0123456789abc\r\nAuthorization: ' +
        `Bearer ${ANNA_TOKEN}\r\nConnection: close\r\n\r\n`,
    );
    expect(response).toMatch(/^HTTP\/1.1 401 /);
  });

  test('does not send 100 Continue to an unauthenticated client', async () => {
    const response = await fixture.sendRaw(
      'PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000000\r\nExpect: 100-continue\r\n\r\n',
    );
    expect(response).toMatch(/^HTTP\/1.1 401 /);
    expect(response).not.toContain('100 Continue');
  });

  test('audits writes and denials without logging secrets', async () => {
    await fixture.fetchObject('x?X-Amz-Signature=secret', bearer('guess-0123456789abcdef'));
    await fixture.fetchObject('x', { method: 'PUT', body: 'hello', ...bearer(ANNA_TOKEN) });
    await fixture.fetchObject('x', bearer(ANNA_TOKEN));
    await fetch(`http://127.0.0.1:${fixture.port}/v1/users/eve`, { method: 'PUT', ...bearer(BERT_TOKEN) });
    await waitUntil(() => Promise.resolve(fixture.auditLines.length === 3), 5_000, 'three audit entries are written');
    const lines = fixture.auditLines.map((line) => JSON.parse(line) as Record<string, unknown>);
    expect(lines).toMatchObject([
      { user: null, method: 'GET', path: '/v1/objects/x', parameters: ['X-Amz-Signature'], status: 401 },
      { user: 'anna', method: 'PUT', path: '/v1/objects/x', status: 201, bytes: 5, remote: expect.any(String) },
      { user: 'bert', method: 'PUT', path: '/v1/users/eve', status: 401 },
    ]);
    for (const secret of ['-token-', 'guess', 'secret']) expect(fixture.auditLines.join()).not.toContain(secret);
  });

  test('serves the OpenAPI document without authentication', async () => {
    expect((await fetch(`http://127.0.0.1:${fixture.port}/v1/openapi.json`)).status).toBe(200);
  });

  test('logs user names, omits them from metrics, and never exposes a token', async () => {
    await fixture.fetchObject('x', bearer(BERT_TOKEN));
    await fixture.fetchObject('x', bearer(BERT_OLD_TOKEN));
    await fixture.fetchObject('x', bearer('guess-0123456789abcdef'));
    await fixture.fetchObject('x');
    expect(await fixture.readMetric('dht_gateway_rejected_requests_total{reason="unauthorized"}')).toBe(2);
    expect(
      await fixture.readMetric('dht_gateway_requests_total{method="GET",route="/v1/objects/{name}",code="401"}'),
    ).toBe(2);
    const log = fixture.logLines.join('');
    expect(log).toContain('"user":"bert"');
    expect(log).toContain('Send an access key as ACCESS_KEY:SECRET_KEY');
    const metrics = await (await fixture.fetchAdmin('/metrics')).text();
    for (const secret of ['-token-', 'guess-']) expect(log + metrics).not.toContain(secret);
    expect(metrics).not.toMatch(/anna|bert/);
  });
});

describe('admin port with bearer tokens', () => {
  const PUBLIC_PATHS = ['/livez', '/readyz', '/startupz', '/healthz/cluster', '/metrics'];
  const PROTECTED_PATHS = [
    ...listOperations('admin')
      .map((operation) => toPath(operation))
      .filter((path) => !PUBLIC_PATHS.includes(path)),
    '/',
    '/v1/node?files=true',
    '/none',
    '/v1/none',
    '/V1/node',
    '//v1/node',
    '/v1/node/',
    '/v1/%6eode',
    '/metrics/',
    '/livez/../v1/node',
  ];
  const basic = (token: string): { headers: { authorization: string } } => ({
    headers: {
      authorization: `Basic ${Buffer.from(token.includes(':') ? token : `any name:${token}`).toString('base64')}`,
    },
  });
  const start = async (adminToken: string | null = null): Promise<void> => {
    fixture = await HttpFixture.start({ keys: KEYS, adminToken });
    expect((await fixture.fetchObject('secret.txt', { method: 'PUT', body: 'x', ...bearer(ANNA_TOKEN) })).status).toBe(
      201,
    );
  };
  const getStatus = async (path: string, init?: RequestInit): Promise<number> => {
    const response = await fixture.fetchAdmin(path, init);
    await response.body?.cancel();
    return response.status;
  };

  test('exposes only health checks and metrics to anonymous clients', async () => {
    await start();
    for (const path of PROTECTED_PATHS) {
      for (const method of ['GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'OPTIONS'])
        expect([path, method, await getStatus(path, { method })]).toEqual([path, method, 401]);
      for (const init of [bearer('guess-0123456789abcdef'), basic('guess-0123456789abcdef'), basic('')])
        expect(await getStatus(path, init)).toBe(401);
    }
    for (const path of PUBLIC_PATHS) {
      const response = await fixture.fetchAdmin(path);
      expect(response.status).toBe(200);
      expect(await response.text()).not.toMatch(/secret|anna|bert/);
    }
  });

  test('allows reads with any token, and cluster operations only with the operator token', async () => {
    await start(OPERATOR_TOKEN);
    for (const path of ['/v1/node', '/v1/ring', '/v1/events']) {
      for (const init of [bearer(ANNA_TOKEN), bearer(OPERATOR_TOKEN), basic(BERT_TOKEN), basic(OPERATOR_TOKEN)])
        expect([path, await getStatus(path, init)]).toEqual([path, 200]);
    }
    expect(await getStatus('/v1/node/leave', { method: 'POST', ...bearer(ANNA_TOKEN) })).toBe(401);
    expect(await getStatus('/v1/node/leave', { method: 'POST', ...bearer(OPERATOR_TOKEN) })).toBe(202);
  });

  test('shows viewers the replication lag and the fsck counts, but no bucket names', async () => {
    await start(OPERATOR_TOKEN);
    const counts = { versions: 7, bytes: 3, damaged: 1, unavailable: 0, unverifiable: 0, underReplicated: 0 };
    const findings = [{ name: 'secret-bucket/key', versionId: 'null', cause: 'part-missing' }];
    const report = { prefix: 'secret-bucket/', isDeep: true, durationMs: 5, inconclusive: 0, findings, ...counts };
    const post = { method: 'POST', body: JSON.stringify(report) };
    expect(await getStatus('/v1/fsck/results', { ...post, ...bearer(ANNA_TOKEN) })).toBe(401);
    expect(await getStatus('/v1/fsck/results', { ...post, ...bearer(OPERATOR_TOKEN) })).toBe(200);
    const read = async (path: string): Promise<unknown> => (await fixture.fetchAdmin(path, bearer(ANNA_TOKEN))).json();
    const bodies = [await read('/v1/activity'), await read('/v1/fsck/summary')];
    expect(bodies).toMatchObject([{ replication: { pendingKeys: 2, lagSeconds: 3 } }, { damaged: 1 }]);
    expect(JSON.stringify(bodies)).not.toContain('secret');
    expect(await getStatus('/v1/activity/replication', bearer(ANNA_TOKEN))).toBe(401);
    expect(await getStatus('/v1/activity/replication', bearer(OPERATOR_TOKEN))).toBe(200);
    expect(await getStatus('/v1/activity/webhooks', bearer(ANNA_TOKEN))).toBe(401);
    const { webhooks } = (await (await fixture.fetchAdmin('/v1/activity/webhooks', bearer(OPERATOR_TOKEN))).json()) as {
      webhooks: unknown;
    };
    expect(webhooks).toEqual([{ name: 'secret-hook', pendingKeys: 4, lagSeconds: 5 }]);
  });

  test('shows object keys and digests only to administrators', async () => {
    await start(OPERATOR_TOKEN);
    const { identities } = fixture;
    await identities.saveUser(
      { name: 'olga', grants: [], mayCreateBuckets: false, roles: ['viewer', 'operator'] },
      'any',
    );
    await identities.createKey('olga', { credential: { id: 'olga', secret: 'secret-of-olga' }, expiresMs: null });
    expect(await getStatus('/v1/ring', bearer('olga:secret-of-olga'))).toBe(200);
    for (const path of [
      '/v1/node?files=true',
      '/v1/node?limit=1&files=true',
      '/v1/ring/lookup?name=a',
      '/v1/fsck',
      '/v1/fsck/results',
    ]) {
      for (const token of [ANNA_TOKEN, 'olga:secret-of-olga'])
        expect([path, await getStatus(path, bearer(token))]).toEqual([path, 401]);
      expect([path, await getStatus(path, bearer(OPERATOR_TOKEN))]).toEqual([path, 200]);
    }
    fixture.node.registers.entries.clear();
    expect(await getStatus('/v1/node?files=true', bearer(ANNA_TOKEN))).toBe(200);
  });

  test('supports Basic authentication for browsers, but not from cross-site pages', async () => {
    await start();
    const { headers } = await fixture.fetchAdmin('/v1/ring');
    expect(headers.get('www-authenticate')).toMatch(/^Bearer, Basic realm="[^"]+"/);
    const getStatusLine = async (lines: string, { authorization } = basic(ANNA_TOKEN).headers): Promise<string> =>
      (
        await fixture.sendRaw(
          `GET /v1/ring HTTP/1.1\r\nConnection: close\r\nAuthorization: ${authorization}\r\n${lines}\r\n`,
          { port: fixture.adminPort },
        )
      ).slice(0, 12);
    expect(await getStatusLine('Host: localhost:9464\r\nSec-Fetch-Site: same-origin\r\n')).toBe('HTTP/1.1 200');
    expect(await getStatusLine('Host: localhost:9464\r\nSec-Fetch-Site: cross-site\r\n')).toBe('HTTP/1.1 403');
    expect(await getStatusLine('Host: localhost:9464\r\nOrigin: https://site.example\r\n')).toBe('HTTP/1.1 403');
    expect(await getStatusLine('Host: site.example\r\nSec-Fetch-Site: same-origin\r\n')).toBe('HTTP/1.1 403');
    expect(await getStatusLine('Host: site.example\r\n', bearer(ANNA_TOKEN).headers)).toBe('HTTP/1.1 200');
  });
});

describe('gateway with authentication disabled', () => {
  test('accepts requests with or without a token', async () => {
    fixture = await HttpFixture.start();
    expect((await fixture.fetchObject('x')).status).toBe(404);
    expect((await fixture.fetchObject('x', bearer('anything'))).status).toBe(404);
  });
});

describe('gateway with TLS', () => {
  function get(path: string, options: https.RequestOptions = {}): Promise<{ status: number; body: string }> {
    return new Promise((resolve, reject) => {
      const request = https.request(
        { host: '127.0.0.1', port: fixture.port, path, ca: CERTIFICATE, agent: false, ...options },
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

  const sendRawTls = (bytes: string): Promise<string> =>
    new Promise((resolve) => {
      const socket = tls.connect({ host: '127.0.0.1', port: fixture.port, ca: CERTIFICATE }, () => socket.write(bytes));
      const chunks: Buffer[] = [];
      socket.on('data', (chunk: Buffer) => chunks.push(chunk));
      socket.on('error', () => undefined);
      socket.on('close', () => {
        resolve(Buffer.concat(chunks).toString('latin1'));
      });
    });

  test('serves objects over HTTPS, with TLS 1.3 and 1.2', async () => {
    fixture = await HttpFixture.start({ tls: TLS });
    expect(await get('/v1/objects/x', { minVersion: 'TLSv1.3' })).toMatchObject({ status: 404 });
    expect(await get('/v1/openapi.json', { maxVersion: 'TLSv1.2' })).toMatchObject({ status: 200 });
    await expect(get('/v1/openapi.json', { ca: [] })).rejects.toThrow(/self-signed/);
  });

  test('still requires a token', async () => {
    fixture = await HttpFixture.start({ tls: TLS, keys: KEYS });
    expect(await get('/v1/objects/x')).toMatchObject({ status: 401 });
    expect(await get('/v1/objects/x', bearer(ANNA_TOKEN))).toMatchObject({ status: 404 });
  });

  test('disconnects plaintext and malformed clients and keeps serving', async () => {
    fixture = await HttpFixture.start({ tls: TLS });
    expect(await fixture.sendTarget('/v1/objects/x')).not.toContain('HTTP/1.1 2');
    await fixture.sendRaw('\x16\x03\x01\xff\xff'.repeat(40), { end: true });
    expect(await get('/v1/openapi.json')).toMatchObject({ status: 200 });
  });

  test('returns 400 over TLS for a malformed request and closes', async () => {
    fixture = await HttpFixture.start({ tls: TLS });
    expect(await sendRawTls('NONSENSE\r\n\r\n')).toMatch(/^HTTP\/1.1 400 [^]*DHT_ERR_REQUEST_INVALID/);
  });

  test('disconnects stalled clients', async () => {
    fixture = await HttpFixture.start({
      tls: TLS,
      progress: { intervalMs: 30, sentBytesMin: 100, stalledChecksMax: 3 },
    });
    expect(await sendRawTls('PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\nhello')).toMatch(
      /^HTTP\/1.1 408 /,
    );
  });

  test('uses a renewed certificate for new connections and keeps existing ones open', async () => {
    fixture = await HttpFixture.start({ tls: TLS });
    const agent = new https.Agent({ keepAlive: true, maxSockets: 1 });
    expect(await get('/v1/openapi.json', { agent })).toMatchObject({ status: 200 });
    fixture.renewTls({ cert: Buffer.from(RENEWED_CERTIFICATE), key: Buffer.from(RENEWED_CERTIFICATE_KEY) });
    expect(await get('/v1/openapi.json', { agent })).toMatchObject({ status: 200 });
    agent.destroy();
    expect(await get('/v1/openapi.json', { ca: RENEWED_CERTIFICATE })).toMatchObject({ status: 200 });
    await expect(get('/v1/openapi.json')).rejects.toThrow(/self-signed/);
  });

  test('keeps the current certificate if the renewed one is invalid', async () => {
    fixture = await HttpFixture.start({ tls: TLS });
    expect(() => {
      fixture.renewTls({ cert: Buffer.from(RENEWED_CERTIFICATE), key: TLS.key });
    }).toThrow(/invalid TLS certificate or key/);
    expect(await get('/v1/openapi.json')).toMatchObject({ status: 200 });
  });

  test('does not wait for pending handshakes on shutdown', async () => {
    fixture = await HttpFixture.start({ tls: TLS });
    const socket = net.connect({ host: '127.0.0.1', port: fixture.port });
    const closed = new Promise((resolve) => socket.on('error', () => undefined).on('close', resolve));
    await new Promise((resolve) => socket.once('connect', resolve));
    await fixture.stop();
    await closed;
  });

  test('fails to start with a mismatched key or an invalid certificate', async () => {
    fixture = await HttpFixture.start();
    await expect(HttpFixture.start({ tls: { ...TLS, key: Buffer.from(MISMATCHED_KEY) } })).rejects.toMatchObject({
      code: 'DHT_ERR_SETTING_INVALID',
    });
    await expect(HttpFixture.start({ tls: { ...TLS, cert: Buffer.from('none') } })).rejects.toMatchObject({
      code: 'DHT_ERR_SETTING_INVALID',
    });
  });
});

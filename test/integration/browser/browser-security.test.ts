/** Browser security on the gateway and admin ports: stored XSS, cross-site requests and DNS rebinding. */
import * as https from 'node:https';
import { describe, expect, test } from '@jest/globals';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import { CERTIFICATE_KEY, DOMAIN_CERTIFICATE } from '../../support/gateway-certificate.ts';
import { createClientKey } from '../http-fixture.ts';
import { fixture, restartFixture, useHttpFixture } from '../per-test-fixture.ts';
import { listOperations, toPath } from '../../support/operations.ts';

useHttpFixture();

const SCRIPT = '<script>fetch("/v1/objects")</script>';

function expectSandboxed(response: Response): void {
  expect(response.headers.get('content-security-policy')).toBe("sandbox; frame-ancestors 'none'");
  expect(response.headers.get('x-content-type-options')).toBe('nosniff');
  expect(response.headers.get('cross-origin-resource-policy')).toBe('same-origin');
}

describe('stored XSS protection', () => {
  test.each([
    'text/html',
    'image/svg+xml',
    'text/xsl',
    'text/xml',
    'application/rdf+xml',
    'multipart/x-mixed-replace; boundary=b',
    'application/pdf',
    'message/rfc822',
    'text/javascript',
    'text/css',
    'text/plain',
    'image/png',
    'text/vtt',
    'nonsense',
    'text/plain, text/html',
    '',
  ])('sandboxes an object with Content-Type "%s"', async (type) => {
    await fixture.fetchObject('x', { method: 'PUT', body: SCRIPT, headers: { 'content-type': type } });
    expectSandboxed(await fixture.fetchObject('x'));
  });

  test('sandboxes every response, regardless of status and method', async () => {
    const headers = { 'content-type': 'text/html' };
    const created = await fixture.fetchObject('x', { method: 'PUT', body: SCRIPT, headers });
    const etag = created.headers.get('etag') ?? '';
    await fixture.fetchObject('large', {
      method: 'PUT',
      body: Buffer.alloc(MAX_INLINE_BODY_BYTES + 1, SCRIPT),
      headers,
    });
    const list = `http://127.0.0.1:${fixture.port}/v1/objects`;
    const cases: readonly (readonly [number, Promise<Response>])[] = [
      [200, fixture.fetchObject('x')],
      [200, fixture.fetchObject('large')],
      [206, fixture.fetchObject('x', { headers: { range: 'bytes=0-7' } })],
      [206, fixture.fetchObject('large', { headers: { range: 'bytes=0-7' } })],
      [200, fixture.fetchObject('x', { method: 'HEAD' })],
      [304, fixture.fetchObject('x', { headers: { 'if-none-match': etag } })],
      [412, fixture.fetchObject('x', { headers: { 'if-match': '"<script>"' } })],
      [416, fixture.fetchObject('x', { headers: { range: 'bytes=1000-' } })],
      [404, fixture.fetchObject('%3Cscript%3E')],
      [400, fixture.fetchObject('x?consistency=%3Cscript%3E')],
      [400, fixture.fetchObject('%3Cscript%3E%')],
      [405, fixture.fetchObject('x', { method: 'PATCH' })],
      [200, fixture.fetchObject('x', { method: 'PUT', body: SCRIPT, headers })],
      [200, fetch(list)],
      [400, fetch(`${list}?limit=%3Cscript%3E`)],
      [404, fetch(`http://127.0.0.1:${fixture.port}/%3Cscript%3E`)],
    ];
    for (const [status, pending] of cases) {
      const response = await pending;
      expect(response.status).toBe(status);
      expectSandboxed(response);
    }
  });

  test('sandboxes the response to a malformed request', async () => {
    expect(await fixture.sendRaw('GET <script> <script>\r\n\r\n')).toMatch(
      /^HTTP\/1\.1 400 [^]*\r\nContent-Security-Policy: sandbox; frame-ancestors 'none'\r\n/,
    );
  });

  test('an upload cannot set response headers other than those that S3 stores', async () => {
    const injectedHeaders = [
      'refresh',
      'link',
      'set-cookie',
      'service-worker-allowed',
      'location',
      'access-control-allow-origin',
      'clear-site-data',
    ];
    const headers = Object.fromEntries(
      injectedHeaders.flatMap((name) => [
        [name, 'smuggled'],
        [`x-dht-meta-${name}`, 'own'],
      ]),
    );
    expect((await fixture.fetchObject('x', { method: 'PUT', body: SCRIPT, headers })).status).toBe(201);
    const response = await fixture.fetchObject('x');
    for (const name of injectedHeaders)
      expect([name, response.headers.get(name), response.headers.get(`x-dht-meta-${name}`)]).toEqual([
        name,
        null,
        'own',
      ]);
  });

  test('sandboxes admin responses that contain object keys', async () => {
    for (const path of [
      '/v1/node?files=true',
      '/v1/ring/lookup?name=%3Cscript%3E',
      '/v1/ring',
      '/metrics',
      '/%3Cscript%3E',
      '/v1/node?files=%3Cscript%3E',
    ]) {
      expectSandboxed(await fixture.fetchAdmin(path));
    }
  });
});

describe('cross-site request protection', () => {
  type Headers = Readonly<Record<string, string>>;
  const CONTENT_LENGTH_HEADER = 'Content-Length: 0\r\n';
  /** Every operation except the health probes, and requests that match none. */
  const REQUESTS: readonly (readonly ['gateway' | 'admin', string, string])[] = [
    ...(['gateway', 'admin'] as const).flatMap((port) =>
      listOperations(port)
        .filter(({ name }) => !/^Check(?:Liveness|Readiness|Startup|ClusterHealth)$/.test(name))
        .map((operation) => [port, operation.method, toPath(operation)] as const),
    ),
    ['gateway', 'OPTIONS', '/v1/objects/here'],
    ['gateway', 'GET', '/'],
    ['gateway', 'PUT', '/none'],
    ['gateway', 'GET', '/none/here'],
    ['admin', 'GET', '/v1/node?files=true'],
    ['admin', 'HEAD', '/v1/node'],
    ['admin', 'OPTIONS', '/v1/ring'],
    ['admin', 'GET', '/none'],
  ];

  const send = async (port: 'gateway' | 'admin', method: string, target: string, headers: Headers): Promise<string> => {
    const lines = Object.entries({ Connection: 'close', ...headers })
      .map(([name, value]) => `${name}: ${value}\r\n`)
      .join('');
    return await fixture.sendRaw(`${method} ${target} HTTP/1.1\r\n${lines}${CONTENT_LENGTH_HEADER}\r\n`, {
      port: port === 'gateway' ? fixture.port : fixture.adminPort,
    });
  };

  test.each<[string, Headers]>([
    [
      'a cross-site form submission',
      { Host: 'localhost:8080', Origin: 'https://site.example', 'Sec-Fetch-Site': 'cross-site' },
    ],
    ['a cross-site image or navigation', { Host: 'localhost:8080', 'Sec-Fetch-Site': 'cross-site' }],
    [
      'a page on another localhost port',
      { Host: 'localhost:8080', 'Sec-Fetch-Site': 'same-site', Referer: 'http://localhost:3000/' },
    ],
    ['a browser that does not send Sec-Fetch-Site', { Host: 'localhost:8080', Origin: 'http://localhost:3000' }],
    ['a file: or sandboxed page', { Host: '127.0.0.1:8080', Origin: 'null' }],
    [
      'DNS rebinding',
      { Host: 'site.example:8080', Origin: 'http://site.example:8080', 'Sec-Fetch-Site': 'same-origin' },
    ],
    ['DNS rebinding without an Origin header', { Host: 'site.example' }],
    ['a hostname that starts with an IP address', { Host: '127.0.0.1.site.example' }],
    ['a hostname that ends with an allowed host', { Host: 'notown.example' }],
    ['an invalid bearer token', { Host: 'site.example', Authorization: 'Bearer 0123456789abcdef' }],
  ])('rejects %s', async (_label, headers) => {
    await fixture.fetchObject('here', { method: 'PUT', body: 'secret' });
    for (const [port, method, target] of REQUESTS) {
      const response = await send(port, method, target, headers);
      expect([method, target, response.slice(0, 12)]).toEqual([method, target, 'HTTP/1.1 403']);
      if (method !== 'HEAD') expect(response).toMatch(/(?:DHT_ERR_CROSS_SITE|<Code>AccessDenied<)[^]*--allowed-hosts/);
      expect(response).not.toMatch(/secret|^access-control/im);
    }
    expect(fixture.node.storedObjects.get('here')?.body.toString()).toBe('secret');
    expect([fixture.node.leaveCount, fixture.node.joins]).toEqual([0, []]);
  });

  test.each<[string, Headers]>([
    ['a client that uses localhost', { Host: 'localhost:8080' }],
    ['a client that uses an IPv4 address', { Host: '10.1.2.3:8080' }],
    ['a client that uses an IPv6 address', { Host: '[fd00::1]:8080' }],
    ["a client that uses the node's hostname", { Host: 'node-0.peers.example:8080' }],
    ['a hostname with a trailing dot', { Host: 'node-0.peers.example.' }],
    ['a host in the allowlist', { Host: 'FILES.example' }],
    ['a subdomain of a wildcard in the allowlist', { Host: 'dht.storage.svc' }],
    ['a single-label hostname, as used by Docker Compose', { Host: 'storage:8080' }],
    ['a URL typed into the address bar', { Host: 'localhost:8080', 'Sec-Fetch-Site': 'none' }],
    [
      'a same-origin page',
      { Host: 'localhost:8080', Origin: 'http://localhost:8080', 'Sec-Fetch-Site': 'same-origin' },
    ],
    [
      'a same-origin page behind a TLS-terminating proxy',
      { Host: 'files.example', Origin: 'https://files.example', 'Sec-Fetch-Site': 'same-origin' },
    ],
    [
      'a same-origin page behind a proxy that rewrites Host',
      { Host: '10.1.2.3:8080', Origin: 'https://files.example', 'Sec-Fetch-Site': 'same-origin' },
    ],
    [
      'a cross-site request from an allowed origin',
      { Host: 'localhost:8080', Origin: 'https://files.example', 'Sec-Fetch-Site': 'cross-site' },
    ],
    [
      'a link from an allowed origin',
      { Host: 'localhost:8080', Referer: 'https://files.example/wiki', 'Sec-Fetch-Site': 'cross-site' },
    ],
  ])('allows %s', async (_label, headers) => {
    await restartFixture({ allowedHosts: ['files.example', '*.storage.svc'] });
    for (const [port, method, target] of REQUESTS.filter(([, , path]) => !['/v1/events', '/v1/trace'].includes(path)))
      expect(await send(port, method, target, headers)).not.toMatch(/^HTTP\/1.1 40[13]/);
  });

  test('the allowed host "*" accepts any Host header but still rejects cross-site requests', async () => {
    await restartFixture({ allowedHosts: ['*'] });
    expect(await send('gateway', 'GET', '/v1/objects', { Host: 'any.example' })).toMatch(/^HTTP\/1.1 200/);
    expect(await send('gateway', 'GET', '/v1/objects', { Host: 'any.example', Origin: 'http://site.example' })).toMatch(
      /^HTTP\/1.1 403/,
    );
  });

  test('the host of an absolute-form target takes precedence over the Host header', async () => {
    expect(await send('gateway', 'GET', 'http://site.example/v1/objects', { Host: 'localhost' })).toMatch(
      /^HTTP\/1.1 403/,
    );
    expect(await send('gateway', 'GET', 'http://localhost/v1/objects', { Host: 'localhost' })).toMatch(
      /^HTTP\/1.1 200/,
    );
  });

  test('does not block requests with a valid access key', async () => {
    await restartFixture({ keys: [createClientKey('anna:anna-secret')] });
    const crossSiteHeaders = { Host: 'site.example', Origin: 'https://site.example' };
    expect(
      await send('gateway', 'GET', '/v1/objects', {
        ...crossSiteHeaders,
        Authorization: 'Bearer anna:anna-secret',
      }),
    ).toMatch(/^HTTP\/1.1 200/);
    expect(await send('gateway', 'GET', '/v1/objects', crossSiteHeaders)).toMatch(/^HTTP\/1.1 401/);
  });

  test('allows the hostnames in the TLS certificate, which browsers verify', async () => {
    await restartFixture({
      tls: { cert: Buffer.from(DOMAIN_CERTIFICATE), key: Buffer.from(CERTIFICATE_KEY) },
    });
    const getStatus = (host: string): Promise<number | undefined> =>
      new Promise((resolve, reject) => {
        const options = {
          host: '127.0.0.1',
          port: fixture.port,
          path: '/v1/objects',
          headers: { host },
          rejectUnauthorized: false,
          agent: false,
        } as const;
        https
          .get(options, (response) => response.resume().on('end', () => resolve(response.statusCode)))
          .on('error', reject);
      });
    expect([
      await getStatus('files.example'),
      await getStatus('dht-0.pods.example'),
      await getStatus('localhost'),
    ]).toEqual([200, 200, 200]);
    expect([await getStatus('site.example'), await getStatus('pods.example')]).toEqual([403, 403]);
  });

  test('does not block health probes', async () => {
    for (const path of ['/livez', '/readyz', '/startupz', '/healthz/cluster'])
      expect(await send('admin', 'GET', path, { Host: 'balancer.example' })).toMatch(/^HTTP\/1.1 200/);
  });
});

test('both ports reject duplicate Host headers', async () => {
  for (const port of [fixture.port, fixture.adminPort]) {
    for (const second of ['Host: localhost', 'hOsT: site.example']) {
      const response = await fixture.sendRaw(`GET /v1/openapi.json HTTP/1.1\r\nHost: localhost\r\n${second}\r\n\r\n`, {
        port,
      });
      expect(response).toMatch(/^HTTP\/1.1 400 [^]*more than one Host header/);
    }
  }
});

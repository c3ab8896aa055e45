/** What a browser makes of the two ports: stored files stay files, and pages of other sites get nothing. */
import * as https from 'node:https';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { INLINE_BODY_BYTES_MAX } from '../../src/common/domain/limits.ts';
import { parseBearerTokens } from '../../src/api/http/bearer-tokens.ts';
import { CERTIFICATE_KEY, NAMED_CERTIFICATE } from '../support/gateway-certificate.ts';
import { EdgeFixture } from './edge-fixture.ts';

let edge: EdgeFixture;

beforeEach(async () => {
  edge = await EdgeFixture.start();
});

afterEach(() => edge.stop());

const SCRIPT = '<script>fetch("/v1/objects")</script>';

function expectInert(response: Response): void {
  expect(response.headers.get('content-security-policy')).toBe("sandbox; frame-ancestors 'none'");
  expect(response.headers.get('x-content-type-options')).toBe('nosniff');
  expect(response.headers.get('cross-origin-resource-policy')).toBe('same-origin');
}

describe('a stored file is no page of this origin', () => {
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
  ])('when its type is "%s"', async (type) => {
    await edge.object('x', { method: 'PUT', body: SCRIPT, headers: { 'content-type': type } });
    expectInert(await edge.object('x'));
  });

  test('on any answer, whatever its status and method', async () => {
    const headers = { 'content-type': 'text/html' };
    const created = await edge.object('x', { method: 'PUT', body: SCRIPT, headers });
    const etag = created.headers.get('etag') ?? '';
    await edge.object('large', { method: 'PUT', body: Buffer.alloc(INLINE_BODY_BYTES_MAX + 1, SCRIPT), headers });
    const list = `http://127.0.0.1:${edge.port}/v1/objects`;
    const answers: readonly (readonly [number, Promise<Response>])[] = [
      [200, edge.object('x')],
      [200, edge.object('large')],
      [206, edge.object('x', { headers: { range: 'bytes=0-7' } })],
      [206, edge.object('large', { headers: { range: 'bytes=0-7' } })],
      [200, edge.object('x', { method: 'HEAD' })],
      [304, edge.object('x', { headers: { 'if-none-match': etag } })],
      [412, edge.object('x', { headers: { 'if-match': '"<script>"' } })],
      [416, edge.object('x', { headers: { range: 'bytes=1000-' } })],
      [404, edge.object('%3Cscript%3E')],
      [400, edge.object('x?consistency=%3Cscript%3E')],
      [400, edge.object('%3Cscript%3E%')],
      [405, edge.object('x', { method: 'PATCH' })],
      [200, edge.object('x', { method: 'PUT', body: SCRIPT, headers })],
      [200, fetch(list)],
      [400, fetch(`${list}?limit=%3Cscript%3E`)],
      [404, fetch(`http://127.0.0.1:${edge.port}/%3Cscript%3E`)],
    ];
    for (const [status, answer] of answers) {
      const response = await answer;
      expect(response.status).toBe(status);
      expectInert(response);
    }
  });

  test('on the answer to bytes that are no request', async () => {
    expect(await edge.raw('GET <script> <script>\r\n\r\n')).toMatch(
      /^HTTP\/1\.1 400 [^]*\r\ncontent-security-policy: sandbox; frame-ancestors 'none'\r\n/,
    );
  });

  test('and can set no header of an answer but its own metadata', async () => {
    const smuggled = [
      'refresh',
      'link',
      'set-cookie',
      'service-worker-allowed',
      'content-disposition',
      'location',
      'access-control-allow-origin',
      'clear-site-data',
    ];
    const headers = Object.fromEntries(
      smuggled.flatMap((name) => [
        [name, 'smuggled'],
        [`x-dht-meta-${name}`, 'own'],
      ]),
    );
    expect((await edge.object('x', { method: 'PUT', body: SCRIPT, headers })).status).toBe(201);
    const got = await edge.object('x');
    for (const name of smuggled)
      expect([name, got.headers.get(name), got.headers.get(`x-dht-meta-${name}`)]).toEqual([name, null, 'own']);
  });

  test('nor where the admin port shows names', async () => {
    for (const path of [
      '/v1/node?files=true',
      '/v1/ring/lookup?name=%3Cscript%3E',
      '/v1/ring',
      '/metrics',
      '/%3Cscript%3E',
      '/v1/node?files=%3Cscript%3E',
    ]) {
      expectInert(await edge.admin(path));
    }
  });
});

describe('a page of another site', () => {
  type Headers = Readonly<Record<string, string>>;
  const LENGTH = 'Content-Length: 0\r\n';
  /** Every method on every kind of route that answers without a token. */
  const REQUESTS: readonly (readonly ['gateway' | 'admin', string, string])[] = [
    ['gateway', 'GET', '/v1/objects/here'],
    ['gateway', 'HEAD', '/v1/objects/here'],
    ['gateway', 'PUT', '/v1/objects/here'],
    ['gateway', 'DELETE', '/v1/objects/here'],
    ['gateway', 'GET', '/v1/objects'],
    ['gateway', 'POST', '/v1/objects'],
    ['gateway', 'OPTIONS', '/v1/objects/here'],
    ['gateway', 'GET', '/v1/openapi.json'],
    ['gateway', 'GET', '/v1/users'],
    ['gateway', 'PUT', '/v1/users/:name'],
    ['gateway', 'POST', '/v1/users/:name/keys'],
    ['gateway', 'GET', '/v1/keys'],
    ['gateway', 'DELETE', '/v1/keys/:name'],
    ['gateway', 'GET', '/v1/buckets'],
    ['gateway', 'GET', '/v1/buckets/:name/rights'],
    ['gateway', 'PUT', '/v1/buckets/:name/quota'],
    ['gateway', 'GET', '/'],
    ['gateway', 'PUT', '/none'],
    ['gateway', 'GET', '/none/here'],
    ['admin', 'GET', '/v1/node?files=true'],
    ['admin', 'HEAD', '/v1/node'],
    ['admin', 'GET', '/v1/ring'],
    ['admin', 'GET', '/v1/ring/lookup?name=here'],
    ['admin', 'GET', '/v1/events'],
    ['admin', 'GET', '/metrics'],
    ['admin', 'GET', '/v1/openapi.json'],
    ['admin', 'GET', '/v1/ring/capacity'],
    ['admin', 'GET', '/v1/ring/preview?add='],
    ['admin', 'POST', '/v1/ring/remove'],
    ['admin', 'POST', '/v1/node/leave'],
    ['admin', 'POST', '/v1/node/join'],
    ['admin', 'POST', '/v1/ring/recover'],
    ['admin', 'POST', '/v1/sign-in-link'],
    ['admin', 'OPTIONS', '/v1/ring'],
    ['admin', 'GET', '/none'],
  ];

  test('is tried on every route but the probes', () => {
    const targets = (port: 'gateway' | 'admin'): string[] =>
      REQUESTS.filter(([at]) => at === port).map(([, , target]) => target);
    expect(edge.untried('gateway', targets('gateway'))).toEqual([]);
    expect(edge.untried('admin', targets('admin'))).toEqual(['/livez', '/readyz', '/startupz', '/healthz/cluster']);
  });

  const ask = async (port: 'gateway' | 'admin', method: string, target: string, headers: Headers): Promise<string> => {
    const lines = Object.entries({ Connection: 'close', ...headers })
      .map(([name, value]) => `${name}: ${value}\r\n`)
      .join('');
    return await edge.raw(`${method} ${target} HTTP/1.1\r\n${lines}${LENGTH}\r\n`, {
      port: port === 'gateway' ? edge.port : edge.adminPort,
    });
  };

  test.each<[string, Headers]>([
    ['sends a form', { Host: 'localhost:8080', Origin: 'https://site.example', 'Sec-Fetch-Site': 'cross-site' }],
    ['embeds an image or opens an object', { Host: 'localhost:8080', 'Sec-Fetch-Site': 'cross-site' }],
    [
      'is served on this machine too',
      { Host: 'localhost:8080', 'Sec-Fetch-Site': 'same-site', Referer: 'http://localhost:3000/' },
    ],
    ['is in an old browser, without Sec-Fetch-Site', { Host: 'localhost:8080', Origin: 'http://localhost:3000' }],
    ['is a file or sandboxed', { Host: '127.0.0.1:8080', Origin: 'null' }],
    [
      'has made its name point here',
      { Host: 'site.example:8080', Origin: 'http://site.example:8080', 'Sec-Fetch-Site': 'same-origin' },
    ],
    ['has made its name point here, and only reads', { Host: 'site.example' }],
    ['has a name that looks like an address', { Host: '127.0.0.1.site.example' }],
    ['has a name that ends like an allowed one', { Host: 'notown.example' }],
    ['has made up a token', { Host: 'site.example', Authorization: 'Bearer 0123456789abcdef' }],
  ])('gets nothing when it %s', async (_what, headers) => {
    await edge.object('here', { method: 'PUT', body: 'secret' });
    for (const [port, method, target] of REQUESTS) {
      const answer = await ask(port, method, target, headers);
      expect([method, target, answer.slice(0, 12)]).toEqual([method, target, 'HTTP/1.1 403']);
      if (method !== 'HEAD') expect(answer).toMatch(/(?:DHT_ERR_CROSS_SITE|<Code>AccessDenied<)[^]*--allowed-hosts/);
      expect(answer).not.toMatch(/secret|access-control/i);
    }
    expect(edge.node.stored.get('here')?.body.toString()).toBe('secret');
    expect([edge.node.leaves, edge.node.joins]).toEqual([0, []]);
  });

  test.each<[string, Headers]>([
    ['a program at localhost', { Host: 'localhost:8080' }],
    ['a program at an IPv4 address', { Host: '10.1.2.3:8080' }],
    ['a program at an IPv6 address', { Host: '[fd00::1]:8080' }],
    ['a program that calls the node by its own name', { Host: 'node-0.peers.example:8080' }],
    ['a program that ends the name with a dot', { Host: 'node-0.peers.example.' }],
    ['a program that calls it by an allowed name', { Host: 'FILES.example' }],
    ['a program that calls it by a name below an allowed one', { Host: 'dht.storage.svc' }],
    ['a program that calls it by a name without a dot, as Compose gives them', { Host: 'storage:8080' }],
    ['a person who types the address', { Host: 'localhost:8080', 'Sec-Fetch-Site': 'none' }],
    [
      'a page of the node itself',
      { Host: 'localhost:8080', Origin: 'http://localhost:8080', 'Sec-Fetch-Site': 'same-origin' },
    ],
    [
      'a page of the node behind a proxy that ends TLS',
      { Host: 'files.example', Origin: 'https://files.example', 'Sec-Fetch-Site': 'same-origin' },
    ],
    [
      'a page of the node behind a proxy that calls it by its address',
      { Host: '10.1.2.3:8080', Origin: 'https://files.example', 'Sec-Fetch-Site': 'same-origin' },
    ],
    [
      'a page of an allowed site',
      { Host: 'localhost:8080', Origin: 'https://files.example', 'Sec-Fetch-Site': 'cross-site' },
    ],
    [
      'a link on a page of an allowed site',
      { Host: 'localhost:8080', Referer: 'https://files.example/wiki', 'Sec-Fetch-Site': 'cross-site' },
    ],
  ])('is not %s', async (_what, headers) => {
    await edge.stop();
    edge = await EdgeFixture.start({ allowedHosts: ['files.example', '*.storage.svc'] });
    for (const [port, method, target] of REQUESTS.filter(([, , path]) => path !== '/v1/events'))
      expect(await ask(port, method, target, headers)).not.toMatch(/^HTTP\/1.1 40[13]/);
  });

  test('"*" stands for any name of the node, and for no other site', async () => {
    await edge.stop();
    edge = await EdgeFixture.start({ allowedHosts: ['*'] });
    expect(await ask('gateway', 'GET', '/v1/objects', { Host: 'any.example' })).toMatch(/^HTTP\/1.1 200/);
    expect(await ask('gateway', 'GET', '/v1/objects', { Host: 'any.example', Origin: 'http://site.example' })).toMatch(
      /^HTTP\/1.1 403/,
    );
  });

  test('is told by the host in an absolute target, which goes before the header', async () => {
    expect(await ask('gateway', 'GET', 'http://site.example/v1/objects', { Host: 'localhost' })).toMatch(
      /^HTTP\/1.1 403/,
    );
    expect(await ask('gateway', 'GET', 'http://localhost/v1/objects', { Host: 'localhost' })).toMatch(/^HTTP\/1.1 200/);
  });

  test('does not count where a valid token is shown', async () => {
    await edge.stop();
    edge = await EdgeFixture.start({ tokens: parseBearerTokens('anna:anna-token-0123456789') });
    const foreign = { Host: 'site.example', Origin: 'https://site.example' };
    expect(
      await ask('gateway', 'GET', '/v1/objects', { ...foreign, Authorization: 'Bearer anna-token-0123456789' }),
    ).toMatch(/^HTTP\/1.1 200/);
    expect(await ask('gateway', 'GET', '/v1/objects', foreign)).toMatch(/^HTTP\/1.1 401/);
  });

  test('can not call the node by a name of its certificate, for a browser checks that', async () => {
    await edge.stop();
    edge = await EdgeFixture.start({
      tls: { cert: Buffer.from(NAMED_CERTIFICATE), key: Buffer.from(CERTIFICATE_KEY) },
    });
    const status = (host: string): Promise<number | undefined> =>
      new Promise((resolve, reject) => {
        const options = {
          host: '127.0.0.1',
          port: edge.port,
          path: '/v1/objects',
          headers: { host },
          rejectUnauthorized: false,
          agent: false,
        } as const;
        https
          .get(options, (response) => response.resume().on('end', () => resolve(response.statusCode)))
          .on('error', reject);
      });
    expect([await status('files.example'), await status('dht-0.pods.example'), await status('localhost')]).toEqual([
      200, 200, 200,
    ]);
    expect([await status('site.example'), await status('pods.example')]).toEqual([403, 403]);
  });

  test('does not keep probes from being answered', async () => {
    for (const path of ['/livez', '/readyz', '/startupz', '/healthz/cluster'])
      expect(await ask('admin', 'GET', path, { Host: 'balancer.example' })).toMatch(/^HTTP\/1.1 200/);
  });
});

test('two Host headers are refused on both ports', async () => {
  for (const port of [edge.port, edge.adminPort]) {
    for (const second of ['Host: localhost', 'hOsT: site.example']) {
      const answer = await edge.raw(`GET /v1/openapi.json HTTP/1.1\r\nHost: localhost\r\n${second}\r\n\r\n`, { port });
      expect(answer).toMatch(/^HTTP\/1.1 400 [^]*more than one Host header/);
    }
  }
});

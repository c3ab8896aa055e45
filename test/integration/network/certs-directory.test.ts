/** The certificates that a server selects by name, and the authorities that its HTTP clients trust. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { createConnection } from 'node:net';
import { Duplex } from 'node:stream';
import { connect } from 'node:tls';
import { afterEach, expect, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../src/config/settings.ts';
import { watchGatewayTls } from '../../../src/app/program/credentials.ts';
import { HTTP_STALL_THRESHOLDS } from '../../../src/app/program/limits.ts';
import { RELOAD_INTERVAL_MS } from '../../../src/platform/runtime/settings/file-reloader.ts';
import { HttpServer } from '../../../src/platform/runtime/http/http-server.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { trustAuthorities } from '../../../src/platform/runtime/http/trust-store.ts';
import { SimLog } from '../../simulation/harness/sim-log.ts';
import {
  CERTIFICATE,
  CERTIFICATE_KEY,
  DOMAIN_CERTIFICATE,
  ISSUED_CERTIFICATE,
  RENEWED_CERTIFICATE,
} from '../../support/gateway-certificate.ts';
import { StoreFixture } from '../../support/store-fixture.ts';
import { createTestScope } from '../../support/test-scope.ts';

const servers: HttpServer[] = [];
afterEach(() => Promise.all(servers.splice(0).map((server) => server.close(0))));
afterEach(() => trustAuthorities([]));

/** @param chains - By file name, the default one first. A change is loaded by `reload`. */
async function startServer(chains: Record<string, string>) {
  const time = new StoreFixture();
  const [tlsCertFile = '', ...others] = Object.keys(chains);
  const namedPairs = others.map((certFile) => ({ certFile, keyFile: 'key' }));
  const certificates = { directory: '', namedPairs, authorities: [] };
  const files = { read: (path: string) => Promise.resolve(Buffer.from(chains[path] ?? CERTIFICATE_KEY)) };
  const tls = await watchGatewayTls(
    { ...DEFAULT_SETTINGS, tlsCertFile, tlsKeyFile: 'key', certificates },
    { scope: createTestScope(time.clock), files, log: new SimLog(() => undefined, {}) },
    (identity) => server.renewTls(identity),
  );
  const server: HttpServer = await HttpServer.start((_, res) => void res.end(), {
    ...{ host: '127.0.0.1', port: 0, connectionsMax: 16, progress: HTTP_STALL_THRESHOLDS, tls },
    formatErrorResponse: () => Buffer.alloc(0),
  });
  servers.push(server);
  return { port: server.port, reload: () => time.advance(RELOAD_INTERVAL_MS + 1) };
}

function fetchCertificate(port: number, servername: string): Promise<string | undefined> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: '127.0.0.1', port, servername, rejectUnauthorized: false }, () => {
      resolve(socket.getPeerX509Certificate()?.subject);
      socket.destroy();
    }).on('error', reject);
  });
}

test.each([
  ['', CERTIFICATE],
  ['localhost', CERTIFICATE],
  ['unknown.example', CERTIFICATE],
  ['.example', CERTIFICATE],
  ['a.b.pods.example', CERTIFICATE],
  ['FILES.example.', DOMAIN_CERTIFICATE],
  ['a.pods.example', DOMAIN_CERTIFICATE],
  ['exact.pods.example', ISSUED_CERTIFICATE],
])('selects the certificate for the name "%s", despite an invalid pair', async (name, expected) => {
  const chains = { default: CERTIFICATE, invalid: '', wildcard: DOMAIN_CERTIFICATE, exact: ISSUED_CERTIFICATE };
  const { port } = await startServer(chains);
  expect(await fetchCertificate(port, name)).toBe(new X509Certificate(expected).subject);
});

/** Returns a ClientHello that requests OCSP stapling and names no server. */
function recordClientHello(): Promise<Buffer> {
  return new Promise((resolve) => {
    const socket = new Duplex({ read: () => undefined, write: (chunk: Buffer) => resolve(Buffer.from(chunk)) });
    connect({ socket, requestOCSP: true });
  });
}

// An unpatched Node.js throws an uncaught exception (CVE-2026-126051).
test('survives handshakes that are aborted during the selection of a certificate', async () => {
  const { port } = await startServer({ default: CERTIFICATE, further: ISSUED_CERTIFICATE });
  const paddedHello = Buffer.concat([await recordClientHello()], 64 * 1024);
  for (let attempt = 0; attempt < 10; attempt++) {
    const socket = createConnection(port, '127.0.0.1').resume().end(paddedHello);
    // The server may reset the connection.
    await once(socket, 'close').catch(() => undefined);
  }
  expect(await fetchCertificate(port, 'exact.pods.example')).toBe('CN=issued');
});

test('reloads a further certificate, and keeps it while its file is invalid', async () => {
  const chains = { default: CERTIFICATE, further: DOMAIN_CERTIFICATE };
  const { port, reload } = await startServer(chains);
  for (const content of [ISSUED_CERTIFICATE, 'truncated']) {
    chains.further = content;
    await reload();
    expect(await fetchCertificate(port, 'exact.pods.example')).toBe('CN=issued');
  }
});

test.each([
  ['trusts the issuer', RENEWED_CERTIFICATE, {}, 200],
  ['trusts a certificate that is not a root', ISSUED_CERTIFICATE, {}, 200],
  ['rejects the certificate of another issuer', DOMAIN_CERTIFICATE, {}, 'rejected'],
  ['with its own authority trusts no other', RENEWED_CERTIFICATE, { ca: DOMAIN_CERTIFICATE }, 'rejected'],
])('a client %s', async (_, authority, options, expected) => {
  const { port } = await startServer({ default: ISSUED_CERTIFICATE });
  trustAuthorities([authority]);
  const request = { method: 'GET', headers: {}, body: null, idleTimeoutMs: 30_000 } as const;
  const sent = new NodeHttpClient({ bytesMax: 0, connect: options }).send({
    ...request,
    url: `https://127.0.0.1:${port}/`,
  });
  expect(await sent.then(({ status }) => status).catch(() => 'rejected')).toBe(expected);
});

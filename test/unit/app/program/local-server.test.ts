/** Tests how the commands find and verify the local server, and the detection of what runs a server. */
import { once } from 'node:events';
import { chownSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { createServer, type RequestListener, type Server } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { describeLocalServer } from '../../../../src/app/program/local-server.ts';
import { runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../src/common/domain/errors/exit-codes.ts';
import { NoResponseError, type HttpClientRequest } from '../../../../src/common/ports/http-client.ts';
import { NodeHttpClient } from '../../../../src/platform/runtime/http/node-http-client.ts';
import { detectProcessManager } from '../../../../src/platform/runtime/process/process-manager.ts';
import {
  ServerRegistry,
  type ServerRegistryOptions,
} from '../../../../src/platform/runtime/network/server-registry.ts';
import { CERTIFICATE_KEY, DOMAIN_CERTIFICATE } from '../../../support/gateway-certificate.ts';
import { FakeAdapters, jsonResponse, PROGRAM_OPTIONS } from '../../cli/commands/fake-adapters.ts';
import { isSignedWith } from '../../cli/commands/signed-with.ts';

const ROOT = { MINIO_ROOT_USER: 'admin', MINIO_ROOT_PASSWORD: 'password' };
const FILES = {
  list: () => Promise.resolve([]),
  isDirectory: () => Promise.resolve(false),
  read: (path: string) => Promise.resolve(Buffer.from(`from${path}\n`)),
};

interface Listener {
  readonly server: Server;
  readonly port: number;
  readonly url: string;
  readonly received: Pick<HttpClientRequest, 'method' | 'url' | 'headers'>[];
}

let directory: string;
let listeners: Listener[];

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'dht-'));
  listeners = [];
});

afterEach(() => {
  for (const { server } of listeners) server.close().closeAllConnections();
  rmSync(directory, { recursive: true });
});

async function listen(host = '127.0.0.1', requestedPort = 0, isTls = false): Promise<Listener> {
  const received: Listener['received'] = [];
  const respond: RequestListener = (req, res) => {
    received.push({
      method: req.method as 'GET',
      url: `http://host${req.url}`,
      headers: req.headers as Record<string, string>,
    });
    res.writeHead(404).end();
  };
  const server = isTls
    ? createTlsServer({ cert: DOMAIN_CERTIFICATE, key: CERTIFICATE_KEY }, respond)
    : createServer(respond);
  await once(server.listen(requestedPort, host), 'listening');
  const { port } = server.address() as AddressInfo;
  const listener = { server, port, url: `${isTls ? 'https' : 'http'}://127.0.0.1:${port}`, received };
  listeners.push(listener);
  return listener;
}

interface ServerOptions extends Partial<ServerRegistryOptions> {
  readonly command?: 'node' | 'server';
  readonly cluster?: string;
  readonly host?: string;
  readonly isTls?: boolean;
}

async function startServer({
  command = 'server',
  cluster = 'a',
  host,
  isTls,
  ...options
}: ServerOptions = {}): Promise<Listener> {
  const listener = await listen(host, 0, isTls);
  const { url } = listener;
  new ServerRegistry({ directory, ...options }).publish({ command, cluster, gatewayUrl: url, adminUrl: url });
  return listener;
}

function describeServer(environment: Record<string, string> = {}, options: Partial<ServerRegistryOptions> = {}) {
  return describeLocalServer(environment, FILES, new ServerRegistry({ directory, ...options }));
}

const countRequests = (): number[] => listeners.map(({ received }) => received.length);

async function run(environment: Record<string, string>, args: string[], localServer = describeServer(environment)) {
  const adapters = new FakeAdapters();
  adapters.inputFiles.set('root.key', Buffer.from('root:secret'));
  const http = new NodeHttpClient({ bytesMax: 1024, verifier: localServer });
  const options = { ...PROGRAM_OPTIONS, environment, localServer };
  const exitCode = await runCommandLine(args, { ...adapters.createDeps(), http }, options);
  return { exitCode, stderr: adapters.stderr };
}

test.each<[Record<string, string>, string]>([
  [ROOT, 'admin:password'],
  [{ ...ROOT, MINIO_ROOT_PASSWORD_FILE: 'key' }, 'admin:from/run/secrets/key'],
  [{ ...ROOT, MINIO_ROOT_PASSWORD: 'two words' }, 'admin:two words'],
  [{ ...ROOT, DHT_TOKEN: 'user:secret' }, 'user:secret'],
  [{ DHT_ROOT_KEY_FILE: 'root.key' }, 'root:secret'],
])('with %j, a command signs for the local server with %s', async (environment, token) => {
  const { received } = await startServer();
  await run(environment, ['status']);
  expect(received.map((request) => isSignedWith(request, token))).toEqual([true]);
});

test.each([
  ['status', '--admin-url', '0.0.0.0'],
  ['ls', '--url', '127.0.0.1'],
])('"%s %s" signs with the root key for a server on %s', async (command, flag, host) => {
  const { port, received } = await startServer({ host });
  await run(ROOT, [command, flag, `http://localhost:${port}`]);
  expect(received.map((request) => isSignedWith(request, 'admin:password'))).toEqual([true]);
});

test.each<[Record<string, string>, string]>([
  [ROOT, 'status'],
  [ROOT, 'ls'],
  [{ DHT_ROOT_KEY_FILE: 'root.key' }, 'status'],
])('with %j, "%s" is anonymous to a program that took the port of a stopped server', async (variables, command) => {
  const { server, port, url } = await startServer();
  await once(server.close(), 'close');
  const { received } = await listen('127.0.0.1', port);
  await run({ ...variables, DHT_ADMIN_URL: url, DHT_URL: url }, [command]);
  expect(received.map(({ headers }) => headers['authorization'])).toEqual([undefined]);
});

test.each(['found', 'given'])('a program that takes the port of a %s URL later receives no request', async (kind) => {
  const { server, port, url } = await startServer();
  const verifier = describeServer();
  if (kind === 'found') verifier.find({});
  else verifier.restrictToServer([url], ['server']);
  await once(server.close(), 'close');
  await listen('127.0.0.1', port);
  const request = { method: 'GET', url, headers: {}, body: null, idleTimeoutMs: 60_000 } as const;
  await expect(new NodeHttpClient({ bytesMax: 1024, verifier }).send(request)).rejects.toMatchObject({
    message: expect.stringContaining('nothing was sent'),
    mayHaveArrived: false,
  });
});

test.each([
  ['127.0.0.1', '127.0.0.2'],
  ['0.0.0.0', '::1'],
  ['0.0.0.0', '192.0.2.1'],
])('a server on %s does not vouch for a connection to %s', async (host, address) => {
  const { port } = await startServer({ host });
  expect(new ServerRegistry({ directory }).isServerAt(address, port, ['server'])).toBe(false);
});

test.each([[['http://other:1']], [['http://localhost.example:1']], [['http://localhost:1', 'http://other:1']]])(
  'the root key is withheld from %j',
  (urls) => expect(describeServer().restrictToServer(urls, ['server'])).toBe(false),
);

test("MinIO's root credentials are withheld from dht node", async () => {
  const { received } = await startServer({ command: 'node' });
  await run(ROOT, ['status']);
  expect(received.map(({ headers }) => headers['authorization'])).toEqual([undefined]);
});

test("the root key is withheld from another user's server", async () => {
  const { url, received } = await startServer();
  await run(ROOT, ['status', '--admin-url', url], describeServer(ROOT, { trustedUids: [] }));
  expect(received.map(({ headers }) => headers['authorization'])).toEqual([undefined]);
});

// Only root can give a file away.
if (process.geteuid?.() === 0)
  test("a record does not vouch for another user's socket", async () => {
    const { port } = await startServer();
    for (const name of readdirSync(directory)) chownSync(join(directory, name), 7, 7);
    expect(new ServerRegistry({ directory, trustedUids: [7] }).hasForeignListener(port, ['server'])).toBe(true);
  });

test('containers that share /dev/shm each find their own server', async () => {
  const servers = [await startServer({ namespace: 1, pid: 1 }), await startServer({ namespace: 2, pid: 1 })];
  expect([1, 2].map((namespace) => describeServer({}, { namespace }).find({})[0].adminUrl)).toEqual(
    servers.map(({ url }) => url),
  );
});

test('DHT_ADMIN_PORT selects among several servers', async () => {
  const servers = [await startServer({ pid: 1 }), await startServer()];
  const found = servers.map(({ port }) => describeServer({ DHT_ADMIN_PORT: `${port}` }).find({})[0].gatewayUrl);
  expect(found).toEqual(servers.map(({ url }) => url));
});

test('a server deletes the records of processes that have exited', async () => {
  await startServer({ pid: 2 ** 30, namespace: 1 });
  await startServer({ pid: 1, namespace: 1 });
  expect(readdirSync(directory)).toEqual(['dht-endpoints-1-1']);
});

test.each(['ls', 'status'])('without a server, %s sends nothing to a program on its former port', async (command) => {
  const { server, port } = await startServer();
  await once(server.close(), 'close');
  await listen('127.0.0.1', port);
  const result = await run({ DHT_TOKEN: 'a:b', DHT_ADMIN_PORT: `${port}` }, [command]);
  expect(result).toEqual({ exitCode: EXIT.UNAVAILABLE, stderr: expect.stringMatching(/dht server.*DHT_URL/) });
  expect(countRequests()).toEqual([0, 0]);
});

describe('if no server is recorded', () => {
  const REFUSED = new NoResponseError('ECONNREFUSED', false);
  const REMEDY = /DHT_URL=.*DHT_ADMIN_URL=/;

  async function runFake(environment: Record<string, string>, command: string, handler: FakeAdapters['handler']) {
    const adapters = Object.assign(new FakeAdapters(), { handler });
    adapters.inputFiles.set('file', Buffer.from('root:secret'));
    const options = { ...PROGRAM_OPTIONS, environment, localServer: describeServer(environment) };
    await runCommandLine(command.split(' '), adapters.createDeps(), options);
    return { origins: adapters.requests.map(({ url }) => new URL(url).origin), stderr: adapters.stderr };
  }

  test.each([
    ['ls', 8080],
    ['status', 9464],
  ])('an anonymous "%s" tries port %d', async (command, port) => {
    const result = await runFake({}, command, () => REFUSED);
    expect(result).toEqual({ origins: [`http://localhost:${port}`], stderr: expect.stringMatching(REMEDY) });
  });

  test.each<[Record<string, string>, string]>([
    [{ DHT_TOKEN: 'a:b' }, 'ls'],
    [{ DHT_TOKEN: 'a:b' }, 'status'],
    [{ DHT_TOKEN: 'a:b' }, 'put file s3://demo/'],
    [{ DHT_TOKEN: 'a:b' }, 'sts assume-role'],
    [{ DHT_ROOT_KEY_FILE: 'file' }, 'ls'],
    [ROOT, 'status'],
    [{ DHT_HTTP_PORT: '1' }, 'ls'],
    [{}, 'put file'],
    [{}, 'rm a'],
    [{}, 'bucket add demo'],
    [{}, 'user add alice'],
    [{}, 'leave a:1'],
    [{}, 'lost adopt demo/a file'],
  ])('with %j, "%s" sends nothing', async (environment, command) => {
    expect(await runFake(environment, command, null)).toEqual({ origins: [], stderr: expect.stringMatching(REMEDY) });
  });

  test('a default port cannot ask for the operator token', async () => {
    const reject = () => jsonResponse(401, { code: 'DHT_ERR_UNAUTHORIZED' });
    const result = await runFake({ DHT_CLUSTER_SECRET: 'secret' }, 'status', reject);
    expect(result).toEqual({ origins: ['http://localhost:9464'], stderr: expect.stringMatching(REMEDY) });
  });

  test('"status --wait" finds a server that starts later', async () => {
    const { url } = await listen();
    const { origins } = await runFake({}, 'status --wait 5', (request) => {
      new ServerRegistry({ directory }).publish({ command: 'node', cluster: 'a', gatewayUrl: url, adminUrl: url });
      return request.url.startsWith(url) ? jsonResponse(404, {}) : REFUSED;
    });
    expect(origins).toEqual(['http://localhost:9464', url]);
  });
});

test('with servers of two clusters, a command needs a URL, which selects both ports', async () => {
  await startServer({ cluster: 'a', pid: 1 });
  const { url, port } = await startServer({ cluster: 'b' });
  expect(await run(ROOT, ['rm', 'a'])).toEqual({ exitCode: EXIT.USAGE, stderr: expect.stringContaining(url) });
  await run({ DHT_URL: `http://localhost:${port}` }, ['status']);
  await run({ DHT_ADMIN_URL: url }, ['ls']);
  expect(countRequests()).toEqual([0, 2]);
});

test.each([
  ['DHT_URL', 'leave', 'DHT_ADMIN_URL'],
  ['DHT_ADMIN_URL', 'ls', 'DHT_URL'],
])('if %s names another machine, %s asks for %s', async (variable, command, missing) => {
  const { port } = await startServer();
  expect((await run({ [variable]: `http://other:${port}` }, [command])).stderr).toContain(missing);
  expect(countRequests()).toEqual([0]);
});

test('if the server at DHT_URL has stopped, the first advice is to start it', async () => {
  const { server, url } = await startServer();
  await once(server.close(), 'close');
  expect((await run({ DHT_URL: url }, ['status'])).stderr).toMatch(/start it.*DHT_ADMIN_URL/);
});

test('the nodes of one cluster count as one server, except for a command that acts on a node', async () => {
  await startServer({ cluster: 'a', pid: 1 });
  await startServer({ cluster: 'a' });
  await run({}, ['status']);
  for (const args of [['leave'], ['join', 'a:1']]) expect((await run({}, args)).exitCode).toBe(EXIT.USAGE);
  expect(countRequests().toSorted((a, b) => a - b)).toEqual([0, 1]);
});

test('the certificate is checked for a given URL, but not for the verified local server', async () => {
  const { url, received } = await startServer({ isTls: true });
  expect((await run({ DHT_TOKEN: 'a:b', DHT_URL: url }, ['ls'])).stderr).toContain('certificate');
  await run(ROOT, ['ls']);
  expect(received.map((request) => isSignedWith(request, 'admin:password'))).toEqual([true]);
});

test("other users can read the record despite the server's umask", async () => {
  const previous = process.umask(0o077);
  await startServer().finally(() => process.umask(previous));
  expect(readdirSync(directory).map((name) => statSync(join(directory, name)).mode & 0o777)).toEqual([0o644]);
});

test.each<[Record<string, string>, Record<string, string>, object | null]>([
  [
    { NOTIFY_SOCKET: '/s' },
    { '/proc/self/cgroup': '0::/system.slice/minio.service\n' },
    { kind: 'systemd', unit: 'minio' },
  ],
  [{ INVOCATION_ID: '1', SYSTEMD_EXEC_PID: '7' }, {}, null],
  [{}, { '/.dockerenv': '', '/proc/1/cmdline': 'node\0/opt/dht/bin/dht.js\0node\0' }, { kind: 'container' }],
  [{}, { '/.dockerenv': '', '/proc/1/cmdline': 'bash\0' }, null],
  [{}, { '/.dockerenv': '', '/proc/1/cmdline': 'sh\0-c\0mkdir /a && minio server /a\0' }, { kind: 'container' }],
  [{}, { '/.dockerenv': '', '/proc/1/cmdline': 'sh\0-c\0cd /src/dht && sleep 9\0' }, null],
  [
    { KUBERNETES_SERVICE_HOST: 'k' },
    { '/proc/1/cmdline': 'node\0/usr/bin/dht\0' },
    { kind: 'kubernetes', namespace: null },
  ],
  [{ KUBERNETES_SERVICE_HOST: 'k' }, { '/proc/1/cmdline': '/pause\0' }, null],
  [
    { KUBERNETES_SERVICE_HOST: 'k', DHT_PROBE_PORT: '9465', POD_NAMESPACE: 'store' },
    { '/proc/1/cmdline': '/pause\0' },
    { kind: 'kubernetes', namespace: 'store' },
  ],
])('with %j and %j, the process manager is %j', (variables, files, manager) => {
  expect(detectProcessManager({ variables, pids: [2, 3], read: (path) => files[path] ?? null })).toEqual(manager);
});

test('in a pod whose node has not started, the error points to the log of the pod', () => {
  const variables = { DHT_ADMIN_PORT: '9464', DHT_PROBE_PORT: '9465', KUBERNETES_SERVICE_HOST: '10.0.0.1' };
  const { find } = describeLocalServer(variables, FILES, new ServerRegistry({ directory }));
  expect(() => find({})).toThrow('"kubectl logs"');
});

/** Tests the commands inside a server's container, and the detection of what runs a server. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { describeLocalServer } from '../../../../src/app/program/local-server.ts';
import { runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import type { ProcessManager } from '../../../../src/common/domain/deployment-style.ts';
import { detectProcessManager, readEndpoints } from '../../../../src/platform/runtime/process-manager.ts';
import { FakeAdapters, jsonResponse, PROGRAM_OPTIONS } from '../../cli/commands/fake-adapters.ts';

const ROOT = { MINIO_ROOT_USER: 'admin', MINIO_ROOT_PASSWORD: 'password' };
const FILES = {
  list: () => Promise.resolve([]),
  isDirectory: () => Promise.resolve(false),
  read: (path: string) => Promise.resolve(Buffer.from(`from${path}\n`)),
};

function sendStatus(environment: Record<string, string>, ...flags: string[]) {
  return send(environment, ['status', ...flags]);
}

async function send(environment: Record<string, string>, args: string[]) {
  const adapters = new FakeAdapters();
  adapters.responses = [jsonResponse(404, {})];
  const localServer = describeLocalServer(environment, FILES, null);
  await runCommandLine(args, adapters.createDeps(), { ...PROGRAM_OPTIONS, environment, localServer });
  const [request] = adapters.requests;
  return { url: request?.url, authorization: request?.headers['authorization'] };
}

test.each<[Record<string, string>, string]>([
  [ROOT, 'Bearer admin:password'],
  [{ ...ROOT, MINIO_ROOT_PASSWORD_FILE: 'key' }, 'Bearer admin:from/run/secrets/key'],
  [{ ...ROOT, MINIO_ROOT_PASSWORD: 'two words' }, `Basic ${btoa('admin:two words')}`],
  [{ ...ROOT, DHT_TOKEN: 'user:secret' }, 'Bearer user:secret'],
  [{ ...ROOT, DHT_ADMIN_URL: 'http://[::1]:1' }, 'Bearer admin:password'],
])('with %j, a command sends %s', async (environment, authorization) => {
  expect(await sendStatus(environment)).toMatchObject({ authorization });
});

test.each<[Record<string, string>, string[]]>([
  [{}, ['--admin-url', 'http://other:9464']],
  [{}, ['--url', 'http://localhost.example']],
  [{ DHT_ADMIN_URL: 'http://other:9464' }, []],
  [{ DHT_URL: 'http://localhost,http://other' }, []],
])("the server's root key is withheld with %j %j", async (environment, flags) => {
  expect(await sendStatus({ ...ROOT, ...environment }, ...flags)).toEqual({ url: expect.any(String) });
});

test("the server's root key is withheld from the default gateway port, which any local user can bind", async () => {
  expect(await send(ROOT, ['ls'])).toEqual({ url: 'http://localhost:8080/v1/objects' });
});

test.each([{ DHT_HTTP_PORT: '9000' }, { DHT_URL: 'http://localhost:9000' }])(
  "the gateway of %j gets the server's root key",
  async (environment) => {
    expect(await send({ ...ROOT, ...environment }, ['ls'])).toMatchObject({ authorization: 'Bearer admin:password' });
  },
);

test("a command uses the server's admin port", async () => {
  expect((await sendStatus({ DHT_ADMIN_PORT: '1234' })).url).toBe('http://localhost:1234/v1/ring');
});

test('a missing file announces no endpoints', () => {
  expect(readEndpoints('/nonexistent', { kind: 'container' })).toBeNull();
});

test.each<[ProcessManager | null, object | null]>([
  [{ kind: 'container' }, { gatewayUrl: 'http://a', adminUrl: 'http://b' }],
  [null, null],
])('under the process manager %j, the announced endpoints are %j', (manager, endpoints) => {
  const directory = mkdtempSync(join(tmpdir(), 'dht-'));
  writeFileSync(join(directory, 'endpoints'), 'http://a http://b');
  const found = readEndpoints(join(directory, 'endpoints'), manager, directory);
  rmSync(directory, { recursive: true });
  expect(found).toEqual(endpoints);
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
])('with %j and %j, the process manager is %j', (variables, files, manager) => {
  expect(detectProcessManager({ variables, pids: [2, 3], read: (path) => files[path] ?? null })).toEqual(manager);
});

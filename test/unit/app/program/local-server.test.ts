/** Tests the commands inside a server's container, and the detection of what runs a server. */
import { expect, test } from '@jest/globals';
import { describeLocalServer } from '../../../../src/app/program/local-server.ts';
import { runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import { detectProcessManager, readEndpoints } from '../../../../src/platform/runtime/process-manager.ts';
import { FakeAdapters, jsonResponse, PROGRAM_OPTIONS } from '../../cli/commands/fake-adapters.ts';

const ROOT = { MINIO_ROOT_USER: 'admin', MINIO_ROOT_PASSWORD: 'password' };
const FILES = {
  list: () => Promise.resolve([]),
  isDirectory: () => Promise.resolve(false),
  read: (path: string) => Promise.resolve(Buffer.from(`from${path}\n`)),
};

async function sendStatus(environment: Record<string, string>, ...flags: string[]) {
  const adapters = new FakeAdapters();
  adapters.responses = [jsonResponse(404, {})];
  const localServer = describeLocalServer(environment, FILES, null);
  await runCommandLine(['status', ...flags], adapters.createDeps(), { ...PROGRAM_OPTIONS, environment, localServer });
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

test("a command uses the server's admin port", async () => {
  expect((await sendStatus({ DHT_ADMIN_PORT: '1234' })).url).toBe('http://localhost:1234/v1/ring');
});

test('a missing file announces no endpoints', () => {
  expect(readEndpoints('/nonexistent')).toBeNull();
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
  [
    { KUBERNETES_SERVICE_HOST: 'k' },
    { '/proc/1/cmdline': 'node\0/usr/bin/dht\0' },
    { kind: 'kubernetes', namespace: null },
  ],
])('with %j and %j, the process manager is %j', (variables, files, manager) => {
  expect(detectProcessManager({ variables, pids: [2, 3], read: (path) => files[path] ?? null })).toEqual(manager);
});

/** Runs `dht node` with several data directories as real processes. */
import { describe, expect, test } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import * as fs from 'node:fs';
import * as http from 'node:http';
import * as net from 'node:net';
import * as path from 'node:path';
import { DEFAULT_SETTINGS } from '../../../src/config/settings.ts';
import { needsSupervisor } from '../../../src/app/program/supervise.ts';
import { EXIT } from '../../../src/common/domain/errors/exit-codes.ts';
import { directory, Program, useTestDirectory, waitUntil } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { sendRaw } from '../../support/raw-request.ts';
import { signRequest } from '../../support/secured-node.ts';

useTestDirectory();

function isAlive(pid: number): boolean {
  try {
    return !/\) Z /.test(fs.readFileSync(`/proc/${pid}/stat`, 'utf8'));
  } catch {
    return false;
  }
}

test.each([1, 3])(
  'with %d processes, a failing drive spares the others, which die with the supervisor',
  async (count) => {
    const drives = ['a', 'b', 'c'].map((name) => path.join(directory, name));
    const [failing = ''] = drives;
    for (const drive of drives) fs.mkdirSync(drive);
    const port = await reservePortRange(drives.length);
    const ports = ['--port', String(port), '--http-port', '0', '--admin-port', '0'];
    const host = new Program(['node', ...ports, '--data-dir', drives.join(), `--drive-processes=${count}`]);
    const { httpPort, adminPort } = await host.waitForLog('Supervisor listening');
    const getAdmin = async (route: string): Promise<string> =>
      (await fetch(`http://127.0.0.1:${String(adminPort)}${route}`)).text();
    const waitForAdmin = (route: string, text: string): Promise<void> =>
      waitUntil(
        // A request that is in flight on the failing node is disconnected.
        async () => (await getAdmin(route).catch(() => '')).includes(text),
        () => `${route} lacks ${text}\n${host.stderr}`,
      );
    const toUrl = (key: string): string => `http://127.0.0.1:${String(httpPort)}/v1/objects/${key}`;
    const put = async (key: string): Promise<boolean> => {
      const response = await fetch(toUrl(key), { method: 'PUT', body: key, headers: { connection: 'close' } });
      await response.arrayBuffer();
      return response.ok;
    };
    await waitForAdmin('/readyz', '3 of 3 drives');

    const acknowledged: string[] = [];
    const stopLoad = new AbortController();
    const load = (async (): Promise<void> => {
      for (let i = 0; !stopLoad.signal.aborted; i++)
        if (await put(`k${i}`).catch(() => false)) acknowledged.push(`k${i}`);
    })();
    try {
      await waitUntil(
        () => acknowledged.length >= 10,
        () => host.stderr,
      );
      // An unmounted drive leaves its mount point, where an upload in flight recreates the body directories.
      fs.renameSync(failing, `${failing}-unmounted`);
      fs.mkdirSync(path.join(failing, `localhost_${port}`, 'bodies'), { recursive: true });
      await waitForAdmin(
        '/v1/ring',
        `Drive ${failing} (localhost:${port}) is not serving: the directory holds no data`,
      );
    } finally {
      stopLoad.abort();
      await load;
    }

    for (let i = 0; i < 6; i++) expect(await put(`after${i}`)).toBe(true);
    for (const key of acknowledged.filter((_, i) => i < 10 || i % 20 === 0))
      expect(await (await fetch(toUrl(key))).text()).toBe(key);
    expect(fs.readdirSync(failing)).toEqual([`localhost_${port}`]);
    expect(await getAdmin('/readyz')).toContain('"status": "ok"');
    const metrics = await getAdmin('/metrics');
    expect(metrics).toContain(`dht_drive_up{drive="${failing}"} 0`);
    expect(metrics).toContain(`dht_storage_stalled_seconds{drive="${drives[1] ?? ''}"} 0`);
    expect(await host.waitForLog('Drive is unusable')).toMatchObject({ drive: failing });

    const pids = Array.from(host.stderr.matchAll(/"pid":(\d+)/g), ([, pid]) => Number(pid));
    expect(new Set(pids.filter(isAlive)).size).toBe(Math.min(count, 2));
    expect(metrics.match(/^process_cpu_seconds_total\{.*drive=/gm)).toHaveLength(Math.min(count, 2));
    host.process.kill('SIGKILL');
    await waitUntil(
      () => !pids.some(isAlive),
      () => 'a node outlived the supervisor',
    );
  },
);

test('a drive stays offline across a restart, until it is brought back or replaced', async () => {
  const drives = ['a', 'b', 'c'].map((name) => path.join(directory, name));
  const [first = ''] = drives;
  for (const drive of drives) fs.mkdirSync(drive);
  const port = await reservePortRange(drives.length + 1);
  const adminPort = port + drives.length;
  const ports = ['--port', String(port), '--http-port', '0', '--admin-port', String(adminPort)];
  const start = (): Program => new Program(['node', ...ports, '--data-dir', drives.join(), '--drive-processes=1']);
  let host = start();
  const waitFor = (route: string, text: string, init: RequestInit = {}): Promise<void> =>
    waitUntil(
      () =>
        fetch(`http://127.0.0.1:${adminPort}${route}`, init).then(
          async (response) => (await response.text()).includes(text),
          () => false,
        ),
      () => `${route} lacks ${text}\n${host.stderr}`,
    );
  const run = (action: string, text: string): Promise<void> =>
    waitFor(`/v1/drives/${action}`, text, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ drive: `localhost:${first}` }),
    });
  await waitFor('/v1/ring', 'Healthy:');
  await run('replace', 'it is in service');

  await run('offline', '"state": "offline"');
  const pid = Number(new RegExp(`"node":"localhost:${port}","pid":(\\d+)`).exec(host.stderr)?.[1]);
  expect(listOpenFiles(pid)).toContain(`${drives[1]}/`);
  expect(listOpenFiles(pid)).not.toContain(`${first}/`);
  host.process.kill('SIGTERM');
  await once(host.process, 'exit');
  host = start();
  await waitFor('/readyz', '2 of 3 drives');
  await waitFor('/v1/ring', 'it was taken offline');
  await run('replace', 'it still holds the data of its node');
  await run('online', '"drive"');
  await waitFor('/v1/ring', 'Healthy:');

  await run('offline', '"state": "offline"');
  fs.renameSync(first, `${first}-old`);
  fs.mkdirSync(path.join(first, 'photos'), { recursive: true });
  await run('online', 'it holds no data');
  await run('replace', 'it holds other data (photos)');
  fs.renameSync(path.join(first, 'photos'), path.join(first, 'lost+found'));
  await run('replace', '"drive"');
  await waitFor('/readyz', '3 of 3 drives');
}, 180_000);

test('a connection is closed if its node dies during the handoff', async () => {
  for (const name of ['a', 'b']) fs.mkdirSync(path.join(directory, name));
  const ports = ['--port', String(await reservePortRange(2)), '--http-port', '0', '--admin-port', '0'];
  const host = new Program(['node', ...ports, '--data-dir', 'a,b']);
  const { httpPort, adminPort } = await host.waitForLog('Supervisor listening');
  const isReady = async (): Promise<boolean> =>
    (await (await fetch(`http://127.0.0.1:${String(adminPort)}/readyz`)).text()).includes('2 of 2');
  await waitUntil(isReady, () => host.stderr);
  const pids = new Set(Array.from(host.stderr.matchAll(/"pid":(\d+)/g), ([, pid]) => Number(pid)));
  for (const pid of pids) process.kill(pid, 'SIGSTOP');
  const socket = net.connect(Number(httpPort), '127.0.0.1').on('error', () => undefined);
  try {
    await once(socket.resume(), 'connect');
    // The supervisor has accepted the connection by the time that it responds to a later request.
    await isReady();
  } finally {
    for (const pid of pids) process.kill(pid, 'SIGKILL');
  }
  await waitUntil(
    () => socket.closed,
    () => 'the connection is still open',
  );
});

describe('startup', () => {
  async function startHost(dataDir: string, ...flags: string[]): Promise<Program> {
    const ports = ['--port', String(await reservePortRange(2)), '--http-port', '0', '--admin-port', '0'];
    return new Program(['node', ...ports, '--data-dir', dataDir, ...flags]);
  }
  const makeDirectories = (...names: string[]): void =>
    names.forEach((name) => fs.mkdirSync(path.join(directory, name), { recursive: true }));

  test('a directory with a comma in its path is not split', async () => {
    makeDirectories('a', 'b', 'a,b/localhost_7400');
    const host = await startHost('a,b');
    expect(await host.waitForLog('Supervisor listening')).toEqual({ missing: expect.stringContaining('rename it') });
    expect(fs.readdirSync(path.join(directory, 'a'))).toEqual([]);
  });

  test('a drive with a corrupt manifest does not start empty beside its node', async () => {
    makeDirectories('localhost_7402');
    fs.writeFileSync(path.join(directory, 'drives.json'), '{');
    expect(await needsSupervisor({ ...DEFAULT_SETTINGS, dataDir: directory })).toBe(true);
    expect(await needsSupervisor({ ...DEFAULT_SETTINGS, dataDir: path.join(directory, 'new') })).toBe(false);
  });

  test('a former drive does not start empty under another --port', async () => {
    const manifest = { generation: 1, basePort: 7400, initialPorts: [], nodes: [{ port: 7402, directory }] };
    makeDirectories('a/localhost_7402/log');
    fs.writeFileSync(path.join(directory, 'a/localhost_7402/node.json'), '');
    fs.writeFileSync(path.join(directory, 'a/drives.json'), JSON.stringify(manifest));
    const host = await startHost('a');
    expect(await host.waitForLog('Node listening')).toEqual({
      missing: expect.stringMatching(/DHT_ERR_DATA_DIR_FOREIGN.*localhost_7402.*--port 7400/),
    });
    expect(fs.readdirSync(path.join(directory, 'a'))).toEqual(['drives.json', 'localhost_7402']);
  });

  test('a node creates nothing on the mount point of a drive that is unmounted while it starts', async () => {
    makeDirectories('a');
    const host = await startHost('a,absent', '--join', 'localhost:1', '--insecure-transport');
    await host.waitForLog('Started the node of a drive');
    fs.renameSync(path.join(directory, 'a'), path.join(directory, 'unmounted'));
    makeDirectories('a');
    await waitUntil(
      () => /Node listening|Node failed to start/.test(host.stderr),
      () => host.stderr,
    );
    expect(fs.readdirSync(path.join(directory, 'a'))).toEqual([]);
    expect(host.stderr).toContain('was unmounted or replaced');
  });

  test('a truncated secret stops only the node of its drive', async () => {
    makeDirectories('a', 'b');
    fs.writeFileSync(path.join(directory, 'a/cluster-secret'), randomBytes(32).toString('hex'));
    fs.writeFileSync(path.join(directory, 'b/cluster-secret'), '');
    const host = await startHost('a,b');
    await waitUntil(
      () => host.hasExited || host.stderr.includes('"restartInMs":2000'),
      () => host.stderr,
    );
    expect(host.hasExited).toBe(false);
  });

  test('the supervisor exits if every node rejects a setting', async () => {
    makeDirectories('a', 'b');
    const host = await startHost('a,b', '--cluster-secret-file', 'absent');
    expect(await host.exit).toBe(EXIT.USAGE);
  });
});

test("a node's admin port takes the client address only from the supervisor", async () => {
  for (const name of ['a', 'b']) fs.mkdirSync(path.join(directory, name));
  const ports = ['--port', String(await reservePortRange(2)), '--http-port', '0', '--admin-port', '0'];
  const host = new Program(['node', ...ports, '--data-dir', 'a,b', '--audit-log', 'audit']);
  const { adminPort } = await host.waitForLog('Supervisor listening');
  await waitUntil(
    async () => (await (await fetch(`http://127.0.0.1:${String(adminPort)}/readyz`)).text()).includes('2 of 2'),
    () => host.stderr,
  );
  const post = (port: number, localAddress: string): Promise<unknown> =>
    new Promise((resolve) => {
      const headers = { 'x-forwarded-for': '203.0.113.9', 'dht-proxy-token': 'guess 203.0.113.9', connection: 'close' };
      const options = { host: '127.0.0.1', port, localAddress, headers, method: 'POST', path: '/v1/ring/recover' };
      http.request(options, resolve).on('error', resolve).end();
    });
  const { pid } = await host.waitForLog('Started the node of a drive');
  for (const port of listListeningPorts(Number(pid))) await post(port, '127.0.0.6');
  await post(Number(adminPort), '127.0.0.5');
  const readAudit = (): string => fs.readFileSync(path.join(directory, 'audit'), 'utf8');
  await waitUntil(() => ['127.0.0.5', '127.0.0.6'].every((address) => readAudit().includes(address)), readAudit);
  expect(readAudit()).not.toContain('203.0.113.9');

  // The cluster is open. The claim of an untrusted proxy must still keep its client from managing nodes.
  const url = `http://127.0.0.1:${String(adminPort)}/v1/ring/remove`;
  const remove = async (client: string): Promise<number> =>
    (await fetch(url, { method: 'POST', headers: { 'x-forwarded-for': client } })).status;
  expect([await remove('203.0.113.9'), await remove('127.0.0.1')]).toEqual([401, 400]);

  // The supervisor must add no header that a signature has to cover.
  const status = await sendRaw(Number(adminPort), signRequest('GET', '/v1/ring'));
  expect([status.status, status.text]).toEqual([200, expect.stringContaining('DHT_TRUSTED_PROXIES')]);
});

function listOpenFiles(pid: number): string {
  return spawnSync('ls', ['-l', `/proc/${pid}/fd`], { encoding: 'utf8' }).stdout;
}

function listListeningPorts(pid: number): readonly number[] {
  const openFiles = listOpenFiles(pid);
  return fs
    .readFileSync('/proc/net/tcp', 'utf8')
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .filter((fields) => fields[3] === '0A' && openFiles.includes(`socket:[${fields[9] ?? ''}]`))
    .map(([, address = '']) => Number.parseInt(address.slice(-4), 16));
}

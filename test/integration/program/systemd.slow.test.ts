/** Tests the notifications to systemd, with a `systemd-notify` that records its calls. */
import * as fs from 'node:fs';
import { beforeEach, expect, test } from '@jest/globals';
import { ANY_PORTS, directory, Program, useTestDirectory, waitUntil } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';

useTestDirectory();

const SERVER_PORTS = ['--address', '127.0.0.1:0', '--console-address', ':0'];
const ROOT_KEY = { MINIO_ROOT_USER: 'admin', MINIO_ROOT_PASSWORD: 'example-secret' };

const installNotifier = (script: string): void =>
  fs.writeFileSync(`${directory}/systemd-notify`, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
const readCalls = (): string => fs.readFileSync(`${directory}/calls`, 'utf8');

beforeEach(() => {
  fs.writeFileSync(`${directory}/calls`, '');
  installNotifier('echo "$*$MINIO_ROOT_PASSWORD" >> "$NOTIFY_SOCKET"');
});

function start(args: readonly string[], variables: Record<string, string> = {}): Program {
  return new Program(args, { HOME: directory, PATH: directory, NOTIFY_SOCKET: `${directory}/calls`, ...variables });
}

function waitForCall(program: Program, state: string): Promise<void> {
  return waitUntil(
    () => readCalls().includes(state),
    () => program.stderr,
  );
}

async function stop(program: Program): Promise<string> {
  program.process.kill('SIGTERM');
  expect(await program.exit).toBe(0);
  await waitForCall(program, 'STOPPING');
  return readCalls();
}

async function expectUrlsLoggedOnce(server: Program, httpPort: unknown, consolePort: unknown): Promise<void> {
  expect(await server.waitForLog('Serving clients')).toMatchObject({
    s3: `http://127.0.0.1:${String(httpPort)}`,
    console: `http://127.0.0.1:${String(consolePort)}`,
  });
  expect((server.stdout + server.stderr).match(/Serving clients/g)).toHaveLength(1);
  expect(server.stderr).toContain(`API: http://127.0.0.1:${String(httpPort)}`);
}

test('dht server reports readiness once it serves, and passes on no secret', async () => {
  const server = start(['server', ...SERVER_PORTS, 'data'], ROOT_KEY);
  const { httpPort, consolePort } = await server.waitForLog('Node listening');
  await waitForCall(server, 'READY');
  expect((await fetch(`http://127.0.0.1:${String(httpPort)}/minio/health/ready`)).status).toBe(200);
  expect(await stop(server)).toBe('READY=1\nSTOPPING=1\n');
  await expectUrlsLoggedOnce(server, httpPort, consolePort);
});

test('with several drives, only the supervisor notifies, once a node is provisioned', async () => {
  for (const drive of ['data1', 'data2']) fs.mkdirSync(`${directory}/${drive}`);
  const variables = { ...ROOT_KEY, DHT_PORT: String(await reservePortRange(2)) };
  const host = start(['server', ...SERVER_PORTS, 'data{1...2}'], variables);
  const { httpPort, consolePort } = await host.waitForLog('Supervisor listening');
  await waitForCall(host, 'READY');
  expect((await fetch(`http://127.0.0.1:${String(httpPort)}/minio/health/ready`)).status).toBe(200);
  expect(await stop(host)).toBe('READY=1\nSTOPPING=1\n');
  await expectUrlsLoggedOnce(host, httpPort, consolePort);
});

test('a node that cannot reach its cluster is not ready', async () => {
  const secret = { DHT_CLUSTER_SECRET: 'a8d0e6c1b2f34957a8d0e6c1b2f34957' };
  const node = start(['node', ...ANY_PORTS, '--join', 'localhost:1'], secret);
  await node.waitForLog('Node listening');
  expect(await stop(node)).toBe('STOPPING=1\n');
});

test('a failed notification is logged, and the node keeps serving', async () => {
  installNotifier('exit 1');
  const node = start(['node', ...ANY_PORTS]);
  const { adminPort } = await node.waitForLog('Node listening');
  expect(await node.waitForLog('Cannot notify systemd')).toMatchObject({ state: 'READY' });
  expect((await fetch(`http://localhost:${String(adminPort)}/readyz`)).status).toBe(200);
});

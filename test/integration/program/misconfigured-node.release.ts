/** Starts real nodes with a wrong host name, cluster secret or bootstrap-only setting. */
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { expect, test } from '@jest/globals';
import { directory, Program, useTestDirectory, waitUntil } from '../../support/program.ts';

useTestDirectory();

const ROOT_KEY = { DHT_ROOT_ACCESS_KEY: 'root', DHT_ROOT_SECRET_KEY: 'root-secret-0123456789abcdef' };
const SECRET = randomBytes(32).toString('hex');
const WRONG_SECRET = randomBytes(32).toString('hex');

function spawnNode(port: string, secret: string, ...flags: string[]): Program {
  const ports = ['--port', port, '--http-port', '0', '--admin-port', '0'];
  return new Program(['node', ...ports, ...flags], { ...ROOT_KEY, DHT_CLUSTER_SECRET: secret });
}

async function getPort(node: Program): Promise<string> {
  return String((await node.waitForLog('Node listening'))['port']);
}

async function fetchAdmin(node: Program, path: string): Promise<Response> {
  const { adminPort } = await node.waitForLog('Node listening');
  const headers = { authorization: `Bearer root:${ROOT_KEY.DHT_ROOT_SECRET_KEY}` };
  return await fetch(`http://127.0.0.1:${String(adminPort)}${path}`, { headers });
}

async function getWarnings(node: Program): Promise<string> {
  return ((await (await fetchAdmin(node, '/v1/ring')).json()) as { warnings: string[] }).warnings.join('\n');
}

/** Waits for the log line, and expects its detail in the log only once and in the status. */
async function expectReport(node: Program, message: string, level: string, text: string): Promise<void> {
  expect(await node.waitForLog(message)).toMatchObject({ level, detail: expect.stringContaining(text) });
  expect(await getWarnings(node)).toContain(text);
  expect(node.stderr.split(`"message":"${message}"`)).toHaveLength(2);
}

async function kill(node: Program): Promise<void> {
  node.process.kill('SIGKILL');
  await node.exit;
}

test('a single node reports a changed host name and a secret that cannot unwrap its keyring', async () => {
  const node = spawnNode('0', SECRET);
  const port = await getPort(node);
  await node.waitForLog('Ready');
  const { httpPort } = await node.waitForLog('Node listening');
  // Adding a KMS key creates the keyring.
  const environment = {
    DHT_URL: `http://127.0.0.1:${String(httpPort)}`,
    DHT_TOKEN: `root:${ROOT_KEY.DHT_ROOT_SECRET_KEY}`,
  };
  expect(await new Program(['kms', 'add', 'key'], environment).exit).toBe(0);
  await kill(node);

  const renamed = spawnNode(port, SECRET, '--host', '127.0.0.1');
  expect(await renamed.exit).toBe(1);
  expect(renamed.stderr).toContain(`holds the data of node localhost:${port}`);
  expect(fs.readdirSync(`${directory}/data`)).toEqual([`localhost_${port}`]);

  await expectReport(spawnNode(port, WRONG_SECRET), 'Cannot unwrap the keyring', 'error', 'wrong or missing cluster');
}, 60_000);

test('joining nodes and members report a wrong secret and ignored bootstrap-only settings', async () => {
  const seed = spawnNode('0', SECRET, '--tokens', '4', '--candidates', '2');
  const seedName = `localhost:${await getPort(seed)}`;
  const member = spawnNode('0', SECRET, '--join', seedName, '--replicas', '5', '--candidates', '2');
  const wrongSecret = spawnNode('0', WRONG_SECRET, '--join', seedName);
  const wrongKeyBits = spawnNode('0', SECRET, '--join', seedName, '--key-bits', '16');
  const mismatch = `does not match that of ${seedName}`;
  await expectReport(wrongSecret, 'Cluster secret mismatch', 'error', mismatch);
  await expectReport(wrongKeyBits, 'Failed to join the cluster', 'error', 'the cluster has M = 48 key bits');
  await expectReport(member, 'Bootstrap-only setting is ignored', 'warn', '--replicas 5, but the cluster uses 3');
  expect(await getWarnings(member)).not.toMatch(/--tokens|--candidates/);
  const port = await getPort(member);
  await Promise.all([member, wrongSecret, wrongKeyBits].map(kill));

  const restarted = spawnNode(port, WRONG_SECRET);
  await expectReport(restarted, 'Cluster secret mismatch', 'error', mismatch);
  expect(await (await fetchAdmin(restarted, '/readyz')).text()).toContain('does not match that of [address]');
  await expectReport(seed, 'Cluster secret mismatch', 'error', `does not match that of localhost:${port}`);
  await kill(restarted);

  const repaired = spawnNode(port, SECRET, '--key-bits', '16');
  await repaired.waitForLog('Ready');
  await expectReport(repaired, 'Bootstrap-only setting is ignored', 'warn', '--key-bits 16, but the cluster uses 48');
  await waitUntil(
    async () => /^(?!.*secret).*--key-bits 16/s.test(await getWarnings(seed)),
    () => seed.stderr,
  );
}, 90_000);

test('--code needs K + M nodes at bootstrap, and does not convert an existing cluster', async () => {
  const refused = spawnNode('0', SECRET, '--code', '2+1');
  expect(await refused.exit).toBe(2);
  expect(refused.stderr).toContain('--code 2+1 needs 3 nodes, but the cluster would start with 1');

  const port = await getPort(refused);
  const node = spawnNode(port, SECRET);
  await node.waitForLog('Ready');
  await kill(node);
  const restarted = spawnNode(port, SECRET, '--code', '2+1');
  const warning = '--code 2+1, but the cluster uses --replicas 3';
  await expectReport(restarted, 'Bootstrap-only setting is ignored', 'warn', warning);
}, 60_000);

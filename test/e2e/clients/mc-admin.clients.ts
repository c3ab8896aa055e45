/** Runs the real `mc admin` against a real MinIO server and a real node, and imports MinIO's IAM export. */
import { spawn, type ChildProcess } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { reservePorts, RealCluster } from '../../support/real-cluster.ts';
import { requireProgram, run } from './installed.ts';
import { MAIN } from '../../support/main-module.ts';

const [KEY, SECRET] = ['root-key', 'root-secret'];
/** Longer than one fragment of an encrypted body. */
const READ_POLICY = {
  Effect: 'Allow',
  Action: ['s3:ListBucket', 's3:GetObject'],
  Resource: ['arn:aws:s3:::photos', `arn:aws:s3:::photos/${'a'.repeat(17_000)}`],
};
const LDAP_DENY = {
  Effect: 'Deny',
  Action: 's3:GetObject',
  Resource: 'arn:aws:s3:::*',
  Condition: { StringEquals: { 'ldap:user': 'anna' } },
};

let directory: string;
let cluster: RealCluster;
let minio: ChildProcess;
let urls: { readonly minio: string; readonly dht: string };

beforeAll(async () => {
  directory = await mkdtemp(path.join(os.tmpdir(), 'dht-mc-admin-'));
  const [port] = await reservePorts(1);
  minio = spawn(requireProgram('minio'), ['server', '--address', `127.0.0.1:${port}`, `${directory}/minio`], {
    env: { HOME: directory, MINIO_ROOT_USER: KEY, MINIO_ROOT_PASSWORD: SECRET, MINIO_BROWSER: 'off' },
    stdio: 'ignore',
  });
  const list = { ...READ_POLICY, Resource: ['arn:aws:s3:::photos'] };
  for (const [name, statement] of Object.entries({ long: READ_POLICY, list, deny: LDAP_DENY }))
    await writeFile(`${directory}/${name}.json`, JSON.stringify({ Version: '2012-10-17', Statement: [statement] }));
  await writeFile(`${directory}/root-key`, `${KEY}:${SECRET}`, { mode: 0o600 });
  cluster = await RealCluster.create({ flags: ['--root-key-file', `${directory}/root-key`] });
  urls = { minio: `http://127.0.0.1:${port}`, dht: (await cluster.startNew([])).url };
  for (const endpoint of Object.values(urls)) await connect(endpoint, KEY, SECRET).createBucket({ Bucket: 'photos' });
});

afterAll(async () => {
  minio.kill('SIGKILL');
  await cluster.stop();
  await rm(directory, { recursive: true, force: true, maxRetries: 3 });
});

function connect(endpoint: string, accessKeyId: string, secretAccessKey: string): S3 {
  const credentials = { accessKeyId, secretAccessKey };
  // The retries cover MinIO's startup time.
  return new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true, maxAttempts: 10 });
}

/** Runs `mc admin` with the alias "store". */
function runAdmin(server: keyof typeof urls, command: string): Promise<string> {
  const env = { HOME: directory, MC_HOST_store: urls[server].replace('//', `//${KEY}:${SECRET}@`) };
  return run(requireProgram('mc'), ['admin', ...command.split(' ')], { cwd: directory, env });
}

/** Returns whether the key may list the bucket, and whether it may write to it. */
function probeAccess(id: string): Promise<boolean[]> {
  const client = connect(urls.dht, id, `secret-${id}`);
  const requests = [
    client.listObjectsV2({ Bucket: 'photos' }),
    client.putObject({ Bucket: 'photos', Key: 'a', Body: 'a' }),
  ];
  return Promise.allSettled(requests).then((results) => results.map(({ status }) => status === 'fulfilled'));
}

test('an init script creates a user and a service account, and can be repeated', async () => {
  const admin = (command: string): Promise<string> => runAdmin('dht', command);
  expect(await admin('info store')).toContain('Version: dht');
  await expect(admin('user info store app')).rejects.toThrow('does not exist');
  for (let round = 0; round < 2; round++) {
    await admin('user add store app secret-app');
    await admin('policy attach store readwrite --user app');
  }
  await admin('user svcacct add store app --access-key job --secret-key secret-job --policy long.json');
  expect(JSON.parse(await admin('user svcacct info store job --policy'))).toMatchObject({ Version: '2012-10-17' });
  expect(await admin('user svcacct ls store app')).toContain('no-expiry');
  expect([await probeAccess('app'), await probeAccess('job')]).toEqual([
    [true, true],
    [true, false],
  ]);
  await expect(admin('config get store api')).rejects.toThrow('not implemented');
});

test('an unsupported command names its equivalent, even if mc discards the body of the error', async () => {
  await expect(runAdmin('dht', 'heal store')).rejects.toThrow('dht fsck');
  await expect(runAdmin('dht', 'cluster iam export store')).rejects.toThrow('dht config export');
});

test.each([
  ['mc', ['admin', 'trace', '--json', '--errors', '--funcname', 's3.GetObject', 'store']],
  ['dht', ['trace', '--errors', '--operation', 'GetObject']],
])('the trace of %s shows why a request was denied', async (name, args) => {
  const alias = urls.dht.replace('//', `//${KEY}:${SECRET}@`);
  const env = { HOME: directory, MC_HOST_store: alias, DHT_URL: urls.dht, DHT_TOKEN: `${KEY}:${SECRET}` };
  const [program, ...prefix] = name === 'mc' ? [requireProgram('mc')] : [process.execPath, MAIN];
  const child = spawn(program, [...prefix, ...args], { env, stdio: ['ignore', 'pipe', 'inherit'] });
  // Nothing announces that the trace has started.
  const timer = setInterval(() => void fetch(`${urls.dht}/photos/a`).then((response) => response.text()), 200);
  try {
    const line = await createInterface(child.stdout)[Symbol.asyncIterator]().next();
    expect(line.value).toContain('s3:GetObject is not allowed by any policy');
  } finally {
    clearInterval(timer);
    child.kill();
  }
});

test("dht import --iam carries over MinIO's users and lists the rest", async () => {
  for (const command of [
    'user add store anna@example.com secret-anna@example.com',
    'user add store bert secret-bert',
    'policy create store deny deny.json',
    'policy attach store readwrite deny --user bert',
    'group add store staff anna@example.com',
    'policy attach store readwrite --group staff',
    `user svcacct add store ${KEY} --access-key backup --secret-key secret-backup --policy list.json`,
    'cluster iam export store',
  ])
    await runAdmin('minio', command);
  const env = { HOME: directory, DHT_URL: urls.dht, DHT_TOKEN: `${KEY}:${SECRET}` };
  const output = await run(process.execPath, [MAIN, 'import', '--iam', 'store-iam-info.zip'], {
    cwd: directory,
    env,
  }).catch(String);
  expect(output).toMatch(/IAM entries created 4, unchanged 5; .* not imported 2/);
  expect(output).toContain('not imported: policy deny: Unsupported condition key "ldap:user"');
  expect(output).toContain('not imported: user bert: incomplete: Lacks the policy deny');
  expect(output.match(/(?<=warning: ).* loses: \w+ \w+/g)).toEqual(['user bert loses: every permission']);
  expect(await Promise.all(['anna@example.com', 'backup', 'bert'].map(probeAccess))).toEqual([
    [true, true],
    [true, false],
    [false, false],
  ]);
});

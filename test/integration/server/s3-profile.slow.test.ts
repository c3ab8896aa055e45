/** The S3 profile of a cluster, and not the start command, decides how real processes respond. */
import { expect, test } from '@jest/globals';
import { directory, Program, useTestDirectory, waitUntil } from '../../support/program.ts';
import { sendRaw } from '../../support/raw-request.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { NODE_KEY, signRequest } from '../../support/secured-node.ts';

useTestDirectory();

const ROOT_KEY = { DHT_ROOT_ACCESS_KEY: NODE_KEY.id, DHT_ROOT_SECRET_KEY: NODE_KEY.secret };
const MINIO = { isPublic: false, rejectsExisting: true, dropsSlash: true, sendsUtf8: true, origin: '*' };
const AWS = { isPublic: true, rejectsExisting: false, dropsSlash: false, sendsUtf8: false, origin: null };

interface Server {
  readonly program: Program;
  readonly port: number;
  readonly runCommand: (line: string) => Promise<string>;
}

async function start(command: string, variables: Record<string, string>, peerPort?: number): Promise<Server> {
  const ports = ['--port', String(peerPort ?? (await reservePortRange(1))), '--admin-port', '0'];
  const args = command === 'node' ? ['--http-port', '0'] : ['--address', '127.0.0.1:0', '--console-address=:0', 'data'];
  const program = new Program([command, ...ports, ...args], { HOME: directory, DHT_S3_PROFILE: '', ...variables });
  const { httpPort, adminPort } = await program.waitForLog('Node listening');
  const port = Number(httpPort);
  await waitUntil(
    async () => (await fetch(`http://127.0.0.1:${port}/minio/health/ready`)).ok,
    () => program.stderr,
  );
  const runCommand = async (line: string): Promise<string> => {
    const cli = new Program(line.split(' '), {
      DHT_URL: `http://127.0.0.1:${port}`,
      DHT_ADMIN_URL: `http://127.0.0.1:${String(adminPort)}`,
      DHT_TOKEN: `${NODE_KEY.id}:${NODE_KEY.secret}`,
    });
    await cli.exit;
    return cli.stdout + cli.stderr;
  };
  return { program, port, runCommand };
}

async function isPublic({ port }: Server, target: string): Promise<boolean> {
  return (await fetch(`http://127.0.0.1:${port}${target}`)).ok;
}

async function fetchAllowedOrigin({ port }: Server): Promise<string | null> {
  const headers = { origin: 'https://app.example', 'access-control-request-method': 'PUT' };
  const response = await fetch(`http://127.0.0.1:${port}/missing/a`, { method: 'OPTIONS', headers });
  return response.headers.get('access-control-allow-origin');
}

/** Creates the bucket, with the object "a" that asks to be public. */
async function observe(server: Server, bucket: string): Promise<object> {
  const isOk = async (...request: Parameters<typeof signRequest>): Promise<boolean> =>
    (await sendRaw(server.port, signRequest(...request))).status === 200;
  expect(await isOk('PUT', `/${bucket}`)).toBe(true);
  expect(await isOk('PUT', `/${bucket}/a`, 'text', { 'x-amz-acl': 'public-read' })).toBe(true);
  return {
    isPublic: await isPublic(server, `/${bucket}/a`),
    rejectsExisting: !(await isOk('PUT', `/${bucket}`)),
    dropsSlash: await isOk('GET', `/${bucket}//a`),
    sendsUtf8: await isOk('GET', `/${bucket}/a?response-content-disposition=%E6%97%A5`),
    origin: await fetchAllowedOrigin(server),
  };
}

test.each(['node', 'server'])(
  'dht %s begins with the profile minio, and a change spares existing buckets',
  async (command) => {
    const server = await start(command, ROOT_KEY);
    expect(await observe(server, 'first')).toEqual(MINIO);
    expect(await server.runCommand('status')).toContain('S3 profile: minio.');
    expect(await server.runCommand('topology profile aws')).toContain('S3 profile: aws.');
    expect(await observe(server, 'second')).toEqual(AWS);
    expect(await isPublic(server, '/first/a')).toBe(false);
  },
);

test('--s3-profile applies only at bootstrap, and the other settings at each start', async () => {
  const peerPort = await reservePortRange(1);
  const first = await start('node', { ...ROOT_KEY, DHT_S3_PROFILE: 'aws' }, peerPort);
  first.program.process.kill();
  await first.program.exit;
  const origin = 'https://app.example';
  const second = await start('node', { ...ROOT_KEY, DHT_S3_PROFILE: 'minio', DHT_CORS_ORIGINS: origin }, peerPort);
  expect(await observe(second, 'files')).toEqual({ ...AWS, origin });
  expect(await second.runCommand('status')).toContain('started with --s3-profile minio, but the cluster has aws');
});

test('a cluster without authentication allows no origin', async () => {
  expect(await fetchAllowedOrigin(await start('node', {}))).toBeNull();
});

/** Tests signed S3 requests through nginx, using the configuration documented in docs/operations/proxies.md. */
import { hash, randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { request, type IncomingHttpHeaders } from 'node:http';
import path from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { sendRaw } from '../../support/raw-request.ts';
import { reservePorts } from '../../support/real-cluster.ts';
import { buildSignedHeaders, buildPresignedQuery } from '../../support/sign-request.ts';
import { startServer } from './background-server.ts';
import { requirePythonProgram, requireProgram, run } from './installed.ts';
import { S3Cluster } from './s3-cluster.ts';

let cluster: S3Cluster | undefined;
let stopNginx: (() => Promise<void>) | undefined;
let host: string;
let environment: Record<string, string>;
let credential: S3Cluster['credential'];

/** Returns the documented configuration with only its addresses replaced. */
function buildConfiguration(upstream: S3Cluster): string {
  const document = readFileSync(path.join(import.meta.dirname, '../../../docs/operations/proxies.md'), 'utf8');
  let block = /```nginx\n(.*?)```/s.exec(document)?.[1] ?? '';
  for (const index of [0, 1, 2] as const)
    block = block.replaceAll(`dht${index + 1}:9000`, `127.0.0.1:${new URL(upstream.endpoint(index)).port}`);
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  const http = `access_log off; ${paths.join(' ')}\n${block.replace('listen 8000', `listen ${host}`)}`;
  return `daemon off; pid nginx.pid; events {} http { ${http} }`;
}

beforeAll(async () => {
  const nginx = requireProgram('nginx');
  cluster = await S3Cluster.start('http', ['--trusted-proxies', '127.0.0.1/32']);
  const [port] = await reservePorts(1);
  host = `127.0.0.1:${String(port)}`;
  credential = cluster.credential;
  environment = { ...cluster.environment, ENDPOINT: `http://${host}`, OTHER_ENDPOINT: `http://${host}` };
  const directory = cluster.directory('nginx');
  writeFileSync(path.join(directory, 'nginx.conf'), buildConfiguration(cluster));
  stopNginx = await startServer(nginx, ['-p', directory, '-c', 'nginx.conf', '-e', 'stderr'], {}, `http://${host}/`);
  expect((await send('PUT', '/proxied')).status).toBe(200);
});

afterAll(async () => {
  await stopNginx?.();
  await cluster?.stop();
});

/** Signs all headers and sends the path without normalizing it. */
function send(
  method: string,
  target: string,
  body: Buffer | string = '',
  extraHeaders: Readonly<Record<string, string>> = {},
): Promise<{ status: number; headers: IncomingHttpHeaders; body: Buffer }> {
  const headers = buildSignedHeaders(credential, { method, host, path: target, body, headers: extraHeaders });
  return new Promise((resolve, reject) => {
    const outgoing = request(
      `http://${host}`,
      { method, path: target, headers, maxHeaderSize: 2 ** 16 },
      (response) => {
        response.toArray().then((chunks) => {
          const { statusCode: status = 0 } = response;
          resolve({ status, headers: response.headers, body: Buffer.concat(chunks as Buffer[]) });
        }, reject);
      },
    ).on('error', reject);
    if (extraHeaders['expect'] === undefined) outgoing.end(body);
    else outgoing.on('continue', () => outgoing.end(body));
  });
}

test('keys are not normalized', async () => {
  const keys = ['a/b', 'a//b', 'a/./b', 'a/c/../b', 'a/b/', '/a', 'a%20b%2B%25%3F%23', '%C3%BC'];
  for (const key of keys) expect([key, (await send('PUT', `/proxied/${key}`, key)).status]).toEqual([key, 200]);
  for (const key of keys) expect((await send('GET', `/proxied/${key}`)).body.toString()).toBe(key);
});

test('HEAD returns large metadata and preserves underscores and dots in header names', async () => {
  const metadata = { 'x-amz-meta-a_b': '1', 'x-amz-meta-a.b': '2', 'x-amz-meta-long': 'x'.repeat(1900) };
  const headers = { ...metadata, 'content-disposition': 'y'.repeat(2000), 'cache-control': 'z'.repeat(2000) };
  expect((await send('PUT', '/proxied/metadata', 'body', headers)).status).toBe(200);
  expect((await send('HEAD', '/proxied/metadata')).headers).toMatchObject({ ...headers, 'content-length': '4' });
});

test.each([
  ['Content-Length', {}],
  ['chunked transfer coding', { 'transfer-encoding': 'chunked' }],
  ['a signed Expect header', { expect: '100-continue', 'content-length': String(3 * 2 ** 20) }],
])('a large upload with %s succeeds', async (_name, headers) => {
  const body = randomBytes(3 * 2 ** 20);
  expect((await send('PUT', '/proxied/large', body, headers)).status).toBe(200);
  expect(hash('md5', (await send('GET', '/proxied/large')).body)).toBe(hash('md5', body));
});

test('presigned URLs work', async () => {
  const url = (method: string): string =>
    `http://${host}/proxied/presigned?${buildPresignedQuery(credential, { method, host, path: '/proxied/presigned' })}`;
  expect((await fetch(url('PUT'), { method: 'PUT', body: 'text' })).status).toBe(200);
  expect(await (await fetch(url('GET'))).text()).toBe('text');
});

test("policies test the visitor's address, which no header forges", async () => {
  const Condition = { IpAddress: { 'aws:SourceIp': ['127.0.0.1', '127.0.0.2'] } };
  const Statement = [{ Effect: 'Allow', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::intranet', Condition }];
  const body = JSON.stringify({ Version: '2012-10-17', Statement });
  await send('PUT', '/intranet');
  const signed = buildSignedHeaders(credential, { method: 'PUT', host, path: '/intranet', query: 'policy=', body });
  expect((await fetch(`http://${host}/intranet?policy`, { method: 'PUT', headers: signed, body })).status).toBe(204);
  const list = async (localAddress: string, headers = {}): Promise<number> => {
    const listing = { method: 'GET', target: '/intranet', headers: { host, ...headers }, localAddress };
    return (await sendRaw(Number(host.split(':')[1]), listing)).status;
  };
  expect(await list('127.0.0.2')).toBe(200);
  expect(await list('127.0.0.3')).toBe(403);
  expect(await list('127.0.0.3', { 'x-forwarded-for': '127.0.0.2', 'x-real-ip': '127.0.0.2' })).toBe(403);
});

test('boto3 works', async () => {
  await run(requirePythonProgram('python'), [path.join(import.meta.dirname, 'boto3_client.py')], { env: environment });
});

test('mc works, with signed chunks and trailers', async () => {
  const env = { ...environment, MC_HOST_proxy: `http://${credential.id}:${credential.secret}@${host}` };
  const input = randomBytes(3 * 2 ** 20).toString('hex');
  const args = ['pipe', '--quiet', '--checksum', 'CRC32C', '--part-size', '5MiB', 'proxy/proxied/piped'];
  await run(requireProgram('mc'), args, { env, input });
  expect(hash('md5', (await send('GET', '/proxied/piped')).body)).toBe(hash('md5', input));
});

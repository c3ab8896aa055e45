/**
 * Runs every known memory attack at once against a real node with the Helm chart's heap limit, and checks that its peak
 * resident set stays inside the chart's memory limit. fuzz/request-budget.slow.test.ts checks single requests.
 *
 * Stalled transfers start first and stay open. Started together with the other attacks, they would use less memory,
 * because the node queues new requests while its CPU is saturated.
 */
import { readFile } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import aws4 from 'aws4';
import pMap from 'p-map';
import { readPeakRssMiB, readRssMiB } from '../../support/process-memory.ts';
import {
  encodeChunks,
  encodeForm,
  encodeRequest,
  FORM_TYPE,
  sendRaw,
  type RawRequest,
} from '../../support/raw-request.ts';
import { RealCluster, type RealNode } from '../../support/real-cluster.ts';

const ATTACK_MS = 30_000;
const MEMORY_LIMIT_MIB = 1024;
const HEAP_LIMIT = '--max-old-space-size=512';
/** Each connection is abandoned after this long on average, and replaced. */
const HOLD_MS = 8_000;
const MIB = 2 ** 20;
const ROOT = { id: 'root', secret: '5d41402abc4b2a76b9719d911017c592e3b0c442' };
const ATTACKERS = ['anna', 'ben', 'carl', 'dora'];
const FORM_ENCODED = { 'content-type': 'application/x-www-form-urlencoded' };

type Key = typeof ROOT;
type Headers = Readonly<Record<string, string>>;

/** No attack reads its response. */
interface Attack {
  readonly connections: number;
  readonly bytes: Buffer;
}

let cluster: RealCluster | undefined;
afterAll(() => cluster?.stop(), 30_000);

const buildRequest = (method: string, target: string, headers: Headers, body = ''): RawRequest => ({
  method,
  target,
  headers: { host: 'localhost', ...headers },
  body,
});
const toBearer = ({ id, secret }: Key): Headers => ({ authorization: `Bearer ${id}:${secret}` });
const repeat = (count: number, build: (index: number) => string): string =>
  Array.from({ length: count }, (_, index) => build(index)).join('');

function complete(connections: number, ...request: Parameters<typeof buildRequest>): Attack {
  return { connections, bytes: encodeRequest(buildRequest(...request)) };
}

/** Withholds the last byte. */
function stalled(...args: Parameters<typeof complete>): Attack {
  const { connections, bytes } = complete(...args);
  return { connections, bytes: bytes.subarray(0, -1) };
}

/** Fills the kernel's buffers with responses, so that the next one stays in the node. */
function pipelined(...args: Parameters<typeof complete>): Attack {
  const { connections, bytes } = complete(...args);
  return { connections, bytes: Buffer.from(bytes.toString().replace('connection:close\r\n', '').repeat(40)) };
}

async function send(node: RealNode, ...request: Parameters<typeof buildRequest>): Promise<string> {
  const { status, text } = await sendRaw(node.httpPort, buildRequest(...request));
  if (status < 200 || status >= 300) throw new Error(`${request[0]} ${request[1].slice(0, 80)}: ${status} ${text}`);
  return text;
}

async function addUser(node: RealNode, name: string): Promise<Key> {
  const grants = [{ resource: '', permissions: ['list', 'read', 'write'] }];
  await send(node, 'PUT', `/v1/users/${name}`, toBearer(ROOT), JSON.stringify({ grants }));
  const key = { id: `${name}-key`, secret: `secret-of-the-${name}-key` };
  await send(
    node,
    'POST',
    `/v1/users/${name}/keys`,
    toBearer(ROOT),
    JSON.stringify({ accessKey: key.id, secretKey: key.secret }),
  );
  return key;
}

/** The bucket "public" has the largest page that a listing can return, and a policy that is slow to evaluate. */
async function createObjects(node: RealNode): Promise<void> {
  const put = (target: string, body = '', headers: Headers = {}): Promise<string> =>
    send(node, 'PUT', target, { ...toBearer(ROOT), ...headers }, body);
  await pMap(['public', 'other', ...Array.from({ length: 100 }, (_, i) => `bucket-${i}`)], (name) => put(`/${name}`), {
    concurrency: 16,
  });
  await put('/public/large', 'x'.repeat(16 * MIB));
  await put('/public/medium', 'x'.repeat(128 * 1024));
  const metadata = { 'x-amz-meta-a': 'm'.repeat(2000), 'content-disposition': 'd'.repeat(2000) };
  const keys = Array.from({ length: 1000 }, (_, i) => `/public/${'%22'.repeat(1000)}${i}`);
  await pMap(keys, (key) => put(key, '', metadata), { concurrency: 32 });
  const Resource = ['arn:aws:s3:::public', 'arn:aws:s3:::public/*'];
  const Condition = {
    'ForAnyValue:StringLike': { 's3:RequestObjectTagKeys': Array.from({ length: 4000 }, () => '_') },
  };
  const Statement = [
    { Effect: 'Allow', Principal: '*', Action: ['s3:GetObject', 's3:ListBucket', 's3:PutObject'], Resource },
    { Effect: 'Deny', Principal: '*', Action: 's3:PutObject', Resource, Condition },
  ];
  await put('/public?policy', JSON.stringify({ Version: '2012-10-17', Statement }));
}

/** Returns the headers of a session whose policy repeats the Referer header. */
async function assumeRole(node: RealNode, key: Key): Promise<Headers> {
  const allow = (Action: string, prefix: string): object => {
    return { Effect: 'Allow', Action, Resource: '*', Condition: { StringLike: { 's3:prefix': prefix } } };
  };
  const Statement = [allow('s3:ListBucket', 'a*'), allow('s3:ListBucketVersions', `€${'${aws:Referer}'.repeat(120)}/`)];
  const body = new URLSearchParams({
    Action: 'AssumeRole',
    Version: '2011-06-15',
    RoleArn: 'arn:aws:iam::000000000000:role/any',
    RoleSessionName: 'test',
    Policy: JSON.stringify({ Version: '2012-10-17', Statement }),
  }).toString();
  const request = { method: 'POST', host: `127.0.0.1:${node.httpPort}`, body, service: 'sts' };
  const { headers } = aws4.sign(request, { accessKeyId: key.id, secretAccessKey: key.secret });
  const xml = await (await fetch(node.url, { method: 'POST', headers: headers as Headers, body })).text();
  const read = (name: string): string => new RegExp(`<${name}>([^<]+)`).exec(xml)?.[1] ?? '';
  expect(read('SessionToken')).not.toBe('');
  const bearer = toBearer({ id: read('AccessKeyId'), secret: read('SecretAccessKey') });
  return { ...bearer, 'x-amz-security-token': read('SessionToken'), referer: 'r'.repeat(10_000) };
}

/** For all attackers together, these take most of the request slots. */
function listStalledTransfers(user: Headers): Attack[] {
  return [
    complete(135, 'GET', '/public/large', user),
    pipelined(15, 'GET', '/public/medium', user),
    stalled(50, 'PUT', '/other/large', user, 'x'.repeat(MIB)),
    stalled(10, 'PUT', '/other/medium', user, 'x'.repeat(128 * 1024)),
  ];
}

function listUserAttacks(user: Headers, session: Headers): Attack[] {
  // The response echoes up to 1,100 characters of each key and version ID, and escaping multiplies quotes by six.
  const quotes = `€${'"'.repeat(2000)}`;
  const entry = `<Object><Key>${quotes}</Key><VersionId>${quotes}</VersionId></Object>`;
  const deletion = `<Delete>${entry.repeat(1000)}</Delete>`;
  const parts = repeat(10_000, (i) => `<Part><PartNumber>${i + 1}</PartNumber><ETag>${'e'.repeat(300)}</ETag></Part>`);
  const files = repeat(3000, (i) => {
    return `--b\r\nContent-Disposition: form-data; name="file"; filename="${'n'.repeat(1100)}${i}"\r\n\r\n\r\n`;
  });
  const chunked = { 'content-encoding': 'aws-chunked', 'x-amz-decoded-content-length': '200000' };
  return [
    complete(10, 'GET', '/public', user),
    complete(3, 'GET', '/public?versions', user),
    complete(3, 'GET', '/v1/objects?prefix=public/', user),
    complete(3, 'GET', '/v1/buckets', session),
    complete(3, 'POST', '/other?delete', user, deletion),
    stalled(3, 'POST', '/other?delete', user, deletion),
    complete(2, 'POST', '/other/a?uploadId=1', user, `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`),
    stalled(2, 'POST', '/v1/objects', { ...user, 'content-type': FORM_TYPE }, `${files}--b--`),
    stalled(20, 'PUT', '/v1/buckets/other/quota', user, `{"a":[${'{},'.repeat(20_000)}0]}`),
    stalled(1, 'PUT', '/other/chunks', { ...user, ...chunked }, encodeChunks('x'.repeat(200_000), 1)),
  ];
}

function listAnonymousAttacks(): Attack[] {
  const form = { 'content-type': FORM_TYPE };
  const fields = Array.from({ length: 900 }, (_, i) => [`x-ignore-${i}`, 'v'.repeat(50)] as const);
  const tagging = { 'x-amz-tagging': repeat(3000, (i) => `${i.toString(36)}&`) };
  return [
    complete(20, 'GET', '/public', {}),
    stalled(20, 'POST', '/public?delete', {}, '<Delete>'.padEnd(256 * 1024)),
    complete(10, 'POST', '/public', form, encodeForm([['key', `${'${filename}'.repeat(5900)}€`]], 'n'.repeat(15_000))),
    stalled(20, 'POST', '/public', form, encodeForm([['key', 'a'], ...fields], 'f', 'x'.repeat(30_000)).slice(0, -20)),
    complete(10, 'PUT', '/public/tagged', tagging),
    stalled(20, 'POST', '/', FORM_ENCODED, 'a'.repeat(80_000)),
    stalled(2000, 'GET', '/', { 'x-padding': 'p'.repeat(15_000) }),
  ];
}

let connectionCount = 0;

/** Sends the bytes from one of 50 addresses. */
function open(node: RealNode, bytes: Buffer): Socket {
  const localAddress = `127.1.0.${1 + (connectionCount++ % 50)}`;
  const socket = connect({ host: '127.0.0.1', port: node.httpPort, localAddress }).on('error', () => undefined);
  socket.write(bytes);
  return socket;
}

/** Repeats the attack until the signal is aborted. */
async function sustain(node: RealNode, bytes: Buffer, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const socket = open(node, bytes);
    await sleep(HOLD_MS * (0.5 + (connectionCount % 100) / 100));
    socket.resetAndDestroy();
  }
}

// The resident set is read from /proc, and only Linux routes all of 127.0.0.0/8.
(process.platform === 'linux' ? test : test.skip)(
  'all attacks at once stay inside the memory limit of the Helm chart',
  async () => {
    cluster = await RealCluster.create();
    const node = await cluster.add();
    const environment = { DHT_ROOT_ACCESS_KEY: ROOT.id, DHT_ROOT_SECRET_KEY: ROOT.secret, NODE_OPTIONS: HEAP_LIMIT };
    cluster.start(node, [], null, environment);
    await cluster.waitUntilReady(node);
    await createObjects(node);
    const pid = node.process?.pid ?? 0;
    const initialMiB = await readRssMiB(pid);
    const bystander = toBearer(await addUser(node, 'bystander'));
    const attacks = listAnonymousAttacks();
    const transfers: Attack[] = [];
    for (const name of ATTACKERS) {
      const key = await addUser(node, name);
      transfers.push(...listStalledTransfers(toBearer(key)));
      attacks.push(...listUserAttacks(toBearer(key), await assumeRole(node, key)));
    }

    const sockets: Socket[] = [];
    for (const { connections, bytes } of transfers)
      for (let i = 0; i < connections; i++) {
        sockets.push(open(node, bytes));
        // The round trip paces the attack.
        if (i % 5 === 0) await send(node, 'HEAD', '/public/medium', bystander);
      }
    const stalledMiB = await readRssMiB(pid);
    const inFlight = await node.readMetric('dht_gateway_inflight_requests');
    const signal = AbortSignal.timeout(ATTACK_MS);
    await Promise.all(
      attacks.flatMap(({ connections, bytes }) =>
        Array.from({ length: connections }, () => sustain(node, bytes, signal)),
      ),
    );
    for (const socket of sockets) socket.resetAndDestroy();
    expect(node.isRunning).toBe(true);
    // This listing needs two fifths of the budget to be free.
    await send(node, 'GET', '/public?versions', bystander);

    const peakMiB = await readPeakRssMiB(pid);
    console.info({ initialMiB, stalledMiB, inFlight, peakMiB });
    expect(inFlight).toBeGreaterThan(500);
    expect(peakMiB).toBeLessThan(MEMORY_LIMIT_MIB);
    expect(await readFile(node.logFile, 'utf8')).not.toMatch(/request failed/i);
  },
  ATTACK_MS + 180_000,
);

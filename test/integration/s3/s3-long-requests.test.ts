/** Copies and completions that outlast a client's read timeout. Source: S3 API Reference, CopyObject, "Response". */
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { S3 } from '@aws-sdk/client-s3';
import { request, type IncomingMessage } from 'node:http';
import { setTimeout } from 'node:timers/promises';
import { CONTINUE_INTERVAL_MS, KEEP_ALIVE_INTERVAL_MS } from '../../../src/api/http/bodies/keep-alive.ts';
import { XML_DECLARATION } from '../../../src/api/s3/xml.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

const COPY = { 'x-amz-copy-source': 'files/source' };
const NO_QUORUM = { kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: 'no quorum' } as const;

let gateway: S3Gateway;
/** The pending timers that are at least as long as the keep-alive interval. Only the test fires them. */
let timers: Map<() => void, number>;

beforeEach(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/files');
  await gateway.send('PUT', '/files/source', { body: 'data' });
  timers = new Map();
  const realClock = new NodeClock();
  const after = realClock.after.bind(realClock);
  jest.spyOn(NodeClock.prototype, 'after').mockImplementation((delayMs, callback) => {
    if (delayMs < KEEP_ALIVE_INTERVAL_MS) return after(delayMs, callback);
    timers.set(callback, delayMs);
    return { cancel: () => void timers.delete(callback) };
  });
});

afterEach(async () => {
  jest.restoreAllMocks();
  await gateway.stop();
});

/** Fires the timers whose delay is at most `ms`. */
function elapse(ms = KEEP_ALIVE_INTERVAL_MS): void {
  for (const [callback, delayMs] of [...timers]) if (delayMs <= ms && timers.delete(callback)) callback();
}

/** Runs `action` just before the next register update. */
function beforeUpdate(action: () => unknown): void {
  gateway.registers.beforeOperation = async (operation, name) => {
    if (operation !== 'update' || !name.includes('files/')) return;
    gateway.registers.beforeOperation = () => Promise.resolve();
    await action();
  };
}

function elapseThreeIntervals(): void {
  for (let i = 0; i < 3; i++) elapse();
}

async function createUpload(): Promise<string> {
  const { text } = await gateway.send('POST', '/files/target?uploads');
  return `/files/target?uploadId=${/<UploadId>([^<]+)/.exec(text)?.[1] ?? ''}`;
}

describe.each([
  ['CopyObjectResult', () => Promise.resolve(() => gateway.send('PUT', '/files/target', { headers: COPY }))],
  [
    'CopyPartResult',
    async () => {
      const upload = await createUpload();
      return () => gateway.send('PUT', `${upload}&partNumber=1`, { headers: COPY });
    },
  ],
  [
    'CompleteMultipartUploadResult',
    async () => {
      const upload = await createUpload();
      const { etag = '' } = (await gateway.send('PUT', `${upload}&partNumber=1`, { body: 'data' })).headers;
      const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
      const body = `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
      return () => gateway.send('POST', upload, { body });
    },
  ],
])('%s', (root, prepare) => {
  test('follows the XML declaration and whitespace if it is slow', async () => {
    const send = await prepare();
    beforeUpdate(elapseThreeIntervals);
    const { status, headers, text } = await send();
    expect([status, headers['content-type'], headers['content-length']]).toEqual([200, 'application/xml', undefined]);
    expect(headers['x-amz-request-id']).toBeDefined();
    expect(text.slice(0, text.indexOf(' xmlns'))).toBe(`${XML_DECLARATION}  <${root}`);
  });

  test('is replaced by an Error document if it fails after the headers were sent', async () => {
    const send = await prepare();
    beforeUpdate(elapseThreeIntervals);
    gateway.registers.interceptUpdate = () => NO_QUORUM;
    const { status, code, text } = await send();
    expect([status, code]).toEqual([200, 'ServiceUnavailable']);
    expect(text.slice(0, text.indexOf('<Code>'))).toBe(`${XML_DECLARATION}  <Error>`);
  });

  test('keeps its error status if it fails quickly', async () => {
    const send = await prepare();
    gateway.registers.interceptUpdate = () => NO_QUORUM;
    expect((await send()).status).toBe(503);
    expect(timers.size).toBe(0);
  });
});

test.each([
  ['/files/target', { expect: '100-continue' }, 5],
  ['/v1/objects/files/target', { expect: '100-continue' }, 5],
  ['/files/target', {}, 0],
])('a slow commit of an upload to %s with %j sends %d interim responses', async (path, expectHeader, count) => {
  beforeUpdate(() => {
    for (let i = 0; i < 10; i++) elapse(CONTINUE_INTERVAL_MS);
  });
  const headers = { ...expectHeader, authorization: `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}` };
  const statuses: (number | undefined)[] = [];
  const response = await new Promise<IncomingMessage>((resolve) => {
    const call = request(`http://${gateway.host}${path}`, { method: 'PUT', headers, agent: false }, resolve);
    call.on('information', ({ statusCode }) => statuses.push(statusCode)).end(Buffer.alloc(200_000));
  });
  expect(statuses).toEqual(Array(count).fill(100));
  expect(response.resume().headers.etag).toBeDefined();
});

test('the AWS SDK parses both a late result and a late error', async () => {
  const credentials = { accessKeyId: ROOT_KEY.id, secretAccessKey: ROOT_KEY.secret };
  const endpoint = `http://${gateway.host}`;
  const client = new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true, maxAttempts: 1 });
  const copy = { Bucket: 'files', Key: 'target', CopySource: 'files/source', ServerSideEncryption: 'AES256' } as const;
  await client.copyObject(copy);
  beforeUpdate(elapseThreeIntervals);
  expect(await client.copyObject(copy)).toMatchObject({
    ServerSideEncryption: 'AES256',
    CopyObjectResult: { ETag: '"8d777f385d3dfec8815d20f7496026dc"' },
  });
  beforeUpdate(elapseThreeIntervals);
  await expect(client.copyObject({ ...copy, IfNoneMatch: '*' })).rejects.toMatchObject({ name: 'PreconditionFailed' });
  client.destroy();
});

test('a copy in a versioned bucket waits longer, because early headers cannot report the new version ID', async () => {
  await gateway.store.buckets.update('files', () => ({ versioning: 'enabled' }));
  beforeUpdate(elapseThreeIntervals);
  expect((await gateway.send('PUT', '/files/target', { headers: COPY })).headers['x-amz-version-id']).toBeDefined();
  beforeUpdate(() => elapse(25_000));
  const { status, headers } = await gateway.send('PUT', '/files/target', { headers: COPY });
  expect([status, headers['x-amz-copy-source-version-id'], headers['x-amz-version-id']]).toEqual([
    200,
    'null',
    undefined,
  ]);
});

test('the headers arrive before the copy commits, and a disconnect stops the whitespace', async () => {
  const { promise: isReleased, resolve: release } = Promise.withResolvers<void>();
  beforeUpdate(() => {
    elapse();
    return isReleased;
  });
  const headers = { ...COPY, authorization: `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}` };
  const response = await new Promise<IncomingMessage>((resolve) => {
    request(`http://${gateway.host}/files/target`, { method: 'PUT', headers }, resolve).end();
  });
  expect([response.statusCode, timers.size]).toEqual([200, 1]);
  response.destroy();
  // The server allows half-closed connections, so only a failed write reveals the disconnect.
  for (let i = 0; i < 500 && timers.size > 0; i++) {
    elapse();
    await setTimeout(2);
  }
  expect(timers.size).toBe(0);
  release();
});

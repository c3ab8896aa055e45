/** Uploads whose chunk signatures, digests and encryption run in real hash threads. */
import { hash, randomBytes } from 'node:crypto';
import { request } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { HashThread } from '../../../src/platform/runtime/sealing/hash-thread.ts';
import {
  HashThreads,
  THREAD_START_BYTES,
  type HashThreadsOptions,
} from '../../../src/platform/runtime/sealing/hash-threads.ts';
import { RecordingLog } from '../../support/recording-log.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { buildSignedHeaders } from '../../support/sign-request.ts';
import { encodeSignedChunks, getSigningContext } from '../../support/signed-chunks.ts';

type Fields = Readonly<Record<string, string>>;

interface Upload {
  readonly headers: Fields;
  readonly body: Buffer<ArrayBuffer>;
}

const CHUNK_BYTES = 64 * 1024;
/** Several batches of a thread. */
const BODY = randomBytes(2 * 2 ** 20 + 12_345);
const SSE = { 'x-amz-server-side-encryption': 'AES256' };
const PATH = '/data/key';

let gateway: S3Gateway;
let pool: HashThreads;
let log: RecordingLog;

afterEach(async () => {
  jest.restoreAllMocks();
  await gateway.stop();
  await pool.stop();
});

/** Unless threads are disabled, every streamed upload starts one, which exits as soon as it has no stream. */
async function start(options: Partial<HashThreadsOptions> = {}): Promise<void> {
  log = new RecordingLog();
  pool = new HashThreads({ log, clock: new NodeClock() }, { getThreadsMax: () => 1, idleTimeoutMs: 1, ...options });
  gateway = await S3Gateway.start(undefined, undefined, undefined, false, {
    open(plan) {
      pool.open({ ...plan, size: THREAD_START_BYTES }).abort();
      return pool.open(plan);
    },
  });
  await gateway.send('PUT', '/data');
}

function signUpload(extraHeaders: Fields, data = BODY, path = PATH): Upload {
  const headers = buildSignedHeaders(ROOT_KEY, {
    method: 'PUT',
    host: gateway.host,
    path,
    query: '',
    headers: {
      'x-amz-content-sha256': 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD',
      'x-amz-decoded-content-length': String(data.length),
      ...extraHeaders,
    },
  });
  const chunks = Array.from({ length: Math.ceil(data.length / CHUNK_BYTES) }, (_, i) =>
    data.subarray(i * CHUNK_BYTES, (i + 1) * CHUNK_BYTES),
  );
  return { headers, body: encodeSignedChunks(getSigningContext(ROOT_KEY.secret, headers), chunks) };
}

/** Returns the S3 error code, or else the ETag. */
async function put(upload: Upload, path = PATH): Promise<string | null> {
  const response = await gateway.sendWithToken('PUT', path, upload);
  return /<Code>(.*?)</.exec(await response.text())?.[1] ?? response.headers.get('etag');
}

const formatEtag = (data: Buffer): string => `"${hash('md5', data)}"`;

/** Returns the ETag of the bytes that a GET returns. */
async function download(path = PATH): Promise<string> {
  const response = await gateway.sendWithToken('GET', path, { key: `${ROOT_KEY.id}:${ROOT_KEY.secret}` });
  return formatEtag(Buffer.from(await response.arrayBuffer()));
}

async function expectNothingStored(): Promise<void> {
  expect((await gateway.send('HEAD', PATH)).status).toBe(404);
  expect(gateway.registers.stagedBodies.size).toBe(0);
}

/** A thread exits only after all of its streams were closed. */
async function expectThreadsToExit(): Promise<void> {
  for (let i = 0; i < 1000 && pool.threadCount > 0; i++) await sleep(5);
  expect(pool.threadCount).toBe(0);
}

describe.each([
  ['plain', {}],
  ['SSE-S3', SSE],
])('a %s upload in signed chunks', (_kind, headers) => {
  test('is stored intact beside concurrent ones', async () => {
    await start({ getThreadsMax: () => 2 });
    const openSealer = jest.spyOn(HashThread.prototype, 'openSealer');
    const bodies = [BODY, BODY.subarray(1, 2 ** 20 + 1), BODY.subarray(2, 200_000)];
    const paths = bodies.map((_, i) => `${PATH}-${i}`);
    const etags = await Promise.all(paths.map((path, i) => put(signUpload(headers, bodies[i], path), path)));
    expect(etags).toEqual(bodies.map(formatEtag));
    expect(await Promise.all(paths.map(download))).toEqual(etags);
    // The smallest body stays on the main thread.
    const sizes = openSealer.mock.calls.map(([{ size }]) => size).filter((size) => size !== THREAD_START_BYTES);
    expect(new Set(sizes)).toEqual(new Set([BODY.length, 2 ** 20]));
    await expectThreadsToExit();
  });

  test.each([0, 1])('stores nothing if a signature is wrong, with %d threads', async (threadCount) => {
    await start({ getThreadsMax: () => threadCount });
    // In the first chunk, in the last chunk with data, and in the signature of the final chunk.
    for (const offset of [1000, -1000, -10]) {
      const { body, ...upload } = signUpload(headers);
      const at = (offset + body.length) % body.length;
      body.write(body.toString('latin1', at, at + 1) === '0' ? '1' : '0', at);
      expect(await put({ ...upload, body })).toBe('SignatureDoesNotMatch');
      await expectNothingStored();
    }
    await expectThreadsToExit();
    expect(log.lines).toEqual([]);
  });

  test('releases its sealer if the client disconnects', async () => {
    await start();
    const open = jest.spyOn(pool, 'open');
    const upload = signUpload(headers);
    const client = request(`http://${gateway.host}${PATH}`, { method: 'PUT', headers: upload.headers });
    client.on('error', () => undefined);
    await new Promise((resolve) => client.write(upload.body.subarray(0, -1000), resolve));
    while (open.mock.calls.length === 0) await sleep(5);
    expect(pool.threadCount).toBe(1);
    client.destroy();
    await expectThreadsToExit();
    await expectNothingStored();
  });

  test('releases its sealer if it is rejected before its body is read', async () => {
    await start();
    gateway.registers.isFull = true;
    expect(await put(signUpload(headers, BODY.subarray(0, 600_000)))).toMatch(/Full|Storage/);
    await expectThreadsToExit();
  });

  test('fails if its thread crashes, and the retry is processed in place', async () => {
    await start({ workerUrl: new URL('../../support/faulty-hash-worker.ts', import.meta.url) });
    expect(await put(signUpload(headers))).toBe('InternalError');
    await expectNothingStored();
    expect(await put(signUpload(headers))).toBe(formatEtag(BODY));
    expect(await download()).toBe(formatEtag(BODY));
    expect(log.lines.map(({ level }) => level)).toEqual(['error']);
  });
});

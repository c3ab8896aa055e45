/** Uploads whose chunk signatures, digests and encryption run on real byte threads. */
import { hash, randomBytes } from 'node:crypto';
import { request } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, test } from '@jest/globals';
import { countThreadChunks, expectNoThreadChunks, useByteThreads } from '../../support/byte-threads.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { buildSignedHeaders } from '../../support/sign-request.ts';
import { encodeSignedChunks, getSigningContext } from '../../support/signed-chunks.ts';

type Fields = Readonly<Record<string, string>>;

interface Upload {
  readonly headers: Fields;
  readonly body: Buffer<ArrayBuffer>;
}

const CHUNK_BYTES = 64 * 1024;
/** More than the window of a thread. */
const BODY = randomBytes(2 * 2 ** 20 + 12_345);
const SSE = { 'x-amz-server-side-encryption': 'AES256' };
const PATH = '/data/key';

const threads = useByteThreads(2);
let gateway: S3Gateway;

afterEach(async () => {
  await gateway.stop();
  await expectNoThreadChunks(threads);
});

async function start(hasThreads = true): Promise<void> {
  gateway = await S3Gateway.start(undefined, undefined, undefined, false, hasThreads ? threads : undefined);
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

describe.each([
  ['plain', {}],
  ['SSE-S3', SSE],
])('a %s upload in signed chunks', (_kind, headers) => {
  test('is stored intact beside concurrent ones', async () => {
    await start();
    const bodies = [BODY, BODY.subarray(1, 2 ** 20 + 1), BODY.subarray(2, 200_000), BODY.subarray(3, 70_000)];
    const paths = bodies.map((_, i) => `${PATH}-${i}`);
    const etags = await Promise.all(paths.map((path, i) => put(signUpload(headers, bodies[i], path), path)));
    expect(etags).toEqual(bodies.map(formatEtag));
    expect(await Promise.all(paths.map(download))).toEqual(etags);
    expect(threads.running).toHaveLength(2);
  });

  test.each([false, true])('stores nothing if a signature is wrong (threads: %s)', async (hasThreads) => {
    await start(hasThreads);
    // In the first chunk, in the last chunk with data, and in the signature of the final chunk.
    for (const offset of [1000, -1000, -10]) {
      const { body, ...upload } = signUpload(headers);
      const at = (offset + body.length) % body.length;
      body.write(body.toString('latin1', at, at + 1) === '0' ? '1' : '0', at);
      expect(await put({ ...upload, body })).toBe('SignatureDoesNotMatch');
      await expectNothingStored();
    }
  });

  test('releases its sealer if the client disconnects', async () => {
    await start();
    const upload = signUpload(headers);
    const client = request(`http://${gateway.host}${PATH}`, { method: 'PUT', headers: upload.headers });
    client.on('error', () => undefined);
    await new Promise((resolve) => client.write(upload.body.subarray(0, -1000), resolve));
    while (countThreadChunks(threads) === 0) await sleep(5);
    client.destroy();
    await expectNoThreadChunks(threads);
    await expectNothingStored();
  });

  test('releases its sealer if it is rejected before its body is read', async () => {
    await start();
    gateway.registers.isFull = true;
    expect(await put(signUpload(headers, BODY.subarray(0, 600_000)))).toMatch(/Full|Storage/);
  });
});

test('a form upload, which the thread does not seal, is stored intact', async () => {
  await start();
  const body = new FormData();
  body.append('file', new Blob([BODY]), 'key');
  const headers = { authorization: `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}` };
  const response = await fetch(`http://${gateway.host}/v1/objects?prefix=data/`, { method: 'POST', headers, body });
  expect([response.ok, await download()]).toEqual([true, formatEtag(BODY)]);
});

import type { Clock } from '../../../../src/common/ports/clock.ts';
import type { HttpClientRequest } from '../../../../src/common/ports/http-client.ts';
import { S3Client, type Fields } from '../../../../src/common/s3-client/s3-client.ts';
import { acceptStoredEncoding, headStoredObject } from '../../../../src/common/s3-client/stored-object.ts';

const SIZE = 40;
const PLAIN = { etag: '"a"', 'content-length': String(SIZE) };
const GZIP = { ...PLAIN, 'content-encoding': 'gzip' };
const GOOGLE = { 'x-goog-stored-content-encoding': 'gzip', 'x-goog-stored-content-length': String(SIZE) };

/** The server returns `encoded` to a request that accepts gzip, and `plain` to any other. */
async function head(plain: Fields, encoded: Fields, size?: number) {
  const requests: HttpClientRequest[] = [];
  const send = (request: HttpClientRequest) => {
    requests.push(request);
    const headers = new Map(Object.entries(request.headers['accept-encoding'] === 'gzip' ? encoded : plain));
    return Promise.resolve({ status: 200, headers, body: Buffer.alloc(0) });
  };
  const credential = { key: { id: 'id', secret: 'secret' }, region: 'auto' };
  const client = new S3Client(
    { http: { send }, clock: { wallNow: () => 0, monotonicNow: () => 0 } as Clock },
    { pickEndpoint: () => 'http://s3.test', credential, idleTimeoutMs: 1000 },
  );
  return { headers: await headStoredObject(client, { path: 'bucket/key' }, size), requests };
}

test.each<[string, Fields, Fields, number?]>([
  ['a weak ETag', { etag: 'W/"a"', 'content-length': '900' }, GZIP],
  ['no length', { etag: '"a"' }, GZIP],
  ['another length than the listing', { etag: '"a"', 'content-length': '900' }, GZIP, SIZE],
  ["Google's headers", { ...GOOGLE, ...PLAIN }, { ...GOOGLE, ...GZIP }],
  ['no length even if compressed', GOOGLE, { ...GOOGLE, etag: '"a"', 'content-encoding': 'gzip' }],
])('reads the stored headers of a decompressed object with %s', async (...[, plain, encoded, size]) => {
  const { headers, requests } = await head(plain, encoded, size);
  expect(Object.fromEntries(headers)).toMatchObject(GZIP);
  expect(acceptStoredEncoding(headers)).toEqual({ 'accept-encoding': 'gzip' });
  expect(requests.at(-1)?.headers.authorization).toMatch(/SignedHeaders=host;x-amz-content-sha256;x-amz-date,/);
});

test.each<[string, Fields, Fields, number?]>([
  ['hides it', PLAIN, { ...GZIP, 'content-length': '20' }],
  ['weakens the ETag', { etag: '"a"' }, { ...GZIP, etag: 'W/"a"' }],
  ['omits the length', { etag: '"a"' }, { etag: '"a"', 'content-encoding': 'gzip' }],
  ['returns another length than the listing', { etag: '"a"' }, { ...GZIP, 'content-length': '20' }, SIZE],
])('does not accept compression by a proxy that %s', async (...[, plain, encoded, size]) => {
  const { headers } = await head(plain, encoded, size);
  expect(Object.fromEntries(headers)).toEqual(plain);
  expect(acceptStoredEncoding(headers)).toEqual({});
});

test.each([PLAIN, GZIP])('sends one request to a server that returns %j as stored', async (stored) => {
  expect((await head(stored, stored, SIZE)).requests).toHaveLength(1);
});

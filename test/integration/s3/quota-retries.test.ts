/** Requests that claim to be retries, in a bucket whose quota is full. */
import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

type Headers = Readonly<Record<string, string>>;

const SIZE = MAX_INLINE_BODY_BYTES + 1;
const LARGE = 'x'.repeat(SIZE);
const CHUNKED = { 'transfer-encoding': 'chunked' };
const SSE = { 'x-amz-server-side-encryption': 'AES256' };

let gateway: S3Gateway;
let bucketCount = 0;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/sources');
  await gateway.send('PUT', '/sources/large', { body: LARGE });
});
afterAll(() => gateway.stop());

/** Returns the path of a versioned bucket with a quota. */
async function createBucket(bytes: number): Promise<string> {
  const name = `bucket-${++bucketCount}`;
  await gateway.send('PUT', `/${name}`);
  await gateway.store.buckets.update(name, () => ({ versioning: 'enabled', quota: { bytes, objects: null } }));
  return `/${name}`;
}

function identify(attempt: number, id: string): Headers {
  return { 'amz-sdk-invocation-id': id, 'amz-sdk-request': `attempt=${attempt}; max=3`, 'idempotency-key': id };
}

/** Asserts that `send` passes no data to the replicas and writes no register, and returns its result. */
async function expectNothingStored<T>(send: () => Promise<T>): Promise<T> {
  gateway.registers.takeCosts();
  const result = await send();
  expect(gateway.registers.takeCosts()).toMatchObject({ bytesStaged: 0, links: 0, writes: 0 });
  return result;
}

describe.each([
  ['a small PutObject', 'small', {}],
  ['a large PutObject', LARGE, {}],
  ['an encrypted PutObject', LARGE, SSE],
  ['a PutObject of unknown length', LARGE, CHUNKED],
  ['CopyObject', '', { 'x-amz-copy-source': '/sources/large' }],
])('%s', (_, body, headers: Headers) => {
  const size = body.length || SIZE;
  const send = (target: string, attempt: number, id: string) =>
    gateway.send('PUT', target, { body, headers: { ...headers, ...identify(attempt, id) } });

  test('that has filled the quota returns the same result to its retry, which is not stored', async () => {
    const [target, id] = [`${await createBucket(size)}/key`, randomUUID()];
    const first = await send(target, 1, id);
    const retry = await expectNothingStored(() => send(target, 2, id));
    expect([first.status, retry.status]).toEqual([200, 200]);
    for (const name of ['etag', 'x-amz-version-id']) expect(retry.headers[name]).toBe(first.headers[name]);
  });

  test('is rejected if its invocation has not committed to that key', async () => {
    const [bucket, id] = [await createBucket(size), randomUUID()];
    await send(`${bucket}/key`, 1, id);
    expect((await expectNothingStored(() => send(`${bucket}/other`, 2, id))).code).toBe('QuotaExceeded');
    expect((await expectNothingStored(() => send(`${bucket}/key`, 2, randomUUID()))).code).toBe('QuotaExceeded');
  });

  test('is rejected if its invocation has committed something else', async () => {
    const [target, id] = [`${await createBucket(1)}/key`, randomUUID()];
    expect((await gateway.send('PUT', target, { body: 'x', headers: identify(1, id) })).status).toBe(200);
    expect((await expectNothingStored(() => send(target, 2, id))).code).toBe('QuotaExceeded');
  });
});

test('the body of an unconfirmed retry is not even read', async () => {
  const headers = { ...identify(2, randomUUID()), 'content-md5': Buffer.alloc(16).toString('base64') };
  expect((await gateway.send('PUT', `${await createBucket(1)}/key`, { body: LARGE, headers })).code).toBe(
    'QuotaExceeded',
  );
});

test('a different body of unknown length is rejected although it fits, and reserves nothing', async () => {
  const [target, id] = [`${await createBucket(SIZE + 1)}/key`, randomUUID()];
  await gateway.send('PUT', target, { body: 'x', headers: identify(1, id) });
  const put = (call: string) =>
    gateway.send('PUT', target, { body: LARGE, headers: { ...CHUNKED, ...identify(2, call) } });
  expect((await expectNothingStored(() => put(id))).code).toBe('InvalidRequest');
  expect((await put(randomUUID())).status).toBe(200);
});

test('the headers do not admit a part, a form or a copy within the key', async () => {
  const [bucket, id] = [await createBucket(SIZE), randomUUID()];
  const uploadId = /<UploadId>(\w+)</.exec((await gateway.send('POST', `${bucket}/key?uploads`)).text)?.[1] ?? '';
  await gateway.send('PUT', `${bucket}/key`, { body: LARGE, headers: identify(1, id) });
  const headers = identify(2, id);
  const part = `${bucket}/key?partNumber=1&uploadId=${uploadId}`;
  const copy = { ...headers, 'x-amz-copy-source': `${bucket}/key` };
  const form = ['name="key"\r\n\r\nkey', `name="file"; filename="key"\r\n\r\n${LARGE}`]
    .map((field) => `--b\r\nContent-Disposition: form-data; ${field}\r\n`)
    .join('');
  const requests = [
    ['PUT', part, { body: LARGE, headers }],
    ['PUT', part, { body: LARGE, headers: { ...headers, ...CHUNKED } }],
    ['PUT', part, { headers: copy }],
    ['PUT', `${bucket}/key`, { headers: { ...copy, 'x-amz-metadata-directive': 'REPLACE' } }],
    [
      'POST',
      bucket,
      { body: `${form}--b--`, headers: { ...headers, 'content-type': 'multipart/form-data; boundary=b' } },
    ],
  ] as const;
  for (const [method, target, init] of requests)
    expect((await expectNothingStored(() => gateway.send(method, target, init))).code).toBe('QuotaExceeded');
});

test('a completion passes a full quota only if it has completed its upload', async () => {
  const bucket = await createBucket(SIZE);
  await gateway.store.buckets.update(bucket.slice(1), () => ({ quota: { bytes: null, objects: 1 } }));
  const prepare = async (key: string) => {
    const id = /<UploadId>(\w+)</.exec((await gateway.send('POST', `${bucket}/${key}?uploads`)).text)?.[1] ?? '';
    const { etag } = (await gateway.send('PUT', `${bucket}/${key}?partNumber=1&uploadId=${id}`, { body: 'x' })).headers;
    const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
    const body = `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
    return () => gateway.send('POST', `${bucket}/${key}?uploadId=${id}`, { body, headers: identify(2, 'call') });
  };
  const [complete, completeOther] = [await prepare('key'), await prepare('other')];
  expect((await complete()).code).toBeNull();
  expect((await expectNothingStored(complete)).code).toBeNull();
  expect((await expectNothingStored(completeOther)).code).toBe('QuotaExceeded');
});

describe.each(['declared', 'unknown'])('a /v1 upload of %s length', (length) => {
  const put = async (target: string, id: string, text = LARGE): Promise<{ code?: string; version?: string }> => {
    const body = length === 'declared' ? text : new Blob([text]).stream();
    const init = { key: `${ROOT_KEY.id}:${ROOT_KEY.secret}`, headers: { 'idempotency-key': id }, body };
    const response = await gateway.sendWithToken('PUT', `/v1/objects${target}`, { ...init, duplex: 'half' });
    return (await response.json()) as object;
  };

  test('passes a full quota only with the idempotency key and the body of a committed write', async () => {
    const [target, id] = [`${await createBucket(SIZE)}/key`, randomUUID()];
    const first = await put(target, id);
    expect(first.version).toBeDefined();
    expect(await expectNothingStored(() => put(target, id))).toEqual(first);
    expect((await expectNothingStored(() => put(target, id, `${LARGE}y`))).code).toBe('DHT_ERR_KEY_REUSED');
    expect((await expectNothingStored(() => put(target, randomUUID()))).code).toBe('DHT_ERR_QUOTA_EXCEEDED');
  });
});

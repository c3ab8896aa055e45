/** /v1 honors or rejects every S3 header that asks for something, wherever a client puts it. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

type Headers = Readonly<Record<string, string>>;

const KEY = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
const VALUE = 'never-quoted';
const S3_HEADERS = [
  'x-amz-server-side-encryption',
  'x-amz-server-side-encryption-customer-key',
  'x-amz-object-lock-mode',
  'x-amz-object-lock-legal-hold',
  'x-amz-tagging',
  'x-amz-copy-source',
  'x-amz-acl',
  'x-amz-meta-owner',
  'x-amz-checksum-crc32',
  'x-amz-expected-bucket-owner',
  'x-amz-future-feature',
  'x-minio-force-delete',
];

let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/files');
  await gateway.send('PUT', '/files/old', { body: 'old' });
});
afterAll(() => gateway.stop());

const send = (method: string, target: string, headers: Headers = {}, body?: string): Promise<Response> =>
  gateway.sendWithToken(method, target, { key: KEY, headers, ...(body !== undefined && { body }) });
const field = (name: string, value = VALUE): string => `Content-Disposition: form-data; name="${name}"\r\n\r\n${value}`;
const file = (name: string, header = '', fieldName = 'file'): string =>
  `Content-Disposition: form-data; name="${fieldName}"; filename="${name}"${header && `\r\n${header}`}\r\n\r\ndata`;

function postForm(parts: readonly string[], headers: Headers = {}): Promise<Response> {
  const body = `${parts.map((part) => `--b\r\n${part}\r\n`).join('')}--b--\r\n`;
  return send(
    'POST',
    '/v1/objects?prefix=files/',
    { ...headers, 'content-type': 'multipart/form-data; boundary=b' },
    body,
  );
}

/** Expects an error that names the input but not its value, and that neither "new" nor "old" was written. */
async function expectRejected(request: Promise<Response>, name: string): Promise<void> {
  const response = await request;
  const text = await response.text();
  expect([response.status, text]).toEqual([400, expect.stringContaining(name)]);
  expect(text).not.toContain(VALUE);
  expect((await gateway.send('HEAD', '/files/new')).status).toBe(404);
  expect((await gateway.send('GET', '/files/old')).text).toBe('old');
}

describe.each(S3_HEADERS)('%s', (name) => {
  test('is rejected on every route, also as a query parameter', async () => {
    for (const [method, path, body] of [
      ['PUT', '/v1/objects/files/new', 'data'],
      ['DELETE', '/v1/objects/files/old'],
      ['GET', '/v1/objects/files/old'],
      ['GET', '/v1/objects'],
      ['GET', '/v1/buckets/files/archive'],
      ['PUT', '/v1/buckets/files/owner', '{"user":"root"}'],
    ] as const) {
      await expectRejected(send(method, path, { [name]: VALUE }, body), name);
      await expectRejected(send(method, `${path}?${name.toUpperCase().replace('-', '%2D')}=${VALUE}`, {}, body), name);
    }
    expect((await send('HEAD', '/v1/objects/files/old', { [name]: VALUE })).status).toBe(400);
  });

  test('is rejected anywhere in a form', async () => {
    await expectRejected(postForm([file('new')], { [name]: VALUE }), name);
    await expectRejected(postForm([field(name.toUpperCase()), file('new')]), name);
    await expectRejected(postForm([file('new', `${name}: ${VALUE}`)]), name);
    await expectRejected(postForm([file('new', '', name)]), name);
  });
});

test.each(['versionId', 'partNumber', 'response-content-type', 'tagging'])('a read rejects ?%s', async (name) => {
  await expectRejected(send('GET', `/v1/objects/files/old?${name}=1`), name);
});

test.each(['if-match', 'if-none-match', 'if-unmodified-since'])('a JSON write rejects %s', async (name) => {
  await expectRejected(send('PUT', '/v1/buckets/files/owner', { [name]: '*' }, '{"user":"root"}'), name);
});

test.each(['cache-control', 'content-language', 'content-encoding', 'expires', 'if-none-match', 'x-dht-meta-a'])(
  'a form rejects %s, which only a PUT supports',
  async (name) => {
    if (name !== 'content-language') await expectRejected(postForm([file('new')], { [name]: VALUE }), name);
    await expectRejected(postForm([field(name), file('new')]), name);
    await expectRejected(postForm([file('new', `${name}: ${VALUE}`)]), name);
  },
);

test.each(['key', 'acl', 'tagging', 'policy', 'content-md5'])("a form rejects POST Object's field %s", async (name) => {
  await expectRejected(postForm([field(name), file('new')]), name);
});

test('a rejected field after a file reports that file as stored, and ends the upload', async () => {
  const request = postForm([file('early'), field('x-amz-acl'), file('new')]);
  expect(await (await request).clone().json()).toMatchObject({
    detail: expect.stringContaining('Earlier files were stored without it'),
    parts: [{ name: 'files/early', size: 4 }],
  });
  await expectRejected(request, 'x-amz-acl');
});

test('a PUT stores the content headers that PutObject stores', async () => {
  const headers = {
    'cache-control': 'private',
    'content-disposition': 'inline',
    'content-language': 'de',
    expires: '0',
  };
  expect((await send('PUT', '/v1/objects/files/page', headers, 'data')).status).toBe(201);
  for (const path of ['/files/page', '/v1/objects/files/page'])
    expect((await gateway.send('HEAD', path)).headers).toMatchObject(headers);
});

test('inputs that only authenticate or describe a request are accepted', async () => {
  const headers = {
    'x-amz-user-agent': 'a',
    'x-amz-cf-id': 'a',
    'x-amzn-trace-id': 'a',
    'amz-sdk-request': 'attempt=1',
  };
  expect((await gateway.send('PUT', '/v1/objects/files/signed', { headers, body: 'data' })).status).toBe(201);
  expect((await gateway.send('GET', '/v1/objects/files/signed?cache=1', { headers })).text).toBe('data');
  expect((await gateway.send('GET', '/v1/buckets', { headers: { ...headers, 'if-none-match': '*' } })).status).toBe(
    200,
  );
  const parts = [field('comment'), file('browser', '', 'key')];
  expect((await postForm(parts, { 'cache-control': 'max-age=0' })).status).toBe(207);
});

test.each([
  ['expires', '0'],
  ['expires', '-1'],
  ['expires', 'Sat, 01 Jan 2000 00:00:00 GMT'],
  ['content-language', 'en-US'],
  ['content-encoding', 'identity'],
  ['content-disposition', 'form-data; name="file"'],
  ['cache-control', 'no-store, no-transform, max-stale=0, post-check=0, pre-check=0'],
])('a form accepts %s: %s, which describes the request', async (name, value) => {
  expect((await postForm([file('described')], { [name]: value })).status).toBe(200);
  expect((await gateway.send('HEAD', '/files/described')).headers[name]).not.toBe(value);
});

test.each([
  ['expires', 'Fri, 01 Jan 2100 00:00:00 GMT'],
  ['expires', '7'],
  ['content-disposition', 'attachment'],
  ['cache-control', 'no-cache, max-age=60'],
])('a form rejects %s: %s, which is meant for its files', async (name, value) => {
  await expectRejected(postForm([file('new')], { [name]: value }), name);
});

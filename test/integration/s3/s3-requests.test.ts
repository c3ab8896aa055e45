/** S3 request handling: presigned URLs, aws-chunked encoding, checksums, preconditions, CORS and bucket defaults. */
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { buildSignedHeaders, buildPresignedQuery } from '../../support/sign-request.ts';
import { ROOT_KEY, S3Gateway, type BearerRequestInit } from '../../support/s3-gateway.ts';

const key = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
const ETAG = `"${createHash('md5').update('hello').digest('hex')}"`;

let gateway: S3Gateway;
const send = (method: string, init: BearerRequestInit = {}): Promise<Response> =>
  gateway.sendWithToken(method, '/photos/a.txt', { key, ...init });
const readObject = async (): Promise<string | null> => {
  const response = await send('GET');
  return response.status === 200 ? await response.text() : null;
};

beforeAll(async () => {
  gateway = await S3Gateway.start();
  await gateway.sendWithToken('PUT', '/photos', { key });
});
afterAll(() => gateway.stop());
beforeEach(async () => {
  await send('DELETE');
});

test('a presigned URL carries x-amz-* headers in its query', async () => {
  const request = { method: 'PUT', host: gateway.host, path: '/photos/a.txt' };
  const query = buildPresignedQuery(ROOT_KEY, request, {
    'x-amz-acl': 'public-read',
    'x-amz-meta-camera': 'old one',
    // The checksum of an empty body, which SDKs compute when presigning.
    'x-amz-checksum-crc32': 'AAAAAA==',
  });
  expect((await gateway.sendWithToken('PUT', `/photos/a.txt?${query}`, { body: 'hello' })).status).toBe(200);
  const response = await gateway.sendWithToken('GET', '/photos/a.txt');
  expect([await response.text(), response.headers.get('x-amz-meta-camera')]).toEqual(['hello', 'old one']);
  const tamperedQuery = query.replace('old%20one', 'new%20one');
  expect((await gateway.sendWithToken('PUT', `/photos/a.txt?${tamperedQuery}`, { body: 'hello' })).status).toBe(403);
});

test('an XML body must match its signed payload hash and Content-MD5', async () => {
  const body = '<Delete><Object><Key>a.txt</Key></Object></Delete>';
  await send('PUT', { body: 'hello' });
  const signBody = (text: string): Readonly<Record<string, string>> =>
    buildSignedHeaders(ROOT_KEY, { method: 'POST', host: gateway.host, path: '/photos', query: 'delete=', body: text });
  const post = async (headers: Readonly<Record<string, string>>): Promise<number> =>
    (await gateway.sendWithToken('POST', '/photos?delete=', { body, headers })).status;
  expect(await post(signBody(body.replace('a.txt', 'b.txt')))).toBe(400);
  expect(await post({ ...signBody(body), 'content-md5': ETAG })).toBe(400);
  expect(await readObject()).toBe('hello');
  expect(await post(signBody(body))).toBe(200);
  expect(await readObject()).toBeNull();
});

test('a multipart upload does not survive deleting and re-creating its bucket', async () => {
  const expectOk = async (method: string, target: string, init: BearerRequestInit = {}): Promise<string> => {
    const response = await gateway.sendWithToken(method, target, { key, ...init });
    expect([200, 204]).toContain(response.status);
    return await response.text();
  };
  await expectOk('PUT', '/album');
  const id = /<UploadId>(\w+)</.exec(await expectOk('POST', '/album/a?uploads'))?.[1] ?? '';
  await expectOk('PUT', `/album/a?uploadId=${id}&partNumber=1`, { body: 'secret' });
  await expectOk('DELETE', '/album');
  gateway.registers.nowMs += 1000;
  await expectOk('PUT', '/album');
  expect(await expectOk('GET', '/album?uploads')).not.toContain(id);
  const body = '<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag/></Part></CompleteMultipartUpload>';
  expect((await gateway.sendWithToken('POST', `/album/a?uploadId=${id}`, { key, body })).status).toBe(404);
});

test('a "null" version written by CopyObject is retained once it becomes noncurrent', async () => {
  const setVersioning = async (status: string): Promise<void> => {
    const body = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
    expect((await gateway.sendWithToken('PUT', '/films?versioning', { key, body })).status).toBe(200);
  };
  const put = async (init: BearerRequestInit): Promise<void> => {
    expect((await gateway.sendWithToken('PUT', '/films/a', { key, ...init })).status).toBe(200);
  };
  await gateway.sendWithToken('PUT', '/films', { key });
  await put({ body: 'old' });
  await setVersioning('Enabled');
  await put({ body: 'new' });
  await setVersioning('Suspended');
  await put({ headers: { 'x-amz-copy-source': '/films/a?versionId=null' } });
  await setVersioning('Enabled');
  await put({ body: 'newest' });
  expect(await (await gateway.sendWithToken('GET', '/films/a?versionId=null', { key })).text()).toBe('old');
});

describe('PutObject integrity', () => {
  const computeCrc32 = (text: string): string => {
    const checksum = Buffer.alloc(4);
    checksum.writeUInt32BE(crc32(text));
    return checksum.toString('base64');
  };
  const TRAILER = 'x-amz-checksum-crc32';
  const buildAwsChunkedRequest = (body: string, length = '5'): BearerRequestInit => ({
    body,
    headers: {
      'content-encoding': 'aws-chunked, gzip',
      'x-amz-decoded-content-length': length,
      'x-amz-trailer': TRAILER,
    },
  });
  const validBody = `5\r\nhello\r\n0\r\n${TRAILER}:${computeCrc32('hello')}\r\n\r\n`;
  // Large bodies take the streaming code path.
  const large = 'x'.repeat(300_000);
  const largeBody = `${large.length.toString(16)}\r\n${large}\r\n0\r\n${TRAILER}:${computeCrc32(large)}\r\n\r\n`;

  test.each([
    ['small', 'hello', validBody],
    ['large', large, largeBody],
  ])('strips aws-chunked framing from a %s body', async (_label, text, body) => {
    const response = await send('PUT', buildAwsChunkedRequest(body, String(text.length)));
    expect([response.status, response.headers.get(TRAILER)]).toEqual([200, computeCrc32(text)]);
    const head = await send('HEAD');
    expect([head.headers.get('content-length'), head.headers.get('content-encoding')]).toEqual([
      String(text.length),
      'gzip',
    ]);
  });

  test.each<readonly [string, BearerRequestInit, string]>([
    [
      'a mismatched trailing checksum',
      buildAwsChunkedRequest(validBody.replace(computeCrc32('hello'), computeCrc32('other'))),
      'BadDigest',
    ],
    [
      'a mismatched trailing checksum on a large body',
      buildAwsChunkedRequest(largeBody.replace('xxx\r', 'xxy\r'), '300000'),
      'BadDigest',
    ],
    ['a missing declared trailer', buildAwsChunkedRequest('5\r\nhello\r\n0\r\n\r\n'), 'MalformedTrailerError'],
    ['a missing final chunk', buildAwsChunkedRequest('5\r\nhello\r\n'), 'IncompleteBody'],
    [
      'a missing final chunk on a large body',
      buildAwsChunkedRequest(largeBody.slice(0, 300_010), '300000'),
      'IncompleteBody',
    ],
    ['a mismatched decoded length', buildAwsChunkedRequest(validBody, '6'), 'IncompleteBody'],
    ['a mismatched checksum header', { body: 'hello', headers: { [TRAILER]: computeCrc32('other') } }, 'BadDigest'],
    ['a malformed checksum header', { body: 'hello', headers: { [TRAILER]: 'AAAA' } }, 'BadDigest'],
    ['a mismatched Content-MD5', { body: 'hello', headers: { 'content-md5': 'A'.repeat(22) + '==' } }, 'BadDigest'],
    ['a malformed Content-MD5', { body: 'hello', headers: { 'content-md5': 'AAAA' } }, 'InvalidDigest'],
  ])('rejects %s and stores nothing', async (_label, init, code) => {
    const response = await send('PUT', init);
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(`<Code>${code}</Code>`)]);
    expect(await readObject()).toBeNull();
  });
});

describe('conditional requests', () => {
  const put = async (headers: Readonly<Record<string, string>>, body = 'other'): Promise<number> =>
    (await send('PUT', { body, headers })).status;
  const OTHER_ETAG = `"${'0'.repeat(32)}"`;

  test('PutObject supports If-None-Match, and If-Match with a quoted or unquoted ETag', async () => {
    expect(await put({ 'if-match': ETAG })).toBe(404);
    expect(await put({ 'if-none-match': '*' }, 'hello')).toBe(200);
    expect(await put({ 'if-none-match': '*' })).toBe(412);
    expect(await put({ 'if-match': OTHER_ETAG })).toBe(412);
    expect(await put({ 'if-none-match': ETAG })).toBe(412);
    expect(await readObject()).toBe('hello');
    expect(await put({ 'if-match': ETAG.replaceAll('"', '') })).toBe(200);
    expect(await readObject()).toBe('other');
  });

  test('exactly one concurrent PutObject with If-None-Match: * succeeds', async () => {
    const statuses = await Promise.all(['a', 'b', 'c'].map((body) => put({ 'if-none-match': '*' }, body)));
    expect(statuses.toSorted((a, b) => a - b)).toEqual([200, 412, 412]);
  });

  test('GetObject and DeleteObject support ETag preconditions', async () => {
    await put({}, 'hello');
    const getStatus = async (method: string, name: string, tag: string): Promise<number> =>
      (await send(method, { headers: { [name]: tag } })).status;
    expect(await getStatus('GET', 'if-match', ETAG)).toBe(200);
    expect(await getStatus('GET', 'if-match', OTHER_ETAG)).toBe(412);
    expect(await getStatus('GET', 'if-none-match', `${OTHER_ETAG}, ${ETAG}`)).toBe(304);
    expect(await getStatus('GET', 'if-none-match', OTHER_ETAG)).toBe(200);
    expect(await getStatus('DELETE', 'if-match', OTHER_ETAG)).toBe(412);
    expect(await readObject()).toBe('hello');
    expect(await getStatus('DELETE', 'if-match', ETAG)).toBe(204);
    expect(await readObject()).toBeNull();
  });
});

test("cross-origin requests follow the bucket's CORS rules", async () => {
  const buildRule = (origin: string, method: string, extra = ''): string =>
    `<CORSRule><AllowedOrigin>${origin}</AllowedOrigin><AllowedMethod>${method}</AllowedMethod>${extra}</CORSRule>`;
  const rules = buildRule('https://*.example', 'PUT', '<AllowedHeader>x-amz-*</AllowedHeader>') + buildRule('*', 'GET');
  const body = `<CORSConfiguration>${rules}</CORSConfiguration>`;
  expect((await gateway.sendWithToken('PUT', '/photos?cors', { key, body })).status).toBe(200);
  const preflight = async (origin: string, method: string, header = ''): Promise<readonly [number, string | null]> => {
    const headers = { origin, 'access-control-request-method': method, 'access-control-request-headers': header };
    const response = await gateway.sendWithToken('OPTIONS', '/photos/a.txt', { headers });
    return [response.status, response.headers.get('access-control-allow-origin')];
  };
  expect(await preflight('https://a.example', 'PUT', 'x-amz-acl')).toEqual([200, 'https://a.example']);
  expect(await preflight('https://a.example', 'PUT', 'x-other')).toEqual([403, null]);
  expect(await preflight('https://a.example.org', 'PUT')).toEqual([403, null]);
  expect(await preflight('https://a.example', 'DELETE')).toEqual([403, null]);
  expect(await preflight('https://site.example.org', 'GET')).toEqual([200, '*']);
  const getResponse = await send('GET', { headers: { origin: 'https://site.example.org' } });
  expect(getResponse.headers.get('access-control-allow-origin')).toBe('*');
  expect(getResponse.headers.get('access-control-allow-credentials')).toBeNull();
});

test('an invalid lifecycle rule is reported before an unsupported transition', async () => {
  const buildRule = (date: string): string =>
    '<LifecycleConfiguration><Rule><ID>a</ID><Prefix/><Status>Enabled</Status><Transition>' +
    `<Date>${date}</Date><StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>`;
  const put = async (date: string): Promise<number> =>
    (await gateway.sendWithToken('PUT', '/photos?lifecycle', { key, body: buildRule(date) })).status;
  expect([await put('20220927'), await put('2022-09-27')]).toEqual([400, 501]);
});

test('BucketOwnerEnforced is rejected while the bucket ACL grants access to others', async () => {
  const ownership =
    '<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>';
  await gateway.sendWithToken('PUT', '/shared', { key, headers: { 'x-amz-acl': 'public-read' } });
  const enforceBucketOwner = async (): Promise<string> => {
    const response = await gateway.sendWithToken('PUT', '/shared?ownershipControls', { key, body: ownership });
    return `${response.status} ${/<Code>(\w+)/.exec(await response.text())?.[1] ?? ''}`;
  };
  expect(await enforceBucketOwner()).toBe('400 InvalidBucketAclWithObjectOwnership');
  await gateway.sendWithToken('PUT', '/shared?acl', { key, headers: { 'x-amz-acl': 'private' } });
  expect(await enforceBucketOwner()).toBe('200 ');
  const headers = { 'x-amz-acl': 'public-read', 'x-amz-object-ownership': 'BucketOwnerEnforced' };
  expect((await gateway.sendWithToken('PUT', '/shared2', { key, headers })).status).toBe(400);
});

test('DeleteObject on a delete marker succeeds with If-Match: * and fails with an ETag', async () => {
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  await gateway.sendWithToken('PUT', '/kept', { key });
  await gateway.sendWithToken('PUT', '/kept?versioning', { key, body });
  await gateway.sendWithToken('PUT', '/kept/a', { key, body: 'x' });
  const remove = async (ifMatch: string): Promise<number> =>
    (await gateway.sendWithToken('DELETE', '/kept/a', { key, headers: { 'if-match': ifMatch } })).status;
  expect([await remove('*'), await remove('*'), await remove('bad')]).toEqual([204, 204, 412]);
  expect(
    (await gateway.sendWithToken('PUT', '/kept/a', { key, body: 'y', headers: { 'if-none-match': '*' } })).status,
  ).toBe(200);
});

test('GetObjectAttributes on an SSE-C object requires the encryption key', async () => {
  const secret = Buffer.alloc(32, 7);
  const headers = {
    'x-amz-server-side-encryption-customer-algorithm': 'AES256',
    'x-amz-server-side-encryption-customer-key': secret.toString('base64'),
    'x-amz-server-side-encryption-customer-key-md5': createHash('md5').update(secret).digest('base64'),
  };
  await gateway.sendWithToken('PUT', '/photos/encrypted', { key, headers, body: 'x' });
  const attributeHeaders = { 'x-amz-object-attributes': 'ObjectSize' };
  const getAttributesStatus = async (extra: object): Promise<number> =>
    (
      await gateway.sendWithToken('GET', '/photos/encrypted?attributes', {
        key,
        headers: { ...attributeHeaders, ...extra },
      })
    ).status;
  expect([await getAttributesStatus({}), await getAttributesStatus(headers)]).toEqual([400, 200]);
  const missing = await gateway.sendWithToken('GET', '/photos/encrypted?partNumber=5', { key });
  expect(await missing.text()).toContain('<Code>InvalidPart</Code>');
});

test('default retention also applies to writes through /v1', async () => {
  await gateway.sendWithToken('PUT', '/locked', { key, headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  const body =
    '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>' +
    '<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>';
  expect((await gateway.sendWithToken('PUT', '/locked?object-lock', { key, body })).status).toBe(200);
  for (const target of ['/locked/s3', '/v1/objects/locked/v1'])
    await gateway.sendWithToken('PUT', target, { key, body: 'x' });
  for (const name of ['s3', 'v1']) {
    const versionId =
      (await gateway.sendWithToken('HEAD', `/locked/${name}`, { key })).headers.get('x-amz-version-id') ?? '';
    expect((await gateway.sendWithToken('DELETE', `/locked/${name}?versionId=${versionId}`, { key })).status).toBe(403);
    expect((await gateway.sendWithToken('DELETE', `/locked/${name}`, { key })).status).toBe(204);
  }
});

test.each(['Suspended', 'Enabled', null])(
  'default encryption also applies to writes through /v1 (versioning: %s)',
  async (status) => {
    const bucket = `encrypted-${String(status).toLowerCase()}`;
    await gateway.sendWithToken('PUT', `/${bucket}`, { key });
    const versioning = `<VersioningConfiguration><Status>${status ?? ''}</Status></VersioningConfiguration>`;
    if (status !== null) await gateway.sendWithToken('PUT', `/${bucket}?versioning`, { key, body: versioning });
    const encryption =
      '<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256' +
      '</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>';
    expect((await gateway.sendWithToken('PUT', `/${bucket}?encryption`, { key, body: encryption })).status).toBe(200);
    for (const text of ['in plain sight', 'in plain sight '.repeat(20_000)]) {
      const name = `${bucket}/${text.length}`;
      const headers = { 'idempotency-key': name };
      for (const _attempt of [1, 2]) {
        const response = await gateway.sendWithToken('PUT', `/v1/objects/${name}`, { key, headers, body: text });
        expect(await response.json()).toMatchObject({ sha256: createHash('sha256').update(text).digest('hex') });
      }
      for (const target of [`/v1/objects/${name}`, `/${name}`])
        expect(await (await gateway.sendWithToken('GET', target, { key })).text()).toBe(text);
      const head = await gateway.sendWithToken('HEAD', `/${name}`, { key });
      expect(head.headers.get('x-amz-server-side-encryption')).toBe('AES256');
    }
    expect([...gateway.registers.entries.values()].filter(({ body }) => body.includes('in plain sight'))).toEqual([]);
  },
);

test('a body that exceeds its declared length is rejected without waiting for the rest', async () => {
  const [declaredBytes, sentBytes] = [200_000, 300_000];
  const body = new ReadableStream({
    start: (stream) => {
      stream.enqueue(
        Buffer.concat([Buffer.from(`${sentBytes.toString(16)}\r\n`), Buffer.alloc(sentBytes), Buffer.from('\r\n')]),
      );
    },
  });
  const headers = { 'content-encoding': 'aws-chunked', 'x-amz-decoded-content-length': String(declaredBytes) };
  const response = await send('PUT', { headers, body, duplex: 'half' } as BearerRequestInit);
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('IncompleteBody')]);
  expect(await readObject()).toBeNull();
}, 5000);

/** What S3 clients send beside the bytes: codings, sums, conditions, origins; before registers in memory. */
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { signedHeaders, signedQuery } from '../support/sign-request.ts';
import { ROOT_KEY, S3Gateway, type Asking } from '../support/s3-gateway.ts';

const key = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
const ETAG = `"${createHash('md5').update('hello').digest('hex')}"`;

let gateway: S3Gateway;
const ask = (method: string, init: Asking = {}): Promise<Response> =>
  gateway.ask(method, '/photos/a.txt', { key, ...init });
const read = async (): Promise<string | null> => {
  const response = await ask('GET');
  return response.status === 200 ? await response.text() : null;
};

beforeAll(async () => {
  gateway = await S3Gateway.start();
  await gateway.ask('PUT', '/photos', { key });
});
afterAll(() => gateway.stop());
beforeEach(async () => {
  await ask('DELETE');
});

test('a signed link says in its query what other clients say in headers', async () => {
  const request = { method: 'PUT', host: gateway.host, path: '/photos/a.txt' };
  const query = signedQuery(ROOT_KEY, request, {
    'x-amz-acl': 'public-read',
    'x-amz-meta-camera': 'old one',
    // Of the empty body that was there when the link was signed.
    'x-amz-checksum-crc32': 'AAAAAA==',
  });
  expect((await gateway.ask('PUT', `/photos/a.txt?${query}`, { body: 'hello' })).status).toBe(200);
  const response = await gateway.ask('GET', '/photos/a.txt');
  expect([await response.text(), response.headers.get('x-amz-meta-camera')]).toEqual(['hello', 'old one']);
  const other = query.replace('old%20one', 'new%20one');
  expect((await gateway.ask('PUT', `/photos/a.txt?${other}`, { body: 'hello' })).status).toBe(403);
});

test('a signed document is the one that was signed', async () => {
  const body = '<Delete><Object><Key>a.txt</Key></Object></Delete>';
  await ask('PUT', { body: 'hello' });
  const signed = (text: string): Readonly<Record<string, string>> =>
    signedHeaders(ROOT_KEY, { method: 'POST', host: gateway.host, path: '/photos', query: 'delete=', body: text });
  const post = async (headers: Readonly<Record<string, string>>): Promise<number> =>
    (await gateway.ask('POST', '/photos?delete=', { body, headers })).status;
  expect(await post(signed(body.replace('a.txt', 'b.txt')))).toBe(400);
  expect(await post({ ...signed(body), 'content-md5': ETAG })).toBe(400);
  expect(await read()).toBe('hello');
  expect(await post(signed(body))).toBe(200);
  expect(await read()).toBeNull();
});

test('an upload ends with its bucket, though another one of that name follows', async () => {
  const made = async (method: string, target: string, init: Asking = {}): Promise<string> => {
    const response = await gateway.ask(method, target, { key, ...init });
    expect([200, 204]).toContain(response.status);
    return await response.text();
  };
  await made('PUT', '/album');
  const id = /<UploadId>(\w+)</.exec(await made('POST', '/album/a?uploads'))?.[1] ?? '';
  await made('PUT', `/album/a?uploadId=${id}&partNumber=1`, { body: 'secret' });
  await made('DELETE', '/album');
  gateway.registers.nowMs += 1000;
  await made('PUT', '/album');
  expect(await made('GET', '/album?uploads')).not.toContain(id);
  const body = '<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag/></Part></CompleteMultipartUpload>';
  expect((await gateway.ask('POST', `/album/a?uploadId=${id}`, { key, body })).status).toBe(404);
});

test('a version that was copied back is kept like any other', async () => {
  const version = async (status: string): Promise<void> => {
    const body = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
    expect((await gateway.ask('PUT', '/films?versioning', { key, body })).status).toBe(200);
  };
  const put = async (init: Asking): Promise<void> => {
    expect((await gateway.ask('PUT', '/films/a', { key, ...init })).status).toBe(200);
  };
  await gateway.ask('PUT', '/films', { key });
  await put({ body: 'old' });
  await version('Enabled');
  await put({ body: 'new' });
  await version('Suspended');
  await put({ headers: { 'x-amz-copy-source': '/films/a?versionId=null' } });
  await version('Enabled');
  await put({ body: 'newest' });
  expect(await (await gateway.ask('GET', '/films/a?versionId=null', { key })).text()).toBe('old');
});

describe('an upload', () => {
  const sumOf = (text: string): string => {
    const sum = Buffer.alloc(4);
    sum.writeUInt32BE(crc32(text));
    return sum.toString('base64');
  };
  const TRAILER = 'x-amz-checksum-crc32';
  const coded = (body: string, length = '5'): Asking => ({
    body,
    headers: {
      'content-encoding': 'aws-chunked, gzip',
      'x-amz-decoded-content-length': length,
      'x-amz-trailer': TRAILER,
    },
  });
  const right = `5\r\nhello\r\n0\r\n${TRAILER}:${sumOf('hello')}\r\n\r\n`;
  // Larger ones are read in another way.
  const long = 'x'.repeat(300_000);
  const longRight = `${long.length.toString(16)}\r\n${long}\r\n0\r\n${TRAILER}:${sumOf(long)}\r\n\r\n`;

  test.each([
    ['small', 'hello', right],
    ['large', long, longRight],
  ])('in pieces is stored without their heads: %s', async (_what, text, body) => {
    const stored = await ask('PUT', coded(body, String(text.length)));
    expect([stored.status, stored.headers.get(TRAILER)]).toEqual([200, sumOf(text)]);
    const head = await ask('HEAD');
    expect([head.headers.get('content-length'), head.headers.get('content-encoding')]).toEqual([
      String(text.length),
      'gzip',
    ]);
  });

  test.each<readonly [string, Asking, string]>([
    ['another sum behind it', coded(right.replace(sumOf('hello'), sumOf('other'))), 'BadDigest'],
    ['another sum behind a large one', coded(longRight.replace('xxx\r', 'xxy\r'), '300000'), 'BadDigest'],
    ['no sum behind it, though one was to come', coded('5\r\nhello\r\n0\r\n\r\n'), 'MalformedTrailerError'],
    ['no last piece', coded('5\r\nhello\r\n'), 'IncompleteBody'],
    ['no last piece of a large one', coded(longRight.slice(0, 300_010), '300000'), 'IncompleteBody'],
    ['another length than announced', coded(right, '6'), 'IncompleteBody'],
    ['another sum in its head', { body: 'hello', headers: { [TRAILER]: sumOf('other') } }, 'BadDigest'],
    ['a sum that is none', { body: 'hello', headers: { [TRAILER]: 'AAAA' } }, 'BadDigest'],
    ['another MD5', { body: 'hello', headers: { 'content-md5': 'A'.repeat(22) + '==' } }, 'BadDigest'],
    ['an MD5 that is none', { body: 'hello', headers: { 'content-md5': 'AAAA' } }, 'InvalidDigest'],
  ])('with %s is refused, and nothing is stored', async (_what, init, code) => {
    const response = await ask('PUT', init);
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(`<Code>${code}</Code>`)]);
    expect(await read()).toBeNull();
  });
});

describe('a condition', () => {
  const put = async (headers: Readonly<Record<string, string>>, body = 'other'): Promise<number> =>
    (await ask('PUT', { body, headers })).status;
  const OTHER = `"${'0'.repeat(32)}"`;

  test('of a write is on there being an object, or on its ETag with quotes or without', async () => {
    expect(await put({ 'if-match': ETAG })).toBe(404);
    expect(await put({ 'if-none-match': '*' }, 'hello')).toBe(200);
    expect(await put({ 'if-none-match': '*' })).toBe(412);
    expect(await put({ 'if-match': OTHER })).toBe(412);
    expect(await put({ 'if-none-match': ETAG })).toBe(412);
    expect(await read()).toBe('hello');
    expect(await put({ 'if-match': ETAG.replaceAll('"', '') })).toBe(200);
    expect(await read()).toBe('other');
  });

  test('of two that create the same object, one does', async () => {
    const made = await Promise.all(['a', 'b', 'c'].map((body) => put({ 'if-none-match': '*' }, body)));
    expect(made.toSorted((a, b) => a - b)).toEqual([200, 412, 412]);
  });

  test('of a read or a delete is on the ETag too', async () => {
    await put({}, 'hello');
    const status = async (method: string, name: string, tag: string): Promise<number> =>
      (await ask(method, { headers: { [name]: tag } })).status;
    expect(await status('GET', 'if-match', ETAG)).toBe(200);
    expect(await status('GET', 'if-match', OTHER)).toBe(412);
    expect(await status('GET', 'if-none-match', `${OTHER}, ${ETAG}`)).toBe(304);
    expect(await status('GET', 'if-none-match', OTHER)).toBe(200);
    expect(await status('DELETE', 'if-match', OTHER)).toBe(412);
    expect(await read()).toBe('hello');
    expect(await status('DELETE', 'if-match', ETAG)).toBe(204);
    expect(await read()).toBeNull();
  });
});

test('pages of other sites use a bucket as its rules say', async () => {
  const rule = (origin: string, method: string, more = ''): string =>
    `<CORSRule><AllowedOrigin>${origin}</AllowedOrigin><AllowedMethod>${method}</AllowedMethod>${more}</CORSRule>`;
  const rules = rule('https://*.example', 'PUT', '<AllowedHeader>x-amz-*</AllowedHeader>') + rule('*', 'GET');
  const body = `<CORSConfiguration>${rules}</CORSConfiguration>`;
  expect((await gateway.ask('PUT', '/photos?cors', { key, body })).status).toBe(200);
  const preflight = async (origin: string, method: string, header = ''): Promise<readonly [number, string | null]> => {
    const headers = { origin, 'access-control-request-method': method, 'access-control-request-headers': header };
    const response = await gateway.ask('OPTIONS', '/photos/a.txt', { headers });
    return [response.status, response.headers.get('access-control-allow-origin')];
  };
  expect(await preflight('https://a.example', 'PUT', 'x-amz-acl')).toEqual([200, 'https://a.example']);
  expect(await preflight('https://a.example', 'PUT', 'x-other')).toEqual([403, null]);
  expect(await preflight('https://a.example.org', 'PUT')).toEqual([403, null]);
  expect(await preflight('https://a.example', 'DELETE')).toEqual([403, null]);
  expect(await preflight('https://site.example.org', 'GET')).toEqual([200, '*']);
  const got = await ask('GET', { headers: { origin: 'https://site.example.org' } });
  expect(got.headers.get('access-control-allow-origin')).toBe('*');
  expect(got.headers.get('access-control-allow-credentials')).toBeNull();
});

test('what is wrong with a rule is said before what is not supported', async () => {
  const rule = (date: string): string =>
    '<LifecycleConfiguration><Rule><ID>a</ID><Prefix/><Status>Enabled</Status><Transition>' +
    `<Date>${date}</Date><StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>`;
  const put = async (date: string): Promise<number> =>
    (await gateway.ask('PUT', '/photos?lifecycle', { key, body: rule(date) })).status;
  expect([await put('20220927'), await put('2022-09-27')]).toEqual([400, 501]);
});

test("a bucket that is open to others by its access list can not be made its owner's alone", async () => {
  const ownership =
    '<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>';
  await gateway.ask('PUT', '/shared', { key, headers: { 'x-amz-acl': 'public-read' } });
  const enforce = async (): Promise<string> => {
    const response = await gateway.ask('PUT', '/shared?ownershipControls', { key, body: ownership });
    return `${response.status} ${/<Code>(\w+)/.exec(await response.text())?.[1] ?? ''}`;
  };
  expect(await enforce()).toBe('400 InvalidBucketAclWithObjectOwnership');
  await gateway.ask('PUT', '/shared?acl', { key, headers: { 'x-amz-acl': 'private' } });
  expect(await enforce()).toBe('200 ');
  const headers = { 'x-amz-acl': 'public-read', 'x-amz-object-ownership': 'BucketOwnerEnforced' };
  expect((await gateway.ask('PUT', '/shared2', { key, headers })).status).toBe(400);
});

test('a deleted object is deleted again under If-Match: *, and not under an ETag', async () => {
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  await gateway.ask('PUT', '/kept', { key });
  await gateway.ask('PUT', '/kept?versioning', { key, body });
  await gateway.ask('PUT', '/kept/a', { key, body: 'x' });
  const remove = async (ifMatch: string): Promise<number> =>
    (await gateway.ask('DELETE', '/kept/a', { key, headers: { 'if-match': ifMatch } })).status;
  expect([await remove('*'), await remove('*'), await remove('bad')]).toEqual([204, 204, 412]);
  expect((await gateway.ask('PUT', '/kept/a', { key, body: 'y', headers: { 'if-none-match': '*' } })).status).toBe(200);
});

test('what an object is like that a client encrypted is told with its key', async () => {
  const secret = Buffer.alloc(32, 7);
  const headers = {
    'x-amz-server-side-encryption-customer-algorithm': 'AES256',
    'x-amz-server-side-encryption-customer-key': secret.toString('base64'),
    'x-amz-server-side-encryption-customer-key-md5': createHash('md5').update(secret).digest('base64'),
  };
  await gateway.ask('PUT', '/photos/sealed', { key, headers, body: 'x' });
  const wanted = { 'x-amz-object-attributes': 'ObjectSize' };
  const attributes = async (more: object): Promise<number> =>
    (await gateway.ask('GET', '/photos/sealed?attributes', { key, headers: { ...wanted, ...more } })).status;
  expect([await attributes({}), await attributes(headers)]).toEqual([400, 200]);
  const missing = await gateway.ask('GET', '/photos/sealed?partNumber=5', { key });
  expect(await missing.text()).toContain('<Code>InvalidPart</Code>');
});

test('the default retention of a bucket locks what comes over /v1 too', async () => {
  await gateway.ask('PUT', '/locked', { key, headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  const body =
    '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>' +
    '<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>';
  expect((await gateway.ask('PUT', '/locked?object-lock', { key, body })).status).toBe(200);
  for (const target of ['/locked/s3', '/v1/objects/locked/v1']) await gateway.ask('PUT', target, { key, body: 'x' });
  for (const name of ['s3', 'v1']) {
    const version = (await gateway.ask('HEAD', `/locked/${name}`, { key })).headers.get('x-amz-version-id') ?? '';
    expect((await gateway.ask('DELETE', `/locked/${name}?versionId=${version}`, { key })).status).toBe(403);
    expect((await gateway.ask('DELETE', `/locked/${name}`, { key })).status).toBe(204);
  }
});

test.each(['Suspended', 'Enabled', null])('a bucket encrypts what comes over /v1 too; versions: %s', async (status) => {
  const bucket = `sealed-${String(status).toLowerCase()}`;
  await gateway.ask('PUT', `/${bucket}`, { key });
  const versioning = `<VersioningConfiguration><Status>${status ?? ''}</Status></VersioningConfiguration>`;
  if (status !== null) await gateway.ask('PUT', `/${bucket}?versioning`, { key, body: versioning });
  const encryption =
    '<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256' +
    '</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>';
  expect((await gateway.ask('PUT', `/${bucket}?encryption`, { key, body: encryption })).status).toBe(200);
  for (const text of ['in plain sight', 'in plain sight '.repeat(20_000)]) {
    const name = `${bucket}/${text.length}`;
    const headers = { 'idempotency-key': name };
    for (const _try of [1, 2]) {
      const stored = await gateway.ask('PUT', `/v1/objects/${name}`, { key, headers, body: text });
      expect(await stored.json()).toMatchObject({ sha256: createHash('sha256').update(text).digest('hex') });
    }
    for (const target of [`/v1/objects/${name}`, `/${name}`])
      expect(await (await gateway.ask('GET', target, { key })).text()).toBe(text);
    const shown = await gateway.ask('HEAD', `/${name}`, { key });
    expect(shown.headers.get('x-amz-server-side-encryption')).toBe('AES256');
  }
  expect([...gateway.registers.registers.values()].filter(({ body }) => body.includes('in plain sight'))).toEqual([]);
});

test('a body that is longer than announced is refused before it ends', async () => {
  const [announced, sent] = [200_000, 300_000];
  const body = new ReadableStream({
    start: (stream) => {
      stream.enqueue(Buffer.concat([Buffer.from(`${sent.toString(16)}\r\n`), Buffer.alloc(sent), Buffer.from('\r\n')]));
    },
  });
  const headers = { 'content-encoding': 'aws-chunked', 'x-amz-decoded-content-length': String(announced) };
  const response = await ask('PUT', { headers, body, duplex: 'half' } as Asking);
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('IncompleteBody')]);
  expect(await read()).toBeNull();
}, 5000);

/** S3 request signing: unsigned inputs must have no effect, and signed inputs must be applied exactly as signed. */
import { createHmac, hash } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { encodeForm, FORM_TYPE, sendRaw, type RawRequest, type RawResponse } from '../../support/raw-request.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { buildSignedHeaders, buildPresignedQuery } from '../../support/sign-request.ts';

let gateway: S3Gateway;
let host: string;
beforeAll(async () => {
  gateway = await S3Gateway.start();
  host = gateway.host;
  await gateway.send('PUT', '/files');
  await gateway.send('PUT', '/payroll');
  await gateway.send('PUT', '/payroll/a', { body: 'confidential' });
});
afterAll(() => gateway.stop());

const send = (method: string, target: string, overrides: Partial<RawRequest> = {}): Promise<RawResponse> =>
  sendRaw(Number(host.split(':')[1]), { method, target, ...overrides, headers: { host, ...overrides.headers } });
const presign = (method: string, path: string, query: Record<string, string> = {}, signedHost = host): string =>
  `${path}?${buildPresignedQuery(ROOT_KEY, { method, host: signedHost, path }, query)}`;
const signV2 = (text: string): string => createHmac('sha1', ROOT_KEY.secret).update(text).digest('base64');
const headObject = async (path: string) => await gateway.send('HEAD', path);
const toLatin1 = (text: string): string => Buffer.from(text).toString('latin1');

describe('Signature Version 4', () => {
  test('a repeated header is signed and applied with its values joined by a comma', async () => {
    const signed = { 'x-amz-meta-list': 'a,b', 'content-type': 'text/plain,x' };
    const headers = buildSignedHeaders(ROOT_KEY, { method: 'PUT', host, path: '/files/repeated', headers: signed });
    const splitHeaders = { ...headers, 'x-amz-meta-list': ['a', 'b'], 'content-type': ['text/plain', 'x'] };
    expect((await send('PUT', '/files/repeated', { headers: splitHeaders })).status).toBe(200);
    expect((await headObject('/files/repeated')).headers).toMatchObject(signed);
  });

  test('metadata that ends in the byte 0xA0 is preserved in headers and in the query', async () => {
    const metadata = { 'x-amz-meta-title': 'voilà' };
    const headers = buildSignedHeaders(ROOT_KEY, { method: 'PUT', host, path: '/files/header', headers: metadata });
    await send('PUT', '/files/header', { headers: { ...headers, 'x-amz-meta-title': toLatin1('voilà') } });
    await send('PUT', presign('PUT', '/files/query', metadata));
    for (const path of ['/files/header', '/files/query'])
      expect((await headObject(path)).headers['x-amz-meta-title']).toBe(toLatin1('voilà'));
  });

  test('signed query parameters act as case-insensitive headers, and a header cannot override them', async () => {
    const url = presign('PUT', '/files/hoisted', { 'X-Amz-Meta-Owner': 'alice' });
    expect((await send('PUT', url, { headers: { 'x-amz-meta-owner': 'mallory' } })).code).toBe('AccessDenied');
    expect((await send('PUT', url, { headers: { 'x-amz-meta-owner': 'alice' } })).status).toBe(200);
    expect((await send('PUT', url)).status).toBe(200);
    expect((await headObject('/files/hoisted')).headers['x-amz-meta-owner']).toBe('alice');
    const duplicateUrl = presign('PUT', '/files/hoisted', { 'X-Amz-Meta-Owner': 'a', 'x-amz-meta-owner': 'b' });
    expect((await send('PUT', duplicateUrl)).code).toBe('InvalidArgument');
  });

  test('an unsigned x-amz-content-sha256 header cannot replace the hash in a presigned URL', async () => {
    const signedHash = hash('sha256', 'signed', 'hex');
    const url = presign('PUT', '/files/hash', { 'X-Amz-Content-Sha256': 'UNSIGNED-PAYLOAD' });
    const streaming = { 'x-amz-content-sha256': 'STREAMING-UNSIGNED-PAYLOAD-TRAILER' };
    expect((await send('PUT', url, { headers: streaming, body: '1\r\nx\r\n0\r\n\r\n' })).status).toBe(200);
    expect((await gateway.send('GET', '/files/hash')).text).toBe('1\r\nx\r\n0\r\n\r\n');
    const headers = { 'x-amz-content-sha256': signedHash };
    expect((await send('PUT', presign('PUT', '/files/hash'), { headers, body: 'signed' })).status).toBe(403);
  });

  test('query parameters do not act as headers for a bearer token', async () => {
    const headers = { authorization: `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}` };
    expect((await send('PUT', '/files/b?X-Amz-Signature=0', { headers })).code).toBe('InvalidArgument');
    const copy = await send('PUT', '/files/b?X-Amz-%53ignature=0&x-amz-copy-source=payroll/a', { headers });
    expect([copy.code, (await gateway.send('GET', '/files/b')).code]).toEqual(['InvalidArgument', 'NoSuchKey']);
  });

  test('re-encoding the URL invalidates the signature only if the decoded value changes', async () => {
    const url = presign('GET', '/files', { prefix: 'a b+%FF' });
    expect((await send('GET', url.replace('%20', '+'))).status).toBe(200);
    for (const [from, to] of [
      ['%2B', '+'],
      ['%20', '%2B'],
      ['%25FF', '%FF'],
    ] as const)
      expect((await send('GET', url.replace(from, to))).code).toBe('SignatureDoesNotMatch');
    expect((await send('GET', presign('GET', '/files/a%20b').replace('%20', '+'))).code).toBe('SignatureDoesNotMatch');
  });

  test('an absolute-form request target overrides the Host header in the signature check', async () => {
    const url = presign('GET', '/payroll/a');
    expect((await send('GET', `http://${host}${url}`, { headers: { host: 'other' } })).status).toBe(200);
    expect((await send('GET', `http://other${url}`)).code).toBe('SignatureDoesNotMatch');
  });

  test('the /v1 API verifies the payload hash and requires x-dht-* headers to be signed', async () => {
    const request = { method: 'PUT', host, path: '/v1/users/bob', body: '{}' };
    const headers = buildSignedHeaders(ROOT_KEY, request);
    expect((await send('PUT', request.path, { headers, body: '{"roles":["admin"]}' })).status).toBe(400);
    expect(await gateway.identities.findUser('bob')).toBeNull();
    expect((await send('PUT', request.path, { headers, body: '{}' })).status).toBe(200);

    const form = { ...buildSignedHeaders(ROOT_KEY, { ...request, method: 'POST', path: '/v1/objects' }) };
    const upload = { headers: { ...form, 'content-type': FORM_TYPE }, body: encodeForm([], 'files/swapped') };
    expect((await send('POST', '/v1/objects', upload)).status).toBe(400);

    const put = buildSignedHeaders(ROOT_KEY, { ...request, path: '/v1/objects/files/c' });
    const withUnsignedHeader = { headers: { ...put, 'x-dht-meta-a': 'b' }, body: '{}' };
    expect((await send('PUT', '/v1/objects/files/c', withUnsignedHeader)).status).toBe(401);
  });
});

describe('Signature Version 2', () => {
  const presignV2 = (target: string, lines: string, resource: string): string => {
    const expires = Math.floor(Date.now() / 1000) + 60;
    const signature = encodeURIComponent(signV2(`${lines.replace('EXPIRES', String(expires))}${resource}`));
    return `${target}&AWSAccessKeyId=${ROOT_KEY.id}&Expires=${expires}&Signature=${signature}`;
  };

  test.each(['%61cl', 'retention', 'x-amz-copy-source=payroll/a', 'X-Amz-Signature=0&x-amz-acl=public-read'])(
    'appending ?%s to a request signed with an Authorization header is rejected',
    async (query) => {
      const date = new Date().toUTCString();
      const headers = { date, authorization: `AWS ${ROOT_KEY.id}:${signV2(`PUT\n\n\n${date}\n/files/v2`)}` };
      expect((await send('PUT', '/files/v2', { headers })).status).toBe(200);
      expect((await send('PUT', `/files/v2?${query}`, { headers })).code).toMatch(/^(?:Signature|InvalidArgument)/);
    },
  );

  test('a presigned URL may carry its signed headers in the query, as boto3 sends them', async () => {
    const target = '/files/boto?content-type=image%2Fpng&x-amz-meta-a=b%20%20c';
    const url = presignV2(target, 'PUT\n\nimage/png\nEXPIRES\nx-amz-meta-a:b  c\n', '/files/boto');
    expect((await send('PUT', url, { headers: { 'content-type': 'text/html' } })).code).toBe('SignatureDoesNotMatch');
    expect((await send('PUT', url, { headers: { 'content-type': 'image/png' } })).status).toBe(200);
    expect((await headObject('/files/boto')).headers).toMatchObject({
      'content-type': 'image/png',
      'x-amz-meta-a': 'b  c',
    });
  });

  test('the holder of a presigned listing cannot ask for metadata', async () => {
    const url = presignV2('/files?max-keys=1', 'GET\n\n\nEXPIRES\n', '/files');
    expect((await send('GET', url)).status).toBe(200);
    expect((await send('GET', `${url}&%6detadata=TRUE`)).code).toBe('AccessDenied');
  });

  test('two signed parameters cannot be merged into one', async () => {
    const resource = '/payroll/a?response-content-type=a&versionId=null';
    expect((await send('GET', presignV2(resource, 'GET\n\n\nEXPIRES\n', resource))).status).toBe(200);
    const sendWith = async (name: string): Promise<number> =>
      (await send('GET', presignV2(resource, 'GET\n\n\nEXPIRES\n', resource), { headers: { [name]: 'a' } })).status;
    expect([await sendWith('x-amz-cf-id'), await sendWith('x-amz-meta-a')]).toEqual([200, 403]);
    const merged = resource.replace('&', '%26');
    expect((await send('GET', presignV2(merged, 'GET\n\n\nEXPIRES\n', resource))).code).toBe('AccessDenied');
  });

  test('a signature for "a/" on a virtual host is not valid for "a"', async () => {
    const headers = { host: 'payroll.s3.test' };
    expect((await send('GET', presignV2('/a?', 'GET\n\n\nEXPIRES\n', '/payroll/a'), { headers })).status).toBe(200);
    expect((await send('GET', presignV2('/a?', 'GET\n\n\nEXPIRES\n', '/payroll/a/'), { headers })).status).toBe(403);
  });

  test('is rejected by the /v1 API', async () => {
    expect((await send('GET', presignV2('/v1/users?', 'GET\n\n\nEXPIRES\n', '/v1/users'))).status).toBe(401);
  });
});

describe('virtual hosts', () => {
  test.each(['files.s3.test', 'FILES.s3.test.:8080'])('on %s the whole path is the key', async (virtualHost) => {
    const headers = { host: virtualHost };
    for (const path of ['/v1/objects/payroll/a', '/v1/objects', '/v1/users', '/payroll/a']) {
      expect((await send('PUT', presign('PUT', path, {}, virtualHost), { headers, body: path })).status).toBe(200);
      expect((await gateway.send('GET', `/files${path}`)).text).toBe(path);
    }
    expect((await gateway.send('GET', '/payroll/a')).text).toBe('confidential');
  });

  test("a preflight request for an object key that starts with v1/ uses the bucket's CORS rules", async () => {
    const headers = { host: 'files.s3.test', origin: 'https://a.example', 'access-control-request-method': 'PUT' };
    const url = presign('PUT', '/v1/a', {}, headers.host);
    expect((await send('OPTIONS', url, { headers })).code).toBe('AccessForbidden');
  });

  test("CompleteMultipartUpload returns a Location in the request's addressing style", async () => {
    const path = '/a%3Fb%23c';
    for (const [prefix, requestHost] of [
      ['', 'files.s3.test'],
      ['/files', host],
    ] as const) {
      const headers = { host: requestHost };
      const created = await gateway.send('POST', `${prefix}${path}?uploads`, { headers });
      const target = `${prefix}${path}?uploadId=${/<UploadId>([^<]+)/.exec(created.text)?.[1] ?? ''}`;
      const { etag = '' } = (await gateway.send('PUT', `${target}&partNumber=1`, { headers })).headers;
      const body =
        `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>` +
        '</CompleteMultipartUpload>';
      const { text } = await gateway.send('POST', target, { headers, body });
      expect(text).toContain(`<Location>http://${requestHost}${prefix}${path}</Location>`);
    }
  });
});

describe('POST Object', () => {
  type Field = readonly [string, string];
  /** Posts a form whose policy allows any value in each field, plus `conditions`. */
  const post = (fields: readonly Field[], filename = 'f', conditions: readonly unknown[] = []) => {
    const allowed = [{ bucket: 'files' }, ...fields.map(([name]) => ['starts-with', `$${name}`, '']), ...conditions];
    const policy = btoa(JSON.stringify({ expiration: '2999-01-01T00:00:00Z', conditions: allowed }));
    const signature = Object.entries({ policy, AWSAccessKeyId: ROOT_KEY.id, signature: signV2(policy) });
    const body = encodeForm([...fields, ...signature], filename);
    return send('POST', '/files', { headers: { 'content-type': FORM_TYPE }, body });
  };

  test('${filename} is inserted literally into every field, before the policy is checked', async () => {
    const fields: Field[] = [
      ['key', 'up/${filename}'],
      ['x-amz-meta-name', '${filename}'],
    ];
    const response = await post(fields, "dir/$'?à");
    expect(response.headerText).toContain(`Location: http://${host}/files/up/%24'%3F%C3%A0\r\n`);
    expect((await headObject('/files/up/%24%27%3F%C3%A0')).headers['x-amz-meta-name']).toBe(toLatin1("$'?à"));
    expect((await post([['key', '${filename}']], 'evil', [['starts-with', '$key', '$']])).code).toBe('AccessDenied');
  });

  test('repeated metadata is joined, and the response echoes the encryption and checksum headers', async () => {
    const sha1 = hash('sha1', 'x', 'base64');
    const response = await post([
      ['key', 'confirmed'],
      ['x-amz-meta-a', '1'],
      ['X-Amz-Meta-A', '2'],
      ['x-amz-server-side-encryption', 'AES256'],
      ['x-amz-checksum-sha1', sha1],
      ['Content-MD5', hash('md5', 'x', 'base64')],
    ]);
    expect(response.headerText).toContain('x-amz-server-side-encryption: AES256');
    expect(response.headerText).toContain(`x-amz-checksum-sha1: ${sha1}`);
    expect((await headObject('/files/confirmed')).headers['x-amz-meta-a']).toBe('1,2');
  });

  test.each<readonly [string, readonly Field[], string]>([
    ['a wrong Content-MD5', [['Content-MD5', hash('md5', 'y', 'base64')]], 'BadDigest'],
    ['another bucket', [['bucket', 'payroll']], 'InvalidArgument'],
    ['a second key', [['key', 'other']], 'InvalidArgument'],
    [
      'two ACLs',
      [
        ['acl', 'private'],
        ['x-amz-acl', 'public-read'],
      ],
      'InvalidArgument',
    ],
    ['a precondition', [['If-None-Match', '*']], 'NotImplemented'],
    ['an append', [['x-amz-write-offset-bytes', '1']], 'NotImplemented'],
    ['an unsupported checksum', [['x-amz-checksum-xxhash3', 'AAAAAAAAAAA=']], 'InvalidArgument'],
    ['another expected owner', [['x-amz-expected-bucket-owner', 'alice']], 'AccessDenied'],
    ['both signature versions', [['x-amz-signature', '0']], 'InvalidArgument'],
    [
      'too many field bytes',
      [
        ['a', 'a'.repeat(40_000)],
        ['b', 'b'.repeat(40_000)],
      ],
      'MaxPostPreDataLengthExceededError',
    ],
  ])('a form with %s is rejected', async (_label, fields, code) => {
    expect((await post([['key', 'rejected'], ...fields])).code).toBe(code);
    expect((await headObject('/files/rejected')).status).toBe(404);
  });

  test('an empty file name does not create an empty key', async () => {
    expect((await post([['key', '${filename}']], '')).code).toBe('InvalidArgument');
  });

  test('starts-with applies to every type in a Content-Type list', async () => {
    const postWithContentType = (type: string) =>
      post(
        [
          ['key', 'typed'],
          ['Content-Type', type],
        ],
        'f',
        [['starts-with', '$Content-Type', 'image/']],
      );
    expect((await postWithContentType('image/png, image/gif')).status).toBe(204);
    expect((await postWithContentType('image/png,text/html')).code).toBe('AccessDenied');
  });

  test('a POST signed with an Authorization header must match its payload hash', async () => {
    const body = encodeForm([['key', 'hashed']]);
    const headers = {
      ...buildSignedHeaders(ROOT_KEY, { method: 'POST', host, path: '/files', body }),
      'content-type': FORM_TYPE,
    };
    const swapped = await send('POST', '/files', { headers, body: encodeForm([['key', 'swapped']]) });
    expect([swapped.code, (await headObject('/files/swapped')).status]).toEqual(['XAmzContentSHA256Mismatch', 404]);
    expect((await send('POST', '/files', { headers, body })).status).toBe(204);
  });
});

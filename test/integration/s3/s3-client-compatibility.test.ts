/**
 * Tests the AWS behavior that minio-go's functional tests and the MinIO comparison test rely on. /v1 is the native API.
 */
import { hash } from 'node:crypto';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { putWithoutBucket } from '../../support/object-model-factory.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { buildSignedHeaders, buildPresignedQuery } from '../../support/sign-request.ts';

let gateway: S3Gateway;

beforeEach(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/data', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
});
afterEach(() => gateway.stop());

async function sendForVersionId(method: string, path: string): Promise<string> {
  return String((await gateway.send(method, path)).headers['x-amz-version-id']);
}

test('a copy of an object without a checksum gets a CRC64NVME checksum', async () => {
  await gateway.send('PUT', '/data/a', { body: '123456789' });
  const { text } = await gateway.send('PUT', '/data/b', { headers: { 'x-amz-copy-source': '/data/a' } });
  expect(text).toContain('<ChecksumCRC64NVME>rosUhgp5mIg=<');
});

test('copying an object onto itself can change its checksum algorithm or remove SSE-C', async () => {
  const key = 'k'.repeat(32);
  const customerKey = (prefix: string): Record<string, string> => ({
    [`${prefix}server-side-encryption-customer-algorithm`]: 'AES256',
    [`${prefix}server-side-encryption-customer-key`]: btoa(key),
    [`${prefix}server-side-encryption-customer-key-md5`]: hash('md5', key, 'base64'),
  });
  await gateway.send('PUT', '/data/a', { body: 'text', headers: customerKey('x-amz-') });
  for (const change of [customerKey('x-amz-copy-source-'), { 'x-amz-checksum-algorithm': 'SHA1' }]) {
    const headers = { ...change, 'x-amz-copy-source': '/data/a' };
    expect((await gateway.send('PUT', '/data/a', { headers })).code).toBeNull();
  }
  expect((await gateway.send('GET', '/data/a')).text).toBe('text');
});

test('errors distinguish a delete marker from a missing version', async () => {
  const missingVersionId = await sendForVersionId('PUT', '/data/a');
  const deleteMarkerId = await sendForVersionId('DELETE', '/data/a');
  await gateway.send('DELETE', `/data/a?versionId=${missingVersionId}`);
  const getErrorCodes = async (versionId: string): Promise<unknown[]> => {
    const headers = { 'x-amz-copy-source': `/data/a?versionId=${versionId}` };
    return [
      (await gateway.send('PUT', '/data/b', { headers })).code,
      (await gateway.send('DELETE', `/data/a?tagging&versionId=${versionId}`)).code,
    ];
  };
  expect(await getErrorCodes(missingVersionId)).toEqual(['NoSuchVersion', 'NoSuchVersion']);
  expect(await getErrorCodes(deleteMarkerId)).toEqual(['InvalidRequest', 'MethodNotAllowed']);
});

test('a legal hold that is OFF is reported, and does not prevent deletion', async () => {
  const { headers } = await gateway.send('PUT', '/data/a', { headers: { 'x-amz-object-lock-legal-hold': 'OFF' } });
  expect((await gateway.send('HEAD', '/data/a')).headers['x-amz-object-lock-legal-hold']).toBe('OFF');
  expect((await gateway.send('DELETE', `/data/a?versionId=${String(headers['x-amz-version-id'])}`)).status).toBe(204);
});

test('CreateBucket on a bucket that the caller already owns succeeds only in us-east-1', async () => {
  const body =
    '<CreateBucketConfiguration><LocationConstraint>eu-west-1</LocationConstraint></CreateBucketConfiguration>';
  await gateway.send('PUT', '/again');
  expect((await gateway.send('PUT', '/again')).status).toBe(200);
  expect((await gateway.send('PUT', '/again', { body })).code).toBe('BucketAlreadyOwnedByYou');
});

test('a signed Expect header may be removed by a proxy', async () => {
  const request = { method: 'PUT', host: gateway.host, path: '/data/a', headers: { expect: '100-continue' } };
  const headers = Object.entries(buildSignedHeaders(ROOT_KEY, request)).filter(([name]) => name !== 'expect');
  expect((await gateway.sendWithToken('PUT', '/data/a', { headers: Object.fromEntries(headers) })).status).toBe(200);
});

function putPresigned(query: Record<string, string>, headers: Record<string, string> = {}): Promise<Response> {
  const signed = buildPresignedQuery(ROOT_KEY, { method: 'PUT', host: gateway.host, path: '/data/a' }, query);
  return gateway.sendWithToken('PUT', `/data/a?${signed}`, { body: Buffer.from('text'), headers });
}

test.each(['x-amz-meta-note', 'X-Amz-Security-Token', 'x-amz-tagging', 'Content-Type', 'utm_source', '1700000000'])(
  'the empty parameter %s of a presigned URL is not treated as a subresource',
  async (name) => {
    expect((await putPresigned({ [name]: '' })).status).toBe(200);
  },
);

test('a presigned URL can carry standard object headers in its query', async () => {
  const query = { 'Content-Type': 'image/png', 'Cache-Control': 'no-store', 'Content-Disposition': 'inline' };
  await putPresigned(query, { 'content-disposition': 'attachment' });
  expect((await gateway.send('HEAD', '/data/a')).headers).toMatchObject({
    'content-type': 'image/png',
    'cache-control': 'no-store',
    'content-disposition': 'attachment',
  });
});

test('Content-MD5 in the query of a presigned URL is verified regardless of the header', async () => {
  const [correctMd5, wrongMd5] = [hash('md5', 'text', 'base64'), hash('md5', 'other', 'base64')];
  expect((await putPresigned({ 'Content-MD5': wrongMd5 })).status).toBe(400);
  expect((await putPresigned({ 'Content-MD5': wrongMd5 }, { 'content-md5': correctMd5 })).status).toBe(400);
  expect((await putPresigned({ 'Content-MD5': correctMd5 })).status).toBe(200);
});

test('large objects written through /v1 to a versioned bucket have distinct, stable ETags', async () => {
  const write = async (fill: string): Promise<string> => {
    const key = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
    await gateway.sendWithToken('PUT', '/v1/objects/data/a', { key, body: fill.repeat(300_000) });
    return String((await gateway.send('HEAD', '/data/a')).headers.etag);
  };
  const first = await write('1');
  const versionId = await sendForVersionId('HEAD', '/data/a');
  expect(await write('2')).not.toBe(first);
  expect((await gateway.send('PUT', '/data/a', { headers: { 'if-match': first } })).status).toBe(412);
  expect((await gateway.send('HEAD', `/data/a?versionId=${versionId}`)).headers.etag).toBe(first);
});

test('/v1 cannot create an object with an empty key in an existing bucket', async () => {
  const key = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
  expect((await gateway.sendWithToken('PUT', '/v1/objects/data/', { key, body: 'x' })).status).toBe(403);
  await putWithoutBucket(gateway.store, 'adopted/', 'x');
  await gateway.send('PUT', '/adopted');
  expect((await gateway.sendWithToken('DELETE', '/v1/objects/adopted/', { key })).status).toBe(204);
});

test.each(['&#1;', '&#x1;', '&#x01;', '\x01'])('DeleteObjects accepts %j in a key', async (character) => {
  await gateway.send('PUT', '/data/a%01');
  const body = `<Delete><Object><Key>a${character}</Key></Object></Delete>`;
  expect((await gateway.send('POST', '/data?delete', { body })).code).toBeNull();
  expect((await gateway.send('HEAD', '/data/a%01')).status).toBe(404);
});

test.each([
  [
    'lifecycle',
    'LifecycleConfiguration',
    '<Rule><ID>@</ID><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule>',
  ],
  [
    'cors',
    'CORSConfiguration',
    '<CORSRule><ID>@</ID><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule>',
  ],
])('a %s configuration rejects characters that clients could not parse in a response', async (name, root, rule) => {
  const put = async (id: string): Promise<string | null> =>
    (await gateway.send('PUT', `/data?${name}`, { body: `<${root}>${rule.replace('@', id)}</${root}>` })).code;
  for (const id of ['\x01', '&#1;', '\uffff']) expect(await put(id)).toBe('MalformedXML');
  expect(await put('a\tb')).toBeNull();
});

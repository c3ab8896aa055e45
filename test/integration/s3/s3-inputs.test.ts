/** Tests that a header or parameter that affects an S3 request is honored or rejected, never silently ignored. */
import { hash } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { KEY_PREFIX } from '../../../src/documents/reserved-names.ts';
import { putWithoutBucket } from '../../support/object-model-factory.ts';
import { ROOT_KEY, S3Gateway, type S3Response } from '../../support/s3-gateway.ts';

type Headers = Readonly<Record<string, string>>;

let gateway: S3Gateway;
let bucketCount = 0;

beforeAll(async () => {
  gateway = await S3Gateway.start();
});
afterAll(() => gateway.stop());

async function expectOk(method: string, target: string, body = '', headers: Headers = {}): Promise<S3Response> {
  const response = await gateway.send(method, target, { body, headers });
  expect([response.code, response.status < 300]).toEqual([null, true]);
  return response;
}

/** Returns the path of a new bucket that has the object "a". */
async function createBucket(headers: Headers = {}): Promise<string> {
  const bucket = `/bucket-${++bucketCount}`;
  await expectOk('PUT', bucket, '', headers);
  await expectOk('PUT', `${bucket}/a`, '0123456789');
  return bucket;
}

/** Asserts that the request fails with `code` and modifies no record. */
async function expectRejected(
  code: string,
  method: string,
  target: string,
  body = '',
  headers: Headers = {},
): Promise<void> {
  // Any request can update the last-used time of its access key.
  const snapshot = (): string[] =>
    [...gateway.registers.entries]
      .filter(([name]) => !name.startsWith(KEY_PREFIX))
      .map(([name, { record }]) => `${name} ${record.version.hlc}`);
  const before = snapshot();
  expect((await gateway.send(method, target, { body, headers })).code).toBe(code);
  expect(snapshot()).toEqual(before);
}

const findAll = (xml: string, name: string): string[] =>
  [...xml.matchAll(new RegExp(`<${name}>([^<]*)<`, 'g'))].map(([, text = '']) => text);
const TAGGING = '<Tagging><TagSet/></Tagging>';
const PAST = 'Mon, 01 Jan 2001 00:00:00 GMT';
const CUSTOMER_KEY = {
  'x-amz-server-side-encryption-customer-algorithm': 'AES256',
  'x-amz-server-side-encryption-customer-key': 'AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=',
  'x-amz-server-side-encryption-customer-key-md5': 'cLyPS3KoaSFGi/joRB3OUQ==',
};

describe('writes', () => {
  test.each<[string, string, Headers, string, string]>([
    ['PUT', '/a', { 'x-amz-write-offset-bytes': '10' }, 'NotImplemented', 'tail'],
    ['PUT', '/a', { 'x-amz-meta-snowball-auto-extract': 'true' }, 'NotImplemented', 'archive'],
    ['PUT', '/a', { 'content-range': 'bytes 10-13/14' }, 'InvalidArgument', 'tail'],
    ['PUT', '/a', { 'if-unmodified-since': PAST }, 'NotImplemented', 'tail'],
    ['PUT', '/a', { 'x-amz-if-match-size': '1' }, 'NotImplemented', 'tail'],
    ['PUT', '/a', { 'x-amz-copy-source-range': 'bytes=0-1' }, 'InvalidArgument', 'tail'],
    ['PUT', '/a', { 'x-amz-rename-source': 'b' }, 'NotImplemented', 'tail'],
    ['PUT', '/a?partNumber=2', {}, 'InvalidArgument', 'tail'],
    ['PUT', '/a?versionId=null', {}, 'InvalidArgument', 'tail'],
    ['PUT', '/a?tagging', { 'if-match': '"other"' }, 'NotImplemented', TAGGING],
    ['DELETE', '/a', { 'if-unmodified-since': PAST }, 'NotImplemented', ''],
    ['DELETE', '/a', { 'if-none-match': '*' }, 'NotImplemented', ''],
    ['DELETE', '/a', { 'x-amz-if-match-size': '1e1' }, 'InvalidArgument', ''],
    ['DELETE', '/a', { 'x-amz-if-match-last-modified-time': 'yesterday' }, 'InvalidArgument', ''],
    ['DELETE', '/a?partNumber=1', {}, 'InvalidArgument', ''],
    ['DELETE', '/a?versionId=00000000000001&versionId=null', {}, 'InvalidArgument', ''],
    ['DELETE', '/a?versionId=null', { 'x-amz-bypass-governance-retention': 'maybe' }, 'InvalidArgument', ''],
    ['POST', '?delete', { 'if-match': '"other"' }, 'NotImplemented', '<Delete><Object><Key>a</Key></Object></Delete>'],
    ['POST', '?delete', {}, 'MalformedXML', '<Delete><Object><Key>a</Key><VersionID>1</VersionID></Object></Delete>'],
    ['POST', '?delete', {}, 'MalformedXML', '<Delete><Object><Key/></Object></Delete>'],
    ['PUT', '-2', { 'x-amz-bucket-object-lock-enabled': 'Enabled' }, 'InvalidArgument', ''],
    ['PUT', '', { 'x-amz-object-ownership': 'BucketOwnerEnforced' }, 'BucketAlreadyOwnedByYou', ''],
  ])('%s %s with %j returns %s', async (method, target, headers, code, body) => {
    await expectRejected(code, method, (await createBucket()) + target, body, headers);
  });

  test.each<[Headers, string, string]>([
    [{ 'x-amz-copy-source-range': 'bytes=0-1' }, '', 'InvalidArgument'],
    [{ 'x-amz-copy-source-if-unmodified-since': 'last week' }, '', 'InvalidArgument'],
    [{ 'x-amz-source-expected-bucket-owner': 'other' }, '', 'AccessDenied'],
    [{}, 'a body', 'UnexpectedContent'],
  ])('CopyObject with %j and body %j returns %s', async (headers, body, code) => {
    const bucket = await createBucket();
    await expectRejected(code, 'PUT', `${bucket}/b`, body, { 'x-amz-copy-source': `${bucket}/a`, ...headers });
  });

  test('an unencrypted multipart upload rejects a part with an SSE-C key', async () => {
    const bucket = await createBucket();
    const [id] = findAll((await expectOk('POST', `${bucket}/b?uploads`)).text, 'UploadId');
    await expectRejected('InvalidRequest', 'PUT', `${bucket}/b?partNumber=1&uploadId=${id}`, 'secret', CUSTOMER_KEY);
  });

  test('a precondition on CreateMultipartUpload is checked when the upload completes', async () => {
    const bucket = await createBucket();
    const [id] = findAll(
      (await expectOk('POST', `${bucket}/b?uploads`, '', { 'if-none-match': '*' })).text,
      'UploadId',
    );
    const { headers } = await expectOk('PUT', `${bucket}/b?partNumber=1&uploadId=${id}`, 'late');
    await expectOk('PUT', `${bucket}/b`, 'early');
    const body =
      `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>${headers.etag}</ETag></Part>` +
      '</CompleteMultipartUpload>';
    await expectRejected('PreconditionFailed', 'POST', `${bucket}/b?uploadId=${id}`, body);
  });

  test('headers and parameters with no defined meaning are ignored', async () => {
    const bucket = await createBucket();
    const headers = { 'x-amz-future': '1', 'x-trace-id': '1', 'x-amz-request-payer': 'requester', via: 'proxy' };
    await expectOk('PUT', `${bucket}/a?x-id=PutObject&_=1&_=2`, 'new', headers);
    expect((await expectOk('GET', `${bucket}/a?nocache&utm_source=x`, '', headers)).text).toBe('new');
  });

  test('a version whose metadata is at the size limit can still be deleted', async () => {
    const bucket = await createBucket({ 'x-amz-bucket-object-lock-enabled': 'true' });
    const tag = (i: number): string => `<Tag><Key>${i}</Key><Value>${'😀'.repeat(256)}</Value></Tag>`;
    const tagging = `<Tagging><TagSet>${Array.from({ length: 10 }, (_, i) => tag(i)).join('')}</TagSet></Tagging>`;
    let [acceptedLength, rejectedLength] = [10_000, 15_000];
    while (rejectedLength - acceptedLength > 1) {
      const length = Math.floor((acceptedLength + rejectedLength) / 2);
      const { headers } = await expectOk('PUT', `${bucket}/b`, '', { 'cache-control': 'a'.repeat(length) });
      if ((await gateway.send('PUT', `${bucket}/b?tagging`, { body: tagging })).code === null) acceptedLength = length;
      else rejectedLength = length;
      await expectOk('DELETE', `${bucket}/b?versionId=${String(headers['x-amz-version-id'])}`);
    }
    expect(rejectedLength).toBeLessThan(15_000);
  });

  test('DeleteObjects does not trim keys', async () => {
    const bucket = await createBucket();
    await expectOk('POST', `${bucket}?delete`, '<Delete><Object><Key> a </Key></Object></Delete>');
    await expectOk('HEAD', `${bucket}/a`);
  });
});

describe('reads', () => {
  test('If-Range returns a range only if it matches the current ETag', async () => {
    const bucket = await createBucket();
    const { etag = '', 'last-modified': modified = '' } = (await expectOk('HEAD', `${bucket}/a`)).headers;
    const resume = async (validator: string): Promise<string> =>
      (await expectOk('GET', `${bucket}/a`, '', { range: 'bytes=8-', 'if-range': validator })).text;
    expect(await resume(etag)).toBe('89');
    for (const validator of ['"other"', `W/${etag}`, '*', modified]) expect(await resume(validator)).toBe('0123456789');
  });

  test('only a signed request can override response headers', async () => {
    const bucket = await createBucket();
    await expectOk('PUT', `${bucket}/a?acl`, '', { 'x-amz-acl': 'public-read' });
    const target = `${bucket}/a?response-content-type=text%2Fhtml`;
    expect((await expectOk('GET', target)).headers['content-type']).toBe('text/html');
    expect((await gateway.sendWithToken('HEAD', `${bucket}/a`)).status).toBe(200);
    for (const method of ['GET', 'HEAD']) expect((await gateway.sendWithToken(method, target)).status).toBe(400);
  });

  test.each<[string, Headers, string]>([
    ['/a?partNumber=1', { range: 'bytes=0-1' }, 'InvalidRequest'],
    ['/a?partNumber=0x1', {}, 'InvalidArgument'],
    ['/a', CUSTOMER_KEY, 'InvalidRequest'],
    ['?list-type=3', {}, 'InvalidArgument'],
    ['?prefix=a&prefix=b', {}, 'InvalidArgument'],
    ['?versions&key-marker=a&version-id-marker=x', {}, 'InvalidArgument'],
  ])('GET %s with %j returns %s', async (target, headers, code) => {
    await expectRejected(code, 'GET', (await createBucket()) + target, '', headers);
  });

  test('304 carries the caching headers', async () => {
    const bucket = await createBucket();
    await expectOk('PUT', `${bucket}/a`, '', { 'cache-control': 'max-age=60' });
    const { status, headers } = await gateway.send('GET', `${bucket}/a`, { headers: { 'if-none-match': '*' } });
    expect([status, headers['cache-control'], headers['content-type']]).toEqual([304, 'max-age=60', undefined]);
  });

  test('reading a delete marker returns 404 with x-amz-delete-marker', async () => {
    const bucket = await createBucket({ 'x-amz-bucket-object-lock-enabled': 'true' });
    await expectOk('DELETE', `${bucket}/a`);
    for (const [method, query] of [
      ['GET', ''],
      ['HEAD', ''],
      ['GET', '?attributes'],
    ] as const) {
      const { status, headers } = await gateway.send(method, `${bucket}/a${query}`, {
        headers: { 'x-amz-object-attributes': 'ETag' },
      });
      expect([status, headers['x-amz-delete-marker']]).toEqual([404, 'true']);
    }
  });

  test.each(['marker', 'list-type=2&start-after', 'versions&key-marker'])(
    '?%s resumes exactly after the marker',
    async (parameter) => {
      const bucket = await createBucket();
      for (const key of ['d/', 'd/1', 'd/2', 'e/1']) await expectOk('PUT', `${bucket}/${key}`);
      const list = async (marker: string, prefix: string): Promise<string[]> => {
        const { text } = await expectOk('GET', `${bucket}?${parameter}=${marker}&delimiter=%2F&prefix=${prefix}`);
        return [...findAll(text, 'Key'), ...findAll(text, 'Prefix').slice(1)];
      };
      expect(await list('d%2F1', '')).toEqual(['e/']);
      expect(await list('d%2F', 'd%2F')).toEqual(['d/1', 'd/2']);
    },
  );
});

describe('lifecycle rules', () => {
  const EXPIRE = '<Expiration><Days>1</Days></Expiration>';
  const TAG = '<Tag><Key>k</Key><Value>v</Value></Tag>';
  const SIZE = '<ObjectSizeGreaterThan>1</ObjectSizeGreaterThan>';
  const ABORT =
    '<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>';
  const buildLifecycleXml = (rule: string): string =>
    `<LifecycleConfiguration><Rule><Status>Enabled</Status>${rule}</Rule></LifecycleConfiguration>`;

  test.each([
    '<Prefix>tmp/</Prefix><Filter/>',
    '<Prefix>tmp/</Prefix><Filter><Prefix/></Filter>',
    `<Filter><Prefix>tmp/</Prefix><And>${SIZE}</And></Filter>`,
    '<Filter><Prefix>tmp/</Prefix><And><Prefix>tmp</Prefix></And></Filter>',
    `<Filter>${TAG}<And>${SIZE}</And></Filter>`,
    '<Filter><ObjectSizeLessThan>5</ObjectSizeLessThan><And><ObjectSizeLessThan>99</ObjectSizeLessThan></And></Filter>',
  ])('honors every condition of the filter %s', async (filter) => {
    const bucket = await createBucket();
    await expectOk('PUT', `${bucket}?lifecycle`, buildLifecycleXml(filter + EXPIRE));
    const hasExpiration = async (key: string, body: string, headers: Headers = {}): Promise<boolean> =>
      'x-amz-expiration' in (await expectOk('PUT', `${bucket}/${key}`, body, headers)).headers;
    expect([
      await hasExpiration('tmp/a', '123', { 'x-amz-tagging': 'k=v' }),
      await hasExpiration('tmpx', '123456'),
    ]).toEqual([true, false]);
  });

  test('a prefix of whitespace is not the empty prefix', async () => {
    const bucket = await createBucket();
    await expectOk('PUT', `${bucket}?lifecycle`, buildLifecycleXml(`<Filter><Prefix> </Prefix></Filter>${EXPIRE}`));
    expect((await expectOk('HEAD', `${bucket}/a`)).headers).not.toHaveProperty('x-amz-expiration');
  });

  test.each([
    [`<Filter><And/></Filter>${EXPIRE}`, 'MalformedXML'],
    [`<Filter>tmp/</Filter>${EXPIRE}`, 'MalformedXML'],
    [`<Filter><prefix>tmp/</prefix></Filter>${EXPIRE}`, 'MalformedXML'],
    [`<Filter/>${TAG}${EXPIRE}`, 'MalformedXML'],
    [`<Prefix>a</Prefix><Filter><Prefix>b</Prefix></Filter>${EXPIRE}`, 'InvalidRequest'],
    [`<Filter>${TAG}</Filter>${ABORT}`, 'InvalidRequest'],
    [`<Filter>${SIZE}</Filter>${ABORT}`, 'InvalidRequest'],
    ['<Filter/><AbortIncompleteMultipartUpload/>', 'InvalidRequest'],
    ['<Filter/><NoncurrentVersionExpiration/>', 'MalformedXML'],
    ['<Filter/><Expiration><Days>0</Days></Expiration>', 'InvalidArgument'],
    ['<Filter/><Expiration><Date>1</Date></Expiration>', 'MalformedXML'],
    ['<Filter/><Expiration><Date>2090-02-31T00:00:00Z</Date></Expiration>', 'MalformedXML'],
    ['<Filter/><Expiration><Date>0001-01-01T00:00:00Z</Date></Expiration>', 'InvalidArgument'],
    ['<Filter/><Expiration><Days>1</Days><Date>2090-01-01T00:00:00Z</Date></Expiration>', 'MalformedXML'],
  ])('%s returns %s', async (rule, code) => {
    await expectRejected(code, 'PUT', `${await createBucket()}?lifecycle`, buildLifecycleXml(rule));
  });

  test.each([
    `${EXPIRE}<ID>r</ID><Filter></Filter>`,
    `${EXPIRE}<ID>r</ID><Filter><Prefix></Prefix></Filter>`,
    `${EXPIRE}<ID>r</ID><Filter><And><Prefix></Prefix>${TAG}</And></Filter>`,
    '<Expiration><ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker></Expiration><ID>r</ID><Prefix>a</Prefix>',
  ])('%s is read back exactly as written, as Terraform requires', async (rule) => {
    const bucket = await createBucket();
    await expectOk('PUT', `${bucket}?lifecycle`, buildLifecycleXml(rule));
    const { text, headers } = await expectOk('GET', `${bucket}?lifecycle`);
    expect(text).toContain(`<Rule>${rule}<Status>Enabled</Status></Rule>`);
    expect(headers['x-amz-transition-default-minimum-object-size']).toBe('all_storage_classes_128K');
  });

  test('x-amz-expiration is omitted for a date after the year 9999', async () => {
    const bucket = await createBucket();
    await expectOk(
      'PUT',
      `${bucket}?lifecycle`,
      buildLifecycleXml('<Filter/><Expiration><Days>2147483647</Days></Expiration>'),
    );
    expect((await expectOk('HEAD', `${bucket}/a`)).headers).not.toHaveProperty('x-amz-expiration');
  });
});

describe('invalid or ambiguous configuration', () => {
  const buildLockXml = (period: string): string =>
    '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>' +
    `<Mode>COMPLIANCE</Mode>${period}</DefaultRetention></Rule></ObjectLockConfiguration>`;
  const buildEncryptionXml = (algorithm: string, keyId: string): string =>
    '<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>' +
    `<SSEAlgorithm>${algorithm}</SSEAlgorithm><KMSMasterKeyID>${keyId}</KMSMasterKeyID>` +
    '</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>';
  const buildCorsXml = (extraElements: string): string =>
    '<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod>' +
    `<AllowedOrigin>*</AllowedOrigin>${extraElements}</CORSRule></CORSConfiguration>`;
  const buildRetentionXml = (date: string): string =>
    `<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>${date}</RetainUntilDate></Retention>`;

  test.each([
    ['?object-lock', 'InvalidRetentionPeriod', buildLockXml('<Years>1000000</Years>')],
    ['?object-lock', 'MalformedXML', buildLockXml('<Days>1e3</Days>')],
    ['?encryption', 'InvalidArgument', buildEncryptionXml('aws:kms', 'a&#10;b')],
    ['?encryption', 'InvalidArgument', buildEncryptionXml('AES256', 'key')],
    ['?cors', 'InvalidRequest', buildCorsXml('<ExposeHeader>a&#10;b</ExposeHeader>')],
    ['?cors', 'InvalidRequest', buildCorsXml('<AllowedOrigin>https://*.*.example.org</AllowedOrigin>')],
    ['?cors', 'MaxMessageLengthExceeded', buildCorsXml(`<AllowedHeader>${'a'.repeat(100_000)}</AllowedHeader>`)],
    [
      '?publicAccessBlock',
      'MalformedXML',
      '<PublicAccessBlockConfiguration><BlockPublicAcls>yes</BlockPublicAcls></PublicAccessBlockConfiguration>',
    ],
    [
      '?versioning',
      'NotImplemented',
      '<VersioningConfiguration><Status>Enabled</Status><MFADelete>Enabled</MFADelete></VersioningConfiguration>',
    ],
    ['/a?retention', 'InvalidArgument', buildRetentionXml('3000')],
    ['/a?tagging', 'InvalidTag', '<Tagging><TagSet><Tag><Key>a</Key><Value>\x01</Value></Tag></TagSet></Tagging>'],
  ])('PUT %s returns %s (%#)', async (target, code, body) => {
    await expectRejected(
      code,
      'PUT',
      (await createBucket({ 'x-amz-bucket-object-lock-enabled': 'true' })) + target,
      body,
    );
  });
});

describe.each(['false', 'true'])('copying an object onto itself (versioning: %s)', (isVersioned) => {
  /**
   * Sends a concurrent request after the copy has read its source. Returns the copy's error code and the final body.
   */
  async function raceWithCopy(
    method: string,
    conditions: Headers = {},
    query = '',
  ): Promise<readonly (string | null)[]> {
    const path = `${await createBucket({ 'x-amz-bucket-object-lock-enabled': isVersioned })}/a`;
    gateway.registers.beforeOperation = async (operation, name) => {
      if (operation !== 'stage' || name !== path.slice(1)) return;
      gateway.registers.beforeOperation = () => Promise.resolve();
      await expectOk(method, path, method === 'PUT' ? 'newer' : '');
    };
    const headers = { 'x-amz-copy-source': path + query, 'x-amz-metadata-directive': 'REPLACE', ...conditions };
    const { code } = await gateway.send('PUT', path, { headers });
    const result = await gateway.send('GET', path);
    return [code, result.code ?? result.text];
  }

  test('does not undo a concurrent write', async () => {
    expect(await raceWithCopy('PUT')).toEqual([null, 'newer']);
  });

  if (isVersioned === 'false')
    test('does not undo a concurrent write if the source is the null version', async () => {
      expect(await raceWithCopy('PUT', {}, '?versionId=null')).toEqual([null, 'newer']);
    });

  test('does not undo a concurrent delete', async () => {
    expect(await raceWithCopy('DELETE')).toEqual(['NoSuchKey', 'NoSuchKey']);
  });

  test.each(['x-amz-copy-source-if-match', 'if-match'])('checks %s atomically', async (name) => {
    expect(await raceWithCopy('PUT', { [name]: hash('md5', '0123456789') })).toEqual(['PreconditionFailed', 'newer']);
  });
});

test.each(['current', 'noncurrent', 'behind a delete marker'])(
  'with versioning suspended, a self-copy of a null version that is %s does not undo a concurrent write',
  async (position) => {
    const bucket = await createBucket();
    const path = `${bucket}/a`;
    const setVersioning = (status: string): Promise<S3Response> =>
      expectOk(
        'PUT',
        `${bucket}?versioning`,
        `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`,
      );
    await setVersioning('Enabled');
    if (position !== 'current') await expectOk(position === 'noncurrent' ? 'PUT' : 'DELETE', path);
    await setVersioning('Suspended');
    const headers = { 'x-amz-copy-source': `${path}?versionId=null`, 'x-amz-metadata-directive': 'REPLACE' };
    await expectRejected(position.endsWith('marker') ? 'NoSuchKey' : 'PreconditionFailed', 'PUT', path, '', {
      ...headers,
      'if-match': 'other',
    });
    gateway.registers.beforeOperation = async (operation, name) => {
      if (operation !== 'stage' || name !== path.slice(1)) return;
      gateway.registers.beforeOperation = () => Promise.resolve();
      await expectOk('PUT', path, 'newer');
    };
    await expectOk('PUT', path, '', headers);
    expect((await expectOk('GET', path)).text).toBe('newer');
  },
);

test.each(['', 'DELETE'])('a self-copy restores the null version after %j', async (method) => {
  const bucket = await createBucket();
  await expectOk(
    'PUT',
    `${bucket}?versioning`,
    '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>',
  );
  await expectOk(method || 'PUT', `${bucket}/a`);
  await expectOk('PUT', `${bucket}/a`, '', { 'x-amz-copy-source': `${bucket}/a?versionId=null` });
  expect((await expectOk('GET', `${bucket}/a`)).text).toBe('0123456789');
});

describe.each(['CopyObject', 'UploadPartCopy'])('%s', (operation) => {
  async function prepare(): Promise<{ target: string; source: Headers }> {
    const bucket = await createBucket();
    const source = { 'x-amz-copy-source': `${bucket}/a` };
    if (operation === 'CopyObject') return { target: `${bucket}/b`, source };
    const id = /<UploadId>(\w+)</.exec((await expectOk('POST', `${bucket}/b?uploads`)).text)?.[1] ?? '';
    return { target: `${bucket}/b?partNumber=1&uploadId=${id}`, source };
  }

  test('rejects a checksum value, but accepts the other checksum headers', async () => {
    const { target, source } = await prepare();
    await expectRejected('InvalidRequest', 'PUT', target, '', { ...source, 'x-amz-checksum-crc32': 'AAAAAA==' });
    await expectOk('PUT', target, '', {
      ...source,
      'x-amz-checksum-algorithm': 'CRC32',
      'x-amz-checksum-type': 'FULL_OBJECT',
      'x-amz-checksum-mode': 'ENABLED',
    });
  });

  test('rejects a chunked body unless it is empty', async () => {
    const { target, source } = await prepare();
    const headers = { ...source, 'transfer-encoding': 'chunked' };
    await expectRejected('UnexpectedContent', 'PUT', target, 'data', headers);
    await expectOk('PUT', target, '', headers);
  });
});

test('/v1 cannot write a key that is too long for S3, and DeleteObjects removes an existing one', async () => {
  const put = async (length: number): Promise<number> => {
    const init = { key: `${ROOT_KEY.id}:${ROOT_KEY.secret}`, body: 'x' };
    return (await gateway.sendWithToken('PUT', `/v1/objects/long/${'k'.repeat(length)}`, init)).status;
  };
  await putWithoutBucket(gateway.store, `long/${'k'.repeat(1025)}`, 'x');
  await expectOk('PUT', '/long');
  expect([await put(1024), await put(1026)]).toEqual([201, 400]);
  await expectOk('DELETE', `/long/${'k'.repeat(1024)}`);
  const object = `<Object><Key>${'k'.repeat(1025)}</Key><VersionId>null</VersionId></Object>`;
  await expectOk('POST', '/long?delete', `<Delete>${object}</Delete>`);
  await expectOk('DELETE', '/long');
});

test('POST Object rejects a key that is not UTF-8, which could collide with another key', async () => {
  const bucket = await createBucket();
  const field = (name: string, value: string): string =>
    `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`;
  const body = Buffer.from(`${field('key', 'caf\xe9')}${field('file', 'text')}--b--\r\n`, 'latin1');
  const headers = { 'content-type': 'multipart/form-data; boundary=b' };
  expect((await gateway.send('POST', bucket, { body, headers })).code).toBe('InvalidArgument');
});

test.each([
  ['POST', '?delete', '<Delete><Object VersionId="00000000000001"><Key>a</Key></Object></Delete>'],
  [
    'PUT',
    '?lifecycle',
    '<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter Prefix="tmp/"/>' +
      '<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>',
  ],
])('%s %s rejects a condition given as an XML attribute', async (method, target, body) => {
  await expectRejected('MalformedXML', method, (await createBucket()) + target, body);
});

test('a retention date after the year 9999, which clients could not parse in a response, is rejected', async () => {
  const bucket = await createBucket({ 'x-amz-bucket-object-lock-enabled': 'true' });
  const headers = {
    'x-amz-object-lock-mode': 'COMPLIANCE',
    'x-amz-object-lock-retain-until-date': '9999-12-31T23:59:59-05:00',
  };
  await expectRejected('InvalidArgument', 'PUT', `${bucket}/a`, '', headers);
});

test.each([
  ['x-amz-copy-source=other%2Fa', 400],
  ['X-Amz-Write-Offset-Bytes=10', 400],
  ['x-amz-server-side-encryption=AES256', 400],
  ['x-amz-future=1', 200],
])('an unsigned write with the parameter %s returns %d', async (parameter, status) => {
  const key = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
  expect((await gateway.sendWithToken('PUT', `${await createBucket()}/a?${parameter}`, { key })).status).toBe(status);
});

/** Tests the inputs that MinIO accepts and AWS may not, and that MinIO's extensions are never ignored. */
import { createHmac } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { ACCOUNT_ID } from '../../../src/iam/access/account.ts';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { ROOT_KEY, S3Gateway, type S3Response } from '../../support/s3-gateway.ts';
import { buildPresignedQuery } from '../../support/sign-request.ts';
import { buildLifecycleRule } from '../../support/store-fixture.ts';

type Headers = Readonly<Record<string, string>>;

/** Behaves as `dht server` does. */
let gateway: S3Gateway;
let anna: Credential;
let bucketCount = 0;

beforeAll(async () => {
  gateway = await S3Gateway.start(undefined, undefined, undefined, true);
  anna = await gateway.addUser('anna');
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
  await expectOk('PUT', `${bucket}/a`, 'plain');
  return bucket;
}

const findAll = (xml: string, name: string): string[] =>
  [...xml.matchAll(new RegExp(`<${name}>([^<]*)<`, 'g'))].map(([, text = '']) => text);
const listKeys = async (bucket: string): Promise<string[]> => findAll((await expectOk('GET', bucket)).text, 'Key');
const toBase64 = (text: string): string => Buffer.from(text).toString('base64');
const toDeleteXml = (...keys: string[]): string =>
  `<Delete>${keys.map((key) => `<Object><Key>${key}</Key></Object>`).join('')}</Delete>`;
const putPolicy = (bucket: string, ...statements: object[]): Promise<S3Response> => {
  const defaults = { Effect: 'Allow', Principal: '*', Action: 's3:*', Resource: `arn:aws:s3:::${bucket.slice(1)}*` };
  const Statement = statements.map((statement) => ({ ...defaults, ...statement }));
  return expectOk('PUT', `${bucket}?policy`, JSON.stringify({ ID: 'id', Version: '', Statement }));
};
const getStatus = async (method: string, target: string, headers: Headers = {}): Promise<number> =>
  (await gateway.send(method, target, { credential: anna, headers })).status;

describe('headers and parameters', () => {
  const CONTEXT = 'x-amz-server-side-encryption-context';

  test.each<[string, string, Headers, string | null]>([
    ['PUT', '/a', { 'x-amz-storage-class': '', 'x-amz-checksum-crc32': '', 'if-none-match': '' }, null],
    ['PUT', '/a', { 'if-unmodified-since': '' }, null],
    ['PUT', '/a', { [CONTEXT]: toBase64('{}') }, null],
    ['PUT', '/a', { [CONTEXT]: toBase64('{"a":"b"}') }, 'NotImplemented'],
    ['PUT', '/a', { [CONTEXT]: '!' }, 'NotImplemented'],
    ['PUT', '/a', { 'if-match': '' }, 'PreconditionFailed'],
    ['PUT', '/a', { 'x-amz-server-side-encryption-customer-key': '' }, 'InvalidArgument'],
    ['GET', '/a?partNumber=&versionId=', { 'if-match': '' }, null],
    ['GET', '?encoding-type=', {}, null],
    ['GET', '?encoding-type=URL', {}, null],
    ['DELETE', '/a?versionId=00000000000001&versionId=', {}, 'InvalidArgument'],
    ['GET', '/a', { 'x-amz-expected-bucket-owner': ACCOUNT_ID }, null],
    ['GET', '/a', { 'x-amz-expected-bucket-owner': '999999999999' }, 'AccessDenied'],
    ['DELETE', '/a', { 'x-minio-force-delete': 'true' }, 'NotImplemented'],
    ['DELETE', '/a?X-Minio-Force-Delete=true', {}, 'NotImplemented'],
    ['DELETE', '/a', { 'x-minio-force-delete': 'false' }, null],
    ['DELETE', '', { 'x-minio-force-delete': 'true' }, 'BucketNotEmpty'],
    ['PUT', '/a', { 'x-minio-source-mtime': '2020-01-01T00:00:00Z' }, 'NotImplemented'],
    ['PUT', '/a', { 'x-minio-meta-flag': 'false' }, 'NotImplemented'],
    ['GET', '/a.zip/b', { 'x-minio-extract': 'true' }, 'NotImplemented'],
    ['GET', '?list-type=2&prefix=a.zip%2F', { 'x-minio-extract': 'true' }, 'NotImplemented'],
    ['GET', '/a', { 'x-minio-extract': 'true' }, null],
    ['GET', '/a?lambdaArn=redact', {}, 'NotImplemented'],
    ['GET', '?replication-metrics=2', {}, 'NotImplemented'],
  ])('%s %s with %j returns the error %s', async (method, target, headers, code) => {
    expect((await gateway.send(method, (await createBucket()) + target, { headers })).code).toBe(code);
  });

  test.each(['unmodified-since', 'modified-since', 'none-match'])('a copy ignores an empty if-%s', async (name) => {
    const bucket = await createBucket();
    await expectOk('PUT', `${bucket}/b`, '', {
      'x-amz-copy-source': `${bucket}/a`,
      [`x-amz-copy-source-if-${name}`]: '',
    });
  });

  test('an upload with the legal hold OFF needs no permission for it, but obeys a Deny', async () => {
    const bucket = await createBucket({ 'x-amz-bucket-object-lock-enabled': 'true' });
    const denial = { Effect: 'Deny', Action: 's3:PutObjectLegalHold', Resource: 'arn:aws:s3:::*/denied' };
    await putPolicy(bucket, { Action: 's3:PutObject' }, denial);
    const upload = async (key: string, hold: string): Promise<number[]> => {
      const headers = { 'x-amz-object-lock-legal-hold': hold };
      const [id] = findAll((await expectOk('POST', `${bucket}/${key}?uploads`, '', headers)).text, 'UploadId');
      const target = `${bucket}/${key}?uploadId=${id}`;
      const { etag } = (await expectOk('PUT', `${target}&partNumber=1`, 'part')).headers;
      const part = `<Part><PartNumber>1</PartNumber><ETag>${String(etag)}</ETag></Part>`;
      const body = `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
      const { status } = await gateway.send('POST', target, { credential: anna, body });
      return [await getStatus('PUT', `${bucket}/${key}`, headers), status];
    };
    expect(await upload('b', 'OFF')).toEqual([200, 200]);
    expect(await upload('b', 'ON')).toEqual([403, 403]);
    expect(await upload('denied', 'OFF')).toEqual([403, 403]);
  });

  test('an upload with empty options needs only s3:PutObject, but an empty retention is an error', async () => {
    const bucket = await createBucket({ 'x-amz-bucket-object-lock-enabled': 'true' });
    await putPolicy(bucket, { Action: 's3:PutObject' });
    const names = ['object-lock-legal-hold', 'tagging', 'acl', 'grant-read'];
    const headers = Object.fromEntries(names.map((name) => [`x-amz-${name}`, '']));
    expect(await getStatus('PUT', `${bucket}/b`, headers)).toBe(200);
    expect(await getStatus('POST', `${bucket}/b?uploads`, headers)).toBe(200);
    const retention = { 'x-amz-object-lock-mode': '', 'x-amz-object-lock-retain-until-date': '' };
    expect((await gateway.send('PUT', `${bucket}/b`, { headers: retention })).code).toBe('InvalidArgument');
  });

  test('a policy sees a lower-case lock mode in upper case', async () => {
    const bucket = await createBucket({ 'x-amz-bucket-object-lock-enabled': 'true' });
    const Condition = { StringEquals: { 's3:object-lock-mode': 'COMPLIANCE' } };
    await putPolicy(bucket, {}, { Effect: 'Deny', Condition });
    const put = (mode: string): Promise<number> =>
      getStatus('PUT', `${bucket}/b`, {
        'x-amz-object-lock-mode': mode,
        'x-amz-object-lock-retain-until-date': '2090-01-01',
      });
    expect([await put('governance'), await put('compliance')]).toEqual([200, 403]);
  });

  test('only the headers of a CDN may be added to a presigned URL', async () => {
    const path = `${await createBucket()}/a`;
    const url = `${path}?${buildPresignedQuery(ROOT_KEY, { method: 'PUT', host: gateway.host, path })}`;
    const put = async (name: string): Promise<number> =>
      (await gateway.sendWithToken('PUT', url, { headers: { [name]: 'private' } })).status;
    expect([await put('x-amz-cf-id'), await put('x-amz-acl'), await put('x-amz-future')]).toEqual([200, 403, 403]);
  });

  test('a signed header may be only in the query of a presigned URL', async () => {
    const path = `${await createBucket()}/a`;
    const hoisted = { 'X-Amz-SignedHeaders': 'host;x-amz-meta-a', 'x-amz-meta-a': 'b' };
    const url = `${path}?${buildPresignedQuery(ROOT_KEY, { method: 'PUT', host: gateway.host, path }, hoisted)}`;
    expect((await gateway.sendWithToken('PUT', url, { headers: { 'x-amz-meta-a': 'c' } })).status).toBe(400);
    await gateway.sendWithToken('PUT', url);
    expect((await expectOk('HEAD', path)).headers['x-amz-meta-a']).toBe('b');
  });

  test('a response override is sent as UTF-8, and cannot add a header', async () => {
    const target = `${await createBucket()}/a?response-content-disposition=`;
    const { headers } = await expectOk('GET', target + encodeURIComponent('日本ü'));
    expect(Buffer.from(headers['content-disposition'] ?? '', 'latin1').toString()).toBe('日本ü');
    expect((await gateway.send('GET', `${target}a%0D%0Ab`)).code).toBe('InvalidArgument');
  });

  test.each(['list-type=2', 'versions'])('?%s&metadata=true shows what the client may read', async (listing) => {
    const bucket = await createBucket();
    for (const key of ['open', 'secret'])
      await expectOk('PUT', `${bucket}/${key}`, '', { 'x-amz-meta-my-name': key, 'x-amz-tagging': `k=${key}` });
    await putPolicy(bucket, {}, { Effect: 'Deny', Action: 's3:Get*', Resource: 'arn:aws:s3:::*/secret' });
    const { text } = await gateway.send('GET', `${bucket}?${listing}&metadata=true`, { credential: anna });
    expect([findAll(text, 'X-Amz-Meta-My-Name'), findAll(text, 'UserTags')]).toEqual([['open'], ['k=open']]);
    expect((await expectOk('GET', `${bucket}?${listing}`)).text).not.toContain('<User');
  });

  test.each(['utf8', 'latin1'] as const)('a listing decodes metadata that was sent as %s', async (encoding) => {
    const bucket = await createBucket();
    await expectOk('PUT', `${bucket}/a`, '', { 'x-amz-meta-room': Buffer.from('Büro', encoding).toString('latin1') });
    const { text } = await expectOk('GET', `${bucket}?list-type=2&metadata=true`);
    expect(findAll(text, 'X-Amz-Meta-Room')).toEqual(['Büro']);
  });
});

describe('documents', () => {
  const ALLOW_ALL = { Effect: 'Allow', Principal: '*', Action: 's3:*', Resource: '*' };
  const toLifecycleXml = (rule: string): string =>
    `<LifecycleConfiguration><Rule><Status>Enabled</Status>${rule}</Rule>` +
    '<ExpiryUpdatedAt>2026-01-01T00:00:00Z</ExpiryUpdatedAt></LifecycleConfiguration>';
  const toNoncurrentXml = (count: string): string =>
    `<NoncurrentVersionExpiration><NewerNoncurrentVersions>${count}</NewerNoncurrentVersions>` +
    '</NoncurrentVersionExpiration>';
  const toExpirationXml = (allVersions: boolean): string =>
    `<Expiration><Days>1</Days><ExpiredObjectAllVersions>${allVersions}</ExpiredObjectAllVersions></Expiration>`;
  const toAbortXml = (content: string): string =>
    `<AbortIncompleteMultipartUpload>${content}</AbortIncompleteMultipartUpload>`;
  const NO_DAYS = ['', '<DaysAfterInitiation/>', '<DaysAfterInitiation>0</DaysAfterInitiation>'];
  const toAclXml = (permission: string): string =>
    '<AccessControlPolicy><Owner><ID></ID><DisplayName></DisplayName></Owner><AccessControlList><Grant>' +
    `<Grantee xsi:type="CanonicalUser"><Type>CanonicalUser</Type></Grantee><Permission>${permission}</Permission>` +
    '</Grant></AccessControlList></AccessControlPolicy>';
  const toVersioningXml = (extra: string): string =>
    `<VersioningConfiguration><Status>Enabled</Status>${extra}</VersioningConfiguration>`;

  test.each([
    ['?lifecycle', toLifecycleXml(toNoncurrentXml('3')), toNoncurrentXml('3')],
    ['?lifecycle', toLifecycleXml(toExpirationXml(false)), '<Expiration><Days>1</Days></Expiration>'],
    ['?lifecycle', toLifecycleXml(`<Filter><Tag><Key>k</Key></Tag></Filter>${toNoncurrentXml('1')}`), '<Key>k</Key>'],
    ['?lifecycle', toLifecycleXml(`<Filter><Prefix>a</Prefix><And/></Filter>${toNoncurrentXml('1')}`), '<Prefix>a<'],
    ['?policy', JSON.stringify({ Statement: { ...ALLOW_ALL, Condition: null } }), 'Allow'],
    ['?acl', toAclXml('FULL_CONTROL'), '<ID>root</ID><DisplayName>root</DisplayName></Grantee>'],
    ['?versioning', '<VersioningConfiguration/>', '"></VersioningConfiguration>'],
    ['?versioning', toVersioningXml('<MfaDelete/><ExcludeFolders>false</ExcludeFolders>'), 'Enabled'],
    ['?policy', '{"Version":"","Statement":[]}', '[]'],
    ['?policy', '{"Version":"","Statement":null}', '"Statement":null'],
    ...NO_DAYS.map((days) => [
      '?lifecycle',
      toLifecycleXml(toExpirationXml(false) + toAbortXml(days)),
      '</Status></Rule>',
    ]),
  ])('PUT %s is accepted and read back (%#)', async (target, body, expected) => {
    const bucket = await createBucket();
    await expectOk('PUT', bucket + target, body);
    expect((await expectOk('GET', bucket + target)).text).toContain(expected);
  });

  test.each([
    ['?lifecycle', 'MalformedXML', toLifecycleXml(toNoncurrentXml('0'))],
    ['?lifecycle', 'MalformedXML', toLifecycleXml(toNoncurrentXml(''))],
    ['?lifecycle', 'MalformedXML', toLifecycleXml(`<Filter><ObjectSizeLessThan/></Filter>${toExpirationXml(false)}`)],
    ['?lifecycle', 'NotImplemented', toLifecycleXml(toExpirationXml(true))],
    ['?lifecycle', 'NotImplemented', toLifecycleXml('<DelMarkerExpiration><Days>1</Days></DelMarkerExpiration>')],
    ...NO_DAYS.map((days) => ['?lifecycle', 'InvalidRequest', toLifecycleXml(toAbortXml(days))]),
    ['/a?tagging', 'MalformedXML', '<Tagging><Tag><Key>k</Key></Tag></Tagging>'],
    ['?acl', 'MalformedACLError', toAclXml('READ')],
    ['?versioning', 'NotImplemented', toVersioningXml('<ExcludeFolders>true</ExcludeFolders>')],
    ['?versioning', 'NotImplemented', toVersioningXml('<ExcludedPrefixes><Prefix>a</Prefix></ExcludedPrefixes>')],
  ])('PUT %s returns %s (%#)', async (target, code, body) => {
    expect((await gateway.send('PUT', (await createBucket()) + target, { body })).code).toBe(code);
  });

  test('lifecycle actions that release 0.2 stored without days are read back', async () => {
    const bucket = await createBucket();
    const lifecycle = [buildLifecycleRule({ noncurrent: { days: 0, kept: 0 }, abortUploadsDays: 0 })];
    await gateway.store.buckets.update(bucket.slice(1), () => ({ lifecycle }));
    const { text } = await expectOk('GET', `${bucket}?lifecycle`);
    expect(text).toContain('<NoncurrentDays>0</NoncurrentDays>');
    expect(text).toContain('<DaysAfterInitiation>0</DaysAfterInitiation>');
  });

  test('ObjectSizeLessThan 0 is dropped only next to a lower bound, and keeps another upper bound', async () => {
    const bucket = await createBucket();
    const above = '<ObjectSizeGreaterThan>5</ObjectSizeGreaterThan>';
    const below = (size: number): string => `<ObjectSizeLessThan>${size}</ObjectSizeLessThan>`;
    const store = async (filter: string): Promise<string | undefined> => {
      await expectOk(
        'PUT',
        `${bucket}?lifecycle`,
        toLifecycleXml(`<Filter>${filter}</Filter>${toExpirationXml(false)}`),
      );
      return /<Filter>(.*)<\/Filter>/.exec((await expectOk('GET', `${bucket}?lifecycle`)).text)?.[1];
    };
    expect(await store(above + below(0))).toBe(above);
    expect(await store(`${below(0)}<And>${above}${below(9)}</And>`)).toBe(`<And>${above}${below(9)}</And>`);
    expect(await store(below(0))).toBe(below(0));
  });

  test.each(['?tagging', '/a?tagging'])('PUT %s without a TagSet removes the tags', async (subresource) => {
    const target = (await createBucket()) + subresource;
    await expectOk('PUT', target, '<Tagging><TagSet><Tag><Key>k</Key></Tag></TagSet></Tagging>');
    await expectOk('PUT', target, '<Tagging/>');
    expect((await gateway.send('GET', target)).text).not.toContain('<Tag>');
  });

  test("accepts MinIO's replication rule, unless it selects tags or only one kind of deletion", async () => {
    const bucket = await createBucket();
    await expectOk('PUT', '/copy');
    const connection = { endpoint: `http://${gateway.host}`, region: 'us-east-1', key: ROOT_KEY };
    await gateway.replication.targets.add('5e1f', connection, false);
    const put = async (versionDeletes: string, tag: string): Promise<string | null> => {
      const body =
        '<ReplicationConfiguration><Rule><Status>Enabled</Status><Priority>1</Priority>' +
        '<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>' +
        `<DeleteReplication><Status>${versionDeletes}</Status></DeleteReplication>` +
        '<Destination><Bucket>arn:minio:replication::5e1f:copy</Bucket><StorageClass/></Destination>' +
        '<SourceSelectionCriteria><ReplicaModifications><Status>Enabled</Status></ReplicaModifications>' +
        `</SourceSelectionCriteria><Filter><Prefix/><And><Prefix>logs/</Prefix></And><Tag>${tag}</Tag></Filter>` +
        '<ExistingObjectReplication><Status/></ExistingObjectReplication></Rule><Role/></ReplicationConfiguration>';
      return (await gateway.send('PUT', `${bucket}?replication`, { body })).code;
    };
    expect([await put('Disabled', ''), await put('Enabled', '<Key>k</Key>')]).toEqual([
      'NotImplemented',
      'NotImplemented',
    ]);
    expect(await put('Enabled', '')).toBeNull();
    expect(findAll((await expectOk('GET', `${bucket}?replication`)).text, 'Prefix')).toEqual(['logs/']);
  });

  test.each([ACCOUNT_ID, `arn:aws:iam::${ACCOUNT_ID}:root`])('the principal %s only denies users', async (AWS) => {
    const bucket = await createBucket();
    await putPolicy(bucket, { Principal: { AWS } });
    expect(await getStatus('GET', `${bucket}/a`)).toBe(403);
    await putPolicy(bucket, { Principal: { AWS: `arn:aws:iam::${ACCOUNT_ID}:user/anna` } });
    expect(await getStatus('GET', `${bucket}/a`)).toBe(200);
    await putPolicy(bucket, {}, { Effect: 'Deny', Principal: { AWS } });
    expect(await getStatus('GET', `${bucket}/a`)).toBe(403);
    expect((await gateway.sendWithToken('GET', `${bucket}/a`)).status).toBe(200);
  });
});

describe('conditions on the signature', () => {
  const formatTimestamp = (ageMs: number): string =>
    new Date(Date.now() - ageMs).toISOString().replace(/[-:]|\.\d{3}/g, '');
  const signV2 = (text: string): string => createHmac('sha1', anna.secret).update(text).digest('base64');
  const presign = (path: string): string => buildPresignedQuery(anna, { method: 'PUT', host: gateway.host, path });

  function postForm(bucket: string, fields: Headers, sign: (policy: string) => Headers): Promise<Response> {
    const signedFields = { bucket: bucket.slice(1), key: 'a', ...fields };
    const conditions = Object.entries(signedFields).map(([name, value]) => ({ [name]: value }));
    const policy = toBase64(JSON.stringify({ expiration: '2090-01-01T00:00:00Z', conditions }));
    const body = new FormData();
    for (const [name, value] of Object.entries({ ...signedFields, policy, ...sign(policy) })) body.set(name, value);
    body.set('file', new Blob(['x']));
    return gateway.sendWithToken('POST', bucket, { body });
  }

  function postV4Form(bucket: string, ageMs: number): Promise<Response> {
    const timestamp = formatTimestamp(ageMs);
    const scope = `${timestamp.slice(0, 8)}/us-east-1/s3/aws4_request`;
    const hmac = (key: Buffer, text: string): Buffer => createHmac('sha256', key).update(text).digest();
    const key = scope.split('/').reduce(hmac, Buffer.from(`AWS4${anna.secret}`));
    const fields = {
      'x-amz-algorithm': 'AWS4-HMAC-SHA256',
      'x-amz-credential': `${anna.id}/${scope}`,
      'x-amz-date': timestamp,
    };
    return postForm(bucket, fields, (policy) => ({ 'x-amz-signature': hmac(key, policy).toString('hex') }));
  }

  const UPLOADS: Readonly<Record<string, (bucket: string) => Promise<{ status: number }>>> = {
    anonymous: (bucket) => gateway.sendWithToken('PUT', `${bucket}/a`),
    bearer: (bucket) => gateway.sendWithToken('PUT', `${bucket}/a`, { key: `${anna.id}:${anna.secret}` }),
    header: (bucket) => gateway.send('PUT', `${bucket}/a`, { credential: anna }),
    'V2 header': (bucket) => {
      const date = new Date().toUTCString();
      const authorization = `AWS ${anna.id}:${signV2(`PUT\n\n\n\nx-amz-date:${date}\n${bucket}/a`)}`;
      return gateway.sendWithToken('PUT', `${bucket}/a`, { headers: { authorization, 'x-amz-date': date } });
    },
    URL: (bucket) => gateway.sendWithToken('PUT', `${bucket}/a?${presign(`${bucket}/a`)}`),
    'V2 URL': (bucket) => {
      const Expires = '4000000000';
      const query = { AWSAccessKeyId: anna.id, Expires, Signature: signV2(`PUT\n\n\n${Expires}\n${bucket}/a`) };
      return gateway.sendWithToken('PUT', `${bucket}/a?${new URLSearchParams(query).toString()}`);
    },
    form: (bucket) => postV4Form(bucket, 0),
    'old form': (bucket) => postV4Form(bucket, 3_600_000),
    'postdated form': (bucket) => postV4Form(bucket, -3_600_000),
    'V2 form': (bucket) => postForm(bucket, {}, (policy) => ({ awsaccesskeyid: anna.id, signature: signV2(policy) })),
  };

  test.each<[object, string[]]>([
    [{ StringEquals: { 's3:authType': 'REST-HEADER' } }, ['bearer', 'header', 'V2 header']],
    [{ StringEquals: { 's3:authType': 'REST-QUERY-STRING' } }, ['URL', 'V2 URL']],
    [{ StringEquals: { 's3:authType': 'POST' } }, ['form', 'old form', 'postdated form', 'V2 form']],
    [
      { StringNotEquals: { 's3:signatureversion': 'AWS4-HMAC-SHA256' } },
      ['anonymous', 'bearer', 'V2 header', 'V2 URL', 'V2 form'],
    ],
    [{ StringEquals: { 's3:signatureversion': 'AWS' } }, ['V2 header', 'V2 URL', 'V2 form']],
    [{ NumericGreaterThan: { 's3:signatureAge': 600_000 } }, ['V2 URL', 'old form', 'postdated form', 'V2 form']],
    [{ NumericLessThan: { 's3:signatureAge': 600_000 } }, ['URL', 'form']],
  ])('a Deny with %j covers %j', async (Condition, expected) => {
    const bucket = await createBucket();
    await putPolicy(bucket, {}, { Effect: 'Deny', Condition });
    const denied: string[] = [];
    for (const [name, upload] of Object.entries(UPLOADS)) if ((await upload(bucket)).status >= 300) denied.push(name);
    expect(denied).toEqual(expected);
  });

  test('the signature of a presigned URL is not valid in a header', async () => {
    const bucket = await createBucket();
    await putPolicy(bucket, {});
    const [query = '', signature = ''] = presign(`${bucket}/a`).split('&X-Amz-Signature=');
    const field = (name: string): string => new URLSearchParams(query).get(`X-Amz-${name}`) ?? '';
    const headers = {
      authorization: `AWS4-HMAC-SHA256 Credential=${field('Credential')}, SignedHeaders=host, Signature=${signature}`,
      'x-amz-date': field('Date'),
      'x-amz-content-sha256': 'UNSIGNED-PAYLOAD',
    };
    expect((await gateway.sendWithToken('PUT', `${bucket}/a?${query}`, { headers })).status).toBe(400);
  });

  test('a Deny of presigned URLs does not prevent lifecycle rules', async () => {
    const bucket = await createBucket();
    const Condition = { StringNotEquals: { 's3:authType': 'REST-HEADER' } };
    await putPolicy(bucket, {}, { Effect: 'Deny', Condition });
    const body =
      '<LifecycleConfiguration><Rule><Status>Enabled</Status><Prefix/>' +
      '<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>';
    expect((await gateway.send('PUT', `${bucket}?lifecycle`, { credential: anna, body })).code).toBeNull();
  });
});

describe('a leading slash', () => {
  const TOKEN = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;

  /** Returns the path of a bucket that has the objects "a" and "/a". */
  async function createLiteralBucket(leadingSlash: 'literal' | 'retained'): Promise<string> {
    const name = `bucket-${++bucketCount}`;
    await gateway.store.buckets.create(name, { owner: 'root', leadingSlash }, true);
    await expectOk('PUT', `/${name}/a`, 'plain');
    await expectOk('PUT', `/${name}//a`, 'literal');
    return `/${name}`;
  }

  test('is kept by dht node', async () => {
    const node = await S3Gateway.start();
    for (const path of ['/files', '/files//a']) await node.send('PUT', path);
    const { text } = await node.send('GET', '/files');
    await node.stop();
    expect(findAll(text, 'Key')).toEqual(['/a']);
  });

  test('is dropped by every operation on a key', async () => {
    const bucket = await createBucket();
    expect((await expectOk('GET', `${bucket}//a`)).text).toBe('plain');
    await expectOk('PUT', `${bucket}///put//b`);
    await expectOk('PUT', '//hosted', '', { host: `${bucket.slice(1)}.s3.test` });
    await expectOk('PUT', `${bucket}//copy`, '', { 'x-amz-copy-source': `${bucket}//a` });
    const body = new FormData();
    body.set('key', '/form');
    body.set('file', new Blob(['x']));
    await gateway.sendWithToken('POST', bucket, { key: TOKEN, body });
    const [id] = findAll((await expectOk('POST', `${bucket}//parts?uploads`)).text, 'UploadId');
    const { etag } = (await expectOk('PUT', `${bucket}//parts?partNumber=1&uploadId=${id}`, 'x')).headers;
    const parts = `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
    await expectOk('POST', `${bucket}//parts?uploadId=${id}`, `${parts}</CompleteMultipartUpload>`);
    expect(await listKeys(bucket)).toEqual(['a', 'copy', 'form', 'hosted', 'parts', 'put/b']);
    await expectOk('POST', `${bucket}?delete`, toDeleteXml('/a', '/copy', '/form', '/hosted', '/parts'));
    await expectOk('DELETE', `${bucket}//put/b`);
    // This names the key "/", never the bucket.
    await expectOk('DELETE', `${bucket}//`);
    expect(await listKeys(bucket)).toEqual([]);
  });

  test('is dropped by /v1', async () => {
    const bucket = await createBucket();
    await gateway.sendWithToken('PUT', `/v1/objects${bucket}//b`, { key: TOKEN, body: 'x' });
    await gateway.sendWithToken('DELETE', `/v1/objects${bucket}//a`, { key: TOKEN });
    expect(await listKeys(bucket)).toEqual(['b']);
  });

  test('is not dropped from a prefix', async () => {
    const bucket = await createBucket();
    expect(findAll((await expectOk('GET', `${bucket}?prefix=%2F`)).text, 'Key')).toEqual([]);
  });

  test.each([
    ['PUT', '//'],
    ['POST', '///?uploads'],
    ['DELETE', '//'],
    ['PUT', '//b?dht-import&versionId=1'],
    ['POST', '//b?dht-import-uploads'],
    ['DELETE', '//a?dht-import&versionId=1'],
    ['GET', '//?dht-import&versionId=1'],
  ])('is never stored or merged: %s %s is rejected', async (method, target) => {
    const bucket = await createBucket({ 'x-amz-bucket-object-lock-enabled': 'true' });
    expect((await gateway.send(method, bucket + target)).text).toContain('The bucket drops leading slashes');
  });

  test.each(['literal', 'retained'] as const)('is kept by a %s bucket, whatever it stores', async (setting) => {
    const bucket = await createLiteralBucket(setting);
    await expectOk('POST', `${bucket}?delete`, toDeleteXml('/a', '/a'));
    await expectOk('DELETE', `${bucket}//a`);
    await expectOk('PUT', `${bucket}//b`);
    expect(await listKeys(bucket)).toEqual(['/b', 'a']);
  });

  test("of a copy source follows the source's bucket", async () => {
    const [dropping, literal] = [await createBucket(), await createLiteralBucket('literal')];
    await expectOk('PUT', `${dropping}/copy`, '', { 'x-amz-copy-source': `${literal}//a` });
    await expectOk('PUT', `${literal}/copy`, '', { 'x-amz-copy-source': `${dropping}//a` });
    expect((await expectOk('GET', `${dropping}/copy`)).text).toBe('literal');
    expect((await expectOk('GET', `${literal}/copy`)).text).toBe('plain');
  });

  test.each([
    ['literal', 200],
    ['retained', 403],
  ] as const)('in a Deny covers the key without it only after a migration: %s', async (setting, status) => {
    const bucket = await createLiteralBucket(setting);
    await putPolicy(bucket, {}, { Effect: 'Deny', Resource: `arn:aws:s3:::${bucket.slice(1)}//a` });
    expect(await getStatus('GET', `${bucket}/a`)).toBe(status);
  });

  test.each([
    (arn: string) => [{}, { Effect: 'Deny', Resource: `${arn}/secret/*` }],
    (arn: string) => [{}, { Effect: 'Deny', Resource: `${arn}//secret/*` }],
    (arn: string) => [{ Resource: undefined, NotResource: `${arn}/secret/*` }],
    (arn: string) => [{}, { Effect: 'Deny', Resource: undefined, NotResource: `${arn}/a` }],
  ])('gets around no restriction (%#)', async (getStatements) => {
    const bucket = await createBucket();
    await expectOk('PUT', `${bucket}//secret/new`);
    await putPolicy(bucket, ...getStatements(`arn:aws:s3:::${bucket.slice(1)}`));
    for (const key of ['secret/new', '/secret/new', '//secret/new']) {
      const copy = await getStatus('PUT', `${bucket}/a`, { 'x-amz-copy-source': `${bucket}/${key}` });
      expect([await getStatus('GET', `${bucket}/${key}`), copy]).toEqual([403, 403]);
      const { text } = await gateway.send('POST', `${bucket}?delete`, { credential: anna, body: toDeleteXml(key) });
      expect(text).toContain('AccessDenied');
    }
    expect(await getStatus('GET', `${bucket}//a`)).toBe(200);
  });

  test.each(['/a//*', '/*//b', 'a/b'])(
    'gets around no Deny of %s with the inner slashes that it loses',
    async (key) => {
      const bucket = await createBucket();
      await expectOk('PUT', `${bucket}//a//b`);
      await putPolicy(bucket, {}, { Effect: 'Deny', Resource: `arn:aws:s3:::${bucket.slice(1)}/${key}` });
      expect(await getStatus('GET', `${bucket}//a//b`)).toBe(403);
      expect(await getStatus('GET', `${bucket}/a`)).toBe(200);
    },
  );

  test('does not let a lifecycle rule get around a Deny', async () => {
    const bucket = await createBucket();
    await putPolicy(bucket, {}, { Effect: 'Deny', Resource: `arn:aws:s3:::${bucket.slice(1)}//secret/*` });
    const put = async (prefix: string): Promise<string | null> => {
      const body =
        `<LifecycleConfiguration><Rule><Status>Enabled</Status><Prefix>${prefix}</Prefix>` +
        '<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>';
      return (await gateway.send('PUT', `${bucket}?lifecycle`, { credential: anna, body })).code;
    };
    expect([await put('sec'), await put('tmp')]).toEqual(['AccessDenied', null]);
  });

  test('does not extend an Allow to a stored key', async () => {
    const bucket = await createLiteralBucket('retained');
    await putPolicy(bucket, { Resource: `arn:aws:s3:::${bucket.slice(1)}/a` });
    expect(await getStatus('GET', `${bucket}//a`)).toBe(403);
  });

  test.each(['/a', '//a'])('does not hide a copy source from a condition on %s', async (source) => {
    const bucket = await createBucket();
    await putPolicy(
      bucket,
      {},
      { Effect: 'Deny', Condition: { StringEquals: { 's3:x-amz-copy-source': bucket + source } } },
    );
    expect(await getStatus('PUT', `${bucket}/b`, { 'x-amz-copy-source': `${bucket}//a` })).toBe(403);
  });
});

describe('a bucket policy that is written for MinIO', () => {
  const createPolicy = (bucket: string, ...statements: readonly object[]): string => {
    const base = { Effect: 'Allow', Principal: '*', Resource: `arn:aws:s3:::${bucket.slice(1)}/*` };
    return JSON.stringify({ Statement: statements.map((elements) => ({ ...base, ...elements })) }, null, 2);
  };
  const tryAsAnna = async (path: string, server = gateway, credential = anna): Promise<number> =>
    (await server.send('GET', path, { credential })).status;
  const DENIAL = [{ Action: 's3:*' }, { Effect: 'Deny', Action: 's3:GetObject' }];

  test('denies requests with a version ID too, and reads back as written', async () => {
    const bucket = await createBucket();
    const policy = createPolicy(bucket, ...DENIAL);
    await expectOk('PUT', `${bucket}?policy`, policy);
    expect(await tryAsAnna(`${bucket}/a?versionId=null`)).toBe(403);
    expect((await expectOk('GET', `${bucket}?policy`)).text).toBe(policy);
  });

  test('keeps the translation of a conversion until it changes', async () => {
    const bucket = await createBucket();
    const forAnna = { Principal: { AWS: 'arn:aws:iam:::user/anna' }, Action: 's3:GetObject' };
    const policy = createPolicy(bucket, forAnna, { Action: 's3:PutObject' });
    await expectOk('PUT', `${bucket}?policy`, policy, { 'x-amz-dht-minio-policy': 'true' });
    expect((await expectOk('GET', `${bucket}?policy`)).text).toBe(policy);
    await expectOk('PUT', `${bucket}?policy`, JSON.stringify(JSON.parse(policy)));
    expect(await tryAsAnna(`${bucket}/a`)).toBe(403);
    await expectOk('PUT', `${bucket}?policy`, createPolicy(bucket, forAnna));
    expect([await tryAsAnna(`${bucket}/a`), await tryAsAnna(`${bucket}/a?versionId=null`)]).toEqual([200, 403]);
  });

  test("has AWS's semantics under `dht node`", async () => {
    const node = await S3Gateway.start();
    try {
      for (const path of ['/files', '/files/a']) await node.send('PUT', path);
      await node.send('PUT', '/files?policy', { body: createPolicy('/files', ...DENIAL) });
      expect(await tryAsAnna('/files/a?versionId=null', node, await node.addUser('anna'))).toBe(200);
    } finally {
      await node.stop();
    }
  });
});

test("MinIO's replication is refused when it checks its target, and when it writes", async () => {
  const bucket = await createBucket({ 'x-amz-bucket-object-lock-enabled': 'true' });
  const headers = { 'user-agent': 'MinIO (linux; amd64) minio-go/v7.0.83 minio-replication-target/RELEASE.2025-01-20' };
  // MinIO reports any other error of its first check as an outage, which mc retries.
  expect((await gateway.send('HEAD', bucket, { headers })).status).toBe(404);
  for (const [method, target] of [
    ['GET', '?versioning'],
    ['DELETE', '/a'],
  ] as const) {
    const { status, text } = await gateway.send(method, bucket + target, { headers });
    expect([status, text]).toEqual([501, expect.stringContaining('mc mirror --watch')]);
  }
});

test("MinIO's batch replication is refused when it validates the job", async () => {
  const bucket = await createBucket();
  const headers = { 'user-agent': 'MinIO (linux; amd64) minio-go/v7.0.83 minio-batch-jobs/v1' };
  const { status, text } = await gateway.send('GET', `${bucket}?versioning`, { headers });
  expect([status, text]).toEqual([501, expect.stringMatching(/batch.*mc mirror/)]);
});

/** A Deny of an action binds every other operation that has the same effect, even for an administrator. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Credential } from '../../src/iam/identity/identities.ts';
import { S3Gateway } from '../support/s3-gateway.ts';

let gateway: S3Gateway;
let userCount = 0;

const IDENTITY = { 'x-amz-dht-last-modified': '2020-01-01T00:00:00Z', 'x-amz-dht-etag': 'etag' };
const toLifecycle = (action: string, prefix = ''): string =>
  `<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter><Prefix>${prefix}</Prefix></Filter>` +
  `${action}</Rule></LifecycleConfiguration>`;
const EXPIRE = '<Expiration><Days>1</Days></Expiration>';
const REPLICATION =
  '<ReplicationConfiguration><Role></Role><Rule><Status>Enabled</Status><Filter></Filter>' +
  '<Destination><Bucket>arn:aws:s3:::far/copy</Bucket></Destination></Rule></ReplicationConfiguration>';

async function addAdmin(denial: object): Promise<Credential> {
  const name = `admin-${++userCount}`;
  const Statement = [{ Effect: 'Deny', ...denial }];
  await gateway.identities.policies.save({ name, document: JSON.stringify({ Statement }) }, 'create');
  const user = { name, grants: [], mayCreateBuckets: false, roles: ['admin'], policies: [name] } as const;
  await gateway.identities.saveUser(user, 'create');
  return await gateway.identities.createKey(name, { credential: null, expiresMs: null });
}

beforeAll(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/vault', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
});

afterAll(() => gateway.stop());

test.each([
  { request: 'GET /a?dht-import&versionId=v', action: 'GetObjectVersion' },
  { request: 'GET /a?dht-import&versionId=v', action: 'GetObjectRetention' },
  { request: 'PUT /a?dht-import&versionId=v', action: 'PutObject', headers: IDENTITY },
  { request: 'PUT /a?dht-import&versionId=null', action: 'DeleteObjectVersion', headers: IDENTITY },
  { request: 'POST /a?dht-import&versionId=m', action: 'DeleteObject' },
  { request: 'DELETE /a?dht-import&versionId=v', action: 'DeleteObjectVersion' },
  { request: 'PUT /a?dht-import-protection&versionId=v', action: 'PutObjectLegalHold' },
  { request: 'PUT /a?dht-import-protection&versionId=v', action: 'PutObjectRetention' },
  { request: 'PUT /a?dht-import-protection&versionId=v', action: 'BypassGovernanceRetention' },
  { request: 'PUT /a?dht-import-protection&versionId=v', action: 'PutObjectVersionTagging' },
  { request: 'POST /a?dht-import-uploads', action: 'PutObject' },
  { request: 'POST /a?dht-import-upload=id&versionId=v', action: 'PutObject' },
  { request: 'DELETE /a?dht-import-upload=id', action: 'AbortMultipartUpload' },
  { request: 'PUT /a?tagging', action: 'DeleteObjectTagging', body: '<Tagging><TagSet></TagSet></Tagging>' },
  { request: 'PUT ?lifecycle', action: 'DeleteObject', body: toLifecycle(EXPIRE) },
  {
    request: 'PUT ?lifecycle',
    action: 'DeleteObjectVersion',
    body: toLifecycle('<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>'),
  },
  { request: 'PUT ?replication', action: 'GetObject', body: REPLICATION },
  {
    request: 'PUT ?notification',
    action: 'ListBucket',
    body:
      '<NotificationConfiguration><QueueConfiguration><Queue>arn:minio:sqs::hook:webhook</Queue>' +
      '<Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>',
  },
])('$request obeys a Deny of s3:$action', async ({ request, action, headers = {}, body = '' }) => {
  const [method = '', target = ''] = request.split(' ');
  const sendIfDenied = async (bucket: string): Promise<string | null> => {
    const Resource = [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/a*`];
    const credential = await addAdmin({ Action: `s3:${action}`, Resource });
    return (await gateway.send(method, `/vault${target}`, { credential, headers, body })).code;
  };
  expect(await sendIfDenied('vault')).toBe('AccessDenied');
  expect(await sendIfDenied('other')).not.toBe('AccessDenied');
});

test("completing an import upload obeys a Deny of the upload's legal hold", async () => {
  const headers = { 'x-amz-object-lock-legal-hold': 'ON' };
  const { text } = await gateway.send('POST', '/vault/large?dht-import-uploads', { headers });
  const id = /<UploadId>(.*?)</.exec(text)?.[1] ?? '';
  const part = await gateway.send('PUT', `/vault/large?uploadId=${id}&partNumber=1`, { body: 'x' });
  const body =
    `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>${String(part.headers.etag)}</ETag></Part>` +
    '</CompleteMultipartUpload>';
  const complete = async (init: object): Promise<string | null> =>
    (
      await gateway.send('POST', `/vault/large?dht-import-upload=${id}&versionId=v`, {
        ...init,
        headers: IDENTITY,
        body,
      })
    ).code;
  const credential = await addAdmin({ Action: 's3:PutObjectLegalHold', Resource: '*' });
  expect([await complete({ credential }), await complete({})]).toEqual(['AccessDenied', null]);
});

test.each([
  { denial: { Resource: 'arn:aws:s3:::vault/logs/keep' }, code: 'AccessDenied' },
  { denial: { Resource: 'arn:aws:s3:::*.pdf' }, code: 'AccessDenied' },
  { denial: { Resource: 'arn:aws:s3:::vault/data/*' }, code: null },
  { denial: { NotResource: 'arn:aws:s3:::vault/logs/*' }, code: null },
  { denial: { NotResource: ['arn:aws:s3:::vault/logs/', 'arn:aws:s3:::vault/logs/tmp/*'] }, code: 'AccessDenied' },
  { denial: { Resource: '*', Condition: { Null: { 's3:ExistingObjectTag/keep': 'false' } } }, code: 'AccessDenied' },
  { denial: { Resource: '*', Condition: { IpAddress: { 'aws:SourceIp': '10.0.0.0/8' } } }, code: null },
])('a lifecycle rule is rejected if $denial may cover a key under its prefix', async ({ denial, code }) => {
  await gateway.send('DELETE', '/vault?lifecycle');
  const credential = await addAdmin({ Action: 's3:DeleteObject', ...denial });
  const body = toLifecycle(EXPIRE, 'logs/');
  expect((await gateway.send('PUT', '/vault?lifecycle', { credential, body })).code).toBe(code);
});

test('a Deny in the bucket policy stops a new lifecycle rule, but not keeping an existing one', async () => {
  const credential = await gateway.addUser('anna', [{ resource: 'logs/', permissions: ['administer'] }]);
  const Statement = [{ Effect: 'Deny', Principal: '*', Action: 's3:DeleteObject', Resource: 'arn:aws:s3:::logs/*' }];
  await gateway.send('PUT', '/logs');
  await gateway.send('PUT', '/logs?policy', { body: JSON.stringify({ Statement }) });
  const put = async (init: object): Promise<number> =>
    (await gateway.send('PUT', '/logs?lifecycle', { ...init, body: toLifecycle(EXPIRE) })).status;
  expect([await put({ credential }), await put({}), await put({ credential })]).toEqual([403, 200, 200]);
});

/** A Deny of an action binds every other operation that has the same effect, even for an administrator. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { S3Gateway } from '../../support/s3-gateway.ts';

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

test('an import cannot remove a legal hold by omitting it if setting it to OFF is denied', async () => {
  const hold = { 'x-amz-object-lock-legal-hold': 'ON' };
  await gateway.send('PUT', '/vault/held?dht-import&versionId=v', { headers: { ...IDENTITY, ...hold } });
  const Condition = { StringEquals: { 's3:object-lock-legal-hold': 'OFF' } };
  const credential = await addAdmin({ Action: 's3:PutObjectLegalHold', Resource: '*', Condition });
  const protect = async (headers: Record<string, string>): Promise<string | null> =>
    (await gateway.send('PUT', '/vault/held?dht-import-protection&versionId=v', { credential, headers })).code;
  expect([await protect(hold), await protect({})]).toEqual([null, 'AccessDenied']);
});

test('an import, which skips the default retention, obeys a Deny of s3:PutObjectRetention', async () => {
  const configuration =
    '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>' +
    '<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>';
  await gateway.send('PUT', '/worm', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  expect((await gateway.send('PUT', '/worm?object-lock', { body: configuration })).status).toBe(200);
  const credential = await addAdmin({ Action: 's3:PutObjectRetention', Resource: '*' });
  const send = async (method: string, target: string, headers = {}, body = ''): Promise<string | null> =>
    (await gateway.send(method, target, { credential, headers, body })).code;
  expect(await send('PUT', '/worm/a?dht-import&versionId=v', IDENTITY)).toBe('AccessDenied');
  const id = /<UploadId>(.*?)</.exec((await gateway.send('POST', '/worm/a?dht-import-uploads')).text)?.[1] ?? '';
  const parts =
    '<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>e</ETag></Part></CompleteMultipartUpload>';
  expect(await send('POST', `/worm/a?dht-import-upload=${id}&versionId=v`, IDENTITY, parts)).toBe('AccessDenied');
  expect(await send('PUT', '/worm/a')).toBeNull();
  expect(await send('PUT', '/vault/plain?dht-import&versionId=v', IDENTITY)).toBeNull();
});

test.each(['GetObject', 'PutObject', 'DeleteObject'])(
  'a replication destination that is another bucket or its copy obeys its Deny of s3:%s',
  async (action) => {
    await gateway.send('PUT', '/scratch');
    const { buckets } = gateway.store;
    const replication = { role: '', destination: { target: 'far', bucket: 'backup' }, rules: [], configuredMs: 0 };
    await buckets.update(await buckets.get('vault'), () => ({ replication }));
    const credential = await addAdmin({ Action: `s3:${action}`, Resource: 'arn:aws:s3:::vault/*' });
    // Even a disabled rule selects the copy from which "dht replication restore" reads.
    const replicate = async (destination: string): Promise<string | null> => {
      const body = REPLICATION.replace('copy', destination).replace('Enabled', 'Disabled');
      return (await gateway.send('PUT', '/scratch?replication', { credential, body })).code;
    };
    expect([await replicate('vault'), await replicate('backup')]).toEqual(['AccessDenied', 'AccessDenied']);
    expect(await replicate('copy')).not.toBe('AccessDenied');
    await buckets.update(await buckets.get('vault'), () => ({ replication: null }));
  },
);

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

test.each([
  { action: 'DeleteObject', prefix: 'logs/', status: 403 },
  { action: 'GetObjectTagging', prefix: 'data/', status: 403 },
  { action: 'DeleteObject', prefix: 'data/', status: 200 },
])('importing or resuming rules returns $status if s3:$action is denied on $prefix', async (row) => {
  const { buckets } = gateway.store;
  await gateway.send('PUT', '/held');
  await gateway.send('PUT', '/held?lifecycle', { body: toLifecycle(EXPIRE, 'logs/') });
  const rules = [{ id: null, priority: 0, isEnabled: true, prefix: '', replicatesDeletes: false, sinceMs: null }];
  const replication = { role: '', destination: { target: 'far', bucket: 'held' }, rules, configuredMs: 0 };
  await buckets.update(await buckets.get('held'), () => ({ replication, replicationHold: 'held' }));
  const file = JSON.parse((await gateway.send('POST', '/v1/config/export')).text) as object;
  const credential = await addAdmin({ Action: `s3:${row.action}`, Resource: `arn:aws:s3:::held/${row.prefix}*` });
  const imported = await gateway.send('POST', '/v1/config/import', { credential, body: JSON.stringify({ file }) });
  const resumed = await gateway.send('POST', '/v1/buckets/held/replication/resume', { credential });
  expect([imported.status, resumed.status === 403]).toEqual([row.status, row.status === 403]);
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

test.each([
  { Action: 's3:*', Resource: ['', '/*'], Condition: { Bool: { 'aws:SecureTransport': 'true' } } },
  { Action: 's3:PutObject', Resource: ['/*'], Condition: { Null: { 's3:x-amz-server-side-encryption': 'true' } } },
  { Action: ['s3:DeleteObject', 's3:DeleteObjectVersion'], Resource: ['/keep/*'] },
])('a Deny of $Action that covers none of its effects does not stop a rule', async (denial) => {
  const bucket = `typical-${userCount}`;
  const statement = { ...denial, Resource: denial.Resource.map((suffix) => `arn:aws:s3:::${bucket}${suffix}`) };
  const admin = await addAdmin(statement);
  const owner = await gateway.addUser(bucket, [{ resource: `${bucket}/`, permissions: ['administer'] }]);
  await gateway.send('PUT', `/${bucket}`);
  const policy = JSON.stringify({ Statement: [{ Effect: 'Deny', Principal: '*', ...statement }] });
  expect((await gateway.send('PUT', `/${bucket}?policy`, { body: policy })).code).toBeNull();
  const put = async (setting: string, credential: Credential, body: string): Promise<string | null> =>
    (await gateway.send('PUT', `/${bucket}?${setting}`, { credential, body })).code;
  expect(await put('lifecycle', owner, toLifecycle(EXPIRE, 'logs/'))).toBeNull();
  expect(await put('lifecycle', admin, toLifecycle(EXPIRE, 'tmp/'))).toBeNull();
  expect(await put('replication', admin, REPLICATION)).not.toBe('AccessDenied');
});

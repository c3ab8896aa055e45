/** Fills a MinIO with one example of everything that a conversion must carry. The data compresses well. */
import { hash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { formatCompletion } from '../../../src/common/s3-client/s3-client.ts';
import { findElements, parseXmlResponse } from '../../../src/common/s3-client/xml-response.ts';
import { ROOT_KEY, type MinioRequest, type RealMinio } from './real-minio.ts';

export const KEY_LIKE_PART = 'a/00000000-1111-2222-3333-444444444444/part.1';
/** Keys of the bucket "plain" that MinIO's listing hides. */
export const HIDDEN_KEYS = [KEY_LIKE_PART, 'a/b', 'a/b/c'];
export const USER_KEY = { accessKeyId: 'alice', secretAccessKey: 'alice-secret' };

const MIB = 2 ** 20;
const UNTIL = '2099-01-02T03:04:05.000Z';
const PATTERN = Buffer.from(Array.from({ length: 251 }, (_, i) => i));
export const createData = (size: number): Buffer => Buffer.alloc(size, PATTERN);
export const formatTagging = (key: string, value: string): string =>
  `<Tagging><TagSet><Tag><Key>${key}</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;
export const formatPolicy = (...Statement: readonly object[]): string =>
  JSON.stringify({ Version: '2012-10-17', Statement });

/** Creates the buckets "plain", "versioned", "locked" and "empty", identities, and an incomplete upload. */
export async function populate(minio: RealMinio): Promise<void> {
  await minio.send('PUT', 'empty');
  await populatePlain(minio);
  await populateVersioned(minio);
  await populateLocked(minio);
  await populateIdentities(minio);
}

async function populatePlain(minio: RealMinio): Promise<void> {
  const put = (key: string, message: MinioRequest): Promise<unknown> => minio.send('PUT', `plain/${key}`, message);
  await minio.send('PUT', 'plain');
  for (const key of ['a', 'a.txt', 'a0', 'dir/file', 'é +%&?#/😀', '\uFFFD', '😀', ...HIDDEN_KEYS, 'deleted'])
    await put(key, { body: key });
  await minio.send('DELETE', 'plain/deleted');
  for (const key of ['zero', 'dir/', 'lone/']) await put(key, {});
  await put('blocks', { body: createData(2 * MIB + 1) });
  await put('shrunk', { body: createData(MIB) });
  await put('shrunk', { body: 'x' });
  const headers = {
    'content-type': 'text/plain; charset=utf-8',
    'content-encoding': 'gzip',
    'content-language': 'de',
    'content-disposition': 'attachment; filename="a b.txt"',
    'cache-control': 'no-cache',
    expires: 'Fri, 02 Jan 2099 03:04:05 GMT',
    'x-amz-meta-mixed_case': 'Some Value',
    'x-amz-meta-empty': '',
    'x-amz-meta-raw': Buffer.from('bär').toString('latin1'),
    'x-amz-meta-encoded': '=?UTF-8?B?YsOkcg==?=',
    'x-amz-website-redirect-location': '/other',
    'x-amz-tagging': 'b=1%2B1&a=x%20y&c=',
    'x-amz-storage-class': 'REDUCED_REDUNDANCY',
    'x-amz-checksum-sha256': hash('sha256', 'described', 'base64'),
  };
  await put('described', { body: 'described', headers });
  await put('vague', { headers: { expires: '0', 'x-amz-storage-class': 'STANDARD' } });
  const replace = { 'x-amz-metadata-directive': 'REPLACE', 'x-amz-meta-copied': 'yes' };
  for (const key of ['blocks', 'a0']) await put(key, { headers: { 'x-amz-copy-source': `plain/${key}`, ...replace } });
  // The release of 2024-02 cannot read such a copy of an inline object by its version ID.
  const { status } = await minio.try('HEAD', 'plain/a0', { query: { versionId: 'null' } });
  if (status !== 200) await put('a0', { body: 'a0' });
  await upload(minio, 'plain/gaps', { 2: createData(5 * MIB + 3), 7: createData(10) }, false);
  await upload(minio, 'plain/composite', { 1: createData(100) }, true);
  await minio.send('POST', 'plain/incomplete', { query: { uploads: '' } });
  const anonymous = { Principal: { AWS: ['*'] }, Action: ['s3:GetObject'] };
  const policy = formatPolicy(
    { Effect: 'Allow', ...anonymous, Resource: ['arn:aws:s3:::plain/*'] },
    { Effect: 'Deny', ...anonymous, Resource: ['arn:aws:s3:::plain/dir/*'] },
  );
  await minio.send('PUT', 'plain', { query: { policy: '' }, body: policy });
  await minio.send('PUT', 'plain', { query: { tagging: '' }, body: formatTagging('team', 'storage') });
  const quota = JSON.stringify({ quota: 2 ** 30, quotatype: 'hard' });
  await minio.send('PUT', 'minio/admin/v3/set-bucket-quota', { query: { bucket: 'plain' }, body: quota });
}

export async function upload(
  minio: RealMinio,
  object: string,
  parts: Readonly<Record<number, Buffer>>,
  hasChecksum: boolean,
): Promise<void> {
  const headers = hasChecksum ? { 'x-amz-checksum-algorithm': 'SHA1' } : {};
  const created = await minio.send('POST', object, { query: { uploads: '' }, headers });
  const uploadId = findElements(parseXmlResponse(created.body), 'UploadId')[0]?.text ?? '';
  const manifest = [];
  for (const [partNumber, body] of Object.entries(parts)) {
    const sha1 = hash('sha1', body, 'base64');
    const checksum = hasChecksum ? { 'x-amz-checksum-sha1': sha1 } : {};
    const response = await minio.send('PUT', object, { query: { uploadId, partNumber }, headers: checksum, body });
    manifest.push({
      PartNumber: partNumber,
      ETag: response.headers.etag ?? '',
      ...(hasChecksum && { ChecksumSHA1: sha1 }),
    });
  }
  await minio.send('POST', object, { query: { uploadId }, body: formatCompletion(manifest) });
}

async function populateVersioned(minio: RealMinio): Promise<void> {
  const setVersioning = (status: string): Promise<unknown> => {
    const body = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
    return minio.send('PUT', 'versioned', { query: { versioning: '' }, body });
  };
  const put = async (key: string, body: string | Buffer): Promise<string> =>
    String((await minio.send('PUT', `versioned/${key}`, { body })).headers['x-amz-version-id']);
  await minio.send('PUT', 'versioned');
  await put('history', 'before versioning');
  await put('suspended', 'before versioning');
  await setVersioning('Enabled');
  const tagged = await put('history', createData(300_000));
  const removed = await put('history', 'removed');
  await minio.send('DELETE', 'versioned/history');
  await put('history', 'current');
  await minio.send('DELETE', 'versioned/history', { query: { versionId: removed } });
  await minio.send('PUT', 'versioned/history', {
    query: { tagging: '', versionId: tagged },
    body: formatTagging('k', 'v'),
  });
  await put('suspended', 'versioned');
  await put('folder/', '');
  await setVersioning('Suspended');
  await minio.send('DELETE', 'versioned/suspended');
  const rule =
    '<ID>old</ID><Status>Enabled</Status><Filter><Prefix>tmp/</Prefix></Filter>' +
    '<Expiration><Days>30</Days></Expiration>';
  const body = `<LifecycleConfiguration><Rule>${rule}</Rule></LifecycleConfiguration>`;
  await minio.send('PUT', 'versioned', { query: { lifecycle: '' }, body });
}

async function populateLocked(minio: RealMinio): Promise<void> {
  await minio.send('PUT', 'locked', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  const headers = { 'x-amz-object-lock-mode': 'COMPLIANCE', 'x-amz-object-lock-retain-until-date': UNTIL };
  await minio.send('PUT', 'locked/at-upload', {
    body: '1',
    headers: { ...headers, 'x-amz-object-lock-legal-hold': 'ON' },
  });
  await minio.send('PUT', 'locked/later', { body: '2' });
  const retention = `<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>${UNTIL}</RetainUntilDate></Retention>`;
  await minio.send('PUT', 'locked/later', { query: { retention: '' }, body: retention });
  const hold = '<LegalHold><Status>OFF</Status></LegalHold>';
  await minio.send('PUT', 'locked/later', { query: { 'legal-hold': '' }, body: hold });
  const body =
    '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>' +
    '<Mode>GOVERNANCE</Mode><Days>2</Days></DefaultRetention></Rule></ObjectLockConfiguration>';
  await minio.send('PUT', 'locked', { query: { 'object-lock': '' }, body });
  await minio.send('PUT', 'locked/by-default', { body: '3' });
}

async function populateIdentities(minio: RealMinio): Promise<void> {
  const admin = (call: string, query: Readonly<Record<string, string>>, body = ''): Promise<unknown> =>
    minio.send('PUT', `minio/admin/v3/${call}`, { query, body });
  const read = { Action: ['s3:GetObject'], Resource: ['arn:aws:s3:::locked/*'] };
  await admin('add-canned-policy', { name: 'no-locked' }, formatPolicy({ Effect: 'Deny', ...read }));
  await minio.mc(`admin user add m ${USER_KEY.accessKeyId} ${USER_KEY.secretAccessKey}`);
  await minio.mc('admin user add m bob bob-secret');
  await admin('set-user-status', { accessKey: 'bob', status: 'disabled' });
  await admin('update-group-members', {}, JSON.stringify({ group: 'staff', members: ['alice', 'bob'] }));
  await admin('set-user-or-group-policy', {
    policyName: 'readwrite,diagnostics',
    userOrGroup: 'alice',
    isGroup: 'false',
  });
  await admin('set-user-or-group-policy', { policyName: 'no-locked', userOrGroup: 'staff', isGroup: 'true' });
  writeFileSync(path.join(minio.workDirectory, 'session.json'), formatPolicy({ Effect: 'Allow', ...read }));
  const add = 'admin user svcacct add m';
  const limits = '--policy session.json --name app --description limited';
  const expiry = new Date(Date.now() + 100 * 86_400_000).toISOString().slice(0, 10);
  await minio.mc(`${add} alice --access-key limited --secret-key limited-secret ${limits} --expiry ${expiry}`);
  await minio.mc(`${add} ${ROOT_KEY.accessKeyId} --access-key of-root --secret-key of-root-secret`);
}

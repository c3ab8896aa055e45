import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { batchResponseSchema, encodeBatch, type BatchEntry } from '../../../../src/common/domain/http/import-batch.ts';
import type { Credential } from '../../../../src/iam/identity/identities.ts';
import { Endpoint } from '../../../../src/migration/copy/endpoint.ts';
import { NodeHttpClient } from '../../../../src/platform/runtime/http/node-http-client.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { MinioVolumeBuilder } from '../../../support/minio-volume-builder.ts';
import { ROOT_KEY, S3Gateway } from '../../../support/s3-gateway.ts';
import { importBuiltVolume } from '../../../support/volume-importer.ts';

const VERSIONING = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
const IDENTITY = { 'x-amz-dht-last-modified': '2020-01-01T00:00:00Z', 'x-amz-dht-etag': 'etag' };

let gateway: S3Gateway;
let builder: MinioVolumeBuilder;
beforeEach(async () => {
  gateway = await S3Gateway.start();
  builder = new MinioVolumeBuilder();
  builder.putBucket('bucket', { VersioningConfigXML: VERSIONING });
});
afterEach(async () => {
  jest.restoreAllMocks();
  await gateway.stop();
});

async function read(target: string): Promise<string> {
  const { code, text } = await gateway.send('GET', `/bucket/${target}`);
  return code ?? text;
}

/** Returns whether each entry was added. */
async function sendBatch(entries: readonly Partial<BatchEntry>[], key: Credential = ROOT_KEY): Promise<boolean[]> {
  const deps = { clock: new NodeClock(), http: new NodeHttpClient({ bytesMax: 2 ** 20 }) };
  const target = new Endpoint(deps, 'dht', [`http://${gateway.host}`], { key, region: 'us-east-1' });
  const defaults = { key: 'key', versionId: 'v', headers: IDENTITY, data: Buffer.from('imported') };
  const body = encodeBatch(entries.map((entry) => ({ ...defaults, ...entry })));
  const response = await target.send('PUT', { path: 'bucket', query: { 'dht-import-batch': '' }, body });
  return batchResponseSchema.parse(JSON.parse(response.body.toString())).map(({ isAdded }) => isAdded);
}

test('small versions need no requests of their own, also when the import is repeated', async () => {
  const metadata = { 'X-Amz-Meta-Color': 'blue', 'X-Amz-Tagging': 'a=b' };
  const ids = ['a', 'b', 'c'].map((key) => builder.putObject('bucket', key, `old ${key}`, { versionId: 'new' }));
  builder.putObject('bucket', 'a', 'new a', { versionId: 'new', metadata });
  builder.putObject('bucket', 'b', 'x'.repeat(100_000), { versionId: 'new' });
  builder.putDeleteMarker('bucket', 'c');
  const requests = jest.spyOn(NodeHttpClient.prototype, 'download');
  const uploads = jest.spyOn(NodeHttpClient.prototype, 'upload');
  for (let run = 0; run < 2; run++) expect((await importBuiltVolume(gateway, builder)).uncarried).toEqual([]);
  const urls = [...requests.mock.calls, ...uploads.mock.calls].map(([{ url }]) => url);
  expect(urls.filter((url) => url.includes('/bucket/'))).toEqual([]);
  expect([await read('a'), (await read('b')).length, await read('c')]).toEqual(['new a', 100_000, 'NoSuchKey']);
  expect(await read(`c?versionId=${ids[2] ?? ''}`)).toBe('old c');
  const { headers } = await gateway.send('HEAD', '/bucket/a');
  expect(headers).toMatchObject({ 'x-amz-meta-color': 'blue', 'x-amz-tagging-count': '1' });
});

test('a version that does not match its ETag is reported, and the others of its batch are copied', async () => {
  builder.putObject('bucket', 'bad', 'data', { metadata: { etag: '0'.repeat(32) } });
  builder.putObject('bucket', 'good', 'data');
  expect((await importBuiltVolume(gateway, builder)).uncarried).toMatchObject([{ key: 'bad' }]);
  expect([await read('bad'), await read('good')]).toEqual(['NoSuchKey', 'data']);
});

test('a copy that reads back differently is reported and deleted', async () => {
  builder.putObject('bucket', 'key', 'data');
  const { objects } = gateway.store;
  const put = objects.put.bind(objects);
  const body = { data: Buffer.from('dada'), checksumAlgorithm: null };
  jest.spyOn(objects, 'put').mockImplementation((authz, request) => put(authz, { ...request, body }));
  const { uncarried } = await importBuiltVolume(gateway, builder);
  expect(uncarried.map(({ reason }) => reason)).toEqual([expect.stringContaining('the data in dht differs')]);
  expect(await read('key')).toBe('NoSuchKey');
});

test.each([4, 200_000])('an earlier copy of %i bytes does not pass once MinIO has removed a header', async (size) => {
  const put = (metadata = {}): string =>
    builder.putObject('bucket', 'key', 'x'.repeat(size), { modifiedMs: 1_600_000_000_000, metadata });
  put({ 'content-encoding': 'gzip' });
  for (let run = 0; run < 2; run++) expect((await importBuiltVolume(gateway, builder)).uncarried).toEqual([]);
  put();
  const { uncarried } = await importBuiltVolume(gateway, builder);
  expect(uncarried.map(({ reason }) => reason)).toEqual([expect.stringContaining('content-encoding')]);
});

test('a batch neither replaces nor hides a version', async () => {
  await gateway.send('PUT', '/bucket');
  await gateway.send('PUT', '/bucket/client', { body: 'written' });
  expect(await sendBatch([{ versionId: 'null' }, { key: 'client', versionId: 'null' }])).toEqual([true, false]);
  const headers = { 'x-amz-dht-last-modified': '2021-01-01T00:00:00Z', 'x-amz-dht-etag': 'other' };
  expect(await sendBatch([{ versionId: 'null', headers, data: Buffer.from('newer') }])).toEqual([false]);
  expect([await read('key'), await read('client')]).toEqual(['imported', 'written']);
});

test('a batch stores no header that a response could not have', async () => {
  await gateway.send('PUT', '/bucket');
  const fields = [{ 'x-amz-meta-a': 'line\r\nbreak' }, { 'x-amz-meta-a b': 'c' }, {}];
  const entries = fields.map((field, i) => ({ key: `k${i}`, versionId: 'null', headers: { ...IDENTITY, ...field } }));
  expect(await sendBatch(entries)).toEqual([false, false, true]);
});

test.each(['PutObject', 'GetObject'])('a batch is for administrators, and obeys a Deny of s3:%s', async (action) => {
  await gateway.send('PUT', '/bucket');
  const { identities } = gateway;
  const Statement = [{ Effect: 'Deny', Action: `s3:${action}`, Resource: 'arn:aws:s3:::bucket/denied' }];
  await identities.policies.save({ name: 'deny', document: JSON.stringify({ Statement }) }, 'create');
  const user = { name: 'admin', grants: [], mayCreateBuckets: false, roles: ['admin'], policies: ['deny'] } as const;
  await identities.saveUser(user, 'create');
  const admin = await identities.createKey('admin', { credential: null, expiresMs: null });
  const entries = ['denied', 'allowed'].map((key) => ({ key, versionId: 'null' }));
  expect(await sendBatch(entries, admin)).toEqual([false, true]);
  await expect(sendBatch(entries, await gateway.addUser('anna'))).rejects.toMatchObject({ code: 'AccessDenied' });
});

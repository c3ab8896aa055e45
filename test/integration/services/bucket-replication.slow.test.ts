/** Replicates between two in-memory gateways. The tests run the outbox themselves, and can intercept any request. */
import { hash, randomBytes } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import type { ReplicationPageJson } from '../../../src/common/domain/http/replication-types.ts';
import type { WallMs } from '../../../src/common/domain/instant.ts';
import {
  NoResponseError,
  type HttpClientRequest,
  type HttpClientResponse,
} from '../../../src/common/ports/http-client.ts';
import { REPLICATION_SUBSCRIPTION } from '../../../src/model/buckets/replication-rules.ts';
import { createKeyUnavailableError } from '../../../src/model/encryption/key-service-client.ts';
import { ZERO_BALLOT } from '../../../src/common/domain/registers/ballot.ts';
import { RESYNC_PREFIX, toCollectionPrefix } from '../../../src/documents/reserved-names.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import type { ReplicatedBucket } from '../../../src/services/bucket-replication/replicator.ts';
import { readVerification } from '../../../src/services/bucket-replication/resync.ts';
import { planDeleteVersion } from '../../../src/model/transaction/plans.ts';
import { Transactions } from '../../../src/model/transaction/transaction.ts';
import { MinioVolumeBuilder } from '../../support/minio-volume-builder.ts';
import { createTestObjectStore } from '../../support/object-model-factory.ts';
import { putWithoutBucket } from '../../support/object-model-factory.ts';
import { ROOT_KEY, S3Gateway, type S3Response } from '../../support/s3-gateway.ts';
import { importBuiltVolume } from '../../support/volume-importer.ts';

type Interceptor = (
  request: HttpClientRequest,
  forward: () => Promise<HttpClientResponse>,
) => Promise<HttpClientResponse>;

const http = new NodeHttpClient({ bytesMax: 2 ** 20 });
const PASS: Interceptor = (_request, forward) => forward();
const OUTAGE: Interceptor = () => Promise.reject(new NoResponseError('connection refused', false));
const DELETES = '<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>';
const SSE = 'x-amz-server-side-encryption';
const IGNORE_SSE: Interceptor = async (_request, forward) => {
  const response = await forward();
  return { ...response, headers: new Map([...response.headers].filter(([name]) => name !== SSE)) };
};
const ADMIN = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;

let source: S3Gateway;
let target: S3Gateway;
let intercept: Interceptor;

const rule = (extra = '', arn = 'arn:aws:s3:::offsite/copy', status = 'Enabled'): string =>
  `<Rule><Status>${status}</Status>${extra}<Destination><Bucket>${arn}</Bucket></Destination></Rule>`;
const toConfig = (rules: string): string => `<ReplicationConfiguration>${rules}</ReplicationConfiguration>`;
const putConfig = (rules: string): Promise<S3Response> =>
  source.send('PUT', '/data?replication', { body: toConfig(rules) });
const callApi = (method: string, path: string, body: object = {}, key = ADMIN): Promise<Response> =>
  source.sendWithToken(method, `/v1/${path}`, { key, ...(method !== 'GET' && { body: JSON.stringify(body) }) });
const describeTarget = ({ host }: S3Gateway): object => ({
  endpoint: `http://${host}`,
  accessKey: ROOT_KEY.id,
  secretKey: ROOT_KEY.secret,
});
const deliver = (): Promise<number> => source.store.jobs.runDueWork();

async function put(key: string, body: string | Buffer, headers: Record<string, string> = {}): Promise<void> {
  expect((await source.send('PUT', `/data/${key}`, { body, headers })).status).toBe(200);
}

async function readCopy(key: string): Promise<string | null> {
  const { status, text } = await target.send('GET', `/copy/${key}`);
  return status === 404 ? null : text;
}

async function configure(rules = rule(DELETES)): Promise<void> {
  expect(await putConfig(rules)).toMatchObject({ status: 200 });
  await source.replication.resync.runIfDue('data');
}

async function verify(): Promise<string[]> {
  const differences: string[] = [];
  let cursor: string | null = null;
  do {
    const page = (await (
      await callApi('POST', 'buckets/data/replication/verify', { cursor })
    ).json()) as ReplicationPageJson;
    differences.push(...page.differences.map(({ kind, key }) => `${kind} ${key}`));
    cursor = page.cursor;
  } while (cursor !== null);
  return differences;
}

async function enableVersioning(): Promise<void> {
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  expect((await source.send('PUT', '/data?versioning', { body })).status).toBe(200);
}

/** Returns a function that rolls the source back to its present state, as a recovery or a snapshot restore can. */
function takeSnapshot(): () => void {
  const { entries } = source.registers;
  const saved = new Map(entries);
  return () => {
    entries.clear();
    for (const [name, entry] of saved) entries.set(name, entry);
  };
}

async function runDailyComparison(): Promise<void> {
  await source.store.documents.update(`${RESYNC_PREFIX}data`, ({ value }) => ({ ...(value as object), savedMs: 0 }));
  await source.replication.resync.runIfDue('data');
  expect(await deliver()).toBe(0);
}

beforeEach(async () => {
  intercept = PASS;
  source = await S3Gateway.start({ send: (request) => intercept(request, () => http.send(request)) });
  target = await S3Gateway.start();
  await source.send('PUT', '/data');
  await target.send('PUT', '/copy');
  expect((await callApi('PUT', 'targets/offsite', describeTarget(target))).status).toBe(200);
});
afterEach(() => Promise.all([source.stop(), target.stop()]));

describe('targets', () => {
  test('the secret key is neither listed nor stored in plaintext', async () => {
    await configure();
    const view = { name: 'offsite', endpoint: `http://${target.host}`, region: 'us-east-1', accessKey: ROOT_KEY.id };
    expect(await (await callApi('GET', 'targets')).json()).toEqual({ targets: [{ ...view, buckets: ['data'] }] });
    const stored = await source.store.documents.read(`${toCollectionPrefix('target')}offsite`);
    expect(stored?.value).toMatchObject(view);
    expect(JSON.stringify(stored?.value)).not.toContain(ROOT_KEY.secret);
  });

  test.each([
    { secretKey: 'wrong' },
    { endpoint: 'http://127.0.0.1:1' },
    { endpoint: 'http://user:password@127.0.0.1' },
    { endpoint: 'http://127.0.0.1/bucket' },
  ])('a target with %j is rejected', async (change) => {
    expect((await callApi('PUT', 'targets/other', { ...describeTarget(target), ...change })).status).toBe(400);
    expect(await source.replication.targets.exists('other')).toBe(false);
  });

  test('a target is replaced only on request, and removed only if unused', async () => {
    await configure();
    expect((await callApi('PUT', 'targets/offsite', describeTarget(target))).status).toBe(409);
    expect((await callApi('PUT', 'targets/offsite', { ...describeTarget(target), replace: true })).status).toBe(200);
    expect((await callApi('DELETE', 'targets/offsite')).status).toBe(409);
    expect((await source.send('DELETE', '/data?replication')).status).toBe(204);
    expect((await callApi('DELETE', 'targets/offsite')).status).toBe(204);
    expect((await callApi('DELETE', 'targets/offsite')).status).toBe(404);
  });

  test('even an operator who owns the bucket can neither use targets nor change replication', async () => {
    const credential = await source.addUser('anna', [], true);
    await source.identities.saveUser(
      { name: 'anna', grants: [], mayCreateBuckets: true, roles: ['viewer', 'operator'] },
      'any',
    );
    await source.send('PUT', '/own', { credential });
    for (const method of ['PUT', 'DELETE'])
      expect((await source.send(method, '/own?replication', { credential, body: toConfig(rule()) })).status).toBe(403);
    for (const route of [
      'GET targets',
      'PUT targets/a',
      'DELETE targets/offsite',
      'POST buckets/own/replication/verify',
    ]) {
      const [method = '', path = ''] = route.split(' ');
      expect((await callApi(method, path, {}, `${credential.id}:${credential.secret}`)).status).toBe(401);
    }
  });
});

describe('PutBucketReplication', () => {
  test.each([
    ['InvalidArgument', rule('', 'arn:aws:s3:::copy')],
    ['InvalidRequest', rule('', 'arn:aws:s3:::unknown/copy')],
    ['InvalidRequest', rule('', 'arn:aws:s3:::offsite/missing')],
    ['InvalidRequest', rule() + rule('<Prefix>a</Prefix>')],
    ['NotImplemented', rule() + rule('<Priority>1</Priority>', 'arn:aws:s3:::offsite/other')],
    ['NotImplemented', rule('<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>')],
    ['MalformedXML', rule('<Prefix>a</Prefix><Filter/>')],
  ])('fails with %s for %s', async (code, rules) => {
    expect((await putConfig(rules)).code).toBe(code);
    expect((await source.send('GET', '/data?replication')).code).toBe('ReplicationConfigurationNotFoundError');
  });

  test.each([
    [200, 403, '<Error><Code>AccessDenied</Code></Error>'],
    [200, 501, '<Error><Code>NotImplemented</Code></Error>'],
    [400, 503, '<Error><Code>SlowDown</Code></Error>'],
    [400, null, ''],
    [400, 200, toConfig(rule('', 'arn:minio:replication::id:data'))],
    [400, 200, toConfig(rule('', 'arn:aws:s3:::data'))],
    [200, 200, toConfig(rule('', 'arn:aws:s3:::metadata'))],
  ])("returns %d if reading the destination's rules yields %s %s", async (expected, status, text) => {
    intercept = async (request, forward) => {
      if (!request.url.includes('?replication')) return await forward();
      if (status === null) return await OUTAGE(request, forward);
      return { ...(await forward()), status, body: Buffer.from(text) };
    };
    expect((await putConfig(rule())).status).toBe(expected);
  });

  test('a new endpoint for a target in use must pass the destination check', async () => {
    await target.send('PUT', '/data');
    await configure(rule('', 'arn:aws:s3:::offsite/data'));
    const response = await callApi('PUT', 'targets/offsite', { ...describeTarget(source), replace: true });
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('one-way')]);
    expect((await source.replication.targets.list()).items).toMatchObject([{ endpoint: `http://${target.host}` }]);
  });

  test('a new endpoint is unverified, and reported as incomplete, until its backfill has finished', async () => {
    await configure();
    await put('a', 'a');
    await deliver();
    await target.send('DELETE', '/copy/a');
    const report = `.dht-gaps-${(await source.store.buckets.get('data')).id}.json`;
    const compare = jest.spyOn(source.replication.resync, 'runIfDue').mockResolvedValue();
    const moved = { ...describeTarget(target), endpoint: `http://${target.host.replace(/.*:/, 'localhost:')}` };
    expect((await callApi('PUT', 'targets/offsite', { ...moved, replace: true })).status).toBe(200);
    expect(await readVerification(source.store.documents, 'data')).toMatchObject({ last: null });
    expect(JSON.parse((await readCopy(report)) ?? '{}')).toEqual({ count: 1, named: [] });
    compare.mockRestore();
    await source.replication.resync.runIfDue('data');
    await deliver();
    expect(await readCopy('a')).toBe('a');
  });

  test('rejects cycles', async () => {
    await callApi('PUT', 'targets/self', describeTarget(source));
    expect((await putConfig(rule('', 'arn:aws:s3:::self/data'))).text).toContain('the source bucket itself');
    await configure();
    await target.replication.targets.add(
      'back',
      { endpoint: `http://${source.host}`, region: 'a', key: ROOT_KEY },
      false,
    );
    const body = toConfig(rule('', 'arn:aws:s3:::back/data'));
    expect((await target.send('PUT', '/copy?replication', { body })).text).toContain('one-way');
  });
});

describe('delivery', () => {
  test('copies bytes, headers, metadata and tags, and follows a change of tags', async () => {
    await configure();
    const key = 'a%20b/%C3%A4%2B%25%26%28%29//c';
    const headers = {
      'content-type': 'text/x',
      'cache-control': 'no-store',
      'content-encoding': 'br',
      'x-amz-meta-a': 'b',
    };
    await put(key, 'text', { ...headers, 'x-amz-tagging': 'a%20b=c%2Bd' });
    await put('empty', '');
    const name = Buffer.from('voilà').toString('latin1');
    const init = { key: ADMIN, body: 'a', headers: { 'x-dht-meta-name': name } };
    expect((await source.sendWithToken('PUT', '/v1/objects/data/utf8', init)).ok).toBe(true);
    expect(await deliver()).toBe(0);
    expect(await target.send('GET', `/copy/${key}`)).toMatchObject({ text: 'text', headers });
    expect((await target.send('HEAD', '/copy/utf8')).headers['x-amz-meta-name']).toBe(name);
    expect(await readCopy(`${key}?tagging`)).toContain('<Key>a b</Key><Value>c+d</Value>');
    await source.send('DELETE', `/data/${key}?tagging`);
    expect(await verify()).toEqual([`outdated ${decodeURIComponent(key)}`]);
    await deliver();
    expect(await readCopy(`${key}?tagging`)).not.toContain('<Key>');
    expect(await verify()).toEqual([]);
  });

  test('the matching rule with the highest priority decides, and deletes are optional', async () => {
    const prefixed = (prefix: string, extra = '', status = 'Enabled'): string =>
      rule(`<Filter><Prefix>${prefix}</Prefix></Filter>${extra}`, undefined, status);
    await configure(prefixed('a') + prefixed('ab', `<Priority>1</Priority>${DELETES}`) + prefixed('c', '', 'Disabled'));
    const keys = ['a', 'ab', 'c', 'd'];
    for (const key of keys) await put(key, key);
    await deliver();
    expect(await Promise.all(keys.map(readCopy))).toEqual(['a', 'ab', null, null]);
    for (const key of keys) await source.send('DELETE', `/data/${key}`);
    await deliver();
    expect(await Promise.all(keys.map(readCopy))).toEqual(['a', null, null, null]);
  });

  test('a large encrypted object uses a multipart upload, and a failed one is aborted and repeated', async () => {
    await configure();
    const body = randomBytes(9 * 2 ** 19).toString('hex');
    await put('large', body, { [SSE]: 'aws:kms' });
    intercept = (request, forward) => (request.url.includes('partNumber=2') ? OUTAGE : PASS)(request, forward);
    expect(await deliver()).toBe(1);
    expect((await target.send('GET', '/copy?uploads')).text).not.toContain('<Upload>');
    intercept = PASS;
    expect(await deliver()).toBe(0);
    const { text, headers } = await target.send('GET', '/copy/large');
    expect([hash('md5', text), headers[SSE]]).toEqual([hash('md5', body), 'AES256']);
    expect(headers.etag).toMatch(/-2"$/);
  });

  test('objects that cannot be replicated are reported and block nothing', async () => {
    await configure();
    const key = Buffer.alloc(32, 1);
    await put('sse-c', 'a', {
      [`${SSE}-customer-algorithm`]: 'AES256',
      [`${SSE}-customer-key`]: key.toString('base64'),
      [`${SSE}-customer-key-md5`]: hash('md5', key, 'base64'),
    });
    await put('sse-s3', 'a', { [SSE]: 'AES256' });
    intercept = IGNORE_SSE;
    expect(await deliver()).toBe(0);
    expect(await verify()).toEqual(['not-replicable sse-c', 'missing sse-s3']);
  });

  test('a key with a leading slash is never sent, because MinIO would apply it to another key', async () => {
    await put('a', 'plain');
    const urls: string[] = [];
    intercept = (request, forward) => (urls.push(request.url), forward());
    await configure(rule(`<Prefix>/</Prefix>${DELETES}`) + rule('<Prefix>a</Prefix>'));
    await put('/a', 'slash');
    expect(await deliver()).toBe(0);
    expect(await verify()).toEqual(['not-replicable /a']);
    await source.send('DELETE', '/data//a');
    expect(await deliver()).toBe(0);
    await target.send('PUT', '/copy//b');
    expect(await verify()).toEqual(['foreign /b']);
    expect(urls.filter((url) => url.includes('/copy//'))).toEqual([]);
  });

  test('a target that ignores encryption receives no encrypted object, and keeps the older copy', async () => {
    await configure();
    await put('key', 'old');
    await deliver();
    await put('key', 'secret', { [SSE]: 'AES256' });
    const bodies: string[] = [];
    intercept = (request, forward) => (bodies.push(String(request.body)), IGNORE_SSE(request, forward));
    expect(await deliver()).toBe(0);
    expect(bodies).not.toContain('secret');
    expect([await readCopy('key'), await verify()]).toEqual(['old', ['outdated key']]);
    expect((await target.send('GET', '/copy?uploads')).text).not.toContain('<Upload>');
    intercept = PASS;
    await runDailyComparison();
    expect(await readCopy('key')).toBe('secret');
  });

  test.each([
    ['one request', 1],
    ['parts', 9 * 2 ** 20],
  ])('a target that stops encrypting after the probe keeps no plaintext that was sent in %s', async (_name, size) => {
    const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
    await target.send('PUT', '/copy?versioning', { body });
    await configure();
    await put('first', 'a', { [SSE]: 'AES256' });
    await deliver();
    intercept = IGNORE_SSE;
    await put('key', Buffer.alloc(size), { [SSE]: 'AES256' });
    expect(await deliver()).toBe(0);
    expect((await target.send('GET', '/copy?versions')).text).not.toContain('<Key>key</Key>');
  });

  test('a large object that is deleted during its upload never appears at the target', async () => {
    await configure(rule());
    await put('key', Buffer.alloc(9 * 2 ** 20));
    intercept = async (request, forward) => {
      if (request.url.includes('partNumber=2')) await source.send('DELETE', '/data/key');
      return await forward();
    };
    await deliver();
    expect((await target.send('HEAD', '/copy/key')).status).toBe(404);
  });

  test('a delete leaves an object that someone else wrote to the target', async () => {
    await configure();
    await put('key', 'a');
    await deliver();
    await target.send('PUT', '/copy/key', { body: 'foreign' });
    await source.send('DELETE', '/data/key');
    expect([await deliver(), await readCopy('key')]).toEqual([0, 'foreign']);
  });

  test('a plaintext copy of an encrypted object is reported and replaced', async () => {
    await configure();
    await put('key', 'secret', { [SSE]: 'AES256' });
    await deliver();
    const id = String((await target.send('HEAD', '/copy/key')).headers['x-amz-meta-dht-source']);
    await target.send('PUT', '/copy/key', { body: 'secret', headers: { 'x-amz-meta-dht-source': id } });
    expect(await verify()).toEqual(['outdated key']);
    await runDailyComparison();
    expect((await target.send('HEAD', '/copy/key')).headers[SSE]).toBe('AES256');
  });

  test('converges after an outage of the target', async () => {
    await configure();
    await put('deleted', 'a');
    await deliver();
    intercept = OUTAGE;
    await put('key', 'b');
    await source.send('DELETE', '/data/deleted');
    expect(await deliver()).toBe(2);
    expect((await callApi('POST', 'buckets/data/replication/verify')).status).toBe(409);
    expect((await callApi('POST', 'buckets/data/replication/verify', { Deep: true })).status).toBe(400);
    intercept = PASS;
    expect(await verify()).toEqual(['missing key', 'not-deleted deleted']);
    expect(await deliver()).toBe(0);
    expect([await readCopy('key'), await readCopy('deleted')]).toEqual(['b', null]);
  });

  test.each([
    ['an overwrite', 'PUT', 'new'],
    ['a delete marker', 'DELETE', null],
  ])('a delayed write does not undo %s that another node has delivered', async (_name, method, expected) => {
    await enableVersioning();
    await configure();
    await put('key', 'old');
    intercept = async (request, forward) => {
      if (request.method !== 'PUT') return await forward();
      intercept = PASS;
      await source.send(method, '/data/key', { body: expected ?? '' });
      // Like the other node's delivery, this clears the key's flag.
      const otherNode = createTestObjectStore(source.registers);
      otherNode.jobs.registerConsumer(REPLICATION_SUBSCRIPTION, () => Promise.resolve());
      await otherNode.jobs.runDueWork();
      return await forward();
    };
    await deliver();
    expect(await readCopy('key')).toBe(expected);
  });

  test('a dead target does not block DeleteBucket, and a new bucket does not delete the copies', async () => {
    await configure();
    await put('key', 'a');
    await deliver();
    intercept = OUTAGE;
    await source.send('DELETE', '/data/key');
    expect((await source.send('DELETE', '/data')).status).toBe(204);
    intercept = PASS;
    await source.send('PUT', '/data');
    await configure();
    expect(await deliver()).toBe(0);
    expect(await verify()).toEqual(['foreign key']);
  });
});

describe('comparison', () => {
  test.each([403, 413, 500, 503])(
    'a key that gets status %d is stuck alone, and ends no comparison',
    async (status) => {
      await configure();
      for (const key of ['a', 'b']) await put(key, key);
      intercept = (request, forward) =>
        request.url.endsWith('/a') ? Promise.resolve({ status, headers: new Map(), body: Buffer.alloc(0) }) : forward();
      // Recording a denial changes the head, which causes one more attempt.
      expect([await deliver(), await verify()]).toEqual([status === 403 ? 2 : 1, ['unreadable a']]);
      await source.replication.resync.register('data');
      await source.replication.resync.runIfDue('data');
      expect(await readVerification(source.store.documents, 'data')).toMatchObject({
        last: { objects: 2 },
        gaps: { count: 1, named: [{ key: 'a', kind: 'unreadable' }] },
      });
    },
  );

  test('an object whose encryption key is unavailable waits alone, and is not damaged', async () => {
    await configure();
    await put('a', 'a', { 'x-amz-server-side-encryption': 'AES256' });
    await put('b', 'b');
    const outage = jest.spyOn(source.store.ciphers, 'open').mockRejectedValue(createKeyUnavailableError('sealed'));
    expect([await deliver(), await verify(), await readCopy('b')]).toEqual([1, ['missing a'], 'b']);
    expect([await deliver(), await deliver()]).toEqual([1, 1]);
    const report = await readCopy(`.dht-gaps-${(await source.store.buckets.get('data')).id}.json`);
    expect(JSON.parse(report ?? '')).toEqual({ count: 1, named: [{ key: 'a', kind: 'missing' }] });
    outage.mockRestore();
    expect([await deliver(), await readCopy('a')]).toEqual([0, 'a']);
  });

  test('a key that is rejected repeatedly is reported at the target until a comparison finds its copy', async () => {
    await configure();
    await put('a', 'a');
    const report = `.dht-gaps-${(await source.store.buckets.get('data')).id}.json`;
    const rejection = { status: 413, headers: new Map(), body: Buffer.alloc(0) };
    intercept = (request, forward) =>
      request.method === 'PUT' && request.url.endsWith('/a') ? Promise.resolve(rejection) : forward();
    expect([await deliver(), await deliver(), await readCopy(report), await deliver()]).toEqual([1, 1, null, 1]);
    expect(JSON.parse((await readCopy(report)) ?? '')).toEqual({ count: 1, named: [{ key: 'a', kind: 'missing' }] });
    intercept = PASS;
    await deliver();
    await runDailyComparison();
    expect([await readCopy('a'), await readCopy(report)]).toEqual(['a', null]);
  });

  test.each([
    [500, 2],
    [403, 0],
  ])('a report that got status %d is written by the next delivery', async (status, failures) => {
    await configure();
    const report = `.dht-gaps-${(await source.store.buckets.get('data')).id}.json`;
    await put(report, 'not replicable');
    const rejection = { status, headers: new Map(), body: Buffer.alloc(0) };
    intercept = (request, forward) => (request.method === 'PUT' ? Promise.resolve(rejection) : forward());
    expect(await deliver()).toBe(failures);
    intercept = PASS;
    if (failures === 0) await put(report, 'again');
    await deliver();
    expect(await readCopy(report)).toContain('not-replicable');
  });

  test('a clean verification withdraws the report of a backfill whose comparison has not run yet', async () => {
    await configure();
    await put('a', 'a');
    await deliver();
    const report = `.dht-gaps-${(await source.store.buckets.get('data')).id}.json`;
    jest.spyOn(source.replication.resync, 'runIfDue').mockResolvedValueOnce();
    expect(await putConfig(rule(DELETES))).toMatchObject({ status: 200 });
    expect(await readCopy(report)).not.toBeNull();
    expect([await verify(), await readCopy(report)]).toEqual([[], null]);
  });

  test('the delivery of an outdated copy removes it from the report', async () => {
    await configure();
    await put('a', 'old');
    await deliver();
    await put('a', 'new');
    const report = `.dht-gaps-${(await source.store.buckets.get('data')).id}.json`;
    const rejection = { status: 500, headers: new Map(), body: Buffer.alloc(0) };
    intercept = (request, forward) =>
      request.method === 'PUT' && request.url.endsWith('/a') ? Promise.resolve(rejection) : forward();
    for (let attempt = 0; attempt < 3; attempt++) await deliver();
    expect(await readCopy(report)).toContain('outdated');
    intercept = PASS;
    await deliver();
    expect([await readCopy('a'), await readCopy(report)]).toEqual(['new', null]);
    expect(await readVerification(source.store.documents, 'data')).toMatchObject({ gaps: { count: 0 } });
  });

  test('a lost record is reported, and its copy is kept', async () => {
    await configure();
    for (const key of ['a', 'b']) await put(key, key);
    await deliver();
    source.registers.loseRecord('data/a');
    await target.send('DELETE', '/copy/b');
    await runDailyComparison();
    expect([await readCopy('a'), await readCopy('b'), await verify()]).toEqual(['a', 'b', ['damaged a']]);
  });

  test.each(['no version', 'an older version', 'a delete marker'])(
    'a discard that leaves %s keeps the copy',
    async (rest) => {
      if (rest !== 'no version') await enableVersioning();
      await configure();
      await put('key', 'old');
      if (rest === 'a delete marker') await source.send('DELETE', '/data/key');
      const { headers } = await source.send('PUT', '/data/key', { body: 'lost' });
      await deliver();
      const bucket = await source.store.buckets.get('data');
      await source.store.jobs.markChanged(bucket, 'key', REPLICATION_SUBSCRIPTION);
      const { buckets, ciphers, clusterTime } = source.store;
      const deps = { registers: source.registers.connect(), buckets, ciphers, clusterTime };
      const transactions = new Transactions({ ...deps, checkBacklog: () => Promise.resolve() });
      const versionId = String(headers['x-amz-version-id'] ?? 'null');
      await transactions.run({
        name: 'data/key',
        bucket,
        plan: (context) =>
          planDeleteVersion(
            context,
            versionId,
            function* () {
              yield* [];
            },
            'none',
          ),
        event: null,
      });
      await deliver();
      await runDailyComparison();
      expect(await readCopy('key')).toBe('lost');
      await put('key', 'later');
      await deliver();
      expect(await readCopy('key')).toBe('later');
    },
  );

  test("a client's object cannot replace the report of gaps", async () => {
    await configure();
    const key = `.dht-gaps-${(await source.store.buckets.get('data')).id}.json`;
    await put(key, 'forged');
    await deliver();
    expect(JSON.parse((await readCopy(key)) ?? '')).toEqual({ count: 1, named: [{ key, kind: 'not-replicable' }] });
    await source.send('DELETE', `/data/${key}`);
    await runDailyComparison();
    expect(await readCopy(key)).toBeNull();
  });

  test('the backfill includes adopted objects, and resumes after the last finished page', async () => {
    await source.send('DELETE', '/data');
    await putWithoutBucket(source.store, 'data/adopted', 'a');
    await source.send('PUT', '/data');
    for (let i = 0; i < 200; i++) await put(`filler${i}`, '');
    await put('z', 'b');
    intercept = (request, forward) => {
      if (request.url.endsWith('/z')) intercept = OUTAGE;
      return (intercept === OUTAGE ? OUTAGE : PASS)(request, forward);
    };
    source.store.clusterTime.getEstimate = () => (Date.now() + 1_000) as WallMs;
    await configure(rule('<Prefix>a</Prefix>') + rule('<Prefix>z</Prefix>'));
    const report = `.dht-gaps-${(await source.store.buckets.get('data')).id}.json`;
    expect(JSON.parse((await readCopy(report)) ?? '')).toMatchObject({ count: 2, named: [{ key: 'adopted' }] });
    const urls: string[] = [];
    intercept = (request, forward) => (urls.push(request.url), forward());
    await source.replication.resync.runIfDue('data');
    expect(urls.filter((url) => /\/copy\/\w/.test(url))).toEqual([`http://${target.host}/copy/z`]);
    expect(await deliver()).toBe(0);
    expect(await verify()).toEqual([]);
    expect(await readCopy('adopted')).toBe('a');
  }, 60_000);

  test('an unfinished backfill is reported at the target, however recent its objects are', async () => {
    await put('a', 'a');
    source.store.clusterTime.getEstimate = () => (Date.now() + 1_000) as WallMs;
    await configure();
    const report = `.dht-gaps-${(await source.store.buckets.get('data')).id}.json`;
    expect(JSON.parse((await readCopy(report)) ?? '')).toEqual({ count: 1, named: [{ key: 'a', kind: 'missing' }] });
    await source.send('DELETE', '/data/a');
    await deliver();
    expect(await readCopy(report)).toBeNull();
  });

  test('a backfill is reported at the target before it starts, also under wider rules', async () => {
    await configure(rule('<Prefix>b</Prefix>'));
    for (const key of ['a', 'c']) await put(key, key);
    const report = `.dht-gaps-${(await source.store.buckets.get('data')).id}.json`;
    const { resync } = source.replication;
    const compare = jest.spyOn(resync, 'runIfDue').mockResolvedValue();
    expect((await putConfig(rule())).status).toBe(200);
    expect(JSON.parse((await readCopy(report)) ?? '{}')).toEqual({ count: 1, named: [] });
    // A report that only names this key would be void once it has a copy.
    const page = { objects: 1, differences: [{ key: 'a', kind: 'unlisted' }], cursor: 'source:a' } as const;
    await resync.recordPage((await source.store.buckets.get('data')) as ReplicatedBucket, page);
    expect(JSON.parse((await readCopy(report)) ?? '{}')).toEqual({ count: 2, named: page.differences });
    compare.mockRestore();
    for (let i = 0; i < 2; i++) await runDailyComparison();
    expect([await verify(), await readCopy(report)]).toEqual([[], null]);
  });

  describe('a change of what is replicated, or where,', () => {
    const readReport = async (): Promise<string | null> =>
      await readCopy(`.dht-gaps-${(await source.store.buckets.get('data')).id}.json`);
    const hold = (): Promise<void> => source.store.buckets.update('data', () => ({ replicationHold: 'held' }));
    const moveTarget = (replace: boolean): Promise<Response> => {
      const endpoint = `http://${target.host.replace(/.*:/, 'localhost:')}`;
      return callApi('PUT', 'targets/offsite', { ...describeTarget(target), endpoint, replace });
    };

    beforeEach(async () => {
      await configure();
      await put('a', 'a');
      await deliver();
    });

    test.each<[string, () => Promise<unknown>]>([
      ['the same rules', () => putConfig(rule(DELETES))],
      ['a rule that is enabled again', () => putConfig(rule('', undefined, 'Disabled')).then(() => putConfig(rule()))],
      ['a resume', () => hold().then(() => source.replication.resume('data'))],
      [
        'a target that is added again after its record was discarded',
        async () => {
          await source.store.documents.remove(`${toCollectionPrefix('target')}offsite`, { kind: 'none' });
          await moveTarget(false);
        },
      ],
    ])('is unverified and reported until it has been compared: %s', async (_name, change) => {
      const compare = jest.spyOn(source.replication.resync, 'runIfDue').mockResolvedValue();
      await change();
      expect(await readVerification(source.store.documents, 'data')).toMatchObject({ last: null });
      expect(JSON.parse((await readReport()) ?? '{}')).toEqual({ count: 1, named: [] });
      compare.mockRestore();
      await source.replication.resync.runIfDue('data');
      expect(await readReport()).toBeNull();
    });

    test('leaves no report during a hold', async () => {
      await hold();
      await configure(rule());
      expect((await moveTarget(true)).status).toBe(200);
      expect(await readReport()).toBeNull();
    });
  });

  test('a backfill that finds nothing to copy withdraws its report', async () => {
    await configure();
    await put('a', 'a');
    await deliver();
    await configure(rule());
    expect(await readCopy(`.dht-gaps-${(await source.store.buckets.get('data')).id}.json`)).toBeNull();
  });

  test("an operator's verification reports a copy that was deleted, but not a change on its way", async () => {
    await configure();
    source.registers.nowMs = Date.now();
    await put('deleted', 'a');
    await deliver();
    await put('waiting', 'b');
    await target.send('DELETE', '/copy/deleted');
    expect(await verify()).toEqual(['missing deleted', 'missing waiting']);
    const gaps = { count: 1, named: [{ key: 'deleted', kind: 'missing' }] };
    expect(await readVerification(source.store.documents, 'data')).toMatchObject({ gaps });
    const report = `.dht-gaps-${(await source.store.buckets.get('data')).id}.json`;
    expect(JSON.parse((await readCopy(report)) ?? '')).toEqual(gaps);
    await put('deleted', 'again');
    await deliver();
    expect([await verify(), await readCopy(report)]).toEqual([[], null]);
  });

  test('a corrupt copy stays a gap until it is replaced', async () => {
    await configure();
    await put('a', 'good');
    await deliver();
    const headers = {
      'x-amz-meta-dht-source': String((await target.send('HEAD', '/copy/a')).headers['x-amz-meta-dht-source']),
    };
    await target.send('PUT', '/copy/a', { body: 'evil', headers });
    await callApi('POST', 'buckets/data/replication/verify', { deep: true });
    await runDailyComparison();
    await configure();
    await configure(rule());
    await source.store.buckets.update('data', () => ({ replicationHold: 'held' }));
    await source.replication.resume('data');
    await source.replication.resync.runIfDue('data');
    const report = `.dht-gaps-${(await source.store.buckets.get('data')).id}.json`;
    expect(await readCopy(report)).toContain('corrupt');
    await target.send('DELETE', '/copy/a');
    for (let i = 0; i < 2; i++) await runDailyComparison();
    expect([await readCopy('a'), await readCopy(report)]).toEqual(['good', null]);
  });

  test('a lost record of the comparison is replaced', async () => {
    await configure();
    source.registers.loseRecord(`${RESYNC_PREFIX}data`);
    await source.replication.resync.runIfDue('data');
    expect(await readVerification(source.store.documents, 'data')).toMatchObject({ last: { objects: 0 } });
  });

  test('the record of a bucket without a configuration is removed only once it is old', async () => {
    const { resync } = source.replication;
    await resync.register('data');
    await resync.runIfDue('data');
    expect(await resync.listBucketNames()).toEqual(['data']);
    await runDailyComparison();
    expect(await resync.listBucketNames()).toEqual([]);
  });

  test('ExistingObjectReplication can be disabled', async () => {
    await put('old', 'a');
    await new Promise((resolve) => setTimeout(resolve, 5));
    await configure(rule('<ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>'));
    await put('new', 'b');
    await runDailyComparison();
    expect([await readCopy('old'), await readCopy('new'), await verify()]).toEqual([null, 'b', []]);
  });

  test('the daily comparison repairs writes that arrive at the target after their delivery has ended', async () => {
    await enableVersioning();
    await configure();
    const writes: HttpClientRequest[] = [];
    intercept = (request, forward) => (request.method === 'PUT' && writes.push(request), forward());
    for (const key of ['a', 'b']) await put(key, 'old');
    await deliver();
    intercept = PASS;
    await put('a', 'new');
    await source.send('DELETE', '/data/b');
    await deliver();
    for (const write of writes) await http.send(write);
    expect(await verify()).toEqual(['outdated a', 'not-deleted b']);
    await runDailyComparison();
    expect([await readCopy('a'), await readCopy('b')]).toEqual(['new', null]);
  });
});

describe('a backfill to a target that has another writer', () => {
  const VERSIONING = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  const OLD_MS = Date.UTC(2025, 0) + 500;
  const OTHER_CLUSTER = { 'x-amz-meta-dht-source': '0b-00-00' };
  const DENY_VERSIONS: Interceptor = async (request, forward) =>
    request.url.includes('versions') ? { status: 403, headers: new Map(), body: Buffer.alloc(0) } : await forward();
  const write = (body: string, headers = {}): Promise<S3Response> =>
    target.send('PUT', '/copy/key', { body, headers: { 'content-type': 'application/octet-stream', ...headers } });
  const remove = (): Promise<S3Response> => target.send('DELETE', '/copy/key');
  const writeAndRemove = (headers = {}): Promise<S3Response> => write('theirs', headers).then(remove);
  const backfill = async (): Promise<void> => {
    await configure();
    await deliver();
  };
  const importObject = async (
    gateway: S3Gateway,
    data: string,
    modifiedMs: number,
    isDeleted = false,
  ): Promise<void> => {
    const [builder, bucket] = [new MinioVolumeBuilder(), gateway === source ? 'data' : 'copy'];
    builder.putBucket(bucket, { VersioningConfigXML: VERSIONING });
    builder.putObject(bucket, 'key', data, { modifiedMs, versionId: 'new' });
    if (isDeleted) builder.putDeleteMarker(bucket, 'key', { modifiedMs: modifiedMs + 1 });
    expect((await importBuiltVolume(gateway, builder)).uncarried).toEqual([]);
  };
  const putOld = (): Promise<void> => put('key', 'ours');
  const importOld = (): Promise<void> => importObject(source, 'ours', OLD_MS);
  const tag = async (gateway: S3Gateway, value: string): Promise<void> => {
    const body = `<Tagging><TagSet><Tag><Key>state</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;
    await gateway.send('PUT', `/${gateway === source ? 'data' : 'copy'}/key?tagging`, { body });
  };
  const tagReplica = (value: string): Promise<void> =>
    importObject(target, 'ours', OLD_MS).then(() => tag(target, value));
  const denyTags: Interceptor = async (request, forward) =>
    request.url.includes('?tagging') ? { status: 403, headers: new Map(), body: Buffer.alloc(0) } : await forward();

  beforeEach(() => target.send('PUT', '/copy?versioning', { body: VERSIONING }));

  test.each<[string, () => Promise<void>, () => Promise<unknown>, string]>([
    ['object', putOld, () => write('theirs'), 'outdated'],
    ['change of metadata', importOld, () => write('ours', { 'x-amz-meta-color': 'red' }), 'outdated'],
    ['tag of a replica', importOld, () => tagReplica('keep'), 'outdated'],
    ['value of a tag', () => importOld().then(() => tag(source, 'old')), () => tagReplica('new'), 'outdated'],
    ['removal of a tag', () => importOld().then(() => tag(source, 'old')), () => write('ours'), 'outdated'],
    ['delete marker', putOld, writeAndRemove, 'missing'],
    ['copy of another cluster, for an imported object', importOld, () => write('theirs', OTHER_CLUSTER), 'outdated'],
    ['delete of another cluster, for an imported object', importOld, () => writeAndRemove(OTHER_CLUSTER), 'missing'],
    [
      'delete marker of unknown age, for an imported object',
      importOld,
      () => writeAndRemove().then(() => (intercept = DENY_VERSIONS)),
      'missing',
    ],
  ])('keeps a newer %s until the next write', async (_name, create, change, difference) => {
    await create();
    await change();
    const before = await readCopy('key');
    await backfill();
    expect([await readCopy('key'), await verify()]).toEqual([before, [`${difference} key`]]);
    source.registers.nowMs = Date.now() + 1000;
    await put('key', 'later');
    await deliver();
    expect(await readCopy('key')).toBe('later');
  });

  test('adopts the same bytes with the metadata of the tool that has seeded the target', async () => {
    await putOld();
    target.freezeDates();
    target.registers.nowMs = Date.now() + 2000;
    await write('ours', { 'x-amz-meta-mtime': '1735689600' });
    await backfill();
    expect(await verify()).toEqual([]);
  });

  test('keeps a newer object if the import follows the configuration', async () => {
    await write('theirs');
    await configure();
    source.registers.nowMs = Date.now() + 1000;
    await importOld();
    await deliver();
    expect(await readCopy('key')).toBe('theirs');
  });

  test.each([
    ['object', () => write('theirs')],
    ['delete marker', writeAndRemove],
  ])('replaces a newer %s once a client has made an old version current', async (_name, change) => {
    await importObject(source, 'ours', OLD_MS, true);
    await change();
    await backfill();
    source.registers.nowMs = Date.now() + 1000;
    const [, markerId = ''] = /<VersionId>([^<]+)/.exec((await source.send('GET', '/data?versions')).text) ?? [];
    await source.send('DELETE', `/data/key?versionId=${markerId}`);
    await deliver();
    expect([await readCopy('key'), await verify()]).toEqual(['ours', []]);
  });

  test('keeps another object from the same second', async () => {
    await importOld();
    await importObject(target, 'theirs', OLD_MS + 1);
    await backfill();
    expect(await readCopy('key')).toBe('theirs');
  });

  test.each<[string, () => Promise<unknown>]>([
    ['an older object', () => importObject(target, 'theirs', OLD_MS - 1000)],
    ['an older delete marker', () => importObject(target, 'theirs', OLD_MS - 2, true)],
    ["MinIO's replica of the same version", () => importObject(target, 'ours', OLD_MS)],
    ['a replica with the same tags', () => tag(source, 'same').then(() => tagReplica('same'))],
    [
      'a replica with as many tags, which it may not read',
      () => Promise.all([tag(source, 'same'), tagReplica('same')]).then(() => (intercept = denyTags)),
    ],
    ['a newer object that is identical', () => write('ours')],
    ['its own deleted copy', () => backfill().then(remove)],
  ])('replaces %s', async (_name, change) => {
    await importOld();
    await change();
    await backfill();
    expect([await readCopy('key'), await verify()]).toEqual(['ours', []]);
  });
});

describe('after the source has lost writes', () => {
  test('the copy of a lost object is kept and reported', async () => {
    await configure();
    const restore = takeSnapshot();
    await put('key', 'a');
    await deliver();
    restore();
    await runDailyComparison();
    expect([await readCopy('key'), await verify()]).toEqual(['a', ['not-deleted key']]);
  });

  test.each([
    ['version', false, 'PUT', 'outdated key'],
    ['delete', false, 'DELETE', 'not-deleted key'],
    ['delete marker', true, 'DELETE', 'not-deleted key'],
  ])('an older %s leaves the copy alone until the next write', async (_name, isVersioned, method, difference) => {
    if (isVersioned) await enableVersioning();
    await configure();
    await put('key', 'first');
    await source.send(method, '/data/key');
    const restore = takeSnapshot();
    await put('key', 'lost');
    await deliver();
    restore();
    expect(await deliver()).toBe(0);
    await runDailyComparison();
    expect([await readCopy('key'), await verify()]).toEqual(['lost', [difference]]);
    await put('key', 'later');
    await deliver();
    expect(await readCopy('key')).toBe('later');
  });

  test('a new write is replicated even if the lost writes had a higher epoch', async () => {
    await configure();
    await put('key', 'first');
    const restore = takeSnapshot();
    const above = { ...ZERO_BALLOT, epoch: 9 };
    await source.registers.update({ name: 'data/key', opId: null, above, change: () => ({ kind: 'delete' }) });
    await put('key', 'lost');
    await deliver();
    restore();
    await put('key', 'later');
    await deliver();
    expect(await readCopy('key')).toBe('later');
  });

  test('deleting the current version by ID is not mistaken for a rollback', async () => {
    await enableVersioning();
    await configure();
    const ids: unknown[] = [];
    for (const body of ['old', 'new'])
      ids.unshift((await source.send('PUT', '/data/key', { body })).headers['x-amz-version-id']);
    await deliver();
    for (const expected of ['old', null]) {
      await source.send('DELETE', `/data/key?versionId=${String(ids.shift())}`);
      await deliver();
      expect(await readCopy('key')).toBe(expected);
    }
  });
});

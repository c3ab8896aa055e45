/** The import operations, and `dht import` between two gateways. migration.clients.ts imports from a real MinIO. */
import { createCipheriv } from 'node:crypto';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { IMPORTED_POLICY_HEADER } from '../../../src/common/domain/identity/written-policy.ts';
import { S3_OPERATIONS } from '../../../src/api/s3/s3-operations.ts';
import type { CommandDeps } from '../../../src/cli/commands/command-context.ts';
import { runCommandLine } from '../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../src/common/domain/errors/exit-codes.ts';
import { CommandFailure } from '../../../src/cli/commands/command-failure.ts';
import { WINDOW_VERSIONS } from '../../../src/migration/copy/listing.ts';
import { NoResponseError, type HttpClient, type HttpClientRequest } from '../../../src/common/ports/http-client.ts';
import { encodeComponent } from '../../../src/common/s3-client/signing.ts';
import { USER_PERMISSIONS } from '../../../src/common/domain/identity/permissions.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { scaled } from '../../support/long-run.ts';
import { fc } from '../../support/property-testing.ts';
import { ROOT_KEY, S3Gateway, type S3Response } from '../../support/s3-gateway.ts';
import { jsonResponse, PROGRAM_OPTIONS } from '../../unit/cli/commands/fake-adapters.ts';
import { createZip } from '../../unit/compat/minio/admin/admin-fixture.ts';

type Fields = Record<string, string>;

const ROOT = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
const VERSIONING = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
const LIFECYCLE =
  '<LifecycleConfiguration><Rule><Status>Enabled</Status><Prefix>tmp/</Prefix>' +
  '<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>';
const WITH_LOCK = { 'x-amz-bucket-object-lock-enabled': 'true' };
const http = new NodeHttpClient({ bytesMax: 2 ** 24 });
const audit: string[] = [];

let source: S3Gateway;
let target: S3Gateway;
let bucket: string;
let bucketCount = 0;

beforeAll(async () => {
  source = await S3Gateway.start();
  source.freezeDates();
  target = await S3Gateway.start(undefined, undefined, (line) => audit.push(line));
});
afterAll(() => Promise.all([source.stop(), target.stop()]));
beforeEach(() => {
  bucket = `bucket-${++bucketCount}`;
});

const inYear = (year: number): string => `${year}-01-02T03:04:05.678Z`;
const retain = (mode: string, year: number): Fields => ({
  'x-amz-object-lock-mode': mode,
  'x-amz-object-lock-retain-until-date': inYear(year),
});
const tagging = (value: string): string =>
  `<Tagging><TagSet><Tag><Key>k</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;

function send(gateway: S3Gateway, method: string, path: string, body = '', headers: Fields = {}): Promise<S3Response> {
  return gateway.send(method, `/${bucket}${path}`, { body, headers });
}

async function write(
  gateway: S3Gateway,
  method: string,
  path: string,
  body = '',
  headers: Fields = {},
): Promise<string> {
  const response = await send(gateway, method, path, body, headers);
  expect(response.code).toBeNull();
  return String(response.headers['x-amz-version-id']);
}

async function listVersions(gateway: S3Gateway, query = ''): Promise<string[]> {
  const { text } = await send(gateway, 'GET', `?versions${query}`);
  return text.replaceAll(/<Owner>.*?<\/Owner>/g, '').match(/<(Version|DeleteMarker)>.*?<\/\1>/g) ?? [];
}

describe('operations', () => {
  const identity = (year: number): Fields => ({ 'x-amz-dht-last-modified': inYear(year), 'x-amz-dht-etag': 'abc-2' });
  const put = (id: string, year: number, headers: Fields = {}): Promise<S3Response> =>
    send(target, 'PUT', `/a?dht-import&versionId=${id}`, id, { ...identity(year), ...headers });
  const listIds = async (): Promise<unknown[]> =>
    (await listVersions(target)).map((entry) => /<VersionId>(.*?)</.exec(entry)?.[1]);

  beforeEach(() => write(target, 'PUT', '', '', WITH_LOCK));

  test('only an administrator may use them, whatever the grants, the policy and the ownership allow', async () => {
    const credential = await target.addUser('anna', [{ resource: '', permissions: USER_PERMISSIONS }], true);
    const statement = { Effect: 'Allow', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::owned/*' };
    await target.send('PUT', '/owned', { credential });
    const policy = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
    expect((await target.send('PUT', '/owned?policy', { credential, body: policy })).code).toBeNull();
    const routes = S3_OPERATIONS.map(({ route }) => route).filter((route) => route.includes('?dht-import'));
    expect(routes).toHaveLength(9);
    for (const route of routes) {
      const [method = '', path = ''] = route.replace('BUCKET', 'owned').replace('KEY', 'a').split(' ');
      const { code } = await target.send(method, path, { credential });
      expect([route, code, (await target.sendWithToken(method, path)).status]).toEqual([route, 'AccessDenied', 403]);
    }
  });

  test("an administrator's key with a policy may not use them", async () => {
    await target.identities.saveUser({ name: 'boss', grants: [], mayCreateBuckets: false, roles: ['admin'] }, 'create');
    const policy = { Version: '2012-10-17', Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }] };
    const options = { credential: null, expiresMs: null, policy: JSON.stringify(policy) };
    const credential = await target.identities.createKey('boss', options);
    const request = async (query: string): Promise<number> =>
      (await target.send('PUT', `/${bucket}/a${query}`, { credential, headers: query === '' ? {} : identity(2001) }))
        .status;
    expect([await request('?dht-import&versionId=v1'), await request('')]).toEqual([403, 200]);
  });

  test.each<[string, string[]]>([
    ['nothing', ['ProtectionDigest', 'GrantCount']],
    ['s3:GetObjectVersionTagging', []],
    ['s3:GetObjectVersionAcl', []],
    ['s3:GetObjectRetention', []],
    ['s3:GetObjectLegalHold', []],
  ])('a listing shows a user who is denied %s only the state %j', async (denied, elements) => {
    await put('v1', 2001);
    const name = `boss-${bucket}`;
    await target.identities.saveUser({ name, grants: [], mayCreateBuckets: false, roles: ['admin'] }, 'create');
    const denial = denied === 'nothing' ? [] : [{ Effect: 'Deny', Action: denied, Resource: '*' }];
    const Statement = [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }, ...denial];
    const policy = JSON.stringify({ Version: '2012-10-17', Statement });
    const credential = await target.identities.createKey(name, { credential: null, expiresMs: null, policy });
    const headers = { 'x-amz-dht-import-state': 'true' };
    const { text } = await target.send('GET', `/${bucket}?versions`, { credential, headers });
    expect(text.match(/(?<=<)(?:VersionId|ImportOrigin|\w+Digest|GrantCount)(?=>)/g)).toEqual([
      'VersionId',
      ...elements,
    ]);
  });

  test('random inputs cause no server error, and leave the key listable', async () => {
    const routes = S3_OPERATIONS.map(({ route }) => route).filter((route) => route.includes('?dht-import'));
    const value = (...valid: string[]) => fc.oneof({ arbitrary: fc.constantFrom(...valid), weight: 6 }, fc.string());
    const input = fc.record({
      route: fc.constantFrom(...routes),
      id: value('null', 'v1', 'v2', '0'.repeat(22), 'x'.repeat(1024)),
      headers: fc.record({
        'x-amz-dht-last-modified': value(inYear(1970), inYear(2001), inYear(2002), inYear(9999)),
        'x-amz-dht-previous-version-id': value('null', 'v1', 'v3'),
        'x-amz-dht-etag': value('a', 'b-2'),
      }),
    });
    const property = fc.property(input, async ({ route, id, headers }) => {
      const [method = '', path = ''] = route.replace('/BUCKET/KEY', '/a').split(' ');
      const { status, code } = await send(target, method, `${path}&versionId=${encodeComponent(id)}`, '', headers);
      expect(status < 500 || code === 'NotImplemented').toBe(true);
    });
    await fc.assert(property, { numRuns: scaled(150, 3000) });
    const ids = await listIds();
    expect(ids).toEqual([...new Set(ids)]);
  });

  test('an ordinary write can set neither historical attributes nor a past retention', async () => {
    expect((await send(target, 'PUT', '/a', 'x', identity(2001))).code).toBe('NotImplemented');
    expect((await send(target, 'PUT', '/a', 'x', retain('COMPLIANCE', 2002))).code).toBe('InvalidArgument');
  });

  test('a version keeps its ID, time, ETag and expired retention, and is audited', async () => {
    await put('v1', 2001, retain('COMPLIANCE', 2002));
    expect((await send(target, 'GET', '/a')).headers).toMatchObject({
      etag: '"abc-2"',
      'last-modified': 'Tue, 02 Jan 2001 03:04:05 GMT',
      'x-amz-version-id': 'v1',
      ...retain('COMPLIANCE', 2002),
    });
    const entry = { operation: 'ImportObject', action: 's3:ImportObject', bucket, createdVersionId: 'v1' };
    expect(audit.map((line): unknown => JSON.parse(line))).toContainEqual(expect.objectContaining(entry));
  });

  test.each<[string, Fields]>([
    ['', {}],
    ['v%201', {}],
    ['v1', { 'x-amz-dht-last-modified': '1' }],
    ['v1', { 'x-amz-dht-last-modified': inYear(1969) }],
    ['v1', { 'x-amz-dht-last-modified': inYear(2999) }],
    ['v1', { 'x-amz-dht-etag': '"quoted"' }],
    ['v1', { 'x-amz-dht-etag': 'a'.repeat(129) }],
    ['v1', { 'x-amz-dht-previous-version-id': 'v1' }],
  ])('rejects the version ID "%s" with %j', async (id, headers) => {
    expect([(await put(id, 2001, headers)).code, await listIds()]).toEqual(['InvalidArgument', []]);
  });

  test.each(['v1', 'null'])('replaying version %s changes nothing', async (id) => {
    await put(id, 2001);
    await write(target, 'PUT', `/a?dht-import-protection&versionId=${id}`, '', { 'x-amz-tagging': 'k=new' });
    expect((await put(id, 2001)).status).toBe(200);
    await write(target, 'PUT', '/a', 'client');
    expect((await put(id, 2001)).status).toBe(200);
    expect((await put(id, 2001, { 'x-amz-dht-etag': 'other' })).code).toBe('OperationAborted');
    expect(await listIds()).toEqual([expect.any(String), id]);
    expect((await send(target, 'GET', `/a?tagging&versionId=${id}`)).text).toContain('new');
  });

  test.each(['PUT', 'DELETE'])("nothing is imported over a client's %s", async (method) => {
    const id = await write(target, method, '/a');
    const headers = { 'x-amz-dht-previous-version-id': id };
    expect((await put('v1', 2001, headers)).code).toBe('OperationAborted');
    const marker = await send(target, 'POST', '/a?dht-import&versionId=v1', '', {
      'x-amz-dht-last-modified': inYear(2001),
      ...headers,
    });
    const deletion = await send(target, 'DELETE', `/a?dht-import&versionId=${id}`);
    expect([marker.code, deletion.code, await listIds()]).toEqual(['OperationAborted', 'OperationAborted', [id]]);
  });

  test('an older version is accepted only directly after its predecessor', async () => {
    await put('null', 2002);
    expect([(await put('null', 2001)).code, (await put('v1', 2002)).code]).toEqual([
      'OperationAborted',
      'OperationAborted',
    ]);
    await put('v2', 2001, { 'x-amz-dht-previous-version-id': 'null' });
    expect(await listIds()).toEqual(['v2', 'null']);
  });

  test('a version that a client has retagged is not updated, replaced or deleted', async () => {
    await put('null', 2001);
    await write(target, 'PUT', '/a?tagging', tagging('client'));
    const responses = [
      await send(target, 'PUT', '/a?dht-import-protection&versionId=null'),
      await put('null', 2002),
      await send(target, 'DELETE', '/a?dht-import&versionId=null'),
    ];
    expect(responses.map(({ code }) => code)).toEqual(Array(3).fill('OperationAborted'));
    expect((await put('v2', 2002)).status).toBe(200);
  });

  test('locks hold against an import', async () => {
    await put('v1', 2001, retain('COMPLIANCE', 2100));
    await put('v2', 2002, retain('GOVERNANCE', 2100));
    const update = async (headers: Fields): Promise<number> =>
      (await send(target, 'PUT', '/a?dht-import-protection&versionId=v1', '', headers)).status;
    for (const weaker of [{}, retain('COMPLIANCE', 2099), retain('GOVERNANCE', 2101)])
      expect(await update(weaker)).toBe(403);
    expect(await update(retain('COMPLIANCE', 2101))).toBe(200);
    expect((await send(target, 'DELETE', '/a?dht-import&versionId=v2')).status).toBe(403);
  });

  test('the uploads of imports and of clients cannot be mixed up', async () => {
    const create = async (subresource: string): Promise<string> =>
      /<UploadId>(\w+)/.exec((await send(target, 'POST', `/a?${subresource}`)).text)?.[1] ?? '';
    const [imported, ordinary] = [await create('dht-import-uploads'), await create('uploads')];
    const { headers } = await send(target, 'PUT', `/a?partNumber=1&uploadId=${imported}`, 'x');
    const part = `<Part><PartNumber>1</PartNumber><ETag>${headers.etag ?? ''}</ETag></Part>`;
    const parts = `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
    expect((await send(target, 'POST', `/a?uploadId=${imported}`, parts)).code).toBe('InvalidRequest');
    expect((await send(target, 'DELETE', `/a?dht-import-upload=${ordinary}`)).code).toBe('InvalidRequest');
  });
});

describe('dht import', () => {
  async function runImport(
    flags: readonly string[] = [],
    client: Partial<HttpClient> = {},
    token = ROOT,
    selection = ['--bucket', bucket],
  ): Promise<object> {
    let output = '';
    const clock = new NodeClock();
    const deps = {
      terminal: { print: (text: string) => (output += text), printToStderr: () => undefined },
      http: {
        send: http.send.bind(http),
        upload: http.upload.bind(http),
        download: http.download.bind(http),
        ...client,
      },
      clock: Object.assign(new NodeClock(), { after: (ms: number, call: () => void) => clock.after(ms / 1000, call) }),
    } as unknown as CommandDeps;
    const environment = { DHT_URL: `http://${target.host}`, DHT_TOKEN: token, DHT_IMPORT_KEY: ROOT };
    const argv = ['import', '--json', '--from', `http://${source.host}`, ...selection, ...flags];
    const exitCode = await runCommandLine(argv, deps, { ...PROGRAM_OPTIONS, environment });
    return { exitCode, ...(JSON.parse(output) as object) };
  }
  const failsWith = (...reasons: readonly string[]): Record<string, unknown> => ({
    exitCode: 1,
    problems: reasons.map((reason) => ({ reason: expect.stringContaining(reason) })),
  });

  beforeEach(() => write(source, 'PUT', ''));

  test('reports a key with a leading slash instead of merging it, if the bucket drops slashes', async () => {
    await target.store.buckets.create(bucket, { owner: 'root', leadingSlash: 'dropped' }, true);
    await write(source, 'PUT', '//a', 'with');
    await write(source, 'PUT', '/a', 'without');
    await write(source, 'PUT', '?lifecycle', LIFECYCLE);
    const problems = [{ bucket, key: '/a', reason: expect.stringContaining('drops leading slashes') }];
    expect(await runImport(['--dry-run'])).toMatchObject({ exitCode: 1, problems });
    expect(await runImport()).toMatchObject({ exitCode: 1, copied: 1, problems });
    expect((await send(target, 'GET', '/a')).text).toBe('without');
    expect((await send(target, 'GET', '?lifecycle')).status).toBe(200);
  });

  test.each(['source', 'destination'])('refuses a %s before release 0.7.0, and changes nothing', async (role) => {
    await write(source, 'PUT', '/a', 'data');
    const url = `http://${(role === 'source' ? source : target).host}`;
    const reportRelease = (title: string, version: string): Partial<HttpClient> => ({
      send: (request) =>
        request.url === `${url}/v1/openapi.json`
          ? Promise.resolve(jsonResponse(200, { info: { title, version } }))
          : http.send(request),
    });
    expect(await runImport([], reportRelease('dht gateway API', '0.6.0'))).toMatchObject({
      exitCode: 1,
      error: { message: expect.stringContaining(`${role}: ${url} runs dht 0.6.0, but`) },
    });
    expect((await send(target, 'GET', '/a')).code).toBe('NoSuchBucket');
    expect(await runImport([], reportRelease('dht gateway API', '0.10.0'))).toMatchObject({ exitCode: 0, copied: 1 });
    expect(await runImport([], reportRelease('Another store', '0.6.0'))).toMatchObject({ exitCode: 0 });
  });

  test('copies a key with a leading slash into a literal bucket', async () => {
    await write(source, 'PUT', '//a', 'with');
    await write(source, 'PUT', '/a', 'without');
    expect(await runImport()).toMatchObject({ exitCode: 0, copied: 2 });
  });

  test('copies a history, although every first response to a write is lost', async () => {
    await write(source, 'PUT', '/a/../b', 'null');
    await write(source, 'PUT', '?versioning', VERSIONING);
    await write(source, 'PUT', '/a/../b', 'second', { 'x-amz-server-side-encryption': 'aws:kms' });
    await write(source, 'DELETE', '/a/../b');
    expect(await runImport(['--dry-run'])).toMatchObject({ exitCode: 0, copied: 3, bytes: 10 });
    expect((await send(target, 'GET', '')).code).toBe('NoSuchBucket');
    const upload: HttpClient['upload'] = async (request) => {
      await http.upload(request);
      throw new NoResponseError('reset', true);
    };
    expect(await runImport([], { upload })).toMatchObject({ exitCode: 0, copied: 3 });
    expect(await listVersions(target)).toEqual(await listVersions(source));
    expect(await runImport()).toMatchObject({ exitCode: 0, copied: 0, unchanged: 3, settings: 0 });
  });

  test.each([
    ['InvalidPartNumber', true],
    ['the first part', true],
    ['InvalidRange', false],
  ])('never stores wrong data if the source returns %s for the second part', async (response, isCopied) => {
    const created = await send(source, 'POST', '/a?dht-import-uploads', '', {
      'x-amz-server-side-encryption': 'AES256',
    });
    const id = /<UploadId>(.*?)</.exec(created.text)?.[1] ?? '';
    let parts = '';
    for (const number of [1, 2]) {
      const { headers } = await send(source, 'PUT', `/a?partNumber=${number}&uploadId=${id}`, `part ${number};`);
      parts += `<Part><PartNumber>${number}</PartNumber><ETag>${String(headers.etag)}</ETag></Part>`;
    }
    const completion = `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`;
    const identity = { 'x-amz-dht-last-modified': inYear(2020), 'x-amz-dht-etag': 'abc-2' };
    await write(source, 'POST', `/a?dht-import-upload=${id}&versionId=null`, completion, identity);
    const download: HttpClient['download'] = (request) => {
      if (!request.url.includes(source.host) || !request.url.includes('partNumber=2')) return http.download(request);
      const url = request.url.replace('partNumber=2', 'partNumber=1');
      if (response === 'the first part')
        return http.download({ ...request, url, headers: { authorization: `Bearer ${ROOT}` } });
      const next = (): Promise<Buffer> => Promise.resolve(Buffer.from(`<Error><Code>${response}</Code></Error>`));
      return Promise.resolve({ status: 416, headers: new Map(), body: { next, cancel: () => undefined } });
    };
    expect(await runImport([], { download })).toMatchObject({ exitCode: isCopied ? 0 : 1 });
    expect(await send(target, 'GET', '/a')).toMatchObject(isCopied ? { text: 'part 1;part 2;' } : { status: 404 });
  });

  test('copies a key with more versions than it keeps in memory, in order', async () => {
    await write(source, 'PUT', '?versioning', VERSIONING);
    for (let i = 0; i < WINDOW_VERSIONS * 2 + 1; i++) await write(source, 'DELETE', '/a');
    expect(await runImport()).toMatchObject({ exitCode: 0, copied: WINDOW_VERSIONS * 2 + 1 });
    expect(await listVersions(target)).toEqual(await listVersions(source));
  }, 120_000);

  test("follows the source's changes, deletes only on request, and keeps what clients wrote", async () => {
    for (const key of ['changed', 'deleted', 'retagged', 'taken']) await write(source, 'PUT', `/${key}`, 'old');
    await runImport();
    for (const key of ['taken', 'own']) await write(target, 'PUT', `/${key}`, 'client');
    for (const key of ['changed', 'taken']) await write(source, 'PUT', `/${key}`, 'new');
    await write(source, 'PUT', '/retagged?tagging', tagging('new'));
    await write(source, 'DELETE', '/deleted');
    const problems = failsWith('pass --delete', 'a client');
    expect(await runImport(['--concurrency', '1'])).toMatchObject({ copied: 1, updated: 1, ...problems });
    expect(await runImport(['--delete', '--dry-run'])).toMatchObject({ deleted: 1 });
    expect(await listVersions(target)).toHaveLength(5);
    expect(await runImport(['--delete'])).toMatchObject({ deleted: 1, ...failsWith('a client') });
    const read = async (key: string): Promise<string> => (await send(target, 'GET', `/${key}`)).text;
    expect(await Promise.all(['changed', 'taken', 'own', 'retagged'].map(read))).toEqual([
      'new',
      'client',
      'client',
      'old',
    ]);
    expect(await listVersions(target)).toHaveLength(4);
  });

  test("deletes nothing because of a proxy's 404", async () => {
    await write(source, 'PUT', '/a', 'old');
    await runImport();
    await write(source, 'DELETE', '/a');
    const body = { next: () => Promise.resolve(null), cancel: () => undefined };
    const download = () => Promise.resolve({ status: 404, headers: new Map<string, string>(), body });
    expect(await runImport(['--delete'], { download })).toMatchObject({ deleted: 0, ...failsWith('status 404') });
  });

  test('a version that cannot be read holds back the newer ones and the lifecycle rules until it can', async () => {
    await write(source, 'PUT', '?versioning', VERSIONING);
    await write(source, 'PUT', '?lifecycle', LIFECYCLE);
    const id = await write(source, 'PUT', '/a', 'first');
    await write(source, 'PUT', '/a', 'second');
    await write(source, 'PUT', '/b', 'other');
    const download: HttpClient['download'] = (request) =>
      request.url.includes(id) ? Promise.reject(new NoResponseError('reset', true)) : http.download(request);
    expect(await runImport([], { download })).toMatchObject({ copied: 1, ...failsWith('reset', 'older', 'once all') });
    expect(await runImport(['--no-lifecycle'])).toMatchObject({ exitCode: 0, copied: 2, settings: 0 });
    expect(await runImport()).toMatchObject({ exitCode: 0, settings: 1 });
    expect(await listVersions(target)).toEqual(await listVersions(source));
  });

  test.each([
    ['BadDigest', {}],
    ['verification failed', { 'x-amz-server-side-encryption': 'AES256' }],
  ])('reports data that is damaged on its way (%s)', async (reason, headers) => {
    await write(source, 'PUT', '?versioning', VERSIONING);
    const id = await write(source, 'PUT', '/a', 'data', headers);
    await write(source, 'DELETE', '/a');
    const upload: HttpClient['upload'] = (request) =>
      http.upload({ ...request, source: { next: async () => (await request.source.next())?.fill(0) ?? null } });
    expect(await runImport([], { upload })).toMatchObject(failsWith(reason, 'older'));
    expect(await listVersions(target)).toEqual([]);
    expect(await runImport()).toMatchObject({ exitCode: 0, copied: 2 });
    expect((await send(target, 'GET', `/a?versionId=${id}`)).text).toBe('data');
  });

  test('reads back the copy that an interrupted run left unverified, and no other', async () => {
    for (const key of ['a', 'b'])
      await write(source, 'PUT', `/${key}`, key, { 'x-amz-server-side-encryption': 'AES256' });
    const upload: HttpClient['upload'] = async (request) => {
      if (request.url.includes('/a?')) return await http.upload(request);
      await http.upload({ ...request, source: { next: async () => (await request.source.next())?.fill(0) ?? null } });
      throw new CommandFailure(EXIT.ERROR, 'killed');
    };
    expect(await runImport(['--concurrency', '1'], { upload })).toMatchObject({ error: { message: 'killed' } });
    const paths = new Set<string>();
    const download: HttpClient['download'] = (request) => {
      paths.add(new URL(request.url).pathname);
      return http.download(request);
    };
    expect(await runImport([], { download })).toMatchObject(failsWith('verification failed'));
    expect([...paths]).toEqual([`/${bucket}/b`]);
  });

  test('keeps failing on a copy that could not be read back, and then differs', async () => {
    await write(source, 'PUT', '/a', 'data', { 'x-amz-server-side-encryption': 'AES256' });
    const upload: HttpClient['upload'] = (request) =>
      http.upload({ ...request, source: { next: async () => (await request.source.next())?.fill(0) ?? null } });
    const download: HttpClient['download'] = (request) =>
      request.url.includes(target.host) ? Promise.reject(new NoResponseError('reset', true)) : http.download(request);
    expect(await runImport([], { upload, download })).toMatchObject(failsWith('reset'));
    for (let i = 0; i < 2; i++) expect(await runImport()).toMatchObject(failsWith('verification failed'));
    await write(target, 'DELETE', '/a');
    expect(await runImport()).toMatchObject({ exitCode: 0, copied: 1 });
    expect((await send(target, 'GET', '?uploads')).text).not.toContain('<Key>');
  });

  test.each(['dht-import', 'publicAccessBlock'])(
    'applies only the denials of a policy while %s fails',
    async (name) => {
      const statement = { Principal: '*', Action: 's3:GetObject', Resource: `arn:aws:s3:::${bucket}/*` };
      const denial = { ...statement, Effect: 'Deny', Resource: `arn:aws:s3:::${bucket}/secret` };
      const policy = { Version: '2012-10-17', Statement: [{ ...statement, Effect: 'Allow' }, denial] };
      await write(source, 'PUT', '?policy', JSON.stringify(policy));
      await write(source, 'PUT', '?versioning', VERSIONING);
      await write(source, 'PUT', '/a', 'deleted');
      await write(source, 'DELETE', '/a');
      const failMarker: HttpClient['send'] = (request) =>
        request.url.includes(`?${name}=`) && (request.method === 'POST' || name !== 'dht-import')
          ? Promise.resolve({ status: 403, headers: new Map(), body: Buffer.alloc(0) })
          : http.send(request);
      const readPolicy = async (): Promise<unknown> => JSON.parse((await send(target, 'GET', '?policy')).text);
      for (const settings of [2, 0])
        expect(await runImport([], { send: failMarker })).toMatchObject({ settings, ...failsWith('403', 'once all') });
      expect(await readPolicy()).toEqual({ ...policy, Statement: [denial] });
      expect(await runImport()).toMatchObject({ exitCode: 0 });
      expect(await readPolicy()).toEqual(policy);
    },
  );

  test('replaces the Block Public Access setting of dht server only with a stricter one', async () => {
    const block = (server: typeof source, ...flags: string[]) => {
      const elements = flags.map((flag) => `<${flag}>true</${flag}>`).join('');
      const body = `<PublicAccessBlockConfiguration>${elements}</PublicAccessBlockConfiguration>`;
      return write(server, 'PUT', '?publicAccessBlock', body);
    };
    await runImport();
    await block(target, 'IgnorePublicAcls');
    await block(source, 'BlockPublicAcls');
    expect(await runImport()).toMatchObject(failsWith('different setting'));
    await block(source, 'BlockPublicAcls', 'IgnorePublicAcls');
    expect(await runImport()).toMatchObject({ exitCode: 0 });
    await block(source, 'IgnorePublicAcls');
    expect(await runImport()).toMatchObject(failsWith('different setting'));
  });

  test('warns of a bucket that the source has deleted', async () => {
    await runImport();
    const body = Buffer.from('<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>');
    const listNone: HttpClient['send'] = (request) =>
      request.url.includes(`${source.host}/?`)
        ? Promise.resolve({ status: 200, headers: new Map(), body })
        : http.send(request);
    const warnings = expect.arrayContaining([expect.stringContaining(`only dht has the bucket ${bucket};`)]);
    expect(await runImport([], { send: listNone }, ROOT, [])).toMatchObject({ exitCode: 0, warnings });
  });

  test('keeps a version from an earlier run that fails --verify-data', async () => {
    await write(source, 'PUT', '/a', 'data');
    await runImport();
    const download: HttpClient['download'] = async (request) => {
      const response = await http.download(request);
      const next = async () => (await response.body.next())?.fill(0) ?? null;
      return request.url.includes(source.host) ? { ...response, body: { next, cancel: () => undefined } } : response;
    };
    expect(await runImport(['--verify-data'], { download })).toMatchObject(failsWith('verification failed'));
    expect((await send(target, 'GET', '/a')).text).toBe('data');
  });

  test.each([
    ['Version', 'DeleteMarker'],
    ['DeleteMarker', 'Version'],
  ])('keeps the order if the source lists every %s before every %s', async (...names) => {
    await write(source, 'PUT', '?versioning', VERSIONING);
    const histories = { a: 'DELETE', b: 'PUT DELETE PUT', c: 'PUT PUT DELETE' };
    let year = 2000;
    for (const [key, methods] of Object.entries(histories))
      for (const method of methods.split(' ')) {
        const time = { 'x-amz-dht-last-modified': inYear(++year) };
        const path = `/${key}?dht-import&versionId=v${year}`;
        if (method === 'DELETE') await write(source, 'POST', path, '', time);
        else await write(source, 'PUT', path, '', { ...time, 'x-amz-dht-etag': 'etag' });
      }
    const sendGrouped: HttpClient['send'] = async (request) => {
      const response = await http.send(request);
      if (!request.url.includes(`${source.host}/${bucket}?versions`)) return response;
      const text = response.body.toString();
      const entries = names.flatMap((name) => text.match(new RegExp(`<${name}>.*?</${name}>`, 'g')) ?? []);
      return { ...response, body: Buffer.from(`<ListVersionsResult>${entries.join('')}</ListVersionsResult>`) };
    };
    expect(await runImport([], { send: sendGrouped })).toMatchObject({ exitCode: 0, copied: 7 });
    expect(await listVersions(target)).toEqual(await listVersions(source));
  });

  test.each(['policy', 'lifecycle'])('reports a %s that the source has removed', async (setting) => {
    const statement = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: `arn:aws:s3:::${bucket}/*` };
    const policy = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
    await write(source, 'PUT', `?${setting}`, setting === 'policy' ? policy : LIFECYCLE);
    expect(await runImport()).toMatchObject({ exitCode: 0, settings: 1 });
    await write(source, 'DELETE', `?${setting}`);
    expect(await runImport(['--delete'])).toMatchObject(failsWith('the source has none'));
  });

  test('holds back the lifecycle rules while dht has a delete marker that the source has removed', async () => {
    await write(source, 'PUT', '?versioning', VERSIONING);
    await write(source, 'PUT', '/a', 'restored');
    const id = await write(source, 'DELETE', '/a');
    await runImport();
    await write(source, 'DELETE', `/a?versionId=${id}`);
    await write(source, 'PUT', '?lifecycle', LIFECYCLE);
    expect(await runImport()).toMatchObject(failsWith('pass --delete', 'once all'));
    expect(await runImport(['--delete'])).toMatchObject({ exitCode: 0, deleted: 1, settings: 1 });
  });

  test("aborts the uploads of an interrupted run, but not a client's", async () => {
    await write(target, 'PUT', '');
    await write(target, 'POST', '/interrupted?dht-import-uploads');
    await write(target, 'POST', '/client?uploads');
    expect(await runImport()).toMatchObject({ exitCode: 0 });
    expect((await send(target, 'GET', '?uploads')).text.match(/<Key>\w+/g)).toEqual(['<Key>client']);
  });

  test('reports notifications, and lists a source that has no versioning API', async () => {
    await write(source, 'PUT', '/a', 'data');
    const notification = '<NotificationConfiguration><Queue>arn</Queue></NotificationConfiguration>';
    const respond = (status: number, body: string) =>
      Promise.resolve({ status, headers: new Map<string, string>(), body: Buffer.from(body) });
    const intercept: HttpClient['send'] = (request) => {
      const query = request.url.split(`${source.host}/${bucket}?`)[1] ?? '';
      if (query.startsWith('notification')) return respond(200, notification);
      return query.startsWith('version') ? respond(501, '') : http.send(request);
    };
    expect(await runImport([], { send: intercept })).toMatchObject({ copied: 1, ...failsWith('notifications') });
  });

  /** Records the requests that address an object as "METHOD KEY", and the searches for hidden keys as "SEARCH KEY". */
  function recordRequests(client: Partial<HttpClient> = {}): { client: Partial<HttpClient>; requests: string[] } {
    const requests: string[] = [];
    const record = <T extends { readonly method: string; readonly url: string }>(request: T): T => {
      const key = new RegExp(`/${bucket}/([^?]+)|inspect-data.*file=(\\w+)`).exec(request.url);
      if (key !== null) requests.push(key[1] === undefined ? `SEARCH ${key[2]}` : `${request.method} ${key[1]}`);
      return request;
    };
    const send: HttpClient['send'] = (request) => client.send?.(record(request)) ?? http.send(record(request));
    return { client: { send, download: (request) => http.download(record(request)) }, requests };
  }

  const editListings = (server: S3Gateway, edit: (page: string) => string, client: Partial<HttpClient> = {}) => ({
    send: (async (request) => {
      const response = await (client.send?.(request) ?? http.send(request));
      const isListing = request.url.includes(`${server.host}/${bucket}?versions`);
      return isListing ? { ...response, body: Buffer.from(edit(response.body.toString())) } : response;
    }) satisfies HttpClient['send'],
  });

  describe('a repeated run', () => {
    const hideState = (server: S3Gateway): Partial<HttpClient> =>
      editListings(server, (page) => page.replaceAll(/<(ImportOrigin|\w+Digest|GrantCount)>.*?<\/\1>/g, ''));
    const hold = (status: string): string => `<LegalHold><Status>${status}</Status></LegalHold>`;
    const warns = (text: string): Record<string, unknown> => ({ warnings: [expect.stringContaining(text)] });

    test('sends requests only for the keys that have changed', async () => {
      await write(source, 'PUT', '/same', 'null', { 'x-amz-tagging': 'z=1&a=2' });
      await write(source, 'PUT', '?versioning', VERSIONING);
      await write(source, 'DELETE', '/same');
      for (const key of ['same', encodeComponent('\ufb01'), encodeComponent('😀')])
        await write(source, 'PUT', `/${key}`, 'data', { 'x-amz-server-side-encryption': 'AES256' });
      const id = await write(source, 'PUT', '/deleted', 'data');
      await runImport();
      await write(target, 'PUT', '/own', 'client');
      await write(source, 'DELETE', `/deleted?versionId=${id}`);
      await write(source, 'PUT', '/new', 'data');
      const { client, requests } = recordRequests();
      const result = await runImport(['--delete'], client);
      expect(result).toMatchObject({ exitCode: 0, copied: 1, deleted: 1, unchanged: 5, warnings: [] });
      expect(new Set(requests.map((request) => request.split(' ')[1]))).toEqual(new Set(['deleted', 'new']));
    });

    test.each<[string, string, string, string]>([
      ['other tags', 'PUT', 'tagging', tagging('new')],
      ['removed tags', 'DELETE', 'tagging', ''],
      ['a released legal hold', 'PUT', 'legal-hold', hold('OFF')],
      [
        'a longer retention',
        'PUT',
        'retention',
        `<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>${inYear(2101)}</RetainUntilDate></Retention>`,
      ],
    ])('copies %s', async (_, method, subresource, body) => {
      bucket += '-locked';
      await write(source, 'PUT', '', '', WITH_LOCK);
      const protection = {
        'x-amz-tagging': 'k=old',
        'x-amz-object-lock-legal-hold': 'ON',
        ...retain('GOVERNANCE', 2100),
      };
      await write(source, 'PUT', '/a', 'data', protection);
      await runImport();
      await write(source, method, `/a?${subresource}`, body);
      expect(await runImport()).toMatchObject({ exitCode: 0, updated: 1 });
    });

    test('copies an overwrite with the same ETag', async () => {
      for (const year of [2001, 2002]) {
        const identity = { 'x-amz-dht-last-modified': inYear(year), 'x-amz-dht-etag': 'same' };
        await write(source, 'PUT', '/a?dht-import&versionId=null', 'data', identity);
        expect(await runImport()).toMatchObject({ exitCode: 0, copied: 1 });
      }
    });

    test("reports a client's write with the time and ETag of the source's", async () => {
      await write(source, 'PUT', '/a', 'data');
      await runImport();
      await write(target, 'PUT', '/a', 'data');
      const time = /<LastModified>[^<]*/;
      const sourceTime = time.exec((await listVersions(source)).join())?.[0] ?? '';
      const client = editListings(target, (page) => page.replace(time, sourceTime));
      expect(await runImport([], client)).toMatchObject(failsWith('a client'));
    });

    describe('of an imported object', () => {
      beforeEach(async () => {
        await write(source, 'PUT', '/a', 'data');
        await runImport();
      });

      test('reports a new ACL', async () => {
        await write(source, 'PUT', '/a?acl', '', { 'x-amz-acl': 'authenticated-read' });
        expect(await runImport()).toMatchObject(failsWith('without its ACL'));
      });

      test('checks it with --verify-metadata', async () => {
        const { client, requests } = recordRequests();
        await runImport(['--verify-metadata'], client);
        expect(requests).toContain('HEAD a');
      });

      test('copies tags that the source does not list, or says that --trust-listing skipped them', async () => {
        await write(source, 'PUT', '/a?tagging', tagging('new'));
        const client = hideState(source);
        expect(await runImport(['--trust-listing'], client)).toMatchObject({
          updated: 0,
          ...warns('--verify-metadata'),
        });
        expect(await runImport([], client)).toMatchObject({ exitCode: 0, updated: 1, ...warns('one by one') });
      });

      test('copies tags and deletes if the destination lists no state', async () => {
        await write(source, 'PUT', '/a?tagging', tagging('new'));
        expect(await runImport([], hideState(target))).toMatchObject({
          exitCode: 0,
          updated: 1,
          ...warns('one by one'),
        });
        await write(source, 'DELETE', '/a');
        await write(target, 'PUT', '/own', 'client');
        expect(await runImport(['--delete'], hideState(target))).toMatchObject({ exitCode: 0, deleted: 1 });
      });

      test('estimates the outage in a dry run from the listings and the pending changes', async () => {
        await write(source, 'PUT', '/b', 'data');
        const large = editListings(source, (page) => page.replace(/(<Key>b<.*?<Size>)4/, `$1${2 ** 30}`));
        const send: HttpClient['send'] = async (request) => {
          const response = await large.send(request);
          const headers = new Map([...response.headers, ['content-length', String(2 ** 30)]]);
          return request.method === 'HEAD' ? { ...response, headers } : response;
        };
        const { outage } = (await runImport(['--dry-run'], { send })) as { outage: Record<string, number> };
        const { seconds = 0, listingSeconds = 0, checkSeconds = 0, changeSeconds = 0 } = outage;
        expect(outage).toMatchObject({ changes: 1, changeSeconds: 20.68 });
        expect(listingSeconds).toBeGreaterThan(0);
        expect(seconds).toBeCloseTo(listingSeconds + checkSeconds + changeSeconds, 1);
      });
    });
  });

  describe('from a server that deviates from S3', () => {
    /** Rewrites the source's version listings, which have pages of `pageSize` entries. */
    const editListing = (edit: (page: string) => string, pageSize = 1000): Partial<HttpClient> => ({
      send: async (request) => {
        if (!request.url.includes(`${source.host}/${bucket}?versions`)) return await http.send(request);
        const url = `${request.url.replace('&max-keys=1', '')}&max-keys=${pageSize}`;
        const response = await http.send({ ...request, url, headers: { authorization: `Bearer ${ROOT}` } });
        return { ...response, body: Buffer.from(edit(response.body.toString())) };
      },
    });
    const editEntries = (edit: (entries: string[]) => string[]): Partial<HttpClient> =>
      editListing((page) => {
        const entries = edit(page.match(/<(Version|DeleteMarker)>.*?<\/\1>/g) ?? []);
        return `<ListVersionsResult>${entries.join('')}</ListVersionsResult>`;
      });

    test.each<[string, (page: string) => string]>([
      ['are correct', (page) => page],
      ['are not URL-encoded, as in Ceph', (page) => page.replace(/(?<=<NextKeyMarker>)[^<]*/, decodeURIComponent)],
      ['have no version ID', (page) => page.replace(/<NextVersionIdMarker>.*?<\/NextVersionIdMarker>/, '')],
    ])('copies every version if the markers %s', async (_, edit) => {
      await write(source, 'PUT', '?versioning', VERSIONING);
      for (const key of ['a%3A1', 'a%3A2', 'a%3A2', 'b']) await write(source, 'PUT', `/${encodeComponent(key)}`, key);
      expect(await runImport([], editListing(edit, 1))).toMatchObject({ exitCode: 0, copied: 4 });
      expect(await listVersions(target)).toEqual(await listVersions(source));
    });

    /** @param steps - Each is a versioning status to set, or data to write one second after the last. */
    async function writeSteps(path: string, steps: readonly string[]): Promise<void> {
      for (const step of steps) {
        source.registers.nowMs += 1000;
        if (/^[ES]/.test(step)) await write(source, 'PUT', '?versioning', VERSIONING.replace('Enabled', step));
        else await write(source, 'PUT', path, step);
      }
    }

    test('refuses a history that is listed oldest first', async () => {
      await write(source, 'PUT', '?versioning', VERSIONING);
      for (const data of ['old', 'new']) await write(source, 'PUT', '/a', data);
      await writeSteps('/b', ['v1', 'v2', 'Suspended', 'null']);
      const client = editEntries((entries) => entries.toReversed());
      expect(await runImport([], client)).toMatchObject({ copied: 0, ...failsWith('newest first', 'newest first') });
    });

    test.each([
      ['oldest', ['null', 'Enabled', 'v1', 'v2']],
      ['latest', ['Enabled', 'v1', 'v2', 'Suspended', 'null']],
      ['middle', ['Enabled', 'v1', 'Suspended', 'null', 'Enabled', 'v2']],
    ])('keeps the %s position of a null version that is listed last and as the latest', async (_, steps) => {
      await writeSteps('/a', steps);
      const isNull = (entry: string): boolean => entry.includes('<VersionId>null<');
      const client = editEntries((entries) => [
        ...entries.filter((entry) => !isNull(entry)),
        ...entries.filter(isNull).map((entry) => entry.replace('<IsLatest>false', '<IsLatest>true')),
      ]);
      expect(await runImport([], client)).toMatchObject({ exitCode: 0, copied: 3 });
      expect(await listVersions(target)).toEqual(await listVersions(source));
    });

    test.each([
      ['later, as in rclone', '2024', { exitCode: 0, copied: 1 }],
      ['earlier, as after an overwrite', '2022', failsWith('changed in the source')],
    ])('compares Last-Modified with a listed time that is %s', async (_, year, result) => {
      await write(source, 'PUT', '/a', 'data');
      const client = editListing((page) => page.replace(/(?<=<LastModified>)\d+/, year));
      expect(await runImport([], client)).toMatchObject(result);
    });

    test('reads settings and ACLs as XML, whatever their formatting', async () => {
      const reformat: Partial<HttpClient> = {
        send: async (request) => {
          const response = await http.send(request);
          if (!request.url.includes(source.host) || !/[?&](acl|publicAccessBlock)=/.test(request.url)) return response;
          const text = response.body.toString().replaceAll('<Grant>', '<Grant >').replaceAll('>true<', ' >true<');
          return { ...response, body: Buffer.from(text) };
        },
      };
      const block = (flags: string): string =>
        `<PublicAccessBlockConfiguration>${flags}</PublicAccessBlockConfiguration>`;
      const ignoreAcls = '<IgnorePublicAcls>true</IgnorePublicAcls>';
      await write(source, 'PUT', '/shared', 'data', { 'x-amz-acl': 'authenticated-read' });
      await write(source, 'PUT', '?acl', '', { 'x-amz-acl': 'authenticated-read' });
      await write(
        source,
        'PUT',
        '?publicAccessBlock',
        block(`${ignoreAcls}<BlockPublicPolicy>true</BlockPublicPolicy>`),
      );
      await write(target, 'PUT', '');
      await write(target, 'PUT', '?publicAccessBlock', block(ignoreAcls));
      expect(await runImport([], reformat)).toMatchObject(failsWith('without its ACL', 'grants access to other'));
    });

    test('copies an empty object that is listed without an ETag', async () => {
      await write(source, 'PUT', '/a');
      const client = editListing((page) => page.replace(/(?<=<ETag>)[^<]*/, '""'));
      expect(await runImport([], client)).toMatchObject({ exitCode: 0, copied: 1 });
    });

    test('copies from a server that ignores subresources, as rclone does', async () => {
      await write(source, 'PUT', '/a', '<Error><Code>Stored</Code></Error>');
      const strip = (request: HttpClientRequest): HttpClientRequest =>
        !request.url.includes(source.host) || request.url.includes('?versions')
          ? request
          : { ...request, url: request.url.replace(/\?.*/, ''), headers: { authorization: `Bearer ${ROOT}` } };
      const client: Partial<HttpClient> = {
        send: (request) => http.send(strip(request)),
        download: (request) => http.download(strip(request)),
      };
      expect(await runImport([], client)).toMatchObject({ exitCode: 0, copied: 1, settings: 0 });
    });

    test.each([1, 2, 3])('fails if the listing cycles through %i markers', async (length) => {
      let pages = 0;
      const client = editListing(() => {
        if (++pages > 50) return '<ListVersionsResult/>';
        const marker = `<NextKeyMarker>${pages < 3 ? 'a' : 'b'}${pages % length}</NextKeyMarker>`;
        return `<ListVersionsResult><IsTruncated>true</IsTruncated>${marker}</ListVersionsResult>`;
      });
      expect(await runImport([], client)).toMatchObject(failsWith('does not advance'));
    });

    test.each([
      ['follows the pages of the bucket list', '', { exitCode: 0, buckets: 1 }],
      [
        'fails if the bucket list cycles',
        'next',
        { exitCode: 1, error: { message: expect.stringMatching('advance') } },
      ],
    ])('%s', async (_, lastToken, result) => {
      const intercept: HttpClient['send'] = (request) => {
        const { host, pathname, searchParams } = new URL(request.url);
        if (host !== source.host || pathname !== '/') return http.send(request);
        const isLast = searchParams.get('continuation-token') === 'next';
        const buckets = `<Buckets>${isLast ? `<Bucket><Name>${bucket}</Name></Bucket>` : ''}</Buckets>`;
        const token = `<ContinuationToken>${isLast ? lastToken : 'next'}</ContinuationToken>`;
        const body = Buffer.from(`<ListAllMyBucketsResult>${buckets}${token}</ListAllMyBucketsResult>`);
        return Promise.resolve({ status: 200, headers: new Map(), body });
      };
      expect(await runImport([], { send: intercept }, ROOT, [])).toMatchObject(result);
    });

    test('sends no part of a large object if the source ignores Range', async () => {
      await write(source, 'PUT', '/a', 'data');
      const client: Partial<HttpClient> = {
        send: async (request) => {
          const response = await http.send(request);
          const headers = new Map([...response.headers, ['content-length', String(6 * 2 ** 30)]]);
          return request.method === 'HEAD' ? { ...response, headers } : response;
        },
        download: (request) => http.download({ ...request, headers: { authorization: `Bearer ${ROOT}` } }),
      };
      expect(await runImport([], client)).toMatchObject({ bytes: 0, ...failsWith('range requests') });
      expect(await listVersions(target)).toEqual([]);
    });

    test.each([
      ['a version', [0, 1, 0, 2]],
      ['a key', [0, 1, 2, 1]],
    ])('keeps the order and finds deletions if the listing repeats %s', async (_, order) => {
      await write(source, 'PUT', '?versioning', VERSIONING);
      const deletedId = await write(source, 'PUT', '/deleted', 'data');
      await runImport();
      await write(source, 'DELETE', `/deleted?versionId=${deletedId}`);
      for (const key of ['a', 'a', 'b']) await write(source, 'PUT', `/${key}`, 'data');
      const client = editEntries((entries) => order.map((index) => entries[index] ?? ''));
      expect(await runImport(['--delete', '--concurrency', '1'], client)).toMatchObject({ exitCode: 0, deleted: 1 });
      expect(await listVersions(target)).toEqual(await listVersions(source));
    });

    test.each(['NoSuchKey', 'NoSuchVersion'])('keeps listed versions for which GET returns %s', async (code) => {
      await write(source, 'PUT', '?versioning', VERSIONING);
      await write(source, 'PUT', '/a', 'deleted');
      await write(source, 'DELETE', '/a');
      const id = await write(source, 'PUT', '/b', 'data');
      await runImport();
      await write(source, 'DELETE', `/b?versionId=${id}`);
      const next = (): Promise<Buffer> => Promise.resolve(Buffer.from(`<Error><Code>${code}</Code></Error>`));
      const download: HttpClient['download'] = () =>
        Promise.resolve({ status: 404, headers: new Map(), body: { next, cancel: () => undefined } });
      // Only the listing of the whole bucket omits the key.
      const omitting = editEntries(() => []);
      const send: HttpClient['send'] = (request) =>
        (request.url.includes('prefix=') ? null : omitting.send?.(request)) ?? http.send(request);
      expect(await runImport(['--delete'], { download, send })).toMatchObject({ exitCode: 0, deleted: 1 });
      expect(await listVersions(target)).toEqual(await listVersions(source));
    });

    const respondTo = (query: RegExp, status: number, code: string): Partial<HttpClient> => ({
      send: (request) =>
        request.url.includes(source.host) && query.test(request.url)
          ? Promise.resolve({ status, headers: new Map(), body: Buffer.from(`<Error><Code>${code}</Code></Error>`) })
          : http.send(request),
    });

    test.each<[string, number, Fields]>([
      ['object-lock', 404, retain('COMPLIANCE', 2100)],
      ['retention', 501, retain('COMPLIANCE', 2100)],
      ['legal-hold', 501, { 'x-amz-object-lock-legal-hold': 'ON' }],
      ['tagging', 501, { 'x-amz-tagging': 'k=v' }],
    ])('reports a version that would lose its tags or lock if ?%s returns %i', async (name, status, headers) => {
      bucket += '-locked';
      await write(source, 'PUT', '', '', WITH_LOCK);
      await write(source, 'PUT', '/a', 'data', headers);
      const client = respondTo(new RegExp(`[?&]${name}=`), status, 'Unavailable');
      expect(await runImport([], client)).toMatchObject({ copied: 0, ...failsWith('tags or a lock') });
    });

    test('keeps the bytes of non-ASCII metadata, and the text of tags', async () => {
      const utf8 = Buffer.from('Büro 写真').toString('latin1');
      const headers = { 'x-amz-meta-a': utf8, 'x-amz-meta-b': 'café', 'content-disposition': `inline; a="${utf8}"` };
      const tags = { 'x-amz-tagging': 'k=B%C3%BCro' };
      await source.sendWithToken('PUT', `/${bucket}/text`, { key: ROOT, body: 'a', headers: { ...headers, ...tags } });
      expect(await runImport([])).toMatchObject({ failed: 0 });
      expect((await send(target, 'GET', '/text')).headers).toMatchObject(headers);
      expect((await send(target, 'GET', '/text?tagging')).text).toContain('<Value>Büro</Value>');
    });

    test('reports metadata that the source omits', async () => {
      await write(source, 'PUT', '/a', 'data');
      const intercept: HttpClient['send'] = async (request) => {
        const response = await http.send(request);
        return { ...response, headers: new Map([...response.headers, ['x-amz-missing-meta', '1']]) };
      };
      expect(await runImport([], { send: intercept })).toMatchObject({ copied: 1, ...failsWith('metadata') });
    });

    test.each(['ObjectLockConfigurationNotFoundError', 'NoSuchObjectLegalHold'])(
      'takes %s as no lock',
      async (code) => {
        bucket += '-locked';
        await write(source, 'PUT', '', '', WITH_LOCK);
        await write(source, 'PUT', '/a', 'data');
        const client = respondTo(/retention=|legal-hold=/, 404, code);
        expect(await runImport([], client)).toMatchObject({ exitCode: 0, copied: 1 });
      },
    );

    test.each([
      [/\?versioning=/, 200, 'InternalError'],
      [/\?versions=/, 501, 'NotImplemented'],
    ])('fails for a versioned bucket if %s returns %i %s', async (query, status, code) => {
      await write(source, 'PUT', '?versioning', VERSIONING);
      for (const data of ['old', 'new']) await write(source, 'PUT', '/a', data);
      expect(await runImport([], respondTo(query, status, code))).toMatchObject({ copied: 0, ...failsWith(code) });
    });
  });

  describe('from MinIO', () => {
    /** @param inspect - Responds to inspect-data with a status, or with the matches of a pattern on two drives. */
    const asMinio = (inspect: (pattern: string) => number | readonly string[]): Partial<HttpClient> => ({
      send: (request) => {
        const { host, pathname, searchParams } = new URL(request.url);
        if (host === source.host && searchParams.has('publicAccessBlock'))
          return Promise.resolve({ status: 501, headers: new Map(), body: Buffer.alloc(0) });
        if (!pathname.startsWith('/minio/')) return http.send(request);
        const result = pathname.endsWith('inspect-data') ? inspect(searchParams.get('file') ?? '') : 200;
        const headers = new Map<string, string>();
        if (typeof result === 'number') return Promise.resolve({ status: result, headers, body: Buffer.alloc(0) });
        const matches = result.map((path) => path.replace(':', `/${bucket}/`));
        const files = [...matches, '/d1/.minio.sys/format.json', '/d2/.minio.sys/format.json'];
        const key = Buffer.alloc(32);
        const cipher = createCipheriv('aes-256-gcm', key, Buffer.of(0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0));
        const data = [cipher.update(createZip(files.map((file) => [file, '']))), cipher.final(), cipher.getAuthTag()];
        return Promise.resolve({ status: 200, headers, body: Buffer.concat([Buffer.of(1), key, ...data]) });
      },
    });

    test.each<[string, Record<string, string[]>, string[]]>([
      ['a data directory', {}, []],
      ['a key in another erasure set', { 'a/*/xl.meta': ['/d2:a/b/xl.meta'] }, []],
      ['a child', { 'a/*/xl.meta': ['/d1:a/b__XLDIR__/xl.meta'] }, ['a/b/']],
      ['a descendant', { 'a/*/*/*': ['/d1:a/b/c/d/'], 'a/**/xl.meta': ['/d1:a/b/c/d/xl.meta'] }, ['a/b/c/d']],
      ['a descendant that MinIO cannot name', { 'a/*/*/*': ['/d1:a/b/c/d/'] }, ['a/b/c/d/']],
    ])('reports the hidden keys if a key has %s', async (_, matches, keys) => {
      await write(source, 'PUT', '/a', 'data');
      const client = asMinio((pattern) =>
        pattern === 'a/*' ? ['/d1:a/xl.meta', '/d1:a/b/'] : (matches[pattern] ?? []),
      );
      const problems = keys.map((key) => ({ key }));
      expect(await runImport([], client)).toMatchObject({ exitCode: keys.length, copied: 1, problems });
    });

    test.each<[string, number | string[], number]>([
      ['is denied', 403, 1],
      ['finds nothing', [], 2],
      ['returns no archive', 200, 2],
    ])('fails if the search for hidden keys %s, unless it is skipped', async (_, result, failed) => {
      for (const key of ['a', 'b']) await write(source, 'PUT', `/${key}`, 'data');
      const client = asMinio(() => result);
      expect(await runImport([], client)).toMatchObject({ exitCode: 1, copied: 2, failed });
      expect(await runImport(['--no-inspect'], client)).toMatchObject({ exitCode: 0 });
    });

    describe('a repeated run', () => {
      const withoutHiddenKeys = asMinio((pattern) => [`/d1:${pattern.slice(0, -1)}xl.meta`]);
      const withHiddenKey = asMinio((pattern) =>
        pattern === 'a/*' ? ['/d1:a/xl.meta', '/d1:a/b/'] : ['/d1:a/b/xl.meta'],
      );
      const edit = (change: (page: string) => string) => editListings(source, change, withoutHiddenKeys);

      test('reads two keys of a page, and searches once below each key', async () => {
        for (const key of ['a', 'b', 'c', 'd']) await write(source, 'PUT', `/${key}`, 'data');
        await runImport([], withoutHiddenKeys);
        const { client, requests } = recordRequests(withoutHiddenKeys);
        expect(await runImport(['--delete'], client)).toMatchObject({ exitCode: 0, unchanged: 4, warnings: [] });
        expect(requests.toSorted()).toEqual(['GET a', 'GET d', 'SEARCH a', 'SEARCH b', 'SEARCH c', 'SEARCH d']);
      });

      test('reports a new hidden key below an unchanged one until it is gone', async () => {
        await write(source, 'PUT', '/a', 'data');
        await runImport([], withoutHiddenKeys);
        for (const flags of [[], ['--delete'], ['--delete', '--dry-run'], ['--trust-listing']])
          expect(await runImport(flags, withHiddenKey)).toMatchObject({ exitCode: 1, problems: [{ key: 'a/b' }] });
        expect(await runImport([], withoutHiddenKeys)).toMatchObject({ exitCode: 0 });
      });

      test('does not delete an imported key that has become hidden', async () => {
        await write(source, 'PUT', '/a/b', 'data');
        await runImport([], withoutHiddenKeys);
        await write(source, 'PUT', '/a', 'data');
        const hide = (page: string): string => page.replace(/<Version><Key>a(?:\/|%2F)b<.*?<\/Version>/, '');
        const result = await runImport(['--delete'], editListings(source, hide, withHiddenKey));
        expect(result).toMatchObject({ copied: 1, unchanged: 0, deleted: 0, problems: [{ key: 'a/b' }] });
        expect((await send(target, 'GET', '/a/b')).text).toBe('data');
      });

      test('aborts the search reminder of release 0.7.0', async () => {
        await write(source, 'PUT', '/a', 'data');
        await runImport([], withoutHiddenKeys);
        await write(target, 'POST', '/.dht-import/search/all?dht-import-uploads');
        expect(await runImport([], withoutHiddenKeys)).toMatchObject({ exitCode: 0 });
        expect((await send(target, 'GET', '?uploads')).text).not.toContain('<Key>');
      });

      test('searches below every key once the search is no longer denied', async () => {
        for (const key of ['a', 'b']) await write(source, 'PUT', `/${key}`, 'data');
        await runImport(
          [],
          asMinio(() => 403),
        );
        expect(await runImport([], withoutHiddenKeys)).toMatchObject({ exitCode: 0, warnings: [] });
      });

      test.each<[string, Fields]>([
        ['x-amz-meta-k', { 'content-language': 'de', 'x-amz-meta-k': 'new' }],
        ['x-amz-meta-k', { 'content-language': 'de' }],
        ['content-language', { 'x-amz-meta-k': 'old' }],
        ['x-amz-meta-added', { 'content-language': 'de', 'x-amz-meta-k': 'old', 'x-amz-meta-added': 'new' }],
        ['content-type', { 'content-language': 'de', 'x-amz-meta-k': 'old', 'content-type': 'text/html' }],
        ['cache-control', { 'content-language': 'de', 'x-amz-meta-k': 'old', 'cache-control': 'no-store' }],
      ])('reports that %s has changed although the time has not: %j', async (name, metadata) => {
        const identity = { 'x-amz-dht-last-modified': inYear(2001), 'x-amz-dht-etag': 'abc' };
        const path = '/a?dht-import&versionId=null';
        await write(source, 'PUT', path, 'data', { ...identity, 'content-language': 'de', 'x-amz-meta-k': 'old' });
        await runImport([], withoutHiddenKeys);
        await write(source, 'DELETE', path);
        await write(source, 'PUT', path, 'data', { ...identity, ...metadata });
        expect(await runImport([], withoutHiddenKeys)).toMatchObject(failsWith(`verification failed: ${name}; `));
        await write(target, 'DELETE', '/a');
        expect(await runImport([], withoutHiddenKeys)).toMatchObject({ exitCode: 0, copied: 1 });
      });

      test('keeps reporting a problem that the listing does not reveal', async () => {
        const identity = { 'x-amz-dht-last-modified': inYear(2001), 'x-amz-dht-etag': 'abc' };
        const path = '/b?dht-import&versionId=null';
        // The first and the last key of a page are read anyway.
        for (const key of ['a', 'c']) await write(source, 'PUT', `/${key}`, 'data');
        await write(source, 'PUT', path, 'data', { ...identity, 'x-amz-meta-k': 'old' });
        await runImport([], withoutHiddenKeys);
        await write(source, 'DELETE', path);
        await write(source, 'PUT', path, 'data', { ...identity, 'x-amz-meta-k': 'new' });
        const withOldListing = edit((page) => page.replace('>new<', '>old<'));
        for (const client of [withoutHiddenKeys, withOldListing, withOldListing])
          expect(await runImport([], client)).toMatchObject({ exitCode: 1, problems: [{ key: 'b' }] });
      });

      test('sends no request for metadata that dht only spells differently', async () => {
        const metadata = { 'content-encoding': 'gzip, br', expires: '0', 'x-amz-meta-k': 'x' };
        await write(source, 'PUT', '?versioning', VERSIONING);
        for (const key of ['a', 'b', 'b', 'c']) await write(source, 'PUT', `/${key}`, 'data', metadata);
        await runImport([], withoutHiddenKeys);
        const { client, requests } = recordRequests(
          edit((page) => page.replaceAll('gzip, br', 'gzip,br').replaceAll('<expires>0</expires>', '')),
        );
        await runImport([], client);
        expect(requests.filter((request) => request.startsWith('GET')).toSorted()).toEqual(['GET a', 'GET c']);
      });

      test('ignores the listed ETag only of an encrypted object', async () => {
        for (const key of ['a', 'b']) await write(source, 'PUT', `/${key}`, 'data', { 'x-amz-tagging': 'k=a%20b' });
        await runImport([], withoutHiddenKeys);
        const encryption = '<X-Amz-Server-Side-Encryption>AES256</X-Amz-Server-Side-Encryption>';
        const client = edit((page) =>
          page.replaceAll(/<ETag>[^<]*/g, '<ETag>x').replace('<UserMetadata>', `$&${encryption}`),
        );
        expect(await runImport([], client)).toMatchObject({ unchanged: 1, problems: [{ key: 'b' }] });
      });

      test.each([
        ['omits the tags', /<UserTags>.*?<\/UserTags>/],
        ['omits all metadata', /<UserMetadata>.*<\/UserTags>/],
      ])('copies new tags if the listing %s', async (_, omitted) => {
        await write(source, 'PUT', '/a', 'data');
        await runImport([], withoutHiddenKeys);
        await write(source, 'PUT', '/a?tagging', tagging('new'));
        expect(
          await runImport(
            [],
            edit((page) => page.replace(omitted, '')),
          ),
        ).toMatchObject({ updated: 1 });
      });

      test('fails if the key may no longer read tags, which the listing then omits', async () => {
        await write(source, 'PUT', '/a', 'data');
        await runImport([], withoutHiddenKeys);
        const send: HttpClient['send'] = (request) =>
          request.url.includes(`${source.host}/${bucket}/a?tagging`)
            ? Promise.resolve({ status: 403, headers: new Map(), body: Buffer.alloc(0) })
            : (withoutHiddenKeys.send?.(request) ?? http.send(request));
        expect(await runImport([], { send })).toMatchObject(failsWith('403'));
      });

      test.each([
        ['breaks the XML', '<X-Amz-Meta-Odd!>', ''],
        ['comments out an entry', '<!--', '-->'],
        ['encloses an entry', '<x><Version>', '</Version></x>'],
      ])('copies every key if a metadata name %s', async (_, start, end) => {
        for (const key of ['a', 'b']) await write(source, 'PUT', `/${key}`, 'data');
        const client = edit((page) => page.replace(/<\/UserMetadata><\/Version>.*<UserMetadata>/, () => start + end));
        expect(await runImport([], client)).toMatchObject({ exitCode: 0, copied: 2 });
      });
    });

    const importSettings = (): Promise<object> =>
      runImport(
        [],
        asMinio(() => 501),
      );
    const getAnonymously = async (path: string): Promise<number> =>
      (await fetch(`http://${target.host}/${bucket}${path}`)).status;
    const putPolicy = (...statements: readonly object[]): Promise<string> => {
      const base = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: `arn:aws:s3:::${bucket}/*` };
      const policy = { Version: '2012-10-17', Statement: statements.map((elements) => ({ ...base, ...elements })) };
      return write(source, 'PUT', '?policy', JSON.stringify(policy));
    };

    test("a bucket policy's Deny also covers requests with a version ID", async () => {
      await putPolicy({ Action: 's3:Get*' }, { Effect: 'Deny', Resource: `arn:aws:s3:::${bucket}/secret` });
      for (const key of ['open', 'secret']) await write(source, 'PUT', `/${key}`, 'data');
      expect(await importSettings()).toMatchObject({ exitCode: 0 });
      expect(await Promise.all(['/open', '/secret?versionId=null'].map(getAnonymously))).toEqual([200, 403]);
      expect(await importSettings()).toMatchObject({ exitCode: 0, settings: 0 });
    });

    test.each([
      ['carl', { Principal: { AWS: ['arn:aws:iam:::user/carl'] } }],
      ['dora', { Condition: { StringEquals: { 'aws:username': 'dora' } } }],
      ['emil', { Condition: { StringEquals: { 's3:authType': 'REST-HEADER' } } }],
    ])('a bucket policy grants nothing to the user %s, as in MinIO', async (name, elements) => {
      await source.addUser(name);
      const credential = await target.addUser(name);
      await putPolicy(elements, { Resource: `arn:aws:s3:::${bucket}/open` });
      for (const key of ['open', 'secret']) await write(source, 'PUT', `/${key}`, 'data');
      expect(await importSettings()).toMatchObject(
        'Principal' in elements ? failsWith('only to anonymous') : { exitCode: 0 },
      );
      expect((await target.send('GET', `/${bucket}/secret`, { credential })).status).toBe(403);
      expect(await getAnonymously('/open')).toBe(200);
    });

    test.each([
      { StringEquals: { 'aws:username': [''] } },
      { StringLike: { 'aws:username': '*' } },
      { Null: { 'aws:Referer': 'false' } },
      { StringLike: { 's3:authType': '*' } },
      { 'ForAnyValue:StringNotEquals': { 's3:authType': 'REST-HEADER' } },
      { StringNotEquals: { 's3:authType': 'REST-HEADER' } },
      { StringNotLike: { 'aws:Referer': 'https://example.com/*' } },
    ])('a Deny with %j keeps objects private, as in MinIO', async (Condition) => {
      await putPolicy({}, { Effect: 'Deny', Condition });
      await write(source, 'PUT', '/secret', 'data');
      expect(await importSettings()).toMatchObject({ exitCode: 0 });
      expect(await getAnonymously('/secret')).toBe(403);
    });

    describe("a bucket policy's Deny", () => {
      let userCount = 0;
      /** Returns the statuses of a read by a user who may read the bucket, and by an anonymous client. */
      async function tryReads(): Promise<readonly number[]> {
        const credential = await target.addUser(`reader-${userCount++}`, [
          { resource: `${bucket}/`, permissions: ['read'] },
        ]);
        return [(await target.send('GET', `/${bucket}/a`, { credential })).status, await getAnonymously('/a')];
      }
      const putDenial = async (): Promise<void> => {
        await write(source, 'PUT', '/a', 'data');
        await putPolicy({}, { Effect: 'Deny', Resource: `arn:aws:s3:::${bucket}/a` });
      };

      test('from MinIO binds only anonymous clients until its text changes', async () => {
        await putDenial();
        expect(await importSettings()).toMatchObject({ exitCode: 0, warnings: [] });
        const { text } = await send(target, 'GET', '?policy');
        await write(target, 'PUT', '?policy', text);
        expect(await tryReads()).toEqual([200, 403]);
        await write(target, 'PUT', '?policy', text.replace('/a"', '/a*"'));
        expect(await tryReads()).toEqual([403, 403]);
      });

      test('from dht binds everyone, even if the source denies the request that tells it from MinIO', async () => {
        await putDenial();
        const send: HttpClient['send'] = (request) =>
          request.url.includes(`${source.host}/${bucket}?publicAccessBlock`)
            ? Promise.resolve({ status: 403, headers: new Map(), body: Buffer.alloc(0) })
            : (asMinio(() => 501).send?.(request) ?? http.send(request));
        await runImport([], { send });
        expect(await tryReads()).toEqual([403, 403]);
      });

      test('keeps the meaning that it has in the dht source', async () => {
        await putDenial();
        const { text } = await send(source, 'GET', '?policy');
        await write(source, 'PUT', '?policy', text, { [IMPORTED_POLICY_HEADER]: 'true' });
        expect(await runImport()).toMatchObject({ exitCode: 0 });
        expect(await runImport()).toMatchObject({ exitCode: 0, settings: 0 });
        expect(await tryReads()).toEqual([200, 403]);
      });
    });

    test.each([
      ['s3:GetObject', 's3:GetObjectVersion'],
      [['s3:ListBucket', 's3:DeleteObject', 's3:Get*'], 's3:DeleteObjectVersion, s3:ListBucketVersions'],
      ['s3:*', null],
    ])('warns if anonymous clients with %j lose requests for versions (%s)', async (Action, missing) => {
      await write(source, 'PUT', '?versioning', VERSIONING);
      await putPolicy({ Action, Resource: [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`] });
      const id = await write(source, 'PUT', '/a', 'data');
      const warnings = missing === null ? [] : [expect.stringContaining(`lacks ${missing}`)];
      expect(await importSettings()).toMatchObject({ exitCode: 0, warnings });
      expect(await getAnonymously(`/a?versionId=${id}`)).toBe(Action === 's3:GetObject' ? 403 : 200);
    });

    test("an SSE-KMS object keeps MinIO's form of the key ID", async () => {
      const [header, keyId] = ['x-amz-server-side-encryption-aws-kms-key-id', 'arn:aws:kms:my-key'];
      await source.send('PUT', '/v1/kms/keys/my-key', { body: '{}' });
      await write(source, 'PUT', '/a', 'data', { 'x-amz-server-side-encryption': 'aws:kms', [header]: keyId });
      expect(await importSettings()).toMatchObject({ exitCode: 0 });
      expect(await send(target, 'GET', '/a')).toMatchObject({ text: 'data', headers: { [header]: keyId } });
    });

    test('an upload with a public ACL stays private, as in MinIO', async () => {
      expect(await importSettings()).toMatchObject({ exitCode: 0 });
      await write(target, 'PUT', '/a', 'data', { 'x-amz-acl': 'public-read' });
      expect(await getAnonymously('/a')).toBe(403);
    });

    test('a dry run counts the same settings, also if a new bucket has one by default', async () => {
      const client = asMinio(() => 501);
      // Like `dht server`, which creates buckets with IgnorePublicAcls.
      const sendWithDefault: HttpClient['send'] = async (request) => {
        const response = await (client.send?.(request) ?? http.send(request));
        const block = '<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls>';
        if (request.method === 'PUT' && request.url.endsWith(`/${bucket}`))
          await write(target, 'PUT', '?publicAccessBlock', `${block}</PublicAccessBlockConfiguration>`);
        return response;
      };
      for (const [flags, settings] of [
        [['--dry-run'], 1],
        [[], 1],
        [[], 0],
      ] as const)
        expect(await runImport(flags, { send: sendWithDefault })).toMatchObject({ exitCode: 0, settings });
    });

    test("another dht is not taken for MinIO, although it has MinIO's routes", async () => {
      const sendAsDht: HttpClient['send'] = (request) =>
        (request.url.includes('/minio/') ? asMinio(() => 501).send?.(request) : null) ?? http.send(request);
      expect(await runImport([], { send: sendAsDht })).toMatchObject({ exitCode: 0, settings: 0 });
    });

    test("keeps dht's own Block Public Access settings", async () => {
      const block = '<BlockPublicAcls>true</BlockPublicAcls>';
      await write(target, 'PUT', '');
      await write(
        target,
        'PUT',
        '?publicAccessBlock',
        `<PublicAccessBlockConfiguration>${block}</PublicAccessBlockConfiguration>`,
      );
      expect(await importSettings()).toMatchObject({ exitCode: 0, settings: 0 });
    });
  });

  test('reports an object ACL until dht has one, without holding back the lifecycle rules', async () => {
    await write(source, 'PUT', '?lifecycle', LIFECYCLE);
    await write(source, 'PUT', '/private', 'data');
    await write(source, 'PUT', '/shared', 'data', { 'x-amz-acl': 'authenticated-read' });
    expect(await runImport()).toMatchObject({ copied: 2, ...failsWith('without its ACL') });
    await write(target, 'PUT', '/shared?acl', '', { 'x-amz-acl': 'authenticated-read' });
    expect(await runImport()).toMatchObject({ exitCode: 0 });
  });

  test('reports an encryption context in every run, and does not ask MinIO for object ACLs', async () => {
    await write(source, 'PUT', '/a', 'data', { 'x-amz-acl': 'authenticated-read' });
    const added = Object.entries({ server: 'MinIO', 'x-amz-server-side-encryption-context': 'eyJhIjoiYiJ9' });
    const intercept: HttpClient['send'] = async (request) => {
      const response = await http.send(request);
      return request.method === 'HEAD' ? { ...response, headers: new Map([...response.headers, ...added]) } : response;
    };
    for (const copied of [1, 0, 0])
      expect(await runImport([], { send: intercept })).toMatchObject({ copied, ...failsWith('encryption context') });
  });

  test('verifies a copy behind a proxy that adds Cache-Control', async () => {
    await write(source, 'PUT', '/a', 'data');
    const intercept: HttpClient['send'] = async (request) => {
      const response = await http.send(request);
      const headers = new Map([...response.headers, ['cache-control', 'no-store']]);
      return request.url.includes(target.host) ? { ...response, headers } : response;
    };
    for (const copied of [1, 0])
      expect(await runImport(['--verify-metadata'], { send: intercept })).toMatchObject({ exitCode: 0, copied });
  });

  test('keeps a setting that differs in dht', async () => {
    await write(target, 'PUT', '');
    await write(target, 'PUT', '?tagging', tagging('mine'));
    await write(source, 'PUT', '?tagging', tagging('theirs'));
    expect(await runImport()).toMatchObject(failsWith('different setting'));
    expect((await send(target, 'GET', '?tagging')).text).toContain('mine');
  });

  test('a rejection by the source names the access key, but not the secret', async () => {
    const sendDenied: HttpClient['send'] = (request) =>
      request.url.includes(source.host)
        ? Promise.resolve({ status: 403, headers: new Map(), body: Buffer.alloc(0) })
        : http.send(request);
    const result = await runImport([], { send: sendDenied });
    expect(result).toMatchObject(failsWith(`source: access key ${ROOT_KEY.id}: status 403`));
    expect(JSON.stringify(result)).not.toContain(ROOT_KEY.secret);
  });

  test('changes nothing without the admin role', async () => {
    const { id, secret } = await target.addUser('ben', [], true);
    expect(await runImport([], {}, `${id}:${secret}`)).toMatchObject({
      exitCode: 1,
      error: { message: expect.stringContaining(`access key ${id}: an import requires the admin role`) },
    });
    expect((await send(target, 'GET', '')).code).toBe('NoSuchBucket');
  });
});

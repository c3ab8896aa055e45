/** `dht import` from stand-ins for hosted services. test/e2e/providers also has the real Garage and SeaweedFS. */
import { hash } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { CommandDeps } from '../../../src/cli/commands/command-context.ts';
import { runCommandLine } from '../../../src/cli/commands/command-line.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { hasParameter, isObjectTagging, respond } from '../../e2e/providers/behaviors.ts';
import { buildError, editBody } from '../../e2e/providers/http.ts';
import { AWS, GOOGLE, R2 } from '../../e2e/providers/providers.ts';
import { callS3, sendS3, type Endpoint, type S3Request } from '../../e2e/providers/s3.ts';
import { startStandIn, type Behavior, type Provider, type StandIn } from '../../e2e/providers/stand-in.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { PROGRAM_OPTIONS } from '../../unit/cli/commands/fake-adapters.ts';

const PLAIN: Provider = { regions: [], acceptsSessionTokens: true, createBehaviors: () => [] };
const GZIPPED = gzipSync('text '.repeat(1000));
const VERSIONING = Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');
const http = new NodeHttpClient({ bytesMax: 2 ** 20 });

let backend: S3Gateway;
let target: S3Gateway;
let source: StandIn;
let bucket: string;
let bucketCount = 0;

beforeAll(async () => {
  [backend, target] = await Promise.all([S3Gateway.start(), S3Gateway.start()]);
});
afterEach(() => source.stop());
afterAll(() => Promise.all([backend.stop(), target.stop()]));

const toEndpoint = ({ host }: S3Gateway): Endpoint => ({ url: `http://${host}`, region: 'us-east-1', key: ROOT_KEY });
const put = (request: Partial<S3Request>) => callS3(source, { method: 'PUT', bucket, ...request });
const readCopy = (request: Partial<S3Request>) => sendS3(toEndpoint(target), { method: 'GET', bucket, ...request });

async function startSource(provider: Provider, ...behaviors: Behavior[]): Promise<void> {
  const createBehaviors = (): Behavior[] => [...behaviors, ...provider.createBehaviors()];
  source = await startStandIn({ ...provider, createBehaviors }, toEndpoint(backend));
  bucket = `bucket-${++bucketCount}`;
  await put({});
}

async function runImport(flags = ['--bucket', bucket], keys: Record<string, string> = {}): Promise<object> {
  let output = '';
  const terminal = { print: (text: string) => (output += text), printToStderr: () => undefined };
  const deps = { terminal, http, clock: new NodeClock() } as unknown as CommandDeps;
  const environment = {
    DHT_URL: `http://${target.host}`,
    DHT_TOKEN: `${ROOT_KEY.id}:${ROOT_KEY.secret}`,
    DHT_IMPORT_KEY: `${source.key.id}:${source.key.secret}`,
    ...keys,
  };
  const argv = ['import', '--json', '--from', source.url, '--from-region', source.region, ...flags];
  const exitCode = await runCommandLine(argv, deps, { ...PROGRAM_OPTIONS, environment });
  return { exitCode, ...(JSON.parse(output) as object) };
}

function runWithSession(): Promise<object> {
  const { id, secret, sessionToken } = source.temporaryKey;
  return runImport(undefined, { DHT_IMPORT_KEY: `${id}:${secret}:${sessionToken}` });
}

test('lists the buckets of R2, which rejects max-buckets', async () => {
  await startSource(R2);
  expect(await runImport(['--dry-run'])).toMatchObject({ buckets: bucketCount });
});

test.each([
  ['Google', GOOGLE],
  ['R2', R2],
])('copies and verifies the stored bytes of a gzip object in %s', async (_, provider) => {
  await startSource(provider);
  await put({ key: 'a', headers: { 'content-encoding': 'gzip' }, body: GZIPPED });
  expect(await runImport()).toMatchObject({ exitCode: 0, copied: 1 });
  const { body, headers } = await readCopy({ key: 'a' });
  expect([body, headers['content-encoding'], headers['expires']]).toEqual([GZIPPED, 'gzip', undefined]);
  expect(await runImport(['--bucket', bucket, '--verify-data'])).toMatchObject({ exitCode: 0, unchanged: 1 });
});

test('copies only the current versions of a versioned bucket in Google, and reports that', async () => {
  await startSource(GOOGLE);
  await put({ query: { versioning: '' }, body: VERSIONING });
  for (const data of ['old', 'new']) await put({ key: 'a', body: Buffer.from(data) });
  const problems = [{ reason: expect.stringContaining('only the current versions') }];
  expect(await runImport()).toMatchObject({ exitCode: 1, copied: 1, problems });
  expect((await readCopy({ key: 'a' })).body.toString()).toBe('new');
});

test('reports a replication copy whose metadata only a restore can decode', async () => {
  await startSource(R2);
  const headers = { 'x-amz-meta-dht-carried': 'a', 'x-amz-meta-dht-source': '01-02-03' };
  await put({ key: 'a', headers, body: Buffer.from('data') });
  const problems = [{ reason: expect.stringContaining('dht replication restore') }];
  expect(await runImport()).toMatchObject({ exitCode: 1, copied: 1, problems });
});

test("copies a client's own dht-carried metadata like any other", async () => {
  await startSource(R2);
  const headers = { 'x-amz-meta-dht-carried': 'a', 'x-amz-meta-dht-source': 'camera' };
  await put({ key: 'a', headers, body: Buffer.from('data') });
  expect(await runImport()).toMatchObject({ exitCode: 0, copied: 1 });
  expect((await readCopy({ key: 'a' })).headers).toMatchObject(headers);
});

test('copies a composite object of Google, whose ETag is not its MD5', async () => {
  await startSource(GOOGLE, async (request, next) => {
    const response = await next(request);
    if (request.key === '') return editBody(response, (xml) => xml.replace(hash('md5', 'data'), '0'.repeat(32)));
    return { ...response, headers: { ...response.headers, etag: `"${'0'.repeat(32)}"`, 'x-goog-hash': 'crc32c=a' } };
  });
  await put({ key: 'a', body: Buffer.from('data') });
  expect(await runImport()).toMatchObject({ exitCode: 0, copied: 1 });
});

test('copies an encrypted object whose key has a control character', async () => {
  await startSource(AWS);
  await put({ key: 'a\x01', body: Buffer.from('data') });
  expect(await runImport()).toMatchObject({ exitCode: 0, copied: 1 });
});

test('does not rely on the version listing of an unversioned bucket in SeaweedFS', async () => {
  await startSource(PLAIN, async (request, next) => {
    const query = 'versions' in request.query ? { versions: '', prefix: 'none' } : request.query;
    const response = await next({ ...request, query });
    return { ...response, headers: { ...response.headers, server: 'SeaweedFS 30GB 4.18' } };
  });
  await put({ key: 'a/', body: Buffer.from('data') });
  expect(await runImport()).toMatchObject({ exitCode: 0, copied: 1 });
});

test('keeps a SHA-512 checksum', async () => {
  await startSource(AWS);
  const headers = { 'x-amz-checksum-sha512': hash('sha512', 'data', 'base64') };
  await put({ key: 'a', headers, body: Buffer.from('data') });
  await runImport();
  const copy = await readCopy({ key: 'a', headers: { 'x-amz-checksum-mode': 'ENABLED' } });
  expect(copy.headers).toMatchObject(headers);
});

test('keeps the default encryption of AWS, and warns that SSE-C is not blocked', async () => {
  await startSource(AWS);
  const warnings = [expect.stringContaining('without BlockedEncryptionTypes')];
  expect(await runImport()).toMatchObject({ exitCode: 0, warnings });
  expect(await runImport()).toMatchObject({ exitCode: 0, settings: 0 });
  expect((await readCopy({ query: { encryption: '' } })).body.toString()).toContain('AES256');
});

test('refuses a lifecycle rule with an unknown condition', async () => {
  await startSource(PLAIN, async (request, next) =>
    editBody(await next(request), (xml) => xml.replace('<Prefix>tmp/</Prefix>', '<Suffix>.tmp</Suffix>')),
  );
  const rule = '<Status>Enabled</Status><Filter><Prefix>tmp/</Prefix></Filter><Expiration><Days>1</Days></Expiration>';
  const body = Buffer.from(`<LifecycleConfiguration><Rule>${rule}</Rule></LifecycleConfiguration>`);
  await put({ query: { lifecycle: '' }, body });
  expect(await runImport()).toMatchObject({ exitCode: 1, problems: [{ setting: 'lifecycle' }] });
  expect((await readCopy({ query: { lifecycle: '' } })).status).toBe(404);
});

test('names the region of a bucket that AWS redirects', async () => {
  const redirect = buildError(301, 'PermanentRedirect', 'Use another endpoint.');
  const headers = { ...redirect.headers, 'x-amz-bucket-region': 'eu-west-3' };
  await startSource(PLAIN, respond(hasParameter('max-keys'), { ...redirect, headers }));
  const problems = [{ reason: expect.stringContaining('--from-region eu-west-3') }];
  expect(await runImport()).toMatchObject({ exitCode: 1, problems });
});

test.each<[string, Behavior]>([
  ['405', respond(hasParameter('tagging', 'acl', 'versions'), buildError(405, 'MethodNotAllowed', ''))],
  ['403 NotSupported', respond(hasParameter('tagging', 'versions'), buildError(403, 'NotSupported', ''))],
  ['the object', (request, next) => next(request.key === '' ? request : { ...request, query: {} })],
])('copies from a server that responds to unknown subresources with %s', async (_, behavior) => {
  await startSource(PLAIN, behavior);
  await put({ key: 'a', body: Buffer.alloc(2 ** 20 + 1) });
  expect(await runImport()).toMatchObject({ exitCode: 0, copied: 1 });
});

test('does not take a missing permission for missing tags', async () => {
  await startSource(PLAIN, respond(isObjectTagging, buildError(403, 'AccessDenied', '')));
  await put({ key: 'a' });
  expect(await runImport()).toMatchObject({ exitCode: 1, copied: 0 });
});

test('accepts temporary credentials in DHT_IMPORT_KEY and in the variables of AWS', async () => {
  await startSource(PLAIN);
  await put({ key: 'a' });
  expect(await runWithSession()).toMatchObject({ exitCode: 0, copied: 1 });
  const { id, secret, sessionToken } = source.temporaryKey;
  const variables = { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret, AWS_SESSION_TOKEN: sessionToken };
  expect(await runImport(undefined, { DHT_IMPORT_KEY: '', ...variables })).toMatchObject({ exitCode: 0, unchanged: 1 });
});

test.each<[string, number, string, (request: S3Request) => boolean]>([
  ['HeadObject', 400, 'ExpiredToken', ({ method }) => method === 'HEAD'],
  ['HeadObject', 403, 'InvalidAccessKeyId', ({ method }) => method === 'HEAD'],
  ['GetObjectAcl', 400, 'ExpiredToken', hasParameter('acl')],
  ['GetBucketCors', 400, 'ExpiredToken', hasParameter('cors')],
])('ends if the session expires at %s with %i %s', async (_, status, code, expiresAt) => {
  let isExpired = false;
  await startSource(
    PLAIN,
    respond((request) => (isExpired ||= expiresAt(request)), buildError(status, code, '')),
  );
  await put({ key: 'a' });
  const result = await runWithSession();
  expect(result).toMatchObject({ exitCode: 1, error: { message: expect.stringContaining('get new ones') } });
  expect(JSON.stringify(result)).not.toContain(source.temporaryKey.sessionToken);
});

test('asks for the reason of a bare 400, instead of taking an expired session for a missing SSE-C key', async () => {
  const isRejected = ({ method, bucket }: S3Request): boolean => method === 'HEAD' || bucket === '';
  await startSource(PLAIN, respond(isRejected, buildError(400, 'ExpiredToken', '')));
  await put({ key: 'a' });
  expect(await runWithSession()).toMatchObject({ error: { message: expect.stringContaining('get new ones') } });
});

/** Audit log entries for requests on the gateway, admin and console ports. */
import { createHmac } from 'node:crypto';
import * as net from 'node:net';
import { S3 } from '@aws-sdk/client-s3';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';
import { waitUntil } from '../../support/real-cluster.ts';
import { HttpFixture } from '../http-fixture.ts';
import { FakeNode } from '../fake-node.ts';

const ROOT = { id: 'root-key', secret: 'secret-of-root' };
const ANNA = { id: 'anna-key', secret: 'secret-of-anna' };
const AS_ANNA = { user: 'anna', accessKeyId: ANNA.id };
const ALLOWED_FIELDS = { decision: 'allow', outcome: 'success' };
const DENIED_FIELDS = { decision: 'deny', outcome: 'error' };
const Bucket = 'files';

const objectStore = new MemoryObjects();
let fixture: HttpFixture;
let anna: S3;

function start(auditReads: boolean): Promise<HttpFixture> {
  const service = Object.assign(new FakeNode(), { objects: objectStore });
  return HttpFixture.start({ service, rootKey: ROOT, auditReads });
}

function connect({ id, secret }: typeof ROOT): S3 {
  const credentials = { accessKeyId: id, secretAccessKey: secret };
  const endpoint = `http://127.0.0.1:${fixture.port}`;
  return new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true, maxAttempts: 1 });
}

const bearer = ({ id, secret }: typeof ROOT): string => `Bearer ${id}:${secret}`;

function send(key: typeof ROOT | null, method: string, path: string, body?: string | FormData): Promise<Response> {
  const headers = key === null ? {} : { authorization: bearer(key) };
  return fetch(`http://127.0.0.1:${fixture.port}${path}`, { method, headers, body: body ?? null });
}

/** Returns the entries since the last call. Entries are written before the response, so no polling is needed. */
function takeEntries(): Record<string, unknown>[] {
  const lines = fixture.auditLines.splice(0);
  expect(lines.join()).not.toContain('secret-of');
  return lines.map((line) => JSON.parse(line) as Record<string, unknown>);
}

beforeAll(async () => {
  fixture = await start(false);
  const root = connect(ROOT);
  await root.createBucket({ Bucket });
  await root.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
  await root.putObject({ Bucket, Key: 'private', Body: 'x' });
  const grants = [{ resource: 'files/own/', permissions: ['read', 'write', 'delete'] }];
  await send(ROOT, 'PUT', '/v1/users/anna', JSON.stringify({ grants }));
  await send(ROOT, 'POST', '/v1/users/anna/keys', JSON.stringify({ accessKey: ANNA.id, secretKey: ANNA.secret }));
  anna = connect(ANNA);
});

beforeEach(() => void takeEntries());
afterEach(() => void jest.restoreAllMocks());
afterAll(() => fixture.stop());

describe('S3', () => {
  test('records the principal, resource, versions and copy source, and omits allowed reads', async () => {
    const { VersionId, $metadata } = await anna.putObject({ Bucket, Key: 'own/a', Body: 'x' });
    await anna.headObject({ Bucket, Key: 'own/a' });
    const copy = await anna.copyObject({ Bucket, Key: 'own/b', CopySource: `files/own/a?versionId=${VersionId}` });
    const marker = await anna.deleteObject({ Bucket, Key: 'own/a' });
    await anna.deleteObject({ Bucket, Key: 'own/a', VersionId });
    const common = { ...AS_ANNA, ...ALLOWED_FIELDS, bucket: Bucket, key: 'own/a', remote: '127.0.0.1' };
    const source = { sourceBucket: Bucket, sourceKey: 'own/a', sourceVersionId: VersionId };
    const entries = takeEntries();
    expect(entries).toMatchObject([
      { ...common, operation: 'PutObject', createdVersionId: VersionId, requestId: $metadata.requestId },
      { ...common, ...source, operation: 'CopyObject', key: 'own/b', createdVersionId: copy.VersionId },
      { ...common, action: 's3:DeleteObject', createdVersionId: marker.VersionId, deleteMarker: true },
      { ...common, action: 's3:DeleteObjectVersion', versionId: VersionId },
    ]);
    expect(entries[3]).not.toHaveProperty('createdVersionId');
  });

  test('does not log a secret that was sent in place of the access key ID', async () => {
    const swappedKey = { id: ANNA.secret, secret: ANNA.id };
    await expect(connect(swappedKey).putObject({ Bucket, Key: 'own/a', Body: 'x' })).rejects.toThrow();
    await send(swappedKey, 'PUT', '/files/own/a');
    await send({ id: 'DHT0A1B2C3D4E5F60718', secret: 'x' }, 'PUT', '/files/own/a');
    const ids = takeEntries().map(({ accessKeyId }) => accessKeyId);
    expect(ids).toEqual(['secr…', 'secr…', 'DHT0A1B2C3D4E5F60718']);
  });

  test('a form upload authenticated by header cannot be attributed to another access key', async () => {
    const conditions = [{ bucket: Bucket }, { key: 'own/form' }];
    const policy = btoa(JSON.stringify({ expiration: '2999-01-01T00:00:00Z', conditions }));
    const form = new FormData();
    for (const [name, value] of Object.entries({ key: 'own/form', AWSAccessKeyId: 'other', signature: 'x', policy }))
      form.append(name, value);
    form.append('file', new Blob(['x']));
    await send(ANNA, 'POST', '/files', form);
    expect(takeEntries()).toMatchObject([AS_ANNA]);
  });

  test('records the denied action', async () => {
    await expect(anna.copyObject({ Bucket, Key: 'own/c', CopySource: 'files/private' })).rejects.toThrow();
    await expect(anna.getObject({ Bucket, Key: 'private' })).rejects.toThrow();
    const common = { ...AS_ANNA, ...DENIED_FIELDS, action: 's3:GetObject', error: 'AccessDenied' };
    expect(takeEntries()).toMatchObject([
      { ...common, key: 'own/c', sourceKey: 'private' },
      { ...common, key: 'private' },
    ]);
  });

  test('DeleteObjects has one entry per key', async () => {
    await anna.deleteObjects({ Bucket, Delete: { Quiet: true, Objects: [{ Key: 'own/b' }, { Key: 'private' }] } });
    const common = { ...AS_ANNA, operation: 'DeleteObjects', bucket: Bucket };
    expect(takeEntries().toSorted((a, b) => String(a['key']).localeCompare(String(b['key'])))).toMatchObject([
      { ...common, ...ALLOWED_FIELDS, key: 'own/b', deleteMarker: true, createdVersionId: expect.any(String) },
      { ...common, ...DENIED_FIELDS, key: 'private', error: 'AccessDenied' },
    ]);
  });

  test('DeleteObjects counts the denied keys after the third in one entry, and still logs each deletion', async () => {
    const Objects = [...Array.from({ length: 999 }, (_, i) => ({ Key: `denied/${i}` })), { Key: 'own/b' }];
    await anna.deleteObjects({ Bucket, Delete: { Objects } });
    expect(takeEntries()).toMatchObject([
      ...Array.from({ length: 3 }, () => ({ ...DENIED_FIELDS, key: expect.stringMatching(/^denied/) })),
      { ...ALLOWED_FIELDS, key: 'own/b' },
      { ...AS_ANNA, ...DENIED_FIELDS, operation: 'DeleteObjects', bucket: Bucket, omittedItems: 996 },
    ]);
  });

  test('DeleteObjects also counts the keys that are invalid, which need no permission', async () => {
    const body = `<Delete>${'<Object><Key>a</Key><VersionId>?</VersionId></Object>'.repeat(1000)}</Delete>`;
    await send(null, 'POST', '/files?delete', body);
    expect(takeEntries().map(({ omittedItems }) => omittedItems)).toEqual([undefined, undefined, undefined, 997]);
  });

  test('escaping does not enlarge the entry of a denied request', async () => {
    await send(null, 'DELETE', `/files/${'%7F'.repeat(1000)}`);
    expect(fixture.auditLines.join().length).toBeLessThan(3000);
  });

  test("POST Object records the form's signer only if the signature is valid", async () => {
    const conditions = [{ bucket: Bucket }, { key: 'own/form' }];
    const policy = btoa(JSON.stringify({ expiration: '2099-01-01T00:00:00Z', conditions }));
    for (const secret of [ANNA.secret, 'wrong']) {
      const form = new FormData();
      const signature = createHmac('sha1', secret).update(policy).digest('base64');
      for (const field of Object.entries({ key: 'own/form', AWSAccessKeyId: ANNA.id, policy, signature }))
        form.set(...field);
      form.set('file', new Blob(['x']), 'a');
      await send(null, 'POST', '/files', form);
    }
    const common = { operation: 'PostObject', bucket: Bucket, key: 'own/form', accessKeyId: ANNA.id };
    expect(takeEntries()).toMatchObject([
      { ...common, ...ALLOWED_FIELDS, user: 'anna' },
      { ...common, ...DENIED_FIELDS, user: null },
    ]);
  });

  test('records the bucket of a virtual-hosted-style request', async () => {
    const headers = `Host: files.s3.test\r\nAuthorization: ${bearer(ANNA)}\r\nConnection: close\r\nContent-Length: 0`;
    await fixture.sendRaw(`PUT /own/hosted HTTP/1.1\r\n${headers}\r\n\r\n`);
    expect(takeEntries()).toMatchObject([{ ...ALLOWED_FIELDS, bucket: Bucket, key: 'own/hosted' }]);
  });

  test('failed authentication records the claimed access key ID but not the signature', async () => {
    await expect(connect({ id: ANNA.id, secret: 'wrong' }).deleteObject({ Bucket, Key: 'own/a' })).rejects.toThrow();
    await send(null, 'GET', `/files/own/a?AWSAccessKeyId=${ANNA.id}&Expires=1&Signature=secret-of-the-url`);
    await send({ id: ANNA.id, secret: 'secret-of-unknown' }, 'GET', '/v1/objects/files/own/a');
    const common = { ...DENIED_FIELDS, user: null, accessKeyId: ANNA.id, bucket: Bucket, key: 'own/a' };
    const expiredEntry = { ...common, accessKeyId: `${ANNA.id.slice(0, 4)}…` };
    expect(takeEntries()).toMatchObject([{ ...common, error: 'SignatureDoesNotMatch' }, expiredEntry, common]);
  });

  test('does not log a secret that was sent as the access key ID of an expired or malformed signature', async () => {
    await send(null, 'GET', `/files/own/a?AWSAccessKeyId=${ANNA.secret}&Expires=1&Signature=x`);
    await send(null, 'GET', `/files/own/a?X-Amz-Credential=${ANNA.secret}&X-Amz-Signature=x`);
    await send(null, 'GET', '/files/own/a?AWSAccessKeyId=DHT0A1B2C3D4E5F60718&Expires=1&Signature=x');
    expect(takeEntries().map(({ accessKeyId }) => accessKeyId)).toEqual(['secr…', 'secr…', 'DHT0A1B2C3D4E5F60718']);
  });

  test('logs the real result of a copy that has already sent 200 to keep its connection alive', async () => {
    const after = jest.spyOn(NodeClock.prototype, 'after');
    objectStore.beforeOperation = (operation) => {
      // Fire the keep-alive timer, which is the longest.
      if (operation === 'stage') after.mock.calls.findLast(([delayMs]) => delayMs === 20_000)?.[1]();
      return Promise.resolve();
    };
    const copy = { Bucket, Key: 'slow', CopySource: 'files/private', IfNoneMatch: '*' };
    expect((await connect(ROOT).copyObject(copy)).VersionId).toBeUndefined();
    await expect(connect(ROOT).copyObject(copy)).rejects.toMatchObject({ name: 'PreconditionFailed' });
    objectStore.beforeOperation = () => Promise.resolve();
    after.mockRestore();
    expect(takeEntries()).toMatchObject([
      { outcome: 'success', status: 200, createdVersionId: expect.any(String) },
      { outcome: 'error', status: 412, error: 'PreconditionFailed' },
    ]);
  });

  test('distinguishes a write with an unknown outcome from one that failed before authorization', async () => {
    const failure = { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail: 'timed out' } as const;
    await connect(ROOT).createBucket({ Bucket: 'plain' });
    takeEntries();
    const update = jest.spyOn(objectStore, 'update').mockResolvedValue(failure);
    for (const path of ['/plain/a', '/v1/objects/plain/a', '/missing/a']) await send(ROOT, 'PUT', path, 'x');
    update.mockRestore();
    expect(takeEntries()).toMatchObject([
      { decision: 'allow', outcome: 'unknown' },
      { decision: 'allow', outcome: 'unknown' },
      { outcome: 'error', error: 'NoSuchBucket' },
    ]);
  });
});

describe('client disconnect', () => {
  const requestHead = (line: string): string => `${line} HTTP/1.1\r\nHost: x\r\nAuthorization: ${bearer(ROOT)}\r\n`;

  test.each([
    ['/unversioned/a', 'DeleteObject'],
    ['/v1/objects/unversioned/a', 'DeleteObject'],
    ['/v1/users/unknown', 'DeleteUser'],
  ])('during DELETE %s is audited with the actual outcome', async (path, operation) => {
    await send(ROOT, 'PUT', '/unversioned');
    await send(ROOT, 'PUT', '/unversioned/a', 'x');
    takeEntries();
    const socket = net.connect(fixture.port, '127.0.0.1');
    const remove = objectStore.delete.bind(objectStore);
    jest.spyOn(objectStore, 'delete').mockImplementationOnce(async (request) => {
      const outcome = await remove(request);
      socket.resetAndDestroy();
      // Wait one round trip so that the server processes the reset.
      await fixture.fetchAdmin('/readyz');
      return outcome;
    });
    socket.write(`${requestHead(`DELETE ${path}`)}\r\n`);
    await waitUntil(() => Promise.resolve(fixture.auditLines.length > 0), 5_000, 'an audit entry is written');
    expect(takeEntries()).toMatchObject([
      { ...ALLOWED_FIELDS, operation, user: 'root', remote: '127.0.0.1', status: 204 },
    ]);
  });

  test.each(['/files/aborted', '/v1/objects/files/aborted', '/v1/users/aborted'])(
    'during PUT %s is audited',
    async (path) => {
      await fixture.sendRaw(`${requestHead(`PUT ${path}`)}Content-Length: 10\r\n\r\n{`, { end: true });
      await waitUntil(() => Promise.resolve(fixture.auditLines.length > 0), 5_000, 'an audit entry is written');
      expect(takeEntries()).toMatchObject([{ user: 'root', outcome: 'error' }]);
    },
  );
});

test('a /v1 form upload has one entry per file', async () => {
  const form = new FormData();
  for (const name of ['own/one', 'two']) form.append('file', new Blob(['x']), name);
  await send(ANNA, 'POST', '/v1/objects?prefix=files/', form);
  expect(takeEntries()).toMatchObject([
    { ...AS_ANNA, ...ALLOWED_FIELDS, bucket: Bucket, key: 'own/one', createdVersionId: expect.any(String) },
    { ...AS_ANNA, ...DENIED_FIELDS, bucket: Bucket, key: 'two' },
  ]);
});

test('a /v1 form upload ends after 100 denied files', async () => {
  const form = new FormData();
  for (let i = 0; i < 101; i++) form.append('file', new Blob(['x']), i < 100 ? `denied/${i}` : 'own/last');
  expect((await send(ANNA, 'POST', '/v1/objects?prefix=files/', form)).status).toBe(403);
  expect(takeEntries().map(({ omittedItems }) => omittedItems)).toEqual([undefined, undefined, undefined, 97]);
});

test('administrative operations record their target', async () => {
  await send(ROOT, 'POST', '/v1/users/anna/keys', JSON.stringify({ accessKey: 'second', secretKey: 'secret-of-it' }));
  await send(ANNA, 'DELETE', '/v1/keys/foreign');
  await send(ROOT, 'PUT', '/v1/buckets/files/quota', '{"objects":1000}');
  await send(ANNA, 'PUT', '/v1/buckets/files/owner', '{"user":"anna"}');
  await send(ROOT, 'PUT', '/v1/buckets/files/owner', '{"user":"root"}');
  await send(ROOT, 'PUT', '/v1/buckets/missing/sandbox', '{"exemptHosts":["a:1","b"]}');
  const init = { method: 'POST', headers: { authorization: bearer(ROOT) }, body: '{"member":"localhost:7401"}' };
  await fixture.fetchAdmin('/v1/ring/remove', init);
  expect(takeEntries()).toMatchObject([
    { ...ALLOWED_FIELDS, user: 'root', operation: 'CreateAccessKey', targetUser: 'anna', targetAccessKeyId: 'second' },
    { ...DENIED_FIELDS, ...AS_ANNA, operation: 'DeleteAccessKey', targetAccessKeyId: 'foreign' },
    { ...ALLOWED_FIELDS, operation: 'PutBucketQuota', bucket: Bucket },
    { ...DENIED_FIELDS, ...AS_ANNA, operation: 'PutBucketOwner', bucket: Bucket },
    { ...ALLOWED_FIELDS, user: 'root', operation: 'PutBucketOwner', bucket: Bucket, targetUser: 'root' },
    { user: 'root', operation: 'PutBucketSandbox', bucket: 'missing', exemptHosts: 'a:1,b' },
    { ...ALLOWED_FIELDS, operation: 'RemoveMember', member: 'localhost:7401' },
  ]);
});

test('a change of the SSE key records the new holder, and whether it was forced', async () => {
  await send(ROOT, 'POST', '/v1/kms/sse-key/move', '{"holder":"cluster","force":true}');
  await send(ROOT, 'POST', '/v1/kms/sse-key/move', '{"holder":"vault"}');
  await send(ROOT, 'POST', '/v1/kms/sse-key/rotate', '{"force":true}');
  await send(ROOT, 'POST', '/v1/kms/sse-key/rewrap', '{"force":true}');
  await send(ROOT, 'POST', '/v1/kms/sse-key/rewrap', '{}');
  expect(takeEntries().map(({ change }) => change)).toEqual(['cluster force', 'vault', 'force', 'force', undefined]);
});

test('a drive command records its drive, and whether it was forced', async () => {
  const post = (key: typeof ROOT, action: string, body: string): Promise<Response> =>
    fixture.fetchAdmin(`/v1/drives/${action}`, { method: 'POST', headers: { authorization: bearer(key) }, body });
  await post(ROOT, 'offline', '{"drive":"a:/d1","force":true}');
  await post(ANNA, 'replace', '{"drive":"a:/d1"}');
  expect(takeEntries()).toMatchObject([
    { ...ALLOWED_FIELDS, user: 'root', operation: 'TakeDriveOffline', member: 'a:/d1', change: 'force' },
    { ...DENIED_FIELDS, operation: 'ReplaceDrive' },
  ]);
});

test('a console session is audited from sign-in to sign-out', async () => {
  let cookie = '';
  const sendConsoleRequest = (method: string, path: string, body: object = {}): Promise<Response> =>
    fetch(`http://127.0.0.1:${fixture.consolePort}${path}`, {
      method,
      headers: { 'x-console': '1', cookie },
      body: method === 'DELETE' ? null : JSON.stringify(body),
    });
  await sendConsoleRequest('POST', '/session', { accessKey: ANNA.id, secretKey: 'secret-of-unknown' });
  const { headers } = await sendConsoleRequest('POST', '/session', { accessKey: ANNA.id, secretKey: ANNA.secret });
  cookie = headers.get('set-cookie')?.split(';')[0] ?? '';
  await sendConsoleRequest('PUT', `/object/files/${Buffer.from('own/c').toString('base64url')}`);
  await sendConsoleRequest('POST', '/links', { path: '/files/own/c', seconds: 60 });
  await sendConsoleRequest('DELETE', '/session');
  await sendConsoleRequest('DELETE', '/gateway/files/own/c');
  const common = { ...AS_ANNA, ...ALLOWED_FIELDS, via: 'console' };
  expect(takeEntries()).toMatchObject([
    { ...common, ...DENIED_FIELDS, operation: 'ConsoleSignIn', user: null },
    { ...common, operation: 'ConsoleSignIn' },
    { ...common, operation: 'PutObject', key: 'own/c' },
    { ...common, operation: 'CreateShareLink', bucket: Bucket, key: 'own/c' },
    { ...common, operation: 'ConsoleSignOut' },
    { ...DENIED_FIELDS, user: null, via: 'console' },
  ]);
});

test.each([
  ['GET', '/session'],
  ['DELETE', '/session'],
  ['POST', '/links'],
  ['GET', '/gateway/files/private'],
])('%s %s with a forged console cookie is logged as denied', async (method, path) => {
  for (const [id, accessKeyId] of [
    [ANNA.id, ANNA.id],
    ['secret-of-unknown', 'secr…'],
  ] as const) {
    const value = [Buffer.from(id).toString('base64url'), Date.now() + 60_000, '0'.repeat(32), 'A'.repeat(43)];
    const headers = { 'x-console': '1', cookie: `dht-session-${fixture.consolePort}=${value.join('.')}` };
    await fetch(`http://127.0.0.1:${fixture.consolePort}${path}`, { method, headers });
    expect(takeEntries()).toMatchObject([{ ...DENIED_FIELDS, user: null, via: 'console', accessKeyId }]);
  }
});

test('opening the console without a cookie is not logged', async () => {
  await fetch(`http://127.0.0.1:${fixture.consolePort}/session`);
  expect(takeEntries()).toEqual([]);
});

test('an entry is one line of bounded size', async () => {
  const key = 'a\n{"user":"root"}\u2028\u009b\u001b';
  await send(null, 'DELETE', `/files/${encodeURIComponent(key)}`);
  await send(null, 'DELETE', `/${'b'.repeat(7000)}/k?${'p&'.repeat(1000)}`);
  for (const line of fixture.auditLines) expect(line).toMatch(/^[ -~…]{1,3000}\n$/);
  expect(takeEntries()).toMatchObject([{ key, user: null }, { key: 'k' }]);
});

test('--audit-reads also records allowed reads', async () => {
  const auditedFixture = await start(true);
  await (await auditedFixture.fetchAdmin('/metrics')).text();
  await (await auditedFixture.fetchObject('files/private', { headers: { authorization: bearer(ROOT) } })).text();
  await fetch(`http://127.0.0.1:${auditedFixture.port}/files/private`, {
    headers: { authorization: bearer(ROOT) },
  });
  await auditedFixture.stop();
  const common = { ...ALLOWED_FIELDS, operation: 'GetObject', key: 'private' };
  expect(auditedFixture.auditLines.map((line): unknown => JSON.parse(line))).toMatchObject([
    { ...common, sequence: 1 },
    { ...common, sequence: 2, versionId: expect.any(String) },
  ]);
});

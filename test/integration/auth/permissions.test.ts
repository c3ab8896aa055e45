/**
 * Calls every S3 and /v1 route anonymously, with an invalid key, without the required permission, and with only that
 * permission. Unauthorized requests must not change or disclose anything.
 */
import { hash } from 'node:crypto';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { getRequiredPermission } from '../../../src/iam/access/actions.ts';
import { USER_PERMISSIONS, type UserPermission } from '../../../src/common/domain/identity/permissions.ts';
import type { Grant, User } from '../../../src/iam/access/principal.ts';
import { KEY_PREFIX } from '../../../src/documents/reserved-names.ts';
import { encodeCursor } from '../../../src/common/domain/registers/list-cursor.ts';
import { isReservedName } from '../../../src/common/domain/registers/reserved-name.ts';
import { S3_OPERATIONS } from '../../../src/api/s3/s3-operations.ts';
import { ROOT_KEY, S3Gateway, type BearerRequestInit } from '../../support/s3-gateway.ts';
import { listOperations, toPath } from '../../support/operations.ts';

const SECRET = 'secret-for-tests';
const ROOT = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
const CONTENT = 'confidential content';
const credentialFor = (user: string): string => `${user}-key:${SECRET}`;
const credentialWithOnly = (permission: UserPermission): string => credentialFor(`only-${permission}`);
const credentialWithout = (permission: UserPermission): string => credentialFor(`all-but-${permission}`);

let gateway: S3Gateway;
let initialEntries: S3Gateway['registers']['entries'] extends Map<infer K, infer V> ? [K, V][] : never;
let uploadId = '';

/** Returns the version of every stored record except access keys, whose last-used time changes on any request. */
const snapshotState = (): readonly string[] =>
  [...gateway.registers.entries]
    .filter(([name]) => !name.startsWith(KEY_PREFIX))
    .map(([name, { record }]) => `${name} ${record.version.hlc}`);

async function addUser(name: string, permissions: Partial<User>): Promise<void> {
  await gateway.identities.saveUser({ name, grants: [], mayCreateBuckets: false, roles: [], ...permissions }, 'create');
  await gateway.identities.createKey(name, { credential: { id: `${name}-key`, secret: SECRET }, expiresMs: null });
}

beforeAll(async () => {
  gateway = await S3Gateway.start();
  const buildGrants = (permissions: readonly UserPermission[]): readonly Grant[] => [
    { resource: 'photos/', permissions },
  ];
  for (const permission of USER_PERMISSIONS) {
    await addUser(`only-${permission}`, { grants: buildGrants([permission]) });
    await addUser(`all-but-${permission}`, {
      grants: buildGrants(USER_PERMISSIONS.filter((other) => other !== permission && other !== 'backup')),
    });
  }
  await addUser('copier', { grants: buildGrants(['read', 'write']) });
  await addUser('lister', { grants: [{ resource: 'albums/', permissions: ['list'] }] });
  await addUser('creator', { mayCreateBuckets: true });
  await addUser('outsider', {
    grants: [{ resource: 'photos2/', permissions: USER_PERMISSIONS }],
    roles: ['viewer', 'operator'],
  });
  const sendAsRoot = async (method: string, target: string, init: BearerRequestInit = {}): Promise<string> => {
    const response = await gateway.sendWithToken(method, target, { key: ROOT, ...init });
    expect(response.status).toBe(200);
    return await response.text();
  };
  await sendAsRoot('PUT', '/photos');
  await sendAsRoot('PUT', '/photos/a.txt', { body: CONTENT });
  uploadId = /<UploadId>(\w+)</.exec(await sendAsRoot('POST', '/photos/a.txt?uploads'))?.[1] ?? '';
  initialEntries = [...gateway.registers.entries];
});
afterAll(() => gateway.stop());
const restoreInitialState = (): void => {
  gateway.registers.entries.clear();
  for (const [name, value] of initialEntries) gateway.registers.entries.set(name, value);
};
beforeEach(restoreInitialState);

/** Asserts that the request returns 401 or 403, discloses no object data and changes nothing. */
async function expectDenied(
  method: string,
  target: string,
  init: BearerRequestInit,
  key: string | undefined,
): Promise<void> {
  const before = snapshotState();
  const response = await gateway.sendWithToken(method, target, { ...init, ...(key !== undefined && { key }) });
  const text = await response.text();
  const { status } = response;
  const isDisclosed = text.includes(CONTENT);
  expect({ key, status, isDisclosed }).toEqual({ key, status: status === 401 ? 401 : 403, isDisclosed: false });
  expect(snapshotState()).toEqual(before);
}

const UNAUTHORIZED_CREDENTIALS = [
  undefined,
  'unknown-key:nothing',
  `${ROOT_KEY.id}:${SECRET}`,
  credentialFor('outsider'),
];

interface Case {
  readonly method: string;
  readonly target: () => string;
  readonly permission: UserPermission;
  readonly init?: BearerRequestInit;
}

/** Copy operations need two permissions, and replication needs the admin role. Both are tested separately. */
const OPERATION_CASES = S3_OPERATIONS.flatMap(({ name, route, handler }): (readonly [string, Case])[] => {
  if (handler.scope !== 'resource' || route.endsWith('x-amz-copy-source')) return [];
  if (handler.action === 's3:PutReplicationConfiguration') return [];
  // These need the admin role too. See import.slow.test.ts.
  if (handler.action === 's3:ImportObject') return [];
  const [method = '', path = ''] = route.replace(' with ?list-type', '?list-type=2').split(' ');
  const target = (): string =>
    path
      .replace('BUCKET', 'photos')
      .replace('KEY', 'a.txt')
      .replace('uploadId', `uploadId=${uploadId}${method === 'PUT' ? '&partNumber=1' : ''}`);
  return [[`${name} (${handler.action})`, { method, target, permission: getRequiredPermission(handler.action) }]];
});

const createForm = (key?: string): FormData => {
  const fields = new FormData();
  if (key !== undefined) fields.set('key', key);
  fields.set('file', new Blob(['b']), 'b.txt');
  return fields;
};
const objectPath = (): string => '/v1/objects/photos/a.txt';

describe.each<readonly [string, Case]>([
  ...OPERATION_CASES,
  ['GET a version', { method: 'GET', target: () => '/photos/a.txt?versionId=null', permission: 'read' }],
  ['DELETE a version', { method: 'DELETE', target: () => '/photos/a.txt?versionId=null', permission: 'delete' }],
  [
    'POST a form',
    { method: 'POST', target: () => '/photos', permission: 'write', init: { body: createForm('b.txt') } },
  ],
  ['GET /v1 object', { method: 'GET', target: objectPath, permission: 'read' }],
  ['HEAD /v1 object', { method: 'HEAD', target: objectPath, permission: 'read' }],
  ['PUT /v1 object', { method: 'PUT', target: objectPath, permission: 'write', init: { body: 'x' } }],
  ['DELETE /v1 object', { method: 'DELETE', target: objectPath, permission: 'delete' }],
  ['GET /v1 listing', { method: 'GET', target: () => '/v1/objects?prefix=photos/', permission: 'list' }],
  [
    'POST /v1 form',
    { method: 'POST', target: () => '/v1/objects?prefix=photos/', permission: 'write', init: { body: createForm() } },
  ],
])('%s', (_name, { method, target, permission, init = {} }) => {
  test(`requires the ${permission} permission`, async () => {
    for (const key of [...UNAUTHORIZED_CREDENTIALS, credentialWithout(permission)])
      await expectDenied(method, target(), init, key);
    const response = await gateway.sendWithToken(method, target(), { ...init, key: credentialWithOnly(permission) });
    await response.body?.cancel();
    expect([401, 403]).not.toContain(response.status);
  });
});

test.each([
  ['PUT', '/photos?replication', {}],
  ['DELETE', '/photos?replication', {}],
  ['PUT', '/v1/buckets/photos/quota', { body: '{"bytes":9}' }],
  ['DELETE', '/v1/buckets/photos/quota', {}],
])('no permission allows %s %s', async (method, target, init) => {
  for (const key of [...UNAUTHORIZED_CREDENTIALS, credentialWithOnly('administer')])
    await expectDenied(method, target, init, key);
});

test('CopyObject and UploadPartCopy require read permission on the source', async () => {
  const init = { headers: { 'x-amz-copy-source': '/photos/a.txt' } };
  for (const target of ['/photos/b.txt', `/photos/a.txt?uploadId=${uploadId}&partNumber=1`]) {
    for (const key of [...UNAUTHORIZED_CREDENTIALS, credentialWithOnly('write'), credentialWithOnly('read')])
      await expectDenied('PUT', target, init, key);
    expect((await gateway.sendWithToken('PUT', target, { ...init, key: credentialFor('copier') })).status).toBe(200);
  }
});

test.each([
  { 'x-amz-acl': 'public-read' },
  { 'x-amz-grant-read': 'id=outsider' },
  { 'x-amz-object-lock-legal-hold': 'ON' },
  { 'x-amz-object-lock-mode': 'COMPLIANCE', 'x-amz-object-lock-retain-until-date': '2099-01-01T00:00:00Z' },
])('write permission alone cannot share or lock an object: %j', async (headers) => {
  await expectDenied('PUT', '/photos/b.txt', { headers, body: 'b' }, credentialWithOnly('write'));
  await expectDenied('POST', '/photos/b.txt?uploads', { headers }, credentialWithOnly('write'));
  const privateAcl = { 'x-amz-acl': 'private' };
  const response = await gateway.sendWithToken('PUT', '/photos/b.txt', {
    headers: privateAcl,
    body: 'b',
    key: credentialWithOnly('write'),
  });
  expect(response.status).toBe(200);
});

describe('a condition on a write does not disclose the ETag to a client that may not read', () => {
  const etag = `"${hash('md5', CONTENT)}"`;
  const key = credentialWithout('read');
  const completion = `<Part><PartNumber>1</PartNumber><ETag>x</ETag></Part>`;

  test.each<[string, string, BearerRequestInit?]>([
    ['PUT', '/photos/a.txt'],
    ['PUT', '/photos/a.txt', { headers: { 'x-amz-copy-source': '/photos/public.txt' } }],
    ['POST', '/photos/a.txt?uploadId=', { body: `<CompleteMultipartUpload>${completion}</CompleteMultipartUpload>` }],
    ['DELETE', '/photos/a.txt'],
    ['DELETE', '/photos/a.txt?versionId=null'],
    ['PUT', '/v1/objects/photos/a.txt'],
    ['DELETE', '/v1/objects/photos/a.txt'],
  ])('%s %s %j is denied whether or not the ETag matches', async (method, path, init = {}) => {
    await gateway.sendWithToken('PUT', '/photos/public.txt', { key: ROOT, headers: { 'x-amz-acl': 'public-read' } });
    const target = path.endsWith('=') ? path + uploadId : path;
    for (const tag of [etag, '"0"'])
      await expectDenied(method, target, { ...init, headers: { ...init.headers, 'if-match': tag } }, key);
  });

  test('If-None-Match and DeleteObjects are denied too', async () => {
    await expectDenied('PUT', '/photos/a.txt', { headers: { 'if-none-match': etag } }, key);
    const body = `<Delete><Object><Key>a.txt</Key><ETag>${etag}</ETag></Object></Delete>`;
    const response = await gateway.sendWithToken('POST', '/photos?delete', { key, body });
    expect(await response.text()).toContain('<Code>AccessDenied</Code>');
  });

  test('only a reader finds the ETag in a 412 response of /v1', async () => {
    const create = async (credential: string): Promise<unknown[]> => {
      const init = { key: credential, headers: { 'if-none-match': '*' } };
      const response = await gateway.sendWithToken('PUT', '/v1/objects/photos/a.txt', init);
      return [response.status, (await response.text()).includes(etag.slice(1, -1))];
    };
    expect(await create(key)).toEqual([412, false]);
    expect(await create(credentialFor('copier'))).toEqual([412, true]);
  });

  test('"*" and version tokens need no read permission', async () => {
    const send = (method: string, target: string, tag: string): Promise<Response> =>
      gateway.sendWithToken(method, target, { key, headers: { 'if-match': tag } });
    const token = `"${(await send('PUT', '/v1/objects/photos/a.txt', '*')).headers.get('x-dht-version') ?? ''}"`;
    expect((await send('PUT', '/v1/objects/photos/a.txt', token)).status).toBe(200);
    expect((await send('PUT', '/v1/objects/photos/a.txt', token)).status).toBe(412);
    expect((await send('DELETE', '/photos/a.txt', '*')).status).toBe(204);
  });
});

test('DeleteObjects authorizes each key', async () => {
  const body = '<Delete><Object><Key>a.txt</Key></Object></Delete>';
  const before = snapshotState();
  for (const key of [undefined, credentialFor('outsider'), credentialWithout('delete')]) {
    const response = await gateway.sendWithToken('POST', '/photos?delete', { body, ...(key !== undefined && { key }) });
    expect(await response.text()).toMatch(/<Error><Key>a.txt<\/Key><Code>AccessDenied</);
    expect(snapshotState()).toEqual(before);
  }
  await gateway.sendWithToken('POST', '/photos?delete', { body, key: credentialWithOnly('delete') });
  expect(gateway.registers.listLiveKeys()).not.toContain('photos/a.txt');
});

test('CreateBucket requires permission to create buckets', async () => {
  for (const key of [...UNAUTHORIZED_CREDENTIALS, credentialWithOnly('administer')])
    await expectDenied('PUT', '/albums', {}, key);
  expect((await gateway.sendWithToken('PUT', '/albums', { key: credentialFor('creator') })).status).toBe(200);
});

test('ListBuckets returns only the buckets that the user can access', async () => {
  const listBuckets = async (init: BearerRequestInit): Promise<boolean> =>
    (await (await gateway.sendWithToken('GET', '/', init)).text()).includes('<Name>photos</Name>');
  await expectDenied('GET', '/', {}, undefined);
  expect(await listBuckets({ key: credentialFor('outsider') })).toBe(false);
  expect(await listBuckets({ key: credentialWithOnly('read') })).toBe(true);
});

test("/v1/buckets reports only the caller's own permissions", async () => {
  const getAllowedActions = async (key: string, target: string): Promise<unknown> =>
    ((await (await gateway.sendWithToken('GET', target, { key })).json()) as { readonly may: unknown }).may;
  const permissionsPath = '/v1/buckets/photos/permissions';
  expect(await getAllowedActions(credentialWithOnly('read'), permissionsPath)).toEqual([]);
  expect(await getAllowedActions(credentialWithOnly('write'), `${permissionsPath}?prefix=2026/`)).toEqual([
    's3:PutObject',
    's3:PutObjectTagging',
  ]);
  expect(await getAllowedActions(credentialWithOnly('delete'), permissionsPath)).toEqual(['s3:DeleteObject']);
  expect(await getAllowedActions(credentialFor('outsider'), permissionsPath)).toEqual([]);
  expect(await getAllowedActions(credentialFor('outsider'), '/v1/buckets/none/permissions')).toEqual([]);
  await gateway.identities.saveUser(
    {
      name: 'creator',
      grants: [{ resource: 'photos/in/', permissions: ['list', 'write'] }],
      mayCreateBuckets: true,
      roles: [],
    },
    'any',
  );
  expect(await getAllowedActions(credentialFor('creator'), `${permissionsPath}?prefix=in/`)).toContain('s3:PutObject');
  expect(await getAllowedActions(credentialFor('creator'), permissionsPath)).toEqual([]);

  const listBuckets = async (key: string): Promise<unknown> =>
    (await gateway.sendWithToken('GET', '/v1/buckets', { key })).json();
  expect(await listBuckets(credentialFor('outsider'))).toEqual({ buckets: [] });
  expect(await listBuckets(credentialWithOnly('read'))).toMatchObject({
    buckets: [{ name: 'photos', may: [], folders: [''] }],
  });
  expect(await listBuckets(credentialFor('creator'))).toMatchObject({
    buckets: [{ name: 'photos', folders: ['in/'] }],
  });
  expect(JSON.stringify(await listBuckets(credentialWithOnly('administer')))).toContain('s3:PutBucketCORS');
  for (const target of ['/v1/buckets', permissionsPath])
    expect((await gateway.sendWithToken('GET', target)).status).toBe(401);
});

test('the user routes, and those for the access keys of other users, require the admin role', async () => {
  const operations = listOperations('gateway').filter(({ path }) => /\/v1\/(?:users|keys)/.test(path));
  expect(operations.length).toBeGreaterThan(5);
  for (const operation of operations) {
    const { method, path } = operation;
    const target = toPath(operation, path.includes('keys/') ? 'outsider-key' : 'outsider');
    const body = path.endsWith('/trust') ? { provider: 'corp', subject: 'app', trusted: false } : {};
    const init = method === 'GET' || method === 'DELETE' ? {} : { body: JSON.stringify(body) };
    const isOwn = (key: string | undefined): boolean => target.includes('keys') && /^outsider-key:/.test(key ?? '');
    for (const key of [...UNAUTHORIZED_CREDENTIALS, credentialWithOnly('administer')])
      if (!isOwn(key)) await expectDenied(method, target, init, key);
    const { status } = await gateway.sendWithToken(method, target, { ...init, key: ROOT });
    // That operation finds only single sign-on users.
    if (operation.name === 'DeleteUserAccessKeys') expect(status).toBe(404);
    else expect(status).toBeLessThan(300);
    restoreInitialState();
  }
});

test('listings never include reserved keys', async () => {
  const forgedCursor = `cursor=${encodeCursor({ kind: 'name', text: '' })}`;
  for (const query of ['', `?${forgedCursor}`, `?delimiter=/&${forgedCursor}`]) {
    const response = await gateway.sendWithToken('GET', `/v1/objects${query}`, { key: ROOT });
    const page = (await response.json()) as {
      readonly objects: readonly { readonly name: string }[];
      readonly commonPrefixes: readonly string[];
    };
    const names = [...page.objects.map(({ name }) => name), ...page.commonPrefixes];
    expect(names).not.toEqual([]);
    expect(names.filter(isReservedName)).toEqual([]);
  }
});

test('user metadata that is named like an attribute of release 0.2 has no effect', async () => {
  const acl = JSON.stringify([{ grantee: { group: 'all' }, permission: 'READ' }]);
  for (const [path, prefix] of [
    ['/v1/objects/photos/b.txt', 'x-dht-meta-'],
    ['/photos/b.txt', 'x-amz-meta-'],
  ] as const) {
    const headers = { [`${prefix}!parts`]: uploadId, [`${prefix}!acl`]: acl };
    await gateway.sendWithToken('PUT', path, { key: ROOT, body: 'own', headers });
    expect(await gateway.send('GET', '/photos/b.txt')).toMatchObject({
      text: 'own',
      headers: { 'x-amz-meta-!acl': acl },
    });
    expect((await gateway.sendWithToken('GET', '/photos/b.txt')).status).toBe(403);
  }
});

test('the owner can list a bucket through /v1, and a Deny in the bucket policy overrides a grant', async () => {
  const creator = credentialFor('creator');
  await gateway.sendWithToken('PUT', '/albums', { key: creator });
  const list = async (key: string): Promise<number> =>
    (await gateway.sendWithToken('GET', '/v1/objects?prefix=albums/', { key })).status;
  expect(await list(creator)).toBe(200);
  expect(await list(credentialWithOnly('list'))).toBe(403);
  expect(await list(credentialFor('lister'))).toBe(200);
  const statement = { Effect: 'Deny', Principal: '*', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::albums' };
  const body = JSON.stringify({ Statement: statement });
  expect((await gateway.sendWithToken('PUT', '/albums?policy', { key: creator, body })).status).toBe(204);
  expect(await list(credentialFor('lister'))).toBe(403);
});

test('a /v1 listing across buckets omits the buckets that the user cannot list', async () => {
  await addUser('watcher', { grants: [{ resource: '', permissions: ['list'] }] });
  for (const bucket of ['open', 'secret']) await gateway.sendWithToken('PUT', `/${bucket}`, { key: ROOT });
  for (const name of ['open/a', 'secret/a'])
    await gateway.sendWithToken('PUT', `/v1/objects/${name}`, { key: ROOT, body: 'x' });
  const statement = { Effect: 'Deny', Principal: '*', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::secret' };
  await gateway.sendWithToken('PUT', '/secret?policy', { key: ROOT, body: JSON.stringify({ Statement: statement }) });
  const list = async (key: string, query: string): Promise<string> =>
    (await gateway.sendWithToken('GET', `/v1/objects${query}`, { key })).text();
  for (const query of ['', '?delimiter=/', '?prefix=s']) {
    expect(await list(ROOT, query)).toContain('secret/');
    expect(await list(credentialFor('watcher'), query)).not.toContain('secret/');
  }
  expect(await list(credentialFor('watcher'), '')).toContain('open/a');

  // The cursor encodes the last key scanned, so check that pagination does not leak a hidden key.
  await gateway.sendWithToken('PUT', '/v1/objects/secret', { key: ROOT, body: 'in no bucket' });
  await gateway.sendWithToken('PUT', '/v1/objects/zoo', { key: ROOT, body: 'in no bucket' });
  const listedKeys: string[] = [];
  for (let cursor: string | undefined = ''; cursor !== undefined;) {
    const text = await list(credentialFor('watcher'), `?prefix=&limit=1&cursor=${encodeURIComponent(cursor)}`);
    const page = JSON.parse(text) as { readonly objects: readonly { name: string }[]; readonly cursor?: string };
    listedKeys.push(...page.objects.map(({ name }) => name));
    ({ cursor } = page);
    expect(Buffer.from(cursor ?? '', 'base64url').toString()).not.toContain('secret/a');
  }
  expect(listedKeys).toEqual(expect.arrayContaining(['open/a', 'secret', 'zoo']));
  expect(listedKeys).not.toContain('secret/a');
});

test('the s3:max-keys condition applies to /v1 listings', async () => {
  const Condition = { NumericGreaterThan: { 's3:max-keys': 10 } };
  const statement = { Effect: 'Deny', Principal: '*', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::photos' };
  const body = JSON.stringify({ Statement: { ...statement, Condition } });
  await gateway.sendWithToken('PUT', '/photos?policy', { key: ROOT, body });
  const list = async (limit: number): Promise<number> =>
    (
      await gateway.sendWithToken('GET', `/v1/objects?prefix=photos/&limit=${limit}`, {
        key: credentialWithOnly('list'),
      })
    ).status;
  expect([await list(10), await list(11)]).toEqual([200, 403]);
});

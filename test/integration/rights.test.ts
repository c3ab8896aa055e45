/**
 * Every route of S3 and of /v1 on the gateway's port, asked with no key, a wrong one, one without the right, and one
 * that has the right and no other: nothing happens and nothing is told without it.
 */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { RIGHTS, rightFor, type Right } from '../../src/model/access/actions.ts';
import type { Grant, User } from '../../src/model/access/principal.ts';
import { KEY_PREFIX } from '../../src/model/documents/reserved-names.ts';
import { cursorText } from '../../src/common/domain/list-cursor.ts';
import { isReservedName } from '../../src/common/domain/reserved-name.ts';
import { OPERATIONS } from '../../src/api/s3/s3-operations.ts';
import { ROOT_KEY, S3Gateway, type Asking } from '../support/s3-gateway.ts';

const SECRET = 'secret-for-tests';
const ROOT = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
const CONTENT = 'what nobody else may read';
const keyOf = (user: string): string => `${user}-key:${SECRET}`;
const only = (right: Right): string => keyOf(`only-${right}`);
const allBut = (right: Right): string => keyOf(`all-but-${right}`);

let gateway: S3Gateway;
let stored: S3Gateway['registers']['registers'] extends Map<infer K, infer V> ? [K, V][] : never;
let uploadId = '';

/** What is stored; when a key was used last is no matter. */
const state = (): readonly string[] =>
  [...gateway.registers.registers]
    .filter(([name]) => !name.startsWith(KEY_PREFIX))
    .map(([name, { record }]) => `${name} ${record.version.hlc}`);

async function addUser(name: string, rights: Partial<User>): Promise<void> {
  await gateway.identities.saveUser({ name, grants: [], mayCreateBuckets: false, roles: [], ...rights }, 'create');
  await gateway.identities.createKey(name, { credential: { id: `${name}-key`, secret: SECRET }, expiresMs: null });
}

beforeAll(async () => {
  gateway = await S3Gateway.start();
  const grant = (rights: readonly Right[]): readonly Grant[] => [{ resource: 'photos/', rights }];
  for (const right of RIGHTS) {
    await addUser(`only-${right}`, { grants: grant([right]) });
    await addUser(`all-but-${right}`, {
      grants: grant(RIGHTS.filter((other) => other !== right && other !== 'backup')),
    });
  }
  await addUser('copier', { grants: grant(['read', 'write']) });
  await addUser('lister', { grants: [{ resource: 'albums/', rights: ['list'] }] });
  await addUser('maker', { mayCreateBuckets: true });
  await addUser('stranger', { grants: [{ resource: 'photos2/', rights: RIGHTS }], roles: ['see', 'run'] });
  const root = async (method: string, target: string, init: Asking = {}): Promise<string> => {
    const response = await gateway.ask(method, target, { key: ROOT, ...init });
    expect(response.status).toBe(200);
    return await response.text();
  };
  await root('PUT', '/photos');
  await root('PUT', '/photos/a.txt', { body: CONTENT });
  uploadId = /<UploadId>(\w+)</.exec(await root('POST', '/photos/a.txt?uploads'))?.[1] ?? '';
  stored = [...gateway.registers.registers];
});
afterAll(() => gateway.stop());
const restore = (): void => {
  gateway.registers.registers.clear();
  for (const [name, value] of stored) gateway.registers.registers.set(name, value);
};
beforeEach(restore);

/** The request is refused whatever else it is, and changes nothing. */
async function isRefused(method: string, target: string, init: Asking, key: string | undefined): Promise<void> {
  const before = state();
  const response = await gateway.ask(method, target, { ...init, ...(key !== undefined && { key }) });
  const text = await response.text();
  const { status } = response;
  const isTold = text.includes(CONTENT);
  expect({ key, status, isTold }).toEqual({ key, status: status === 401 ? 401 : 403, isTold: false });
  expect(state()).toEqual(before);
}

const WRONG_KEYS = [undefined, 'nobody-key:nothing', `${ROOT_KEY.id}:${SECRET}`, keyOf('stranger')];

interface Case {
  readonly method: string;
  readonly target: () => string;
  readonly right: Right;
  readonly init?: Asking;
}

/** Copies need two permissions and are tested separately. */
const OPERATION_CASES = OPERATIONS.flatMap(({ name, route, handler }): (readonly [string, Case])[] => {
  if (handler.scope !== 'resource' || route.endsWith('x-amz-copy-source')) return [];
  const [method = '', path = ''] = route.replace(' with ?list-type', '?list-type=2').split(' ');
  const target = (): string =>
    path
      .replace('BUCKET', 'photos')
      .replace('KEY', 'a.txt')
      .replace('uploadId', `uploadId=${uploadId}${method === 'PUT' ? '&partNumber=1' : ''}`);
  return [[`${name} (${handler.action})`, { method, target, right: rightFor(handler.action) }]];
});

const form = (): FormData => {
  const fields = new FormData();
  fields.set('key', 'b.txt');
  fields.set('file', new Blob(['b']), 'b.txt');
  return fields;
};
const object = (): string => '/v1/objects/photos/a.txt';

describe.each<readonly [string, Case]>([
  ...OPERATION_CASES,
  ['GET a version', { method: 'GET', target: () => '/photos/a.txt?versionId=null', right: 'read' }],
  ['DELETE a version', { method: 'DELETE', target: () => '/photos/a.txt?versionId=null', right: 'delete' }],
  ['POST a form', { method: 'POST', target: () => '/photos', right: 'write', init: { body: form() } }],
  ['GET /v1 object', { method: 'GET', target: object, right: 'read' }],
  ['HEAD /v1 object', { method: 'HEAD', target: object, right: 'read' }],
  ['PUT /v1 object', { method: 'PUT', target: object, right: 'write', init: { body: 'x' } }],
  ['DELETE /v1 object', { method: 'DELETE', target: object, right: 'delete' }],
  ['GET /v1 listing', { method: 'GET', target: () => '/v1/objects?prefix=photos/', right: 'list' }],
  [
    'POST /v1 form',
    { method: 'POST', target: () => '/v1/objects?prefix=photos/', right: 'write', init: { body: form() } },
  ],
  ['GET quota', { method: 'GET', target: () => '/v1/buckets/photos/quota', right: 'administer' }],
  [
    'PUT quota',
    { method: 'PUT', target: () => '/v1/buckets/photos/quota', right: 'administer', init: { body: '{"bytes":9}' } },
  ],
  ['DELETE quota', { method: 'DELETE', target: () => '/v1/buckets/photos/quota', right: 'administer' }],
])('%s', (_name, { method, target, right, init = {} }) => {
  test(`needs the right to ${right}`, async () => {
    for (const key of [...WRONG_KEYS, allBut(right)]) await isRefused(method, target(), init, key);
    const response = await gateway.ask(method, target(), { ...init, key: only(right) });
    await response.body?.cancel();
    expect([401, 403]).not.toContain(response.status);
  });
});

test('a copy needs the right to read its source, as a whole object and as a part', async () => {
  const init = { headers: { 'x-amz-copy-source': '/photos/a.txt' } };
  for (const target of ['/photos/b.txt', `/photos/a.txt?uploadId=${uploadId}&partNumber=1`]) {
    for (const key of [...WRONG_KEYS, only('write'), only('read')]) await isRefused('PUT', target, init, key);
    expect((await gateway.ask('PUT', target, { ...init, key: keyOf('copier') })).status).toBe(200);
  }
});

test.each([
  { 'x-amz-acl': 'public-read' },
  { 'x-amz-grant-read': 'id=stranger' },
  { 'x-amz-object-lock-legal-hold': 'ON' },
  { 'x-amz-object-lock-mode': 'COMPLIANCE', 'x-amz-object-lock-retain-until-date': '2099-01-01T00:00:00Z' },
])('who may only write opens no object to others, and locks none: %j', async (headers) => {
  await isRefused('PUT', '/photos/b.txt', { headers, body: 'b' }, only('write'));
  await isRefused('POST', '/photos/b.txt?uploads', { headers }, only('write'));
  const harmless = { 'x-amz-acl': 'private' };
  const response = await gateway.ask('PUT', '/photos/b.txt', { headers: harmless, body: 'b', key: only('write') });
  expect(response.status).toBe(200);
});

test('many objects are deleted by who may delete each', async () => {
  const body = '<Delete><Object><Key>a.txt</Key></Object></Delete>';
  const before = state();
  for (const key of [undefined, keyOf('stranger'), allBut('delete')]) {
    const response = await gateway.ask('POST', '/photos?delete', { body, ...(key !== undefined && { key }) });
    expect(await response.text()).toMatch(/<Error><Key>a.txt<\/Key><Code>AccessDenied</);
    expect(state()).toEqual(before);
  }
  await gateway.ask('POST', '/photos?delete', { body, key: only('delete') });
  expect(gateway.registers.names()).not.toContain('photos/a.txt');
});

test('buckets are made by who may make them', async () => {
  for (const key of [...WRONG_KEYS, only('administer')]) await isRefused('PUT', '/albums', {}, key);
  expect((await gateway.ask('PUT', '/albums', { key: keyOf('maker') })).status).toBe(200);
});

test('everybody sees those buckets that they have a share in', async () => {
  const listed = async (init: Asking): Promise<boolean> =>
    (await (await gateway.ask('GET', '/', init)).text()).includes('<Name>photos</Name>');
  await isRefused('GET', '/', {}, undefined);
  expect(await listed({ key: keyOf('stranger') })).toBe(false);
  expect(await listed({ key: only('read') })).toBe(true);
});

test('everybody learns what they may do, and nothing else', async () => {
  const may = async (key: string, target: string): Promise<unknown> =>
    ((await (await gateway.ask('GET', target, { key })).json()) as { readonly may: unknown }).may;
  const rights = '/v1/buckets/photos/rights';
  expect(await may(only('read'), rights)).toEqual([]);
  expect(await may(only('write'), `${rights}?prefix=2026/`)).toEqual(['s3:PutObject', 's3:PutObjectTagging']);
  expect(await may(only('delete'), rights)).toEqual(['s3:DeleteObject']);
  expect(await may(keyOf('stranger'), rights)).toEqual([]);
  expect(await may(keyOf('stranger'), '/v1/buckets/none/rights')).toEqual([]);
  await gateway.identities.saveUser(
    {
      name: 'maker',
      grants: [{ resource: 'photos/in/', rights: ['list', 'write'] }],
      mayCreateBuckets: true,
      roles: [],
    },
    'any',
  );
  expect(await may(keyOf('maker'), `${rights}?prefix=in/`)).toContain('s3:PutObject');
  expect(await may(keyOf('maker'), rights)).toEqual([]);

  const listed = async (key: string): Promise<unknown> => (await gateway.ask('GET', '/v1/buckets', { key })).json();
  expect(await listed(keyOf('stranger'))).toEqual({ buckets: [] });
  expect(await listed(only('read'))).toMatchObject({ buckets: [{ name: 'photos', may: [], folders: [''] }] });
  expect(await listed(keyOf('maker'))).toMatchObject({ buckets: [{ name: 'photos', folders: ['in/'] }] });
  expect(JSON.stringify(await listed(only('administer')))).toContain('s3:PutBucketCORS');
  for (const target of ['/v1/buckets', rights]) expect((await gateway.ask('GET', target)).status).toBe(401);
});

test('users and keys are for who owns the service', async () => {
  const routes = gateway.routes.filter((route) => /\/v1\/(?:users|keys)/.test(route));
  expect(routes.length).toBeGreaterThan(5);
  for (const route of routes) {
    const [method = '', path = ''] = route.split(' ');
    const target = path.replace(':name', path.includes('keys/') ? 'stranger-key' : 'stranger');
    const init = method === 'GET' || method === 'DELETE' ? {} : { body: '{}' };
    for (const key of [...WRONG_KEYS, only('administer')]) await isRefused(method, target, init, key);
    expect((await gateway.ask(method, target, { ...init, key: ROOT })).status).toBeLessThan(300);
    restore();
  }
});

test("names that the service keeps for itself are nobody's to list", async () => {
  const madeUp = `cursor=${cursorText({ kind: 'name', text: '' })}`;
  for (const query of ['', `?${madeUp}`, `?delimiter=/&${madeUp}`]) {
    const response = await gateway.ask('GET', `/v1/objects${query}`, { key: ROOT });
    const page = (await response.json()) as {
      readonly objects: readonly { readonly name: string }[];
      readonly commonPrefixes: readonly string[];
    };
    const names = [...page.objects.map(({ name }) => name), ...page.commonPrefixes];
    expect(names).not.toEqual([]);
    expect(names.filter(isReservedName)).toEqual([]);
  }
});

test('clients cannot set internal attributes through user metadata', async () => {
  for (const name of ['!parts', '!owner', '!acl']) {
    const init = { key: ROOT, body: '', headers: { [`x-dht-meta-${name}`]: uploadId } };
    expect((await gateway.ask('PUT', '/v1/objects/photos/b.txt', init)).status).toBe(400);
    const headers = { [`x-amz-meta-${name}`]: uploadId };
    expect((await gateway.ask('PUT', '/photos/b.txt', { ...init, headers })).status).toBe(400);
  }
});

test('/v1 lists a bucket for its owner, and not for whom its policy keeps out', async () => {
  const maker = keyOf('maker');
  await gateway.ask('PUT', '/albums', { key: maker });
  const list = async (key: string): Promise<number> =>
    (await gateway.ask('GET', '/v1/objects?prefix=albums/', { key })).status;
  expect(await list(maker)).toBe(200);
  expect(await list(only('list'))).toBe(403);
  expect(await list(keyOf('lister'))).toBe(200);
  const statement = { Effect: 'Deny', Principal: '*', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::albums' };
  const body = JSON.stringify({ Statement: statement });
  expect((await gateway.ask('PUT', '/albums?policy', { key: maker, body })).status).toBe(204);
  expect(await list(keyOf('lister'))).toBe(403);
});

test('/v1 lists names of several buckets without those that the user may not list', async () => {
  await addUser('watcher', { grants: [{ resource: '', rights: ['list'] }] });
  for (const bucket of ['open', 'shut']) await gateway.ask('PUT', `/${bucket}`, { key: ROOT });
  for (const name of ['open/a', 'shut/a']) await gateway.ask('PUT', `/v1/objects/${name}`, { key: ROOT, body: 'x' });
  const statement = { Effect: 'Deny', Principal: '*', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::shut' };
  await gateway.ask('PUT', '/shut?policy', { key: ROOT, body: JSON.stringify({ Statement: statement }) });
  const list = async (key: string, query: string): Promise<string> =>
    (await gateway.ask('GET', `/v1/objects${query}`, { key })).text();
  for (const query of ['', '?delimiter=/', '?prefix=s']) {
    expect(await list(ROOT, query)).toContain('shut/');
    expect(await list(keyOf('watcher'), query)).not.toContain('shut/');
  }
  expect(await list(keyOf('watcher'), '')).toContain('open/a');

  // Page by page: where one ends is said by the last name that was looked at.
  await gateway.ask('PUT', '/v1/objects/shut', { key: ROOT, body: 'in no bucket' });
  await gateway.ask('PUT', '/v1/objects/zoo', { key: ROOT, body: 'in no bucket' });
  const shown: string[] = [];
  for (let cursor: string | undefined = ''; cursor !== undefined;) {
    const text = await list(keyOf('watcher'), `?prefix=&limit=1&cursor=${encodeURIComponent(cursor)}`);
    const page = JSON.parse(text) as { readonly objects: readonly { name: string }[]; readonly cursor?: string };
    shown.push(...page.objects.map(({ name }) => name));
    ({ cursor } = page);
    expect(Buffer.from(cursor ?? '', 'base64url').toString()).not.toContain('shut/a');
  }
  expect(shown).toEqual(expect.arrayContaining(['open/a', 'shut', 'zoo']));
  expect(shown).not.toContain('shut/a');
});

test('a policy may ask how /v1 lists', async () => {
  const Condition = { NumericGreaterThan: { 's3:max-keys': 10 } };
  const statement = { Effect: 'Deny', Principal: '*', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::photos' };
  const body = JSON.stringify({ Statement: { ...statement, Condition } });
  await gateway.ask('PUT', '/photos?policy', { key: ROOT, body });
  const list = async (limit: number): Promise<number> =>
    (await gateway.ask('GET', `/v1/objects?prefix=photos/&limit=${limit}`, { key: only('list') })).status;
  expect([await list(10), await list(11)]).toEqual([200, 403]);
});

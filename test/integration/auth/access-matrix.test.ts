/**
 * Tries every JSON operation and every call of MinIO's admin API on every port, with every kind of caller. The
 * expectations are written by hand, and deliberately use nothing from the declarations but their routes.
 */
import { request, type OutgoingHttpHeaders } from 'node:http';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { Port } from '../../../src/common/operations/operation.ts';
import { OPERATIONS } from '../../../src/common/operations/table.ts';
import { CALLS } from '../../../src/compat/minio/admin/admin-api.ts';
import { parseProviders } from '../../../src/iam/oidc/provider-config.ts';
import { toKeyParent, type ResolvedSession } from '../../../src/iam/sts/sessions.ts';
import { findOperation, listOperations, toPath } from '../../support/operations.ts';
import { buildPresignedQuery, buildSignedHeaders, type SigningKey } from '../../support/sign-request.ts';
import { HttpFixture } from '../http-fixture.ts';

const OPERATOR_TOKEN = 'operator-token-0123456789';
/** Each has the role of its name. "user" has neither a role nor a grant. */
const USERS = ['user', 'viewer', 'operator', 'admin'] as const;
type UserName = (typeof USERS)[number];
/** "session" and "presigned" derive from the administrator's key. The OIDC callers are administrators too. */
const DIRECT_CALLERS = [
  'anonymous',
  'wrong secret',
  'presigned',
  'session',
  'OIDC session',
  'operator token',
  ...USERS,
] as const;
const CONSOLE_CALLERS = [
  'console anonymous',
  'console bearer',
  'console single sign-on',
  ...USERS.map((name) => `console ${name}` as const),
] as const;
const CALLERS = [...DIRECT_CALLERS, ...CONSOLE_CALLERS];
type Caller = (typeof CALLERS)[number];

const DIRECT_ADMINS: readonly Caller[] = ['admin'];
const PERMANENT_ADMINS: readonly Caller[] = [...DIRECT_ADMINS, 'console admin'];
const ADMINS: readonly Caller[] = [...PERMANENT_ADMINS, 'session', 'OIDC session', 'console single sign-on'];
const OPERATORS: readonly Caller[] = [...ADMINS, 'operator', 'console operator'];
const VIEWERS: readonly Caller[] = [...ADMINS, 'viewer', 'console viewer'];
const SIGNED_IN: readonly Caller[] = [...OPERATORS, ...VIEWERS, 'user', 'console user'];

/** Who passes the gate, by port and route. A `*` stands for a path parameter. */
const EXPECTATIONS: readonly { port: Port; allowed: readonly Caller[]; routes: readonly string[] }[] = [
  {
    port: 'gateway',
    allowed: [...SIGNED_IN, 'anonymous', 'wrong secret', 'operator token'],
    routes: ['GET /v1/openapi.json'],
  },
  {
    port: 'gateway',
    allowed: SIGNED_IN,
    // A form upload authorizes each of its files.
    routes: ['GET /v1/buckets', 'GET /v1/buckets/*/permissions', 'GET /v1/buckets/*/usage', 'POST /v1/objects'],
  },
  // An archive needs permission to list its prefix.
  { port: 'gateway', allowed: ADMINS, routes: ['GET /v1/buckets/*/archive'] },
  // A rewind authorizes the prefix in its body, and then each key.
  { port: 'gateway', allowed: SIGNED_IN, routes: ['POST /v1/buckets/*/rewind/start', 'POST /v1/buckets/*/rewind'] },
  {
    port: 'gateway',
    allowed: ADMINS,
    routes: [
      ...['GET', 'HEAD', 'PUT', 'DELETE'].map((method) => `${method} /v1/objects/*`),
      ...['GET', 'PUT', 'DELETE'].map((method) => `${method} /v1/buckets/*/quota`),
      'GET /v1/buckets/*/sandbox',
      ...['objects', 'keys', 'webhooks', 'targets', 'kms/keys', 'declaration', 'trace'].map(
        (path) => `GET /v1/${path}`,
      ),
      'GET /v1/kms/sse-key',
      'GET /v1/kms/check',
      ...['users', 'policies', 'groups'].flatMap((path) => [`GET /v1/${path}`, `GET /v1/${path}/*`]),
    ],
  },
  {
    port: 'gateway',
    allowed: PERMANENT_ADMINS,
    routes: [
      ...['users', 'policies', 'groups', 'webhooks', 'targets', 'kms/keys'].map((path) => `PUT /v1/${path}/*`),
      ...['users', 'keys', 'groups'].map((path) => `PATCH /v1/${path}/*`),
      ...['users', 'keys', 'policies', 'groups', 'webhooks', 'targets'].map((path) => `DELETE /v1/${path}/*`),
      ...['rotate', 'disable', 'enable'].map((action) => `POST /v1/kms/keys/*/${action}`),
      ...['move', 'rotate', 'rewrap'].map((action) => `POST /v1/kms/sse-key/${action}`),
      ...['verify', 'missing', 'restore', 'resume'].map((action) => `POST /v1/buckets/*/replication/${action}`),
      'PUT /v1/buckets/*/owner',
      'PUT /v1/buckets/*/sandbox',
      'POST /v1/users/*/keys',
      'DELETE /v1/users/*/keys',
      'POST /v1/users/*/trust',
      'POST /v1/webhooks/*/test',
      'POST /v1/declaration/validate',
      'PUT /v1/minio-conversion',
      'DELETE /v1/minio-conversion/lost-rules',
      'POST /v1/config/export',
      'POST /v1/config/import',
    ],
  },
  { port: 'gateway', allowed: DIRECT_ADMINS, routes: ['POST /minio/admin/v3/dht/import-iam'] },
  // A presigned URL addresses a bucket named "minio".
  { port: 'gateway', allowed: [...DIRECT_ADMINS, 'viewer', 'presigned'], routes: ['GET /minio/v2/metrics/cluster'] },
  {
    port: 'admin',
    allowed: [...DIRECT_CALLERS, ...VIEWERS].filter((caller) => caller !== 'presigned'),
    routes: ['/livez', '/readyz', '/startupz', '/healthz/cluster', '/metrics'].map((path) => `GET ${path}`),
  },
  {
    port: 'admin',
    allowed: [...VIEWERS, 'operator token'],
    routes: ['node', 'ring', 'ring/capacity', 'events', 'activity', 'fsck/summary', 'openapi.json'].map(
      (path) => `GET /v1/${path}`,
    ),
  },
  {
    port: 'admin',
    allowed: [...OPERATORS, 'operator token'],
    routes: ['GET /v1/ring/preview', 'POST /v1/ring/remove', 'POST /v1/ring/topology'],
  },
  {
    port: 'admin',
    allowed: [...DIRECT_ADMINS, 'session', 'OIDC session', 'operator', 'operator token'],
    routes: ['node/join', 'node/leave', 'ring/recover', 'backup/begin', 'backup/renew', 'backup/end'].map(
      (path) => `POST /v1/${path}`,
    ),
  },
  {
    port: 'admin',
    allowed: [...ADMINS, 'operator token'],
    routes: [
      'ring/lookup',
      'lost',
      'fsck',
      'fsck/results',
      'activity/buckets',
      'activity/replication',
      'activity/webhooks',
    ].map((path) => `GET /v1/${path}`),
  },
  {
    port: 'admin',
    allowed: [...DIRECT_ADMINS, 'operator token'],
    routes: [
      'POST /v1/fsck/results',
      'PUT /v1/lost/adopt',
      'POST /v1/lost/discard',
      'POST /v1/lost/discard-record',
      'POST /v1/ring/s3-profile',
      'POST /v1/ring/confirm-time',
    ],
  },
  {
    port: 'admin',
    allowed: [...ADMINS, 'operator token'],
    routes: ['offline', 'online', 'replace'].map((action) => `POST /v1/drives/${action}`),
  },
  {
    port: 'admin',
    allowed: [...ADMINS, 'operator token'],
    routes: ['GET /v1/cluster-secret', 'POST /v1/cluster-secret/protect', 'POST /v1/cluster-secret/reset'],
  },
  // The operator token has no user to whom the session could belong.
  { port: 'admin', allowed: ['admin'], routes: ['POST /v1/sign-in-link'] },
  {
    port: 'console',
    allowed: CALLERS.filter((caller) => caller !== 'presigned'),
    routes: ['GET /session', 'POST /session', 'DELETE /session', 'POST /oidc/start', 'POST /oidc/session'],
  },
  {
    port: 'console',
    allowed: [...USERS.map((name) => `console ${name}` as const), 'console single sign-on'],
    routes: ['POST /links'],
  },
];

let fixture: HttpFixture;
let session: ResolvedSession;
let oidcSession: ResolvedSession;
const cookies = new Map<string, string>();

const toKey = (name: UserName): SigningKey => ({ id: `${name}-key`, secret: `secret-of-${name}` });
const bearer = ({ id, secret }: SigningKey): OutgoingHttpHeaders => ({ authorization: `Bearer ${id}:${secret}` });

beforeAll(async () => {
  fixture = await HttpFixture.start({ rootKey: { id: 'rootkey', secret: 'root-secret' }, adminToken: OPERATOR_TOKEN });
  const { identities, singleSignOn, consolePort } = fixture;
  for (const name of USERS) {
    const roles = name === 'user' ? [] : [name];
    const credential = toKey(name);
    await identities.saveUser({ name: `the-${name}`, grants: [], mayCreateBuckets: false, roles }, 'any');
    await identities.createKey(`the-${name}`, { credential, expiresMs: null });
    const body = JSON.stringify({ accessKey: credential.id, secretKey: credential.secret });
    const init = { method: 'POST', body, headers: { 'x-console': '1' } };
    const { headers } = await fetch(`http://127.0.0.1:${consolePort}/session`, init);
    cookies.set(`console ${name}`, assertDefined(headers.get('set-cookie')?.split(';')[0], 'cookie'));
  }
  const parent = toKeyParent(assertDefined(await identities.findKey(toKey('admin').id), 'key'));
  const limits = { durationSeconds: null, policy: null, policyNames: [] };
  session = await singleSignOn.sessions.issue({ parent, name: 'test', ...limits });
  const client = { url: 'https://console.example', clientId: 'console' };
  const provider = {
    name: 'corp',
    issuer: 'https://idp.example',
    audiences: ['dht'],
    groupsClaim: 'groups',
    console: client,
  };
  singleSignOn.federation.providers.configure(parseProviders(JSON.stringify([provider])));
  await identities.groups.save({ name: 'admins', policies: ['consoleAdmin'] });
  const subject = { kind: 'federated', provider: 'corp', subject: 'ann', name: 'ann', groups: ['admins'] } as const;
  oidcSession = await singleSignOn.sessions.issue({ parent: subject, name: 'test', ...limits });
  const token = await singleSignOn.ssoSessions.create({ parent: subject, expiresMs: oidcSession.claims.expiresMs });
  cookies.set('console single sign-on', `dht-session-${consolePort}=sso:${token}`);
  // Every path parameter has the value "here".
  expect(await send('admin', 'gateway', 'PUT', '/here')).toBe(200);
});

afterAll(() => fixture.stop());

/**
 * Sends a request without a body, through the relay if the caller uses the console, and returns the status.
 *
 * @param authenticate - Returns the headers that present an access key.
 */
function send(caller: Caller, port: Port, method: string, target: string, authenticate = bearer): Promise<number> {
  const isRelayed = caller.startsWith('console') && port !== 'console';
  const ports = { gateway: fixture.port, admin: fixture.adminPort, console: fixture.consolePort };
  const host = `127.0.0.1:${ports[isRelayed ? 'console' : port]}`;
  const [path = ''] = target.split('?');
  const admin = toKey('admin');
  const headersByCaller: Partial<Record<Caller, OutgoingHttpHeaders>> = {
    ...Object.fromEntries(USERS.map((name) => [name, authenticate(toKey(name))])),
    ...Object.fromEntries(Array.from(cookies, ([name, cookie]) => [name, { cookie }])),
    'wrong secret': authenticate({ ...admin, secret: 'wrong-secret' }),
    'operator token': { authorization: `Bearer ${OPERATOR_TOKEN}` },
    session: { ...authenticate(session), 'x-amz-security-token': session.token },
    'OIDC session': { ...authenticate(oidcSession), 'x-amz-security-token': oidcSession.token },
    'console bearer': bearer(admin),
  };
  const ownTarget = caller === 'presigned' ? `${path}?${buildPresignedQuery(admin, { method, host, path })}` : target;
  const url = `http://${host}${isRelayed ? `/${port}` : ''}${ownTarget}`;
  return new Promise((resolve, reject) => {
    request(url, { method, headers: { 'x-console': '1', ...headersByCaller[caller] } }, (response) => {
      resolve(response.statusCode ?? 0);
      // An event stream never ends.
      if (response.headers['content-type']?.startsWith('text/event-stream')) response.destroy();
      else response.resume();
    })
      .on('error', reject)
      .end();
  });
}

/** Returns the statuses of the callers that were not denied. */
async function tryCallers(
  callers: readonly Caller[],
  sendAs: (caller: Caller) => Promise<number>,
): Promise<Map<Caller, number>> {
  const results = await Promise.all(callers.map(async (caller) => [caller, await sendAs(caller)] as const));
  return new Map(results.filter(([, status]) => status !== 401 && status !== 403));
}

test('every operation has exactly one expectation', () => {
  const expected = EXPECTATIONS.flatMap(({ port, routes }) => routes.map((route) => `${port} ${route}`));
  const declared = OPERATIONS.map((operation) => `${operation.port} ${operation.method} ${toPath(operation, '*')}`);
  expect(declared.sort()).toEqual(expected.sort());
});

const CASES = EXPECTATIONS.flatMap(({ routes, ...rest }) => routes.map((route) => ({ route, ...rest })));

describe.each(CASES)('$route of the $port port', ({ port, route, allowed }) => {
  const [method = '', path = ''] = route.replace('*', 'here').split(' ');

  test('admits exactly the expected callers, and rejects a write with an undeclared parameter', async () => {
    // Object writes are authorized for their key, and so only after the target has been validated.
    const isWrite = method !== 'GET' && !path.startsWith('/v1/objects/');
    // The relay treats MinIO's paths as keys in a bucket named "minio".
    const callers = path.startsWith('/minio/') ? DIRECT_CALLERS : CALLERS;
    const admitted = await tryCallers(callers, (caller) => send(caller, port, method, isWrite ? `${path}?x=1` : path));
    expect(new Set(admitted.keys())).toEqual(new Set(allowed));
    if (isWrite) expect(new Set(admitted.values())).toEqual(new Set([400]));
  });

  test('is not served on another port', async () => {
    for (const other of ['gateway', 'admin', 'console'] as const) {
      if (findOperation(other, method, path) !== undefined) continue;
      const admitted = await tryCallers(['anonymous', 'admin', 'console admin'], (caller) =>
        send(caller, other, method, path),
      );
      expect([other, [...admitted].filter(([, status]) => status < 400)]).toEqual([other, []]);
    }
  });
});

test.each([...CALLS.keys()])(
  "MinIO's %s admits only the signature of a permitted user on the gateway port",
  async (call) => {
    const [method = '', name = ''] = call.split(' ');
    // An admitted call of this API version gets status 426, and so changes nothing.
    const path = `/minio/admin/v4/${name}`;
    const sign = (key: SigningKey): OutgoingHttpHeaders => {
      const headers = 'token' in key ? { 'x-amz-security-token': String(key.token) } : {};
      return buildSignedHeaders(key, {
        method,
        host: `127.0.0.1:${fixture.port}`,
        path,
        body: Buffer.alloc(0),
        headers,
      });
    };
    const signed = await tryCallers(DIRECT_CALLERS, (caller) => send(caller, 'gateway', method, path, sign));
    const isSelfService = /service-account|access-key/.test(name);
    const federated = name === 'update-service-account' ? [] : ['OIDC session'];
    expect([...signed]).toEqual((isSelfService ? [...federated, ...USERS] : ['admin']).map((caller) => [caller, 426]));
    expect(await send('admin', 'gateway', method, path)).toBe(403);
    expect([404, 405]).toContain(await send('console admin', 'gateway', method, path));
    for (const port of ['admin', 'console'] as const) expect(await send('admin', port, method, path)).toBe(404);
  },
);

describe("a user's own access keys", () => {
  const getStatuses = async (prefix: string, headers: Record<string, string>, user = 'the-user'): Promise<number[]> => {
    const { id } = await fixture.identities.createKey(user, { credential: null, expiresMs: null });
    const statuses = [];
    for (const [method, path, body] of [
      ['GET', `/v1/keys?user=${user}`, null],
      ['POST', `/v1/users/${user}/keys`, '{}'],
      ['PATCH', `/v1/keys/${id}`, '{"isDisabled":true}'],
      ['DELETE', `/v1/keys/${id}`, null],
    ] as const)
      statuses.push((await fetch(prefix + path, { method, body, headers: { 'x-console': '1', ...headers } })).status);
    return statuses;
  };
  /** Returns the statuses of direct requests, which must equal those in a console session of the same key. */
  const tryKey = async ({ id, secret }: SigningKey, user?: string, sendAll = getStatuses): Promise<number[]> => {
    const consoleUrl = `http://127.0.0.1:${fixture.consolePort}`;
    const body = JSON.stringify({ accessKey: id, secretKey: secret });
    const signIn = await fetch(`${consoleUrl}/session`, { method: 'POST', body, headers: { 'x-console': '1' } });
    const cookie = assertDefined(signIn.headers.get('set-cookie')?.split(';')[0], 'cookie');
    const direct = await sendAll(getGatewayUrl(), { authorization: `Bearer ${id}:${secret}` }, user);
    expect(await sendAll(`${consoleUrl}/gateway`, { cookie }, user)).toEqual(direct);
    return direct;
  };
  const getGatewayUrl = (): string => `http://127.0.0.1:${fixture.port}`;
  const policy = JSON.stringify({ Statement: [{ Effect: 'Allow', Action: '*', Resource: '*' }] });

  test("can be managed without a role, unlike another user's", async () => {
    expect(await tryKey(toKey('user'))).toEqual([200, 200, 200, 204]);
    expect(await tryKey(toKey('user'), 'the-admin')).toEqual([403, 403, 403, 403]);
  });

  test("cannot change the key that has the user's name, unlike that key itself and an administrator", async () => {
    const credential = { id: 'the-user', secret: 'secret-of-the-user' };
    const createKey = () => fixture.identities.createKey('the-user', { credential, expiresMs: null });
    await createKey();
    const tryAs = (key: SigningKey, method: string): Promise<number[]> =>
      tryKey(key, undefined, async (prefix, headers) => {
        const init = { method, body: '{}', headers: { 'x-console': '1', ...headers } };
        const { status } = await fetch(`${prefix}/v1/keys/the-user`, init);
        if (status === 204) await createKey();
        return [status];
      });
    expect([await tryAs(toKey('user'), 'PATCH'), await tryAs(toKey('user'), 'DELETE')]).toEqual([[403], [403]]);
    expect([await tryAs(credential, 'PATCH'), await tryAs(toKey('admin'), 'DELETE')]).toEqual([[200], [204]]);
  });

  test.each([
    ['the-user', { policy }],
    ['the-admin', { policy }],
    ['the-user', { expiresMs: 2 ** 42 }],
  ])('cannot be managed with a key of %s that has %j', async (user, limit) => {
    const key = await fixture.identities.createKey(user, { credential: null, expiresMs: null, ...limit });
    expect(await tryKey(key, user)).toEqual([401, 401, 401, 401]);
  });

  test("can be listed and deleted, but not created or changed, with an administrator's expiring key", async () => {
    const key = await fixture.identities.createKey('the-admin', { credential: null, expiresMs: 2 ** 42 });
    expect(await tryKey(key, 'the-admin')).toEqual([200, 403, 403, 204]);
  });

  test('cannot be managed with temporary credentials', async () => {
    const parent = toKeyParent(assertDefined(await fixture.identities.findKey(toKey('user').id), 'key'));
    const limits = { durationSeconds: null, policy: null, policyNames: [] };
    const { id, secret, token } = await fixture.singleSignOn.sessions.issue({ parent, name: 'test', ...limits });
    const headers = { authorization: `Bearer ${id}:${secret}`, 'x-amz-security-token': token };
    expect(await getStatuses(getGatewayUrl(), headers)).toEqual([401, 403, 403, 403]);
  });
});

test("an administrator's expiring key is denied exactly the routes that yield other credentials", async () => {
  const key = await fixture.identities.createKey('the-admin', { credential: null, expiresMs: 2 ** 42 });
  const host = `127.0.0.1:${fixture.port}`;
  const routes = [
    ...CASES.filter(({ port, route }) => port === 'gateway' && !route.includes('objects')).map(({ route }) => route),
    ...CALLS.keys().map((call) => call.replace(' ', ' /minio/admin/v4/')),
  ];
  const denied = [];
  for (const route of routes) {
    const [method = '', path = ''] = route.replace('*', 'here').split(' ');
    const isCall = path.includes('/v4/');
    const headers = isCall ? buildSignedHeaders(key, { method, host, path, body: Buffer.alloc(0) }) : bearer(key);
    const status = await send('admin', 'gateway', method, isCall ? path : `${path}?x=1`, () => headers);
    if (status === 401 || status === 403) denied.push(route);
  }
  expect(denied.sort()).toEqual([
    'PATCH /v1/keys/*',
    'POST /minio/admin/v3/dht/import-iam',
    'POST /minio/admin/v4/update-service-account',
    'POST /v1/config/export',
    'POST /v1/config/import',
    'POST /v1/users/*/keys',
    'POST /v1/users/*/trust',
    'PUT /minio/admin/v4/add-service-account',
    'PUT /minio/admin/v4/add-user',
  ]);
});

test('a write rejects a body field that it does not declare, such as dryRun', async () => {
  const writes = listOperations('gateway').filter(({ method, body, bodyType, path }) => {
    return method !== 'GET' && body === undefined && bodyType === undefined && !path.startsWith('/v1/objects');
  });
  expect(writes.length).toBeGreaterThan(10);
  for (const operation of writes) {
    const init = {
      method: operation.method,
      body: '{"dryRun":true}',
      headers: { authorization: 'Bearer rootkey:root-secret' },
    };
    const { status } = await fetch(`http://127.0.0.1:${fixture.port}${toPath(operation)}`, init);
    expect([operation.route, status]).toEqual([operation.route, 400]);
  }
});

test.each(['/', '/here', '/here/a'])('S3 rejects the operator token for GET %s', async (path) => {
  expect(await send('operator token', 'gateway', 'GET', path)).toBe(403);
});

test('the console does not relay the operator token to the admin port', async () => {
  expect(await send('operator token', 'console', 'GET', '/admin/v1/ring')).toBe(401);
});

test('a write rejects a repeated parameter', async () => {
  expect(await send('admin', 'gateway', 'DELETE', '/v1/policies/here?dryRun=false&dryRun=true')).toBe(400);
});

test('no path parameter overwrites a field that the audit log sets itself', () => {
  const parameters = OPERATIONS.flatMap(({ path }) => path.match(/(?<=:)\w+/g) ?? []);
  const reserved = /^(?:time|node|sequence|requestId|user|via|remote|method|path|operation|action|accessKeyId|body)$/;
  expect(parameters.filter((name) => reserved.test(name))).toEqual([]);
});

/** The console's port: who gets in, what a session may do, and what pages of other sites can't. */
import { createHash } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { WallMs } from '../../src/common/domain/instant.ts';
import { Documents } from '../../src/model/documents/documents.ts';
import { REVOKED_SESSIONS_PREFIX } from '../../src/model/documents/reserved-names.ts';
import { parseBearerTokens } from '../../src/api/http/bearer-tokens.ts';
import { NodeClock } from '../../src/platform/runtime/node-clock.ts';
import { MemoryObjects } from '../support/memory-objects.ts';
import { EdgeFixture } from './edge-fixture.ts';
import { FakeNode } from './fake-node.ts';

const ROOT = { id: 'rootkey', secret: 'root-secret' };
const OWN = { 'x-console': '1' };
const TOKEN = 'qXv7Rk2mZp9LwT4c';
const HOUR_MS = 3600_000;

class MovedClock extends NodeClock {
  aheadMs = 0;

  override wallNow(): WallMs {
    return (super.wallNow() + this.aheadMs) as WallMs;
  }
}

const clock = new MovedClock();
const registers = new MemoryObjects();
const documents = new Documents(registers);
let edge: EdgeFixture;

/** Every node started here shares the same registers. */
function startNode(): Promise<EdgeFixture> {
  const service = Object.assign(new FakeNode(), { objects: registers });
  return EdgeFixture.start({ service, rootKey: ROOT, tokens: parseBearerTokens(`ci:${TOKEN}`), clock });
}

beforeAll(async () => {
  edge = await startNode();
  const root = await signedIn(ROOT.id, ROOT.secret);
  await call('/gateway/photos', { method: 'PUT', headers: { ...OWN, cookie: root } });
  await call('/gateway/photos/a.html', {
    method: 'PUT',
    headers: { ...OWN, cookie: root, 'content-type': 'text/html' },
    body: '<script>alert(1)</script>',
  });
});

afterAll(() => edge.stop());

function call(path: string, init: RequestInit = {}): Promise<Response> {
  return fetch(`http://127.0.0.1:${edge.consolePort}${path}`, init);
}

function signIn(accessKey: string, secretKey: string): Promise<Response> {
  return call('/session', { method: 'POST', headers: OWN, body: JSON.stringify({ accessKey, secretKey }) });
}

/** The cookie of a new session. */
async function signedIn(accessKey: string, secretKey: string): Promise<string> {
  const answer = await signIn(accessKey, secretKey);
  expect(answer.status).toBe(200);
  return answer.headers.get('set-cookie')?.split(';')[0] ?? '';
}

/** A user with a key and no rights in the buckets of others. */
async function newUser(name: string): Promise<string> {
  const headers = { ...OWN, cookie: await signedIn(ROOT.id, ROOT.secret) };
  await call(`/gateway/v1/users/${name}`, { method: 'PUT', headers, body: '{}' });
  const body = JSON.stringify({ accessKey: `${name}-key`, secretKey: `${name}-secret` });
  expect((await call(`/gateway/v1/users/${name}/keys`, { method: 'POST', headers, body })).status).toBe(200);
  return await signedIn(`${name}-key`, `${name}-secret`);
}

describe('the page', () => {
  test('runs only its own script, and nobody may frame it', async () => {
    const answer = await call('/');
    const policy = answer.headers.get('content-security-policy') ?? '';
    const hashOf = (text: string): string => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;
    expect(await answer.text()).toContain('<script>1</script>');
    expect(policy).toContain(`default-src 'none'; script-src ${hashOf('1')}; style-src ${hashOf('a {}')};`);
    expect(policy).toContain("frame-ancestors 'none'");
    expect(policy).not.toContain('unsafe');
  });
});

describe('a session', () => {
  test('needs a key that is known, and its secret', async () => {
    for (const [id, secret] of [
      [ROOT.id, 'wrong'],
      ['nobody', ROOT.secret],
      ['', ''],
    ] as const) {
      const answer = await signIn(id, secret);
      expect([answer.status, answer.headers.get('set-cookie')]).toEqual([401, null]);
    }
  });

  test('is kept where no script reads it and no other site sends it', async () => {
    const cookie = (await signIn(ROOT.id, ROOT.secret)).headers.get('set-cookie');
    expect(cookie).toMatch(/; Path=\/; HttpOnly; SameSite=Strict; Max-Age=43200$/);
    expect(cookie).not.toContain(ROOT.secret);
  });

  test('lasts beside that of another ring on the same host', async () => {
    const cookie = await signedIn(ROOT.id, ROOT.secret);
    const others = cookie.replace(/^[^=]+=./, 'dht-session-1=x');
    expect(cookie).toMatch(new RegExp(`^dht-session-${edge.consolePort}=`));
    expect((await call('/gateway/', { headers: { cookie: `${others}; ${cookie}` } })).status).toBe(200);
    expect((await call('/gateway/', { headers: { cookie: others } })).status).toBe(401);
  });

  test('says who it is, and lets them do what their key may', async () => {
    const headers = { cookie: await signedIn(ROOT.id, ROOT.secret) };
    expect(await (await call('/session', { headers })).json()).toMatchObject({ isOpen: false, user: { name: 'root' } });
    expect(await (await call('/gateway/', { headers })).text()).toContain('<Name>photos</Name>');
    expect((await call('/admin/v1/ring', { headers })).status).toBe(200);
  });

  test('is not needed for the page, and for everything else it is', async () => {
    for (const path of ['/gateway/', '/gateway/photos/a.html', '/gateway/v1/users', '/admin/v1/ring', '/admin/metrics'])
      expect([path, (await call(path)).status]).toEqual([path, 401]);
  });

  test('ends by itself, when it is changed, and with its key', async () => {
    const cookie = await signedIn(ROOT.id, ROOT.secret);
    const statusWith = async (text: string): Promise<number> =>
      (await call('/gateway/', { headers: { cookie: text } })).status;
    const [, end = ''] = cookie.split('.');
    expect(await statusWith(cookie.replace(end, String(Number(end) + 1)))).toBe(401);
    clock.aheadMs = 11 * HOUR_MS;
    expect(await statusWith(cookie)).toBe(200);
    clock.aheadMs = 13 * HOUR_MS;
    expect(await statusWith(cookie)).toBe(401);
    clock.aheadMs = 0;

    const short = await newUser('short');
    expect(await statusWith(short)).toBe(200);
    await call('/gateway/v1/keys/short-key', { method: 'DELETE', headers: { ...OWN, cookie } });
    expect(await statusWith(short)).toBe(401);
  });

  test('begins once with a link that an owner made, whose token no server sees before', async () => {
    const authorization = `Bearer ${ROOT.id}:${ROOT.secret}`;
    const made = await edge.admin('/v1/sign-in-link', { method: 'POST', headers: { authorization } });
    const { path } = (await made.json()) as { path: string };
    expect(path).toMatch(/^\/#\/sign-in\/\w{64}$/);
    const begin = (): Promise<Response> =>
      call('/session', { method: 'POST', headers: OWN, body: JSON.stringify({ link: path.split('/').at(-1) }) });
    const answer = await begin();
    expect(await answer.json()).toMatchObject({ user: { name: 'root' } });
    const cookie = answer.headers.get('set-cookie')?.split(';')[0] ?? '';
    expect((await call('/gateway/v1/users', { headers: { cookie } })).status).toBe(200);
    expect([(await begin()).status, (await edge.admin('/v1/sign-in-link', { method: 'POST' })).status]).toEqual([
      401, 401,
    ]);
  });

  test('begins with a token of the gateway too', async () => {
    const headers = { cookie: await signedIn('ci', TOKEN) };
    expect((await call('/gateway/photos/a.html', { headers })).status).toBe(200);
    expect((await call('/gateway/v1/users', { headers })).status).toBe(401);
  });
});

describe('signing out', () => {
  const signOut = (cookie: string): Promise<Response> =>
    call('/session', { method: 'DELETE', headers: { ...OWN, cookie } });
  const statusOf = async (cookie: string): Promise<number> => (await call('/gateway/', { headers: { cookie } })).status;

  test('revokes that session, and no other, on every node', async () => {
    const [cookie, other] = [await signedIn(ROOT.id, ROOT.secret), await signedIn(ROOT.id, ROOT.secret)];
    const peer = await startNode();
    const statusAtPeer = async (text: string): Promise<number> => {
      const headers = { cookie: text.replace(String(edge.consolePort), String(peer.consolePort)) };
      return (await fetch(`http://127.0.0.1:${peer.consolePort}/gateway/`, { headers })).status;
    };
    expect(await statusAtPeer(cookie)).toBe(200);
    expect((await signOut(cookie)).status).toBe(200);
    expect([await statusOf(cookie), await statusAtPeer(cookie), await statusAtPeer(other)]).toEqual([401, 401, 200]);
    const body = JSON.stringify({ path: '/photos/a.html', seconds: 60 });
    expect((await call('/links', { method: 'POST', headers: { ...OWN, cookie }, body })).status).toBe(401);
    await peer.stop();
  });

  test('fails if the revocation is not stored, and sessions fail if it cannot be read', async () => {
    const cookie = await signedIn(ROOT.id, ROOT.secret);
    const failure = { code: 'DHT_ERR_NOT_READY', detail: 'no quorum' } as const;
    const put = jest.spyOn(registers, 'put').mockResolvedValue({ kind: 'not-applied', ...failure });
    const response = await signOut(cookie);
    put.mockRestore();
    expect([response.status, response.headers.get('set-cookie')]).toEqual([503, expect.stringContaining('Max-Age=0')]);
    const get = jest.spyOn(registers, 'get').mockResolvedValue({ kind: 'unavailable', ...failure });
    const { status } = await call('/admin/v1/ring', { headers: { cookie } });
    get.mockRestore();
    expect(status).toBe(503);
  });

  test('keeps a bounded list without reviving a session, and deletes it after expiry', async () => {
    const cookies = [await newUser('busy')];
    while (cookies.length < 103) cookies.push(await signedIn('busy-key', 'busy-secret'));
    for (const cookie of cookies) await signOut(cookie);
    const name = `${REVOKED_SESSIONS_PREFIX}busy-key`;
    expect((await documents.read(name))?.value).toHaveProperty('sessions.length', 100);
    for (const cookie of cookies.slice(0, 5)) expect(await statusOf(cookie)).toBe(401);
    expect(await statusOf(await signedIn('busy-key', 'busy-secret'))).toBe(200);

    const existsAfter = async (hours: number): Promise<boolean> => {
      clock.aheadMs = hours * HOUR_MS;
      await signOut(await signedIn(ROOT.id, ROOT.secret));
      await call('/session');
      clock.aheadMs = 0;
      return (await documents.read(name)) !== null;
    };
    expect([await existsAfter(11), await existsAfter(40)]).toEqual([true, false]);
    await documents.remove(REVOKED_SESSIONS_PREFIX + ROOT.id, { kind: 'none' });
  });

  test('closes an open event stream', async () => {
    const cookie = await signedIn(ROOT.id, ROOT.secret);
    const stream = await call('/admin/v1/events', { headers: { cookie } });
    expect(stream.status).toBe(200);
    await signOut(cookie);
    await expect(stream.text()).rejects.toThrow('terminated');
  });

  test('is implied by deleting the user, even if user and key are recreated', async () => {
    const cookie = await newUser('gone');
    const headers = { ...OWN, cookie: await signedIn(ROOT.id, ROOT.secret) };
    await call('/gateway/v1/users/gone', { method: 'DELETE', headers });
    expect(await statusOf(cookie)).toBe(401);
    expect([await statusOf(await newUser('gone')), await statusOf(cookie)]).toEqual([200, 401]);
  });
});

describe('keys that URL parsers rewrite', () => {
  const objectUrl = (key: string): string => `/object/inbox/${Buffer.from(key).toString('base64url')}`;
  const KEYS = ['../photos/a.html', 'a/./b', 'a/..', '/a//b/', '..\\photos\\a.html', '%2e%2e/x', 'a?acl#b', '.', '..'];

  test.each(KEYS)('%s is written, shared and deleted as itself', async (key) => {
    const headers = { ...OWN, cookie: await signedIn(ROOT.id, ROOT.secret) };
    await call('/gateway/inbox', { method: 'PUT', headers });
    expect((await call(objectUrl(key), { method: 'PUT', headers, body: key })).status).toBe(200);
    expect(await (await call('/gateway/inbox', { headers })).text()).toContain(`<Key>${key}</Key>`);

    const body = JSON.stringify({ path: `/inbox/${key.split('/').map(encodeURIComponent).join('/')}`, seconds: 60 });
    const { url } = (await (await call('/links', { method: 'POST', headers, body })).json()) as { url?: string };
    const shared = url === undefined ? null : await (await fetch(url)).text();
    expect(shared).toBe(key === '.' || key === '..' ? null : key);

    expect((await call(objectUrl(key), { method: 'DELETE', headers })).status).toBe(204);
    expect(await (await call('/gateway/inbox', { headers })).text()).not.toContain('<Key>');
    expect(await (await call('/gateway/photos/a.html', { headers })).text()).toContain('alert');
  });

  test('object URLs and share links cannot address a bucket or the /v1 API', async () => {
    const headers = { ...OWN, cookie: await signedIn(ROOT.id, ROOT.secret) };
    for (const path of ['/object/v1/dXNlcnM', '/object/photos/', '/object/photos/A', '/object/photos/_w'])
      expect([path, (await call(path, { headers })).status]).toEqual([path, 400]);
    for (const path of ['/v1/users', '/photos', '/photos/', '/../photos/a.html']) {
      const body = JSON.stringify({ path, seconds: 60 });
      expect([path, (await call('/links', { method: 'POST', headers, body })).status]).toEqual([path, 400]);
    }
  });
});

describe('a user without rights', () => {
  test('sees no file, changes none, and no other user', async () => {
    const headers = { ...OWN, cookie: await newUser('ann') };
    expect(await (await call('/gateway/', { headers })).text()).not.toContain('photos');
    const refused = [
      ['GET', '/gateway/photos/a.html', 403],
      ['PUT', '/gateway/photos/b.txt', 403],
      ['DELETE', '/gateway/photos/a.html', 403],
      ['GET', '/gateway/v1/users', 401],
      ['GET', '/admin/v1/ring', 401],
    ] as const;
    for (const [method, path, status] of refused)
      expect([method, path, (await call(path, { method, headers })).status]).toEqual([method, path, status]);
  });
});

describe('a page of another site', () => {
  test('can do nothing, even where the cookie went along', async () => {
    const cookie = await signedIn(ROOT.id, ROOT.secret);
    for (const site of ['cross-site', 'same-site'])
      for (const path of ['/gateway/photos/a.html', '/admin/v1/ring', '/session'])
        expect((await call(path, { headers: { ...OWN, cookie, 'sec-fetch-site': site } })).status).toBe(403);
    // Where browsers don't say who asks, the header does: another site can't send it.
    for (const method of ['PUT', 'POST', 'DELETE'])
      expect((await call('/gateway/photos/a.html', { method, headers: { cookie } })).status).toBe(403);
    expect((await call('/session', { method: 'POST', body: JSON.stringify(ROOT) })).status).toBe(403);
  });

  test("cannot read through the console by means of a bucket's CORS rules", async () => {
    const cookie = await signedIn(ROOT.id, ROOT.secret);
    const origin = 'http://127.0.0.1:1';
    const rule = `<CORSRule><AllowedOrigin>${origin}</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>`;
    const body = `<CORSConfiguration>${rule}</CORSConfiguration>`;
    expect((await call('/gateway/photos?cors', { method: 'PUT', headers: { ...OWN, cookie }, body })).status).toBe(200);
    const { headers } = await call('/gateway/photos/a.html', { headers: { cookie, origin } });
    expect([headers.get('access-control-allow-origin'), headers.get('vary')]).toEqual([null, 'cookie']);
  });
});

describe('the port', () => {
  test('gives a stored page no rights of its origin', async () => {
    const headers = { cookie: await signedIn(ROOT.id, ROOT.secret) };
    const answer = await call('/gateway/photos/a.html', { headers });
    expect(answer.status).toBe(200);
    expect(answer.headers.get('content-security-policy')).toMatch(/^sandbox(?:;|$)/);
    expect(answer.headers.get('x-content-type-options')).toBe('nosniff');
  });

  test('removes a member for who may run the ring, and for nobody else', async () => {
    const body = JSON.stringify({ member: 'localhost:7401' });
    const statusFor = async (headers: Record<string, string>): Promise<readonly number[]> => [
      (await call('/admin/v1/ring/preview?remove=localhost%3A7401', { headers })).status,
      (await call('/admin/v1/ring/remove', { method: 'POST', headers, body })).status,
    ];
    const cookie = await signedIn(ROOT.id, ROOT.secret);
    expect(await (await call('/session', { headers: { cookie } })).json()).toMatchObject({ mayRun: true });
    expect(await statusFor({ ...OWN, cookie })).toEqual([200, 202]);
    expect((await call('/admin/v1/node/leave', { method: 'POST', headers: { ...OWN, cookie } })).status).toBe(404);
    const stranger = await newUser('bob');
    expect(await (await call('/session', { headers: { cookie: stranger } })).json()).toMatchObject({ mayRun: false });
    expect(await statusFor({ ...OWN, cookie: stranger })).toEqual([401, 401]);
    expect(await statusFor(OWN)).toEqual([401, 401]);
    expect(await statusFor({ cookie })).toEqual([200, 403]);
  });

  test('makes links that anybody can read until they end', async () => {
    const headers = { ...OWN, cookie: await signedIn(ROOT.id, ROOT.secret) };
    const body = JSON.stringify({ path: '/photos/a.html', seconds: 3600 });
    const { url } = (await (await call('/links', { method: 'POST', headers, body })).json()) as { url: string };
    expect(url).toContain(`http://127.0.0.1:${edge.port}/photos/a.html?`);
    expect(await (await fetch(url)).text()).toContain('alert');
    expect((await fetch(url.replace('a.html', 'b.html'))).status).toBe(403);
    clock.aheadMs = 2 * HOUR_MS;
    expect((await fetch(url)).status).toBe(403);
    clock.aheadMs = 0;
    expect((await call('/links', { method: 'POST', headers: OWN, body })).status).toBe(401);
  });
});

test('an open ring needs no session', async () => {
  const service = Object.assign(new FakeNode(), { objects: new MemoryObjects() });
  const open = await EdgeFixture.start({ service });
  const at = `http://127.0.0.1:${open.consolePort}`;
  expect(await (await fetch(`${at}/session`)).json()).toEqual({ isOpen: true, user: null, mayRun: true });
  expect((await fetch(`${at}/gateway/photos`, { method: 'PUT', headers: OWN })).status).toBe(200);
  expect((await fetch(`${at}/gateway/photos`, { method: 'PUT' })).status).toBe(403);
  const body = JSON.stringify({ member: 'localhost:7401' });
  expect((await fetch(`${at}/admin/v1/ring/remove`, { method: 'POST', headers: OWN, body })).status).toBe(202);
  expect(await (await open.admin('/v1/sign-in-link', { method: 'POST' })).json()).toEqual({ path: '/' });
  await open.stop();
});

test('nobody runs an open ring through a port that other machines reach', async () => {
  const open = await EdgeFixture.start({ isConsoleExposed: true });
  const at = `http://127.0.0.1:${open.consolePort}`;
  expect(await (await fetch(`${at}/session`)).json()).toEqual({ isOpen: true, user: null, mayRun: false });
  expect((await fetch(`${at}/admin/v1/ring`)).status).toBe(200);
  const body = JSON.stringify({ member: 'localhost:7401' });
  expect((await fetch(`${at}/admin/v1/ring/remove`, { method: 'POST', headers: OWN, body })).status).toBe(401);
  expect(open.node.removed).toEqual([]);
  await open.stop();
});

test.each([
  ['POST', '/session', { accessKey: ROOT.id, secretKey: ROOT.secret }],
  ['POST', '/links', { path: '/photos/a.html', seconds: 60 }],
  ['PUT', '/gateway/v1/users/typed', { grants: [], roles: [], mayCreateBuckets: true }],
  ['POST', '/gateway/v1/users/typed/keys', { accessKey: 'typed-key', secretKey: 'typed-secret', expires: '2999' }],
  ['PUT', '/gateway/v1/buckets/photos/quota', { bytes: 1, objects: 1 }],
  ['POST', '/admin/v1/ring/remove', { member: 'localhost:1' }],
])('%s %s rejects fields of the wrong type', async (method, path, valid) => {
  const headers = { ...OWN, cookie: await signedIn(ROOT.id, ROOT.secret) };
  for (const [name, value] of Object.entries(valid))
    for (const wrong of [{ toString: 1 }, [{ toString: 1 }], [value]]) {
      const body = JSON.stringify({ ...valid, [name]: wrong });
      expect([body, (await call(path, { method, headers, body })).status]).toEqual([body, 400]);
    }
});

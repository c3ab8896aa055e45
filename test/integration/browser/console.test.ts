/**
 * Tests the web console's server: sign-in, session permissions and CSRF protection.
 *
 * In the /session response, `isOpen` means that authentication is disabled, and `mayRun` means that the user has the
 * operator role.
 */
import { createHash } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { WallMs } from '../../../src/common/domain/instant.ts';
import { Documents } from '../../../src/documents/documents.ts';
import { REVOKED_SESSIONS_PREFIX } from '../../../src/documents/reserved-names.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';
import { HttpFixture } from '../http-fixture.ts';
import { FakeNode } from '../fake-node.ts';

const ROOT = { id: 'rootkey', secret: 'root-secret' };
const CSRF_HEADER = { 'x-console': '1' };
const HOUR_MS = 3600_000;

class OffsetClock extends NodeClock {
  offsetMs = 0;

  override wallNow(): WallMs {
    return (super.wallNow() + this.offsetMs) as WallMs;
  }
}

const clock = new OffsetClock();
const objectStore = new MemoryObjects();
const documents = new Documents(objectStore);
let fixture: HttpFixture;

/** All nodes started here share one in-memory store. */
function startNode(): Promise<HttpFixture> {
  const service = Object.assign(new FakeNode(), { objects: objectStore });
  return HttpFixture.start({ service, rootKey: ROOT, clock });
}

beforeAll(async () => {
  fixture = await startNode();
  const rootCookie = await createSession(ROOT.id, ROOT.secret);
  await fetchConsole('/gateway/photos', { method: 'PUT', headers: { ...CSRF_HEADER, cookie: rootCookie } });
  await fetchConsole('/gateway/photos/a.html', {
    method: 'PUT',
    headers: { ...CSRF_HEADER, cookie: rootCookie, 'content-type': 'text/html' },
    body: '<script>alert(1)</script>',
  });
});

afterAll(() => fixture.stop());

function fetchConsole(path: string, init: RequestInit = {}): Promise<Response> {
  return fetch(`http://127.0.0.1:${fixture.consolePort}${path}`, init);
}

function signIn(accessKey: string, secretKey: string): Promise<Response> {
  return fetchConsole('/session', {
    method: 'POST',
    headers: CSRF_HEADER,
    body: JSON.stringify({ accessKey, secretKey }),
  });
}

/** Signs in and returns the session cookie. */
async function createSession(accessKey: string, secretKey: string): Promise<string> {
  const response = await signIn(accessKey, secretKey);
  expect(response.status).toBe(200);
  return response.headers.get('set-cookie')?.split(';')[0] ?? '';
}

/** Creates a user with an access key and no grants, and returns a session cookie for that user. */
async function createUserSession(name: string): Promise<string> {
  const headers = { ...CSRF_HEADER, cookie: await createSession(ROOT.id, ROOT.secret) };
  await fetchConsole(`/gateway/v1/users/${name}`, { method: 'PUT', headers, body: '{}' });
  const body = JSON.stringify({ accessKey: `${name}-key`, secretKey: `${name}-secret` });
  expect((await fetchConsole(`/gateway/v1/users/${name}/keys`, { method: 'POST', headers, body })).status).toBe(200);
  return await createSession(`${name}-key`, `${name}-secret`);
}

describe('console page', () => {
  test('has a Content-Security-Policy that allows only its own script and forbids framing', async () => {
    const response = await fetchConsole('/');
    const policy = response.headers.get('content-security-policy') ?? '';
    const toCspHash = (text: string): string => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;
    expect(await response.text()).toContain('<script>1</script>');
    expect(policy).toContain(`default-src 'none'; script-src ${toCspHash('1')}; style-src ${toCspHash('a {}')};`);
    expect(policy).toContain("frame-ancestors 'none'");
    expect(policy).not.toContain('unsafe');
  });
});

describe('session', () => {
  test('requires a valid access key ID and secret', async () => {
    for (const [id, secret] of [
      [ROOT.id, 'wrong'],
      ['unknown', ROOT.secret],
      ['', ''],
    ] as const) {
      const response = await signIn(id, secret);
      expect([response.status, response.headers.get('set-cookie')]).toEqual([401, null]);
    }
  });

  test('uses an HttpOnly, SameSite=Strict cookie that does not contain the secret', async () => {
    const cookie = (await signIn(ROOT.id, ROOT.secret)).headers.get('set-cookie');
    expect(cookie).toMatch(/; Path=\/; HttpOnly; SameSite=Strict; Max-Age=43200$/);
    expect(cookie).not.toContain(ROOT.secret);
  });

  test('coexists with the session of another cluster on the same host', async () => {
    const cookie = await createSession(ROOT.id, ROOT.secret);
    const otherCookie = cookie.replace(/^[^=]+=./, 'dht-session-1=x');
    expect(cookie).toMatch(new RegExp(`^dht-session-${fixture.consolePort}=`));
    expect((await fetchConsole('/gateway/', { headers: { cookie: `${otherCookie}; ${cookie}` } })).status).toBe(200);
    expect((await fetchConsole('/gateway/', { headers: { cookie: otherCookie } })).status).toBe(401);
  });

  test('reports the signed-in user and has the permissions of the access key', async () => {
    const headers = { cookie: await createSession(ROOT.id, ROOT.secret) };
    expect(await (await fetchConsole('/session', { headers })).json()).toMatchObject({
      isOpen: false,
      user: { name: 'root' },
    });
    expect(await (await fetchConsole('/gateway/', { headers })).text()).toContain('<Name>photos</Name>');
    expect((await fetchConsole('/admin/v1/ring', { headers })).status).toBe(200);
  });

  test('is required for the gateway and admin routes', async () => {
    for (const path of ['/gateway/', '/gateway/photos/a.html', '/gateway/v1/users', '/admin/v1/ring', '/admin/metrics'])
      expect([path, (await fetchConsole(path)).status]).toEqual([path, 401]);
  });

  test('is invalid after tampering, expiry or deletion of its access key', async () => {
    const cookie = await createSession(ROOT.id, ROOT.secret);
    const getStatusWithCookie = async (text: string): Promise<number> =>
      (await fetchConsole('/gateway/', { headers: { cookie: text } })).status;
    const [, expiry = ''] = cookie.split('.');
    expect(await getStatusWithCookie(cookie.replace(expiry, String(Number(expiry) + 1)))).toBe(401);
    clock.offsetMs = 11 * HOUR_MS;
    expect(await getStatusWithCookie(cookie)).toBe(200);
    clock.offsetMs = 13 * HOUR_MS;
    expect(await getStatusWithCookie(cookie)).toBe(401);
    clock.offsetMs = 0;

    const shortSession = await createUserSession('short');
    expect(await getStatusWithCookie(shortSession)).toBe(200);
    await fetchConsole('/gateway/v1/keys/short-key', { method: 'DELETE', headers: { ...CSRF_HEADER, cookie } });
    expect(await getStatusWithCookie(shortSession)).toBe(401);
  });

  test('can be created by a single-use sign-in link with the token in the URL fragment', async () => {
    const authorization = `Bearer ${ROOT.id}:${ROOT.secret}`;
    const linkResponse = await fixture.fetchAdmin('/v1/sign-in-link', { method: 'POST', headers: { authorization } });
    const { path } = (await linkResponse.json()) as { path: string };
    expect(path).toMatch(/^\/#\/sign-in\/\w{64}$/);
    const signInWithLink = (): Promise<Response> =>
      fetchConsole('/session', {
        method: 'POST',
        headers: CSRF_HEADER,
        body: JSON.stringify({ link: path.split('/').at(-1) }),
      });
    const response = await signInWithLink();
    expect(await response.json()).toMatchObject({ user: { name: 'root' } });
    const cookie = response.headers.get('set-cookie')?.split(';')[0] ?? '';
    expect((await fetchConsole('/gateway/v1/users', { headers: { cookie } })).status).toBe(200);
    expect([
      (await signInWithLink()).status,
      (await fixture.fetchAdmin('/v1/sign-in-link', { method: 'POST' })).status,
    ]).toEqual([401, 401]);
  });
});

describe('sign-out', () => {
  const signOut = (cookie: string): Promise<Response> =>
    fetchConsole('/session', { method: 'DELETE', headers: { ...CSRF_HEADER, cookie } });
  const getStatus = async (cookie: string): Promise<number> =>
    (await fetchConsole('/gateway/', { headers: { cookie } })).status;

  test('revokes only that session, on every node', async () => {
    const [cookie, otherCookie] = [
      await createSession(ROOT.id, ROOT.secret),
      await createSession(ROOT.id, ROOT.secret),
    ];
    const peer = await startNode();
    const getStatusFromPeer = async (text: string): Promise<number> => {
      const headers = { cookie: text.replace(String(fixture.consolePort), String(peer.consolePort)) };
      return (await fetch(`http://127.0.0.1:${peer.consolePort}/gateway/`, { headers })).status;
    };
    expect(await getStatusFromPeer(cookie)).toBe(200);
    expect((await signOut(cookie)).status).toBe(200);
    expect([await getStatus(cookie), await getStatusFromPeer(cookie), await getStatusFromPeer(otherCookie)]).toEqual([
      401, 401, 200,
    ]);
    const body = JSON.stringify({ path: '/photos/a.html', seconds: 60 });
    expect((await fetchConsole('/links', { method: 'POST', headers: { ...CSRF_HEADER, cookie }, body })).status).toBe(
      401,
    );
    await peer.stop();
  });

  test('requests fail with 503 if the revocation list cannot be written or read', async () => {
    const cookie = await createSession(ROOT.id, ROOT.secret);
    const failure = { code: 'DHT_ERR_NOT_READY', detail: 'no quorum' } as const;
    const update = jest.spyOn(objectStore, 'update').mockResolvedValue({ kind: 'not-applied', ...failure });
    const response = await signOut(cookie);
    update.mockRestore();
    expect([response.status, response.headers.get('set-cookie')]).toEqual([503, expect.stringContaining('Max-Age=0')]);
    const get = jest.spyOn(objectStore, 'get').mockResolvedValue({ kind: 'unavailable', ...failure });
    const { status } = await fetchConsole('/admin/v1/ring', { headers: { cookie } });
    get.mockRestore();
    expect(status).toBe(503);
  });

  test('works on a full disk', async () => {
    const cookie = await createUserSession('full');
    objectStore.isFull = true;
    const { status } = await signOut(cookie).finally(() => (objectStore.isFull = false));
    expect([status, await getStatus(cookie)]).toEqual([200, 401]);
    await documents.remove(`${REVOKED_SESSIONS_PREFIX}full-key`, { kind: 'none' });
  });

  test('caps the revocation list, keeps evicted sessions revoked, and deletes the list after expiry', async () => {
    const cookies = [await createUserSession('busy')];
    while (cookies.length < 103) cookies.push(await createSession('busy-key', 'busy-secret'));
    for (const cookie of cookies) await signOut(cookie);
    const name = `${REVOKED_SESSIONS_PREFIX}busy-key`;
    expect((await documents.read(name))?.value).toHaveProperty('sessions.length', 100);
    for (const cookie of cookies.slice(0, 5)) expect(await getStatus(cookie)).toBe(401);
    expect(await getStatus(await createSession('busy-key', 'busy-secret'))).toBe(200);

    const existsAfter = async (hours: number): Promise<boolean> => {
      clock.offsetMs = hours * HOUR_MS;
      await signOut(await createSession(ROOT.id, ROOT.secret));
      await fetchConsole('/session');
      clock.offsetMs = 0;
      return (await documents.read(name)) !== null;
    };
    expect([await existsAfter(11), await existsAfter(40)]).toEqual([true, false]);
    await documents.remove(REVOKED_SESSIONS_PREFIX + ROOT.id, { kind: 'none' });
  });

  test('closes an open event stream', async () => {
    const cookie = await createSession(ROOT.id, ROOT.secret);
    const stream = await fetchConsole('/admin/v1/events', { headers: { cookie } });
    expect(stream.status).toBe(200);
    await signOut(cookie);
    await expect(stream.text()).rejects.toThrow('terminated');
  });

  test("deleting a user ends that user's sessions, even if the user and access key are re-created", async () => {
    const cookie = await createUserSession('gone');
    const headers = { ...CSRF_HEADER, cookie: await createSession(ROOT.id, ROOT.secret) };
    await fetchConsole('/gateway/v1/users/gone', { method: 'DELETE', headers });
    expect(await getStatus(cookie)).toBe(401);
    expect([await getStatus(await createUserSession('gone')), await getStatus(cookie)]).toEqual([200, 401]);
  });
});

describe('object keys that URL normalization would change', () => {
  const objectUrl = (key: string): string => `/object/inbox/${Buffer.from(key).toString('base64url')}`;
  const KEYS = ['../photos/a.html', 'a/./b', 'a/..', '/a//b/', '..\\photos\\a.html', '%2e%2e/x', 'a?acl#b', '.', '..'];

  test.each(KEYS)('%s is written, shared and deleted without normalization', async (key) => {
    const headers = { ...CSRF_HEADER, cookie: await createSession(ROOT.id, ROOT.secret) };
    await fetchConsole('/gateway/inbox', { method: 'PUT', headers });
    expect((await fetchConsole(objectUrl(key), { method: 'PUT', headers, body: key })).status).toBe(200);
    expect(await (await fetchConsole('/gateway/inbox', { headers })).text()).toContain(`<Key>${key}</Key>`);

    const body = JSON.stringify({ path: `/inbox/${key.split('/').map(encodeURIComponent).join('/')}`, seconds: 60 });
    const { url } = (await (await fetchConsole('/links', { method: 'POST', headers, body })).json()) as {
      url?: string;
    };
    const sharedBody = url === undefined ? null : await (await fetch(url)).text();
    expect(sharedBody).toBe(key === '.' || key === '..' ? null : key);

    expect((await fetchConsole(objectUrl(key), { method: 'DELETE', headers })).status).toBe(204);
    expect(await (await fetchConsole('/gateway/inbox', { headers })).text()).not.toContain('<Key>');
    expect(await (await fetchConsole('/gateway/photos/a.html', { headers })).text()).toContain('alert');
  });

  test('object URLs and share links cannot address a bucket or the /v1 API', async () => {
    const headers = { ...CSRF_HEADER, cookie: await createSession(ROOT.id, ROOT.secret) };
    for (const path of ['/object/v1/dXNlcnM', '/object/photos/', '/object/photos/A', '/object/photos/_w'])
      expect([path, (await fetchConsole(path, { headers })).status]).toEqual([path, 400]);
    for (const path of ['/v1/users', '/photos', '/photos/', '/../photos/a.html']) {
      const body = JSON.stringify({ path, seconds: 60 });
      expect([path, (await fetchConsole('/links', { method: 'POST', headers, body })).status]).toEqual([path, 400]);
    }
  });
});

describe('user without permissions', () => {
  test('cannot list, read or modify objects, or access the user and admin APIs', async () => {
    const headers = { ...CSRF_HEADER, cookie: await createUserSession('ann') };
    expect(await (await fetchConsole('/gateway/', { headers })).text()).not.toContain('photos');
    const deniedRequests = [
      ['GET', '/gateway/photos/a.html', 403],
      ['PUT', '/gateway/photos/b.txt', 403],
      ['DELETE', '/gateway/photos/a.html', 403],
      ['GET', '/gateway/v1/users', 401],
      ['GET', '/admin/v1/ring', 401],
    ] as const;
    for (const [method, path, status] of deniedRequests)
      expect([method, path, (await fetchConsole(path, { method, headers })).status]).toEqual([method, path, status]);
  });
});

describe('cross-site request', () => {
  test('is rejected even with a valid session cookie', async () => {
    const cookie = await createSession(ROOT.id, ROOT.secret);
    for (const site of ['cross-site', 'same-site'])
      for (const path of ['/gateway/photos/a.html', '/admin/v1/ring', '/session'])
        expect((await fetchConsole(path, { headers: { ...CSRF_HEADER, cookie, 'sec-fetch-site': site } })).status).toBe(
          403,
        );
    // Without Sec-Fetch-Site, writes rely on the custom header, which a cross-site page cannot set.
    for (const method of ['PUT', 'POST', 'DELETE'])
      expect((await fetchConsole('/gateway/photos/a.html', { method, headers: { cookie } })).status).toBe(403);
    expect((await fetchConsole('/session', { method: 'POST', body: JSON.stringify(ROOT) })).status).toBe(403);
  });

  test("cannot use a bucket's CORS rules to read through the console", async () => {
    const cookie = await createSession(ROOT.id, ROOT.secret);
    const origin = 'http://127.0.0.1:1';
    const rule = `<CORSRule><AllowedOrigin>${origin}</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>`;
    const body = `<CORSConfiguration>${rule}</CORSConfiguration>`;
    expect(
      (await fetchConsole('/gateway/photos?cors', { method: 'PUT', headers: { ...CSRF_HEADER, cookie }, body })).status,
    ).toBe(200);
    const { headers } = await fetchConsole('/gateway/photos/a.html', { headers: { cookie, origin } });
    expect([headers.get('access-control-allow-origin'), headers.get('vary')]).toEqual([null, 'cookie']);
  });
});

describe('console port', () => {
  test('serves stored HTML in a sandbox', async () => {
    const headers = { cookie: await createSession(ROOT.id, ROOT.secret) };
    const response = await fetchConsole('/gateway/photos/a.html', { headers });
    expect(response.status).toBe(200);
    expect(response.headers.get('content-security-policy')).toMatch(/^sandbox(?:;|$)/);
    expect(response.headers.get('x-content-type-options')).toBe('nosniff');
  });

  test('requires the operator role to remove a member', async () => {
    const body = JSON.stringify({ member: 'localhost:7401' });
    const getStatuses = async (headers: Record<string, string>): Promise<readonly number[]> => [
      (await fetchConsole('/admin/v1/ring/preview?remove=localhost%3A7401', { headers })).status,
      (await fetchConsole('/admin/v1/ring/remove', { method: 'POST', headers, body })).status,
    ];
    const cookie = await createSession(ROOT.id, ROOT.secret);
    expect(await (await fetchConsole('/session', { headers: { cookie } })).json()).toMatchObject({ mayRun: true });
    expect(await getStatuses({ ...CSRF_HEADER, cookie })).toEqual([200, 202]);
    expect(
      (await fetchConsole('/admin/v1/node/leave', { method: 'POST', headers: { ...CSRF_HEADER, cookie } })).status,
    ).toBe(403);
    const unprivilegedCookie = await createUserSession('bob');
    expect(await (await fetchConsole('/session', { headers: { cookie: unprivilegedCookie } })).json()).toMatchObject({
      mayRun: false,
    });
    expect(await getStatuses({ ...CSRF_HEADER, cookie: unprivilegedCookie })).toEqual([401, 401]);
    expect(await getStatuses(CSRF_HEADER)).toEqual([401, 401]);
    expect(await getStatuses({ cookie })).toEqual([200, 403]);
  });

  test('creates presigned URLs that allow anonymous reads until they expire', async () => {
    const headers = { ...CSRF_HEADER, cookie: await createSession(ROOT.id, ROOT.secret) };
    const body = JSON.stringify({ path: '/photos/a.html', seconds: 3600 });
    const { url } = (await (await fetchConsole('/links', { method: 'POST', headers, body })).json()) as { url: string };
    expect(url).toContain(`http://127.0.0.1:${fixture.port}/photos/a.html?`);
    expect(await (await fetch(url)).text()).toContain('alert');
    expect((await fetch(url.replace('a.html', 'b.html'))).status).toBe(403);
    clock.offsetMs = 2 * HOUR_MS;
    expect((await fetch(url)).status).toBe(403);
    clock.offsetMs = 0;
    expect((await fetchConsole('/links', { method: 'POST', headers: CSRF_HEADER, body })).status).toBe(401);
  });
});

test('no session is required when authentication is disabled', async () => {
  const service = Object.assign(new FakeNode(), { objects: new MemoryObjects() });
  const noAuthFixture = await HttpFixture.start({ service });
  const baseUrl = `http://127.0.0.1:${noAuthFixture.consolePort}`;
  expect(await (await fetch(`${baseUrl}/session`)).json()).toEqual({
    isOpen: true,
    user: null,
    mayRun: true,
    providers: [],
  });
  expect((await fetch(`${baseUrl}/gateway/photos`, { method: 'PUT', headers: CSRF_HEADER })).status).toBe(200);
  expect((await fetch(`${baseUrl}/gateway/photos`, { method: 'PUT' })).status).toBe(403);
  const body = JSON.stringify({ member: 'localhost:7401' });
  expect((await fetch(`${baseUrl}/admin/v1/ring/remove`, { method: 'POST', headers: CSRF_HEADER, body })).status).toBe(
    202,
  );
  expect(await (await noAuthFixture.fetchAdmin('/v1/sign-in-link', { method: 'POST' })).json()).toEqual({ path: '/' });
  await noAuthFixture.stop();
});

test('an externally reachable console rejects cluster operations when authentication is disabled', async () => {
  const noAuthFixture = await HttpFixture.start({ isExposed: true });
  const baseUrl = `http://127.0.0.1:${noAuthFixture.consolePort}`;
  expect(await (await fetch(`${baseUrl}/session`)).json()).toEqual({
    isOpen: true,
    user: null,
    mayRun: false,
    providers: [],
  });
  expect((await fetch(`${baseUrl}/admin/v1/ring`)).status).toBe(200);
  const body = JSON.stringify({ member: 'localhost:7401' });
  expect((await fetch(`${baseUrl}/admin/v1/ring/remove`, { method: 'POST', headers: CSRF_HEADER, body })).status).toBe(
    401,
  );
  expect(noAuthFixture.node.removedMembers).toEqual([]);
  await noAuthFixture.stop();
});

test.each([
  ['POST', '/session', { accessKey: ROOT.id, secretKey: ROOT.secret }],
  ['POST', '/links', { path: '/photos/a.html', seconds: 60 }],
  ['PUT', '/gateway/v1/users/typed', { grants: [], roles: [], mayCreateBuckets: true }],
  ['POST', '/gateway/v1/users/typed/keys', { accessKey: 'typed-key', secretKey: 'typed-secret', expires: '2999' }],
  ['PUT', '/gateway/v1/buckets/photos/quota', { bytes: 1, objects: 1 }],
  ['POST', '/admin/v1/ring/remove', { member: 'localhost:1' }],
])('%s %s rejects fields of the wrong type', async (method, path, validBody) => {
  const headers = { ...CSRF_HEADER, cookie: await createSession(ROOT.id, ROOT.secret) };
  for (const [name, value] of Object.entries(validBody))
    for (const wrongValue of [{ toString: 1 }, [{ toString: 1 }], [value]]) {
      const body = JSON.stringify({ ...validBody, [name]: wrongValue });
      expect([body, (await fetchConsole(path, { method, headers, body })).status]).toEqual([body, 400]);
    }
});

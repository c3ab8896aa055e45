import { createHmac, generateKeyPairSync } from 'node:crypto';
import { describe, expect, jest, test } from '@jest/globals';
import type { JsonObject } from '../../../../src/common/domain/http/json-values.ts';
import type { MonotonicMs, WallMs } from '../../../../src/common/domain/instant.ts';
import type { Clock } from '../../../../src/common/ports/clock.ts';
import type { HttpDownload, HttpClientRequest } from '../../../../src/common/ports/http-client.ts';
import { OidcError } from '../../../../src/iam/oidc/oidc-error.ts';
import { parseProviders } from '../../../../src/iam/oidc/provider-config.ts';
import { MAX_CONCURRENT_SIGN_INS } from '../../../../src/iam/oidc/provider.ts';
import { Providers } from '../../../../src/iam/oidc/providers.ts';
import { COOLDOWN_MS, FRESH_MS, MAX_STALE_MS, MAX_WAITERS } from '../../../../src/iam/oidc/remote-document.ts';
import { OPENID_PROTOCOL } from '../../../../src/platform/runtime/secrets/openid-protocol.ts';
import { fc } from '../../../support/property-testing.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { TokenIssuer } from '../../../support/token-issuer.ts';

const NOW = 1_700_000_000;
const CONFIG = { name: 'corp', issuer: 'https://issuer.example', audiences: ['dht'] };
const OVERAGE = {
  _claim_names: { groups: 'src1' },
  _claim_sources: { src1: { endpoint: 'https://graph.example/users/ann/getMemberObjects' } },
};
const CONSOLE = { url: 'https://console.example', clientId: 'console' };

class Fixture {
  readonly warnings: string[] = [];
  readonly issuer = new TokenIssuer();
  readonly meter = new RecordingMeter();
  readonly requests: HttpClientRequest[] = [];
  readonly files = new Map<string, string>();
  readonly timers: (() => void)[] = [];
  readonly providers: Providers;
  elapsedMs = 0;
  status = 200;
  /** Returns the body of a response, or null for one that never ends. */
  respond = (url: string): unknown => this.issuer.getDocument(url);

  constructor(config: object = {}) {
    const clock: Clock = {
      monotonicNow: () => this.elapsedMs as MonotonicMs,
      wallNow: () => (NOW * 1000 + this.elapsedMs) as WallMs,
      after: (_delayMs, fn) => (this.timers.push(fn), { cancel: () => undefined }),
    };
    this.providers = new Providers({
      clock,
      log: { ...silentLog, warn: (_message, fields) => void this.warnings.push(String(fields?.['detail'])) },
      meter: this.meter,
      protocol: OPENID_PROTOCOL,
      files: { read: (path) => Promise.resolve(Buffer.from(this.files.get(path) ?? '')) },
      createHttpClient: () => ({ download: async (request) => this.#download(request) }),
    });
    this.configure(config);
  }

  configure(config: object = {}): void {
    this.providers.configure(parseProviders(JSON.stringify([{ ...CONFIG, ...config }])));
  }

  /** Returns "valid", or the reason and message of the refusal. */
  verify(token = this.issuer.sign(), caller = 'a'): Promise<string> {
    const profile = this.providers.verifyToken(token, caller).then(({ readProfile }) => readProfile());
    return this.providers.count(profile).then(() => 'valid', describeRefusal);
  }

  goDown(): void {
    this.respond = () => {
      throw new Error('connection refused');
    };
  }

  #download(request: HttpClientRequest): HttpDownload {
    this.requests.push(request);
    const json = this.respond(request.url);
    const chunks = [Buffer.from(JSON.stringify(json))];
    const next = (): Promise<Buffer | null> =>
      json === null ? new Promise(() => undefined) : Promise.resolve(chunks.pop() ?? null);
    return { status: this.status, headers: new Map(), body: { next, cancel: () => undefined } };
  }
}

function describeRefusal(error: unknown): string {
  if (error instanceof OidcError) return `${error.reason}: ${error.message}`;
  throw error;
}

describe('token verification', () => {
  test('returns the identity, with groups only if the provider may assert them', async () => {
    const fixture = new Fixture();
    const token = fixture.issuer.sign({ aud: ['x', 'dht'], email: 'a@b', groups: ['g'], realm: { roles: ['r'] } });
    const identity = {
      provider: 'corp',
      issuer: CONFIG.issuer,
      subject: 'app',
      audience: 'dht',
      expiresMs: expect.any(Number),
    };
    const { readProfile, details: _details, ...verified } = await fixture.providers.verifyToken(token, 'a');
    expect([verified, readProfile()]).toEqual([identity, { name: 'app', groups: [] }]);
    fixture.configure({ nameClaim: 'email', groupsClaim: 'realm.roles' });
    expect((await fixture.providers.verifyToken(token, 'a')).readProfile()).toEqual({ name: 'a@b', groups: ['r'] });
  });

  test.each<[Record<string, unknown>, Record<string, unknown>, RegExp]>([
    [{ iss: 'https://issuer.example/' }, {}, /^issuer: .*"https:\/\/issuer.example\/"/],
    [{ iss: undefined }, {}, /^issuer: /],
    [{ aud: 'dht2' }, {}, /^audience: .*"dht2".*Expected \["dht"\]/],
    [{ aud: undefined }, {}, /^audience: /],
    [{ exp: NOW - 60 }, {}, /^expired: The token expired at 2023-11-14T22:12:20/],
    [{ exp: NOW - 59, nbf: NOW + 60 }, {}, /^valid$/],
    [{ exp: undefined }, {}, /^claims: .*"exp"/],
    [{ exp: -1e300 }, {}, /^claims: .*"exp"/],
    [{ nbf: NOW + 61 }, {}, /^claims: The token is not valid before/],
    [{ sub: '' }, {}, /^claims: .*"sub"/],
    [{ sub: 'a\nb' }, {}, /^claims: .*"sub"/],
    [{ groups: [1] }, {}, /^claims: .*"groups"/],
    [{ padding: 'x'.repeat(70_000) }, {}, /^malformed: .*exceeds/],
    [{}, { alg: 'none' }, /^algorithm: .*"none"/],
    [{}, { alg: 'RS256' }, /^signature: .*no "RS256" signing key/],
    [{}, { kid: 'other' }, /^signature: .*ID "other"/],
    [{}, { kid: undefined }, /^valid$/],
    [{}, { crit: ['b64'], b64: false }, /^malformed: /],
  ])('case %#: a token with a wrong claim or header gets a precise error', async (claims, header, expected) => {
    const fixture = new Fixture({ groupsClaim: 'groups' });
    expect(await fixture.verify(fixture.issuer.sign(claims, header))).toMatch(expected);
  });

  test.each([
    { config: { nameClaim: 'email' }, claims: { email_verified: false }, isValid: false },
    { config: { nameClaim: 'email' }, claims: { email_verified: 'false' }, isValid: false },
    { config: { nameClaim: 'email' }, claims: { email_verified: 'true' }, isValid: true },
    { config: { nameClaim: 'email' }, claims: { email_verified: true }, isValid: true },
    { config: { nameClaim: 'login' }, claims: { login: 'Ann@corp', email_verified: false }, isValid: false },
    { config: { nameClaim: 'a.mail' }, claims: { a: { mail: 'b@corp', mail_verified: false } }, isValid: false },
    { config: { groupsClaim: 'email' }, claims: { email_verified: false }, isValid: false },
    { config: { nameClaim: 'login' }, claims: { login: 'x', sub: 'ann@corp', email_verified: false }, isValid: false },
    { config: {}, claims: { email_verified: false }, isValid: true },
  ])('case %#: an unverified email address is no subject, name or group', async ({ config, claims, isValid }) => {
    const fixture = new Fixture(config);
    const result = await fixture.verify(fixture.issuer.sign({ email: 'ann@corp', ...claims }));
    expect(result).toMatch(isValid ? /^valid$/ : /^claims: .*not verified.*Authentik/);
  });

  test.each<[object, Record<string, unknown>, RegExp]>([
    [{}, OVERAGE, /^claims: .*"groups".*group overage.*assigned to the application/],
    [{}, { hasgroups: true }, /group overage/],
    [{}, { hasgroups: 'true' }, /group overage/],
    [{}, { ...OVERAGE, groups: ['some'] }, /group overage/],
    [{ groupsClaim: 'roles' }, OVERAGE, /group overage/],
    [{ groupsClaim: 'roles' }, { _claim_names: { roles: 'src1' }, roles: ['some'] }, /"roles".*group overage/],
    [{ groupsClaim: 'realm.roles' }, { _claim_names: { realm: 'src1' } }, /"realm".*distributed claim/],
    [{ nameClaim: 'email' }, { _claim_names: { email: 'src1' } }, /"email".*distributed claim/],
    [{ nameClaim: 'email' }, { email: 'a@b', _claim_names: { email_verified: 'src1' } }, /"email_verified"/],
    [{ groupsClaim: 'roles' }, { ...OVERAGE, roles: ['app-role'] }, /^valid$/],
    [{}, { _claim_names: { address: 'src1', group: 'src1' }, groups: ['all'] }, /^valid$/],
    [{}, { _claim_names: null, hasgroups: false }, /^valid$/],
  ])('case %#: refuses a distributed name or groups claim, and never fetches it', async (config, claims, expected) => {
    const fixture = new Fixture({ groupsClaim: 'groups', ...config });
    expect(await fixture.verify(fixture.issuer.sign(claims))).toMatch(expected);
    expect(fixture.requests.filter(({ url }) => !url.startsWith(CONFIG.issuer))).toEqual([]);
  });

  test('explains and logs a refused claim only if the token is authentic', async () => {
    const fixture = new Fixture({ groupsClaim: 'groups' });
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    expect(await fixture.verify(fixture.issuer.sign(OVERAGE, {}, privateKey))).toMatch(/^signature: /);
    expect(fixture.warnings).toEqual([]);
    await fixture.verify(fixture.issuer.sign(OVERAGE));
    expect(fixture.warnings).toEqual([expect.stringContaining('group overage')]);
  });

  test('rejects a token that is signed with another key, even if it embeds that key', async () => {
    const fixture = new Fixture();
    const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const token = fixture.issuer.sign({}, { jwk: publicKey.export({ format: 'jwk' }) }, privateKey);
    expect(await fixture.verify(token)).toMatch(/^signature: .*does not match/);
    expect(fixture.meter.value('dht_oidc_verifications_total', { result: 'signature' })).toBe(1);
  });

  test('rejects HMAC, even if the provider publishes the key', async () => {
    const fixture = new Fixture({ jwksUrl: 'https://issuer.example/keys' });
    fixture.respond = () => ({ keys: [{ kty: 'oct', kid: 'key-0', k: Buffer.from('secret').toString('base64url') }] });
    const text = fixture.issuer.sign({}, { alg: 'HS256' }).replace(/\.[^.]*$/, '');
    const token = `${text}.${createHmac('sha256', 'secret').update(text).digest('base64url')}`;
    expect(await fixture.verify(token)).toMatch(/^algorithm: .*"HS256"/);
  });

  test("does not accept the console's client ID as an audience", async () => {
    const fixture = new Fixture({ groupsClaim: 'groups', console: CONSOLE });
    expect(await fixture.verify(fixture.issuer.sign({ aud: 'console' }))).toMatch(/^audience: /);
  });

  test('fails only with an OidcError, whatever the token contains', async () => {
    const fixture = new Fixture({ groupsClaim: 'groups' });
    const fields = (...names: string[]) => fc.dictionary(fc.constantFrom(...names), fc.jsonValue(), { maxKeys: 2 });
    const signed = fc
      .tuple(fields('iss', 'sub', 'aud', 'exp', 'nbf', 'groups'), fields('alg', 'kid', 'typ', 'jku'))
      .map(([claims, header]) => fixture.issuer.sign(claims, header));
    await fc.assert(
      fc.property(fc.oneof(fc.string(), signed), async (token) => {
        expect(await fixture.verify(token)).toMatch(/^[ -~]+$/);
      }),
    );
  });
});

describe('signing keys', () => {
  test('are fetched on first use, once, and survive a reload of the same configuration', async () => {
    const fixture = new Fixture();
    expect(fixture.requests).toEqual([]);
    await Promise.all([fixture.verify(), fixture.verify()]);
    fixture.configure();
    expect([await fixture.verify(), fixture.requests.length]).toEqual(['valid', 2]);
  });

  test('are fetched again for an unknown key, but once per cooldown', async () => {
    const fixture = new Fixture();
    await fixture.verify();
    fixture.issuer.rotateKey();
    fixture.elapsedMs += COOLDOWN_MS;
    expect(await fixture.verify()).toBe('valid');
    for (const kid of 'abc') await fixture.verify(fixture.issuer.sign({}, { kid }));
    expect(fixture.requests).toHaveLength(3);
  });

  test('stop being accepted after the provider withdraws them', async () => {
    const fixture = new Fixture();
    const token = fixture.issuer.sign();
    await fixture.verify(token);
    fixture.issuer.rotateKey();
    fixture.elapsedMs += FRESH_MS;
    expect(await fixture.verify(token)).toMatch(/^signature: /);
  });

  test('outlast an outage for a limited time, and are fetched again when it ends', async () => {
    const fixture = new Fixture();
    const { respond } = fixture;
    await fixture.verify();
    fixture.goDown();
    fixture.elapsedMs = MAX_STALE_MS - 1;
    expect(await fixture.verify()).toBe('valid');
    fixture.elapsedMs++;
    expect(await fixture.verify()).toBe('unavailable: Provider "corp" is unavailable. See the node log for details.');
    expect(fixture.meter.value('dht_oidc_provider_requests_total', { result: 'error' })).toBe(2);
    fixture.respond = respond;
    fixture.elapsedMs += COOLDOWN_MS;
    expect(await fixture.verify()).toBe('valid');
  });

  test.each<[object, string]>([
    [{ issuer: 'https://other.example' }, 'names the issuer "https://other.example"'],
    [{ jwks_uri: 'http://issuer.example/keys' }, 'is not an https URL'],
    [{ jwks_uri: undefined }, 'has no jwks_uri'],
    [{ keys: {} }, 'did not return a JWK Set'],
    [{ padding: 'x'.repeat(300_000) }, 'returned more than'],
  ])('case %#: are not taken from a bad document', async (fields, message) => {
    const fixture = new Fixture();
    fixture.respond = (url) => ({ ...fixture.issuer.getDocument(url), ...fields });
    expect(await fixture.verify()).toMatch(/^unavailable: /);
    expect(fixture.warnings.join('\n')).toContain(message);
  });

  test.each([
    { status: 503, fields: {}, expected: /^valid$/ },
    { status: 429, fields: {}, expected: /^unavailable: / },
    { status: 404, fields: {}, expected: /^unavailable: / },
    { status: 200, fields: { keys: null }, expected: /^unavailable: / },
    { status: 200, fields: { padding: 'x'.repeat(300_000) }, expected: /^unavailable: / },
    { status: 200, fields: { keys: [] }, expected: /^signature: / },
  ])('case %#: are used when outdated only during an outage', async ({ status, fields, expected }) => {
    const fixture = new Fixture();
    await fixture.verify();
    fixture.respond = (url) => ({ ...fixture.issuer.getDocument(url), ...fields });
    fixture.status = status;
    fixture.elapsedMs += FRESH_MS;
    expect(await fixture.verify()).toMatch(expected);
  });

  test('are not awaited past the deadline', async () => {
    const fixture = new Fixture();
    fixture.respond = () => null;
    const result = fixture.verify();
    await new Promise(setImmediate);
    for (const fire of fixture.timers) fire();
    expect(await result).toMatch(/^unavailable: /);
    expect(fixture.warnings).toEqual([expect.stringContaining('timed out')]);
  });

  test('are awaited by a limited number of requests, and the others do not use withdrawn keys', async () => {
    const fixture = new Fixture();
    const token = fixture.issuer.sign();
    const verifyBehindOthers = async (): Promise<string> => {
      const { respond } = fixture;
      fixture.respond = () => null;
      const others = Array.from({ length: MAX_WAITERS }, () => fixture.verify(token));
      const result = await fixture.verify(token);
      fixture.respond = respond;
      await new Promise(setImmediate);
      for (const fire of fixture.timers) fire();
      await Promise.all(others);
      return result;
    };
    expect(await verifyBehindOthers()).toMatch(/^unavailable: Too many requests are waiting/);
    fixture.elapsedMs += COOLDOWN_MS;
    expect(await fixture.verify()).toBe('valid');
    fixture.elapsedMs += FRESH_MS;
    expect(await verifyBehindOthers()).toMatch(/^unavailable: Too many requests are waiting/);
  });

  test("of Kubernetes are fetched with the pod's current token, which also names the issuer", async () => {
    const fixture = new Fixture({ issuer: undefined, jwksUrl: 'https://kubernetes/keys', tokenFile: 'token' });
    for (const sub of ['first', 'rotated']) {
      const token = fixture.issuer.sign({ sub });
      fixture.files.set('token', `${token}\n`);
      fixture.elapsedMs += FRESH_MS;
      expect(await fixture.verify()).toBe('valid');
      expect(fixture.requests.splice(0)).toMatchObject([{ headers: { authorization: `Bearer ${token}` } }]);
    }
    expect(await fixture.verify(fixture.issuer.sign({ iss: 'other' }))).toMatch(/^issuer: /);
  });
});

test.each([
  [503, true],
  [404, true],
  [429, false],
])('status %i is an outage even while the keys are cached: %s', async (status, isOutage) => {
  const fixture = new Fixture();
  await fixture.verify();
  fixture.status = status;
  expect((await fixture.providers.findOutage()) !== null).toBe(isOutage);
  fixture.status = 200;
  expect(await fixture.providers.findOutage()).toBeNull();
});

describe('console sign-in', () => {
  function createClient() {
    const fixture = new Fixture({ groupsClaim: 'groups', console: CONSOLE });
    const [provider] = fixture.providers.list();
    if (provider?.config.console === undefined) throw new Error('no console client');
    return { fixture, provider, client: { ...provider.config.console, url: 'https://console.example' } };
  }

  test('does not send the browser to a script URL', async () => {
    const { fixture, provider, client } = createClient();
    fixture.respond = (url) => ({ ...fixture.issuer.getDocument(url), authorization_endpoint: 'javascript:alert(1)' });
    await expect(provider.startSignIn(client, 'secret', 'a')).rejects.toThrow('is unavailable');
    expect(fixture.warnings).toEqual([expect.stringContaining('is not an https URL')]);
  });

  test('limits concurrent requests to the provider, and keeps slots for other clients', async () => {
    const { provider, client } = createClient();
    const isAdmitted = (caller: string): Promise<unknown> =>
      provider.finishSignIn(client, 'secret', '', caller).catch((error) => !String(error).includes('Too many'));
    const callers = [...Array<string>(MAX_CONCURRENT_SIGN_INS).fill('a'), 'b'];
    expect((await Promise.all(callers.map(isAdmitted))).slice(-2)).toEqual([false, true]);
    expect(await isAdmitted('a')).toBe(true);
  });

  test.each([
    { claims: { email: 'a@b' }, userInfo: { email_verified: true }, isValid: true },
    { claims: { email: 'a@b' }, userInfo: { email_verified: false }, isValid: false },
    { claims: { email_verified: true }, userInfo: { email: 'a@b', email_verified: false }, isValid: false },
    { claims: { email_verified: false }, userInfo: { email: 'a@b', email_verified: true }, isValid: false },
    {
      config: { nameClaim: 'sub', groupsClaim: 'email' },
      claims: { email: 'a@b' },
      userInfo: { email_verified: false },
      isValid: false,
    },
  ])('case %#: fails if the ID token or UserInfo marks the email address as unverified', async (row) => {
    const config = { nameClaim: 'email', ...row.config };
    const result = await signIn(config, { groups: [], ...row.claims }, () => Promise.resolve(row.userInfo));
    expect(result).toMatch(row.isValid ? /^a@b$/ : /^claims: .*not verified/);
  });

  test.each<[string, Record<string, unknown>, () => Promise<JsonObject>, RegExp]>([
    ['lacks the groups', OVERAGE, () => Promise.resolve({}), /group overage/],
    ['fails', OVERAGE, () => Promise.reject(new Error('connection refused')), /group overage/],
    ['has the overage', {}, () => Promise.resolve({ ...OVERAGE, groups: ['some'] }), /group overage/],
    ['supplies the groups', OVERAGE, () => Promise.resolve({ groups: ['all'] }), /^app$/],
  ])('handles distributed groups if UserInfo %s', async (_case, claims, fetchUserInfo, expected) => {
    expect(await signIn({}, claims, fetchUserInfo)).toMatch(expected);
  });

  test("refuses a token's partial groups, which would override the complete ones of UserInfo", async () => {
    const userInfo = { preferred_username: 'ann', groups: ['some', 'denied'] };
    const claims = { ...OVERAGE, groups: ['some'] };
    const result = await signIn({ nameClaim: 'preferred_username' }, claims, () => Promise.resolve(userInfo));
    expect(result).toMatch(/group overage/);
  });

  /** Returns the user's name, or the reason and message of the refusal. */
  function signIn(config: object, claims: object, fetchUserInfo: () => Promise<JsonObject>): Promise<string> {
    const fixture = new Fixture({ groupsClaim: 'groups', console: CONSOLE, ...config });
    fixture.respond = (url) => ({ ...fixture.issuer.getDocument(url), userinfo_endpoint: `${CONFIG.issuer}/me` });
    const idToken = fixture.issuer.sign({ aud: CONSOLE.clientId, ...claims });
    jest.spyOn(OPENID_PROTOCOL, 'redeemCode').mockResolvedValueOnce({ idToken, fetchUserInfo });
    const provider = fixture.providers.find('corp');
    const client = provider?.config.console;
    if (provider === undefined || client === undefined) throw new Error('The provider has no console.');
    return provider
      .finishSignIn({ ...client, url: 'https://console.example' }, 'secret', '', 'a')
      .then(({ readProfile }) => readProfile().name)
      .catch(describeRefusal);
  }
});

test.each<[unknown, string]>([
  [[{ ...CONFIG, audience: 'dht' }], 'Unrecognized key'],
  [[{ ...CONFIG, issuer: 'http://issuer.example' }], 'must be https'],
  [[{ ...CONFIG, issuer: 'http://127.0.0.1.example' }], 'must be https'],
  [[{ ...CONFIG, jwksUrl: 'https://user:password@issuer.example' }], 'without credentials'],
  [[{ ...CONFIG, issuer: undefined }], 'Specify issuer'],
  [[{ ...CONFIG, audiences: [] }], 'Specify audiences'],
  [[{ ...CONFIG, console: CONSOLE }], 'requires groupsClaim'],
  [[{ ...CONFIG, groupsClaim: 'g', console: { ...CONSOLE, url: 'https://a/b' } }], 'Expected an origin'],
  [[CONFIG, { ...CONFIG, name: 'other' }], 'one issuer'],
  [[CONFIG, { ...CONFIG, issuer: 'https://other.example' }], 'same name'],
  [undefined, 'not valid JSON'],
])('case %#: an invalid providers file is rejected', (value, message) => {
  expect(() => parseProviders(JSON.stringify(value) ?? '')).toThrow(message);
});

test("one client's tokens do not keep others from waiting for the signing keys", async () => {
  const fixture = new Fixture();
  const token = fixture.issuer.sign();
  const callers = [...Array<string>(MAX_WAITERS).fill('a'), 'b'];
  const results = await Promise.all(callers.map((caller) => fixture.verify(token, caller)));
  expect(results.slice(-2)).toEqual([expect.stringContaining('Too many requests'), 'valid']);
});

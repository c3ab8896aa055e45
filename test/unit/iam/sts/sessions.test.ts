import { beforeEach, expect, jest, test } from '@jest/globals';
import type { WallMs } from '../../../../src/common/domain/instant.ts';
import { Documents } from '../../../../src/documents/documents.ts';
import { retainsPermissions } from '../../../../src/iam/access/principal.ts';
import { Identities, type Credential } from '../../../../src/iam/identity/identities.ts';
import type { SessionParent } from '../../../../src/iam/sts/session-token.ts';
import { Sessions, toKeyParent, type ResolvedSession, type SessionRequest } from '../../../../src/iam/sts/sessions.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';

const KEY = { id: 'ann-key', secret: 'secret-of-ann' };
const ANN = { name: 'ann', grants: [], mayCreateBuckets: false, roles: [] };
const WEB_IDENTITY = { kind: 'web-identity', provider: 'idp', subject: 's1', user: 'ann' } as const;
const FEDERATED = { kind: 'federated', provider: 'idp', subject: 's1', name: 'a/b@x', groups: ['staff'] } as const;

let nowMs: number;
let rootKey: Credential;
let providers: string[];
let subjects: string[];
let identities: Identities;
let sessions: Sessions;
let meter: RecordingMeter;

function createCluster(): void {
  const [registers, clock, random] = [new MemoryObjects(), new NodeClock(), new NodeRandom()];
  jest.spyOn(clock, 'wallNow').mockImplementation(() => nowMs as WallMs);
  const { keyring } = createTestEncryption(registers, { clock });
  const documents = new Documents(registers);
  identities = new Identities({ documents, keyring, clock, random, log: silentLog, rootKey: () => rootKey });
  meter = new RecordingMeter();
  const trust = {
    hasProvider: (name: string) => providers.includes(name),
    isTrusted: (_: unknown, { subject }: { readonly subject: string }) => subjects.includes(subject),
    isRevoked: () => false,
  };
  sessions = new Sessions(
    { keyring, identities, findKey: (id) => identities.findKey(id), trust, clock, random, meter },
    7200,
  );
}

beforeEach(async () => {
  [nowMs, rootKey, providers, subjects] = [1_800_000_000_000, { id: 'root', secret: 'first-secret' }, ['idp'], ['s1']];
  createCluster();
  await identities.saveUser(ANN, 'create');
  await identities.createKey('ann', { credential: KEY, expiresMs: null });
});

async function issue(parent: SessionParent | string, options: Partial<SessionRequest> = {}): Promise<ResolvedSession> {
  const defaults = { name: 'job', durationSeconds: null, policy: null, policyNames: [], ...options };
  if (typeof parent !== 'string') return await sessions.issue({ ...defaults, parent });
  const key = await identities.findKey(parent);
  if (key === null) throw new Error(`No key ${parent}`);
  return await issue(toKeyParent(key), options);
}

async function getState({ id, token }: Pick<ResolvedSession, 'id' | 'token'>): Promise<string> {
  const session = await sessions.find(id, token);
  return typeof session === 'string' ? session : 'valid';
}

test('a session expires after its duration, which is bounded', async () => {
  const session = await issue(KEY.id);
  expect(session.user.expiresMs).toBe(nowMs + 3600_000);
  nowMs += 3599_999;
  expect(await getState(session)).toBe('valid');
  nowMs += 1;
  expect(await getState(session)).toBe('expired');
  expect(meter.value('dht_sts_tokens_rejected_total', { reason: 'expired' })).toBe(1);
  expect(meter.value('dht_sts_sessions_issued_total', { kind: 'key' })).toBe(1);
  for (const durationSeconds of [899, 7201])
    await expect(issue(KEY.id, { durationSeconds })).rejects.toMatchObject({ code: 'ValidationError' });
  await expect(issue(KEY.id, { durationSeconds: 7201 })).rejects.toThrow(/7200.*DHT_STS_MAX_DURATION/);
});

function allowReading(prefix: string): string {
  return JSON.stringify({
    Statement: [{ Effect: 'Allow', Action: 's3:GetObject', Resource: `arn:aws:s3:::${prefix}` }],
  });
}

test('a session does not retain its parsed policy', async () => {
  const { id, token } = await issue(KEY.id, { policy: allowReading('first') });
  const { user } = (await sessions.find(id, token)) as ResolvedSession;
  const getStatement = (): unknown => user.sessionPolicies?.[0]?.policy[0];
  const parsed = getStatement();
  for (let i = 0; i < 60; i++) {
    const other = await issue(KEY.id, { policy: allowReading(`${i}/${'x'.repeat(5000)}`) });
    expect(other.user.sessionPolicies?.[0]?.policy).toHaveLength(1);
  }
  expect(getStatement()).not.toBe(parsed);
  expect(getStatement()).toEqual(parsed);
});

test('a recheck parses no unchanged limit, and notices a changed one', async () => {
  await identities.policies.save({ name: 'named', document: allowReading('a') });
  const key = await identities.createKey('ann', { credential: null, expiresMs: null, policy: allowReading('b') });
  const { id, token, user } = await issue(key.id, { policy: allowReading('c'), policyNames: ['named'] });
  const reload = async () => ((await sessions.find(id, token)) as ResolvedSession).user;
  const current = await reload();
  const getters = (current.sessionPolicies ?? []).map((limit) => jest.spyOn(limit, 'policy', 'get'));
  expect(retainsPermissions(user, current)).toBe(true);
  expect(getters.map(({ mock }) => mock.calls.length)).toEqual([0, 0]);
  await identities.policies.save({ name: 'named', document: allowReading('d') });
  expect(retainsPermissions(user, await reload())).toBe(false);
  await identities.policies.save({ name: 'named', document: allowReading('a') });
  await identities.updateKey(key.id, { policy: allowReading('e') });
  expect(retainsPermissions(user, await reload())).toBe(false);
});

test('a session expires no later than its parent key', async () => {
  await identities.updateKey(KEY.id, { expiresMs: nowMs + 60_000 });
  expect((await issue(KEY.id)).claims.expiresMs).toBe(nowMs + 60_000);
});

test('a token is valid only unchanged, with its own key ID, and in its own cluster', async () => {
  const [session, other] = [await issue('root'), await issue('root')];
  const { id, token } = session;
  expect(session.secret).not.toBe(other.secret);
  expect(await getState(session)).toBe('valid');
  expect(await getState({ id: other.id, token })).toBe('invalid');
  expect(await getState({ id: id + token.charAt(0), token: token.slice(1) })).toBe('invalid');
  const flipped = [...token].map((c, i) => token.slice(0, i) + (c === 'A' ? 'B' : 'A') + token.slice(i + 1));
  for (const damaged of [...flipped, `${token}=`, ` ${token}`, token.slice(0, -1), 'x'])
    expect(await getState({ id, token: damaged })).toBe('invalid');
  createCluster();
  expect(await getState(session)).toBe('invalid');
});

test.each<[string, () => Promise<unknown>]>([
  ['is deleted', () => identities.deleteKey(KEY.id)],
  ['is disabled', () => identities.updateKey(KEY.id, { isDisabled: true })],
  ['is given an earlier expiry', () => identities.updateKey(KEY.id, { expiresMs: nowMs })],
  ['gets a new secret', () => identities.replaceSecret(KEY, 'another-secret')],
  ['loses its user', () => identities.deleteUser('ann')],
  ['has a disabled user', () => identities.updateUser('ann', { isDisabled: true })],
  [
    'is created again with the same secret',
    async () => {
      await identities.deleteKey(KEY.id);
      nowMs++;
      await identities.createKey('ann', { credential: KEY, expiresMs: null });
    },
  ],
])('a session is revoked if its parent key %s', async (_, revoke) => {
  const session = await issue(KEY.id);
  expect(await getState(session)).toBe('valid');
  await revoke();
  expect(await getState(session)).toBe('revoked');
});

test('rotating the root key revokes its sessions', async () => {
  const session = await issue('root');
  rootKey = { id: 'root', secret: 'second-secret' };
  expect(await getState(session)).toBe('revoked');
});

test.each<[string, () => unknown]>([
  ['its provider is removed', () => (providers = [])],
  ['the user stops trusting it', () => (subjects = [])],
  ['the user is disabled', () => identities.updateUser('ann', { isDisabled: true })],
  ['the user is created again', () => identities.deleteUser('ann').then(() => identities.saveUser(ANN, 'create'))],
])('the session of a web identity is revoked if %s', async (_, revoke) => {
  const session = await issue(WEB_IDENTITY);
  expect(await getState(session)).toBe('valid');
  await revoke();
  expect(await getState(session)).toBe('revoked');
});

test('an untrusted web identity gets no session', async () => {
  await expect(issue({ ...WEB_IDENTITY, subject: 's2' })).rejects.toMatchObject({ code: 'AccessDenied' });
});

test('a federated session has the current permissions of its groups, and a name of its own', async () => {
  await identities.groups.save({ name: 'staff' });
  const { id, token, user } = await issue(FEDERATED);
  expect(user).toMatchObject({ name: 'idp:a%2Fb@x', roles: [], policy: [] });
  await identities.groups.save({ name: 'staff', policies: ['diagnostics'] });
  expect(await sessions.find(id, token)).toMatchObject({ user: { id: user.id, roles: ['viewer'] } });
  expect((await issue({ ...FEDERATED, subject: 's2' })).user.id).not.toBe(user.id);
  providers = [];
  expect(await getState({ id, token })).toBe('revoked');
});

test('a token that would not fit in a header is not issued', async () => {
  const groups = Array.from({ length: 200 }, (_, i) => `${'g'.repeat(40)}${i}`);
  await identities.groups.save({ name: groups[0] ?? '' });
  await expect(issue({ ...FEDERATED, groups })).rejects.toMatchObject({ code: 'PackedPolicyTooLarge' });
});

test('a Deny on STS in the policy of a key or of its user prevents new sessions', async () => {
  const document = JSON.stringify({ Statement: { Effect: 'Deny', Action: 'sts:AssumeRole' } });
  await identities.updateKey(KEY.id, { policy: document });
  await expect(issue(KEY.id)).rejects.toMatchObject({ code: 'AccessDenied' });
  await identities.policies.save({ name: 'no-sts', document });
  await identities.updateUser('ann', { attach: ['no-sts'] });
  await expect(issue(WEB_IDENTITY)).rejects.toMatchObject({ code: 'AccessDenied' });
});

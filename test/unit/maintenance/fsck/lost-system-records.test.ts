/** What a lost system record affects, and how an operator resolves it. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { SYSTEM_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import { describeEmptyBody, type LiveRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import { parseStoredIdentityPolicy } from '../../../../src/iam/access/identity-policy.ts';
import { evaluatePolicy } from '../../../../src/iam/access/policy.ts';
import { createAdminUser } from '../../../../src/iam/access/principal.ts';
import { Identities } from '../../../../src/iam/identity/identities.ts';
import { Federation } from '../../../../src/iam/oidc/federation.ts';
import type { Providers } from '../../../../src/iam/oidc/providers.ts';
import { discardSystemRecord } from '../../../../src/maintenance/fsck/discard-system-record.ts';
import { SimLog } from '../../../simulation/harness/sim-log.ts';
import { SimRandom } from '../../../simulation/harness/sim-random.ts';
import { BUCKET, LEGAL_HOLD, StoreFixture } from '../../../support/store-fixture.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';

const LOST = { code: 'DHT_ERR_DATA_LOST' };
const BUCKET_RECORD = `bucket/${BUCKET}`;
const USER = { grants: [], mayCreateBuckets: false, roles: [] };

async function setUp() {
  const fixture = await StoreFixture.create({ versioning: 'enabled', tags: [['team', 'a']] });
  const { registers, clock, peer } = fixture;
  const log = new SimLog(() => undefined, {});
  const random = new SimRandom('identities');
  const { keyring } = createTestEncryption(registers, { clock, random });
  const deps = { documents: peer.documents, keyring, clock, random, log, rootKey: () => null };
  const lose = async (record: string): Promise<void> => {
    registers.loseRecord(SYSTEM_PREFIX + record);
    const entry = assertDefined(registers.entries.get(SYSTEM_PREFIX + record), record);
    const body = describeEmptyBody(entry.record.version);
    registers.entries.set(SYSTEM_PREFIX + record, { ...entry, record: { ...(entry.record as LiveRecord), body } });
    await fixture.advance(60_000);
  };
  const discard = (record: string, isDryRun = false) => discardSystemRecord({ registers, clock }, record, isDryRun);
  return { fixture, identities: new Identities(deps), lose, discard };
}

describe('a bucket', () => {
  test('is restored completely if its document is intact', async () => {
    const { fixture, discard } = await setUp();
    await expect(discard(BUCKET_RECORD)).rejects.toMatchObject({ code: 'DHT_ERR_CONFLICT' });
    fixture.registers.loseRecord(SYSTEM_PREFIX + BUCKET_RECORD);
    expect(await discard(BUCKET_RECORD)).toMatchObject({ action: 'restored' });
    expect(await fixture.peer.buckets.findUncached(BUCKET)).toMatchObject({ owner: 'anna', tags: [['team', 'a']] });
  });

  test('cannot be taken over, and keeps its versions and locks after a discard, for administrators only', async () => {
    const { fixture, lose, discard } = await setUp();
    const { buckets, authorizer } = fixture.peer;
    const locked = await fixture.put('old', LEGAL_HOLD);
    await fixture.put('current', LEGAL_HOLD);
    // The record's version then no longer equals the bucket's ID.
    await fixture.advance(1_000);
    const { id } = await buckets.get(BUCKET);
    await buckets.update(BUCKET, () => ({ tags: [] }));
    await lose(BUCKET_RECORD);
    await discard(BUCKET_RECORD, true);
    await expect(buckets.create(BUCKET, { owner: 'bob' }, true)).rejects.toMatchObject(LOST);
    await discard(BUCKET_RECORD);
    await fixture.put('new');
    expect(await fixture.listVersionBodies()).toEqual(['new', 'current', 'old']);
    await expect(fixture.deleteVersion(locked)).rejects.toMatchObject({ code: 'ObjectLocked' });
    const bucket = await buckets.get(BUCKET);
    expect(bucket).toMatchObject({ id, versioning: 'enabled', objectLock: { default: null } });
    const admin = createAdminUser('bob');
    const reader = { ...admin, roles: [], grants: [{ resource: BUCKET, permissions: ['read'] }] } as const;
    const mayRead = async (principal: typeof admin): Promise<boolean> =>
      (await authorizer.authorize({ principal, action: 's3:GetObject', conditionValues: () => [] }, bucket, 'a')) !==
      null;
    expect([await mayRead(admin), await mayRead(reader)]).toEqual([true, false]);
  });

  test('has its ACLs disabled by a discard, because the lost settings may have overridden public ones', async () => {
    const { fixture, lose, discard } = await setUp();
    await lose(BUCKET_RECORD);
    await discard(BUCKET_RECORD);
    expect(await fixture.peer.buckets.findUncached(BUCKET)).toMatchObject({ ownership: 'BucketOwnerEnforced' });
  });

  test('keeps a Deny that is written with a leading slash after the bucket record is discarded', async () => {
    const { fixture, lose, discard } = await setUp();
    await lose(BUCKET_RECORD);
    await discard(BUCKET_RECORD);
    const denial = { Effect: 'Deny', Action: 's3:*', Resource: `arn:aws:s3:::${BUCKET}//secret` };
    const policy = parseStoredIdentityPolicy(JSON.stringify({ Statement: [denial] }));
    const principal = { ...createAdminUser('bob'), policy };
    const { buckets, authorizer } = fixture.peer;
    const query = { principal, action: 's3:GetObject', conditionValues: () => [] } as const;
    const bucket = await buckets.get(BUCKET);
    expect(await authorizer.authorize(query, bucket, 'other')).not.toBeNull();
    expect(await authorizer.authorize(query, bucket, 'secret')).toBeNull();
  });
});

describe('identities', () => {
  test('a lost user is named in the listing, and affects no other user or group', async () => {
    const { identities, lose, discard } = await setUp();
    await identities.groups.save({ name: 'team' });
    await identities.saveUser({ ...USER, name: 'anna' }, 'create');
    const { id = '' } = await identities.saveUser({ ...USER, name: 'bob', groups: ['team'] }, 'create');
    const key = await identities.createKey('anna', { credential: null, expiresMs: null });
    for (const record of ['user/anna', `user-id/${id}`]) await lose(record);
    expect(await identities.listUsers({ skipsLost: true })).toMatchObject({ items: [{ name: 'bob' }], lost: ['anna'] });
    expect([await identities.groups.listMembers('team'), await identities.getDisplayName(id)]).toEqual([['bob'], id]);
    await expect(identities.findKey(key.id)).rejects.toMatchObject(LOST);
    await discard('user/anna');
    await identities.saveUser({ ...USER, name: 'anna' }, 'create');
    expect(await identities.findKey(key.id)).toBeNull();
  });

  test.each(['group/team', 'policy/limit'])('%s does not fall open, before or after a discard', async (record) => {
    const { identities, lose, discard } = await setUp();
    const document = JSON.stringify({ Statement: [{ Effect: 'Deny', Action: 's3:PutObject', Resource: '*' }] });
    await identities.policies.save({ name: 'limit', document });
    await identities.groups.save({ name: 'team', policies: ['limit', 'readwrite'] });
    await lose(record);
    await expect(identities.resolveGroups(['team'])).rejects.toMatchObject(LOST);
    await discard(record);
    const { policy } = await identities.resolveGroups(['team']);
    const request = { principal: createAdminUser('anna'), bucket: BUCKET, key: 'a', conditionValues: () => [] };
    expect(evaluatePolicy(policy, { ...request, action: 's3:GetObject' })).toBe('deny');
  });

  test.each(['limit', '/limit'])('an OpenID claim that names the discarded policy as %s is denied', async (name) => {
    const { identities, lose, discard } = await setUp();
    const document = JSON.stringify({ Statement: [{ Effect: 'Deny', Action: 's3:PutObject', Resource: '*' }] });
    await identities.policies.save({ name: 'limit', document });
    await lose('policy/limit');
    await discard('policy/limit');
    const providers = { find: () => ({ config: { policySource: { kind: 'claim' } } }) } as unknown as Providers;
    const token = { provider: 'corp', subject: 'ann', issuer: '', audience: '', expiresMs: 0, details: { claims: {} } };
    const readProfile = () => ({ name: 'ann', groups: [], policies: ['readwrite', name] });
    const mapping = new Federation({ providers, identities }).mapToPermissions({ ...token, readProfile });
    await expect(mapping).rejects.toMatchObject({ reason: 'denied' });
  });

  test('a discard keeps revocations and the authentication requirement', async () => {
    const { fixture, identities, lose, discard } = await setUp();
    await identities.saveUser({ ...USER, name: 'anna' }, 'create');
    const { id } = await identities.createKey('anna', { credential: null, expiresMs: null });
    await identities.deleteKey(id);
    for (const record of ['auth-required', `revoked/key/${id}`]) {
      await lose(record);
      await discard(record);
      expect(await fixture.peer.documents.read(SYSTEM_PREFIX + record)).not.toBeNull();
    }
  });
});

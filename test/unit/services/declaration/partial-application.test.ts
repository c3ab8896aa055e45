/** What an invalid file, or an entry with a conflict, still changes. */
import { beforeEach, describe, expect, test } from '@jest/globals';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { parseDeclaration, parseOutline } from '../../../../src/services/declaration/declaration-format.ts';
import { DeclarationNode, declareUser } from '../../../support/declaration-node.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';

const Resource = 'arn:aws:s3:::photos/*';
const ALLOW = { Effect: 'Allow', Action: ['s3:GetObject', 's3:PutObject'], Resource };
const DENY = { Effect: 'Deny', Action: 's3:DeleteObject', Resource };
const toPolicy = (...Statement: object[]): object => ({ Version: '2012-10-17', Statement });
const grant = (resource: string, ...permissions: string[]): object => ({ resource, permissions });

const ANNA = declareUser('anna', {
  grants: [grant('photos/', 'read', 'write'), grant('mail/a/', 'read')],
  roles: ['admin'],
  mayCreateBuckets: true,
  policies: ['guard', 'readwrite'],
  groups: ['guarded', 'team'],
  webIdentities: [{ provider: 'kubernetes', subject: 'anna' }],
});
const GUARD = { name: 'guard', document: toPolicy(ALLOW, DENY) };
const BASE = {
  policies: [GUARD],
  groups: [
    { name: 'guarded', policies: ['guard'] },
    { name: 'team', policies: ['readonly'] },
  ],
  users: [ANNA],
  buckets: [
    { name: 'photos', policy: toPolicy({ ...ALLOW, Principal: '*' }, { ...DENY, Principal: '*' }) },
    { name: 'site', anonymous: ['read', 'write'] },
  ],
};
const secrets = { 'anna-key': 'first-secret' };
const INVALID_POLICY = { policies: [GUARD, { name: 'broken', document: {} }] };

let node: DeclarationNode;

beforeEach(async () => {
  node = new DeclarationNode(new MemoryObjects().connect(), new NodeClock(), new NodeRandom());
  expect(await node.reconcile({ ...BASE, secrets, revision: 1 })).toMatchObject({ state: 'applied' });
  node.changes.length = 0;
});

const readAnna = () => node.deps.identities.readUser('anna');
const listChanges = (): string[] => node.changes.map(({ name, fields }) => `${name} ${fields.join()}`);

async function applyInvalid(change: object): Promise<void> {
  const text = JSON.stringify({ ...BASE, revision: 2, ...change });
  expect(() => parseDeclaration(text)).toThrow();
  const outline = parseOutline(text);
  if (outline !== null) await node.reconciler.revoke(outline, { isComplete: true });
}

const applyValid = (change: object) => node.reconcile({ ...BASE, secrets, revision: 2, ...change });

describe.each<[string, (fields: object) => Promise<unknown>]>([
  ['another entry is invalid', (fields) => applyInvalid({ ...INVALID_POLICY, users: [{ name: 'anna', ...fields }] })],
  ['another property is invalid', (fields) => applyInvalid({ users: [{ name: 'anna', ...fields, keys: 1 }] })],
  ['it has a conflict', (fields) => applyValid({ users: [{ name: 'anna', ...fields, policies: ['missing'] }] })],
])('a user, if %s,', (_, apply) => {
  test('loses what was removed, except every Deny', async () => {
    const empty = { grants: [], roles: [], mayCreateBuckets: false };
    await apply({ ...empty, policies: [], groups: [], webIdentities: [] });
    expect(await readAnna()).toMatchObject({ ...empty, policies: ['guard'], groups: ['guarded'] });
    expect(await readAnna()).not.toHaveProperty('webIdentities');
  });

  test('keeps what both revisions allow, gains nothing, and is written once', async () => {
    const grants = [grant('photos/a/', 'read', 'delete'), grant('mail/', 'read'), grant('new/', 'read')];
    for (let i = 0; i < 2; i++) await apply({ grants, roles: ['viewer'] });
    const kept = [grant('mail/a/', 'read'), grant('photos/a/', 'read')];
    expect(await readAnna()).toMatchObject({ grants: kept, roles: ['viewer'] });
    expect(node.changes.filter(({ kind }) => kind === 'user')).toHaveLength(1);
  });
});

test.each<[string, object]>([
  ['an invalid permission', { users: [{ ...ANNA, grants: [grant('photos/', 'raed')] }] }],
  ['a misspelled property', { users: [{ ...ANNA, roles: undefined, keys: undefined, rolse: ['admin'] }] }],
  ['a misspelled name property', { users: [{ ...ANNA, name: undefined, nmae: 'anna' }] }],
  ['an invalid name', { users: [{ ...ANNA, name: 'an na' }] }],
  ['a user who is listed twice', { users: [{ name: 'anna' }, ANNA] }],
  ['a key that is listed twice', { users: [ANNA, { ...ANNA, name: 'bert' }] }],
  ['a misspelled section', { users: undefined, usres: [ANNA] }],
  ['a misspelled section without users', { groups: undefined, gruops: BASE.groups }],
  ['a user in another section', { users: undefined, groups: [...BASE.groups, ANNA] }],
  ['a user inside another user', { users: [{ name: 'bert', keys: [ANNA] }] }],
  ['a section that is no list', { users: null, groups: 'team' }],
  ['an invalid group', { groups: [{ name: 'team', policies: 'readonly' }, {}] }],
  ['an invalid policy', { policies: [{ name: 'guard', document: {} }] }],
  ['an invalid bucket', { buckets: [{ name: 'site', anonymous: ['raed'] }] }],
  ['no entries', { policies: [], groups: [], users: [], buckets: undefined }],
])('%s removes nothing', async (_, change) => {
  await applyInvalid(change);
  expect(listChanges()).toEqual([]);
});

test('a group that leaves an invalid file keeps only its Deny', async () => {
  await applyInvalid({ ...INVALID_POLICY, groups: [] });
  expect((await node.deps.identities.groups.list()).items).toMatchObject([{ policies: ['guard'] }, { policies: [] }]);
});

test.each<[string, boolean, object[]]>([
  ['without an Allow', true, [DENY]],
  ['with fewer actions', true, [{ ...ALLOW, Action: 's3:GetObject' }, DENY]],
  ['with more actions', false, [{ ...ALLOW, Action: 's3:*' }, DENY]],
  ['without its Deny', false, [{ ...ALLOW, Action: 's3:GetObject' }]],
  ['with a conditional Deny', false, [{ ...DENY, Condition: { Bool: { 'aws:SecureTransport': 'false' } } }]],
])('an invalid file applies a policy %s: %s', async (_, isApplied, statements) => {
  const policy = toPolicy(...statements.map((statement) => ({ ...statement, Principal: '*' })));
  const policies = [{ name: 'guard', document: toPolicy(...statements) }];
  await applyInvalid({ policies, buckets: [{ name: 'photos', policy }, { name: 'NO' }] });
  expect(listChanges()).toEqual(isApplied ? ['guard document', 'photos policy'] : []);
});

test('a bucket with a conflict loses its anonymous access', async () => {
  const buckets = [{ name: 'site', lifecycle: [{ id: 'unconfirmed', expireDays: 1 }] }];
  expect(await applyValid({ buckets })).toMatchObject({ state: 'conflict' });
  expect(await node.deps.buckets.findUncached('site')).toMatchObject({ policy: null, lifecycle: [] });
});

test.each<[string, object]>([
  ['guard', { policies: [{ name: 'guard', document: toPolicy(ALLOW) }] }],
  ['guarded', { groups: [{ name: 'guarded' }, BASE.groups[1]] }],
  ['photos', { buckets: [{ name: 'photos' }] }],
])('a Deny stays until the entry that may replace it is applied: %s', async (lifted, change) => {
  const users = [{ ...ANNA, policies: ['guard', 'readwrite', 'replacement'] }];
  const isLifted = (): boolean => node.changes.some(({ name }) => name === lifted);
  await applyValid({ ...change, users });
  expect(isLifted()).toBe(false);
  await node.deps.identities.policies.save({ name: 'replacement', document: JSON.stringify(toPolicy(DENY)) });
  expect(await applyValid({ ...change, users })).toMatchObject({ state: 'applied' });
  expect(isLifted()).toBe(true);
});

test('a group with a Deny, which single sign-on may name, is not deleted while another has a conflict', async () => {
  const users = [{ ...ANNA, groups: [] }];
  await applyValid({ users });
  await applyValid({ users, groups: [{ name: 'renamed', policies: ['missing'] }], revision: 3 });
  expect(await node.deps.identities.groups.listNames()).toEqual(['guarded']);
});

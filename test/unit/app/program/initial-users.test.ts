import { beforeEach, describe, expect, test } from '@jest/globals';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { Identities } from '../../../../src/model/identity/identities.ts';
import { Keyring } from '../../../../src/model/identity/keyring.ts';
import type { UserRecord } from '../../../../src/model/identity/user-record.ts';
import {
  createInitialUsers,
  parseInitialUsers,
  type InitialUsersDeps,
} from '../../../../src/app/program/initial-users.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { silentLog } from '../../../support/silent-log.ts';

const ANNA_KEY = { accessKey: 'anna-key', secretKey: 'secret-of-anna' };
const USERS_JSON = JSON.stringify([
  { name: 'anna', grants: [{ resource: 'photos/', permissions: ['read', 'list'] }], keys: [ANNA_KEY] },
  { name: 'bert', mayCreateBuckets: true },
]);

let identities: Identities;
let deps: InitialUsersDeps;

beforeEach(() => {
  const [clock, random, documents] = [new NodeClock(), new NodeRandom(), new Documents(new MemoryObjects())];
  const keyring = new Keyring({ documents, random, wrappingKeys: () => [Buffer.alloc(32, 1)] });
  identities = new Identities({ documents, keyring, clock, random, log: silentLog, rootKey: () => null });
  deps = { identities, keyring, documents, log: silentLog };
});

/** Starts a node whose file has this secret for Anna's key. */
const startNode = (secret = ANNA_KEY.secretKey): Promise<void> =>
  createInitialUsers(deps, parseInitialUsers(USERS_JSON.replace(ANNA_KEY.secretKey, secret)));
const findSecret = async (): Promise<string | undefined> => (await identities.findKey(ANNA_KEY.accessKey))?.secret;

describe('--users-file', () => {
  test('creates users and keys when several nodes start concurrently', async () => {
    const users = parseInitialUsers(USERS_JSON);
    await Promise.all([createInitialUsers(deps, users), createInitialUsers(deps, users)]);
    expect((await identities.listUsers()).items.map(({ name }) => name).toSorted()).toEqual(['anna', 'bert']);
    expect(await identities.findKey(ANNA_KEY.accessKey)).toMatchObject({
      secret: ANNA_KEY.secretKey,
      user: { name: 'anna', grants: [{ resource: 'photos/', permissions: ['list', 'read'] }] },
    });
  });

  test('leaves existing users unchanged', async () => {
    await identities.saveUser({ name: 'anna', grants: [], mayCreateBuckets: false, roles: [] }, 'create');
    await createInitialUsers(deps, parseInitialUsers(USERS_JSON));
    expect(await identities.findUser('anna')).toMatchObject({ grants: [] });
    expect((await identities.listUserKeys('anna')).map(({ id }) => id)).toEqual([ANNA_KEY.accessKey]);
  });

  test.each<Partial<UserRecord>>([
    { roles: ['admin'] },
    { mayCreateBuckets: true },
    { policies: ['readwrite'] },
    { grants: [{ resource: 'photos/', permissions: ['write'] }] },
    { grants: [{ resource: 'private/', permissions: ['read'] }] },
  ])('creates no key for an existing user with %j, which the entry lacks', async (permissions) => {
    const user = { name: 'anna', grants: [], mayCreateBuckets: false, roles: [], ...permissions };
    await identities.saveUser(user, 'create');
    await startNode();
    expect(await identities.listUserKeys('anna')).toEqual([]);
  });

  test('does not recreate a deleted user, and still applies later entries', async () => {
    await createInitialUsers(deps, parseInitialUsers(USERS_JSON).slice(0, 1));
    await identities.deleteUser('anna');
    await startNode('a-new-secret');
    expect((await identities.listUsers()).items.map(({ name }) => name)).toEqual(['bert']);
    expect(await findSecret()).toBeUndefined();
  });

  test('recreates a deleted key only with a new secret', async () => {
    await startNode();
    await identities.deleteKey(ANNA_KEY.accessKey);
    await startNode();
    expect(await findSecret()).toBeUndefined();
    await startNode('a-new-secret');
    expect(await findSecret()).toBe('a-new-secret');
  });

  test('rotates a key whose secret has changed in the file, and an old file does not undo that', async () => {
    await startNode();
    await Promise.all([startNode('a-new-secret'), startNode('a-new-secret')]);
    await startNode();
    expect(await findSecret()).toBe('a-new-secret');
  });

  test('never replaces a secret that was set through the API', async () => {
    await identities.saveUser({ name: 'anna', grants: [], mayCreateBuckets: false, roles: [] }, 'create');
    const credential = { id: ANNA_KEY.accessKey, secret: 'set-through-the-api' };
    await identities.createKey('anna', { credential, expiresMs: null });
    await startNode();
    expect(await findSecret()).toBe(credential.secret);
  });

  test('loads an entry with unknown fields, as release 0.2 did, and warns', async () => {
    const grants = [{ resource: 'photos/', permissions: ['read'], note: 'x' }];
    const entry = { name: 'anna', mode: 'any', disabled: true, grants, keys: [{ ...ANNA_KEY, expires: '2020' }] };
    const warnings: unknown[] = [];
    const log = { ...silentLog, warn: (_message: string, fields?: object) => void warnings.push(fields) };
    await createInitialUsers({ ...deps, log }, parseInitialUsers(JSON.stringify([entry])));
    expect(await findSecret()).toBe(ANNA_KEY.secretKey);
    expect(warnings).toEqual([{ user: 'anna', fields: 'mode, disabled, expires' }]);
  });

  test.each([
    ['[{"name":"anna","isDisabled":true}]', 'need a declaration'],
    ['{', 'not valid JSON'],
    ['{}', 'expected array'],
    ['[{}]', '[0].name'],
    [
      '[{"name":"anna","grants":[{"resource":"photos/","permissions":["fly"]}]}]',
      'anna: grants.0.permissions.0: Invalid option',
    ],
    ['[{"name":"anna","keys":[{"secretKey":"secret-of-anna"}]}]', '[0].keys[0].accessKey'],
  ])('rejects %s', (text, detail) => {
    expect(() => parseInitialUsers(text)).toThrow(detail);
    expect(() => parseInitialUsers(text)).not.toThrow('secret-of-anna');
  });
});

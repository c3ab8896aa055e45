import { beforeEach, describe, expect, test } from '@jest/globals';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { Identities } from '../../../../src/model/identity/identities.ts';
import { Keyring } from '../../../../src/model/identity/keyring.ts';
import { createInitialUsers, parseInitialUsers } from '../../../../src/app/program/initial-users.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { silentLog } from '../../../support/silent-log.ts';

const ANNA_KEY = { accessKey: 'anna-key', secretKey: 'secret-of-anna' };
// `rights` is the file's field name for permissions.
const USERS_JSON = JSON.stringify([
  { name: 'anna', grants: [{ resource: 'photos/', rights: ['read', 'list'] }], keys: [ANNA_KEY] },
  { name: 'bert', mayCreateBuckets: true },
]);

let identities: Identities;

beforeEach(() => {
  const [clock, random, documents] = [new NodeClock(), new NodeRandom(), new Documents(new MemoryObjects())];
  const keyring = new Keyring({ documents, random, wrappingKeys: () => [Buffer.alloc(32, 1)] });
  identities = new Identities({ documents, keyring, clock, random, log: silentLog, rootKey: () => null });
});

describe('--users-file', () => {
  test('creates users and keys when several nodes start concurrently', async () => {
    const users = parseInitialUsers(USERS_JSON);
    await Promise.all([createInitialUsers(identities, users), createInitialUsers(identities, users)]);
    expect((await identities.listUsers()).items.map(({ name }) => name).toSorted()).toEqual(['anna', 'bert']);
    expect(await identities.findKey(ANNA_KEY.accessKey)).toMatchObject({
      secret: ANNA_KEY.secretKey,
      user: { name: 'anna', grants: [{ resource: 'photos/', rights: ['list', 'read'] }] },
    });
  });

  test('leaves existing users unchanged', async () => {
    await identities.saveUser({ name: 'anna', grants: [], mayCreateBuckets: false, roles: [] }, 'create');
    await createInitialUsers(identities, parseInitialUsers(USERS_JSON));
    expect(await identities.findUser('anna')).toMatchObject({ grants: [] });
    expect((await identities.listUserKeys('anna')).map(({ id }) => id)).toEqual([ANNA_KEY.accessKey]);
  });

  test.each([
    ['{', 'not valid JSON'],
    ['{}', 'expected array'],
    ['[{}]', '[0].name'],
    ['[{"name":"anna","grants":[{"resource":"photos/","rights":["fly"]}]}]', 'anna: grants.0.rights.0: Invalid option'],
    ['[{"name":"anna","keys":[{"secretKey":"secret-of-anna"}]}]', '[0].keys[0].accessKey'],
  ])('rejects %s', (text, detail) => {
    expect(() => parseInitialUsers(text)).toThrow(detail);
    expect(() => parseInitialUsers(text)).not.toThrow('secret-of-anna');
  });
});

import { beforeEach, describe, expect, test } from '@jest/globals';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { Identities } from '../../../../src/model/identity/identities.ts';
import { Vault } from '../../../../src/model/identity/vault.ts';
import { makeFirstUsers, parseFirstUsers } from '../../../../src/app/program/first-users.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { silentLog } from '../../../support/silent-log.ts';

const KEY = { accessKey: 'anna-key', secretKey: 'secret-of-anna' };
const FILE = JSON.stringify([
  { name: 'anna', grants: [{ resource: 'photos/', rights: ['read', 'list'] }], keys: [KEY] },
  { name: 'bert', mayCreateBuckets: true },
]);

let identities: Identities;

beforeEach(() => {
  const [clock, random, documents] = [new NodeClock(), new NodeRandom(), new Documents(new MemoryObjects())];
  const vault = new Vault({ documents, random, sealingKeys: () => [Buffer.alloc(32, 1)] });
  identities = new Identities({ documents, vault, clock, random, log: silentLog, rootKey: () => null });
});

describe('--users-file', () => {
  test('creates users and keys when several nodes start concurrently', async () => {
    const users = parseFirstUsers(FILE);
    await Promise.all([makeFirstUsers(identities, users), makeFirstUsers(identities, users)]);
    expect((await identities.users()).map(({ name }) => name).toSorted()).toEqual(['anna', 'bert']);
    expect(await identities.key(KEY.accessKey)).toMatchObject({
      secret: KEY.secretKey,
      user: { name: 'anna', grants: [{ resource: 'photos/', rights: ['list', 'read'] }] },
    });
  });

  test('leaves existing users unchanged', async () => {
    await identities.saveUser({ name: 'anna', grants: [], mayCreateBuckets: false, roles: [] }, 'create');
    await makeFirstUsers(identities, parseFirstUsers(FILE));
    expect(await identities.user('anna')).toMatchObject({ grants: [] });
    expect((await identities.keysOf('anna')).map(({ id }) => id)).toEqual([KEY.accessKey]);
  });

  test.each([
    ['{', 'not valid JSON'],
    ['{}', 'expected array'],
    ['[{}]', '[0].name'],
    ['[{"name":"anna","grants":[{"resource":"photos/","rights":["fly"]}]}]', 'anna: grants.0.rights.0: Invalid option'],
    ['[{"name":"anna","keys":[{"secretKey":"secret-of-anna"}]}]', '[0].keys[0].accessKey'],
  ])('rejects %s', (text, detail) => {
    expect(() => parseFirstUsers(text)).toThrow(detail);
    expect(() => parseFirstUsers(text)).not.toThrow('secret-of-anna');
  });
});

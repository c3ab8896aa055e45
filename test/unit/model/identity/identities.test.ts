import { beforeEach, describe, expect, jest, test } from '@jest/globals';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { Identities } from '../../../../src/model/identity/identities.ts';
import { Vault } from '../../../../src/model/identity/vault.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { silentLog } from '../../../support/silent-log.ts';

const ROOT = { id: 'root-key', secret: 'secret-of-root' };
const ANNA = {
  name: 'anna',
  grants: [{ resource: 'photos/', rights: ['read'] }],
  mayCreateBuckets: false,
  roles: [],
} as const;
const CREDENTIAL = { id: 'anna-key', secret: 'secret-of-anna' };

let registers: MemoryObjects;
let identities: Identities;

/** As another node sees them. */
function others(rootKey: typeof ROOT | null = ROOT): Identities {
  const documents = new Documents(registers);
  const [random, clock] = [new NodeRandom(), new NodeClock()];
  const vault = new Vault({ documents, random, sealingKeys: () => [Buffer.alloc(32, 1)] });
  return new Identities({ documents, vault, clock, random, log: silentLog, rootKey: () => rootKey });
}
const stored = (): string => [...registers.registers].map(([name, { body }]) => name + body.toString('latin1')).join();

beforeEach(async () => {
  registers = new MemoryObjects();
  identities = others();
  await identities.saveUser(ANNA, 'create');
});

describe('an access key', () => {
  test('leads to its user on every node, and its secret lies nowhere', async () => {
    expect(await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null })).toEqual(CREDENTIAL);
    for (const node of [identities, others()])
      expect(await node.key('anna-key')).toEqual({
        ...CREDENTIAL,
        user: { kind: 'user', ...ANNA },
        createdMs: expect.any(Number),
      });
    expect(stored()).toContain('anna-key');
    expect(stored()).not.toContain(CREDENTIAL.secret);
    expect(JSON.stringify(await identities.keysOf('anna'))).not.toContain('secret');
  });

  test('that outlives a failed user deletion is not valid for a new user of that name', async () => {
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    jest.spyOn(identities, 'deleteKey').mockRejectedValueOnce(new Error('unavailable'));
    await expect(identities.deleteUser('anna')).rejects.toThrow('unavailable');
    await identities.saveUser(ANNA, 'create');
    const { id } = await identities.createKey('anna', { credential: null, expiresMs: null });
    expect(await others().key(CREDENTIAL.id)).toBeNull();
    expect(await others().key(id)).toMatchObject({ user: { id: 'anna~2' } });
  });

  test('that is made up costs no more than a few reads at a time, and holds up none that is known', async () => {
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    // The first use is noted, and then the key is read once more.
    await identities.key('anna-key');
    await new Promise(setImmediate);
    await identities.key('anna-key');
    let reads = 0;
    let readsMax = 0;
    const { promise, resolve } = Promise.withResolvers<void>();
    registers.before = async () => {
      readsMax = Math.max(readsMax, ++reads);
      await promise;
      reads--;
    };
    const strange = Array.from({ length: 200 }, (_, i) => identities.key(`made-up-${i}`));
    expect(await identities.key('anna-key')).toMatchObject(CREDENTIAL);
    resolve();
    expect(new Set(await Promise.all(strange))).toEqual(new Set([null]));
    expect(readsMax).toBe(16);
    expect(await identities.key('made-up')).toBeNull();
  });

  test('counts at once where somebody was just asking for it', async () => {
    const node = others();
    const { promise, resolve } = Promise.withResolvers<void>();
    const get = registers.get.bind(registers);
    registers.get = async (request) => {
      const found = await get(request);
      await promise;
      return found;
    };
    const early = node.key('anna-key');
    registers.get = get;
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    const late = [node.key('anna-key'), node.key('anna-key')];
    resolve();
    expect(await early).toBeNull();
    for (const found of await Promise.all(late)) expect(found).toMatchObject(CREDENTIAL);
  });

  test('that nobody chose is a random one', async () => {
    const made = await Promise.all(
      [1, 2].map(() => identities.createKey('anna', { credential: null, expiresMs: null })),
    );
    expect(new Set(made.map(({ secret }) => secret)).size).toBe(2);
    for (const { id, secret } of made) {
      expect(secret.length).toBeGreaterThanOrEqual(40);
      expect((await identities.key(id))?.secret).toBe(secret);
    }
  });

  test('is none any more when it has expired, or when it or its user was deleted', async () => {
    const create = async (id: string, expiresMs: number | null): Promise<void> => {
      await identities.createKey('anna', { credential: { ...CREDENTIAL, id }, expiresMs });
    };
    await create('expired', Date.now() - 1);
    await create('deleted', null);
    await create('left', Date.now() + 60_000);
    await identities.deleteKey('deleted');
    for (const id of ['expired', 'deleted', 'never-was', '../user/anna']) expect(await identities.key(id)).toBeNull();
    expect(await identities.key('left')).not.toBeNull();
    await identities.deleteUser('anna');
    expect(await identities.key('left')).toBeNull();
    expect(await identities.keysOf(null)).toEqual([]);
  });

  test.each([
    ['an id that is taken', CREDENTIAL, 'anna', 'DHT_ERR_CONFLICT'],
    ["the root key's id", { ...CREDENTIAL, id: ROOT.id }, 'anna', 'DHT_ERR_CONFLICT'],
    ['a slash in its id', { ...CREDENTIAL, id: 'a/bc' }, 'anna', 'DHT_ERR_REQUEST_INVALID'],
    ['a short secret', { ...CREDENTIAL, secret: 'short' }, 'anna', 'DHT_ERR_REQUEST_INVALID'],
    ['a user who is not there', { ...CREDENTIAL, id: 'new-key' }, 'bert', 'DHT_ERR_NOT_FOUND'],
  ])('is not made with %s', async (_what, credential, user, code) => {
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    await expect(identities.createKey(user, { credential, expiresMs: null })).rejects.toMatchObject({ code });
  });
});

test('the root key works while the ring can not be read', async () => {
  registers.before = () => Promise.reject(new Error('no ring'));
  expect(await identities.key(ROOT.id)).toMatchObject({ ...ROOT, user: { roles: ['own'] } });
});

describe('the root key', () => {
  test('opens nodes that were started without one, too', async () => {
    expect(await others(null).key(ROOT.id)).toBeNull();
    await identities.shareRootKey(null);
    await identities.shareRootKey(ROOT.id);
    expect(await others(null).key(ROOT.id)).toMatchObject({ ...ROOT, user: { roles: ['own'] } });
    expect(stored()).not.toContain(ROOT.secret);
  });

  test('ends when there is another one', async () => {
    await identities.shareRootKey(null);
    const next = { id: 'next-root', secret: 'secret-of-next-root' };
    await others(next).shareRootKey(ROOT.id);
    expect(await others(null).key(ROOT.id)).toBeNull();
    const changed = { ...next, secret: 'another-secret' };
    await others(changed).shareRootKey(next.id);
    expect(await others(null).key(next.id)).toMatchObject(changed);
  });

  test("takes nobody's key", async () => {
    const of = { id: 'anna-key', secret: 'another-secret' };
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    await others(of).shareRootKey(null);
    await identities.shareRootKey(CREDENTIAL.id);
    expect(await others(null).key(CREDENTIAL.id)).toMatchObject({ ...CREDENTIAL, user: { name: 'anna' } });
  });
});

test('rights that a newer version gave count for nothing here', async () => {
  const grants = [{ resource: 'photos/', rights: ['read', 'fly'] }];
  await new Documents(registers).write('\0user/anna', { ...ANNA, grants, roles: ['see', 'fly'] }, { kind: 'none' });
  expect(await others().user('anna')).toMatchObject({ grants: ANNA.grants, roles: ['see'] });
});

test.each(['', 'root', 'a b', 'a/b', '-a', 'x'.repeat(64)])('nobody is called "%s"', async (name) => {
  const code = 'DHT_ERR_REQUEST_INVALID';
  await expect(identities.saveUser({ ...ANNA, name }, 'any')).rejects.toMatchObject({ code });
});

test('a user is created once, and given other rights at once', async () => {
  await expect(identities.saveUser(ANNA, 'create')).rejects.toMatchObject({ code: 'DHT_ERR_CONFLICT' });
  await identities.saveUser({ ...ANNA, grants: [] }, 'any');
  expect((await identities.user('anna'))?.grants).toEqual([]);
});

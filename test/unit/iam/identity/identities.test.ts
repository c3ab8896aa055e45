import { beforeEach, describe, expect, jest, test } from '@jest/globals';
import { Documents } from '../../../../src/documents/documents.ts';
import { KEY_PREFIX, USER_KEY_PREFIX, USER_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { Identities } from '../../../../src/iam/identity/identities.ts';
import { toStoredFields } from '../../../../src/iam/identity/user-record.ts';
import { Keyring } from '../../../../src/iam/identity/keyring.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { silentLog } from '../../../support/silent-log.ts';

const ROOT = { id: 'root-key', secret: 'secret-of-root' };
const ANNA = {
  name: 'anna',
  grants: [{ resource: 'photos/', permissions: ['read'] }],
  mayCreateBuckets: false,
  roles: [],
} as const;
const CREDENTIAL = { id: 'anna-key', secret: 'secret-of-anna' };

let store: MemoryObjects;
let identities: Identities;
let annaId: string;

/** Creates the `Identities` of another node that shares the same store. */
function createNode(rootKey: typeof ROOT | null = ROOT): Identities {
  const documents = new Documents(store);
  const [random, clock] = [new NodeRandom(), new NodeClock()];
  const keyring = new Keyring({ documents, random, wrappingKeys: () => [Buffer.alloc(32, 1)] });
  return new Identities({ documents, keyring, clock, random, log: silentLog, rootKey: () => rootKey });
}
const dumpStore = (): string => [...store.entries].map(([name, { body }]) => name + body.toString('latin1')).join();

beforeEach(async () => {
  store = new MemoryObjects();
  identities = createNode();
  annaId = (await identities.saveUser(ANNA, 'create')).id ?? '';
});

describe('access keys', () => {
  test('a key resolves to its user on every node, and its secret is not stored in plaintext', async () => {
    expect(await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null })).toEqual(CREDENTIAL);
    for (const node of [identities, createNode()])
      expect(await node.findKey('anna-key')).toEqual({
        ...CREDENTIAL,
        user: { kind: 'user', ...ANNA, id: annaId },
        createdMs: expect.any(Number),
      });
    expect(dumpStore()).toContain('anna-key');
    expect(dumpStore()).not.toContain(CREDENTIAL.secret);
    expect(JSON.stringify(await identities.listUserKeys('anna'))).not.toContain('secret');
  });

  test('a resolved key does not retain its parsed inline policy', async () => {
    const resolveLimit = async (i: number) => {
      const Resource = `arn:aws:s3:::${i}/${'x'.repeat(20_000)}`;
      const policy = JSON.stringify({ Statement: [{ Effect: 'Allow', Action: 's3:GetObject', Resource }] });
      const { id } = await identities.createKey('anna', { credential: null, expiresMs: null, policy });
      return (await identities.findKey(id))?.user.sessionPolicies?.[0];
    };
    const first = await resolveLimit(0);
    const parsed = first?.policy;
    expect(first?.policy).toBe(parsed);
    for (let i = 1; i < 30; i++) expect((await resolveLimit(i))?.policy).toHaveLength(1);
    expect(first?.policy).not.toBe(parsed);
    expect(first?.policy).toEqual(parsed);
  });

  test('a key that outlives a failed user deletion is not valid for a new user of that name', async () => {
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    const list = jest.spyOn(store, 'list').mockRejectedValueOnce(new Error('unavailable'));
    await expect(identities.deleteUser('anna')).rejects.toThrow('unavailable');
    list.mockRestore();
    const user = await identities.saveUser(ANNA, 'create');
    const { id } = await identities.createKey('anna', { credential: null, expiresMs: null });
    expect(await createNode().findKey(CREDENTIAL.id)).toBeNull();
    expect(await createNode().findKey(id)).toMatchObject({ user: { id: user.id } });
  });

  test('deleting a user spares the keys of a new user who takes the name meanwhile', async () => {
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    const list = store.list.bind(store);
    store.list = async (request) => {
      store.list = list;
      await createNode().saveUser(ANNA, 'create');
      await createNode().createKey('anna', { credential: { ...CREDENTIAL, id: 'new-key' }, expiresMs: null });
      return await list(request);
    };
    await identities.deleteUser('anna');
    expect((await identities.listUserKeys('anna')).items.map(({ id }) => id)).toEqual(['new-key']);
  });

  test('limits a user to 100 keys, not counting failed creations', async () => {
    const create = (): Promise<unknown> => identities.createKey('anna', { credential: null, expiresMs: null });
    await new Documents(store).write(`${USER_KEY_PREFIX}anna/never-written/1`, {}, { kind: 'none' });
    for (let i = 0; i < 100; i++) await create();
    await expect(create()).rejects.toMatchObject({ code: 'DHT_ERR_CONFLICT' });
    await identities.deleteUser('anna');
    expect(await new Documents(store).listNames(USER_KEY_PREFIX)).toEqual([]);
  });

  test('lookups of unknown keys have bounded concurrency and do not block cached keys', async () => {
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    // Recording the first use invalidates the cache entry, so look the key up again.
    await identities.findKey('anna-key');
    await new Promise(setImmediate);
    await identities.findKey('anna-key');
    let reads = 0;
    let maxReads = 0;
    const { promise, resolve } = Promise.withResolvers<void>();
    store.beforeOperation = async () => {
      maxReads = Math.max(maxReads, ++reads);
      await promise;
      reads--;
    };
    const unknownLookups = Array.from({ length: 200 }, (_, i) => identities.findKey(`unknown-${i}`));
    expect(await identities.findKey('anna-key')).toMatchObject(CREDENTIAL);
    resolve();
    expect(new Set(await Promise.all(unknownLookups))).toEqual(new Set([null]));
    expect(maxReads).toBe(16);
    expect(await identities.findKey('unknown')).toBeNull();
  });

  test('a new key is valid immediately, even if an earlier lookup is still in flight', async () => {
    const node = createNode();
    const { promise, resolve } = Promise.withResolvers<void>();
    const get = store.get.bind(store);
    store.get = async (request) => {
      const found = await get(request);
      await promise;
      return found;
    };
    const lookupBeforeCreation = node.findKey('anna-key');
    store.get = get;
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    const lookupsAfterCreation = [node.findKey('anna-key'), node.findKey('anna-key')];
    resolve();
    expect(await lookupBeforeCreation).toBeNull();
    for (const found of await Promise.all(lookupsAfterCreation)) expect(found).toMatchObject(CREDENTIAL);
  });

  test('generates a random credential if none is supplied', async () => {
    const credentials = await Promise.all(
      [1, 2].map(() => identities.createKey('anna', { credential: null, expiresMs: null })),
    );
    expect(new Set(credentials.map(({ secret }) => secret)).size).toBe(2);
    for (const { id, secret } of credentials) {
      expect(secret.length).toBeGreaterThanOrEqual(40);
      expect((await identities.findKey(id))?.secret).toBe(secret);
    }
  });

  test('a key is invalid after it expires, is deleted, or its user is deleted', async () => {
    const create = async (id: string, expiresMs: number | null): Promise<void> => {
      await identities.createKey('anna', { credential: { ...CREDENTIAL, id }, expiresMs });
    };
    await create('expired', Date.now() - 1);
    await create('deleted', null);
    await create('active', Date.now() + 60_000);
    await identities.deleteKey('deleted');
    for (const id of ['expired', 'deleted', 'nonexistent', '../user/anna'])
      expect(await identities.findKey(id)).toBeNull();
    expect(await identities.findKey('active')).not.toBeNull();
    await identities.deleteUser('anna');
    expect(await identities.findKey('active')).toBeNull();
    expect((await identities.listKeys()).items).toEqual([]);
    expect(await new Documents(store).listNames(USER_KEY_PREFIX)).toEqual([]);
  });

  test('a deleted key is invalid at once on the node that deleted it', async () => {
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    // The first use updates the key, which evicts it from the cache.
    for (let i = 0; i < 2; i++) {
      await identities.findKey(CREDENTIAL.id);
      await new Promise(setImmediate);
    }
    await identities.deleteKey(CREDENTIAL.id);
    expect(await identities.findKey(CREDENTIAL.id)).toBeNull();
  });

  test("deleting a user spares another user's key that an outdated index entry names", async () => {
    await identities.saveUser({ ...ANNA, name: 'bert' }, 'create');
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    await new Documents(store).write(`${USER_KEY_PREFIX}bert/${CREDENTIAL.id}/1`, {}, { kind: 'none' });
    await identities.deleteUser('bert');
    expect(await identities.findKey(CREDENTIAL.id)).toMatchObject(CREDENTIAL);
  });

  test('deleting a user spares the index entry of a key that a new user of that name is creating', async () => {
    const list = store.list.bind(store);
    const entry = `${USER_KEY_PREFIX}anna/new-key/1`;
    store.list = async (request) => {
      store.list = list;
      await createNode().saveUser(ANNA, 'create');
      await new Documents(store).write(entry, {}, { kind: 'none' });
      return await list(request);
    };
    await identities.deleteUser('anna');
    expect(store.listLiveKeys()).toContain(entry);
  });

  test('a lookup that read a user before its deletion does not cache the user', async () => {
    const get = store.get.bind(store);
    store.get = async (request) => {
      store.get = get;
      const outcome = await get(request);
      await identities.deleteUser('anna');
      return outcome;
    };
    await identities.findUser('anna');
    expect(await identities.findUser('anna')).toBeNull();
  });

  test('only one of two concurrent requests creates a key', async () => {
    const secrets = ['first-secret', 'second-secret'];
    const results = await Promise.allSettled(
      secrets.map((secret) => identities.createKey('anna', { credential: { id: 'key', secret }, expiresMs: null })),
    );
    const created = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value.secret] : []));
    expect(created).toEqual([(await createNode().findKey('key'))?.secret]);
  });

  test.each([
    ['a duplicate ID', CREDENTIAL, 'anna', 'DHT_ERR_CONFLICT'],
    ["the root key's ID", { ...CREDENTIAL, id: ROOT.id }, 'anna', 'DHT_ERR_CONFLICT'],
    ['a slash in the ID', { ...CREDENTIAL, id: 'a/bc' }, 'anna', 'DHT_ERR_REQUEST_INVALID'],
    ['a short secret', { ...CREDENTIAL, secret: 'short' }, 'anna', 'DHT_ERR_REQUEST_INVALID'],
    ['a nonexistent user', { ...CREDENTIAL, id: 'new-key' }, 'bert', 'DHT_ERR_NOT_FOUND'],
  ])('createKey rejects %s', async (_name, credential, user, code) => {
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    await expect(identities.createKey(user, { credential, expiresMs: null })).rejects.toMatchObject({ code });
  });
});

test('the root key works without a quorum', async () => {
  store.beforeOperation = () => Promise.reject(new Error('no quorum'));
  expect(await identities.findKey(ROOT.id)).toMatchObject({ ...ROOT, user: { roles: ['admin'] } });
});

describe('the root key', () => {
  test('is accepted by nodes that were started without a root key', async () => {
    expect(await createNode(null).findKey(ROOT.id)).toBeNull();
    await identities.shareRootKey(null);
    await identities.shareRootKey(ROOT.id);
    expect(await createNode(null).findKey(ROOT.id)).toMatchObject({ ...ROOT, user: { roles: ['admin'] } });
    expect(dumpStore()).not.toContain(ROOT.secret);
  });

  test('is revoked on rotation', async () => {
    await identities.shareRootKey(null);
    const nextRoot = { id: 'next-root', secret: 'secret-of-next-root' };
    await createNode(nextRoot).shareRootKey(ROOT.id);
    expect(await createNode(null).findKey(ROOT.id)).toBeNull();
    const rootWithNewSecret = { ...nextRoot, secret: 'another-secret' };
    await createNode(rootWithNewSecret).shareRootKey(nextRoot.id);
    expect(await createNode(null).findKey(nextRoot.id)).toMatchObject(rootWithNewSecret);
  });

  test('never replaces or revokes a user key with the same ID', async () => {
    const collidingRoot = { id: 'anna-key', secret: 'another-secret' };
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    await createNode(collidingRoot).shareRootKey(null);
    await identities.shareRootKey(CREDENTIAL.id);
    expect(await createNode(null).findKey(CREDENTIAL.id)).toMatchObject({ ...CREDENTIAL, user: { name: 'anna' } });
  });
});

test('stores roles and permissions under their names of release 0.3.0', async () => {
  const roles = ['viewer', 'operator', 'admin'] as const;
  await createNode().saveUser({ ...ANNA, roles }, 'any');
  expect((await new Documents(store).read(`${USER_PREFIX}anna`))?.value).toMatchObject({
    grants: [{ resource: 'photos/', rights: ['read'] }],
    roles: ['see', 'run', 'own'],
  });
  expect(await createNode().findUser('anna')).toMatchObject({ grants: ANNA.grants, roles });
});

test('ignores unknown roles and permissions stored by a newer release', async () => {
  const grants = [{ resource: 'photos/', rights: ['read', 'future'] }];
  await new Documents(store).write(
    `${USER_PREFIX}anna`,
    { ...ANNA, grants, roles: ['see', 'future'] },
    { kind: 'none' },
  );
  expect(await createNode().findUser('anna')).toMatchObject({ grants: ANNA.grants, roles: ['viewer'] });
});

test.each(['', 'root', 'a b', 'a/b', '-a', 'x'.repeat(64)])('rejects the user name "%s"', async (name) => {
  const code = 'DHT_ERR_REQUEST_INVALID';
  await expect(identities.saveUser({ ...ANNA, name }, 'any')).rejects.toMatchObject({ code });
});

test('rejects a duplicate user, and applies a permission update immediately', async () => {
  await expect(identities.saveUser(ANNA, 'create')).rejects.toMatchObject({ code: 'DHT_ERR_CONFLICT' });
  await identities.saveUser({ ...ANNA, grants: [] }, 'any');
  expect((await identities.findUser('anna'))?.grants).toEqual([]);
});

describe('canonical IDs', () => {
  test('are random, survive permission changes and are not reused', async () => {
    expect(annaId).toMatch(/^[\da-f]{64}$/);
    expect(await identities.saveUser({ ...ANNA, grants: [] }, 'any')).toMatchObject({ id: annaId });
    await identities.deleteUser('anna');
    expect((await identities.saveUser(ANNA, 'any')).id).not.toBe(annaId);
  });

  test('concurrent creations of one user agree on its ID', async () => {
    const users = await Promise.all([1, 2, 3].map(() => createNode().saveUser({ ...ANNA, name: 'bert' }, 'any')));
    expect(new Set(users.map(({ id }) => id))).toEqual(new Set([(await identities.findUser('bert'))?.id]));
  });

  test('map to a display name with one read, even after the user is deleted', async () => {
    await identities.deleteUser('anna');
    const node = createNode();
    store.takeCosts();
    for (const id of [annaId, annaId, 'anna', 'anna~2']) expect(await node.getDisplayName(id)).toBe('anna');
    expect(store.takeCosts()).toMatchObject({ reads: 1 });
    expect(await node.getDisplayName('0'.repeat(64))).toBe('0'.repeat(64));
  });
});

test('a full disk accepts every revocation, but no new user or key', async () => {
  await identities.shareRootKey(null);
  for (const id of ['first', 'second'])
    await identities.createKey('anna', { credential: { ...CREDENTIAL, id }, expiresMs: null });
  store.isFull = true;
  const fullError = { code: 'DHT_ERR_DISK_FULL' };
  await expect(identities.saveUser({ ...ANNA, name: 'bert' }, 'any')).rejects.toMatchObject(fullError);
  await expect(identities.createKey('anna', { credential: null, expiresMs: null })).rejects.toMatchObject(fullError);
  await identities.saveUser({ ...ANNA, grants: [] }, 'any');
  await identities.deleteKey('first');
  await identities.deleteUser('anna');
  await createNode({ id: 'next-root', secret: 'secret-of-next-root' }).shareRootKey(ROOT.id);
  expect((await identities.listKeys()).items.map(({ id }) => id)).toEqual(['next-root']);
});

describe('with many users and keys', () => {
  const COUNT = 1100;
  const NAMES = Array.from({ length: COUNT }, (_, i) => `user-${String(i).padStart(4, '0')}`);

  beforeEach(async () => {
    const [documents, random] = [new Documents(store), new NodeRandom()];
    const keyring = new Keyring({ documents, random, wrappingKeys: () => [Buffer.alloc(32, 1)] });
    // Written directly, because each `createKey` lists the in-memory store, which takes linear time.
    for (const id of NAMES) {
      const secret = await keyring.encrypt(CREDENTIAL.secret, `\0key/${id}`);
      const key = { id, user: id, secret, createdMs: 1, expiresMs: null, lastUsedMs: null };
      await documents.write(USER_PREFIX + id, toStoredFields({ ...ANNA, name: id }), { kind: 'none' });
      await documents.write(KEY_PREFIX + id, key, { kind: 'none' });
    }
  });

  /** Returns a function that reports the highest number of concurrent register operations so far. */
  function trackConcurrency(): () => number {
    let [active, peak] = [0, 0];
    store.beforeOperation = async () => {
      peak = Math.max(peak, ++active);
      await new Promise(setImmediate);
      active--;
    };
    return () => peak;
  }

  test("creating a key and deleting a user do not read other users' keys", async () => {
    store.takeCosts();
    await identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    await identities.deleteUser('anna');
    expect(store.takeCosts().reads).toBeLessThan(10);
  });

  test('listings have bounded concurrency and can be paged', async () => {
    const getPeak = trackConcurrency();
    expect((await identities.listUsers()).items.map(({ name }) => name)).toEqual(['anna', ...NAMES]);
    const first = await identities.listKeys({ limit: 1000 });
    const second = await identities.listKeys({ limit: 1000, after: first.next });
    expect([...first.items, ...second.items].map(({ id }) => id)).toEqual(NAMES);
    expect([second.next, getPeak()]).toEqual([null, 16]);
  });

  test('simultaneous first uses of all keys queue instead of failing, and each is recorded', async () => {
    const getPeak = trackConcurrency();
    const node = createNode();
    const keys = await Promise.all(NAMES.map((id) => node.findKey(id)));
    expect(keys.map((key) => key?.user.name)).toEqual(NAMES);
    for (let writes = -1; writes !== store.costs.writes;) {
      writes = store.costs.writes;
      for (let i = 0; i < 10; i++) await new Promise(setImmediate);
    }
    expect(getPeak()).toBeLessThan(40);
    expect((await identities.listKeys()).items.filter(({ lastUsedMs }) => lastUsedMs === null)).toEqual([]);
  });
});

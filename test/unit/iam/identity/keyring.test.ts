import { expect, test } from '@jest/globals';
import { Documents } from '../../../../src/documents/documents.ts';
import { Keyring } from '../../../../src/iam/identity/keyring.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { toS3Error } from '../../../../src/api/s3/error-mapping.ts';
import { KEY_PREFIX, KEYRING_NAME, KMS_KEY_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';

const [OLD_KEY, NEW_KEY] = [Buffer.alloc(32, 1), Buffer.alloc(32, 2)];
const createKeyring = (store: MemoryObjects, ...keys: readonly Buffer[]): Keyring =>
  new Keyring({ documents: new Documents(store), random: new NodeRandom(), wrappingKeys: () => keys });

test('any node decrypts a secret, but only with the same context and intact ciphertext', async () => {
  const store = new MemoryObjects();
  const ciphertext = await createKeyring(store, OLD_KEY).encrypt('hello', 'key a');
  expect(Buffer.from(ciphertext, 'base64').toString('latin1')).not.toContain('hello');
  expect(await createKeyring(store, OLD_KEY).decrypt(ciphertext, 'key a')).toBe('hello');
  const corruptionError = { code: 'DHT_ERR_DATA_DAMAGED' };
  await expect(createKeyring(store, OLD_KEY).decrypt(ciphertext, 'key b')).rejects.toMatchObject(corruptionError);
  const tamperedCiphertext = Buffer.from(ciphertext, 'base64');
  tamperedCiphertext[tamperedCiphertext.length - 1] = (tamperedCiphertext.at(-1) ?? 0) ^ 1;
  for (const invalid of [tamperedCiphertext.toString('base64'), '', 'AAAA'])
    await expect(createKeyring(store, OLD_KEY).decrypt(invalid, 'key a')).rejects.toMatchObject(corruptionError);
});

test('decryption fails with a different or missing cluster secret', async () => {
  const store = new MemoryObjects();
  const ciphertext = await createKeyring(store, OLD_KEY).encrypt('hello', 'key a');
  for (const keyring of [createKeyring(store, NEW_KEY), createKeyring(store)])
    await expect(keyring.decrypt(ciphertext, 'key a')).rejects.toMatchObject({ code: 'DHT_ERR_SECRET_NEEDED' });
});

test('the error for a missing cluster secret names the flag to set and maps to S3 NotImplemented', async () => {
  const failure = await createKeyring(new MemoryObjects())
    .encrypt('hello', 'photos/a')
    .catch((error: unknown) => error);
  expect(failure).toMatchObject({ message: expect.stringContaining('--cluster-secret-file') as unknown });
  expect(toS3Error(failure, false)).toMatchObject({ code: 'NotImplemented', status: 501 });
});

test('rewraps the master key when the cluster secret is rotated', async () => {
  const store = new MemoryObjects();
  const ciphertext = await createKeyring(store, OLD_KEY).encrypt('hello', 'key a');
  await createKeyring(store, NEW_KEY, OLD_KEY).rewrap();
  expect(await createKeyring(store, NEW_KEY).decrypt(ciphertext, 'key a')).toBe('hello');
  await expect(createKeyring(store, OLD_KEY).decrypt(ciphertext, 'key a')).rejects.toMatchObject({
    code: 'DHT_ERR_SECRET_NEEDED',
  });
});

test.each([
  ['skips the swap', [OLD_KEY, NEW_KEY], NEW_KEY],
  ['is abandoned after the swap', [NEW_KEY, OLD_KEY], OLD_KEY],
])('loses nothing if a rotation %s', async (_case, bothKeys, finalKey) => {
  const store = new MemoryObjects();
  const ciphertext = await createKeyring(store, OLD_KEY).encrypt('hello', 'key a');
  await createKeyring(store, ...bothKeys).rewrap();
  expect(await createKeyring(store, finalKey).decrypt(ciphertext, 'key a')).toBe('hello');
});

test('a node that missed the rotation does not remove the new secret', async () => {
  const store = new MemoryObjects();
  const ciphertext = await createKeyring(store, OLD_KEY).encrypt('hello', 'key a');
  for (const keys of [[OLD_KEY, NEW_KEY], [NEW_KEY, OLD_KEY], [OLD_KEY]]) await createKeyring(store, ...keys).rewrap();
  expect(await createKeyring(store, NEW_KEY).decrypt(ciphertext, 'key a')).toBe('hello');
});

test('a node that missed the last step does not bring back the old secret', async () => {
  const store = new MemoryObjects();
  await createKeyring(store, OLD_KEY).encrypt('hello', 'key a');
  for (const keys of [[OLD_KEY, NEW_KEY], [NEW_KEY]]) await createKeyring(store, ...keys).rewrap();
  const stale = createKeyring(store, NEW_KEY, OLD_KEY);
  await stale.rewrap();
  expect(stale.isSecondSecretRevoked).toBe(true);
  expect(stale.unwrapExported((await stale.export()).wrapped, [])).not.toBeNull();
  expect(Object.keys((await stale.export()).wrapped)).toEqual(['key']);
  await expect(createKeyring(store, OLD_KEY).rewrap()).rejects.toMatchObject({ code: 'DHT_ERR_SECRET_NEEDED' });
});

test.each([
  ['replaces an abandoned secret', [[1, 2], [1], [1, 3], [3]], [1, 2]],
  ['follows one that lacked its last step', [[1, 2], [2, 3], [3]], [1, 2]],
])('a rotation that %s leaves only the last one', async (_case, files, removed) => {
  const store = new MemoryObjects();
  const open = (file: readonly number[]): Keyring => createKeyring(store, ...file.map((n) => Buffer.alloc(32, n)));
  const ciphertext = await open([1]).encrypt('hello', 'key a');
  for (const file of files) expect(await open(file).decrypt(ciphertext, 'key a')).toBe('hello');
  await expect(open(removed).rewrap()).rejects.toMatchObject({ code: 'DHT_ERR_SECRET_NEEDED' });
});

test('a revoked secret does not return as the first line', async () => {
  const store = new MemoryObjects();
  await createKeyring(store, OLD_KEY).encrypt('hello', 'key a');
  for (const keys of [[OLD_KEY, NEW_KEY], [NEW_KEY]]) await createKeyring(store, ...keys).rewrap();
  const before = new Map(store.entries);
  await expect(createKeyring(store, OLD_KEY, NEW_KEY).rewrap()).rejects.toThrow('has been revoked');
  expect(store.entries).toEqual(before);
});

test('a revoked secret does not return as the second line', async () => {
  const store = new MemoryObjects();
  await createKeyring(store, OLD_KEY).encrypt('hello', 'key a');
  for (const keys of [[OLD_KEY, NEW_KEY], [NEW_KEY]]) await createKeyring(store, ...keys).rewrap();
  const before = new Map(store.entries);
  await createKeyring(store, NEW_KEY, OLD_KEY).rewrap();
  expect(store.entries).toEqual(before);
  await expect(createKeyring(store, OLD_KEY).rewrap()).rejects.toThrow('has been revoked');
});

test('a secret that is revoked while a node rewraps the keyring does not return', async () => {
  const store = new MemoryObjects();
  const ciphertext = await createKeyring(store, OLD_KEY).encrypt('hello', 'key a');
  const before = new Map(store.entries);
  for (const keys of [[OLD_KEY, NEW_KEY], [NEW_KEY]]) await createKeyring(store, ...keys).rewrap();
  const after = new Map(store.entries);
  const load = (entries: typeof before): void => entries.forEach((entry, name) => store.entries.set(name, entry));
  load(before);
  store.beforeOperation = (operation) => {
    if (operation === 'update') {
      store.beforeOperation = () => Promise.resolve();
      load(after);
    }
    return Promise.resolve();
  };
  await expect(createKeyring(store, OLD_KEY, Buffer.alloc(32, 3)).rewrap()).rejects.toThrow('has been revoked');
  await expect(createKeyring(store, OLD_KEY).rewrap()).rejects.toThrow('has been revoked');
  expect(await createKeyring(store, NEW_KEY).decrypt(ciphertext, 'key a')).toBe('hello');
});

test.each([
  [
    'in step 1',
    [
      [1, 2],
      [2, 1],
    ],
  ],
  ['in step 2', [[2, 1]]],
  [
    'while some nodes have yet to swap',
    [
      [2, 1],
      [1, 2],
      [2, 1],
    ],
  ],
])('a keyring that was created %s revokes only the old secret', async (_case, files) => {
  const store = new MemoryObjects();
  const open = (file: readonly number[]): Keyring => createKeyring(store, ...file.map((n) => Buffer.alloc(32, n)));
  for (const file of files) await open(file).encrypt('hello', 'key a');
  for (const file of [[1], [2], [2, 1]]) await open(file).rewrap();
  await expect(open([1, 2]).rewrap()).rejects.toThrow('has been revoked');
  await expect(open([1]).rewrap()).rejects.toThrow('has been revoked');
});

test('a keyring that was created with a repeated line can be rotated', async () => {
  const store = new MemoryObjects();
  const ciphertext = await createKeyring(store, OLD_KEY, OLD_KEY).encrypt('hello', 'key a');
  await createKeyring(store, OLD_KEY, NEW_KEY).rewrap();
  expect(await createKeyring(store, NEW_KEY).decrypt(ciphertext, 'key a')).toBe('hello');
});

test('a wrong secret changes nothing', async () => {
  const store = new MemoryObjects();
  const ciphertext = await createKeyring(store, OLD_KEY).encrypt('hello', 'key a');
  await expect(createKeyring(store, NEW_KEY).encrypt('hello', 'key b')).rejects.toThrow('second line');
  expect(await createKeyring(store, NEW_KEY, OLD_KEY).decrypt(ciphertext, 'key a')).toBe('hello');
});

test('the first cluster secret takes over from the root secret key', async () => {
  const store = new MemoryObjects();
  const ciphertext = await createKeyring(store, OLD_KEY).encrypt('hello', 'key a');
  const deps = { documents: new Documents(store), random: new NodeRandom() };
  await new Keyring({ ...deps, wrappingKeys: () => [NEW_KEY], formerKeys: () => [OLD_KEY] }).rewrap();
  await expect(createKeyring(store, OLD_KEY).rewrap()).rejects.toMatchObject({ code: 'DHT_ERR_SECRET_NEEDED' });
  expect(await createKeyring(store, NEW_KEY).decrypt(ciphertext, 'key a')).toBe('hello');
});

test('nodes that initialize concurrently agree on one master key', async () => {
  const store = new MemoryObjects();
  const keyrings = [1, 2, 3].map(() => createKeyring(store, OLD_KEY));
  const ciphertexts = await Promise.all(keyrings.map((keyring) => keyring.encrypt('hello', 'x')));
  for (const keyring of keyrings)
    for (const ciphertext of ciphertexts) expect(await keyring.decrypt(ciphertext, 'x')).toBe('hello');
});

test('a node that pauses while it creates the master key does not replace one that is in use', async () => {
  const store = new MemoryObjects();
  let ciphertext = '';
  store.beforeOperation = async (operation) => {
    if (operation !== 'update') return;
    store.beforeOperation = () => Promise.resolve();
    ciphertext = await createKeyring(store, OLD_KEY).encrypt('hello', 'x');
  };
  await createKeyring(store, OLD_KEY).encrypt('late', 'x');
  expect(await createKeyring(store, OLD_KEY).decrypt(ciphertext, 'x')).toBe('hello');
});

test('a full disk accepts the master key, which a revocation may be the first to need', async () => {
  const store = Object.assign(new MemoryObjects(), { isFull: true });
  await createKeyring(store, OLD_KEY).encrypt('hello', 'x');
  expect(store.listLiveKeys()).toEqual([KEYRING_NAME]);
});

test('decryption never creates a missing keyring', async () => {
  const store = new MemoryObjects();
  const keyring = createKeyring(store, OLD_KEY);
  const missingError = { code: 'DHT_ERR_DATA_DAMAGED', message: expect.stringContaining('keyring is missing') };
  await expect(keyring.decrypt('AAAA', 'x')).rejects.toMatchObject(missingError);
  await expect(keyring.derive('decrypt', 'x')).rejects.toMatchObject(missingError);
  await keyring.rewrap();
  expect(store.entries.size).toBe(0);
  expect(await keyring.decrypt(await keyring.encrypt('hello', 'x'), 'x')).toBe('hello');
});

test.each([
  ['an access key', KEY_PREFIX],
  ['a KMS key', KMS_KEY_PREFIX],
])('encryption does not replace a lost keyring if %s exists', async (_kind, prefix) => {
  const store = new MemoryObjects();
  const documents = new Documents(store);
  await documents.write(`${prefix}a`, {}, { kind: 'none' });
  await expect(createKeyring(store, OLD_KEY).encrypt('hello', 'x')).rejects.toThrow('keyring is missing');
  expect(await documents.read(KEYRING_NAME)).toBeNull();
});

test('an established keyring is not replaced after its loss, even if no stored secret depends on it', async () => {
  const store = new MemoryObjects();
  await createKeyring(store, OLD_KEY).establish();
  await new Documents(store).remove(KEYRING_NAME, { kind: 'none' });
  const foreign = createKeyring(store, OLD_KEY).importMasterKeys([{ id: '', key: NEW_KEY }], null);
  await expect(foreign).rejects.toThrow('keyring is missing');
  await expect(createKeyring(store, OLD_KEY).establish()).rejects.toThrow('keyring is missing');
});

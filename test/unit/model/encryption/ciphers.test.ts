import { hash, randomBytes } from 'node:crypto';
import { beforeEach, describe, expect, jest, test } from '@jest/globals';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { SETTINGS_CACHE } from '../../../../src/documents/document-cache.ts';
import { Documents } from '../../../../src/documents/documents.ts';
import { KMS_KEY_PREFIX } from '../../../../src/documents/reserved-names.ts';
import {
  createEncryptionServices,
  type EncryptionServices,
} from '../../../../src/model/encryption/encryption-services.ts';
import { DEFAULT_KMS_KEY_ID } from '../../../../src/model/encryption/kms-keys.ts';
import {
  isProtectedEtag,
  type CustomerKey,
  type Encryption,
  type EncryptionRequest,
  type ObjectCipher,
} from '../../../../src/model/encryption/object-cipher.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';

const NAME = 'photos/a';
const PLAINTEXT = Buffer.from('Hello, world');
const MD5 = hash('md5', PLAINTEXT, 'hex');
const [SALT, OTHER_SALT] = ['a'.repeat(32), 'b'.repeat(32)];
const createCustomerKey = (key = randomBytes(32)): CustomerKey => ({ key, md5: hash('md5', key, 'base64') });
const SSE_S3 = { kind: 'sse-s3' } as const;
const SSE_KMS = { kind: 'sse-kms', keyId: 'blue' } as const;
const SSE_C = { kind: 'sse-c', customerKey: createCustomerKey() } as const;
const DAMAGED = { code: 'DHT_ERR_DATA_DAMAGED' };

let store: MemoryObjects;
let node: EncryptionServices;
let otherNode: EncryptionServices;
let nowMs: number;

beforeEach(async () => {
  nowMs = 0;
  const clock = new NodeClock();
  jest.spyOn(clock, 'monotonicNow').mockImplementation(() => nowMs as MonotonicMs);
  store = new MemoryObjects();
  node = createTestEncryption(store, { clock });
  otherNode = createTestEncryption(store, { clock });
  await node.kmsKeys.create('blue');
});

async function openOnOtherNode(encryption: Encryption, name = NAME): Promise<ObjectCipher> {
  const customerKey = encryption.kind === 'sse-c' ? SSE_C.customerKey : null;
  return (await otherNode.ciphers.open(name, encryption, customerKey)) as ObjectCipher;
}

describe.each<EncryptionRequest>([SSE_S3, SSE_KMS, SSE_C])('$kind', (request) => {
  test('another node decrypts the body, but not under another salt, object or name', async () => {
    const cipher = await node.ciphers.create(NAME, request);
    const ciphertext = cipher.encryptBytes(PLAINTEXT, SALT);
    const opened = await openOnOtherNode(cipher.encryption);
    expect(opened.decryptBytes(ciphertext, SALT)).toEqual(PLAINTEXT);
    const nextVersion = await node.ciphers.create(NAME, request);
    expect(() => opened.decryptBytes(ciphertext, OTHER_SALT)).toThrow('failed authentication');
    expect(() => opened.decryptBytes(ciphertext, '')).toThrow('failed authentication');
    expect(() => nextVersion.decryptBytes(ciphertext, SALT)).toThrow('failed authentication');
    const moved = openOnOtherNode(cipher.encryption, 'photos/b');
    await expect(moved.then((other) => other.decryptBytes(ciphertext, SALT))).rejects.toMatchObject(DAMAGED);
  });

  test('stored digests reveal neither the plaintext nor that two versions are equal', async () => {
    const cipher = await node.ciphers.create(NAME, request);
    const etag = cipher.deriveEtag(MD5);
    const [storedEtag, storedChecksum] = [cipher.protectEtag(etag), cipher.protectChecksum('checksum')];
    expect(etag).toMatch(/^[\da-f]{32}$/);
    expect(etag === MD5).toBe(request.kind === 'sse-s3');
    expect(storedEtag + storedChecksum).not.toMatch(new RegExp(`${MD5}|checksum`));
    const nextVersion = await node.ciphers.create(NAME, request);
    expect(nextVersion.protectEtag(nextVersion.deriveEtag(MD5))).not.toBe(storedEtag);
    expect(isProtectedEtag(storedEtag) ? await otherNode.ciphers.revealEtag(NAME, storedEtag) : storedEtag).toBe(etag);
    const opened = await openOnOtherNode(cipher.encryption);
    expect([opened.deriveEtag(MD5), opened.revealChecksum(storedChecksum)]).toEqual([etag, 'checksum']);
    expect(() => opened.revealChecksum('checksum')).toThrow('Cannot decrypt');
  });

  test('a retry has the same fingerprint and ETag on any node, even after a rotation', async () => {
    const first = await node.ciphers.create(NAME, request, 'operation');
    await node.kmsKeys.rotate('blue');
    const retry = await otherNode.ciphers.create(NAME, request, 'operation');
    expect([retry.authenticate('a'), retry.deriveEtag(MD5)]).toEqual([first.authenticate('a'), first.deriveEtag(MD5)]);
    const otherObject = await node.ciphers.create('photos/b', request, 'operation');
    for (const other of [first.authenticate('b'), otherObject.authenticate('a'), hash('sha256', 'a', 'hex')])
      expect(other).not.toBe(first.authenticate('a'));
  });

  test('satisfies only its own request', async () => {
    const opened = await openOnOtherNode((await node.ciphers.create(NAME, request)).encryption);
    const others = [
      { ...SSE_KMS, keyId: 'red' },
      { ...SSE_C, customerKey: createCustomerKey() },
    ];
    for (const candidate of [SSE_S3, SSE_KMS, SSE_C, ...others])
      expect(await opened.satisfies(candidate)).toBe(candidate === request);
  });
});

describe('SSE-C', () => {
  test('needs no cluster secret and no stored record', async () => {
    const deps = { documents: new Documents(store), clock: new NodeClock(), random: new NodeRandom() };
    const { ciphers } = createEncryptionServices({ ...deps, wrappingKeys: () => [] });
    store.beforeOperation = () => Promise.reject(new Error('no quorum'));
    const cipher = await ciphers.create(NAME, SSE_C);
    const opened = await ciphers.open(NAME, cipher.encryption, SSE_C.customerKey);
    expect(opened?.decryptBytes(cipher.encryptBytes(PLAINTEXT, SALT), SALT)).toEqual(PLAINTEXT);
    expect(isProtectedEtag(cipher.protectEtag(cipher.deriveEtag(MD5)))).toBe(false);
  });

  test('rejects a missing, wrong or inapplicable key', async () => {
    const [managed, customer] = await Promise.all([SSE_S3, SSE_C].map((request) => node.ciphers.create(NAME, request)));
    for (const [cipher, key] of [
      [customer, null],
      [customer, createCustomerKey()],
      [managed, SSE_C.customerKey],
      [null, SSE_C.customerKey],
    ] as const)
      await expect(node.ciphers.open(NAME, cipher?.encryption ?? null, key)).rejects.toMatchObject({
        code: 'InvalidRequest',
      });
  });
});

describe('KMS keys', () => {
  const useKey = (keyId: string): Promise<ObjectCipher> => node.ciphers.create(NAME, { kind: 'sse-kms', keyId });
  const listNames = async (): Promise<string[]> => (await node.kmsKeys.list()).items.map(({ name }) => name).toSorted();

  test.each([
    'blue',
    'alias/blue',
    'arn:aws:kms:us-east-1:111122223333:key/blue',
    'arn:aws-cn:kms:cn-north-1:111122223333:alias/blue',
    'arn:aws:kms:blue',
  ])('%s names the key blue', async (id) => {
    const { encryption } = await useKey(id);
    expect(encryption).toMatchObject({ keyId: id });
    await node.kmsKeys.setEnabled('blue', false);
    await expect(useKey(id)).rejects.toMatchObject({ code: 'KmsKeyDisabled' });
    await expect(node.ciphers.open(NAME, encryption, null)).rejects.toMatchObject({ code: 'KmsKeyDisabled' });
  });

  test('rejects unknown IDs, invalid names and duplicates', async () => {
    for (const id of ['red', 'alias/red', 'alias/', 'x'.repeat(2048)])
      await expect(useKey(id)).rejects.toMatchObject({ code: 'KmsKeyNotFound' });
    for (const name of ['', '..', 'alias/red', DEFAULT_KMS_KEY_ID, 'x'.repeat(129)])
      await expect(node.kmsKeys.create(name)).rejects.toMatchObject({ code: 'DHT_ERR_REQUEST_INVALID' });
    await expect(node.kmsKeys.create('blue')).rejects.toMatchObject({ code: 'DHT_ERR_CONFLICT' });
    await expect(node.kmsKeys.rotate('red')).rejects.toMatchObject({ code: 'DHT_ERR_NOT_FOUND' });
    expect(await listNames()).toEqual(['blue']);
  });

  test('a wrapped data key is bound to its KMS key', async () => {
    await node.kmsKeys.create('red');
    const { encryption } = await useKey('blue');
    for (const change of [{ keyId: 'red' }, { kind: 'sse-s3' }, { keyVersion: 7 }, { algorithm: 'aes-256-ctr' }])
      await expect(openOnOtherNode({ ...encryption, ...change } as Encryption)).rejects.toMatchObject(DAMAGED);
  });

  test('nodes that first use the default key concurrently agree on it', async () => {
    const request = { kind: 'sse-kms', keyId: `alias/${DEFAULT_KMS_KEY_ID}` } as const;
    const ciphers = await Promise.all([node, otherNode].map((each) => each.ciphers.create(NAME, request)));
    for (const { encryption } of ciphers) await openOnOtherNode(encryption);
    expect(await listNames()).toEqual([DEFAULT_KMS_KEY_ID, 'blue']);
  });

  test('after a rotation, a node with a stale cache reads both versions', async () => {
    const before = await otherNode.ciphers.create(NAME, SSE_KMS);
    expect(await node.kmsKeys.rotate('blue')).toMatchObject({ version: 2, rotatedMs: expect.any(Number) });
    const after = await useKey('blue');
    expect(after.encryption).toMatchObject({ keyVersion: 2 });
    for (const cipher of [after, before]) {
      const opened = await openOnOtherNode(cipher.encryption);
      expect(opened.decryptBytes(cipher.encryptBytes(PLAINTEXT, SALT), SALT)).toEqual(PLAINTEXT);
      expect(await opened.satisfies(SSE_KMS)).toBe(cipher === after);
    }
  });

  test('disabling and enabling reach other nodes within the cache time, also on a full disk', async () => {
    const { encryption } = await otherNode.ciphers.create(NAME, SSE_KMS);
    store.isFull = true;
    for (const id of ['blue', DEFAULT_KMS_KEY_ID]) await node.kmsKeys.setEnabled(id, false);
    nowMs += SETTINGS_CACHE.maxAgeMs;
    await expect(openOnOtherNode(encryption)).rejects.toMatchObject({ code: 'KmsKeyDisabled' });
    await expect(otherNode.ciphers.create(NAME, SSE_KMS)).rejects.toMatchObject({ code: 'KmsKeyDisabled' });
    await expect(useKey(DEFAULT_KMS_KEY_ID)).rejects.toMatchObject({ code: 'KmsKeyDisabled' });
    await node.kmsKeys.setEnabled('blue', true);
    nowMs += SETTINGS_CACHE.maxAgeMs;
    await openOnOtherNode(encryption);
  });

  test.each([
    { id: 'a/b?c', name: 'a/b?c' },
    { id: 'alias/', name: 'alias/' },
    { id: 'alias/alias/', name: 'alias/' },
    { id: 'arn:aws:kms:a:b', name: 'arn:aws:kms:a:b' },
    { id: 'arn:aws:kms:r:1:key/alias/a', name: 'a' },
    { id: 'x'.repeat(2048), name: 'x'.repeat(2048) },
  ])('a key that was migrated from release 0.2 is usable, and can be disabled by name (%#)', async ({ id, name }) => {
    const versions = [await node.keyring.encrypt('0'.repeat(64), `\0kms-key/${name}`)];
    const key = { name, isEnabled: true, createdMs: 0, rotatedMs: null, versions };
    await new Documents(store).write(KMS_KEY_PREFIX + hash('sha256', name, 'hex'), key, { kind: 'absent' });
    const { encryption } = await useKey(id);
    await openOnOtherNode(encryption);
    expect(await listNames()).toContain(name);
    await node.kmsKeys.setEnabled(name, false);
    await expect(useKey(id)).rejects.toMatchObject({ code: 'KmsKeyDisabled' });
  });
});

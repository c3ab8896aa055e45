import { beforeEach, expect, test } from '@jest/globals';
import { Documents } from '../../../../src/documents/documents.ts';
import {
  createEncryptionServices,
  type EncryptionServices,
} from '../../../../src/model/encryption/encryption-services.ts';
import { ExternalKey } from '../../../../src/model/encryption/external-key.ts';
import type { ManagedKey } from '../../../../src/model/encryption/object-cipher.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { TEST_WRAPPING_KEY } from '../../../support/test-encryption.ts';

const NAME = 'photos/a';
const SALT = 'a'.repeat(32);
const SSE_S3 = { kind: 'sse-s3' } as const;
const BLUE = { kind: 'sse-kms', keyId: 'arn:aws:kms:blue' } as const;
const DEFAULT_KEY = { kind: 'sse-kms', keyId: 'aws/s3' } as const;
const UNAVAILABLE = { code: 'KmsKeyDisabled', message: expect.stringContaining('MINIO_KMS_SECRET_KEY') };

let documents: Documents;

beforeEach(() => {
  documents = new Documents(new MemoryObjects());
});

/** @param byte - Fills the key. Null for a node without one. */
function startNode(byte: number | null, { name = 'blue', encryptsAll = false } = {}): EncryptionServices {
  const deps = { documents, clock: new NodeClock(), random: new NodeRandom(), wrappingKeys: () => [TEST_WRAPPING_KEY] };
  const setting = byte === null ? null : { name, key: Buffer.alloc(32, byte).toString('base64') };
  return createEncryptionServices({ ...deps, encryptsAll, externalKey: new ExternalKey(deps, setting) });
}

test.each<ManagedKey>([SSE_S3, BLUE, DEFAULT_KEY])('%j needs the key to read and to write', async (request) => {
  const cipher = await startNode(1).ciphers.create(NAME, request);
  const [ciphertext, etag] = [cipher.encryptBytes(Buffer.from('text'), SALT), cipher.protectEtag('md5')];
  for (const { ciphers } of [startNode(null), startNode(2)]) {
    await expect(ciphers.open(NAME, cipher.encryption, null)).rejects.toMatchObject(UNAVAILABLE);
    await expect(ciphers.create(NAME, request)).rejects.toMatchObject(UNAVAILABLE);
    expect(await ciphers.revealEtag(NAME, etag)).toMatch(/^[\da-f]{32}$/);
  }
  const { ciphers } = startNode(1);
  expect((await ciphers.open(NAME, cipher.encryption, null))?.decryptBytes(ciphertext, SALT).toString()).toBe('text');
  expect(await ciphers.revealEtag(NAME, etag)).toBe('md5');
});

test('the stored format stays readable', async () => {
  const externalKey = { name: 'blue', fingerprint: '12c213a54f1d4aeaa8016397aee7f73f' };
  const wrappedKey = '23UCmN0X+uMkVJ7VXiFjcWSFkyuVrMuNM6XUmVFuyew3ZmYGF8YFEy2fpjp+DdA7T7Zsoxc7AGq29bR4';
  const cipher = await startNode(1).ciphers.open(
    NAME,
    { ...SSE_S3, algorithm: 'aes-256-gcm', wrappedKey, externalKey },
    null,
  );
  expect(cipher?.decryptBytes(Buffer.from('i/uC+VY/xJ7AtDq61jLwnYuwoX8=', 'base64'), SALT).toString()).toBe('text');
});

test.each<ManagedKey>([SSE_S3, BLUE])('older %j data stays readable, and a copy re-encrypts it', async (request) => {
  await startNode(null).kmsKeys.create('blue');
  const { encryption } = await startNode(null).ciphers.create(NAME, request);
  const { ciphers } = startNode(1);
  expect(await (await ciphers.open(NAME, encryption, null))?.satisfies(request)).toBe(false);
  expect((await ciphers.create(NAME, request)).encryption).toHaveProperty('externalKey');
});

test('it is the default key, and encrypts everything only if asked to', () => {
  const select = ({ ciphers }: EncryptionServices) =>
    [null, DEFAULT_KEY, SSE_S3].map((key) => ciphers.applyDefaults(key));
  expect(select(startNode(1))).toEqual([null, BLUE, SSE_S3]);
  expect(select(startNode(1, { encryptsAll: true }))).toEqual([BLUE, BLUE, SSE_S3]);
  expect(select(startNode(null, { encryptsAll: true }))).toEqual([DEFAULT_KEY, DEFAULT_KEY, SSE_S3]);
});

test('it is listed, but cannot be created, rotated or exported', async () => {
  await startNode(1).ciphers.create(NAME, SSE_S3);
  const { kmsKeys } = startNode(1);
  expect((await kmsKeys.list()).items).toMatchObject([{ name: 'blue', isEnabled: true }]);
  await expect(kmsKeys.create('blue')).rejects.toMatchObject({ code: 'DHT_ERR_CONFLICT' });
  await expect(kmsKeys.rotate('blue')).rejects.toMatchObject({ code: 'DHT_ERR_CONFLICT' });
  expect(await kmsKeys.exportAll()).toEqual([]);
});

test('only a disabled key can be retired or replaced, and it can be brought back', async () => {
  const { encryption } = await startNode(1).ciphers.create(NAME, SSE_S3);
  const replace = () => startNode(2, { name: 'red' }).ciphers.create(NAME, SSE_S3);
  await expect(replace()).rejects.toMatchObject(UNAVAILABLE);
  await startNode(null).kmsKeys.setEnabled('blue', false);
  await expect(startNode(1).ciphers.create(NAME, SSE_S3)).rejects.toThrow('is disabled');
  await expect(startNode(1).ciphers.open(NAME, encryption, null)).rejects.toThrow('is disabled');
  expect((await startNode(null).ciphers.create(NAME, SSE_S3)).encryption).not.toHaveProperty('externalKey');
  expect((await replace()).encryption).toMatchObject({ externalKey: { name: 'red' } });
  await startNode(null).kmsKeys.setEnabled('red', false);
  await startNode(1).ciphers.create(NAME, SSE_S3);
  expect(await startNode(1).ciphers.open(NAME, encryption, null)).not.toBeNull();
});

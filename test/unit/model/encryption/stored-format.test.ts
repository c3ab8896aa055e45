/**
 * Reads fixed ciphertexts. In stored-format.json, the keyring, the user, the access key and the AES-CTR objects were
 * written by release 0.2. Never regenerate them: a failure means that existing data has become unreadable.
 */
import { readFileSync } from 'node:fs';
import { beforeEach, expect, test } from '@jest/globals';
import { SYSTEM_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import { Documents } from '../../../../src/documents/documents.ts';
import type { EncryptionServices } from '../../../../src/model/encryption/encryption-services.ts';
import { isProtectedEtag, type Encryption, type ObjectCipher } from '../../../../src/model/encryption/object-cipher.ts';
import { Identities } from '../../../../src/iam/identity/identities.ts';
import { computePartMac, signContent } from '../../../../src/model/records/content-mac.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import { createOpener, readAll, slice } from './read-helpers.ts';

const { name, plaintext, systemRecords, objects } = JSON.parse(
  readFileSync(new URL('stored-format.json', import.meta.url), 'utf8'),
) as {
  name: string;
  plaintext: string;
  systemRecords: Record<string, unknown>;
  objects: ({ encryption: Encryption } & Record<'salt' | 'ciphertext' | 'etag' | 'checksum', string>)[];
};
const CUSTOMER_KEY = { key: Buffer.alloc(32, 7), md5: 'y4HAEFCYWuvAXWFTtA1Qpg==' };
const LEGACY_OBJECTS = objects.filter(({ encryption }) => encryption.algorithm === 'aes-256-ctr');

let documents: Documents;
let services: EncryptionServices;

beforeEach(async () => {
  const store = new MemoryObjects();
  documents = new Documents(store);
  services = createTestEncryption(store);
  for (const [id, value] of Object.entries(systemRecords))
    await documents.write(SYSTEM_PREFIX + id, value, { kind: 'none' });
});

async function open(encryption: Encryption): Promise<ObjectCipher> {
  const customerKey = encryption.kind === 'sse-c' ? CUSTOMER_KEY : null;
  return (await services.ciphers.open(name, encryption, customerKey)) as ObjectCipher;
}

test.each(objects)('reads $encryption.kind with $encryption.algorithm (%#)', async ({ salt, etag, ...stored }) => {
  const cipher = await open(stored.encryption);
  const ciphertext = Buffer.from(stored.ciphertext, 'base64');
  expect(cipher.decryptBytes(ciphertext, salt).toString()).toBe(plaintext);
  for (let offset = 0; offset < plaintext.length; offset++) {
    const range = { offset, length: Math.min(20, plaintext.length - offset) };
    const reader = cipher.decryptRange(createOpener(ciphertext, 7), plaintext.length, salt, range);
    expect(await readAll(reader)).toEqual(slice(Buffer.from(plaintext), range));
  }
  expect(isProtectedEtag(etag) ? await services.ciphers.revealEtag(name, etag) : etag).toBe('etag');
  expect(cipher.revealChecksum(stored.checksum)).toBe('checksum');
});

test.each(LEGACY_OBJECTS)('a new part of an AES-CTR upload with $encryption.kind is authenticated', async (stored) => {
  const [writer, reader] = [await open(stored.encryption), await open(stored.encryption)];
  const salt = 'a'.repeat(32);
  const ciphertext = writer.encryptBytes(Buffer.from(plaintext), salt);
  expect(reader.decryptBytes(ciphertext, salt).toString()).toBe(plaintext);
  expect(() => reader.decryptBytes(ciphertext.subarray(0, -1), salt)).toThrow('failed authentication');
  expect(reader.revealChecksum(writer.protectChecksum('checksum'))).toBe('checksum');
  expect(() => writer.encryptBytes(Buffer.from(plaintext), stored.salt)).toThrow('salt');
  expect(await writer.satisfies({ kind: 'sse-s3' })).toBe(false);
});

test('the MACs of versions and parts never change', async () => {
  const { encryption, salt, etag } = objects.at(-1) as (typeof objects)[0];
  const cipher = await open(encryption);
  const checksum = { algorithm: 'CRC32', type: 'COMPOSITE', value: 'checksum' } as const;
  const fields = { size: 43, etag, checksum, encryption };
  const upload = { kind: 'upload', uploadId: 'upload', manifestId: 'manifest', partCount: 2 } as const;
  expect([
    (await signContent(services.ciphers, name, { ...fields, data: { kind: 'body', salt } }, cipher)).mac,
    (await signContent(services.ciphers, name, { ...fields, data: upload }, null)).mac,
    computePartMac({ ...fields, number: 1, salt }, cipher),
  ]).toEqual([
    '1eefcaf626026821be65fd687b972c6129d07f4b245ce6ceba9bd096d1093aa0',
    'keyring:58268731b9a7413029a46e6273a3d0e8c1a0a03821dff302bf1911eb41af8e8e',
    '287982e96905362d18cac008d176a30e6f1cc44c407140a3129d8a3d7b404596',
  ]);
});

test('disabling a KMS key blocks the AES-CTR objects that name it', async () => {
  const { encryption } = LEGACY_OBJECTS.find((stored) => stored.encryption.kind === 'sse-kms') as (typeof objects)[0];
  await services.kmsKeys.create('blue');
  await open(encryption);
  await services.kmsKeys.setEnabled('blue', false);
  await expect(open(encryption)).rejects.toMatchObject({ code: 'KmsKeyDisabled' });
});

test('reads an access key of release 0.2', async () => {
  const deps = { clock: new NodeClock(), random: new NodeRandom(), log: silentLog, rootKey: () => null };
  const identities = new Identities({ ...deps, documents, keyring: services.keyring });
  expect(await identities.findKey('anna-key')).toMatchObject({ secret: 'secret-of-anna', user: { name: 'anna' } });
});

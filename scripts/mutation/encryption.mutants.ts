import { createMutants, type Mutant } from './mutant.ts';

const CHUNK_TESTS = ['test/unit/model/encryption/chunked-gcm.test.ts'];
const CIPHER_TESTS = ['test/unit/model/encryption/ciphers.test.ts', 'test/unit/model/encryption/stored-format.test.ts'];
const KEY_SERVICE_TESTS = ['test/simulation/cluster/security/key-service.slow.test.ts'];
const KEYRING_TESTS = ['test/unit/iam/identity/keyring.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/model/encryption/chunked-gcm.ts', CHUNK_TESTS, [
    ['tags are not verified', 'decipher.final();', ''],
    ['an empty body is not verified', 'range.length === 0 && size > 0', 'range.length === 0'],
  ]),
  ...createMutants('src/common/encoding/chunk-cipher.ts', CHUNK_TESTS, [
    ['chunks can be reordered', 'nonce.writeUIntBE(index,', 'nonce.writeUIntBE(0,'],
    ['a body can be truncated', 'Number(isFinal)', '0'],
  ]),
  ...createMutants('src/model/encryption/ciphers.ts', CIPHER_TESTS, [
    ['parts share a key', "this.#objectKey, salt, 'body'", "this.#objectKey, '', 'body'"],
    ['the ETag of SSE-C is an MD5', "if (this.encryption.kind === 'sse-s3') return md5;", 'return md5;'],
    ['AES-CTR objects ignore a disabled key', 'await kmsKeys.rejectIfDisabled(encryption.keyId);', ';'],
  ]),
  ...createMutants('src/model/encryption/key-service-client.ts', KEY_SERVICE_TESTS, [
    ['an unwrapped key never expires', 'entry.lease !== null && ageMs < this.cacheMs', 'entry.lease !== null'],
    ['a wrapping is not verified', 'await this.unwrap(computeKeyId(key), ciphertext);', ';'],
    ['an unwrapped key is not verified', 'computeKeyId(key) !== id', 'false'],
    ['requests wait for a failed key service', 'this.#getFailureAgeMs() >= FAIL_FAST_MS', 'true'],
  ]),
  ...createMutants('src/model/encryption/sse-key.ts', KEY_SERVICE_TESTS, [
    [
      'a node without Vault uses the master key',
      'this.#deps.isOnline !== true) return null',
      'this.serviceId === null) return null',
    ],
    ['a move keeps an exposed version current', '|| (isExternal && !record.isExternal)', ''],
  ]),
  ...createMutants('src/model/encryption/sse-key-admin.ts', KEY_SERVICE_TESTS, [
    ['a move leaves out the KMS keys', 'await kmsKeys.wrapAll();', ';'],
  ]),
  ...createMutants('src/model/encryption/kms-keys.ts', CIPHER_TESTS, [
    ['a disabled key is usable', 'key?.isEnabled === false', 'false'],
    ['rotation drops old versions', '[...key.versions, material]', '[material]'],
  ]),
  ...createMutants(
    'src/model/encryption/external-key.ts',
    ['test/unit/model/encryption/external-key.test.ts'],
    [
      ['any external key is used', 'fingerprint === this.id?.fingerprint', 'true'],
      ['a node replaces the external key', 'record.isEnabled || this.#has(record)', 'this.#has(record)'],
      ['a disabled external key is usable', '&& !record.isEnabled', '&& false'],
    ],
  ),
  ...createMutants('src/iam/identity/keyring.ts', KEYRING_TESTS, [
    ['decryption creates a keyring', "use === 'encrypt' &&", ''],
    ['a lost keyring is replaced', 'of [KEY_PREFIX, KMS_KEY_PREFIX, MASTER_KEY_IDS_NAME]', 'of []'],
  ]),
  ...createMutants(
    'src/model/encryption/kms-keys.ts',
    ['test/unit/model/encryption/ciphers.test.ts'],
    [
      ['creating a KMS key replaces its material', "{ kind: 'absent' }, options", "{ kind: 'none' }, options"],
      [
        'any KMS key is created on first use',
        'if (isDefault) await this.#insert(DEFAULT_KMS_KEY_ID); return isDefault;',
        'await this.#insert(toKeyName(id)); return true;',
      ],
    ],
  ),
  ...createMutants(
    'src/iam/identity/keyring.ts',
    ['test/unit/iam/identity/keyring.test.ts'],
    [
      [
        'a concurrent creation replaces the master key',
        "keyring, { kind: 'absent' }, { f",
        "keyring, { kind: 'none' }, { f",
      ],
      ['a revoked first secret is used', '!this.isLoaded && isActiveKeyRevoked(stored, wrappingKeys())', 'false'],
    ],
  ),
];

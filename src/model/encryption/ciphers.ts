/**
 * The keys of server-side encryption. All labels are part of the stored format.
 *
 *   data key     random and wrapped by the master key (SSE-S3) or a KMS key (SSE-KMS), or the customer's key (SSE-C)
 *   object key   derived from the data key, the object's name and the nonce; protects checksums and derives ETags
 *   body key     derived from the object key and a salt; encrypts one body or part
 *   name key     derived from the object's name and the master key or customer's key; the same for every write,
 *                and the key of all MACs
 *
 * An external key (external-key.ts) takes the place of both the master key and the KMS key. The SSE key (sse-key.ts)
 * wraps the data keys of SSE-S3. Name keys do not depend on it, so that listings and conditions need no key service.
 */
import { hash, hkdfSync } from 'node:crypto';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { BodyReader, ByteRange } from '../../common/domain/registers/object-operation.ts';
import type { Random } from '../../common/ports/random.ts';
import { deriveKey, unwrap, wrap } from '../../iam/identity/key-wrapping.ts';
import type { Keyring } from '../../iam/identity/keyring.ts';
import { appendKeyId, FIRST_KEY_ID, splitKeyId } from '../../iam/identity/stored-keyring.ts';
import { decryptBytes, decryptRange, encryptBytes } from './chunked-gcm.ts';
import type { ExternalKey } from './external-key.ts';
import { findExposure, type DriveExposure } from './key-protection.ts';
import { DEFAULT_KMS_KEY_ID, isCoveredBy, isSameKey, type KmsKeys } from './kms-keys.ts';
import {
  createCtrDecipher,
  decryptCtrReader,
  getLegacyWrappingContext,
  isLegacySalt,
  type CtrDecipher,
} from './legacy/legacy-ctr.ts';
import {
  isProtectedEtag,
  CIPHER_KEY_BYTES,
  PROTECTED_ETAG_PREFIX,
  CIPHER_SALT_BYTES,
  type Ciphers,
  type CustomerKey,
  type Encryption,
  type EncryptionRequest,
  type ExternalKeyId,
  type ManagedKey,
  type ObjectCipher,
} from './object-cipher.ts';

export interface KeyringCiphersDeps {
  readonly keyring: Keyring;
  readonly kmsKeys: KmsKeys;
  /** If absent, no external key is looked for. */
  readonly externalKey?: ExternalKey | undefined;
  /** Whether the default KMS key encrypts the objects for which neither the request nor the bucket selects any. */
  readonly encryptsAll?: boolean | undefined;
  /** Absent in offline tools, which only decrypt. */
  readonly drives?: DriveExposure | undefined;
  readonly random: Random;
}

interface CipherKeys {
  readonly dataKey: Buffer;
  readonly nameKey: Buffer;
  /**
   * False if a new data key would be wrapped with a newer key version, or with an external key. A function if the
   * result takes a quorum, which a read must not wait for.
   */
  readonly isNewest: boolean | (() => Promise<boolean>);
  readonly opId?: string | null;
}

const ALGORITHM = 'aes-256-gcm';
const ETAG_HEX_DIGITS = 32;
/** A stored ETag under an external key ends with this character, which base64 lacks, and the key's fingerprint. */
const FINGERPRINT_SEPARATOR = '.';

export class KeyringCiphers implements Ciphers {
  readonly #deps: KeyringCiphersDeps;

  constructor(deps: KeyringCiphersDeps) {
    this.#deps = deps;
  }

  applyDefaults(selected: EncryptionRequest | null): EncryptionRequest | null {
    const { externalKey, encryptsAll = false } = this.#deps;
    const isDefaultKey =
      selected === null ? encryptsAll : selected.kind === 'sse-kms' && selected.keyId === DEFAULT_KMS_KEY_ID;
    if (!isDefaultKey) return selected;
    if (externalKey?.id) return { kind: 'sse-kms', keyId: `arn:aws:kms:${externalKey.id.name}` };
    return selected ?? { kind: 'sse-kms', keyId: DEFAULT_KMS_KEY_ID };
  }

  async findKeyProblem(request: EncryptionRequest | null, existing: ManagedKey | null): Promise<string | null> {
    const { kmsKeys, drives } = this.#deps;
    const key = request && this.applyDefaults(request);
    if (drives === undefined || key === null || key.kind === 'sse-c') return null;
    // Automatic encryption is an existing default only if its key is already in use.
    const current = this.applyDefaults(existing);
    if (current?.kind === key.kind && isSameKey(key, current) && (existing !== null || (await kmsKeys.has(key))))
      return null;
    return await findExposure(kmsKeys, drives, key);
  }

  async create(name: string, request: EncryptionRequest, opId: string | null = null): Promise<ObjectCipher> {
    const { random } = this.#deps;
    if (request.kind === 'sse-c') {
      const { key } = request.customerKey;
      const nonce = random.hex(CIPHER_SALT_BYTES);
      const encryption = { kind: 'sse-c', nonce, keyCheck: deriveKeyCheck(key, nonce), algorithm: ALGORITHM } as const;
      return new DataKeyCipher(name, encryption, { ...deriveCustomerKeys(name, key), opId }, random);
    }
    const { kmsKeys } = this.#deps;
    const external = await kmsKeys.selectExternalKey(request);
    // The master key comes first, so that the other keys are at least as new.
    const masterKeyId = external ? FIRST_KEY_ID : await this.#getCurrentKeyId();
    const kmsKey = request.kind === 'sse-kms' && !external ? await kmsKeys.getMaterial(request.keyId, null) : null;
    const nameKey = await (external ? this.#getExternalNameKey(external, name) : this.#getNameKey(masterKeyId, name));
    const sseKey = request.kind === 'sse-s3' && !external ? await kmsKeys.sseKey.deriveCurrent('data keys') : null;
    const dataKey = Buffer.from(random.hex(CIPHER_KEY_BYTES), 'hex');
    const wrappedKey = wrap(
      deriveKey((kmsKey ?? sseKey)?.key ?? nameKey, 'wrapping', name),
      dataKey,
      'data key',
      random,
    );
    const encryption: Encryption = {
      ...toManagedKey(request),
      wrappedKey,
      ...(kmsKey !== null && { keyVersion: kmsKey.version }),
      ...(sseKey !== null && { sseKeyId: sseKey.id }),
      ...(masterKeyId !== FIRST_KEY_ID && { masterKeyId }),
      ...(external && { externalKey: { name: external.name, fingerprint: external.fingerprint } }),
      algorithm: ALGORITHM,
    };
    return new DataKeyCipher(name, encryption, { dataKey, nameKey, isNewest: true, opId }, random);
  }

  async open(
    name: string,
    encryption: Encryption | null,
    customerKey: CustomerKey | null,
  ): Promise<ObjectCipher | null> {
    const { random } = this.#deps;
    if (encryption?.kind === 'sse-c') {
      if (customerKey === null || !isCorrectKey(encryption, customerKey))
        throw new ModelError('InvalidRequest', 'The object is encrypted with SSE-C. Provide the correct customer key.');
      return new DataKeyCipher(name, encryption, deriveCustomerKeys(name, customerKey.key), random);
    }
    if (customerKey !== null)
      throw new ModelError('InvalidRequest', 'The SSE-C parameters are not applicable to this object.');
    if (encryption === null) return null;
    return new DataKeyCipher(name, encryption, await this.#unwrapKeys(name, encryption), random);
  }

  async revealEtag(name: string, stored: string): Promise<string> {
    const { text, keyId } = splitKeyId(stored);
    const [digest = '', fingerprint] = text.split(FINGERPRINT_SEPARATOR);
    const nameKey =
      fingerprint === undefined
        ? await this.#findNameKey(keyId, name)
        : this.#deps.externalKey?.derive(fingerprint, 'name', name);
    return nameKey ? revealDigest(nameKey, digest, 'ETag') : hash('sha256', stored, 'hex').slice(0, ETAG_HEX_DIGITS);
  }

  async protectEtag(name: string, etag: string): Promise<string | null> {
    const { keyring, random } = this.#deps;
    if (!keyring.isConfigured) return null;
    const keyId = await this.#getCurrentKeyId();
    return appendKeyId(protectDigest(await this.#getNameKey(keyId, name), etag, 'ETag', random), keyId);
  }

  async authenticate(name: string, text: string, stored?: string): Promise<string | null> {
    if (!this.#deps.keyring.isConfigured) return null;
    const keyId = stored === undefined ? await this.#getCurrentKeyId() : splitKeyId(stored).keyId;
    return appendKeyId(computeMac(await this.#getNameKey(keyId, name), text), keyId);
  }

  async #unwrapKeys(name: string, encryption: Encryption & ManagedKey): Promise<CipherKeys> {
    const { keyring, kmsKeys, externalKey } = this.#deps;
    if (encryption.externalKey !== undefined) {
      const nameKey = await this.#getExternalNameKey(encryption.externalKey, name);
      return { dataKey: unwrapDataKey(nameKey, name, encryption.wrappedKey), nameKey, isNewest: true };
    }
    const { masterKeyId = FIRST_KEY_ID } = encryption;
    const nameKey = await this.#getNameKey(masterKeyId, name);
    if (encryption.algorithm === 'aes-256-ctr') {
      if (encryption.kind === 'sse-kms') await kmsKeys.rejectIfDisabled(encryption.keyId);
      const hex = await keyring.decrypt(encryption.wrappedKey, getLegacyWrappingContext(name, encryption));
      return { dataKey: Buffer.from(hex, 'hex'), nameKey, isNewest: false };
    }
    const { wrappedKey, keyVersion = 0, sseKeyId } = encryption;
    const kmsKey = encryption.kind === 'sse-kms' ? await kmsKeys.getMaterial(encryption.keyId, keyVersion) : null;
    const sseKey = sseKeyId === undefined ? null : await kmsKeys.sseKey.derive(sseKeyId, 'data keys');
    const dataKey = unwrapDataKey(kmsKey?.key ?? sseKey ?? nameKey, name, wrappedKey);
    const isSuperseded = externalKey?.id ? isCoveredBy(encryption, externalKey.id.name) : false;
    const isNewest = async (): Promise<boolean> =>
      masterKeyId === (await this.#getCurrentKeyId()) &&
      (kmsKey?.isNewest ?? (await kmsKeys.sseKey.isCurrent(sseKeyId)));
    return { dataKey, nameKey, isNewest: !isSuperseded && isNewest };
  }

  #getExternalNameKey(id: ExternalKeyId, name: string): Promise<Buffer> {
    return assertDefined(this.#deps.externalKey, 'the external key').deriveIfEnabled(id, 'name', name);
  }

  async #getCurrentKeyId(): Promise<string> {
    return (await this.#deps.keyring.getCurrentKey('encrypt')).id;
  }

  async #findNameKey(masterKeyId: string, name: string): Promise<Buffer | null> {
    const masterKey = await this.#deps.keyring.findKey(masterKeyId);
    return masterKey && deriveKey(masterKey, 'name', name);
  }

  async #getNameKey(masterKeyId: string, name: string): Promise<Buffer> {
    const nameKey = await this.#findNameKey(masterKeyId, name);
    if (nameKey !== null) return nameKey;
    throw new ModelError('KmsKeyDisabled', 'The object is encrypted under a cluster secret that was lost.');
  }
}

class DataKeyCipher implements ObjectCipher {
  readonly encryption: Encryption;
  readonly #keys: CipherKeys;
  readonly #objectKey: Buffer;
  readonly #random: Random;

  constructor(name: string, encryption: Encryption, keys: CipherKeys, random: Random) {
    this.encryption = encryption;
    this.#keys = keys;
    this.#random = random;
    const nonce = 'nonce' in encryption ? encryption.nonce : '';
    this.#objectKey = deriveKey(keys.dataKey, 'object', name, 'iv' in encryption ? encryption.iv : nonce);
  }

  async satisfies(request: EncryptionRequest): Promise<boolean> {
    const { encryption } = this;
    const { isNewest } = this.#keys;
    if (encryption.algorithm !== ALGORITHM || !(typeof isNewest === 'boolean' ? isNewest : await isNewest()))
      return false;
    if (request.kind === 'sse-c')
      return encryption.kind === 'sse-c' && request.customerKey.key.equals(this.#keys.dataKey);
    if (request.kind === 'sse-kms') return encryption.kind === 'sse-kms' && request.keyId === encryption.keyId;
    return encryption.kind === 'sse-s3';
  }

  encryptBytes(plaintext: Buffer, salt: string): Buffer {
    return encryptBytes(this.deriveNewBodyKey(salt), plaintext);
  }

  deriveNewBodyKey(salt: string): Buffer {
    if (isLegacySalt(salt)) throw new Error(`A salt must have at least ${CIPHER_SALT_BYTES} random bytes in hex.`);
    return this.#deriveBodyKey(salt);
  }

  decryptBytes(ciphertext: Buffer, salt: string): Buffer {
    return this.#findCtrDecipher(salt, 0)?.update(ciphertext) ?? decryptBytes(this.#deriveBodyKey(salt), ciphertext);
  }

  decryptRange(open: (range: ByteRange) => BodyReader, size: number, salt: string, range: ByteRange): BodyReader {
    const decipher = this.#findCtrDecipher(salt, range.offset);
    return decipher === null
      ? decryptRange(this.#deriveBodyKey(salt), open, size, range)
      : decryptCtrReader(open(range), decipher);
  }

  deriveEtag(md5: string, role = ''): string {
    if (this.encryption.kind === 'sse-s3') return md5;
    const { nameKey, opId = null } = this.#keys;
    // The key differs between writes, so that equal ETags do not reveal equal plaintexts.
    const mac = opId === null ? deriveKey(this.#objectKey, 'ETag', role, md5) : deriveKey(nameKey, 'ETag', opId, md5);
    return mac.toString('hex').slice(0, ETAG_HEX_DIGITS);
  }

  protectEtag(etag: string): string {
    // Listings return the ETag of an SSE-C object without its key.
    if (this.encryption.kind === 'sse-c') return etag;
    const { externalKey, masterKeyId = FIRST_KEY_ID } = this.encryption;
    const stored = protectDigest(this.#keys.nameKey, etag, 'ETag', this.#random);
    return externalKey === undefined
      ? appendKeyId(stored, masterKeyId)
      : stored + FINGERPRINT_SEPARATOR + externalKey.fingerprint;
  }

  protectChecksum(value: string): string {
    return protectDigest(this.#objectKey, value, 'checksum', this.#random);
  }

  revealChecksum(stored: string): string {
    const isPlaintext = this.encryption.algorithm === 'aes-256-ctr' && !isProtectedEtag(stored);
    return isPlaintext ? stored : revealDigest(this.#objectKey, stored, 'checksum');
  }

  authenticate(text: string): string {
    return computeMac(this.#keys.nameKey, text);
  }

  #findCtrDecipher(salt: string, offset: number): CtrDecipher | null {
    const { encryption } = this;
    if (encryption.algorithm !== 'aes-256-ctr' || !isLegacySalt(salt)) return null;
    return createCtrDecipher(this.#keys.dataKey, encryption.iv, salt, offset);
  }

  #deriveBodyKey(salt: string): Buffer {
    return Buffer.from(hkdfSync('sha256', this.#objectKey, salt, 'body', CIPHER_KEY_BYTES));
  }
}

function unwrapDataKey(key: Buffer, name: string, wrappedKey: string): Buffer {
  const dataKey = unwrap(deriveKey(key, 'wrapping', name), wrappedKey, 'data key');
  if (dataKey === null) throw new DhtError('DHT_ERR_DATA_DAMAGED', "Cannot decrypt the object's data key.");
  return dataKey;
}

function deriveCustomerKeys(name: string, customerKey: Buffer): CipherKeys {
  return { dataKey: customerKey, nameKey: deriveKey(customerKey, 'name', name), isNewest: true };
}

function deriveKeyCheck(customerKey: Buffer, nonce: string): string {
  return deriveKey(customerKey, 'key check', nonce).toString('hex');
}

function isCorrectKey(encryption: Encryption & { readonly kind: 'sse-c' }, { key, md5 }: CustomerKey): boolean {
  return encryption.algorithm === 'aes-256-ctr'
    ? md5 === encryption.customerKeyMd5
    : deriveKeyCheck(key, encryption.nonce) === encryption.keyCheck;
}

function computeMac(nameKey: Buffer, text: string): string {
  return deriveKey(nameKey, 'MAC', text).toString('hex');
}

/** Drops the other properties of a bucket's default encryption, which must not be stored with each object. */
function toManagedKey(key: ManagedKey): ManagedKey {
  return key.kind === 'sse-s3' ? { kind: key.kind } : { kind: key.kind, keyId: key.keyId };
}

function protectDigest(key: Buffer, digest: string, label: string, random: Random): string {
  return PROTECTED_ETAG_PREFIX + wrap(deriveKey(key, 'digest'), Buffer.from(digest), label, random);
}

function revealDigest(key: Buffer, stored: string, label: string): string {
  const digest = unwrap(deriveKey(key, 'digest'), stored.slice(PROTECTED_ETAG_PREFIX.length), label);
  if (digest === null) throw new DhtError('DHT_ERR_DATA_DAMAGED', `Cannot decrypt the object's ${label}.`);
  return digest.toString();
}

/** The interface of server-side encryption. Source: [S3] "Protecting data with server-side encryption". */
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { BodyReader, ByteRange } from '../../common/domain/registers/object-operation.ts';

/** The length of data keys and of SSE-C keys. */
export const CIPHER_KEY_BYTES = 32;
export const CIPHER_SALT_BYTES = 16;

/** An SSE-C key from a request. */
export interface CustomerKey {
  readonly key: Buffer;
  /** Base64. */
  readonly md5: string;
}

/** Selects a server-managed key. */
export type ManagedKey = { readonly kind: 'sse-s3' } | { readonly kind: 'sse-kms'; readonly keyId: string };

export type EncryptionRequest = ManagedKey | { readonly kind: 'sse-c'; readonly customerKey: CustomerKey };

/** Identifies a key that is not stored (external-key.ts). */
export interface ExternalKeyId {
  readonly name: string;
  /** Hex. */
  readonly fingerprint: string;
}

/**
 * The data key is wrapped with `externalKey`, version `keyVersion` of the KMS key, version `sseKeyId` of the SSE key,
 * or else the master key.
 */
type WrappedKey = ManagedKey & {
  readonly wrappedKey: string;
  readonly keyVersion?: number;
  readonly sseKeyId?: string;
  /** The master key of the name key. Absent for the cluster's first. */
  readonly masterKeyId?: string;
  readonly externalKey?: ExternalKeyId;
};

/**
 * `nonce` makes the object's key unique, although the client reuses its own key. `keyCheck` is an HMAC of the nonce
 * that recognizes the client's key. With the key's MD5 instead, anyone could forge an AES-CTR record.
 * Both are hex.
 */
interface CustomerKeyCheck {
  readonly kind: 'sse-c';
  readonly nonce: string;
  readonly keyCheck: string;
}

/** How an object version or a multipart upload is encrypted. Part of the stored format. */
export type Encryption =
  | ((WrappedKey | CustomerKeyCheck) & { readonly algorithm: 'aes-256-gcm' })
  /**
   * Only read (legacy/legacy-ctr.ts), with ETags and checksums in plaintext. `iv` is hex. Parts that are added to such
   * a multipart upload use AES-GCM, and the length of a part's salt tells the two apart.
   */
  | ((WrappedKey | { readonly kind: 'sse-c'; readonly customerKeyMd5: string }) & {
      readonly algorithm: 'aes-256-ctr';
      readonly iv: string;
    });

/** Whether the key is in the cluster's records, unlike that of SSE-C and the static KMS key. */
export function hasStoredKey(encryption: Encryption | null): boolean {
  return encryption !== null && encryption.kind !== 'sse-c' && encryption.externalKey === undefined;
}

/**
 * The key of one object version or multipart upload. A `salt` is unique to each body or part, and contains
 * CIPHER_SALT_BYTES random bytes in hex. AES-CTR data has shorter ones (`isLegacySalt`).
 */
export interface ObjectCipher {
  readonly encryption: Encryption;
  /** Whether a new version could reuse this ciphertext, because it has the requested key and the current algorithm. */
  satisfies(request: EncryptionRequest): Promise<boolean>;
  encryptBytes(plaintext: Buffer, salt: string): Buffer;
  /** Returns the key with which a sealer encrypts a streamed body. */
  deriveNewBodyKey(salt: string): Buffer;
  /** @throws DhtError DHT_ERR_DATA_DAMAGED if the ciphertext was modified. */
  decryptBytes(ciphertext: Buffer, salt: string): Buffer;
  /**
   * Reads a plaintext range. The reader rejects with DHT_ERR_DATA_DAMAGED instead of returning modified data.
   *
   * @param size - Length of the whole plaintext in bytes.
   */
  decryptRange(open: (range: ByteRange) => BodyReader, size: number, salt: string, range: ByteRange): BodyReader;
  /**
   * Returns the ETag for a body's hex MD5: the MD5 itself for SSE-S3, and otherwise 32 hex digits of its HMAC.
   *
   * @param role - Distinguishes the parts of an upload, so that equal parts do not have equal HMACs.
   */
  deriveEtag(md5: string, role?: string): string;
  /** Returns the stored form of an ETag, which is encrypted except for SSE-C. `Ciphers.revealEtag` reverses it. */
  protectEtag(etag: string): string;
  /** Encrypts a checksum for storage. */
  protectChecksum(value: string): string;
  revealChecksum(stored: string): string;
  /** Returns a hex HMAC whose key is the same for every write of this object name with the same EncryptionRequest. */
  authenticate(text: string): string;
}

/** `name` is the object's full name, "bucket/key", to which keys are bound. */
export interface Ciphers {
  /** Returns the encryption of a new object, given what the request or else its bucket selects. */
  applyDefaults(selected: EncryptionRequest | null): EncryptionRequest | null;
  /**
   * Returns why new data must not get this encryption, with the steps that would allow it, or null if it may.
   *
   * @param existing - The bucket's present default, which stays usable so that its clients have no outage.
   */
  findKeyProblem(request: EncryptionRequest | null, existing: ManagedKey | null): Promise<string | null>;
  /**
   * Returns a cipher with a new data key.
   *
   * @param opId - Ciphers with the same operation ID derive the same ETags, so a retry reports the stored ETag.
   * @throws ModelError KmsKeyNotFound or KmsKeyDisabled; DhtError if the keyring or the key service is unavailable.
   */
  create(name: string, request: EncryptionRequest, opId?: string | null): Promise<ObjectCipher>;
  /**
   * Returns the cipher of stored data, or null if it is not encrypted.
   *
   * @throws ModelError InvalidRequest if the SSE-C key is missing, wrong or not applicable, or KmsKeyDisabled.
   */
  open(name: string, encryption: Encryption | null, customerKey: CustomerKey | null): Promise<ObjectCipher | null>;
  /**
   * Decrypts a stored ETag for which `isProtectedEtag` holds. If that needs a key which this node lacks,
   * returns an opaque ETag, so that the object can still be listed and deleted.
   */
  revealEtag(name: string, stored: string): Promise<string>;
  /** Encrypts ETags that a client sent, for `revealEtag`. Returns null without a cluster secret. */
  protectEtag(name: string, etag: string): Promise<string | null>;
  /**
   * Returns an HMAC under a key derived from the master key and the name, or null without a cluster secret.
   *
   * @param stored - An earlier result that is to be verified, whose master key is then used.
   */
  authenticate(name: string, text: string, stored?: string): Promise<string | null>;
}

/** @throws ModelError NotImplemented if `Ciphers.findKeyProblem` finds one. */
export async function requireProtectedKey(
  ciphers: Ciphers,
  request: EncryptionRequest,
  existing: ManagedKey | null,
): Promise<void> {
  const problem = await ciphers.findKeyProblem(request, existing);
  if (problem !== null) throw new ModelError('NotImplemented', problem);
}

/** Marks an encrypted ETag. No client can send it in an ETag of its own. */
export const PROTECTED_ETAG_PREFIX = '"';

export function isProtectedEtag(stored: string): boolean {
  return stored.startsWith(PROTECTED_ETAG_PREFIX);
}

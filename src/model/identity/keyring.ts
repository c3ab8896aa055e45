/**
 * Envelope encryption for stored secrets. SigV4 verification needs the secret itself, so a hash cannot be stored
 * instead. Secrets are encrypted with AES-256-GCM under a random master key, which is wrapped with a key derived from
 * the cluster secret. Rotating the cluster secret only rewraps the master key.
 */
import { createCipheriv, createDecipheriv } from 'node:crypto';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Documents } from '../documents/documents.ts';
import { KEYRING_NAME } from '../documents/reserved-names.ts';
import type { Random } from '../../common/ports/random.ts';

const ALGORITHM = 'aes-256-gcm';
const KEY_BYTES = 32;
const IV_BYTES = 12;
const TAG_BYTES = 16;

export interface KeyringDeps {
  readonly documents: Documents;
  readonly random: Random;
  /** 32-byte keys derived from the cluster secrets, the active one first. Empty if no secret is configured. */
  readonly wrappingKeys: () => readonly Buffer[];
}

export class Keyring {
  readonly #deps: KeyringDeps;
  #masterKey: Promise<Buffer> | null = null;

  constructor(deps: KeyringDeps) {
    this.#deps = deps;
  }

  /** Rewraps the master key under the active cluster secret, if it is still wrapped under a previous secret. */
  async rewrap(): Promise<void> {
    if ((await this.#deps.documents.read(KEYRING_NAME)) !== null) await this.#getMasterKey();
  }

  /**
   * Encrypts `text` to base64.
   *
   * @param context - Authenticated as associated data; decryption requires the same value.
   */
  async encrypt(text: string, context: string): Promise<string> {
    return encryptGcm(await this.#getMasterKey(), Buffer.from(text), context, this.#deps.random).toString('base64');
  }

  /**
   * Decrypts the result of `encrypt`.
   *
   * @throws DhtError DHT_ERR_DATA_DAMAGED if it is corrupt or was encrypted with another master key or context.
   */
  async decrypt(ciphertext: string, context: string): Promise<string> {
    const text = decryptGcm(await this.#getMasterKey(), Buffer.from(ciphertext, 'base64'), context);
    if (text === null) throw new DhtError('DHT_ERR_DATA_DAMAGED', `Cannot decrypt the secret of ${context}.`);
    return text.toString('utf8');
  }

  #getMasterKey(): Promise<Buffer> {
    this.#masterKey ??= this.#loadMasterKey().catch((error: unknown) => {
      this.#masterKey = null;
      throw error;
    });
    return this.#masterKey;
  }

  async #loadMasterKey(): Promise<Buffer> {
    const { documents, random, wrappingKeys } = this.#deps;
    const [activeKey, ...previousKeys] = wrappingKeys();
    if (activeKey === undefined)
      throw new DhtError(
        'DHT_ERR_SECRET_NEEDED',
        'Access keys and server-side encryption require a cluster secret. Set --cluster-secret-file on each ' + 'node.',
      );
    for (;;) {
      const document = await documents.read(KEYRING_NAME);
      if (document === null) {
        const key = Buffer.from(random.hex(KEY_BYTES), 'hex');
        const wrappedKey = encryptGcm(activeKey, key, KEYRING_NAME, random).toString('base64');
        if (await documents.write(KEYRING_NAME, { key: wrappedKey }, { kind: 'absent' })) return key;
        continue;
      }
      const wrappedKey = Buffer.from(String((document.value as { readonly key?: unknown }).key), 'base64');
      const key = decryptGcm(activeKey, wrappedKey, KEYRING_NAME);
      if (key !== null) return key;
      for (const secret of previousKeys) {
        const masterKey = decryptGcm(secret, wrappedKey, KEYRING_NAME);
        if (masterKey === null) continue;
        const value = { key: encryptGcm(activeKey, masterKey, KEYRING_NAME, random).toString('base64') };
        await documents.write(KEYRING_NAME, value, { kind: 'version', versions: [document.version] });
        return masterKey;
      }
      throw new DhtError(
        'DHT_ERR_SECRET_NEEDED',
        'The keyring is wrapped with a previous cluster secret. Temporarily add that secret as the second line ' +
          'of --cluster-secret-file.',
      );
    }
  }
}

/** Returns the IV, the authentication tag and the ciphertext, concatenated. */
function encryptGcm(key: Buffer, bytes: Buffer, context: string, random: Random): Buffer {
  const iv = Buffer.from(random.hex(IV_BYTES), 'hex');
  const cipher = createCipheriv(ALGORITHM, key, iv).setAAD(Buffer.from(context));
  const ciphertext = Buffer.concat([cipher.update(bytes), cipher.final()]);
  return Buffer.concat([iv, cipher.getAuthTag(), ciphertext]);
}

function decryptGcm(key: Buffer, ciphertext: Buffer, context: string): Buffer | null {
  if (ciphertext.length < IV_BYTES + TAG_BYTES) return null;
  const decipher = createDecipheriv(ALGORITHM, key, ciphertext.subarray(0, IV_BYTES), { authTagLength: TAG_BYTES })
    .setAAD(Buffer.from(context))
    .setAuthTag(ciphertext.subarray(IV_BYTES, IV_BYTES + TAG_BYTES));
  try {
    return Buffer.concat([decipher.update(ciphertext.subarray(IV_BYTES + TAG_BYTES)), decipher.final()]);
  } catch {
    return null;
  }
}

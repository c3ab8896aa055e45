/**
 * Envelope encryption for stored secrets. SigV4 verification needs the secret itself, so a hash cannot be stored
 * instead. Secrets are encrypted with AES-256-GCM under a random master key, which is wrapped with a key derived from
 * the cluster secret. Rotating the cluster secret only rewraps the master key.
 */
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Random } from '../../common/ports/random.ts';
import type { Document, Documents } from '../documents/documents.ts';
import { KEY_PREFIX, KEYRING_NAME, KMS_KEY_PREFIX } from '../documents/reserved-names.ts';
import { deriveKey, unwrap, wrap } from './key-wrapping.ts';

const MASTER_KEY_BYTES = 32;
/** The associated data of the wrapped master key. Stored keyrings depend on it. */
const MASTER_KEY_CONTEXT = '\0vault';

export interface KeyringDeps {
  readonly documents: Documents;
  readonly random: Random;
  /** 32-byte keys derived from the cluster secrets, the active one first. Empty if no secret is configured. */
  readonly wrappingKeys: () => readonly Buffer[];
}

/** Only an encryption may create the master key. A new key would not decrypt anything, and would hide the loss. */
export type KeyUse = 'encrypt' | 'decrypt';

/**
 * Every method throws DhtError: DHT_ERR_SECRET_NEEDED without the right cluster secret, DHT_ERR_DATA_DAMAGED if the
 * master key is lost, or another code if no quorum is available.
 */
export class Keyring {
  readonly #deps: KeyringDeps;
  readonly #pendingLoads = new Map<KeyUse, Promise<Buffer>>();
  #masterKey: Buffer | null = null;

  constructor(deps: KeyringDeps) {
    this.#deps = deps;
  }

  /** Whether this node has a secret to wrap the master key with. If not, nothing can be encrypted. */
  get isConfigured(): boolean {
    return this.#deps.wrappingKeys().length > 0;
  }

  /** Rewraps the master key under the active cluster secret, if it is still wrapped under a previous secret. */
  async rewrap(): Promise<void> {
    if ((await this.#deps.documents.read(KEYRING_NAME)) !== null) await this.#getMasterKey('decrypt');
  }

  /**
   * Encrypts `text` to base64.
   *
   * @param context - Authenticated as associated data; decryption requires the same value.
   */
  async encrypt(text: string, context: string): Promise<string> {
    return wrap(await this.#getMasterKey('encrypt'), Buffer.from(text), context, this.#deps.random);
  }

  /**
   * Decrypts the result of `encrypt`.
   *
   * @throws DhtError DHT_ERR_DATA_DAMAGED if it is corrupt or was encrypted with another master key or context.
   */
  async decrypt(ciphertext: string, context: string): Promise<string> {
    const text = unwrap(await this.#getMasterKey('decrypt'), ciphertext, context);
    if (text === null) throw new DhtError('DHT_ERR_DATA_DAMAGED', `Cannot decrypt the secret of ${context}.`);
    return text.toString('utf8');
  }

  /** Derives a 32-byte key from the master key. The same labels give the same key on every node. */
  async derive(use: KeyUse, ...labels: readonly string[]): Promise<Buffer> {
    return deriveKey(await this.#getMasterKey(use), ...labels);
  }

  #getMasterKey(use: KeyUse): Buffer | Promise<Buffer> {
    if (this.#masterKey !== null) return this.#masterKey;
    const load =
      this.#pendingLoads.get(use) ??
      this.#loadMasterKey(use)
        .then((key) => (this.#masterKey = key))
        .finally(() => this.#pendingLoads.delete(use));
    this.#pendingLoads.set(use, load);
    return load;
  }

  async #loadMasterKey(use: KeyUse): Promise<Buffer> {
    const { documents, wrappingKeys } = this.#deps;
    const [activeKey, ...previousKeys] = wrappingKeys();
    if (activeKey === undefined)
      throw new DhtError(
        'DHT_ERR_SECRET_NEEDED',
        'Access keys and server-side encryption require a cluster secret. Set --cluster-secret-file on each node.',
      );
    let document = await documents.read(KEYRING_NAME);
    if (document === null) {
      if (use === 'encrypt') await this.#createMasterKey(activeKey);
      // Another node may have created the keyring meanwhile.
      document = await documents.read(KEYRING_NAME);
    }
    if (document === null)
      throw new DhtError('DHT_ERR_DATA_DAMAGED', 'The keyring is missing, but stored secrets depend on it.');
    return await this.#unwrapMasterKey(document, activeKey, previousKeys);
  }

  /** Does nothing if a master key exists, or if stored keys show that one has existed. */
  async #createMasterKey(activeKey: Buffer): Promise<void> {
    const { documents, random } = this.#deps;
    for (const prefix of [KEY_PREFIX, KMS_KEY_PREFIX])
      if ((await documents.listNames(prefix, { limit: 1 })).length > 0) return;
    const key = wrap(activeKey, Buffer.from(random.hex(MASTER_KEY_BYTES), 'hex'), MASTER_KEY_CONTEXT, random);
    // Revoking a root key or disabling the default KMS key can be the first use of the keyring.
    await documents.write(KEYRING_NAME, { key }, { kind: 'absent' }, { freesSpace: true });
  }

  async #unwrapMasterKey(document: Document, activeKey: Buffer, previousKeys: readonly Buffer[]): Promise<Buffer> {
    const { documents, random } = this.#deps;
    const wrappedKey = String((document.value as { readonly key?: unknown }).key);
    const key = unwrap(activeKey, wrappedKey, MASTER_KEY_CONTEXT);
    if (key !== null) return key;
    for (const previousKey of previousKeys) {
      const masterKey = unwrap(previousKey, wrappedKey, MASTER_KEY_CONTEXT);
      if (masterKey === null) continue;
      const value = { key: wrap(activeKey, masterKey, MASTER_KEY_CONTEXT, random) };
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

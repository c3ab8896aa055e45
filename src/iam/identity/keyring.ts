/**
 * Envelope encryption for stored secrets. SigV4 verification needs the secret itself, so a hash cannot be stored
 * instead. Secrets are encrypted with AES-256-GCM under a random master key, which is wrapped with a key derived from
 * the cluster secret (stored-keyring.ts). Every ciphertext names its master key, so replacing that rewrites nothing.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { Random } from '../../common/ports/random.ts';
import { ifUnchanged, type Document, type Documents } from '../../documents/documents.ts';
import {
  FORMER_MASTER_KEY_PREFIX,
  KEY_PREFIX,
  KEYRING_NAME,
  KMS_KEY_PREFIX,
  MASTER_KEY_IDS_NAME,
} from '../../documents/reserved-names.ts';
import { deriveKey, unwrap, wrap } from './key-wrapping.ts';
import {
  appendKeyId,
  buildKeyring,
  FIRST_KEY_ID,
  identifyMasterKey,
  isAbandoned,
  isActiveKeyRevoked,
  isWrappingKeyRevoked,
  planFirstWrap,
  planKeyReplacement,
  planReset,
  planRestoration,
  planRotation,
  splitKeyId,
  unwrapKeys,
  wrapKeys,
  type MasterKey,
  type MasterKeys,
  type StoredKeyring,
  type WrappedKeys,
} from './stored-keyring.ts';

const MASTER_KEY_BYTES = 32;
const FORMER_KEY_CONTEXT = '\0former-master-key';

export interface KeyringDeps {
  readonly documents: Documents;
  readonly random: Random;
  /** 32-byte keys derived from the cluster secrets, the active one first. Empty if no secret is configured. */
  readonly wrappingKeys: () => readonly Buffer[];
  /** Keys that may have wrapped the master key before the cluster had a secret. They are used only to unwrap it. */
  readonly formerKeys?: () => readonly Buffer[];
  /** Leaves the master key wrapped as it is, for registers that cannot be written. */
  readonly isReadOnly?: boolean;
  /** Runs before the cluster gets its first master key. If it fails, none is created. */
  readonly beforeCreate?: () => Promise<void>;
}

interface LoadedKeyring {
  readonly stored: StoredKeyring;
  readonly masterKeys: MasterKeys;
}

/** A result of `encrypt`, with the context that decrypts it. */
export interface StoredSecret {
  readonly ciphertext: string;
  readonly context: string;
}

/** Only an encryption may create the master key. A new key would not decrypt anything, and would hide the loss. */
export type KeyUse = 'encrypt' | 'decrypt';

/**
 * Every method throws DhtError: DHT_ERR_SECRET_NEEDED without the right cluster secret, DHT_ERR_DATA_DAMAGED if the
 * master key is lost, or another code if no quorum is available.
 */
export class Keyring {
  readonly #deps: KeyringDeps;
  readonly #pendingLoads = new Map<KeyUse, Promise<LoadedKeyring>>();
  #loaded: LoadedKeyring | null = null;

  constructor(deps: KeyringDeps) {
    this.#deps = deps;
  }

  /** Whether this node has a secret to wrap the master key with. If not, nothing can be encrypted. */
  get isConfigured(): boolean {
    return this.#deps.wrappingKeys().length > 0;
  }

  /** The properties below are false until the keyring has been loaded. */
  get isLoaded(): boolean {
    return this.#loaded !== null;
  }

  /** Whether a revoked secret, together with an old drive, still yields the current master key. */
  get isExposed(): boolean {
    return this.#loaded?.stored.isExposed === true;
  }

  /** Whether the drives must not keep the cluster secret in plaintext. */
  get isProtected(): boolean {
    return this.#loaded?.stored.isProtected === true;
  }

  /** Whether a rotation has replaced this node's second secret. */
  get isSecondSecretRevoked(): boolean {
    const [, second] = this.#deps.wrappingKeys();
    return second !== undefined && this.isRevoked(second);
  }

  isRevoked(wrappingKey: Buffer): boolean {
    return this.#loaded !== null && isWrappingKeyRevoked(this.#loaded.stored, wrappingKey);
  }

  /** Wraps the master key with the configured secrets, and revokes an older one that is no longer configured. */
  async rewrap(): Promise<void> {
    if ((await this.#deps.documents.read(KEYRING_NAME)) !== null) await this.#get('decrypt');
  }

  async reload(): Promise<void> {
    await this.#load('decrypt');
  }

  /** Creates the keyring if the cluster has never had one, and records that it has, so that a loss is noticed. */
  async establish(): Promise<void> {
    const ids = (await this.#get('encrypt')).masterKeys.map(({ key }) => identifyMasterKey(key));
    const recorded = await this.#readKeyIds();
    if (!ids.every((id) => recorded.includes(id)))
      await this.#deps.documents.write(MASTER_KEY_IDS_NAME, { ids }, { kind: 'none' }, { freesSpace: true });
  }

  /** Replaces an exposed master key. */
  async replaceExposedKey(): Promise<void> {
    if (!this.isExposed) return;
    await this.#update(planKeyReplacement);
    await this.establish();
  }

  /** Sets `isProtected` permanently. */
  async requireProtection(): Promise<void> {
    await this.#deps.documents.update(KEYRING_NAME, ({ value }) =>
      (value as StoredKeyring).isProtected === true ? null : { ...(value as StoredKeyring), isProtected: true },
    );
    await this.reload();
  }

  /**
   * Abandons the master keys, which this node's secret does not unwrap, and generates a new one. Deletes nothing.
   *
   * @param storedKeys - The wrapping keys of the secrets on this node's drive.
   * @throws DhtError DHT_ERR_CONFLICT if the secret is not a new one.
   */
  async reset(storedKeys: readonly Buffer[]): Promise<void> {
    const { documents, random } = this.#deps;
    const keys = this.#requireWrappingKeys();
    const document = await documents.read(KEYRING_NAME);
    if (document === null || this.unwrapExported(document.value as StoredKeyring, storedKeys) !== null)
      throw new DhtError(
        'DHT_ERR_CONFLICT',
        'The cluster secret is not lost: this node has it in its settings, or in the file cluster-secret on its ' +
          'drive. Nothing was changed.',
      );
    const stored = document.value as StoredKeyring;
    if (keys.some((key) => isWrappingKeyRevoked(stored, key)))
      throw new DhtError('DHT_ERR_CONFLICT', 'This cluster secret has been revoked. Use its successor, or a new one.');
    const keyring = buildKeyring(planReset(stored, this.#generateKey(), keys), random);
    await documents.write(KEYRING_NAME, keyring, ifUnchanged(document));
    await this.reload();
  }

  /**
   * Encrypts `text` to base64, followed by the ID of the master key.
   *
   * @param context - Authenticated as associated data; decryption requires the same value.
   */
  async encrypt(text: string, context: string): Promise<string> {
    const { id, key } = await this.getCurrentKey('encrypt');
    return appendKeyId(wrap(key, Buffer.from(text), context, this.#deps.random), id);
  }

  /**
   * Decrypts the result of `encrypt`. A secret from before a `reset` reads as 64 unguessable hex digits, so that it
   * authenticates no request, and can be replaced like any wrong secret.
   *
   * @throws DhtError DHT_ERR_DATA_DAMAGED if it is corrupt or was encrypted with another master key or context.
   */
  async decrypt(ciphertext: string, context: string): Promise<string> {
    const { text, keyId } = splitKeyId(ciphertext);
    const key = await this.findKey(keyId);
    if (key === null) return (await this.derive('decrypt', 'lost secret', context, text)).toString('hex');
    const plaintext = unwrap(key, text, context);
    if (plaintext === null) throw new DhtError('DHT_ERR_DATA_DAMAGED', `Cannot decrypt the secret of ${context}.`);
    return plaintext.toString('utf8');
  }

  /** Says which master key protects a result of `encrypt`. Only a key under the current one may protect new data. */
  async classify(ciphertext: string): Promise<'current' | 'previous' | 'abandoned'> {
    const { keyId } = splitKeyId(ciphertext);
    if ((await this.findKey(keyId)) === null) return 'abandoned';
    return keyId === (await this.getCurrentKey('encrypt')).id ? 'current' : 'previous';
  }

  /** Derives a 32-byte key from the current master key. The same labels give the same key on every node. */
  async derive(use: KeyUse, ...labels: readonly string[]): Promise<Buffer> {
    return deriveKey((await this.getCurrentKey(use)).key, ...labels);
  }

  async getCurrentKey(use: KeyUse): Promise<MasterKey> {
    return (await this.#getLatest(use)).masterKeys[0];
  }

  /** Returns the master key with this ID, or null if a `reset` has abandoned it. */
  async findKey(id: string): Promise<Buffer | null> {
    const find = ({ masterKeys, stored }: LoadedKeyring): Buffer | null | undefined =>
      masterKeys.find((it) => it.id === id)?.key ?? (isAbandoned(stored, id) ? null : undefined);
    const cached = find(await this.#get('decrypt'));
    const key = cached === undefined ? find(await this.#load('decrypt')) : cached;
    if (key === undefined) throw new DhtError('DHT_ERR_DATA_DAMAGED', `The keyring lacks the master key "${id}".`);
    return key;
  }

  /** Returns the current master key, and all of them wrapped with each configured secret that is not revoked. */
  async export(): Promise<{ readonly masterKey: Buffer; readonly wrapped: WrappedKeys }> {
    const { masterKeys } = await this.#getLatest('encrypt');
    const keys = this.#deps.wrappingKeys().filter((key) => !this.isRevoked(key));
    return { masterKey: masterKeys[0].key, wrapped: wrapKeys(masterKeys, keys, this.#deps.random) };
  }

  /** Reverses `export` with the given wrapping keys or this node's own. Returns null if none fits. */
  unwrapExported(exported: WrappedKeys, keys: readonly Buffer[]): MasterKeys | null {
    const { wrappingKeys, formerKeys } = this.#deps;
    return unwrapKeys(exported, [...keys, ...wrappingKeys(), ...(formerKeys?.() ?? [])]);
  }

  /** Whether this is the master key or a former one. */
  async hasMasterKey(key: Buffer): Promise<boolean> {
    const { documents } = this.#deps;
    if ((await documents.read(KEYRING_NAME)) === null) return false;
    const { masterKeys } = await this.#getLatest('decrypt');
    return masterKeys.some((it) => it.key.equals(key)) || (await documents.read(toFormerKeyName(key))) !== null;
  }

  /**
   * Makes these the master keys if the keyring is missing. Otherwise keeps the first as a former master key, because
   * existing data depends on the present ones.
   *
   * @param sample - A stored secret, if there is any. A missing keyring is replaced only by the cluster's own keys.
   */
  async importMasterKeys(imported: MasterKeys, sample: StoredSecret | null): Promise<void> {
    const { documents, wrappingKeys, random } = this.#deps;
    const [{ key }] = imported;
    const masterKeys = this.#loaded?.masterKeys ?? imported;
    const ids = this.#loaded?.masterKeys.map((it) => identifyMasterKey(it.key)) ?? (await this.#readKeyIds());
    const decryptsSample = (it: MasterKey): boolean =>
      sample === null || unwrap(it.key, splitKeyId(sample.ciphertext).text, sample.context) !== null;
    const fits = ids.length > 0 ? ids.includes(identifyMasterKey(key)) : imported.some(decryptsSample);
    if (fits && this.isConfigured) {
      // The file is older than a rotation, which has to be repeated.
      const isExposed = ids.indexOf(identifyMasterKey(masterKeys[0].key)) > 0;
      const keyring = buildKeyring({ ...planFirstWrap(masterKeys, wrappingKeys()), isExposed }, random);
      if (await documents.write(KEYRING_NAME, keyring, { kind: 'absent' })) await this.reload();
      await this.replaceExposedKey();
    }
    if (await this.hasMasterKey(key)) return;
    const secret = await this.encrypt(key.toString('hex'), FORMER_KEY_CONTEXT);
    await documents.write(toFormerKeyName(key), { secret }, { kind: 'absent' });
  }

  /** Returns the replaced master keys, and those of the clusters whose configuration was imported. */
  async listFormerMasterKeys(): Promise<Buffer[]> {
    const parse = ({ value }: Document): string => (value as { readonly secret: string }).secret;
    const { items } = await this.#deps.documents.readPage(FORMER_MASTER_KEY_PREFIX, {}, parse);
    const imported = await Promise.all(items.map((secret) => this.decrypt(secret, FORMER_KEY_CONTEXT)));
    const [, ...replaced] = (await this.#getLatest('encrypt')).masterKeys;
    return [...replaced.map(({ key }) => key), ...imported.map((key) => Buffer.from(key, 'hex'))];
  }

  #get(use: KeyUse): LoadedKeyring | Promise<LoadedKeyring> {
    return this.#loaded ?? this.#loadOnce(use);
  }

  /** The master key changes only at the end of a rotation, which every node knows about from its own secrets. */
  async #getLatest(use: KeyUse): Promise<LoadedKeyring> {
    const loaded = this.#loaded;
    if (loaded === null) return await this.#loadOnce(use);
    const isRotating = this.isExposed || (this.#deps.wrappingKeys().length > 1 && !this.isSecondSecretRevoked);
    if (!isRotating) return loaded;
    // A session of root must also work without a quorum.
    return await (use === 'encrypt' ? this.#loadOnce(use) : this.#loadOnce(use).catch(() => loaded));
  }

  /** Concurrent callers share one read. */
  #loadOnce(use: KeyUse): Promise<LoadedKeyring> {
    const load = this.#pendingLoads.get(use) ?? this.#load(use).finally(() => this.#pendingLoads.delete(use));
    this.#pendingLoads.set(use, load);
    return load;
  }

  /** Only the first load rewraps the keyring, so that nodes with different secrets do not take turns. */
  async #load(use: KeyUse): Promise<LoadedKeyring> {
    const { documents, isReadOnly = false } = this.#deps;
    const keys = this.#requireWrappingKeys();
    const loaded = this.#loaded;
    if (loaded !== null) {
      // The keys in memory may be the last copy.
      const document = await documents.read(KEYRING_NAME).catch(ignoreLost);
      return document === null ? loaded : this.#adopt(document.value);
    }
    if (use === 'encrypt' && (await documents.read(KEYRING_NAME)) === null) await this.#createMasterKey(keys);
    if (isReadOnly) return this.#adopt((await documents.read(KEYRING_NAME))?.value ?? null);
    return await this.#update((...args) => planRestoration(...args) ?? planRotation(...args));
  }

  async #update(planChange: typeof planRotation): Promise<LoadedKeyring> {
    const { documents, wrappingKeys, random } = this.#deps;
    const change = ({ value }: Document): StoredKeyring | null => {
      const { stored, masterKeys } = this.#unwrap(value);
      const plan = planChange(stored, masterKeys, wrappingKeys());
      return plan && buildKeyring(plan, random);
    };
    return this.#adopt(await documents.update(KEYRING_NAME, change));
  }

  /** Never drops a key, as a slow read or a recovery from an older copy would. */
  #adopt(value: unknown): LoadedKeyring {
    const next = this.#unwrap(value);
    if (this.#loaded !== null && this.#loaded.masterKeys.length > next.masterKeys.length) return this.#loaded;
    return (this.#loaded = next);
  }

  /** @param value - The keyring's record, or null if it is missing. */
  #unwrap(value: unknown): LoadedKeyring {
    const { wrappingKeys, isReadOnly = false } = this.#deps;
    if (value === null)
      throw new DhtError('DHT_ERR_DATA_DAMAGED', 'The keyring is missing, but stored secrets depend on it.');
    const stored = value as StoredKeyring;
    const masterKeys = this.unwrapExported(stored, []);
    if (masterKeys === null && isActiveKeyRevoked(stored, wrappingKeys()))
      throw new DhtError(
        'DHT_ERR_SECRET_NEEDED',
        'This cluster secret has been revoked. Use that of the latest rotation.',
      );
    if (masterKeys === null)
      throw new DhtError(
        'DHT_ERR_SECRET_NEEDED',
        'The keyring is wrapped with a previous cluster secret. Temporarily add that secret as the second line ' +
          'of --cluster-secret-file. If the cluster had no secret, restore the previous root key. If the ' +
          'generated cluster-secret file may be corrupt, stop the node and run "dht salvage". If the secret is ' +
          'lost, see docs/operations/credentials.md.',
      );
    // If this node started normally, the operator might go on to discard the only secret that unwraps the keyring.
    if (!isReadOnly && !this.isLoaded && isActiveKeyRevoked(stored, wrappingKeys()))
      throw new DhtError(
        'DHT_ERR_SECRET_NEEDED',
        'The first secret in --cluster-secret-file has been revoked. Remove that line, and keep the second.',
      );
    return { stored, masterKeys };
  }

  /** Does nothing if a master key exists, or if other records show that one has existed. */
  async #createMasterKey(keys: readonly Buffer[]): Promise<void> {
    const { documents, random } = this.#deps;
    for (const prefix of [KEY_PREFIX, KMS_KEY_PREFIX, MASTER_KEY_IDS_NAME])
      if ((await documents.listNames(prefix, { limit: 1 })).length > 0) return;
    await this.#deps.beforeCreate?.();
    const keyring = buildKeyring(planFirstWrap([{ id: FIRST_KEY_ID, key: this.#generateKey() }], keys), random);
    // Revoking a root key or disabling the default KMS key can be the first use of the keyring.
    await documents.write(KEYRING_NAME, keyring, { kind: 'absent' }, { freesSpace: true });
  }

  /** Returns what `establish` has recorded, the current key first. */
  async #readKeyIds(): Promise<readonly string[]> {
    const document = await this.#deps.documents.read(MASTER_KEY_IDS_NAME).catch(ignoreLost);
    return (document?.value as { readonly ids?: readonly string[] } | undefined)?.ids ?? [];
  }

  #requireWrappingKeys(): readonly Buffer[] {
    const keys = this.#deps.wrappingKeys();
    if (keys.length > 0) return keys;
    throw new DhtError(
      'DHT_ERR_SECRET_NEEDED',
      'Access keys and server-side encryption require a cluster secret. On each node, set --cluster-secret-file to ' +
        'a file outside the data directory.',
    );
  }

  #generateKey(): Buffer {
    return Buffer.from(this.#deps.random.hex(MASTER_KEY_BYTES), 'hex');
  }
}

function toFormerKeyName(key: Buffer): string {
  return FORMER_MASTER_KEY_PREFIX + identifyMasterKey(key);
}

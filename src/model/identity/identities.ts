/**
 * Users and their access keys, stored in the cluster. S3 clients sign requests with a key's secret, and /v1 clients
 * present it directly. All keys of a user have the same permissions.
 *
 * The root key comes from the node's configuration, so it works without a quorum and cannot be deleted.
 */
import { USER_PERMISSIONS } from '../access/actions.ts';
import {
  formatCanonicalId,
  getCanonicalId,
  createAdminUser,
  RESERVED_USER_NAMES,
  ROLES,
  ROOT_USER as ROOT,
  type Grant,
  type User,
} from '../access/principal.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { DocumentCache, SETTINGS_CACHE } from '../documents/document-cache.ts';
import type { Document, Documents } from '../documents/documents.ts';
import { DELETED_USER_PREFIX, KEY_PREFIX, USER_PREFIX } from '../documents/reserved-names.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import type { Keyring } from './keyring.ts';

export interface Credential {
  readonly id: string;
  readonly secret: string;
}

export interface ResolvedAccessKey extends Credential {
  readonly user: User;
  /** Distinguishes a key from a deleted one with the same ID. Absent for the root key and for gateway tokens. */
  readonly createdMs?: number;
}

/** An access key as listed, without its secret. */
export interface KeyView {
  readonly id: string;
  readonly user: string;
  readonly createdMs: number;
  /** Null if the key does not expire. */
  readonly expiresMs: number | null;
  /** Null if no use has been recorded. May lag by up to an hour. */
  readonly lastUsedMs: number | null;
}

export interface NewKey {
  /** Null to generate a random credential. */
  readonly credential: Credential | null;
  readonly expiresMs: number | null;
}

export interface IdentitiesDeps {
  readonly documents: Documents;
  readonly keyring: Keyring;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly rootKey: () => Credential | null;
  /** Whether a gateway token has this name. */
  readonly isTokenName?: (name: string) => boolean;
}

interface StoredKey {
  readonly id: string;
  readonly user: string;
  /** The user's canonical ID, if it differs from the name. */
  readonly userId?: string;
  /** Encrypted by the keyring. */
  readonly secret: string;
  readonly createdMs: number;
  readonly expiresMs: number | null;
  readonly lastUsedMs: number | null;
}

const USER_NAME = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,62}$/;
/** Excludes "/", which separates the fields of a SigV4 credential scope. */
const KEY_ID = /^[A-Za-z0-9_.-]{3,128}$/;
const MIN_SECRET_LENGTH = 8;
const MAX_SECRET_LENGTH = 128;
const MAX_KEYS_PER_USER = 100;
/** Limits concurrent lookups of uncached keys, because an unauthenticated client can send arbitrary key IDs. */
const UNCACHED_KEY_CONCURRENCY = 16;
/** Minimum interval between updates of a key's last-used time. */
const LAST_USED_INTERVAL_MS = 3600_000;

export class Identities {
  readonly #deps: IdentitiesDeps;
  readonly #users: DocumentCache<User>;
  readonly #keys: DocumentCache<StoredKey>;

  constructor(deps: IdentitiesDeps) {
    this.#deps = deps;
    const { documents, clock } = deps;
    this.#users = new DocumentCache(documents, clock, parseUser);
    this.#keys = new DocumentCache(documents, clock, parseKey, {
      ...SETTINGS_CACHE,
      maxConcurrentMisses: UNCACHED_KEY_CONCURRENCY,
    });
  }

  /**
   * Returns the access key, or null if it does not exist or has expired.
   *
   * @throws DhtError if no quorum is available.
   */
  async findKey(id: string): Promise<ResolvedAccessKey | null> {
    const root = this.#deps.rootKey();
    if (root !== null && root.id === id) return { ...root, user: createAdminUser(ROOT) };
    if (!KEY_ID.test(id)) return null;
    const key = await this.#keys.get(KEY_PREFIX + id);
    const now = this.#deps.clock.wallNow();
    if (key === null || (key.expiresMs !== null && key.expiresMs <= now)) return null;
    const user = key.user === ROOT ? createAdminUser(ROOT) : await this.#users.get(USER_PREFIX + key.user);
    // A key can outlive its user if deleting the user failed midway. A new user of that name must not inherit the key.
    if (user === null || getCanonicalId(user) !== (key.userId ?? key.user)) return null;
    const secret = await this.#decryptSecret(key);
    if (now - (key.lastUsedMs ?? 0) >= LAST_USED_INTERVAL_MS) this.#recordUse(id, now);
    // Omit `createdMs` for the root key, so that the result matches that of nodes with a configured root key.
    return { id, secret, user, ...(key.user !== ROOT && { createdMs: key.createdMs }) };
  }

  async listUsers(): Promise<readonly User[]> {
    const names = await this.#deps.documents.listNames(USER_PREFIX);
    const users = await Promise.all(names.map(async (name) => await this.#users.get(USER_PREFIX + name)));
    return users.filter((user) => user !== null);
  }

  async findUser(name: string): Promise<User | null> {
    return USER_NAME.test(name) ? await this.#users.get(USER_PREFIX + name) : null;
  }

  /**
   * Creates a user, or replaces an existing user's permissions unless `mode` is "create".
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID for an invalid or reserved name, DHT_ERR_CONFLICT if the name is taken.
   */
  async saveUser({ name, grants, mayCreateBuckets, roles }: Omit<User, 'kind'>, mode: 'create' | 'any'): Promise<void> {
    const { documents, isTokenName } = this.#deps;
    if (!USER_NAME.test(name))
      throw invalidRequestError('A user name must have 1 to 63 characters: letters, digits and . _ @ -.');
    const permissions = { grants, mayCreateBuckets, roles };
    const update = ({ value }: Document): object => ({ ...(value as object), ...permissions });
    let isWritten = mode === 'any' && (await documents.update(USER_PREFIX + name, update)) !== null;
    if (!isWritten) {
      if (RESERVED_USER_NAMES.includes(name) || isTokenName?.(name) === true)
        throw invalidRequestError(`The name "${name}" belongs to a built-in principal or a gateway token.`);
      const id = formatCanonicalId(name, await this.#countDeletions(name));
      const user = { name, ...(id !== name && { id }), ...permissions };
      isWritten = await documents.write(USER_PREFIX + name, user, { kind: mode === 'create' ? 'absent' : 'none' });
    }
    this.#users.invalidate(USER_PREFIX + name);
    if (!isWritten) throw new DhtError('DHT_ERR_CONFLICT', `User ${name} already exists.`);
  }

  async #countDeletions(name: string): Promise<number> {
    const document = await this.#deps.documents.read(DELETED_USER_PREFIX + name);
    return document === null ? 0 : (document.value as { readonly deletions: number }).deletions;
  }

  /** Deletes a user and their keys. Their buckets and objects remain, and a new user of that name does not own them. */
  async deleteUser(name: string): Promise<void> {
    const { documents } = this.#deps;
    // Increment the deletion count first. It determines the canonical ID of the next user with this name, and a crash
    // must not cause an ID to be reused.
    if ((await documents.read(USER_PREFIX + name)) !== null)
      await documents.write(
        DELETED_USER_PREFIX + name,
        { deletions: (await this.#countDeletions(name)) + 1 },
        { kind: 'none' },
      );
    // Delete the user first, because that invalidates all of the user's keys at once.
    await documents.remove(USER_PREFIX + name, { kind: 'none' });
    this.#users.invalidate(USER_PREFIX + name);
    for (const { id } of await this.listKeys(name)) await this.deleteKey(id);
  }

  async listKeys(user: string | null): Promise<readonly KeyView[]> {
    const { documents } = this.#deps;
    const ids = await documents.listNames(KEY_PREFIX);
    const keys = await Promise.all(ids.map((id) => documents.read(KEY_PREFIX + id)));
    return keys
      .flatMap((document) => (document === null ? [] : [parseKey(document)]))
      .filter((key) => user === null || key.user === user)
      .map(({ id, user: userName, createdMs, expiresMs, lastUsedMs }) => ({
        id,
        user: userName,
        createdMs,
        expiresMs,
        lastUsedMs,
      }));
  }

  /**
   * Creates an access key. This is the only management call that returns the secret.
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID, DHT_ERR_NOT_FOUND or DHT_ERR_CONFLICT.
   */
  async createKey(user: string, { credential, expiresMs }: NewKey): Promise<Credential> {
    const { documents, keyring, clock } = this.#deps;
    const { id, secret } = credential ?? this.#generateCredential();
    if (!KEY_ID.test(id))
      throw invalidRequestError('An access key ID must have 3 to 128 characters: letters, digits and _ . -.');
    if (secret.length < MIN_SECRET_LENGTH || secret.length > MAX_SECRET_LENGTH || /[^\x21-\x7e]/.test(secret))
      throw invalidRequestError(
        `A secret key must have ${MIN_SECRET_LENGTH} to ${MAX_SECRET_LENGTH} printable ASCII characters.`,
      );
    // The cache could still contain a deleted user of the same name.
    this.#users.invalidate(USER_PREFIX + user);
    const owner = await this.findUser(user);
    if (owner === null) throw new DhtError('DHT_ERR_NOT_FOUND', `User ${user} does not exist.`);
    if ((await this.listKeys(user)).length >= MAX_KEYS_PER_USER)
      throw new DhtError('DHT_ERR_CONFLICT', `Too many access keys for this user (limit ${MAX_KEYS_PER_USER}).`);
    const stored: StoredKey = {
      id,
      user,
      ...(owner.id !== undefined && { userId: owner.id }),
      secret: await keyring.encrypt(secret, KEY_PREFIX + id),
      createdMs: clock.wallNow(),
      expiresMs,
      lastUsedMs: null,
    };
    const isRootKeyId = id === this.#deps.rootKey()?.id;
    if (isRootKeyId || !(await documents.write(KEY_PREFIX + id, stored, { kind: 'absent' })))
      throw new DhtError('DHT_ERR_CONFLICT', `Access key ${id} already exists.`);
    this.#keys.invalidate(KEY_PREFIX + id);
    return { id, secret };
  }

  /**
   * Stores this node's root key in the cluster, for nodes that are started without one.
   *
   * @param previousId - The ID of the previous root key, which is revoked.
   */
  async shareRootKey(previousId: string | null): Promise<void> {
    const root = this.#deps.rootKey();
    if (root === null) return;
    const { documents, keyring, clock } = this.#deps;
    const name = KEY_PREFIX + root.id;
    const existing = await this.#readKey(root.id);
    const isStored =
      existing !== null && (existing.user !== ROOT || (await this.#decryptSecret(existing)) === root.secret);
    if (!isStored) {
      const [secret, createdMs] = [await keyring.encrypt(root.secret, name), clock.wallNow()];
      const stored: StoredKey = { id: root.id, user: ROOT, secret, createdMs, expiresMs: null, lastUsedMs: null };
      await documents.write(name, stored, { kind: 'none' });
      this.#keys.invalidate(name);
    }
    if (previousId === null || previousId === root.id) return;
    if ((await this.#readKey(previousId))?.user === ROOT) await this.deleteKey(previousId);
  }

  async #readKey(id: string): Promise<StoredKey | null> {
    const document = await this.#deps.documents.read(KEY_PREFIX + id);
    return document === null ? null : parseKey(document);
  }

  /** Revokes an access key and its console sessions. Takes effect on every node within five seconds. */
  async deleteKey(id: string): Promise<void> {
    await this.#deps.documents.remove(KEY_PREFIX + id, { kind: 'none' });
    this.#keys.invalidate(KEY_PREFIX + id);
  }

  #generateCredential(): Credential {
    const { random } = this.#deps;
    return {
      id: `DHT${random.hex(9).toUpperCase().slice(0, 17)}`,
      secret: Buffer.from(random.hex(30), 'hex').toString('base64url'),
    };
  }

  readonly #decryptedSecrets = new WeakMap<object, string>();

  /** Decrypts the secret once per cached key record. */
  async #decryptSecret(key: StoredKey): Promise<string> {
    let secret = this.#decryptedSecrets.get(key);
    if (secret === undefined) {
      secret = await this.#deps.keyring.decrypt(key.secret, KEY_PREFIX + key.id);
      this.#decryptedSecrets.set(key, secret);
    }
    return secret;
  }

  #recordUse(id: string, now: number): void {
    const change = ({ value }: Document): unknown => {
      const stored = value as StoredKey;
      return now - (stored.lastUsedMs ?? 0) < LAST_USED_INTERVAL_MS ? null : { ...stored, lastUsedMs: now };
    };
    this.#keys.invalidate(KEY_PREFIX + id);
    void this.#deps.documents.update(KEY_PREFIX + id, change).catch((error: unknown) => {
      this.#deps.log.debug('Failed to record access key use', { detail: String(error) });
    });
  }
}

function invalidRequestError(detail: string): DhtError {
  return new DhtError('DHT_ERR_REQUEST_INVALID', detail);
}

function parseUser({ value }: Document): User {
  const { name, id, grants, mayCreateBuckets, roles } = value as User;
  return {
    kind: 'user',
    name,
    ...(id !== undefined && { id }),
    // `rights` is the stored field name for permissions.
    grants: grants.map(({ resource, rights }): Grant => ({
      resource,
      rights: rights.filter(isOneOf(USER_PERMISSIONS)),
    })),
    mayCreateBuckets,
    roles: roles.filter(isOneOf(ROLES)),
  };
}

function parseKey({ value }: Document): StoredKey {
  return value as StoredKey;
}

/** Returns a type guard. Used to drop roles and permissions that only a newer release defines. */
function isOneOf<T extends string>(known: readonly T[]): (text: string) => text is T {
  return (text): text is T => known.some((candidate) => candidate === text);
}

/**
 * Users and their access keys, kept in the ring. A key is an id and a secret: programs that speak S3 sign with it, and
 * whoever uses /v1 shows it. What a user may do is the same behind each of their keys.
 *
 * The root key comes from the settings and not from the ring: it works while the ring can't be read, and nobody can
 * delete it.
 */
import { RIGHTS } from '../access/actions.ts';
import {
  canonicalId,
  canonicalIdOf,
  owner,
  RESERVED_USER_NAMES,
  ROLES,
  ROOT_USER as ROOT,
  type Grant,
  type User,
} from '../access/principal.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { DocumentCache, SETTINGS_CACHE } from '../documents/document-cache.ts';
import type { Document, Documents } from '../documents/documents.ts';
import { DELETED_USER_PREFIX, KEY_PREFIX, USER_PREFIX } from '../documents/reserved-names.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import type { Vault } from './vault.ts';

/** An access key with its secret. */
export interface Credential {
  readonly id: string;
  readonly secret: string;
}

/** A key that may be used now, and who is behind it. */
export interface KnownKey extends Credential {
  readonly user: User;
  /** Distinguishes a key from a deleted one with the same ID. Absent for the root key and for gateway tokens. */
  readonly createdMs?: number;
}

/** What is shown of a key: never its secret. */
export interface KeyView {
  readonly id: string;
  readonly user: string;
  readonly createdMs: number;
  /** Null: never. */
  readonly expiresMs: number | null;
  /** Null: not yet, as far as was noted; up to an hour late. */
  readonly lastUsedMs: number | null;
}

export interface NewKey {
  /** Null: a random one. */
  readonly credential: Credential | null;
  readonly expiresMs: number | null;
}

export interface IdentitiesDeps {
  readonly documents: Documents;
  readonly vault: Vault;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Null: there is none. */
  readonly rootKey: () => Credential | null;
  /** Whether a gateway token has this name. */
  readonly isTokenName?: (name: string) => boolean;
}

interface StoredKey {
  readonly id: string;
  readonly user: string;
  /** The user's canonical ID, if it differs from the name. */
  readonly userId?: string;
  /** Sealed. */
  readonly secret: string;
  readonly createdMs: number;
  readonly expiresMs: number | null;
  readonly lastUsedMs: number | null;
}

const USER_NAME = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,62}$/;
/** As S3 clients and configuration files take them: no "/", which separates the parts of a signature's scope. */
const KEY_ID = /^[A-Za-z0-9_.-]{3,128}$/;
const SECRET_CHARACTERS_MIN = 8;
const SECRET_CHARACTERS_MAX = 128;
const KEYS_OF_USER_MAX = 100;
/** Lookups of keys at a time that this node hasn't seen: anybody can make some up. */
const STRANGE_KEYS_MAX = 16;
/** A key's last use is noted this often. */
const NOTE_USE_MS = 3600_000;

export class Identities {
  readonly #deps: IdentitiesDeps;
  readonly #users: DocumentCache<User>;
  readonly #keys: DocumentCache<StoredKey>;

  constructor(deps: IdentitiesDeps) {
    this.#deps = deps;
    const { documents, clock } = deps;
    this.#users = new DocumentCache(documents, clock, parseUser);
    this.#keys = new DocumentCache(documents, clock, parseKey, { ...SETTINGS_CACHE, strangersMax: STRANGE_KEYS_MAX });
  }

  /** Null: there is no such key, or it has expired. Rejects with a DhtError when the ring can't tell. */
  async key(id: string): Promise<KnownKey | null> {
    const root = this.#deps.rootKey();
    if (root !== null && root.id === id) return { ...root, user: owner(ROOT) };
    if (!KEY_ID.test(id)) return null;
    const key = await this.#keys.get(KEY_PREFIX + id);
    const now = this.#deps.clock.wallNow();
    if (key === null || (key.expiresMs !== null && key.expiresMs <= now)) return null;
    const user = key.user === ROOT ? owner(ROOT) : await this.#users.get(USER_PREFIX + key.user);
    // A key can outlive its user if the deletion failed midway. It must not pass to a new user of that name.
    if (user === null || canonicalIdOf(user) !== (key.userId ?? key.user)) return null;
    const opened = await this.#secretOf(key);
    if (now - (key.lastUsedMs ?? 0) >= NOTE_USE_MS) this.#noteUse(id, now);
    // Nodes that have the root key in their settings do not know when it was stored.
    return { id, secret: opened, user, ...(key.user !== ROOT && { createdMs: key.createdMs }) };
  }

  // ------------------------------------------------------------------------------------------------------------- users

  async users(): Promise<readonly User[]> {
    const names = await this.#deps.documents.names(USER_PREFIX);
    const users = await Promise.all(names.map(async (name) => await this.#users.get(USER_PREFIX + name)));
    return users.filter((user) => user !== null);
  }

  async user(name: string): Promise<User | null> {
    return USER_NAME.test(name) ? await this.#users.get(USER_PREFIX + name) : null;
  }

  /**
   * Creates a user, or replaces an existing user's permissions unless `mode` is "create".
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID for an invalid or reserved name, DHT_ERR_CONFLICT if the name is taken.
   */
  async saveUser({ name, grants, mayCreateBuckets, roles }: Omit<User, 'kind'>, mode: 'create' | 'any'): Promise<void> {
    const { documents, isTokenName } = this.#deps;
    if (!USER_NAME.test(name)) throw invalid('A user name has 1 to 63 letters, digits and . _ @ -.');
    const permissions = { grants, mayCreateBuckets, roles };
    const update = ({ value }: Document): object => ({ ...(value as object), ...permissions });
    let isWritten = mode === 'any' && (await documents.change(USER_PREFIX + name, update)) !== null;
    if (!isWritten) {
      if (RESERVED_USER_NAMES.includes(name) || isTokenName?.(name) === true)
        throw invalid(`The name "${name}" belongs to a built-in principal or a gateway token.`);
      const id = canonicalId(name, await this.#deletionsOf(name));
      const user = { name, ...(id !== name && { id }), ...permissions };
      isWritten = await documents.write(USER_PREFIX + name, user, { kind: mode === 'create' ? 'absent' : 'none' });
    }
    this.#users.forget(USER_PREFIX + name);
    if (!isWritten) throw new DhtError('DHT_ERR_CONFLICT', `There is a user ${name} already.`);
  }

  async #deletionsOf(name: string): Promise<number> {
    const document = await this.#deps.documents.read(DELETED_USER_PREFIX + name);
    return document === null ? 0 : (document.value as { readonly deletions: number }).deletions;
  }

  /** Deletes a user and its keys. Its buckets and objects stay, and a new user of that name does not inherit them. */
  async deleteUser(name: string): Promise<void> {
    const { documents } = this.#deps;
    // Counted first: after a crash, a skipped ID is harmless and a reused one is not.
    if ((await documents.read(USER_PREFIX + name)) !== null)
      await documents.write(
        DELETED_USER_PREFIX + name,
        { deletions: (await this.#deletionsOf(name)) + 1 },
        { kind: 'none' },
      );
    // First the user: without one, none of the keys is valid any more.
    await documents.remove(USER_PREFIX + name, { kind: 'none' });
    this.#users.forget(USER_PREFIX + name);
    for (const { id } of await this.keysOf(name)) await this.deleteKey(id);
  }

  // -------------------------------------------------------------------------------------------------------------- keys

  async keysOf(user: string | null): Promise<readonly KeyView[]> {
    const { documents } = this.#deps;
    const ids = await documents.names(KEY_PREFIX);
    const keys = await Promise.all(ids.map((id) => documents.read(KEY_PREFIX + id)));
    return keys
      .flatMap((document) => (document === null ? [] : [parseKey(document)]))
      .filter((key) => user === null || key.user === user)
      .map(({ id, user: of, createdMs, expiresMs, lastUsedMs }) => ({
        id,
        user: of,
        createdMs,
        expiresMs,
        lastUsedMs,
      }));
  }

  /** The only answer that has the secret. DHT_ERR_REQUEST_INVALID, DHT_ERR_CONFLICT. */
  async createKey(user: string, { credential, expiresMs }: NewKey): Promise<Credential> {
    const { documents, vault, clock } = this.#deps;
    const { id, secret } = credential ?? this.#newCredential();
    if (!KEY_ID.test(id)) throw invalid('An access key has 3 to 128 letters, digits and _ . -.');
    if (secret.length < SECRET_CHARACTERS_MIN || secret.length > SECRET_CHARACTERS_MAX || /[^\x21-\x7e]/.test(secret))
      throw invalid(`A secret key has ${SECRET_CHARACTERS_MIN} to ${SECRET_CHARACTERS_MAX} characters of ASCII.`);
    // A cached user could be a deleted one of the same name.
    this.#users.forget(USER_PREFIX + user);
    const holder = await this.user(user);
    if (holder === null) throw new DhtError('DHT_ERR_NOT_FOUND', `There is no user ${user}.`);
    if ((await this.keysOf(user)).length >= KEYS_OF_USER_MAX)
      throw new DhtError('DHT_ERR_CONFLICT', `The user has ${KEYS_OF_USER_MAX} keys; delete some first.`);
    const stored: StoredKey = {
      id,
      user,
      ...(holder.id !== undefined && { userId: holder.id }),
      secret: await vault.seal(secret, KEY_PREFIX + id),
      createdMs: clock.wallNow(),
      expiresMs,
      lastUsedMs: null,
    };
    const isFree = id !== this.#deps.rootKey()?.id;
    if (!isFree || !(await documents.write(KEY_PREFIX + id, stored, { kind: 'absent' })))
      throw new DhtError('DHT_ERR_CONFLICT', `There is an access key ${id} already.`);
    this.#keys.forget(KEY_PREFIX + id);
    return { id, secret };
  }

  /**
   * Keeps this node's root key in the ring, for nodes that are started without one. `earlierId`: of the root key that
   * was there before; it ends.
   */
  async shareRootKey(earlierId: string | null): Promise<void> {
    const root = this.#deps.rootKey();
    if (root === null) return;
    const { documents, vault, clock } = this.#deps;
    const name = KEY_PREFIX + root.id;
    const present = await this.#storedKey(root.id);
    const isThere = present !== null && (present.user !== ROOT || (await this.#secretOf(present)) === root.secret);
    if (!isThere) {
      const [secret, createdMs] = [await vault.seal(root.secret, name), clock.wallNow()];
      const stored: StoredKey = { id: root.id, user: ROOT, secret, createdMs, expiresMs: null, lastUsedMs: null };
      await documents.write(name, stored, { kind: 'none' });
      this.#keys.forget(name);
    }
    if (earlierId === null || earlierId === root.id) return;
    if ((await this.#storedKey(earlierId))?.user === ROOT) await this.deleteKey(earlierId);
  }

  async #storedKey(id: string): Promise<StoredKey | null> {
    const document = await this.#deps.documents.read(KEY_PREFIX + id);
    return document === null ? null : parseKey(document);
  }

  /** Takes effect on every node within five seconds, also for the key's console sessions. */
  async deleteKey(id: string): Promise<void> {
    await this.#deps.documents.remove(KEY_PREFIX + id, { kind: 'none' });
    this.#keys.forget(KEY_PREFIX + id);
  }

  #newCredential(): Credential {
    const { random } = this.#deps;
    return {
      id: `DHT${random.hex(9).toUpperCase().slice(0, 17)}`,
      secret: Buffer.from(random.hex(30), 'hex').toString('base64url'),
    };
  }

  readonly #opened = new WeakMap<object, string>();

  /** Opened once for each time that the key was read. */
  async #secretOf(key: StoredKey): Promise<string> {
    let secret = this.#opened.get(key);
    if (secret === undefined) {
      secret = await this.#deps.vault.open(key.secret, KEY_PREFIX + key.id);
      this.#opened.set(key, secret);
    }
    return secret;
  }

  #noteUse(id: string, now: number): void {
    const change = ({ value }: Document): unknown => {
      const stored = value as StoredKey;
      return now - (stored.lastUsedMs ?? 0) < NOTE_USE_MS ? null : { ...stored, lastUsedMs: now };
    };
    this.#keys.forget(KEY_PREFIX + id);
    void this.#deps.documents.change(KEY_PREFIX + id, change).catch((error: unknown) => {
      this.#deps.log.debug('The use of an access key could not be noted', { detail: String(error) });
    });
  }
}

function invalid(detail: string): DhtError {
  return new DhtError('DHT_ERR_REQUEST_INVALID', detail);
}

function parseUser({ value }: Document): User {
  const { name, id, grants, mayCreateBuckets, roles } = value as User;
  return {
    kind: 'user',
    name,
    ...(id !== undefined && { id }),
    grants: grants.map(({ resource, rights }): Grant => ({ resource, rights: rights.filter(isOneOf(RIGHTS)) })),
    mayCreateBuckets,
    roles: roles.filter(isOneOf(ROLES)),
  };
}

function parseKey({ value }: Document): StoredKey {
  return value as StoredKey;
}

/** What a newer version may have added counts for nothing here. */
function isOneOf<T extends string>(known: readonly T[]): (text: string) => text is T {
  return (text): text is T => known.some((one) => one === text);
}

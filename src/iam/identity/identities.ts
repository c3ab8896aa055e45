/**
 * Users and their access keys, stored in the cluster. S3 clients sign requests with a key's secret, and /v1 clients
 * present it directly. A key has the permissions of its user, limited by its inline policy if it has one.
 *
 * Owners, ACLs and policies refer to a user by canonical ID, which is never reused (user-record.ts).
 *
 * The root key comes from the node's configuration, so it cannot be deleted, only replaced (auth-requirement.ts).
 */
import { LRUCache } from 'lru-cache';
import pMap from 'p-map';
import { DENY_EVERYTHING, parseStoredIdentityPolicy } from '../access/identity-policy.ts';
import { MAX_CACHED_POLICY_LENGTH, type Policy } from '../access/policy-parser.ts';
import {
  createAdminUser,
  getCanonicalId,
  LEGACY_TOKEN_NAME,
  RESERVED_USER_NAMES,
  restrictUser,
  ROOT_USER as ROOT,
  type Limit,
  type User,
} from '../access/principal.ts';
import { toFederatedUserId, type FederatedIdentity, type WebIdentity } from '../access/web-identity.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import {
  ALL_FEDERATED_USERS,
  FEDERATED_USER_ID,
  isFederatedName,
} from '../../common/domain/identity/identity-names.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import { mergeRecord, type NamedRecord, type SaveMode } from '../../documents/collection.ts';
import { DocumentCache, THROTTLED_SETTINGS_CACHE } from '../../documents/document-cache.ts';
import {
  ifUnchanged,
  type Document,
  type DocumentCondition,
  type DocumentList,
  type DocumentPage,
  type Documents,
  type NamePage,
} from '../../documents/documents.ts';
import {
  KEY_PREFIX,
  toKeyRevocation,
  toUserRevocation,
  USER_ID_PREFIX,
  USER_PREFIX,
} from '../../documents/reserved-names.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { AccessKeyStore, type KeyAttributes, type KeyDeletionReason, type StoredKey } from './access-key-store.ts';
import { changePolicies, Groups } from './groups.ts';
import { pickAttributes, validateAttributes, type KeyAttributeChange } from './key-attributes.ts';
import type { Keyring, StoredSecret } from './keyring.ts';
import { mergePermissions, Policies, type Permissions } from './policies.ts';
import {
  changeGroups,
  changeTrust,
  getUserVersion,
  parseUserRecord,
  toStoredFields,
  type StoredUser,
  type UserChange,
  type UserDefinition,
  type UserRecord,
} from './user-record.ts';

export interface Credential {
  readonly id: string;
  readonly secret: string;
}

/**
 * How recent the revocation status of a root key must be. "current" is at most five seconds old and needs a quorum.
 * "last-known" falls back to what this node read last, and is only for diagnosing and recovering the cluster.
 */
export type Freshness = 'current' | 'last-known';

export interface ResolvedAccessKey extends Credential {
  readonly user: User;
  /** Distinguishes a key from a deleted one with the same ID. Absent for the root key. */
  readonly createdMs?: number;
  /** Unix milliseconds. Absent if the key does not expire. */
  readonly expiresMs?: number;
}

/** An access key as listed, without its secret. */
export interface KeyView extends KeyAttributes {
  readonly id: string;
  /** The name of a stored user, or the canonical ID of a federated one. */
  readonly user: string;
  readonly createdMs: number;
  /** Null if the key does not expire. */
  readonly expiresMs: number | null;
  /** Null if no use has been recorded. May lag by up to an hour. */
  readonly lastUsedMs: number | null;
}

/** An access key with its secret in plaintext. */
export type PortableKey = Omit<StoredKey, 'lastUsedMs'>;

export interface NewKey extends KeyAttributeChange {
  /** Null to generate a random credential. */
  readonly credential: Credential | null;
  readonly expiresMs: number | null;
  /** The key's user, if they create it themselves without the admin role. */
  readonly selfServiceUser?: User | null;
}

export interface AccessKeyChange extends KeyAttributeChange {
  /** Null for no expiry. */
  readonly expiresMs?: number | null | undefined;
}

/** The sign-ins on which the keys of federated users depend. */
export interface FederatedOwners {
  /** Returns the key's user as of their last sign-in and without roles, or null if the key is not valid. */
  findUser(owner: WebIdentity, key: StoredKey): Promise<User | null>;
  /**
   * Admits a key that is about to be stored, and returns its expiry in Unix milliseconds.
   *
   * @param stored - The creator's existing keys.
   * @throws DhtError DHT_ERR_REQUEST_INVALID, DHT_ERR_CONFLICT or DHT_ERR_FORBIDDEN.
   */
  register(creator: FederatedIdentity, key: StoredKey, stored: DocumentList<StoredKey>): Promise<number>;
  unregister(owner: WebIdentity, key: StoredKey): Promise<void>;
  /** Lists the users who may have a session or a key. */
  list(): Promise<DocumentList<WebIdentity>>;
  revokeAll(owner: WebIdentity): Promise<void>;
}

export interface IdentitiesDeps {
  /** If absent, federated users have no keys. */
  readonly federatedOwners?: () => FederatedOwners;
  readonly documents: Documents;
  readonly keyring: Keyring;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly rootKey: () => Credential | null;
  /** Returns the current root key if this node has it from another member (root-key-exchange.ts). */
  readonly findReceivedRootKey?: () => Promise<Credential | null>;
  readonly isRootKeyRevoked?: (key: Credential, freshness: Freshness) => Promise<boolean>;
}

export const USER_NAME = /^\w[\w.@-]{0,62}$/;
export const USER_NAME_RULE = '1 to 63 letters, digits and . _ @ -, starting with a letter, digit or _';
/** Excludes "/", which separates the fields of a SigV4 credential scope. */
export const KEY_ID = /^[A-Za-z0-9_.@-]{3,128}$/;
const MIN_SECRET_LENGTH = 8;
const MAX_SECRET_LENGTH = 128;
const MAX_KEYS_PER_USER = 100;
/** Per user and node. A deleted key leaves a permanent record, so users must not create and delete keys at will. */
export const MAX_SELF_SERVICE_KEYS_PER_HOUR = 100;
const HOUR_MS = 3600_000;
const FEDERATED_USER_CONCURRENCY = 8;
const USER_ID_BYTES = 32;
/** Longer than any user name. */
const RANDOM_USER_ID = /^[\da-f]{64}$/;
/** The name of an ID never changes, so entries do not expire. */
const USER_NAME_CACHE = { ...THROTTLED_SETTINGS_CACHE, freshMs: Infinity, maxAgeMs: Infinity };

const ROOT_RECORD = parseUserRecord({ value: toStoredFields(createAdminUser(ROOT)) });

/** Every method throws DhtError if no quorum is available. */
export class Identities {
  readonly policies: Policies;
  readonly groups: Groups;
  readonly #deps: IdentitiesDeps;
  readonly #users: DocumentCache<UserRecord>;
  readonly #userNames: DocumentCache<string>;
  readonly #federatedNames: DocumentCache<string>;
  readonly #keys: AccessKeyStore;
  readonly #decryptedSecrets = new WeakMap<StoredKey, string>();
  /** The keys that each user ID has created in the current hour. */
  #selfService = { hour: 0, counts: new Map<string, number>() };
  readonly #inlinePolicies = new LRUCache<string, Policy>({
    maxSize: MAX_CACHED_POLICY_LENGTH,
    sizeCalculation: (_policy, text) => text.length || 1,
    memoMethod: (text) => parseStoredIdentityPolicy(text),
  });

  constructor(deps: IdentitiesDeps) {
    this.#deps = deps;
    const { documents, clock } = deps;
    this.#users = new DocumentCache(documents, clock, parseUserRecord, THROTTLED_SETTINGS_CACHE);
    this.#userNames = new DocumentCache(documents, clock, parseUserName, USER_NAME_CACHE);
    const nameCache = { ...THROTTLED_SETTINGS_CACHE, absentValue: '' };
    this.#federatedNames = new DocumentCache(documents, clock, parseUserName, nameCache);
    this.#keys = new AccessKeyStore(deps);
    this.policies = new Policies(deps);
    this.groups = new Groups(deps, this.policies);
  }

  /** Returns null if the key is missing, expired, disabled or a revoked root key, or if its user is disabled. */
  async findKey(id: string, freshness: Freshness = 'current'): Promise<ResolvedAccessKey | null> {
    const root = this.#deps.rootKey();
    if (root !== null && root.id === id && (await this.#deps.isRootKeyRevoked?.(root, freshness)) !== true)
      return { id, secret: root.secret, user: createRootUser(id) };
    const key = KEY_ID.test(id) ? await this.#keys.getCached(id) : null;
    const received = key === null || key.user === ROOT ? await this.#deps.findReceivedRootKey?.() : null;
    if (received?.id === id) return { ...received, user: createRootUser(id) };
    const now = this.#deps.clock.wallNow();
    if (key === null || key.isDisabled === true || (key.expiresMs !== null && key.expiresMs <= now)) return null;
    const owner = await this.#findOwner(key);
    if (owner === null) return null;
    const user = key.policy === undefined ? owner : restrictUser(owner, { limit: this.createLimit(key.policy) });
    const secret = await this.#decryptSecret(key);
    // A revoked root key is still stored if its rotation was interrupted.
    if (key.user === ROOT && (await this.#deps.isRootKeyRevoked?.({ id, secret }, freshness)) === true) return null;
    this.#keys.recordUse(key, now);
    // Omit `createdMs` for the root key, so that the result matches that of nodes with a configured root key.
    const resolved = { id, secret, user, ...(key.user !== ROOT && { createdMs: key.createdMs }) };
    return key.expiresMs === null ? resolved : { ...resolved, expiresMs: key.expiresMs };
  }

  async #findOwner(key: StoredKey): Promise<User | null> {
    if (key.federated) return (await this.#deps.federatedOwners?.().findUser(key.federated, key)) ?? null;
    const record = key.user === ROOT ? ROOT_RECORD : await this.#users.get(USER_PREFIX + key.user);
    // A key can outlive its user if deleting the user failed midway. A new user of that name must not inherit the key.
    if (record === null || record.isDisabled || record.id !== key.userId) return null;
    return key.user === ROOT ? createRootUser(key.id) : await this.resolveUser(record);
  }

  /**
   * Returns a limit that parses an inline policy on demand. Any user can write one, so neither cached credentials nor
   * requests in flight may retain it parsed.
   *
   * @param text - JSON. Anything that this release cannot parse denies everything.
   * @param named - Further statements of the same limit.
   */
  createLimit(text: unknown, named: Policy = []): Limit {
    const policies = this.#inlinePolicies;
    return {
      sources: [text, ...named.map((statement) => statement.source ?? statement)],
      get policy() {
        const inline = typeof text === 'string' ? policies.memo(text) : DENY_EVERYTHING;
        return named.length === 0 ? inline : [...inline, ...named];
      },
    };
  }

  /** Lists users in name order. */
  listUsers(page: NamePage = {}): Promise<DocumentPage<UserRecord>> {
    return this.#deps.documents.readPage(USER_PREFIX, page, parseUserRecord);
  }

  /** Returns the user's permissions as of at most five seconds ago, or null if the user is missing or disabled. */
  async findUser(name: string): Promise<User | null> {
    const record = await this.findUserRecord(name);
    return record === null || record.isDisabled ? null : await this.resolveUser(record);
  }

  /** Returns the stored user as of at most five seconds ago. */
  async findUserRecord(name: string): Promise<UserRecord | null> {
    return USER_NAME.test(name) ? await this.#users.get(USER_PREFIX + name) : null;
  }

  /** Like `findUserRecord`, but bypasses the cache. */
  async readUser(name: string): Promise<UserRecord | null> {
    const document = USER_NAME.test(name) ? await this.#deps.documents.read(USER_PREFIX + name) : null;
    return document === null ? null : parseUserRecord(document);
  }

  /** Returns the permissions that the user has when enabled. A missing policy or group denies everything. */
  async resolveUser(record: UserRecord): Promise<User> {
    return hasPolicies(record) ? await this.#resolvePolicies(record) : toPlainUser(record);
  }

  /** Returns the merged permissions of a federated user's groups. Skips the names that no group has. */
  resolveGroups(names: readonly string[]): Promise<Permissions> {
    return this.groups.resolve(names, 'skip');
  }

  async #resolvePolicies(record: UserRecord): Promise<User> {
    const parts = await Promise.all([
      this.policies.resolve(record.policies),
      this.groups.resolve(record.groups, 'deny'),
    ]);
    return { ...toPlainUser(record), ...mergePermissions([{ policy: [], roles: record.roles }, ...parts]) };
  }

  /** Returns the name of the user with this canonical ID, even a deleted one. Returns an unknown ID unchanged. */
  async getDisplayName(id: string): Promise<string> {
    if (FEDERATED_USER_ID.test(id))
      return (await Promise.resolve(this.#federatedNames.get(USER_ID_PREFIX + id)).catch(ignoreLost)) || id;
    if (!RANDOM_USER_ID.test(id)) return id.replace(/~\d+$/, '');
    return (await Promise.resolve(this.#userNames.get(USER_ID_PREFIX + id)).catch(ignoreLost)) ?? id;
  }

  /** Records the name of a federated user, for `getDisplayName`. */
  async saveDisplayName(id: string, name: string): Promise<void> {
    this.#federatedNames.invalidate(USER_ID_PREFIX + id);
    if ((await this.getDisplayName(id)) === name) return;
    await this.#deps.documents.write(USER_ID_PREFIX + id, { name }, { kind: 'none' });
  }

  /**
   * Creates a user, or replaces an existing user's permissions unless `mode` is "create".
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID for an invalid or reserved name. DHT_ERR_NOT_FOUND for a missing policy or
   *   group. DHT_ERR_CONFLICT if the name is taken, or if `managedBy` is given and the existing user does not have it.
   */
  async saveUser(definition: UserDefinition, mode: SaveMode): Promise<UserRecord> {
    const { name } = definition;
    if (!USER_NAME.test(name)) throw invalidRequestError(`A user name must have ${USER_NAME_RULE}.`);
    const fields = toStoredFields(definition);
    await this.policies.requireAll(fields.policies ?? []);
    await this.groups.requireAll(fields.groups ?? []);
    const update = (): Promise<unknown> =>
      this.#deps.documents.update(USER_PREFIX + name, ({ value }) => mergeRecord('user', value as StoredUser, fields));
    // The second update applies if another request has just created the user, whose ID must not be replaced.
    const value =
      mode === 'create'
        ? await this.#insertUser(fields)
        : ((await update()) ?? (await this.#insertUser(fields)) ?? (await update()));
    if (value === null) throw new DhtError('DHT_ERR_CONFLICT', `User ${name} already exists.`);
    return parseUserRecord({ value });
  }

  /**
   * Replaces the permissions of an existing user, so that a read-modify-write cannot undo a concurrent revocation.
   *
   * @param version - From `getUserVersion`.
   * @throws DhtError DHT_ERR_CONFLICT if the user has another version, DHT_ERR_NOT_FOUND for a missing user, policy or
   *   group.
   */
  async saveUserIfUnchanged(definition: UserDefinition, version: string): Promise<UserRecord> {
    const { name } = definition;
    const fields = toStoredFields(definition);
    await this.policies.requireAll(fields.policies ?? []);
    await this.groups.requireAll(fields.groups ?? []);
    return await this.#updateRecord(name, (document) => {
      if (getUserVersion(parseUserRecord(document)) !== version)
        throw new DhtError('DHT_ERR_CONFLICT', `User ${name} has changed since it was loaded. Reload it and retry.`);
      return mergeRecord('user', document.value as StoredUser, fields);
    });
  }

  /**
   * Applies the change atomically. It takes effect on every node within five seconds.
   *
   * @throws DhtError DHT_ERR_NOT_FOUND for a missing user, policy or group, DHT_ERR_REQUEST_INVALID for too many.
   */
  async updateUser(name: string, change: UserChange): Promise<UserRecord> {
    await this.policies.requireAll(changePolicies([], change));
    await this.groups.requireAll(changeGroups([], change));
    return await this.#updateRecord(name, (document) => {
      const record = parseUserRecord(document);
      const { policies, groups, isDisabled } = record;
      return {
        ...(document.value as object),
        policies: changePolicies(policies, change),
        groups: changeGroups(groups, change),
        webIdentities: changeTrust(record, change),
        isDisabled: change.isDisabled ?? isDisabled,
      };
    });
  }

  async #updateRecord(name: string, apply: (document: Document) => object): Promise<UserRecord> {
    const value = USER_NAME.test(name) ? await this.#deps.documents.update(USER_PREFIX + name, apply) : null;
    if (value === null) throw new DhtError('DHT_ERR_NOT_FOUND', `User ${name} does not exist.`);
    return parseUserRecord({ value });
  }

  /** Whether a built-in principal has this name. */
  isReservedName(name: string): boolean {
    return RESERVED_USER_NAMES.includes(name);
  }

  /** Returns the stored record, or null if the name is taken. */
  async #insertUser(fields: NamedRecord): Promise<unknown> {
    const { documents, random } = this.#deps;
    const { name } = fields;
    if (this.isReservedName(name)) throw invalidRequestError(`The name "${name}" belongs to a built-in principal.`);
    if ((await this.readUser(name)) !== null) return null;
    const user = { ...fields, id: random.hex(USER_ID_BYTES) };
    // Write the name first, so that every ID in use has one.
    await documents.write(USER_ID_PREFIX + user.id, { name }, { kind: 'none' });
    return (await documents.write(USER_PREFIX + name, user, { kind: 'absent' })) ? user : null;
  }

  /**
   * Deletes a user and their keys. Their buckets and objects remain, and a new user of that name does not own them. A
   * retry finishes an interrupted deletion.
   */
  async deleteUser(name: string): Promise<void> {
    if (!USER_NAME.test(name)) return;
    if (name === ROOT) throw rootKeyDeletionError();
    await this.#deleteUser(name, await this.readUser(name), { kind: 'none' });
  }

  /** Like `deleteUser`, but returns false if the user has changed since it was read. */
  deleteUserIfUnchanged(document: Document): Promise<boolean> {
    const user = parseUserRecord(document);
    return this.#deleteUser(user.name, user, ifUnchanged(document));
  }

  async #deleteUser(name: string, deleted: UserRecord | null, condition: DocumentCondition): Promise<boolean> {
    const { documents } = this.#deps;
    if (deleted !== null)
      await documents.write(toUserRevocation(deleted.id), {}, { kind: 'absent' }, { freesSpace: true });
    // Delete the user before the keys, because that invalidates all of the user's keys at once.
    if (!(await documents.remove(USER_PREFIX + name, condition))) return false;
    await this.#keys.deleteByUser(name, async () => {
      const user = await this.readUser(name);
      return user?.id ?? null;
    });
    return true;
  }

  /** Lists the keys of all users in ID order. */
  async listKeys(page: NamePage = {}): Promise<DocumentPage<KeyView>> {
    const result = await this.#keys.list(page);
    return { ...result, items: result.items.map(toKeyView) };
  }

  /**
   * @param user - See `findFederatedUsers` for the names of federated users.
   * @param caller - If they are confined to their own keys.
   */
  async listUserKeys(user: string, caller: User | null = null): Promise<DocumentList<KeyView>> {
    const owners = USER_NAME.test(user) ? [user] : await this.findFederatedUsers(user, caller);
    const lists = [];
    for (const owner of owners) lists.push(await this.#keys.listByUser(owner));
    const lost = lists.flatMap((list) => list.lost ?? []);
    return { items: lists.flatMap(({ items }) => items.map(toKeyView)), ...(lost.length > 0 && { lost }) };
  }

  /**
   * Returns the canonical IDs of the federated users who have keys and this name. Several users can share a name.
   *
   * @param name - A canonical ID, PROVIDER:SUBJECT, PROVIDER:DISPLAY_NAME, PROVIDER:*, or ALL_FEDERATED_USERS.
   * @param caller - If they are confined to their own keys. Any name then means themselves.
   * @param others - The canonical IDs of further candidates.
   */
  async findFederatedUsers(name: string, caller: User | null = null, others: string[] = []): Promise<string[]> {
    if (!isFederatedName(name)) return [];
    if (caller !== null) return [getCanonicalId(caller)];
    const all = [...new Set([...(await this.#keys.listFederatedUsers()), ...others])];
    if (name === ALL_FEDERATED_USERS) return all;
    const [provider = ''] = name.split(':', 1);
    const ids = all.filter((id) => id.startsWith(`${provider}:`));
    if (name === `${provider}:*`) return ids;
    if (ids.includes(name)) return [name];
    const subjectId = toFederatedUserId({ provider, subject: name.slice(provider.length + 1) });
    const names = await pMap(ids, (id) => this.getDisplayName(id), { concurrency: FEDERATED_USER_CONCURRENCY });
    return ids.filter((id, i) => id === subjectId || names[i] === name);
  }

  /**
   * Revokes all keys and sessions of one federated user, or of every user of a provider, even a removed one. Takes
   * effect on every node within five seconds.
   *
   * @param caller - See `findFederatedUsers`.
   * @throws DhtError DHT_ERR_NOT_FOUND, DHT_ERR_CONFLICT if several users have the name, or DHT_ERR_DATA_LOST if a
   *   lost sign-in record may belong to the user. All else is then revoked.
   */
  async deleteFederatedKeys(name: string, caller: User | null = null): Promise<void> {
    const owners = this.#deps.federatedOwners?.();
    const { items = [], lost = [] } = (caller === null ? await owners?.list() : null) ?? {};
    const candidates = caller?.signIn ? [caller.signIn] : items;
    const isProvider = /^[^:]+:\*$/.test(name);
    const signedIn = new Map(candidates.map((owner) => [toFederatedUserId(owner), owner]));
    const ids = name === ALL_FEDERATED_USERS ? [] : await this.findFederatedUsers(name, caller, [...signedIn.keys()]);
    if (ids.length > 1 && !isProvider)
      throw new DhtError('DHT_ERR_CONFLICT', `Several users have this name. Specify one of ${ids.join(', ')}.`);
    const revoke = async (id: string): Promise<void> => {
      const owner = signedIn.get(id);
      if (owner !== undefined) await owners?.revokeAll(owner);
      for (const key of (await this.#keys.listByUser(id)).items) await this.#keys.deleteIfSameUser(key, 'revoked');
    };
    await pMap(ids, revoke, { concurrency: FEDERATED_USER_CONCURRENCY });
    // Restoring a lost record would revive its sessions.
    if (lost.length > 0 && (isProvider || !ids.some((id) => signedIn.has(id))))
      throw new DhtError(
        'DHT_ERR_DATA_LOST',
        `A sign-in record is lost. Run "dht lost discard-record sso-sessions/${lost[0]}", and retry.`,
      );
    if (ids.length === 0)
      throw new DhtError('DHT_ERR_NOT_FOUND', 'No single sign-on user of this name has keys or a recent sign-in.');
  }

  /** Deletes the keys of federated users that expired by `nowMs`. Safe to run on several nodes at once. */
  async deleteExpiredKeys(nowMs: number): Promise<void> {
    for (const user of await this.#keys.listFederatedUsers()) await this.#keys.deleteExpired(user, nowMs);
  }

  /**
   * Creates an access key. This is the only management call that returns the secret.
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID, DHT_ERR_NOT_FOUND, DHT_ERR_CONFLICT or DHT_ERR_FORBIDDEN.
   */
  async createKey(
    user: string,
    { credential, expiresMs, selfServiceUser, ...attributes }: NewKey,
  ): Promise<Credential> {
    const { id, secret } = credential ?? this.#generateCredential();
    validateCredential({ id, secret });
    validateAttributes(attributes);
    if (selfServiceUser?.signIn)
      return await this.#createFederatedKey(selfServiceUser.signIn, { id, secret }, expiresMs, attributes);
    if (isFederatedName(user)) throw invalidRequestError('Only a single sign-on user can create their access keys.');
    // The cache could still contain a deleted user of the same name.
    const owner = await this.readUser(user);
    this.#users.invalidate(USER_PREFIX + user);
    if (owner === null) throw new DhtError('DHT_ERR_NOT_FOUND', `User ${user} does not exist.`);
    if (selfServiceUser) await this.#admitSelfService(selfServiceUser, owner, id);
    if (await this.#keys.isAtLimit(user, MAX_KEYS_PER_USER))
      throw new DhtError('DHT_ERR_CONFLICT', `Too many access keys for this user (limit ${MAX_KEYS_PER_USER}).`);
    const key = { ...(await this.#encryptKey(owner, { id, secret }, expiresMs)), ...pickAttributes({}, attributes) };
    if ((await this.#holdsRootKey(id)) || !(await this.#keys.insert(key)))
      throw new DhtError('DHT_ERR_CONFLICT', `Access key ${id} already exists.`);
    return { id, secret };
  }

  /** @param expiresMs - Null for the latest that is allowed. */
  async #createFederatedKey(
    creator: FederatedIdentity,
    { id, secret }: Credential,
    expiresMs: number | null,
    attributes: KeyAttributeChange,
  ): Promise<Credential> {
    const owners = this.#deps.federatedOwners?.();
    if (owners === undefined) throw new DhtError('DHT_ERR_FORBIDDEN', 'Access denied: single sign-on is unavailable.');
    const user = toFederatedUserId(creator);
    await this.#admitNewKey(user, id);
    const key = {
      ...(await this.#encryptKey({ name: user, id: user }, { id, secret }, expiresMs)),
      ...pickAttributes({}, attributes),
      federated: { provider: creator.provider, subject: creator.subject },
    };
    const registered = { ...key, expiresMs: await owners.register(creator, key, await this.#keys.listByUser(user)) };
    try {
      if (!(await this.#holdsRootKey(id)) && (await this.#keys.insert(registered))) return { id, secret };
      throw new DhtError('DHT_ERR_CONFLICT', `Access key ${id} already exists.`);
    } catch (error) {
      await owners.unregister(creator, key);
      throw error;
    }
  }

  async #admitSelfService(creator: User, owner: UserRecord, keyId: string): Promise<void> {
    if (getCanonicalId(creator) !== owner.id)
      throw new DhtError('DHT_ERR_FORBIDDEN', 'Access denied: the user was deleted.');
    await this.#admitNewKey(owner.id, keyId);
  }

  async #admitNewKey(ownerId: string, keyId: string): Promise<void> {
    // Clients of MinIO's admin API take a key that is named after a user for that user's own.
    if (this.isReservedName(keyId) || (await this.readUser(keyId)) !== null)
      throw new DhtError('DHT_ERR_CONFLICT', `Access key ${keyId} already exists.`);
    const hour = Math.floor(this.#deps.clock.monotonicNow() / HOUR_MS);
    if (hour !== this.#selfService.hour) this.#selfService = { hour, counts: new Map() };
    const count = this.#selfService.counts.get(ownerId) ?? 0;
    if (count >= MAX_SELF_SERVICE_KEYS_PER_HOUR)
      throw new DhtError(
        'DHT_ERR_CONFLICT',
        `Too many new access keys for this user (limit ${MAX_SELF_SERVICE_KEYS_PER_HOUR} per hour).`,
      );
    this.#selfService.counts.set(ownerId, count + 1);
  }

  /** Whether the name still belongs to this user, who may come from the cache, and not to a successor. */
  async isCurrentUser(user: User): Promise<boolean> {
    const record = await this.readUser(user.name);
    return record?.id === getCanonicalId(user);
  }

  /** Bypasses the cache. */
  async isKeyOf(user: User, id: string): Promise<boolean> {
    const key = KEY_ID.test(id) ? await this.#keys.read(id) : null;
    return key !== null && isOwnedBy(key, user);
  }

  /** Returns a stored key without its secret, even if it has expired or is disabled. Bypasses the cache. */
  async describeKey(id: string): Promise<KeyView | null> {
    const key = KEY_ID.test(id) ? await this.#keys.read(id) : null;
    return key && toKeyView(key);
  }

  /**
   * Applies the change atomically. It takes effect on every node within five seconds.
   *
   * @param owner - See `checkOwner`.
   * @throws DhtError DHT_ERR_NOT_FOUND, or DHT_ERR_REQUEST_INVALID for an invalid value or the root key.
   */
  async updateKey(id: string, change: AccessKeyChange, owner: User | null = null): Promise<KeyView> {
    validateAttributes(change);
    const apply = (key: StoredKey): StoredKey => {
      checkOwner(key, owner);
      if (key.user === ROOT) throw invalidRequestError('The root key cannot be changed.');
      const {
        policy: _policy,
        writtenPolicy: _written,
        isDisabled: _off,
        name: _name,
        description: _text,
        ...rest
      } = key;
      const { expiresMs = key.expiresMs } = change;
      if (key.federated && (expiresMs ?? Infinity) > (key.expiresMs ?? 0))
        throw invalidRequestError('The expiry of a single sign-on key cannot be extended.');
      return { ...rest, expiresMs, ...pickAttributes(key, change) };
    };
    const updated = KEY_ID.test(id) ? await this.#keys.update(id, apply) : null;
    if (updated === null) throw new DhtError('DHT_ERR_NOT_FOUND', `Access key ${id} does not exist.`);
    return toKeyView(updated);
  }

  /** Returns a stored key and the name of its user, even if the key has expired. Bypasses the cache. */
  async readKey(id: string): Promise<(Credential & { readonly user: string }) | null> {
    const key = KEY_ID.test(id) ? await this.#keys.read(id) : null;
    return key && { id, secret: await this.#decryptSecret(key), user: key.user };
  }

  /**
   * Replaces the secret of a key, unless it has been deleted or no longer has the previous secret.
   *
   * @param owner - See `checkOwner`.
   * @throws DhtError DHT_ERR_REQUEST_INVALID, or DHT_ERR_CONFLICT for a declared key.
   */
  async replaceSecret(
    { id, secret: previousSecret }: Credential,
    secret: string,
    owner: User | null = null,
  ): Promise<void> {
    validateSecret(secret);
    const key = secret === previousSecret ? null : await this.#keys.read(id);
    if (key !== null) checkOwner(key, owner);
    // The next revision would bring back the previous secret, which may have leaked.
    if (key?.declared !== undefined)
      throw new DhtError('DHT_ERR_CONFLICT', `Access key ${id} is declared. Change its secretKeyFile instead.`);
    if (key !== null && (await this.#decryptSecret(key)) === previousSecret)
      await this.#keys.replaceSecret(key, await this.#deps.keyring.encrypt(secret, toSecretContext(id)));
  }

  async isRootKeyId(id: string): Promise<boolean> {
    return (await this.#holdsRootKey(id)) || (await this.describeKey(id))?.user === ROOT;
  }

  async #holdsRootKey(id: string): Promise<boolean> {
    return this.#deps.rootKey()?.id === id || (await this.#deps.findReceivedRootKey?.())?.id === id;
  }

  /** Whether a key with this ID has ever been deleted. */
  async isKeyRevoked(id: string): Promise<boolean> {
    return (await this.#deps.documents.read(toKeyRevocation(id))) !== null;
  }

  async readSharedRootKey(id: string): Promise<Credential | null> {
    const key = await this.readKey(id);
    return key?.user === ROOT ? key : null;
  }

  /**
   * Stores this node's root key in the cluster, for nodes that are started without one.
   *
   * @param previousId - The ID of the previous root key, which is revoked.
   */
  async shareRootKey(previousId: string | null): Promise<void> {
    const root = this.#deps.rootKey();
    if (root === null) return;
    const existing = await this.#keys.read(root.id);
    const isStored =
      existing !== null && (existing.user !== ROOT || (await this.#decryptSecret(existing)) === root.secret);
    if (!isStored) await this.#keys.replace(await this.#encryptKey(ROOT_RECORD, root, null));
    if (previousId === null || previousId === root.id) return;
    if ((await this.#keys.read(previousId))?.user === ROOT) await this.#keys.delete(previousId);
  }

  /** Deletes the stored copies of this node's root key and of revoked ones. Spares a key that has just replaced it. */
  async deleteSharedRootKeys(): Promise<void> {
    const { documents, rootKey, isRootKeyRevoked } = this.#deps;
    for (const { id } of (await this.#keys.listByUser(ROOT)).items) {
      const document = await documents.read(KEY_PREFIX + id);
      const key = document?.value as StoredKey | undefined;
      if (document === null || key?.user !== ROOT) continue;
      const secret = await this.#decryptSecret(key);
      const isOwn = id === rootKey()?.id && secret === rootKey()?.secret;
      if (isOwn || (await isRootKeyRevoked?.({ id, secret }, 'current')) === true)
        await this.#keys.deleteIfUnchanged(document, 'revoked');
    }
  }

  /**
   * Revokes an access key and its console sessions. Takes effect on every node within five seconds.
   *
   * @param owner - See `checkOwner`.
   * @returns Whether the key existed.
   * @throws DhtError DHT_ERR_REQUEST_INVALID for the root key, which the nodes' configuration would keep valid.
   */
  async deleteKey(id: string, owner: User | null = null): Promise<boolean> {
    if (!KEY_ID.test(id)) return false;
    const key = await this.#keys.read(id);
    const isRoot = key === null ? await this.#holdsRootKey(id) : key.user === ROOT;
    if (isRoot && (await this.findKey(id)) !== null) throw rootKeyDeletionError();
    if (owner === null && key?.federated === undefined) return await this.#keys.delete(id).then(() => key !== null);
    if (key === null) return false;
    checkOwner(key, owner);
    await this.#keys.deleteIfSameUser(key, 'revoked');
    if (key.federated) await this.#deps.federatedOwners?.().unregister(key.federated, key);
    return true;
  }

  /** Returns false if the key has changed since it was read. */
  deleteKeyIfUnchanged(document: Document, reason: KeyDeletionReason): Promise<boolean> {
    return this.#keys.deleteIfUnchanged(document, reason);
  }

  async exportKeys(): Promise<PortableKey[]> {
    return await Promise.all((await this.#keys.list({})).items.map((key) => this.#toPortableKey(key)));
  }

  /** Bypasses the cache. */
  async exportKey(id: string): Promise<PortableKey | null> {
    const key = await this.#keys.read(id);
    return key && (await this.#toPortableKey(key));
  }

  /** Returns false if a key with this ID exists. The caller must have checked that it is not revoked. */
  async importKey(key: PortableKey): Promise<boolean> {
    const secret = await this.#deps.keyring.encrypt(key.secret, toSecretContext(key.id));
    return await this.#keys.insert({ ...key, secret, lastUsedMs: null });
  }

  /** Returns any encrypted secret key, against which a master key can be tested, or null if there is none. */
  async sampleSecret(): Promise<StoredSecret | null> {
    const [key] = (await this.#keys.list({ limit: 1 })).items;
    return key === undefined ? null : { ciphertext: key.secret, context: toSecretContext(key.id) };
  }

  async #toPortableKey(key: StoredKey): Promise<PortableKey> {
    const { id, user, userId, createdMs, expiresMs, declared } = key;
    const secret = await this.#decryptSecret(key);
    return {
      id,
      user,
      userId,
      secret,
      createdMs,
      expiresMs,
      ...pickAttributes(key),
      ...(declared && { declared }),
    };
  }

  async #encryptKey(
    owner: Pick<UserRecord, 'name' | 'id'>,
    { id, secret }: Credential,
    expiresMs: number | null,
  ): Promise<StoredKey> {
    const { keyring, clock } = this.#deps;
    return {
      id,
      user: owner.name,
      userId: owner.id,
      secret: await keyring.encrypt(secret, toSecretContext(id)),
      createdMs: clock.wallNow(),
      expiresMs,
      lastUsedMs: null,
    };
  }

  #generateCredential(): Credential {
    const { random } = this.#deps;
    return {
      id: `DHT${random.hex(9).toUpperCase().slice(0, 17)}`,
      secret: Buffer.from(random.hex(30), 'hex').toString('base64url'),
    };
  }

  /** Decrypts the secret once per cached key record. */
  async #decryptSecret(key: StoredKey): Promise<string> {
    let secret = this.#decryptedSecrets.get(key);
    if (secret === undefined) {
      secret = await this.#deps.keyring.decrypt(key.secret, toSecretContext(key.id));
      this.#decryptedSecrets.set(key, secret);
    }
    return secret;
  }
}

/** The associated data of an encrypted secret. Stored keys depend on it. */
export function toSecretContext(id: string): string {
  return `\0key/${id}`;
}

function isOwnedBy({ user: name, userId, federated }: StoredKey, user: User): boolean {
  return (federated !== undefined || name === user.name) && userId === getCanonicalId(user);
}

/**
 * Key IDs can be reused, so a self-service change must check the very record that it replaces.
 *
 * @param owner - The user who must own the key, or null for an administrator's change.
 * @throws DhtError DHT_ERR_FORBIDDEN
 */
function checkOwner(key: StoredKey, owner: User | null): void {
  if (owner !== null && !isOwnedBy(key, owner))
    throw new DhtError('DHT_ERR_FORBIDDEN', `Access denied: access key ${key.id} belongs to another user.`);
}

function toKeyView(key: StoredKey): KeyView {
  const { id, user, createdMs, expiresMs, lastUsedMs } = key;
  return { id, user, createdMs, expiresMs, lastUsedMs, ...pickAttributes(key) };
}

/** @throws DhtError DHT_ERR_REQUEST_INVALID */
export function validateCredential({ id, secret }: Credential): void {
  if (!KEY_ID.test(id))
    throw invalidRequestError('An access key ID must have 3 to 128 characters: letters, digits and _ . @ -.');
  validateSecret(secret);
}

/** @throws DhtError DHT_ERR_REQUEST_INVALID */
export function validateSecret(secret: string): void {
  if (secret.length < MIN_SECRET_LENGTH || secret.length > MAX_SECRET_LENGTH || /[^\x21-\x7e]/.test(secret))
    throw invalidRequestError(
      `A secret key must have ${MIN_SECRET_LENGTH} to ${MAX_SECRET_LENGTH} printable ASCII characters.`,
    );
}

/** A root key that was the token "first" keeps that token's canonical ID, and with it its buckets and sessions. */
function createRootUser(keyId: string): User {
  const user = createAdminUser(ROOT);
  return keyId === LEGACY_TOKEN_NAME ? { ...user, id: LEGACY_TOKEN_NAME } : user;
}

function rootKeyDeletionError(): DhtError {
  return invalidRequestError('The root key cannot be deleted. To revoke it, restart a node with a new root key.');
}

function invalidRequestError(detail: string): DhtError {
  return new DhtError('DHT_ERR_REQUEST_INVALID', detail);
}

function hasPolicies({ policies, groups }: UserRecord): boolean {
  return policies.length > 0 || groups.length > 0;
}

function toPlainUser({ name, id, grants, mayCreateBuckets, roles }: UserRecord): User {
  return { kind: 'user', name, id, grants, mayCreateBuckets, roles };
}

function parseUserName({ value }: Document): string {
  return (value as { readonly name: string }).name;
}

/**
 * Stores access keys by ID, with an index by user. An index entry is written before its key and deleted after it, so
 * every key is indexed. A crash can leave an entry without a key, which readers skip.
 */
import pMap from 'p-map';
import { FEDERATED_USER_ID } from '../../common/domain/identity/identity-names.ts';
import type { WrittenPolicy } from '../../common/domain/identity/written-policy.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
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
import { KEY_PREFIX, toKeyRevocation, toSecretRevocation, USER_KEY_PREFIX } from '../../documents/reserved-names.ts';
import type { WebIdentity } from '../access/web-identity.ts';
import { storeAuthRequirement } from './auth-record.ts';

/** The optional properties of an access key. All property names are part of the stored format. */
export interface KeyAttributes {
  /** An identity policy as JSON text. The key may do only what both this policy and its user's permissions allow. */
  readonly policy?: string;
  readonly writtenPolicy?: WrittenPolicy;
  readonly isDisabled?: boolean;
  readonly name?: string;
  readonly description?: string;
}

/** All property names are part of the stored format. Times are Unix milliseconds. */
export interface StoredKey extends KeyAttributes {
  readonly id: string;
  readonly user: string;
  /** The user's canonical ID. */
  readonly userId: string;
  /** Of a federated user's key. `user` is then their canonical ID. */
  readonly federated?: WebIdentity;
  /** Encrypted by the keyring. */
  readonly secret: string;
  readonly createdMs: number;
  readonly expiresMs: number | null;
  readonly lastUsedMs: number | null;
  /** Present if a declaration created the key. */
  readonly declared?: {
    /** The revision that was last applied to the key. */
    readonly revision: number;
    /** Identifies the declared secret without revealing it. */
    readonly secretMac: string;
  };
}

export interface AccessKeyStoreDeps {
  readonly documents: Documents;
  readonly clock: Clock;
  readonly log: Log;
}

/**
 * A key is `revoked` by its user, and `orphaned` if its user was deleted. One that has left the declaration is
 * `undeclared`, and may return.
 */
export type KeyDeletionReason = 'revoked' | 'orphaned' | 'undeclared';

/** The `declared.revision` of a key that has been created, but is still expired. */
export const INERT_REVISION = 0;

/** Minimum interval between updates of a key's last-used time. */
const LAST_USED_INTERVAL_MS = 3600_000;
const DELETE_CONCURRENCY = 8;

/** Every method throws DhtError if no quorum is available. */
export class AccessKeyStore {
  readonly #deps: AccessKeyStoreDeps;
  readonly #cache: DocumentCache<StoredKey>;
  /** The last-used times that have yet to be written, by key ID. It has at most one entry per existing key. */
  readonly #unrecordedUses = new Map<string, number>();

  constructor(deps: AccessKeyStoreDeps) {
    this.#deps = deps;
    this.#cache = new DocumentCache(deps.documents, deps.clock, parseKey, THROTTLED_SETTINGS_CACHE);
  }

  getCached(id: string): StoredKey | Promise<StoredKey | null> {
    return this.#cache.get(KEY_PREFIX + id);
  }

  async read(id: string): Promise<StoredKey | null> {
    const document = await this.#deps.documents.read(KEY_PREFIX + id);
    return document === null ? null : parseKey(document);
  }

  list(page: NamePage): Promise<DocumentPage<StoredKey>> {
    return this.#deps.documents.readPage(KEY_PREFIX, page, parseKey);
  }

  /** Lists the keys of the user with this name, and any that remain from a deleted user of that name. */
  async listByUser(user: string): Promise<DocumentList<StoredKey>> {
    return await this.#readIndexed(user, await this.#listEntries(user));
  }

  /** Lists the canonical IDs of the federated users who have keys. */
  async listFederatedUsers(): Promise<string[]> {
    const entries = await this.#deps.documents.listNames(USER_KEY_PREFIX);
    const users = new Set(entries.map((entry) => entry.slice(0, entry.indexOf('/'))));
    return [...users].filter((user) => FEDERATED_USER_ID.test(user));
  }

  /** Deletes the user's keys that expired by `nowMs`. Safe to run on several nodes at once. */
  async deleteExpired(user: string, nowMs: number): Promise<void> {
    for (const { id, createdMs, expiresMs } of (await this.listByUser(user)).items) {
      if (expiresMs === null || expiresMs > nowMs) continue;
      const document = await this.#deps.documents.read(KEY_PREFIX + id);
      if (document && parseKey(document).createdMs === createdMs) await this.deleteIfUnchanged(document, 'revoked');
    }
  }

  /** Reads no keys unless the user is at the limit. */
  async isAtLimit(user: string, limit: number): Promise<boolean> {
    const entries = await this.#listEntries(user);
    return entries.length >= limit && (await this.#readIndexed(user, entries)).items.length >= limit;
  }

  /** Returns false if a key with this ID exists. */
  async insert(key: StoredKey): Promise<boolean> {
    return (await this.read(key.id)) === null && (await this.#write(key, 'absent', false));
  }

  /** Creates or replaces a key as a step of revoking its predecessor, which a full disk must accept. */
  async replace(key: StoredKey): Promise<void> {
    await this.#write(key, 'none', true);
  }

  /** Does nothing if the key has been deleted or given another secret since it was read. */
  async replaceSecret({ id, secret: previousSecret }: StoredKey, secret: string): Promise<void> {
    await this.#deps.documents.update(KEY_PREFIX + id, (document) => {
      const key = parseKey(document);
      return key.secret === previousSecret ? { ...key, secret } : null;
    });
  }

  /** Returns null if the key does not exist. `change` may be called several times. */
  async update(id: string, change: (key: StoredKey) => StoredKey): Promise<StoredKey | null> {
    const apply = (document: Document): StoredKey => change(parseKey(document));
    return (await this.#deps.documents.update(KEY_PREFIX + id, apply)) as StoredKey | null;
  }

  async delete(id: string): Promise<void> {
    const key = await this.read(id);
    // An earlier or concurrent request may have deleted the key, and not have reached every node.
    if (key === null) await this.#deps.documents.invalidate(KEY_PREFIX + id);
    else await this.#delete(key, { kind: 'none' }, true);
  }

  /** Returns false if the key has changed since it was read. */
  deleteIfUnchanged(document: Document, reason: KeyDeletionReason): Promise<boolean> {
    const key = parseKey(document);
    // A stale node can leave an inert key behind, whose secret no administrator has revoked.
    const revokesSecret = reason !== 'undeclared' && key.declared?.revision !== INERT_REVISION;
    return this.#delete(key, ifUnchanged(document), revokesSecret);
  }

  /** Spares a key that another user has created with the same ID since this one was read. */
  async deleteIfSameUser({ id, user, userId }: StoredKey, reason: KeyDeletionReason): Promise<void> {
    for (;;) {
      const document = await this.#deps.documents.read(KEY_PREFIX + id);
      if (document === null || parseKey(document).userId !== userId || parseKey(document).user !== user) return;
      if (await this.deleteIfUnchanged(document, reason)) return;
    }
  }

  /** Deletes the keys of a deleted user. Spares those of a new user who has taken the name since. */
  async deleteByUser(user: string, findCurrentUserId: () => Promise<string | null>): Promise<void> {
    const entries = await this.#listEntries(user);
    // A lost key authenticates no request, and deleting its user invalidates it permanently.
    const { items: keys } = await this.#readIndexed(user, entries);
    // Read the user after the keys, because the owner of a key is created before it.
    const currentId = await findCurrentUserId();
    const orphans = keys.filter((key) => key.userId !== currentId);
    await pMap(orphans, (key) => this.deleteIfSameUser(key, 'orphaned'), { concurrency: DELETE_CONCURRENCY });
    // An entry without a key may belong to a key that the new user is creating.
    if (currentId !== null) return;
    const indexed = new Set(keys.map(toEntryName));
    for (const entry of entries.map((suffix) => toIndexPrefix(user) + suffix))
      if (!indexed.has(entry)) await this.#deps.documents.remove(entry, { kind: 'none' });
  }

  /** Updates the key's last-used time in the background, one key at a time. */
  recordUse({ id, lastUsedMs }: StoredKey, nowMs: number): void {
    if (!isUseDue(lastUsedMs, nowMs) || this.#unrecordedUses.has(id)) return;
    this.#unrecordedUses.set(id, nowMs);
    if (this.#unrecordedUses.size === 1) void this.#writeUses();
  }

  /** @param revokesSecret - Keeps the next revision of the declaration from bringing the key back. */
  async #delete(key: StoredKey, condition: DocumentCondition, revokesSecret: boolean): Promise<boolean> {
    const { documents } = this.#deps;
    if (revokesSecret && key.declared !== undefined)
      await documents.write(toSecretRevocation(key.declared.secretMac), {}, { kind: 'absent' }, { freesSpace: true });
    // The keys of federated users are never exported, so no import can bring one back.
    if (key.federated === undefined)
      await documents.write(toKeyRevocation(key.id), {}, { kind: 'absent' }, { freesSpace: true });
    const isDeleted = await documents.remove(KEY_PREFIX + key.id, condition);
    if (isDeleted) await documents.remove(toEntryName(key), { kind: 'none' });
    return isDeleted;
  }

  async #writeUses(): Promise<void> {
    // The iterator also visits the entries that are added during the loop.
    for (const [id, usedMs] of this.#unrecordedUses) {
      const change = (document: Document): StoredKey | null => {
        const key = parseKey(document);
        return isUseDue(key.lastUsedMs, usedMs) ? { ...key, lastUsedMs: usedMs } : null;
      };
      await this.#deps.documents.update(KEY_PREFIX + id, change).catch((error: unknown) => {
        this.#deps.log.debug('Failed to record access key use', { detail: String(error) });
      });
      this.#unrecordedUses.delete(id);
    }
  }

  async #write(key: StoredKey, kind: 'absent' | 'none', freesSpace: boolean): Promise<boolean> {
    const { documents } = this.#deps;
    await storeAuthRequirement(documents);
    await documents.write(toEntryName(key), {}, { kind: 'none' }, { freesSpace });
    return await documents.write(KEY_PREFIX + key.id, key, { kind }, { freesSpace });
  }

  /** Returns "ID/TIME" for each entry. */
  #listEntries(user: string): Promise<readonly string[]> {
    return this.#deps.documents.listNames(toIndexPrefix(user));
  }

  async #readIndexed(user: string, entries: readonly string[]): Promise<DocumentList<StoredKey>> {
    const names = new Set(entries.map((entry) => KEY_PREFIX + entry.slice(0, entry.indexOf('/'))));
    const lost: string[] = [];
    const keys = await this.#deps.documents.readAll([...names], parseKey, (name) => {
      lost.push(name.slice(KEY_PREFIX.length));
    });
    return { items: keys.filter((key) => key.user === user), ...(lost.length > 0 && { lost: lost.sort() }) };
  }
}

function toIndexPrefix(user: string): string {
  return `${USER_KEY_PREFIX}${user}/`;
}

/** Includes the creation time, so that deleting a key cannot remove the entry of a new key with the same ID. */
export function toEntryName({ user, id, createdMs }: StoredKey): string {
  return `${toIndexPrefix(user)}${id}/${createdMs}`;
}

function isUseDue(lastUsedMs: number | null, nowMs: number): boolean {
  return nowMs - (lastUsedMs ?? 0) >= LAST_USED_INTERVAL_MS;
}

/** A stored record may omit `userId` if the user's ID is its name. */
export function parseKey({ value }: Pick<Document, 'value'>): StoredKey {
  const stored = value as Omit<StoredKey, 'userId'> & Partial<StoredKey>;
  return { ...stored, userId: stored.userId ?? stored.user };
}

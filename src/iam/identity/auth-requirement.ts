/**
 * Tracks whether the cluster requires authentication, and which root keys it has revoked. The first root key or access
 * key stores the requirement in the cluster. It closes the nodes with --until-first-key, and those of the previous
 * release.
 *
 * A root key that the cluster has not seen before replaces the current one, which is revoked. Each node saves what it
 * has read, so that the revocations also hold after a restart without a quorum. Only `dht server` ever reinstates a
 * revoked key: once every host has been started with it, it cannot be an outdated setting.
 *
 * @see docs/reference/authentication.md
 */
import { hash, scryptSync } from 'node:crypto';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { SETTINGS_CACHE } from '../../documents/document-cache.ts';
import type { Documents } from '../../documents/documents.ts';
import { AUTH_REQUIRED_NAME } from '../../documents/reserved-names.ts';
import { storeAuthRequirement, type AuthRecord, type RevocationList } from './auth-record.ts';
import type { Credential, Freshness } from './identities.ts';

export interface AuthRequirementDeps {
  readonly documents: Documents;
  readonly localReplica: Pick<LocalReplica, 'readState' | 'writeState'>;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** The root key in this node's configuration. */
  readonly rootKey: Credential | null;
  /**
   * Whether `rootKey` becomes the current key even if it was revoked. This is safe only for the sole member of a
   * cluster: on any other node, the key may be an outdated setting. Defaults to false.
   */
  readonly mayReuseRootKey?: () => boolean;
  /** Returns null, the default, unless a revoked key that all members are started with becomes current again. */
  readonly getMembers?: () => Members | null;
  /** The revocations of gateway tokens, one of which may have become the root key. */
  readonly legacyToken?: { isRevoked(key: Credential, freshness: Freshness): Promise<boolean> };
}

/** The names of this node and of all members of its cluster. */
export interface Members {
  readonly self: string;
  readonly all: readonly string[];
  /** Whether all are drives of one host. They then share one setting, so none can have an outdated one. */
  readonly isOneHost?: boolean;
}

/** Stores the root key for the nodes that are started without one. */
export interface RootKeySharing {
  readSharedRootKey(id: string): Promise<Credential | null>;
  /** Stores this node's root key, and deletes the previous one. */
  shareRootKey(previousId: string | null): Promise<void>;
}

type Revocations = Pick<AuthRecord, 'salt' | 'revoked' | 'reinstated'>;

const SALT_BYTES = 16;
const FINGERPRINT_BYTES = 16;
/** How long a request that must work without a quorum waits for one. */
export const QUORUM_WAIT_MS = 1_000;

export class AuthRequirement {
  readonly #deps: AuthRequirementDeps;
  /** Each takes about 50 ms to compute. There is one per configured or stored root key; clients cannot add any. */
  readonly #fingerprints = new Map<string, string>();
  #isRequired: boolean | null = null;
  #isRootKeyRevoked = false;
  #revocations: Revocations | null = null;
  #record: AuthRecord = {};
  #readAt: MonotonicMs | null = null;
  #pendingRefresh: Promise<void> | null = null;
  #savedText: string | null = null;
  #hasRestoreFailed = false;
  readonly #saves = new SerialQueue();

  constructor(deps: AuthRequirementDeps) {
    this.#deps = deps;
    deps.documents.subscribe(({ name }) => (name === AUTH_REQUIRED_NAME ? this.#applyChange() : undefined));
  }

  /** Null until the record has been read, from the cluster or from this node's saved copy. */
  get isRequired(): boolean | null {
    return this.#isRequired;
  }

  /** Whether the root key in this node's configuration is known to be revoked. */
  get isRootKeyRevoked(): boolean {
    return this.#isRootKeyRevoked;
  }

  /** Says which members of `dht server` were started with this root key. Returns null unless it is the current one. */
  describeHolders(
    rootKey: Credential,
  ): { readonly fingerprint: string; readonly includes: (member: string) => boolean } | null {
    const { salt, current, configured = {} } = this.#record;
    if (salt === undefined || this.#isListed(rootKey)) return null;
    const fingerprint = this.#getFingerprint(rootKey, salt);
    const includes = (member: string): boolean => configured[toKey(member)] === current;
    return fingerprint === current ? { fingerprint, includes } : null;
  }

  /**
   * If the saved revocations are unreadable, every key counts as revoked until the record has been read.
   *
   * @throws DhtError if `freshness` is "current" and no quorum is available.
   */
  async isRevoked(key: Credential, freshness: Freshness): Promise<boolean> {
    const ageMs = this.#readAt === null ? Infinity : elapsedMs(this.#readAt, this.#deps.clock.monotonicNow());
    if (ageMs >= SETTINGS_CACHE.maxAgeMs) await (freshness === 'current' ? this.refresh() : this.#tryRefresh());
    const isUnknown = this.#hasRestoreFailed && this.#revocations === null && this.#readAt === null;
    if (isUnknown || this.#isListed(key)) return true;
    return (await this.#deps.legacyToken?.isRevoked(key, freshness)) ?? false;
  }

  /**
   * Permanently enables authentication and makes this node's root key the current one, unless that key is revoked. Does
   * nothing without a root key. Safe to retry after a failure.
   *
   * @param sharing - Null if the root key is not to be stored.
   * @throws DhtError
   */
  async enable(sharing: RootKeySharing | null): Promise<void> {
    const { documents, rootKey, getMembers, legacyToken } = this.#deps;
    if (rootKey === null) return;
    const { root = null, salt, current } = await this.#createRecord();
    this.#isRequired = true;
    const fingerprint = this.#getFingerprint(rootKey, salt);
    // If the record has no fingerprint, the shared key is the only trace of the previous root key.
    const legacyKey = current === undefined && root !== null ? await sharing?.readSharedRootKey(root) : null;
    const legacy = legacyKey ? this.#getFingerprint(legacyKey, salt) : undefined;
    if (await legacyToken?.isRevoked(rootKey, 'current')) this.#apply({ salt, revoked: [fingerprint] });
    const record = await this.#update((stored) => {
      const resolved = this.#resolveRevocations(stored);
      const registered = register(resolved, fingerprint, getMembers?.() ?? null);
      return rotate(registered ?? resolved, fingerprint, legacy) ?? registered;
    });
    this.#apply(record);
    await this.#saves.drain();
    if (record.current !== fingerprint || this.#isRootKeyRevoked) return;
    await sharing?.shareRootKey(record.root ?? null);
    if (record.root !== rootKey.id)
      await documents.update(AUTH_REQUIRED_NAME, ({ value }) =>
        (value as AuthRecord).current === fingerprint ? { ...(value as AuthRecord), root: rootKey.id } : null,
      );
  }

  /**
   * Rereads the record. Concurrent callers share one read.
   *
   * @throws DhtError if no quorum is available.
   */
  refresh(): Promise<void> {
    this.#pendingRefresh ??= this.#read().finally(() => {
      this.#pendingRefresh = null;
    });
    return this.#pendingRefresh;
  }

  /** Loads what this node knew before its restart. Never rejects. */
  async restore(): Promise<void> {
    const text = this.#revocations === null ? await this.#readSaved() : null;
    if (text === null || this.#revocations !== null) return;
    this.#savedText = text;
    this.#apply(JSON.parse(text) as Revocations);
  }

  /** Returns null if the cluster does not require authentication. */
  async exportRevocations(): Promise<RevocationList[] | null> {
    const document = await this.#deps.documents.read(AUTH_REQUIRED_NAME);
    if (document === null) return null;
    const { salt, revoked = [], imported = [] } = document.value as AuthRecord;
    return salt === undefined || revoked.length === 0 ? [...imported] : [{ salt, revoked }, ...imported];
  }

  /** Whether authentication is required, and `importRevocations` would add nothing. */
  async hasRevocations(lists: readonly RevocationList[]): Promise<boolean> {
    const known = await this.exportRevocations();
    return known !== null && lists.every((list) => isCovered(list, known));
  }

  /** Permanently enables authentication, and keeps the listed keys from ever becoming the root key. */
  async importRevocations(lists: readonly RevocationList[]): Promise<void> {
    await this.#createRecord();
    const add = ({ imported = [], ...record }: AuthRecord): AuthRecord => ({
      ...record,
      imported: [...imported, ...lists.filter((list) => !isCovered(list, imported))],
    });
    this.#apply(await this.#update(add));
  }

  /** Whether one of the lists revokes the root key in this node's configuration. */
  isConfiguredKeyListed(lists: readonly RevocationList[]): boolean {
    const { rootKey } = this.#deps;
    return rootKey !== null && lists.some(({ salt, revoked }) => revoked.includes(this.#getFingerprint(rootKey, salt)));
  }

  /** Returns the record with the revocations that apply on this node. */
  #resolveRevocations(stored: AuthRecord): AuthRecord {
    const { rootKey, mayReuseRootKey } = this.#deps;
    const record = mergeRevocations(this.#applyImported(stored), this.#revocations);
    const { salt, revoked = [] } = record;
    if (rootKey === null || salt === undefined || mayReuseRootKey?.() !== true) return record;
    return { ...record, revoked: revoked.filter((each) => each !== this.#getFingerprint(rootKey, salt)) };
  }

  /** Revokes the configured key if an imported list does. The current key is exempt, or the import would lock out. */
  #applyImported(record: AuthRecord): AuthRecord {
    const { rootKey } = this.#deps;
    const { salt, current, revoked = [], imported = [] } = record;
    if (rootKey === null || salt === undefined || !this.isConfiguredKeyListed(imported)) return record;
    const fingerprint = this.#getFingerprint(rootKey, salt);
    return fingerprint === current ? record : { ...record, revoked: [...revoked, fingerprint] };
  }

  async #readSaved(): Promise<string | null> {
    const { localReplica, log } = this.#deps;
    try {
      const text = await localReplica.readState('auth-state');
      this.#hasRestoreFailed = false;
      return text;
    } catch (error) {
      if (!this.#hasRestoreFailed)
        log.warn('Cannot read the saved revocations; the root key needs a quorum', { detail: String(error) });
      this.#hasRestoreFailed = true;
      // Only a cluster that requires authentication has this file.
      if (error instanceof DhtError && error.code === 'DHT_ERR_DATA_DAMAGED') this.#isRequired ??= true;
      return null;
    }
  }

  async #tryRefresh(): Promise<void> {
    await this.restore();
    await new Sleeper(this.#deps.clock).withTimeout(this.refresh(), QUORUM_WAIT_MS).catch(() => null);
  }

  async #read(): Promise<void> {
    const readAt = this.#deps.clock.monotonicNow();
    const document = await this.#deps.documents.read(AUTH_REQUIRED_NAME);
    await this.restore();
    if (document !== null) this.#apply(document.value as AuthRecord);
    // A root key must not be used before the record exists, and a recovery from an older copy can lose the record.
    else if (this.#deps.rootKey !== null || this.#isRequired === true) this.#apply(await this.#createRecord());
    else if (!this.#hasRestoreFailed) this.#isRequired = false;
    this.#readAt = readAt;
  }

  /** Does not share a pending read, which may predate the change. Such a read cannot undo a revocation. */
  async #applyChange(): Promise<void> {
    const document = await this.#deps.documents.read(AUTH_REQUIRED_NAME);
    await this.restore();
    if (document !== null) this.#apply(document.value as AuthRecord);
  }

  /** Returns the record, after creating it or adding a salt if necessary. */
  async #createRecord(): Promise<AuthRecord & { readonly salt: string }> {
    const { documents, random } = this.#deps;
    await this.restore();
    // If a recovery has lost the record, the known revocations apply only with their salt.
    const salt = this.#revocations?.salt ?? random.hex(SALT_BYTES);
    await storeAuthRequirement(documents, { salt });
    return { salt, ...(await this.#update((stored) => (stored.salt === undefined ? { ...stored, salt } : null))) };
  }

  async #update(change: (record: AuthRecord) => AuthRecord | null): Promise<AuthRecord> {
    const { documents } = this.#deps;
    // Every node passes here at each start, and an update makes all nodes read the record even if it changes nothing.
    const stored = (await documents.read(AUTH_REQUIRED_NAME))?.value as AuthRecord | undefined;
    if (stored !== undefined && change(stored) === null) return stored;
    return (await documents.update(AUTH_REQUIRED_NAME, ({ value }) => change(value as AuthRecord))) ?? {};
  }

  #apply(record: AuthRecord): void {
    const { rootKey, log } = this.#deps;
    const { salt, revoked = [], reinstated } = this.#resolveRevocations(record);
    this.#record = record;
    this.#isRequired = true;
    this.#revocations = { ...(salt !== undefined && { salt }), revoked, ...(reinstated && { reinstated }) };
    this.#save(JSON.stringify(this.#revocations));
    const wasRevoked = this.#isRootKeyRevoked;
    this.#isRootKeyRevoked = rootKey !== null && this.#isListed(rootKey);
    if (rootKey === null || !this.#isRootKeyRevoked || wasRevoked) return;
    log.error('The configured root key has been revoked', {
      accessKeyId: rootKey.id,
      detail: 'restart this node with the current root key, or with a new one; see docs/operations/credentials.md',
    });
  }

  /** Saves in the background, so that a slow disk does not delay requests. The next refresh retries a failure. */
  #save(text: string): void {
    if (text === this.#savedText) return;
    this.#savedText = text;
    void this.#saves.run(() =>
      this.#deps.localReplica.writeState('auth-state', text).catch((error: unknown) => {
        this.#savedText = null;
        this.#deps.log.debug('Failed to save the revoked root keys', { detail: String(error) });
      }),
    );
  }

  #isListed(key: Credential): boolean {
    const { salt, revoked = [] } = this.#revocations ?? {};
    return salt !== undefined && revoked.length > 0 && revoked.includes(this.#getFingerprint(key, salt));
  }

  #getFingerprint(key: Credential, salt: string): string {
    const cacheKey = [salt, key.id, key.secret].join('\n');
    const fingerprint = this.#fingerprints.get(cacheKey) ?? computeFingerprint(key, salt);
    this.#fingerprints.set(cacheKey, fingerprint);
    return fingerprint;
  }
}

/** Returns the record with `fingerprint` as its current key, or null if that key is already current or is revoked. */
function rotate(record: AuthRecord, fingerprint: string, legacy: string | undefined): AuthRecord | null {
  const { current = legacy, revoked = [] } = record;
  if (record.current === fingerprint || revoked.includes(fingerprint)) return null;
  const replaced = current === undefined || current === fingerprint ? [] : [current];
  return { ...record, current: fingerprint, revoked: [...new Set([...revoked, ...replaced])] };
}

/**
 * Records a member's key, and lifts its revocation if this member is the last to return to it. Returns null if nothing
 * changes.
 */
function register(record: AuthRecord, fingerprint: string, members: Members | null): AuthRecord | null {
  if (members === null) return null;
  const { current = fingerprint, revoked = [], reinstated } = record;
  const previous = record.configured?.[toKey(members.self)];
  const configured = { ...record.configured, [toKey(members.self)]: fingerprint };
  // A mere restart decides nothing: the members that had the current key may have failed and been removed. Nor does a
  // new member, such as an appended drive, which has the same outdated setting as its host.
  const isReturning = previous !== undefined && previous !== fingerprint;
  const isUnanimous =
    members.isOneHost === true || (isReturning && members.all.every((name) => configured[toKey(name)] === fingerprint));
  if (!isUnanimous || current === fingerprint || !revoked.includes(fingerprint))
    return previous === fingerprint ? null : { ...record, configured };
  return {
    ...record,
    configured,
    revoked: revoked.filter((each) => each !== fingerprint),
    reinstated: { fingerprint, count: (reinstated?.count ?? 0) + 1 },
  };
}

/** The full names of a large cluster would exceed the size limit of a document. */
function toKey(member: string): string {
  return hash('sha256', member).slice(0, 16);
}

function isCovered({ salt, revoked }: RevocationList, known: readonly RevocationList[]): boolean {
  return known.some((list) => list.salt === salt && revoked.every((each) => list.revoked.includes(each)));
}

/** Adds the known revocations, which a slow read or a recovery from an older copy would otherwise undo. */
function mergeRevocations(record: AuthRecord, known: Revocations | null): AuthRecord {
  if (known?.salt === undefined || (record.salt ?? known.salt) !== known.salt) return record;
  const count = ({ reinstated }: Revocations): number => reinstated?.count ?? 0;
  const { reinstated } = count(known) > count(record) ? known : record;
  // A list from before the last reinstatement still has that key.
  const revoked = [record, known].flatMap((side) =>
    (side.revoked ?? []).filter((each) => each !== reinstated?.fingerprint || count(side) === reinstated.count),
  );
  return { ...record, salt: known.salt, revoked: [...new Set(revoked)], ...(reinstated && { reinstated }) };
}

/**
 * Uses a password hash, because an operator chooses the secret. An HMAC would need the master key, which is unreadable
 * without a quorum, or the cluster secret, which changes.
 */
function computeFingerprint({ id, secret }: Credential, salt: string): string {
  return scryptSync(`${id}:${secret}`, salt, FINGERPRINT_BYTES).toString('hex');
}

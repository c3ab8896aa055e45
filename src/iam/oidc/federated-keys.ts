/**
 * Ties the access keys of federated users to their last sign-in. The keys are in the ordinary store, but have no stored
 * user: each request takes its permissions from the subject's record (sso-sessions.ts).
 *
 * @see docs/guides/single-sign-on.md
 */
import { isDeepStrictEqual } from 'node:util';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import { declareLabels, type Counter, type Meter } from '../../common/ports/meter.ts';
import type { DocumentList } from '../../documents/documents.ts';
import type { User } from '../access/principal.ts';
import type { FederatedIdentity, WebIdentity } from '../access/web-identity.ts';
import type { StoredKey } from '../identity/access-key-store.ts';
import type { FederatedOwners } from '../identity/identities.ts';
import type { Sessions } from '../sts/sessions.ts';
import { getIssuerSetting } from './provider-config.ts';
import type { Providers } from './providers.ts';
import { isRevoked, type SsoSessions, type SubjectRecord } from './sso-sessions.ts';

export interface FederatedKeysDeps {
  readonly providers: Providers;
  readonly ssoSessions: SsoSessions;
  readonly sessions: Pick<Sessions, 'findParentUser'>;
  readonly meter: Meter;
}

export const MAX_KEYS_PER_SUBJECT = 20;
/** Until then, a registered key that is not stored may still be on its way. */
const CREATION_GRACE_MS = 600_000;

export class FederatedKeys implements FederatedOwners {
  readonly #deps: FederatedKeysDeps;
  readonly #maxSeconds: number;
  readonly #events: Counter;

  /** @param maxSeconds - The longest lifetime of a new key. 0 forbids new keys. */
  constructor(deps: FederatedKeysDeps, maxSeconds: number) {
    this.#deps = deps;
    this.#maxSeconds = maxSeconds;
    this.#events = deps.meter.counter({
      name: 'dht_oidc_key_events_total',
      help:
        'Access keys that single sign-on users created, requests rejected because the user of such a key had lost ' +
        'access, and users whose keys and sessions were all revoked.',
      ...declareLabels({ kind: ['created', 'rejected', 'user_revoked'] }),
    });
  }

  async findUser(owner: WebIdentity, key: StoredKey): Promise<User | null> {
    const { ssoSessions, sessions } = this.#deps;
    const isListed = (record: SubjectRecord | null): boolean => record?.keys?.some(isEntryOf(key)) === true;
    const cached = await ssoSessions.getCached(owner);
    // Another node may have just created the key.
    const record = isListed(cached) ? cached : await ssoSessions.read(owner);
    const isValid = record !== null && isListed(record) && this.#hasCurrentIssuer(record);
    const user = isValid ? await sessions.findParentUser(record.parent) : null;
    if (user === null) this.#events.add(1, { kind: 'rejected' });
    return user && { ...user, roles: [], signIn: undefined };
  }

  async register(creator: FederatedIdentity, key: StoredKey, stored: DocumentList<StoredKey>): Promise<number> {
    const { id, createdMs } = key;
    const expiresMs = this.#checkExpiry(key);
    const mayExist = (entry: Pick<StoredKey, 'id' | 'createdMs'>): boolean =>
      entry.createdMs > createdMs - CREATION_GRACE_MS ||
      stored.items.some((item) => isEntryOf(item)(entry)) ||
      stored.lost?.includes(entry.id) === true;
    const isRegistered = await this.#deps.ssoSessions.update(creator, (record) => {
      if (isRevoked(creator, record)) throw supersededError();
      // The key gets the permissions of the record, which a superseded session may not have.
      if (!this.#hasCurrentIssuer(record) || !hasSamePermissions(creator, record.parent)) throw supersededError();
      let keys = (record.keys ?? []).filter((entry) => entry.expiresMs > createdMs);
      // A crash or a shortened expiry leaves an entry without a key, which the user cannot see or delete.
      if (keys.length >= MAX_KEYS_PER_SUBJECT) keys = keys.filter(mayExist);
      if (keys.length >= MAX_KEYS_PER_SUBJECT)
        throw new DhtError('DHT_ERR_CONFLICT', `Too many access keys for this user (limit ${MAX_KEYS_PER_SUBJECT}).`);
      return { ...record, keys: [...keys, { id, createdMs, expiresMs }] };
    });
    if (!isRegistered) throw supersededError();
    this.#events.add(1, { kind: 'created' });
    return expiresMs;
  }

  async unregister(owner: WebIdentity, key: StoredKey): Promise<void> {
    const remove = ({ keys = [], ...record }: SubjectRecord): SubjectRecord | null => {
      const index = keys.findIndex(isEntryOf(key));
      return index < 0 ? null : { ...record, keys: keys.toSpliced(index, 1) };
    };
    await this.#deps.ssoSessions.update(owner, remove).catch(ignoreLost);
  }

  list(): Promise<DocumentList<WebIdentity>> {
    return this.#deps.ssoSessions.listSubjects();
  }

  async revokeAll(owner: WebIdentity): Promise<void> {
    await this.#deps.ssoSessions.revokeAll(owner);
    this.#events.add(1, { kind: 'user_revoked' });
  }

  #hasCurrentIssuer({ parent, issuer }: SubjectRecord): boolean {
    const config = this.#deps.providers.find(parent.provider)?.config;
    return config !== undefined && issuer?.setting === getIssuerSetting(config);
  }

  #checkExpiry({ createdMs, expiresMs }: StoredKey): number {
    if (this.#maxSeconds === 0)
      throw new DhtError('DHT_ERR_FORBIDDEN', 'Keys for single sign-on are disabled by --oidc-key-max-duration.');
    const maxMs = createdMs + this.#maxSeconds * 1000;
    if (expiresMs === null) return maxMs;
    if (expiresMs > createdMs && expiresMs <= maxMs) return expiresMs;
    throw new DhtError(
      'DHT_ERR_REQUEST_INVALID',
      `With single sign-on, an access key must expire in the future, and by ${new Date(maxMs).toISOString()}. ` +
        "The server's setting --oidc-key-max-duration determines the maximum.",
    );
  }
}

/** Key IDs can be reused. */
function isEntryOf(key: StoredKey): (entry: Pick<StoredKey, 'id' | 'createdMs'>) => boolean {
  return ({ id, createdMs }) => id === key.id && createdMs === key.createdMs;
}

function hasSamePermissions(a: FederatedIdentity, b: FederatedIdentity): boolean {
  // Every token has its own "jti".
  const describe = ({ name, groups, policies, claims }: FederatedIdentity): unknown => [
    name,
    new Set(groups),
    new Set(policies?.names),
    { ...claims, jti: null },
  ];
  return isDeepStrictEqual(describe(a), describe(b));
}

function supersededError(): DhtError {
  return new DhtError('DHT_ERR_FORBIDDEN', 'This session is not from your latest sign-in. Sign in again.');
}

/**
 * The last sign-in of each federated user, and what depends on it. One record per subject holds its groups, its console
 * sessions and the list of its access keys, so the cookie has a fixed size, a sign-out takes effect on every node at
 * once, and a sign-in updates the groups of all of its sessions and keys.
 */
import { createHmac, hash, timingSafeEqual } from 'node:crypto';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import type { Random } from '../../common/ports/random.ts';
import { DocumentCache, THROTTLED_SETTINGS_CACHE } from '../../documents/document-cache.ts';
import type { Document, DocumentList, Documents } from '../../documents/documents.ts';
import { SSO_SESSIONS_PREFIX } from '../../documents/reserved-names.ts';
import type { FederatedIdentity, WebIdentity } from '../access/web-identity.ts';
import type { Keyring, KeyUse } from '../identity/keyring.ts';
import type { FederatedParent } from '../sts/session-token.ts';
import { OidcError } from './oidc-error.ts';

export interface SsoSessionsDeps {
  readonly documents: Documents;
  readonly keyring: Pick<Keyring, 'derive'>;
  readonly clock: Clock;
  readonly clusterTime: ClusterTime;
  readonly random: Random;
}

export interface SsoSession {
  readonly parent: FederatedParent;
  /** Unix milliseconds. */
  readonly expiresMs: number;
}

export interface SignIn {
  /** The provider's `getIssuerSetting`, and the token's `iss` claim. */
  readonly issuer: { readonly setting: string; readonly name: string };
  readonly issuedMs: number | undefined;
  /** A console session has the groups of the record, so it must not start if the write fails. */
  readonly needsRecord: boolean;
}

/** All property names are part of the stored format. Times are Unix milliseconds. */
export interface SubjectRecord {
  /** Has neither groups nor policies after a denied sign-in. */
  readonly parent: FederatedParent;
  readonly issuer?: SignIn['issuer'];
  /** When the newest token was issued. */
  readonly issuedMs?: number;
  /** Tokens that were issued until then are refused, and sessions must carry this value. It only increases. */
  readonly revokedMs?: number | undefined;
  /** The record is kept until then even without sessions and keys. */
  readonly retainUntilMs?: number;
  /** A stored access key is valid only while it is listed here. */
  readonly keys?: readonly { readonly id: string; readonly createdMs: number; readonly expiresMs: number }[];
  /** The oldest first. */
  readonly sessions: readonly { readonly id: string; readonly expiresMs: number }[];
}

/** A further sign-in ends the oldest session. */
export const MAX_SESSIONS_PER_SUBJECT = 20;
const SESSION_ID_BYTES = 16;
const MAX_STS_SESSION_MS = 7 * 86_400_000;
/** Exceeds the longest STS session, which needs the record to create a key and to be revoked. */
const RETENTION_MS = 8 * 86_400_000;
/** A time of issue that is further in the future came from a wrong clock, and must not block later sign-ins. */
const MAX_CLOCK_SKEW_MS = 600_000;
/** The subject's hash, the session ID, and an HMAC that keeps forged tokens from causing reads. */
const TOKEN = /^([\da-f]{64})\.([\da-f]{32})\.([\w-]{43})$/;

/** Every method throws DhtError if no quorum is available. */
export class SsoSessions {
  readonly #deps: SsoSessionsDeps;
  readonly #cache: DocumentCache<SubjectRecord>;

  constructor(deps: SsoSessionsDeps) {
    this.#deps = deps;
    const { documents, clock } = deps;
    this.#cache = new DocumentCache(documents, clock, ({ value }) => value as SubjectRecord, THROTTLED_SETTINGS_CACHE);
  }

  /** Returns the record as of at most five seconds ago. */
  async getCached(identity: WebIdentity): Promise<SubjectRecord | null> {
    return await this.#cache.get(toRecordName(identity));
  }

  /** Bypasses the cache, and refreshes it. */
  read(identity: WebIdentity): Promise<SubjectRecord | null> {
    this.#cache.invalidate(toRecordName(identity));
    return this.getCached(identity);
  }

  /**
   * Returns false if the subject has no record.
   *
   * @param change - Returns null to keep the record. May be called several times.
   */
  async update(identity: WebIdentity, change: (record: SubjectRecord) => SubjectRecord | null): Promise<boolean> {
    const name = toRecordName(identity);
    return (await this.#deps.documents.update(name, ({ value }) => change(value as SubjectRecord))) !== null;
  }

  /**
   * Makes this the subject's last sign-in, unless a newer token has been seen. A new issuer ends its sessions and keys.
   *
   * @returns The parent of the new session, and whether it was recorded. A failed write is an error unless the subject
   *   has no keys, and its record already outlasts the session.
   * @throws OidcError if the token has been revoked, or is from the future.
   */
  async recordSignIn(
    identity: FederatedParent,
    { issuer, needsRecord, issuedMs: tokenIssuedMs }: SignIn,
  ): Promise<{ readonly parent: FederatedParent; readonly isRecorded: boolean }> {
    const nowMs = this.#deps.clusterTime.getEstimate();
    const issuedMs = tokenIssuedMs ?? floorToSecond(nowMs);
    // Such a token would escape a revocation, and any older one could replace it.
    if (issuedMs > nowMs + MAX_CLOCK_SKEW_MS)
      throw new OidcError('claims', "The token was issued in the future. Check the provider's and the server's clock.");
    let result = { parent: identity, isRecorded: false };
    const admit = (revokedMs: number | undefined): FederatedParent => {
      if (revokedMs === undefined) return identity;
      if ((tokenIssuedMs ?? Infinity) <= revokedMs && revokedMs <= nowMs + MAX_CLOCK_SKEW_MS)
        throw new OidcError('denied', 'The token was issued before the revocation of its user. Sign in again.');
      return { ...identity, revokedMs };
    };
    const apply = (record: SubjectRecord): SubjectRecord | null => {
      const { issuer: previous = issuer, issuedMs: newestMs = 0, revokedMs } = record;
      const isSameIssuer = previous.setting === issuer.setting && previous.name === issuer.name;
      // Replaying a token from before the loss of a group must not give that group back to the keys.
      const isRecorded = !isSameIssuer || issuedMs >= newestMs || newestMs > nowMs + MAX_CLOCK_SKEW_MS;
      const parent = admit(revokedMs);
      result = { parent, isRecorded };
      const retainUntilMs = nowMs + RETENTION_MS;
      if (!isRecorded) return { ...record, retainUntilMs };
      return { ...(isSameIssuer ? record : { sessions: [], revokedMs }), parent, issuer, issuedMs, retainUntilMs };
    };
    try {
      await this.#upsert(identity, apply);
      return result;
    } catch (error) {
      if (!(error instanceof DhtError) || needsRecord) throw error;
      const record = await this.read(identity);
      // A session without a record could not be revoked.
      if (record === null || (record.retainUntilMs ?? 0) < nowMs + MAX_STS_SESSION_MS) throw error;
      if (record.keys?.some(({ expiresMs }) => expiresMs > nowMs) === true) throw error;
      return { parent: admit(record.revokedMs), isRecorded: false };
    }
  }

  /** Suspends the subject's keys and console sessions until it signs in with a token that is no older. */
  async recordDenial(identity: WebIdentity, tokenIssuedMs: number | undefined): Promise<void> {
    const issuedMs = tokenIssuedMs ?? floorToSecond(this.#deps.clusterTime.getEstimate());
    await this.update(identity, (record) => suspend(record, issuedMs)).catch(ignoreLost);
  }

  /** Permanently ends all keys and sessions of the subject, and refuses the tokens that it has. */
  async revokeAll(identity: WebIdentity): Promise<void> {
    const nowMs = this.#deps.clusterTime.getEstimate();
    const revoke = (record: SubjectRecord): SubjectRecord => {
      // The provider's clock may be ahead.
      const newestMs = Math.min(record.issuedMs ?? 0, nowMs + MAX_CLOCK_SKEW_MS);
      const revokedMs = Math.max(nowMs, newestMs, (record.revokedMs ?? 0) + 1);
      return { ...suspend(record, 0), sessions: [], keys: [], revokedMs, retainUntilMs: nowMs + RETENTION_MS };
    };
    await this.update(identity, revoke);
  }

  /** Lists the subjects that may have a session or a key. A lost record is listed by its hash. */
  listSubjects(): Promise<DocumentList<WebIdentity>> {
    const parse = ({ value }: Document): WebIdentity => {
      const { provider, subject } = (value as SubjectRecord).parent;
      return { provider, subject };
    };
    return this.#deps.documents.readPage(SSO_SESSIONS_PREFIX, { skipsLost: true }, parse);
  }

  /** Returns the token of a new session. It has the groups of the last recorded sign-in, which may be a later one. */
  async create({ parent, expiresMs }: SsoSession): Promise<string> {
    const { random, clusterTime } = this.#deps;
    const subjectHash = hashSubject(parent);
    const session = { id: random.hex(SESSION_ID_BYTES), expiresMs };
    const token = [subjectHash, session.id, await this.#sign(subjectHash, session.id, 'encrypt')].join('.');
    await this.#upsert(parent, (record) => {
      if (isRevoked(parent, record)) throw new DhtError('DHT_ERR_UNAUTHORIZED', 'The sign-in has been revoked.');
      const sessions = [...listLive(record, clusterTime.getConfirmed()), session];
      return { ...record, sessions: sessions.slice(-MAX_SESSIONS_PER_SUBJECT) };
    });
    return token;
  }

  /** Returns null if the session is unknown, expired or revoked. */
  async find(token: string): Promise<SsoSession | null> {
    const target = await this.#verify(token);
    const document = target && (await this.#deps.documents.read(target.name));
    if (target === null || document === null) return null;
    const session = listLive(document.value, this.#deps.clusterTime.getEstimate()).find(({ id }) => id === target.id);
    const { parent } = document.value as SubjectRecord;
    return session === undefined ? null : { parent, expiresMs: session.expiresMs };
  }

  /** Durably ends the session, if it exists. */
  async revoke(token: string): Promise<void> {
    const target = await this.#verify(token);
    if (target === null) return;
    await this.#deps.documents.update(target.name, ({ value }) => {
      const record = value as SubjectRecord;
      const sessions = record.sessions.filter(({ id }) => id !== target.id);
      return sessions.length === record.sessions.length ? null : { ...record, sessions };
    });
  }

  /** Deletes the records without a live session or key. Safe to run on several nodes at once. */
  async deleteExpired(): Promise<void> {
    const { documents, clusterTime } = this.#deps;
    for (const subjectHash of await documents.listNames(SSO_SESSIONS_PREFIX)) {
      const name = SSO_SESSIONS_PREFIX + subjectHash;
      const document = await documents.read(name).catch(ignoreLost);
      if (document === null || listLive(document.value, clusterTime.getConfirmed()).length > 0) continue;
      const { retainUntilMs = 0, keys = [] } = document.value as SubjectRecord;
      if (Math.max(retainUntilMs, ...keys.map(({ expiresMs }) => expiresMs)) > clusterTime.getConfirmed()) continue;
      await documents.remove(name, { kind: 'version', versions: [document.version] });
    }
  }

  async #upsert(parent: FederatedParent, change: (record: SubjectRecord) => SubjectRecord | null): Promise<void> {
    while (!(await this.update(parent, change))) {
      const record = change({ parent, sessions: [] });
      // Revoking access needs the record, so a full disk must accept it.
      if (await this.#deps.documents.write(toRecordName(parent), record, { kind: 'absent' }, { freesSpace: true }))
        return;
    }
  }

  async #verify(token: string): Promise<{ readonly name: string; readonly id: string } | null> {
    const [, subjectHash, id = '', signature = ''] = TOKEN.exec(token) ?? [];
    if (subjectHash === undefined) return null;
    try {
      const expected = await this.#sign(subjectHash, id, 'decrypt');
      const isValid = timingSafeEqual(Buffer.from(signature), Buffer.from(expected));
      return isValid ? { name: SSO_SESSIONS_PREFIX + subjectHash, id } : null;
    } catch (error) {
      // Without a master key, the token is from another cluster. The browser must still reach the sign-in page.
      if (error instanceof DhtError && /^DHT_ERR_(?:DATA_DAMAGED|SECRET_NEEDED)$/.test(error.code)) return null;
      throw error;
    }
  }

  async #sign(subjectHash: string, id: string, use: KeyUse): Promise<string> {
    const key = await this.#deps.keyring.derive(use, 'single sign-on session');
    return createHmac('sha256', key).update(`${subjectHash}.${id}`).digest('base64url');
  }
}

export function isRevoked(signIn: FederatedIdentity, record: SubjectRecord | null): boolean {
  return (signIn.revokedMs ?? 0) < (record?.revokedMs ?? 0);
}

function hashSubject({ provider, subject }: WebIdentity): string {
  return hash('sha256', JSON.stringify([provider, subject]));
}

function toRecordName(identity: WebIdentity): string {
  return SSO_SESSIONS_PREFIX + hashSubject(identity);
}

function suspend(record: SubjectRecord, issuedMs: number): SubjectRecord {
  const { policies: _policies, ...parent } = record.parent;
  return { ...record, parent: { ...parent, groups: [] }, issuedMs: Math.max(issuedMs, record.issuedMs ?? 0) };
}

/** Tokens state their times in whole seconds. */
function floorToSecond(ms: number): number {
  return Math.floor(ms / 1000) * 1000;
}

function listLive(record: unknown, nowMs: number): SubjectRecord['sessions'] {
  return (record as SubjectRecord).sessions.filter(({ expiresMs }) => expiresMs > nowMs);
}

/**
 * Console sessions. The cookie holds the access key ID, the expiry time and a random session ID, authenticated with
 * the key's secret. Signing in therefore needs no write, and works on a cluster that is out of space.
 *
 * Signing out adds the session to its key's revocation list, which every request reads from a quorum. There is one
 * list of bounded size per access key. It is pruned on every write and deleted once all of its sessions have expired.
 */
import { createHmac } from 'node:crypto';
import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import type { Documents } from '../../documents/documents.ts';
import { REVOKED_SESSIONS_PREFIX } from '../../documents/reserved-names.ts';
import type { ResolvedAccessKey } from '../../iam/identity/identities.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import { findAndAuditKey } from '../http/auth/authenticator.ts';
import { isSameToken } from '../http/auth/credentials.ts';
import type { SignInThrottle } from '../http/auth/sign-in-throttle.ts';
import { getAudit } from '../http/request/request-context.ts';
import { formatCookie, readCookie } from './cookies.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';

export interface ConsoleSessionsDeps {
  readonly clock: Clock;
  readonly clusterTime: ClusterTime;
  readonly random: Random;
  readonly documents: Documents;
  /** Resolves to null for an unknown or expired key. Rejects with a DhtError if the lookup fails. */
  readonly findKey: (id: string) => Promise<ResolvedAccessKey | null>;
  /** Whether authentication is disabled. If so, an invalid cookie is not audited as a denied request. */
  readonly isAuthDisabled: () => boolean;
  readonly throttle?: SignInThrottle | undefined;
}

interface Session {
  readonly id: string;
  readonly expiresMs: number;
}

interface RevocationList {
  /** All sessions that expire at or before this time count as revoked, including those pruned from `sessions`. */
  readonly revokedThroughMs: number;
  readonly sessions: readonly Session[];
}

const SESSION_SECONDS = 12 * 3600;
const MAX_CLOCK_SKEW_MS = 15 * 60_000;
/** How long a revocation list is kept after its last session expires, to tolerate clock skew. */
const RETENTION_MS = 24 * 3600_000;
const SESSION_ID_BYTES = 16;
const MAX_REVOKED_SESSIONS = 100;
const COOKIE_VALUE = /^([\w-]{1,200})\.(\d{1,16})\.([\da-f]{32})\.([\w-]{43})$/;

export class ConsoleSessions {
  readonly #deps: ConsoleSessionsDeps;

  constructor(deps: ConsoleSessionsDeps) {
    this.#deps = deps;
  }

  /**
   * Returns the access key of the request's session, or null if the session is missing, expired or revoked.
   *
   * @throws DhtError if the key or its revocation list cannot be read.
   */
  async authenticate(req: HttpRequest): Promise<ResolvedAccessKey | null> {
    const key = await this.#findSessionKey(req, (id) => this.#findAndAuditKey(req, id));
    if (key === null) this.#auditInvalidCookie(req);
    return key;
  }

  /** Like `authenticate`, but for a request that is already in flight. Does not change the request's audit entry. */
  recheck(req: HttpRequest): Promise<ResolvedAccessKey | null> {
    return this.#findSessionKey(req, this.#deps.findKey);
  }

  async #findSessionKey(req: HttpRequest, findKey: ConsoleSessionsDeps['findKey']): Promise<ResolvedAccessKey | null> {
    const cookie = await this.#verifyCookie(req, findKey);
    if (cookie === null) return null;
    const document = await this.#deps.documents.read(REVOKED_SESSIONS_PREFIX + cookie.key.id);
    return document !== null && isRevoked(document.value as RevocationList, cookie.session) ? null : cookie.key;
  }

  /**
   * Returns the access key if the secret is correct, and null otherwise.
   *
   * @throws DhtError DHT_ERR_TOO_MANY_ATTEMPTS
   */
  async verifyCredentials(req: HttpRequest, id: string, secret: string): Promise<ResolvedAccessKey | null> {
    const key = await findAndAuditKey(req, id, this.#deps.findKey);
    const isValid = key !== null && isSameToken(secret, key.secret);
    await this.#throttle(req, { mechanism: 'console', keyId: key?.id ?? '', isValid });
    return isValid ? key : null;
  }

  /**
   * Durably ends the request's session on every node.
   *
   * @returns The session's access key, or null if the request has no valid cookie.
   * @throws DhtError if the revocation may not have been stored.
   */
  async revoke(req: HttpRequest): Promise<ResolvedAccessKey | null> {
    const cookie = await this.#verifyCookie(req, (id) => this.#findAndAuditKey(req, id));
    if (cookie === null) {
      this.#auditInvalidCookie(req);
      return null;
    }
    const { documents, clusterTime } = this.#deps;
    const { key, session } = cookie;
    const name = REVOKED_SESSIONS_PREFIX + key.id;
    const initialList: RevocationList = { revokedThroughMs: 0, sessions: [session] };
    for (;;) {
      const updated = await documents.update(name, ({ value }) =>
        addRevocation(value as RevocationList, session, clusterTime.getConfirmed()),
      );
      if (updated !== null) return key;
      if (await documents.write(name, initialList, { kind: 'absent' }, { freesSpace: true })) return key;
    }
  }

  /** Deletes the revocation lists whose sessions have all expired. Safe to run on several nodes at once. */
  async deleteExpired(): Promise<void> {
    const { documents, clusterTime } = this.#deps;
    for (const keyId of await documents.listNames(REVOKED_SESSIONS_PREFIX)) {
      const document = await documents.read(REVOKED_SESSIONS_PREFIX + keyId).catch(ignoreLost);
      if (document === null) continue;
      const { revokedThroughMs, sessions } = document.value as RevocationList;
      const lastExpiryMs = Math.max(revokedThroughMs, ...sessions.map(({ expiresMs }) => expiresMs));
      if (lastExpiryMs + RETENTION_MS > clusterTime.getConfirmed()) continue;
      await documents.remove(REVOKED_SESSIONS_PREFIX + keyId, { kind: 'version', versions: [document.version] });
    }
  }

  /** Returns a Set-Cookie header that starts a session or, without a key, clears the cookie. */
  createCookie(key: ResolvedAccessKey | null, req: HttpRequest): string {
    if (key === null) return formatCookie(req, 'session');
    return formatCookie(req, 'session', this.#createCookieValue(key), SESSION_SECONDS);
  }

  #createCookieValue(key: ResolvedAccessKey): string {
    const { clock, random } = this.#deps;
    const session = { id: random.hex(SESSION_ID_BYTES), expiresMs: clock.wallNow() + SESSION_SECONDS * 1000 };
    return [Buffer.from(key.id).toString('base64url'), session.expiresMs, session.id, sign(key, session)].join('.');
  }

  #findAndAuditKey(req: HttpRequest, id: string): Promise<ResolvedAccessKey | null> {
    return this.#deps.isAuthDisabled() ? this.#deps.findKey(id) : findAndAuditKey(req, id, this.#deps.findKey);
  }

  #auditInvalidCookie(req: HttpRequest): void {
    if (readCookie(req, 'session') !== '' && !this.#deps.isAuthDisabled()) getAudit(req)?.recordInvalidSession();
  }

  /** Applies the sign-in rate limit. A throttled attempt is audited as a denial. */
  async #throttle(req: HttpRequest, attempt: Parameters<SignInThrottle['check']>[1]): Promise<void> {
    try {
      await this.#deps.throttle?.check(req, attempt);
    } catch (error) {
      getAudit(req)?.recordAuthenticationFailure();
      throw error;
    }
  }

  async #verifyCookie(
    req: HttpRequest,
    findKey: ConsoleSessionsDeps['findKey'],
  ): Promise<{ key: ResolvedAccessKey; session: Session } | null> {
    const [, keyId = '', expires = '', id = '', signature = ''] = COOKIE_VALUE.exec(readCookie(req, 'session')) ?? [];
    const session = { id, expiresMs: Number(expires) };
    const remainingMs = session.expiresMs - this.#deps.clock.wallNow();
    // A user who has the secret key can forge any expiry time. Revoking a far-future session could advance
    // `revokedThroughMs` and thereby revoke all new sessions, so such cookies are rejected.
    if (remainingMs <= 0 || remainingMs > SESSION_SECONDS * 1000 + MAX_CLOCK_SKEW_MS) return null;
    const key = await findKey(Buffer.from(keyId, 'base64url').toString());
    if (key === null) return null;
    const isValid = isSameToken(signature, sign(key, session));
    // Throttled like a sign-in, because forged cookies could be used to brute-force the secret.
    await this.#throttle(req, { mechanism: 'cookie', keyId: key.id, isValid });
    return isValid ? { key, session } : null;
  }
}

function isRevoked({ revokedThroughMs, sessions }: RevocationList, session: Session): boolean {
  return session.expiresMs <= revokedThroughMs || sessions.some(({ id }) => id === session.id);
}

/**
 * Adds the session and prunes the list. Returns null if the session is already revoked. Pruned sessions stay revoked
 * through `revokedThroughMs`, regardless of clock skew.
 */
function addRevocation(list: RevocationList, session: Session, nowMs: number): RevocationList | null {
  if (isRevoked(list, session)) return null;
  const newestFirst = [...list.sessions, session].toSorted((a, b) => b.expiresMs - a.expiresMs);
  const sessions = newestFirst.filter(({ expiresMs }) => expiresMs > nowMs).slice(0, MAX_REVOKED_SESSIONS);
  const newestPruned = newestFirst[sessions.length];
  return { revokedThroughMs: Math.max(list.revokedThroughMs, newestPruned?.expiresMs ?? 0), sessions };
}

/** The HMAC includes the access key's creation time, so that recreating a deleted key does not revive its sessions. */
function sign(key: ResolvedAccessKey, { id, expiresMs }: Session): string {
  const fields = ['console session', key.id, key.createdMs ?? '', id, expiresMs];
  return createHmac('sha256', key.secret).update(fields.join('\n')).digest('base64url');
}

/**
 * Console sessions of federated users. One record per subject holds its groups and its sessions, so the cookie has a
 * fixed size, a sign-out takes effect on every node at once, and a sign-in updates the groups of all of its sessions.
 */
import { createHmac, hash, timingSafeEqual } from 'node:crypto';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { ignoreLost } from '../../common/domain/lost-record.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import type { Random } from '../../common/ports/random.ts';
import type { Documents } from '../../documents/documents.ts';
import { SSO_SESSIONS_PREFIX } from '../../documents/reserved-names.ts';
import type { Keyring, KeyUse } from '../identity/keyring.ts';
import type { FederatedParent } from '../sts/session-token.ts';

export interface SsoSessionsDeps {
  readonly documents: Documents;
  readonly keyring: Pick<Keyring, 'derive'>;
  readonly clusterTime: ClusterTime;
  readonly random: Random;
}

export interface SsoSession {
  readonly parent: FederatedParent;
  /** Unix milliseconds. */
  readonly expiresMs: number;
}

/** All property names are part of the stored format. */
interface SubjectRecord {
  readonly parent: FederatedParent;
  /** The oldest first. */
  readonly sessions: readonly { readonly id: string; readonly expiresMs: number }[];
}

/** A further sign-in ends the oldest session. */
export const MAX_SESSIONS_PER_SUBJECT = 20;
const SESSION_ID_BYTES = 16;
/** The subject's hash, the session ID, and an HMAC that keeps forged tokens from causing reads. */
const TOKEN = /^([\da-f]{64})\.([\da-f]{32})\.([\w-]{43})$/;

/** Every method throws DhtError if no quorum is available. */
export class SsoSessions {
  readonly #deps: SsoSessionsDeps;

  constructor(deps: SsoSessionsDeps) {
    this.#deps = deps;
  }

  /** Returns the token of a new session. */
  async create({ parent, expiresMs }: SsoSession): Promise<string> {
    const { documents, random, clusterTime } = this.#deps;
    const subjectHash = hash('sha256', JSON.stringify([parent.provider, parent.subject]));
    const session = { id: random.hex(SESSION_ID_BYTES), expiresMs };
    const token = [subjectHash, session.id, await this.#sign(subjectHash, session.id, 'encrypt')].join('.');
    const add = (others: SubjectRecord['sessions']): SubjectRecord => ({
      parent,
      sessions: [...others, session].slice(-MAX_SESSIONS_PER_SUBJECT),
    });
    const name = SSO_SESSIONS_PREFIX + subjectHash;
    for (;;) {
      const updated = await documents.update(name, ({ value }) => add(listLive(value, clusterTime.getConfirmed())));
      if (updated !== null) return token;
      if (await documents.write(name, add([]), { kind: 'absent' })) return token;
    }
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

  /** Deletes the records without a live session. Safe to run on several nodes at once. */
  async deleteExpired(): Promise<void> {
    const { documents, clusterTime } = this.#deps;
    for (const subjectHash of await documents.listNames(SSO_SESSIONS_PREFIX)) {
      const name = SSO_SESSIONS_PREFIX + subjectHash;
      const document = await documents.read(name).catch(ignoreLost);
      if (document === null || listLive(document.value, clusterTime.getConfirmed()).length > 0) continue;
      await documents.remove(name, { kind: 'version', versions: [document.version] });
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

function listLive(record: unknown, nowMs: number): SubjectRecord['sessions'] {
  return (record as SubjectRecord).sessions.filter(({ expiresMs }) => expiresMs > nowMs);
}

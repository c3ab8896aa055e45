/**
 * Single-use console sign-in links that stand for the access key which created them. The token is in the URL fragment,
 * which browsers do not send, so it appears in no log. Only its digest is stored, in the memory of this process.
 */
import { hash } from 'node:crypto';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import { isAdmin } from '../../iam/access/principal.ts';
import type { ResolvedAccessKey } from '../../iam/identity/identities.ts';
import type { KeyParent } from '../../iam/sts/session-token.ts';
import { toKeyParent } from '../../iam/sts/sessions.ts';

const LINK_TTL_MS = 10 * 60_000;
/** Limits unused links. The oldest is evicted first. */
const MAX_LINKS = 10;
const TOKEN_BYTES = 32;

export interface SignInLinksDeps {
  readonly clock: Clock;
  readonly random: Random;
}

export class SignInLinks {
  readonly #deps: SignInLinksDeps;
  readonly #links = new Map<string, { readonly creator: KeyParent; readonly createdAt: MonotonicMs }>();

  constructor(deps: SignInLinksDeps) {
    this.#deps = deps;
  }

  /** Returns the path of a new link that signs in with the given access key. */
  create(key: ResolvedAccessKey): string {
    const [oldest] = this.#links.keys();
    if (oldest !== undefined && this.#links.size >= MAX_LINKS) this.#links.delete(oldest);
    const token = this.#deps.random.hex(TOKEN_BYTES);
    this.#links.set(hash('sha256', token), { creator: toKeyParent(key), createdAt: this.#deps.clock.monotonicNow() });
    return `/#/sign-in/${token}`;
  }

  /**
   * Consumes a token and returns its creator's access key. Returns null if the token is unknown, used or expired, if
   * the key has been revoked, replaced or given another secret, or if its user is no longer an administrator.
   */
  async redeem(
    token: string,
    findKey: (id: string) => Promise<ResolvedAccessKey | null>,
  ): Promise<ResolvedAccessKey | null> {
    const id = hash('sha256', token);
    const link = this.#links.get(id);
    this.#links.delete(id);
    if (link === undefined || elapsedMs(link.createdAt, this.#deps.clock.monotonicNow()) > LINK_TTL_MS) return null;
    const key = await findKey(link.creator.id);
    return key !== null && toKeyParent(key).fingerprint === link.creator.fingerprint && isAdmin(key.user) ? key : null;
  }
}

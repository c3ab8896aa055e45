/**
 * Single-use console sign-in links for the user who has just started a cluster. The token is in the URL fragment, which
 * browsers do not send, so it appears in no log. Only its digest is stored, in the memory of this process.
 */
import { hash } from 'node:crypto';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';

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
  readonly #links = new Map<string, { readonly accessKeyId: string; readonly createdAt: MonotonicMs }>();

  constructor(deps: SignInLinksDeps) {
    this.#deps = deps;
  }

  /** Returns the path of a new link that signs in with the given access key. */
  create(accessKeyId: string): string {
    const [oldest] = this.#links.keys();
    if (oldest !== undefined && this.#links.size >= MAX_LINKS) this.#links.delete(oldest);
    const token = this.#deps.random.hex(TOKEN_BYTES);
    this.#links.set(hash('sha256', token), { accessKeyId, createdAt: this.#deps.clock.monotonicNow() });
    return `/#/sign-in/${token}`;
  }

  /** Consumes a token. Returns its access key ID, or null if the token is unknown, used or expired. */
  redeem(token: string): string | null {
    const id = hash('sha256', token);
    const link = this.#links.get(id);
    this.#links.delete(id);
    if (link === undefined || elapsedMs(link.createdAt, this.#deps.clock.monotonicNow()) > LINK_TTL_MS) return null;
    return link.accessKeyId;
  }
}

/**
 * Links that sign in whoever opens them first: for the person who has just started the ring. The token stands behind
 * the "#" of the address, which browsers send to nobody, so no log has it. Only this process knows it, by its digest.
 */
import { hash } from 'node:crypto';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';

/** Long enough to reach for the browser. */
const LINK_MS = 10 * 60_000;
/** Links that nobody has opened yet; the oldest gives way. */
const LINKS_MAX = 10;
const TOKEN_BYTES = 32;

export interface SignInLinksDeps {
  readonly clock: Clock;
  readonly random: Random;
}

export class SignInLinks {
  readonly #deps: SignInLinksDeps;
  readonly #links = new Map<string, { readonly accessKey: string; readonly madeAt: MonotonicMs }>();

  constructor(deps: SignInLinksDeps) {
    this.#deps = deps;
  }

  /** The path of a link that signs in with this access key, once. */
  make(accessKey: string): string {
    const [oldest] = this.#links.keys();
    if (oldest !== undefined && this.#links.size >= LINKS_MAX) this.#links.delete(oldest);
    const token = this.#deps.random.hex(TOKEN_BYTES);
    this.#links.set(hash('sha256', token), { accessKey, madeAt: this.#deps.clock.monotonicNow() });
    return `/#/sign-in/${token}`;
  }

  /** The access key, the first time and in time; null: none. */
  take(token: string): string | null {
    const id = hash('sha256', token);
    const link = this.#links.get(id);
    this.#links.delete(id);
    if (link === undefined || elapsedMs(link.madeAt, this.#deps.clock.monotonicNow()) > LINK_MS) return null;
    return link.accessKey;
  }
}

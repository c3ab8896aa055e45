/** Caches a provider's discovery document or signing keys. Clients cannot cause more than one fetch per cooldown. */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { FairShares } from '../../common/pacing/fair-shares.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { OidcError, OutageError } from './oidc-error.ts';

/** A withdrawn key is accepted for this long. */
export const FRESH_MS = 5 * 60_000;
/** How long the last document is used while the provider is down. */
export const MAX_STALE_MS = 24 * 3600_000;
export const COOLDOWN_MS = 5_000;
/** Anyone can send a token, and a waiting request occupies one of the slots that access keys need too. */
export const MAX_WAITERS = 64;

export class RemoteDocument<T> {
  readonly #clock: Clock;
  readonly #load: () => Promise<T>;
  #cached: { readonly value: T; readonly loadedAt: MonotonicMs } | null = null;
  /** `endedAt` is null while the fetch is in flight. */
  #attempt: { readonly result: Promise<T>; readonly endedAt: MonotonicMs | null } | null = null;
  #waiters = new FairShares(MAX_WAITERS);

  constructor(clock: Clock, load: () => Promise<T>) {
    this.#clock = clock;
    this.#load = load;
  }

  /** @param caller - The key by which waiting requests share MAX_WAITERS. Omitted for the node's own requests. */
  async get(caller = ''): Promise<T> {
    const cached = this.#cached;
    if (cached !== null && this.#getAgeMs(cached.loadedAt) < FRESH_MS) return cached.value;
    try {
      return await this.refresh(caller);
    } catch (error) {
      // Any other failure, such as too many waiting requests, can be caused by a client with a withdrawn key.
      if (!(error instanceof OutageError)) throw error;
      if (cached !== null && this.#getAgeMs(cached.loadedAt) < MAX_STALE_MS) return cached.value;
      throw error;
    }
  }

  /**
   * Fetches the document. During a fetch and its cooldown, repeats the outcome of that fetch.
   *
   * @throws OidcError if too many callers are waiting for the fetch.
   */
  refresh(caller: string): Promise<T> {
    const last = this.#attempt;
    if (last?.endedAt === null && !this.#waiters.canAcquire(caller))
      return Promise.reject(
        new OidcError('unavailable', `Too many requests are waiting for the provider (limit ${MAX_WAITERS}).`),
      );
    if (last?.endedAt === null) this.#waiters.acquire(caller);
    if (last !== null && (last.endedAt === null || this.#getAgeMs(last.endedAt) < COOLDOWN_MS)) return last.result;
    const result: Promise<T> = this.#load()
      .then((value) => {
        this.#cached = { value, loadedAt: this.#clock.monotonicNow() };
        return value;
      })
      .finally(() => (this.#attempt = { result, endedAt: this.#clock.monotonicNow() }));
    this.#attempt = { result, endedAt: null };
    this.#waiters = new FairShares(MAX_WAITERS);
    this.#waiters.acquire(caller);
    return result;
  }

  #getAgeMs(since: MonotonicMs): number {
    return elapsedMs(since, this.#clock.monotonicNow());
  }
}

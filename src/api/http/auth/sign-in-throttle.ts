/**
 * Slows down brute-force attacks with a token bucket per client address, mechanism and access key.
 *
 * Only failures consume tokens. Once a token bucket is empty, valid attempts are throttled too; otherwise the response
 * would reveal a correct guess. To protect legitimate users at the attacker's address, attempts are delayed before they
 * are rejected, and a connection that has already authenticated with the key is exempt until its next failure.
 *
 * @see docs/reference/authentication.md#failed-sign-ins
 */
import type { HttpRequest, HttpSocket } from '../../../common/ports/http-exchange.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { getClientKey } from '../../../common/pacing/fair-shares.ts';
import { TokenBuckets } from '../../../common/pacing/token-buckets.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import { declareLabels, type Counter, type Meter } from '../../../common/ports/meter.ts';
import { getContext } from '../request/request-context.ts';

const LIMITS = {
  console: { burst: 10, intervalMs: 5_000, maxDelayMs: 0 },
  cookie: { burst: 20, intervalMs: 1_000, maxDelayMs: 2_000 },
  token: { burst: 20, intervalMs: 1_000, maxDelayMs: 2_000 },
  // The limit is higher because a proxy that rewrites requests can invalidate correct signatures.
  signature: { burst: 100, intervalMs: 200, maxDelayMs: 2_000 },
} as const;

export type Mechanism = keyof typeof LIMITS;

export interface Attempt {
  readonly mechanism: Mechanism;
  /** An existing access key ID. All unknown IDs map to "", so that made-up IDs cannot evict other token buckets. */
  readonly keyId: string;
  readonly isValid: boolean;
  /** True for a presigned URL or POST policy, which does not prove that the client has the secret key. */
  readonly isDelegated?: boolean;
}

/** The credentials with which a connection has authenticated, and for which it is not throttled. */
interface Exemption extends Pick<Attempt, 'mechanism' | 'keyId'> {
  readonly client: string;
}

export class SignInThrottle {
  readonly #clock: Clock;
  readonly #failures: Counter;
  readonly #throttled: Counter;
  readonly #buckets: TokenBuckets;
  readonly #exemptions = new WeakMap<HttpSocket, Exemption>();

  constructor(clock: Clock, meter: Meter) {
    this.#clock = clock;
    this.#buckets = new TokenBuckets(clock);
    const labels = { ...declareLabels({ mechanism: Object.keys(LIMITS) }) };
    this.#failures = meter.counter({
      name: 'dht_gateway_sign_in_failures_total',
      help: 'Requests with a wrong secret, session cookie, token or signature.',
      ...labels,
    });
    this.#throttled = meter.counter({
      name: 'dht_gateway_sign_ins_throttled_total',
      help: 'Requests that were delayed or rejected because of earlier failures from the same address.',
      ...labels,
    });
  }

  /** Whether `check` has nothing to do, because the connection has already authenticated with these credentials. */
  isExempt(req: HttpRequest, { mechanism, keyId, isValid }: Attempt): boolean {
    const exemption = this.#exemptions.get(req.socket);
    // The exemption is per key. Otherwise an attacker could sign in with one key and then make an unthrottled guess at
    // the secret of another.
    return (
      isValid && exemption?.keyId === keyId && exemption.mechanism === mechanism && exemption.client === getClient(req)
    );
  }

  /**
   * Records an attempt. The caller must not reveal its outcome before this resolves.
   *
   * @throws DhtError DHT_ERR_TOO_MANY_ATTEMPTS, whether or not the attempt is valid.
   */
  async check(req: HttpRequest, attempt: Attempt): Promise<void> {
    if (this.isExempt(req, attempt)) return;
    const { mechanism, keyId, isValid, isDelegated = false } = attempt;
    const client = getClient(req);
    const { unverifiedPeer } = getContext(req).remote;
    // An unverified address may be forged anew for each guess.
    const payers = unverifiedPeer === undefined ? [client] : [client, `via ${getClientKey(unverifiedPeer)}`];
    const buckets = payers.map((payer) => `${payer} ${mechanism} ${keyId}`);
    if (!isValid) this.#exemptions.delete(req.socket);
    const limit = LIMITS[mechanism];
    const delayMs = Math.max(...buckets.map((bucket) => this.#buckets.getDelayMs(bucket, limit)));
    if (delayMs > 0) this.#throttled.add(1, { mechanism });
    if (delayMs > limit.maxDelayMs)
      throw new DhtError('DHT_ERR_TOO_MANY_ATTEMPTS', 'Too many failed sign-ins from this address. Try again shortly.');
    if (!isValid) {
      // Attempts rejected above are not counted, because the public /metrics would reveal which guess was correct.
      this.#failures.add(1, { mechanism });
      for (const bucket of buckets) this.#buckets.charge(bucket, limit);
    }
    if (delayMs > 0)
      await new Promise<void>((resolve) => {
        this.#clock.after(delayMs, resolve);
      });
    if (isValid && !isDelegated) this.#exemptions.set(req.socket, { client, mechanism, keyId });
  }
}

function getClient(req: HttpRequest): string {
  return getClientKey(getContext(req).remote.address ?? undefined);
}

/**
 * Slows down brute-force attacks with a token bucket per client address, mechanism and access key.
 *
 * Only failures consume tokens. Once a bucket is empty, valid attempts are throttled like invalid ones, or the response
 * would still distinguish them. To limit the impact on other users at the attacker's address, other keys and mechanisms
 * have their own buckets, attempts are delayed before they are rejected, and a connection that has already
 * authenticated with the key is exempt until it fails.
 *
 * @see docs/reference/s3.md#failed-sign-ins
 */
import type { IncomingMessage } from 'node:http';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { getClientKey } from '../../common/pacing/fair-shares.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Counter, Meter } from '../../common/ports/meter.ts';
import { getRemoteClient } from './remote-client.ts';

const LIMITS = {
  console: { burst: 10, intervalMs: 5_000, maxDelayMs: 0 },
  cookie: { burst: 20, intervalMs: 1_000, maxDelayMs: 2_000 },
  token: { burst: 20, intervalMs: 1_000, maxDelayMs: 2_000 },
  // Higher, because a proxy that rewrites some requests causes mismatches even with the correct secret.
  signature: { burst: 100, intervalMs: 200, maxDelayMs: 2_000 },
} as const;
const MAX_BUCKETS = 10_000;

export type Mechanism = keyof typeof LIMITS;

export interface Attempt {
  readonly mechanism: Mechanism;
  /** An existing access key ID, or "". Unknown IDs must share one bucket, or they could evict the others. */
  readonly keyId: string;
  readonly isValid: boolean;
  /** The authenticated user, for buckets that several users share. */
  readonly user?: string | undefined;
  /** Presigned URLs and POST policies are public, so they are not proof that the client knows the secret. */
  readonly isDelegated?: boolean;
}

export class SignInThrottle {
  readonly #clock: Clock;
  readonly #failures: Counter;
  readonly #throttled: Counter;
  /** The monotonic time at which each bucket is full again, least recently charged first. */
  readonly #fullAt = new Map<string, number>();
  /** The bucket and user for which a connection is exempt. */
  readonly #exemptions = new WeakMap<IncomingMessage['socket'], string>();

  constructor(clock: Clock, meter: Meter) {
    this.#clock = clock;
    const labels = { labelNames: ['mechanism'], initial: Object.keys(LIMITS).map((mechanism) => ({ mechanism })) };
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

  /**
   * Records an attempt. The caller must not reveal its outcome before this resolves.
   *
   * @throws DhtError DHT_ERR_TOO_MANY_ATTEMPTS, whether or not the attempt is valid.
   */
  async check(
    req: IncomingMessage,
    { mechanism, keyId, isValid, user = '', isDelegated = false }: Attempt,
  ): Promise<void> {
    const bucket = `${getClientKey(getRemoteClient(req).address ?? undefined)} ${mechanism} ${keyId}`;
    // Includes the user. Otherwise signing in as one user would allow an unthrottled guess at another on each
    // connection.
    const exemption = `${bucket} ${user}`;
    if (isValid && this.#exemptions.get(req.socket) === exemption) return;
    if (!isValid) this.#exemptions.delete(req.socket);
    const { burst, intervalMs, maxDelayMs } = LIMITS[mechanism];
    const now = this.#clock.monotonicNow();
    const fullAt = Math.max(this.#fullAt.get(bucket) ?? now, now);
    const delayMs = fullAt - now - (burst - 1) * intervalMs;
    if (delayMs > 0) this.#throttled.add(1, { mechanism });
    if (delayMs > maxDelayMs)
      throw new DhtError('DHT_ERR_TOO_MANY_ATTEMPTS', 'Too many failed sign-ins from this address. Try again shortly.');
    if (!isValid) {
      // Rejected attempts are not counted: /metrics needs no credentials and would reveal a correct one.
      this.#failures.add(1, { mechanism });
      this.#charge(bucket, fullAt + intervalMs);
    }
    if (delayMs > 0)
      await new Promise<void>((resolve) => {
        this.#clock.after(delayMs, resolve);
      });
    if (isValid && !isDelegated) this.#exemptions.set(req.socket, exemption);
  }

  #charge(bucket: string, fullAt: number): void {
    this.#fullAt.delete(bucket);
    this.#fullAt.set(bucket, fullAt);
    if (this.#fullAt.size <= MAX_BUCKETS) return;
    const [oldest = ''] = this.#fullAt.keys();
    this.#fullAt.delete(oldest);
  }
}

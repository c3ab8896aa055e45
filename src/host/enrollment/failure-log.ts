/** Logs failed enrollments at a bounded rate, because anyone who reaches the port can cause them. */
import { getClientKey } from '../../common/pacing/fair-shares.ts';
import { TokenBuckets } from '../../common/pacing/token-buckets.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';

const PER_CLIENT = { burst: 1, intervalMs: 60_000 };
const OVERALL = { burst: 20, intervalMs: 1_000 };
/** No client has this key. */
const ALL_CLIENTS = '*';

export class FailureLog {
  readonly #log: Log;
  readonly #lines: TokenBuckets;
  #omittedCount = 0;

  constructor(clock: Clock, log: Log) {
    this.#log = log;
    this.#lines = new TokenBuckets(clock);
  }

  /** The field `omitted` counts the failures of all clients since the previous line. */
  record(address: string, problem: 'differ' | 'were revoked'): void {
    const remote = getClientKey(address);
    if (this.#lines.getDelayMs(remote, PER_CLIENT) > 0 || this.#lines.getDelayMs(ALL_CLIENTS, OVERALL) > 0) {
      this.#omittedCount++;
      return;
    }
    this.#lines.charge(remote, PER_CLIENT);
    this.#lines.charge(ALL_CLIENTS, OVERALL);
    this.#log.warn(`Rejected a host whose root credentials ${problem}`, { remote, omitted: this.#omittedCount });
    this.#omittedCount = 0;
  }
}

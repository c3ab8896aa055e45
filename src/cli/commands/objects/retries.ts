import type { IdempotencyKeyGenerator } from '../../../common/domain/registers/operation-key.ts';
import { sleep, type Clock } from '../../../common/ports/clock.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure } from '../command-failure.ts';
import { HttpStatusError } from '../connection/node-response.ts';

const MAX_ATTEMPTS = 3;
const RETRY_DELAY_MS = 1000;

export async function readWithRetries<T>(clock: Clock, send: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await send();
    } catch (error) {
      if (attempt === MAX_ATTEMPTS || !(error instanceof CommandFailure && error.isRetryable)) throw error;
      await sleep(clock, RETRY_DELAY_MS);
    }
  }
}

/**
 * Retries a write with the same idempotency key, so that the write is applied at most once. After an attempt with an
 * unknown outcome, any later failure is also reported as unknown.
 *
 * An idempotency key contains a timestamp, which the server may reject if the clocks are skewed. Provided that every
 * earlier attempt definitely failed, a key that is too new (DHT_ERR_KEY_TIME_AHEAD) is regenerated from the server's
 * time. If the key is too old (DHT_ERR_EARLIER_TRY_UNKNOWN), the write is resent without a key, and an unknown outcome
 * is then no longer retried.
 */
export async function writeWithRetries<T>(
  { clock, keys }: { readonly clock: Clock; readonly keys: IdempotencyKeyGenerator },
  send: (key: string | null) => Promise<T>,
): Promise<T> {
  let key: string | null = keys.next();
  let unknownOutcome: CommandFailure | null = null;
  for (let attempt = 1; ; attempt++) {
    try {
      return await send(key);
    } catch (error) {
      if (!(error instanceof CommandFailure)) throw error;
      const canRetry = attempt < MAX_ATTEMPTS;
      if (canRetry && unknownOutcome === null && key !== null && isClockSkewError(error)) {
        const hasServerTime = keys.syncClock(error.response.headers.get('date'));
        if (error.code === 'DHT_ERR_EARLIER_TRY_UNKNOWN') {
          key = null;
          continue;
        }
        if (hasServerTime) {
          key = keys.next();
          continue;
        }
      }
      if (error.exitCode === EXIT.UNKNOWN) unknownOutcome = error;
      if (canRetry && error.isRetryable && (key !== null || unknownOutcome === null)) {
        await sleep(clock, RETRY_DELAY_MS);
      } else if (unknownOutcome === null || unknownOutcome === error) {
        throw error;
      } else {
        const message = `${error.message}; an earlier attempt may have been applied: ${unknownOutcome.message}`;
        throw new CommandFailure(EXIT.UNKNOWN, message, error.code);
      }
    }
  }
}

function isClockSkewError(error: CommandFailure): error is HttpStatusError {
  return (
    error instanceof HttpStatusError &&
    (error.code === 'DHT_ERR_KEY_TIME_AHEAD' || error.code === 'DHT_ERR_EARLIER_TRY_UNKNOWN')
  );
}

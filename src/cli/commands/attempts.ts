/** Requests that are tried again, a few times at most. */
import type { OperationKeys } from '../../common/domain/operation-key.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { sleep } from './command-context.ts';
import { CommandFailure, EXIT } from './exit-code.ts';
import { Refusal } from './node-answer.ts';

const ATTEMPTS_MAX = 3;
const RETRY_DELAY_MS = 1000;

export async function readWithRetries<T>(clock: Clock, attempt: () => Promise<T>): Promise<T> {
  for (let count = 1; ; count++) {
    try {
      return await attempt();
    } catch (error) {
      if (count === ATTEMPTS_MAX || !(error instanceof CommandFailure && error.isRetryable)) throw error;
      await sleep(clock, RETRY_DELAY_MS);
    }
  }
}

/**
 * All tries of a write have the key it began with, so that it can't be applied twice. Once one may have been applied,
 * no later refusal can deny it.
 *
 * A node may refuse the key for its time. If no try before may have been applied, the write goes on: with a key of that
 * node's time when this one was ahead; without a key (null), and then not sent again once it may have been applied,
 * when the object has versions from times that the key can't have, because a clock was wrong.
 */
export async function writeWithRetries<T>(
  { clock, keys }: { readonly clock: Clock; readonly keys: OperationKeys },
  attempt: (key: string | null) => Promise<T>,
): Promise<T> {
  let key: string | null = keys.next();
  let doubt: CommandFailure | null = null;
  for (let count = 1; ; count++) {
    try {
      return await attempt(key);
    } catch (error) {
      if (!(error instanceof CommandFailure)) throw error;
      const mayGoOn = count < ATTEMPTS_MAX;
      if (mayGoOn && doubt === null && key !== null && isRefusedForItsTime(error)) {
        const isKnown = keys.follow(error.response.headers.get('date'));
        if (error.code === 'DHT_ERR_EARLIER_TRY_UNKNOWN') {
          key = null;
          continue;
        }
        if (isKnown) {
          key = keys.next();
          continue;
        }
      }
      if (error.exitCode === EXIT.UNKNOWN) doubt = error;
      if (mayGoOn && error.isRetryable && (key !== null || doubt === null)) {
        await sleep(clock, RETRY_DELAY_MS);
      } else if (doubt === null || doubt === error) {
        throw error;
      } else {
        throw new CommandFailure(
          EXIT.UNKNOWN,
          `${error.message}; but an earlier try may have been applied: ${doubt.message}`,
          error.code,
        );
      }
    }
  }
}

function isRefusedForItsTime(error: CommandFailure): error is Refusal {
  return (
    error instanceof Refusal &&
    (error.code === 'DHT_ERR_KEY_TIME_AHEAD' || error.code === 'DHT_ERR_EARLIER_TRY_UNKNOWN')
  );
}

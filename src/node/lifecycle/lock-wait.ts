/**
 * Waits for another process to release the data directory lock. After a pod is force-deleted or a process is killed,
 * its replacement can start before the old process has exited. Failing immediately would cause a crash loop with
 * growing backoff.
 */
import { elapsedMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';

export interface LockWaitOptions {
  /** Total time to keep retrying. Must exceed the duration of a forced pod deletion. */
  readonly waitMs: number;
  readonly retryMs: number;
}

/** Retries `open` while it returns `in-use`, until the timeout. Calls `onWait` once, before the first retry. */
export async function openWhenUnlocked<T extends { readonly kind: string }>(
  clock: Clock,
  { waitMs, retryMs }: LockWaitOptions,
  open: () => Promise<T>,
  onWait: () => void,
): Promise<T> {
  const startedAt = clock.monotonicNow();
  for (let attempt = 1; ; attempt++) {
    const outcome = await open();
    if (outcome.kind !== 'in-use' || elapsedMs(startedAt, clock.monotonicNow()) >= waitMs) return outcome;
    if (attempt === 1) onWait();
    await new Promise<void>((resolve) => {
      clock.after(retryMs, resolve);
    });
  }
}

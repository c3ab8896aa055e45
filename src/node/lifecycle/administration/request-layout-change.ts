/** Asks the voters for a layout change. They discard a request unless it is repeated. */
import type { MembershipDriver } from '../../../cluster/membership/driver/membership-driver.ts';
import type { Epoch } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';

export interface LayoutChangeDeps {
  readonly driver: Pick<MembershipDriver, 'current' | 'dispatch'>;
  /** Stops with the node. */
  readonly sleeper: Sleeper;
}

export interface LayoutChangeTimes {
  readonly timeoutMs: number;
  readonly pollMs: number;
  /** A multiple of `pollMs`. */
  readonly resendMs: number;
}

/**
 * Repeats the request until `epoch` ends.
 *
 * @returns A later layout, which may lack the change, or null if the time is up or the node has stopped.
 */
export async function requestLayoutChange(
  { driver, sleeper }: LayoutChangeDeps,
  epoch: Epoch,
  request: Parameters<MembershipDriver['dispatch']>[0],
  { timeoutMs, pollMs, resendMs }: LayoutChangeTimes,
): Promise<Layout | null> {
  for (let waitedMs = 0; ; waitedMs += pollMs) {
    const layout = driver.current()?.layout;
    if (layout !== undefined && layout.epoch !== epoch) return layout;
    if (sleeper.isStopped || waitedMs >= timeoutMs) return null;
    if (waitedMs % resendMs === 0) driver.dispatch(request);
    await sleeper.wait(pollMs);
  }
}

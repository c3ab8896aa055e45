/** Asks the voters for a checked removal and waits for their decision. Source: protocol L14. */
import type { MembershipDriver } from '../../cluster/membership/driver/membership-driver.ts';
import { findMember } from '../../cluster/ring/placement.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LeaveOutcome } from '../status/node-service.ts';

/** Allows for a takeover by another voter, and is shorter than the CLI's timeout. */
const DECISION_TIMEOUT_MS = 20_000;
const POLL_MS = 25;
/** The voters discard a request unless it is repeated. */
const RESEND_MS = 1_000;

export interface RemovalDeps {
  readonly driver: Pick<MembershipDriver, 'current' | 'dispatch'>;
  readonly clock: Clock;
  readonly isStopped: () => boolean;
}

/** @param checkedEpoch - The epoch of the layout in which the removal was found to be safe. */
export async function requestRemoval(
  { driver, clock, isStopped }: RemovalDeps,
  nodeId: NodeId,
  checkedEpoch: Epoch,
): Promise<LeaveOutcome> {
  for (let waitedMs = 0; waitedMs < DECISION_TIMEOUT_MS; waitedMs += POLL_MS) {
    const layout = driver.current()?.layout;
    if (layout !== undefined && layout.epoch !== checkedEpoch) {
      if (findMember(layout, nodeId)?.state !== 'member') return { kind: 'leaving' };
      const detail = 'Another change to the cluster was decided first. Wait for it to finish, then try again.';
      return { kind: 'failed', code: 'DHT_ERR_CONFLICT', detail };
    }
    if (isStopped()) break;
    if (waitedMs % RESEND_MS === 0) driver.dispatch({ kind: 'remove', nodeId, checkedEpoch });
    await new Promise<void>((resolve) => {
      clock.after(POLL_MS, resolve);
    });
  }
  const detail = 'The layout voters have not decided the removal. It may still start; check "dht status".';
  return { kind: 'failed', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail };
}

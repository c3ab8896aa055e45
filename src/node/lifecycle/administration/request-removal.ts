/** Asks the voters for a checked removal and waits for their decision. Source: protocol L14. */
import { findMember } from '../../../cluster/ring/placement.ts';
import type { Epoch, NodeId } from '../../../common/domain/ids.ts';
import type { LeaveOutcome } from '../../status/node-service.ts';
import { type LayoutChangeDeps, requestLayoutChange } from './request-layout-change.ts';

/** The timeout allows for a takeover by another voter, and is shorter than the CLI's. */
const TIMES = { timeoutMs: 20_000, pollMs: 25, resendMs: 1_000 };

/** @param checkedEpoch - The epoch of the layout in which the removal was found to be safe. */
export async function requestRemoval(
  deps: LayoutChangeDeps,
  nodeId: NodeId,
  checkedEpoch: Epoch,
): Promise<LeaveOutcome> {
  const layout = await requestLayoutChange(deps, checkedEpoch, { kind: 'remove', nodeId, checkedEpoch }, TIMES);
  if (layout === null) {
    const detail = 'The layout voters have not decided the removal. It may still start; check "dht status".';
    return { kind: 'failed', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail };
  }
  if (findMember(layout, nodeId)?.state !== 'member') return { kind: 'leaving' };
  const detail = 'Another change to the cluster was decided first. Wait for it to finish, then try again.';
  return { kind: 'failed', code: 'DHT_ERR_CONFLICT', detail };
}

/**
 * Resolves a mismatch between the cluster layout versions (epochs) of a coordinator and a replica, by giving the newer
 * layout to the node that is behind. The operation then continues under its original deadline. Source: protocol R3.
 */
import type { Epoch } from '../../common/domain/ids.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import type { StaleEpochReply } from '../../rpc/protocol/message.ts';
import { getReply } from '../../rpc/peer/peer-caller.ts';
import type { OperationContext } from './operation-context.ts';

/**
 * `superseded`: this node now has a newer layout and must restart the Paxos round. `peer-updated`: the replica adopted
 * this node's layout, so the request can be resent. `failed`: neither node was updated.
 */
export type ExchangeOutcome = 'superseded' | 'peer-updated' | 'failed';

/** Exchanges layouts with a replica that rejected a request sent in `epoch`. Never throws. */
export async function exchangeLayouts(
  context: OperationContext,
  epoch: Epoch,
  target: PeerTarget,
  reply: StaleEpochReply,
): Promise<ExchangeOutcome> {
  const { views, caller, options } = context;
  if (reply.layout !== null && reply.layout.epoch > epoch) await views.adopt(reply.layout);
  const layout = views.current()?.layout ?? null;
  if (layout === null) return 'failed';
  if (layout.epoch > epoch) return 'superseded';
  if (reply.epoch >= epoch) return 'failed';
  const outcome = await caller.call<'layout-announce'>(
    target,
    { kind: 'layout-announce', layout },
    options.callTimeoutMs,
  );
  const isPeerUpdated = getReply(outcome, 'layout-reply') !== null;
  if ((views.current()?.layout.epoch ?? 0) > epoch) return 'superseded';
  return isPeerUpdated ? 'peer-updated' : 'failed';
}

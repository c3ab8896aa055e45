/** Changes the replication factor or the weights on an operator's request. Source: protocol L13. */
import { findUnappliedUpdate, type LayoutUpdate } from '../../cluster/layout/layout-update.ts';
import type { MembershipDriver } from '../../cluster/membership/driver/membership-driver.ts';
import type { TopologyChangeJson } from '../../common/domain/api-types.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Epoch } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { ChangePreviewInput } from '../status/change-preview.ts';
import type { TopologyRequest } from '../status/node-service.ts';
import { planUpdate, previewUpdate } from '../status/topology-preview.ts';

/** Allows for another voter to take over from the leader. */
const UPDATE_TIMEOUT_MS = 10_000;
const RESEND_INTERVAL_MS = 200;

export interface TopologyChangeDeps {
  readonly getLayout: () => Layout;
  readonly clock: Clock;
  readonly driver: Pick<MembershipDriver, 'dispatch'>;
  readonly isStopped: () => boolean;
}

/** See `NodeService.changeTopology`. */
export async function changeTopology(
  deps: TopologyChangeDeps,
  request: TopologyRequest,
  input: ChangePreviewInput,
): Promise<TopologyChangeJson> {
  const { layout } = input;
  const update = planUpdate(request, input);
  const preview = previewUpdate(update, input);
  if (findUnappliedUpdate(layout, update) === null) return { ...preview, outcome: 'unchanged', epoch: layout.epoch };
  if (request.dryRun === true) return { ...preview, outcome: 'previewed', epoch: layout.epoch };
  const isUnconfirmed = preview.replicationFactor < layout.replicas && request.acceptFewerReplicas !== true;
  const rejection =
    preview.refusal ??
    (isUnconfirmed
      ? `Lowering the replication factor from ${layout.replicas} to ${preview.replicationFactor} deletes replicas. ` +
        'Confirm with --accept-fewer-replicas.'
      : null);
  if (rejection !== null) throw new DhtError('DHT_ERR_CONFLICT', rejection);
  await requestUpdate(deps, layout.epoch, update);
  const next = deps.getLayout();
  if (findUnappliedUpdate(next, update) === null) return { ...preview, outcome: 'applied', epoch: next.epoch };
  // In any later epoch, the update might have been applied and then replaced.
  if (next.epoch === layout.epoch + 1)
    throw new DhtError('DHT_ERR_CONFLICT', 'Another membership change came first. Try again.');
  throw new DhtError(
    'DHT_ERR_OUTCOME_UNKNOWN',
    'The voters have not confirmed the change. Check "dht status"; repeating the command is safe.',
  );
}

/** Repeats the request until the epoch ends, the time is up or the node stops. */
async function requestUpdate(deps: TopologyChangeDeps, epoch: Epoch, update: LayoutUpdate): Promise<void> {
  const { clock, driver, getLayout, isStopped } = deps;
  for (let waitedMs = 0; waitedMs < UPDATE_TIMEOUT_MS; waitedMs += RESEND_INTERVAL_MS) {
    if (isStopped() || getLayout().epoch !== epoch) return;
    driver.dispatch({ kind: 'update', epoch, update });
    await new Promise<void>((resolve) => {
      clock.after(RESEND_INTERVAL_MS, resolve);
    });
  }
}

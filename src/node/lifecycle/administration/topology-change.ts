/** Changes the replication factor, the code, the weights or the balance on request. Source: protocol L13. */
import {
  applyUpdateInSteps,
  findUnappliedUpdate,
  hasSameTokens,
  type LayoutUpdate,
} from '../../../cluster/layout/layout-update.ts';
import type { TopologyChangeJson } from '../../../common/domain/http/topology-types.ts';
import { formatCode, getLayoutCode } from '../../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { runInSlices } from '../../../common/pacing/time-slice.ts';
import type { ChangePreviewInput } from '../../status/previews/change-preview.ts';
import type { TopologyRequest } from '../../status/node-service.ts';
import { estimateCapacity, planUpdate, previewUpdate } from '../../status/previews/topology-preview.ts';
import { type LayoutChangeDeps, requestLayoutChange } from './request-layout-change.ts';

/** The timeout allows for another voter to take over from the leader. */
const TIMES = { timeoutMs: 10_000, pollMs: 200, resendMs: 200 };
/** Added to the timeout, because the leader's planning takes longer in a larger cluster. */
const PLANNING_MS_PER_MEMBER = 100;

/** See `NodeService.changeTopology`. */
export async function changeTopology(
  deps: LayoutChangeDeps,
  request: TopologyRequest,
  input: ChangePreviewInput,
): Promise<TopologyChangeJson> {
  const { layout } = input;
  const update = planUpdate(request, input);
  const { clock } = deps.sleeper;
  const updated = await runInSlices(clock, applyUpdateInSteps(layout, update));
  const planned = await runInSlices(clock, previewUpdate(update, updated, input));
  const preview = {
    ...planned,
    risks: [...planned.risks, ...listWeightingRisks(layout, update)],
    previousCapacity: estimateCapacity(layout, input),
  };
  if (updated === null) return { ...preview, outcome: 'unchanged', epoch: layout.epoch };
  const loss = describeLossOfRedundancy(layout, update);
  if (request.dryRun === true)
    return { ...preview, outcome: 'previewed', epoch: layout.epoch, needsConfirmation: loss !== null };
  const isUnconfirmed = loss !== null && request.acceptFewerReplicas !== true;
  const rejection = preview.refusal ?? (isUnconfirmed ? `${loss} Confirm with --accept-fewer-replicas.` : null);
  if (rejection !== null) throw new DhtError('DHT_ERR_CONFLICT', rejection);
  const { epoch } = layout;
  const times = { ...TIMES, timeoutMs: TIMES.timeoutMs + PLANNING_MS_PER_MEMBER * layout.members.length };
  const next = (await requestLayoutChange(deps, epoch, { kind: 'update', epoch, update }, times)) ?? layout;
  const isApplied = update.rebalances ? hasSameTokens(next, updated) : findUnappliedUpdate(next, update) === null;
  if (isApplied) return { ...preview, outcome: 'applied', epoch: next.epoch };
  // In any later epoch, the update might have been applied and then replaced.
  if (next.epoch === layout.epoch + 1)
    throw new DhtError('DHT_ERR_CONFLICT', 'Another membership change came first. Try again.');
  throw new DhtError(
    'DHT_ERR_OUTCOME_UNKNOWN',
    'The voters have not confirmed the change. Check "dht status"; repeating the command is safe.',
  );
}

function listWeightingRisks(layout: Layout, update: LayoutUpdate): readonly string[] {
  const endsWeighting = layout.isWeightedBySize === true && update.isWeightedBySize === false;
  return endsWeighting ? ['Drives that join later get the median weight. Add --auto to keep weighting by size.'] : [];
}

/** Returns why the update needs a confirmation, or null. */
function describeLossOfRedundancy(layout: Layout, { replicas, code }: LayoutUpdate): string | null {
  if (replicas !== null && replicas < layout.replicas)
    return `Lowering the replication factor from ${layout.replicas} to ${replicas} deletes replicas.`;
  if (code === undefined) return null;
  if (code.dataShards > 1 && code.parityShards === 1) return `${formatCode(code)} survives only one loss.`;
  const before = getLayoutCode(layout).parityShards;
  return code.parityShards < before
    ? `The number of losses that data survives would go from ${before} to ${code.parityShards}.`
    : null;
}

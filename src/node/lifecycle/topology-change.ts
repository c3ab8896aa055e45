/** Changes the replication factor, the code, the weights or the balance on request. Source: protocol L13. */
import {
  applyUpdateInSteps,
  findUnappliedUpdate,
  getRequiredVersion,
  hasSameTokens,
  type LayoutUpdate,
} from '../../cluster/layout/layout-update.ts';
import type { TopologyChangeJson } from '../../common/domain/api-types.ts';
import { formatCode, getLayoutCode } from '../../common/domain/erasure-code.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Layout } from '../../common/domain/layout.ts';
import { SIZE_WEIGHTS_VERSION } from '../../common/domain/protocol-versions.ts';
import { runInSlices } from '../../common/pacing/time-slice.ts';
import type { VersionGate } from '../../common/ports/version-gate.ts';
import type { ChangePreviewInput } from '../status/change-preview.ts';
import type { TopologyRequest } from '../status/node-service.ts';
import { planUpdate, previewUpdate } from '../status/topology-preview.ts';
import { type LayoutChangeDeps, requestLayoutChange } from './request-layout-change.ts';

/** The timeout allows for another voter to take over from the leader. */
const TIMES = { timeoutMs: 10_000, pollMs: 200, resendMs: 200 };
/** Added to the timeout, because the leader's planning takes longer in a larger cluster. */
const PLANNING_MS_PER_MEMBER = 100;

/** See `NodeService.changeTopology`. */
export async function changeTopology(
  deps: LayoutChangeDeps & { readonly versionGate: VersionGate },
  request: TopologyRequest,
  input: ChangePreviewInput,
): Promise<TopologyChangeJson> {
  const { layout } = input;
  const { update, risks } = await planWeighting(deps.versionGate, layout, planUpdate(request, input));
  const { clock } = deps.sleeper;
  const updated = await runInSlices(clock, applyUpdateInSteps(layout, update));
  const planned = await runInSlices(clock, previewUpdate(update, updated, input));
  const preview = {
    ...planned,
    risks: [...planned.risks, ...risks],
    refusal: planned.refusal ?? (await describeBlockers(deps.versionGate, update)),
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

/** New weights may be urgent, so they apply even if a member is too old for the cluster to record their scale. */
async function planWeighting(
  gate: VersionGate,
  layout: Layout,
  update: LayoutUpdate,
): Promise<{ readonly update: LayoutUpdate; readonly risks: readonly string[] }> {
  const { isWeightedBySize, ...rest } = update;
  if (isWeightedBySize === undefined || isWeightedBySize === (layout.isWeightedBySize ?? false))
    return { update, risks: [] };
  if (!isWeightedBySize)
    return { update, risks: ['Drives that join later get the median weight. Add --auto to keep weighting by size.'] };
  const blockers = await gate.findBlockers(SIZE_WEIGHTS_VERSION);
  if (blockers.length > 0) {
    const advice = `Upgrade ${blockers.join(', ')}, remove --protocol-max, and repeat the command.`;
    return { update: rest, risks: [`Drives that join later are not weighted by size. ${advice}`] };
  }
  const isGated = gate.isEnabled(SIZE_WEIGHTS_VERSION);
  return { update, risks: isGated ? [] : ['The cluster can no longer return to release 0.4.0.'] };
}

/** The voters would ignore the update, and one of release 0.4.0 could not even decode it. */
async function describeBlockers(gate: VersionGate, update: LayoutUpdate): Promise<string | null> {
  if (update.code === undefined) return null;
  const version = getRequiredVersion(update);
  const blockers = await gate.findBlockers(version);
  if (blockers.length === 0) return null;
  return (
    `${formatCode(update.code)} needs protocol version ${version} on every member. ` +
    `Upgrade ${blockers.join(', ')}, and remove --protocol-max.`
  );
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

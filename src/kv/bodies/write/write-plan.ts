/**
 * Decides how a body reaches its replicas. A replica's *fragment* of a body is its shard, or with k = 1 its copy.
 *
 * Source: docs/internals/protocol/registers.md#writing-the-body.
 */
import {
  getMinCodedBytes,
  hasLoggedFragments,
  isOneStripe,
  type BodyLimits,
} from '../../../common/domain/bodies/body-limits.ts';
import { getDataShardsFor } from '../../../common/domain/cluster/domain-survival.ts';
import { getNamePosition } from '../../../common/domain/cluster/hasher.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { getMinVersion } from '../../../common/domain/cluster/protocol-versions.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import { SYSTEM_POSITION } from '../../../common/domain/registers/partition.ts';
import type { Rules } from '../../../common/domain/rules.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { findReplicasOfName, isRemoved, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import { chooseDataShards, createShardQuorum } from '../../register/shard-count.ts';
import { listDispensableSlowReplicas } from './slow-replicas.ts';
import type { UploadTask } from './upload-fan-out.ts';
import { listWriteDomains } from './write-replicas.ts';

export interface WriteInputs {
  readonly view: ClusterView | null;
  readonly limits: BodyLimits;
  readonly rules: Rules;
  /** Replicas that a write has waited for in vain. */
  readonly stalledReplicas: ReadonlySet<NodeId>;
  /** Whether this node has another write to the key in flight. */
  readonly isKeyBusy: boolean;
}

export type WritePlan =
  /** The body is held in memory. Each replica gets its fragment with PREPARE, and appends it to its log. */
  | { readonly kind: 'log'; readonly dataShards: number }
  /** The fragments are uploaded before PREPARE, at the speed of the replicas. */
  | { readonly kind: 'stream' };

/** The constraints on a streamed body. */
export interface UploadRequest {
  readonly name: string;
  /** A recode fails unless it can use `maxDataShards`. */
  readonly purpose: 'upload' | 'restage' | 'recode';
  readonly maxDataShards: number;
  /** Replicas that have just failed, which the failure detector may not suspect yet. */
  readonly isExcluded: (nodeId: NodeId) => boolean;
  readonly freesSpace: boolean;
}

const STREAM: WritePlan = { kind: 'stream' };

export function planWrite(name: string, size: number, inputs: WriteInputs): WritePlan {
  const { view, limits } = inputs;
  if (isSmallCopy(name, size, view?.layout, limits)) return { kind: 'log', dataShards: 1 };
  if (view === null) return STREAM;
  const codeShards = getCodeShards(name, view.layout);
  const fits = (dataShards: number): boolean =>
    // A replica that cannot log a shard yet writes it to a file, whereas the record says where a copy is.
    dataShards > 1
      ? isOneStripe({ size, dataShards }, limits)
      : codeShards === 1 && hasLoggedFragments({ size }, limits, getMinVersion(view.layout));
  const dataShards = fits(codeShards) ? getReadyDataShards(name, inputs) : null;
  return dataShards !== null && fits(dataShards) ? { kind: 'log', dataShards } : STREAM;
}

/** Whether the body is logged as full copies, whatever the state of the replicas. */
export function isSmallCopy(name: string, size: number, layout: Layout | undefined, limits: BodyLimits): boolean {
  if (size > limits.inlineBytesMax) return false;
  return size < getMinCodedBytes(limits) || layout === undefined || getCodeShards(name, layout) === 1;
}

/**
 * Returns the k that a body would get, or null if its fragments should not travel with PREPARE. A stream handles
 * unhealthy replicas sooner, and keeps the transfer out of the queue of a hot key.
 */
export function getReadyDataShards(name: string, inputs: WriteInputs): number | null {
  const { view, rules, stalledReplicas } = inputs;
  if (view === null || inputs.isKeyBusy) return null;
  const sets = findReplicasOfName(view.layout, name);
  const { dataShards, isUsable } = planUpload(view, sets, requestUpload(name, false), rules);
  return sets.all.every((id) => isUsable(id) && !stalledReplicas.has(id)) ? dataShards : null;
}

export function requestUpload(name: string, freesSpace: boolean): UploadRequest {
  return { name, purpose: 'upload', maxDataShards: Infinity, isExcluded: () => false, freesSpace };
}

/** Chooses the k of a streamed body, and the replicas that it relies on. */
export function planUpload(
  view: ClusterView,
  sets: ReplicaSets,
  request: UploadRequest,
  rules: Rules,
): Pick<UploadTask, 'dataShards' | 'domains' | 'isUsable' | 'omitted'> {
  const { layout, overload } = view;
  const position = getNamePosition(request.name, layout.keyBits);
  const isRecode = request.purpose === 'recode';
  // A rebalance that drops replicas waits for the recode, which therefore must not wait for those replicas.
  const needed = isRecode ? { ...sets, old: sets.new } : sets;
  const domains = listWriteDomains(view, needed, position, rules);
  const canStore = (id: NodeId): boolean => !request.isExcluded(id) && isAvailable(view, id, request.freesSpace);
  const isUsable = (id: NodeId): boolean => canStore(id) && !overload.slow.has(id);
  const { code } = layout;
  const defaults = { domains, isUsable, omitted: [] };
  if (code === undefined || position === SYSTEM_POSITION) return { ...defaults, dataShards: 1 };
  const choose = (isCounted: (id: NodeId) => boolean): number =>
    Math.min(request.maxDataShards, chooseDataShards(code, needed, isCounted, domains));
  if (isRecode || !rules.relieveSlowDisk) return { ...defaults, dataShards: choose(isUsable) };
  // Slow replicas lower k only if the write would otherwise wait for them, and they are then left out.
  const slow = listDispensableSlowReplicas(view, sets, request.isExcluded);
  const dataShards = choose(canStore);
  if (sets.all.some((id) => !canStore(id) && !slow.includes(id))) return { ...defaults, dataShards };
  const quorum = createShardQuorum(sets, dataShards, rules, domains);
  const keepsShare = dataShards === getDataShardsFor(layout, sets.all.length) && !quorum.isImpossible(new Set(slow));
  if (keepsShare || slow.length === 0) return { ...defaults, dataShards };
  return { ...defaults, dataShards: choose(isUsable), omitted: slow };
}

/** System records are never coded. */
function getCodeShards(name: string, { code, keyBits }: Layout): number {
  return code === undefined || getNamePosition(name, keyBits) === SYSTEM_POSITION ? 1 : code.dataShards;
}

function isAvailable({ layout, unreachable, overload }: ClusterView, nodeId: NodeId, freesSpace: boolean): boolean {
  if (unreachable.has(nodeId) || isRemoved(layout, nodeId)) return false;
  return freesSpace || !overload.full.has(nodeId);
}

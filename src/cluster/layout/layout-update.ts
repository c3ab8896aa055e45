/**
 * Changes the replication factor, the erasure code, the minimum version, the S3 profile, and the attributes and tokens
 * of members.
 *
 * An update produces a stable layout with the same token ranges, so it moves no data and needs only the voters. If the
 * ranges then differ from the wanted placement, the leader starts an ordinary rebalance (next-layout.ts). An aborted
 * rebalance keeps the update and is retried.
 *
 * A wider code raises the replication factor with it. A narrower one does not, because the existing bodies still need
 * their shards; a second update lowers the factor once they are recoded. Source: protocol L13.
 */
import { isDeepStrictEqual } from 'node:util';
import { formatCode, getCodeWidth, type ErasureCode } from '../../common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';
import { getMinVersion, S3_PROFILE_VERSION } from '../../common/domain/cluster/protocol-versions.ts';
import type { S3Profile } from '../../common/domain/cluster/s3-profile.ts';
import type { Steps } from '../../common/domain/steps.ts';
import { balanceTokens, hasUnequalWeights, needsBalancing } from '../ring/token-balancing.ts';
import { inheritRecoveries } from './lineage.ts';
import { renameMember, type MemberRename } from './renaming.ts';
import { numberSlots } from './slots.ts';

/** The attributes that follow a node's settings on every start. */
export type MemberLocation = Pick<LayoutMember, 'advertise' | 'zone' | 'machine'>;

export interface LayoutUpdate {
  /** The new replication factor, or null to keep it. */
  readonly replicas: number | null;
  /** The new code. One data shard means full copies. */
  readonly code?: ErasureCode;
  /** Raises the layout's minimum version. Request it on its own, because its message carries nothing else. */
  readonly minVersion?: number;
  /** Ignored until the layout's minimum version allows it. Request it on its own, like `minVersion`. */
  readonly s3Profile?: S3Profile;
  readonly weights: readonly { readonly nodeId: NodeId; readonly weight: number }[];
  /** Whether joining nodes are weighted by size from now on. Request it together with `weights`, and without `code`. */
  readonly isWeightedBySize?: boolean | undefined;
  readonly locations: readonly (MemberLocation & { readonly nodeId: NodeId })[];
  /** Request it together with `locations`, and without `code`. */
  readonly renames?: readonly MemberRename[] | undefined;
  /** Evens out the members' shares. Request it on its own, because its message carries nothing else. */
  readonly rebalances?: true;
  /** Starts a new epoch even if nothing changes. Not sent to other voters, so only a voter can request it. */
  readonly isForced?: true;
}

export const EMPTY_UPDATE: LayoutUpdate = { replicas: null, weights: [], locations: [] };

export function isSameLocation(a: MemberLocation, b: MemberLocation): boolean {
  return a.advertise === b.advertise && a.zone === b.zone && a.machine === b.machine;
}

/** Whether the update changes weights and nothing else. Only such an update may interrupt a rebalance (L15). */
export function isWeightUpdate(update: LayoutUpdate): boolean {
  const { replicas, code, minVersion, s3Profile, weights, locations, renames } = update;
  const changesMembers = locations.length + (renames?.length ?? 0) > 0;
  return replicas === null && (code ?? minVersion ?? s3Profile) === undefined && !changesMembers && weights.length > 0;
}

/** Combines two updates. Where both set a value, `later` wins. */
export function mergeUpdates(earlier: LayoutUpdate, later: LayoutUpdate): LayoutUpdate {
  const keepLatest = <T extends { readonly nodeId: NodeId }>(entries: readonly T[]): T[] => [
    ...new Map(entries.map((entry) => [entry.nodeId, entry])).values(),
  ];
  const code = later.code ?? earlier.code;
  const isWeightedBySize = later.isWeightedBySize ?? earlier.isWeightedBySize;
  const s3Profile = later.s3Profile ?? earlier.s3Profile;
  const minVersion = Math.max(earlier.minVersion ?? 0, later.minVersion ?? 0);
  const renames = keepLatest([...(earlier.renames ?? []), ...(later.renames ?? [])]);
  return {
    replicas: later.replicas ?? earlier.replicas,
    ...(code && { code }),
    ...(minVersion > 0 && { minVersion }),
    ...(s3Profile && { s3Profile }),
    ...(isWeightedBySize !== undefined && { isWeightedBySize }),
    weights: keepLatest([...earlier.weights, ...later.weights]),
    locations: keepLatest([...earlier.locations, ...later.locations]),
    ...(renames.length > 0 && { renames }),
    ...((earlier.rebalances ?? later.rebalances) && { rebalances: true }),
    ...((earlier.isForced ?? later.isForced) && { isForced: true }),
  };
}

/** Returns the part of the update that would change the layout, or null if there is none. Non-members are ignored. */
export function findUnappliedUpdate(layout: Layout, update: LayoutUpdate): LayoutUpdate | null {
  const target = resolveRedundancy(layout, update);
  const replicas = target.replicas === layout.replicas ? null : target.replicas;
  const code = isDeepStrictEqual(target.code, layout.code) ? undefined : target.code;
  const weights = update.weights.filter(({ nodeId, weight }) =>
    layout.members.some((member) => member.nodeId === nodeId && member.weight !== weight),
  );
  const locations = update.locations.filter((location) =>
    layout.members.some((member) => member.nodeId === location.nodeId && !isSameLocation(member, location)),
  );
  const renames = (update.renames ?? []).filter((rename) => renameMember(layout.members, rename) !== layout.members);
  const minVersion = getMinVersion(update);
  const raisesVersion = minVersion > getMinVersion(layout);
  const { isWeightedBySize } = update;
  const changesWeighting = isWeightedBySize === !layout.isWeightedBySize;
  const s3Profile = findProfileChange(layout, update);
  const unapplied = {
    ...(changesWeighting && { isWeightedBySize }),
    replicas,
    ...(code && { code }),
    ...(raisesVersion && { minVersion }),
    ...(s3Profile && { s3Profile }),
    weights,
    locations,
    ...(renames.length > 0 && { renames }),
  };
  if (update.rebalances) return { ...unapplied, rebalances: true, ...(update.isForced && { isForced: true }) };
  if (update.isForced) return { ...unapplied, isForced: true };
  if (raisesVersion || changesWeighting || s3Profile !== undefined || renames.length > 0) return unapplied;
  return replicas === null && code === undefined && weights.length + locations.length === 0 ? null : unapplied;
}

function findProfileChange(layout: Layout, { s3Profile }: LayoutUpdate): S3Profile | undefined {
  return s3Profile !== layout.s3Profile && getMinVersion(layout) >= S3_PROFILE_VERSION ? s3Profile : undefined;
}

/** Explains why the layout would ignore the update's replication factor, or returns null. */
export function describeUpdateRefusal(layout: Layout, { replicas, code = layout.code }: LayoutUpdate): string | null {
  if (replicas === null || code === undefined || code.dataShards === 1 || replicas === getCodeWidth(code)) return null;
  return `The code ${formatCode(code)} determines the replication factor. Change it with "dht topology code".`;
}

/** Returns the code and the replication factor after the update. The factor never falls below the code's width. */
function resolveRedundancy(
  layout: Layout,
  update: LayoutUpdate,
): { readonly replicas: number; readonly code: ErasureCode | undefined } {
  const { replicas } = update;
  const isCopyCount = layout.code?.dataShards === 1 && replicas !== null;
  const code = update.code ?? (isCopyCount ? { dataShards: 1, parityShards: replicas - 1 } : layout.code);
  if (code === undefined) return { replicas: replicas ?? layout.replicas, code };
  const width = getCodeWidth(code);
  // A cluster that has never been coded needs no slots, and keeps its format.
  if (layout.code === undefined && code.dataShards === 1) return { replicas: width, code: undefined };
  const mayNarrow = replicas === width && isDeepStrictEqual(code, layout.code);
  return { replicas: mayNarrow ? width : Math.max(width, layout.replicas), code };
}

function withWeighting({ isWeightedBySize, ...layout }: Layout, update: LayoutUpdate): Layout {
  return (update.isWeightedBySize ?? isWeightedBySize) ? { ...layout, isWeightedBySize: true } : layout;
}

/** Sets the code. The first one numbers the slots, which is safe because no shard exists yet. */
function withCode(layout: Layout, code: ErasureCode | undefined): Layout {
  if (code === undefined) return layout;
  const ranges = layout.ranges.map((range) => ({ ...range, slots: range.slots ?? numberSlots(range.old) }));
  return { ...layout, code, ranges };
}

/** Whether the layouts have the same members with the same tokens. */
export function hasSameTokens(a: Layout, b: Layout): boolean {
  const listTokens = ({ members }: Layout): unknown => members.map(({ nodeId, tokens }) => [nodeId, tokens]);
  return isDeepStrictEqual(listTokens(a), listTokens(b));
}

/** Returns the layout that follows the stable layout `layout`, or null if the update changes nothing. */
export function* applyUpdateInSteps(layout: Layout, requested: LayoutUpdate): Steps<Layout | null> {
  const update = findUnappliedUpdate(layout, requested);
  if (update === null) return null;
  const { renames = [] } = update;
  const located = layout.members.map((member) => ({
    ...member,
    ...update.locations.find(({ nodeId }) => nodeId === member.nodeId),
    ...update.weights.find(({ nodeId }) => nodeId === member.nodeId),
    // A rename relabels whole machines. A node whose label is still wrong afterward asks again.
    ...(renames.length > 0 && { machine: member.machine }),
  }));
  const members = renames.reduce<readonly LayoutMember[]>(renameMember, located);
  const recoveries = inheritRecoveries(layout, members);
  const replicas = update.replicas ?? layout.replicas;
  const version = update.minVersion !== undefined && { minVersion: update.minVersion };
  const next = {
    ...withWeighting(withCode(layout, update.code), update),
    ...version,
    ...(update.s3Profile && { s3Profile: update.s3Profile }),
    epoch: layout.epoch + 1,
    replicas,
    members,
    recoveries,
  };
  const hasNewDomain = located.some(
    ({ zone, machine }, i) => zone !== layout.members[i]?.zone || machine !== layout.members[i].machine,
  );
  const affectsLoad = hasNewDomain || update.replicas !== null || update.weights.length > 0;
  const isOrWasWeighted = hasUnequalWeights(members) || hasUnequalWeights(layout.members);
  const isUneven = (affectsLoad && isOrWasWeighted) || (update.replicas !== null && needsBalancing(members, next));
  if (!isUneven && !update.rebalances) return next;
  const balanced = { ...next, members: yield* balanceTokens(members, next) };
  const { rebalances: _, ...rest } = update;
  return hasSameTokens(layout, balanced) && findUnappliedUpdate(layout, rest) === null ? null : balanced;
}

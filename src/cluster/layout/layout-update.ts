/**
 * Changes the replication factor and the attributes of members.
 *
 * An update produces a stable layout with the same token ranges, so it moves no data and needs only the voters. If the
 * ranges then differ from the wanted placement, the leader starts an ordinary rebalance (next-layout.ts). An aborted
 * rebalance keeps the update and is retried. Source: protocol L13.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/layout.ts';
import { isWeighted } from '../ring/token-allocation.ts';
import { balanceTokens } from '../ring/token-balancing.ts';
import { inheritRecoveries } from './lineage.ts';

/** The attributes that follow a node's settings on every start. */
export type MemberLocation = Pick<LayoutMember, 'advertise' | 'zone' | 'machine'>;

export interface LayoutUpdate {
  /** The new replication factor, or null to keep it. */
  readonly replicas: number | null;
  readonly weights: readonly { readonly nodeId: NodeId; readonly weight: number }[];
  readonly locations: readonly (MemberLocation & { readonly nodeId: NodeId })[];
  /** Starts a new epoch even if nothing changes. Not sent to other voters, so only a voter can request it. */
  readonly isForced?: true;
}

export const EMPTY_UPDATE: LayoutUpdate = { replicas: null, weights: [], locations: [] };

export function isSameLocation(a: MemberLocation, b: MemberLocation): boolean {
  return a.advertise === b.advertise && a.zone === b.zone && a.machine === b.machine;
}

/** Combines two updates. Where both set a value, `later` wins. */
export function mergeUpdates(earlier: LayoutUpdate, later: LayoutUpdate): LayoutUpdate {
  const keepLatest = <T extends { readonly nodeId: NodeId }>(entries: readonly T[]): T[] => [
    ...new Map(entries.map((entry) => [entry.nodeId, entry])).values(),
  ];
  return {
    replicas: later.replicas ?? earlier.replicas,
    weights: keepLatest([...earlier.weights, ...later.weights]),
    locations: keepLatest([...earlier.locations, ...later.locations]),
    ...((earlier.isForced ?? later.isForced) && { isForced: true }),
  };
}

/** Returns the part of the update that would change the layout, or null if there is none. Non-members are ignored. */
export function findUnappliedUpdate(layout: Layout, update: LayoutUpdate): LayoutUpdate | null {
  const replicas = update.replicas === layout.replicas ? null : update.replicas;
  const weights = update.weights.filter(({ nodeId, weight }) =>
    layout.members.some((member) => member.nodeId === nodeId && member.weight !== weight),
  );
  const locations = update.locations.filter((location) =>
    layout.members.some((member) => member.nodeId === location.nodeId && !isSameLocation(member, location)),
  );
  if (update.isForced) return { replicas, weights, locations, isForced: true };
  return replicas === null && weights.length + locations.length === 0 ? null : { replicas, weights, locations };
}

/** Returns the layout that follows the stable layout `layout`, or null if the update changes nothing. */
export function applyUpdate(layout: Layout, requested: LayoutUpdate): Layout | null {
  const update = findUnappliedUpdate(layout, requested);
  if (update === null) return null;
  const members = layout.members.map((member) => ({
    ...member,
    ...update.locations.find(({ nodeId }) => nodeId === member.nodeId),
    ...update.weights.find(({ nodeId }) => nodeId === member.nodeId),
  }));
  const recoveries = inheritRecoveries(layout, members);
  const replicas = update.replicas ?? layout.replicas;
  const next = { ...layout, epoch: layout.epoch + 1, replicas, members, recoveries };
  const hasNewDomain = members.some(
    ({ zone, machine }, i) => zone !== layout.members[i]?.zone || machine !== layout.members[i].machine,
  );
  const affectsLoad = hasNewDomain || update.replicas !== null || update.weights.length > 0;
  const isOrWasWeighted = isWeighted(members, next) || isWeighted(layout.members, layout);
  return affectsLoad && isOrWasWeighted ? { ...next, members: balanceTokens(members, next) } : next;
}

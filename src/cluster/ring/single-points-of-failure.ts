/** Finds the zones and machines whose loss alone would cost a quorum or coded data. Source: protocol#placement. */
import { getDataShardsFor } from '../../common/domain/cluster/domain-survival.ts';
import type { ErasureCode } from '../../common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { findCriticalDomains, getMachineKey, type LocatedMember } from './failure-domains.ts';

export interface SinglePointsOfFailure {
  readonly zones: readonly string[];
  readonly machines: readonly string[];
}

/**
 * Checks the voters and every replica set, assuming that all members are up. A zone or machine that contains the whole
 * cluster is not reported, because no placement could avoid it; neither is an unlabeled machine, which is one node.
 */
export function findSinglePointsOfFailure(layout: Layout): SinglePointsOfFailure {
  const groups = [layout.voters, ...layout.ranges.flatMap((range) => [range.old, range.new])];
  return findQuorumDomains(layout, groups);
}

/** Returns the domains whose loss would cost any group its quorum. */
export function findQuorumDomains(layout: Layout, groups: readonly (readonly NodeId[])[]): SinglePointsOfFailure {
  return findDomains(layout, groups, findCriticalDomains);
}

/** Returns the domains of the members that `select` picks from any group. */
function findDomains(
  { members }: Layout,
  groups: readonly (readonly NodeId[])[],
  select: (group: readonly LocatedMember[], getDomain: (member: LocatedMember) => string) => LocatedMember[],
): SinglePointsOfFailure {
  const membersById = new Map(members.map((member) => [member.nodeId, member]));
  const located = groups.map((nodeIds) => nodeIds.flatMap((nodeId) => membersById.get(nodeId) ?? []));
  const findCritical = (getDomain: (member: LocatedMember) => string): LocatedMember[] =>
    new Set(members.map(getDomain)).size < 2 ? [] : located.flatMap((group) => select(group, getDomain));
  return {
    zones: sortUnique(findCritical(({ zone }) => zone).map(({ zone }) => zone)),
    machines: sortUnique(findCritical(getMachineKey).flatMap(({ machine }) => (machine === '' ? [] : [machine]))),
  };
}

/** Returns the domains that have more members of any group than the code can lose. */
export function findShardDomains(
  layout: Layout,
  groups: readonly (readonly NodeId[])[],
  code: ErasureCode,
): SinglePointsOfFailure {
  const coded = { ...layout, code };
  // `listProtectedDomains` would visit every member for each range.
  return findDomains(layout, groups, (group, getDomain) => {
    const spareShards = group.length - getDataShardsFor(coded, group.length);
    return [...Map.groupBy(group, getDomain).values()].filter(({ length }) => length > spareShards).flat();
  });
}

function sortUnique(names: readonly string[]): string[] {
  return [...new Set(names)].sort();
}

/** Finds the zones and machines whose loss alone would cost a quorum or coded data. Source: protocol#placement. */
import { formatCode } from '../../common/domain/erasure-code.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import { describeZone, findCriticalDomains, getMachineKey, type LocatedMember } from './failure-domains.ts';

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

/** Every status request and metrics scrape asks for the warnings. */
const cache = new WeakMap<Layout, readonly string[]>();

/** Returns status warnings. A rebalance has none, because it may be about to correct the placement. */
export function listFailureDomainWarnings(layout: Layout): readonly string[] {
  if (layout.phase !== 'stable') return [];
  const warnings = cache.get(layout) ?? [
    ...formatWarnings(findSinglePointsOfFailure(layout), 'would cost a quorum'),
    ...listShardDomainWarnings(layout),
  ];
  cache.set(layout, warnings);
  return warnings;
}

/** Warns of each zone and machine that has more slots of a range than the code can lose, once a rebalance has ended. */
export function listShardDomainWarnings(layout: Layout): string[] {
  const { code } = layout;
  if (code === undefined || code.dataShards === 1) return [];
  const groups = layout.ranges.map((range) => range.new);
  const found = findDomains(layout, groups, (group, getDomain) => {
    const spareShards = Math.max(code.parityShards, group.length - code.dataShards);
    return [...Map.groupBy(group, getDomain).values()].filter(({ length }) => length > spareShards).flat();
  });
  const limit = `${code.parityShards} ${code.parityShards === 1 ? 'shard' : 'shards'}`;
  return formatWarnings(found, `would lose data: ${formatCode(code)} does not survive the loss of more than ${limit}`);
}

function formatWarnings({ zones, machines }: SinglePointsOfFailure, consequence: string): string[] {
  return [zones.map(describeZone), machines.map((machine) => `machine ${machine}`)]
    .filter((domains) => domains.length > 0)
    .map((domains) => `Losing ${domains.join(' or ')} ${consequence}. See docs/operations/failure-domains.md.`);
}

function sortUnique(names: readonly string[]): string[] {
  return [...new Set(names)].sort();
}

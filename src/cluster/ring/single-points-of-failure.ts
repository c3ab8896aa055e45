/** Finds the zones and machines whose loss alone would cost a quorum. Source: protocol#placement. */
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
export function findSinglePointsOfFailure({ members, voters, ranges }: Layout): SinglePointsOfFailure {
  const membersById = new Map(members.map((member) => [member.nodeId, member]));
  const groups = [voters, ...ranges.flatMap((range) => [range.old, range.new])].map((nodeIds) =>
    nodeIds.flatMap((nodeId) => membersById.get(nodeId) ?? []),
  );
  const findCritical = (getDomain: (member: LocatedMember) => string): LocatedMember[] =>
    new Set(members.map(getDomain)).size < 2 ? [] : groups.flatMap((group) => findCriticalDomains(group, getDomain));
  return {
    zones: sortUnique(findCritical(({ zone }) => zone).map(({ zone }) => zone)),
    machines: sortUnique(findCritical(getMachineKey).flatMap(({ machine }) => (machine === '' ? [] : [machine]))),
  };
}

/** Every status request and metrics scrape asks for the warnings. */
const cache = new WeakMap<Layout, SinglePointsOfFailure>();

/** Returns status warnings. A rebalance has none, because it may be about to correct the placement. */
export function listFailureDomainWarnings(layout: Layout): string[] {
  if (layout.phase !== 'stable') return [];
  const found = cache.get(layout) ?? findSinglePointsOfFailure(layout);
  cache.set(layout, found);
  const { zones, machines } = found;
  return [zones.map(describeZone), machines.map((machine) => `machine ${machine}`)]
    .filter((domains) => domains.length > 0)
    .map((domains) => `Losing ${domains.join(' or ')} would cost a quorum. See docs/operations/failure-domains.md.`);
}

function sortUnique(names: readonly string[]): string[] {
  return [...new Set(names)].sort();
}

/**
 * Failure domains: a cluster consists of zones, a zone of machines, and a machine of members.
 *
 * A group of members (a replica set or the voters) is selected greedily. The next member is the most preferred one that
 * shares its zone, and then its machine, with the fewest members already selected. The domains are nested, so this
 * gives the most even spread over zones and, subject to that, over machines. Source: protocol#placement.
 */
import { getMachineKey } from '../../common/domain/cluster/domain-survival.ts';
import type { LayoutMember } from '../../common/domain/cluster/layout.ts';
import { MAX_MEMBERS } from '../../common/domain/limits.ts';

export type LocatedMember = Pick<LayoutMember, 'nodeId' | 'zone' | 'machine'>;

/** The smallest group that keeps a majority without one of its members. */
export const MIN_FAULT_TOLERANT_SIZE = 3;
/** The cost of sharing a zone, which outweighs any number of shared machines. Sharing a machine costs 1. */
export const SHARED_ZONE_COST = MAX_MEMBERS ** 2;

export { getMachineKey };

export function countMachines(members: readonly LocatedMember[]): number {
  return new Set(members.map(getMachineKey)).size;
}

export function describeZone(zone: string): string {
  return zone === '' ? 'the unlabeled zone' : `zone ${zone}`;
}

/**
 * Extends `selected` to `count` members, or until the candidates run out.
 *
 * @param candidates - In order of preference, which breaks ties.
 */
export function selectSpread<T extends LocatedMember>(
  candidates: readonly T[],
  count: number,
  selected: readonly T[] = [],
): T[] {
  const group = [...selected];
  const remaining = candidates.filter((member) => !group.includes(member));
  while (group.length < count && remaining.length > 0) {
    const costs = remaining.map((member) => getAddedCost(group, member));
    group.push(...remaining.splice(costs.indexOf(Math.min(...costs)), 1));
  }
  return group;
}

/** Measures how much the members share failure domains. Of two groups of equal size, the cheaper is spread better. */
export function getSpreadCost(group: readonly LocatedMember[]): number {
  return group.reduce((sum, member, i) => sum + getAddedCost(group.slice(0, i), member), 0);
}

function getAddedCost(group: readonly LocatedMember[], { zone, machine }: LocatedMember): number {
  const inZone = group.filter((other) => other.zone === zone);
  return (
    inZone.length * SHARED_ZONE_COST + inZone.filter((other) => machine !== '' && other.machine === machine).length
  );
}

/**
 * Returns the costs that `selectSpread` pays for its first, second and each further member. They are the same for every
 * order of preference.
 */
export function listSelectionCosts(members: readonly LocatedMember[]): number[] {
  return groupMembers(members, ({ zone }) => zone)
    .flatMap((zone) =>
      groupMembers(zone, getMachineKey)
        .flatMap((machine) => machine.map((_, sharedMachines) => sharedMachines))
        .sort((a, b) => a - b)
        .map((sharedMachines, sharedZones) => sharedZones * SHARED_ZONE_COST + sharedMachines),
    )
    .sort((a, b) => a - b);
}

/**
 * Chooses the size of a group whose size is not configured. Five members in zones of 4, 1 and 1 lose their majority
 * with the first zone, whereas three do not. Returns `preferredSize`, unless `fallbackSize` survives the loss of any
 * zone, or else of any machine, and `preferredSize` does not.
 */
export function chooseGroupSize(
  members: readonly LocatedMember[],
  preferredSize: number,
  fallbackSize: number,
): number {
  if (fallbackSize >= preferredSize) return preferredSize;
  const preferred = selectSpread(members, preferredSize);
  return rateTolerance(preferred.slice(0, fallbackSize)) > rateTolerance(preferred) ? fallbackSize : preferredSize;
}

function rateTolerance(group: readonly LocatedMember[]): number {
  if (findCriticalDomains(group, ({ zone }) => zone).length === 0) return 2;
  return findCriticalDomains(group, getMachineKey).length === 0 ? 1 : 0;
}

/** Returns one member of each domain without which the group has no majority. */
export function findCriticalDomains<T extends LocatedMember>(
  group: readonly T[],
  getDomain: (member: T) => string,
): T[] {
  return groupMembers(group, getDomain).flatMap((domain) =>
    domain.length >= group.length / 2 ? domain.slice(0, 1) : [],
  );
}

function groupMembers<T>(members: readonly T[], getDomain: (member: T) => string): T[][] {
  return [...Map.groupBy(members, getDomain).values()];
}

/**
 * The rule for hosts and zones (C1): which failure domains a replica set protects against, and whether a set of
 * holders survives the loss of each. Source: docs/internals/erasure-coding/writes.md#c1.
 */
import { getLayoutCode } from '../bodies/erasure-code.ts';
import type { NodeId } from '../ids.ts';
import type { Layout, LayoutMember } from './layout.ts';

/** A zone or machine, as seen by one replica set. */
export interface FailureDomain {
  readonly kind: 'zone' | 'machine';
  /** The label, which is '' if the members have none. */
  readonly name: string;
  /** All members of the layout in the domain, including those that are not replicas. */
  readonly members: readonly NodeId[];
  /** The replicas that its loss would take. Never empty. */
  readonly inside: readonly NodeId[];
  /** The replicas that its loss would leave. */
  readonly outside: readonly NodeId[];
}

type NodePredicate = (nodeId: NodeId) => boolean;

/** Every write asks for the domains of its replica set. */
const cache = new WeakMap<Layout, WeakMap<readonly NodeId[], readonly FailureDomain[]>>();

/** Identifies the member's machine within the cluster. */
export function getMachineKey({ nodeId, zone, machine }: Pick<LayoutMember, 'nodeId' | 'zone' | 'machine'>): string {
  return machine === '' ? nodeId : JSON.stringify([zone, machine]);
}

/**
 * Whether the holders outside the domain can restore the data.
 *
 * @param dataShards - The k of the body, or 1 for a record or a full copy.
 */
export function survivesLoss({ outside }: FailureDomain, isHolder: NodePredicate, dataShards: number): boolean {
  return outside.filter(isHolder).length >= dataShards;
}

/** Returns every zone and machine that has one of the replicas. */
export function listFailureDomains(layout: Layout, replicas: readonly NodeId[]): readonly FailureDomain[] {
  const bySet = cache.get(layout) ?? new WeakMap<readonly NodeId[], readonly FailureDomain[]>();
  const cached = bySet.get(replicas);
  if (cached !== undefined) return cached;
  // A recovery lists lost members more than once.
  const distinct = [...new Set(replicas)];
  const list = (kind: FailureDomain['kind'], getKey: (member: LayoutMember) => string): FailureDomain[] =>
    [...Map.groupBy(layout.members, getKey).values()].flatMap((group) => {
      const members = group.map(({ nodeId }) => nodeId);
      const inside = distinct.filter((nodeId) => members.includes(nodeId));
      if (inside.length === 0) return [];
      const outside = distinct.filter((nodeId) => !inside.includes(nodeId));
      return { kind, name: group[0]?.[kind] ?? '', members, inside, outside };
    });
  const domains = [...list('zone', ({ zone }) => zone), ...list('machine', getMachineKey)];
  cache.set(layout, bySet.set(replicas, domains));
  return domains;
}

/** Returns the k of a body that is written to `replicaCount` replicas, which then store all the parity of the code. */
export function getDataShardsFor(layout: Layout, replicaCount: number): number {
  const { dataShards, parityShards } = getLayoutCode(layout);
  return Math.max(1, Math.min(dataShards, replicaCount - parityShards));
}

/**
 * Returns the domains whose loss the data survives once every replica stores it.
 *
 * @param dataShards - Pass 1 for the system position, which is never coded.
 */
export function listProtectedDomains(
  layout: Layout,
  replicas: readonly NodeId[],
  dataShards = getDataShardsFor(layout, replicas.length),
): readonly FailureDomain[] {
  return listFailureDomains(layout, replicas).filter((domain) => survivesLoss(domain, () => true, dataShards));
}

/**
 * Returns the protected domains that a write must survive before it is acknowledged. That is none while a domain of
 * several members is down. A domain with one replica is omitted, because a majority and k + 1 shards survive it anyway.
 */
export function listRequiredDomains(
  layout: Layout,
  replicas: readonly NodeId[],
  isUp: NodePredicate,
  dataShards?: number,
): readonly FailureDomain[] {
  const isDown = ({ members }: FailureDomain): boolean => members.length > 1 && !members.some(isUp);
  if (listFailureDomains(layout, replicas).some(isDown)) return [];
  return listProtectedDomains(layout, replicas, dataShards).filter(
    ({ inside, outside }) => inside.length > 1 && outside.some(isUp),
  );
}

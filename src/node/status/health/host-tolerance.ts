/** The health check for replicas that Kubernetes has scheduled onto the same host. */
import { getMachineKey } from '../../../common/domain/cluster/domain-survival.ts';
import type { Layout, LayoutMember } from '../../../common/domain/cluster/layout.ts';
import { formatNames } from '../drive-names.ts';
import type { HealthCause } from '../node-service.ts';
import { countPlacedOutages } from './tolerance.ts';

const PROCEDURE = 'docs/operations/kubernetes-maintenance.md#move-a-pod-to-another-host';

/**
 * Returns the sorted names of the members on the host that one of them should leave, if there is one. An uneven spread
 * counts even if the tolerance is intact, because a member that is alone on its host then stores far more than others.
 */
export function listCrowdedMembers(layout: Layout, expectedHostOutages: number): readonly string[] {
  const [crowded = [], ...others] = groupByHost(layout);
  const isUneven = layout.phase === 'stable' && others.some(({ length }) => length + 1 < crowded.length);
  const isCrowded = isUneven || checkHostTolerance({ layout, expectedHostOutages }) !== null;
  return isCrowded ? crowded.map(({ name }) => name).sort() : [];
}

export function checkHostTolerance({
  layout,
  expectedHostOutages = 0,
}: {
  readonly layout: Layout;
  readonly expectedHostOutages?: number;
}): HealthCause | null {
  if (layout.phase !== 'stable' || expectedHostOutages === 0) return null;
  const { drives, hosts } = countPlacedOutages(layout);
  // No placement makes up for a lower replication factor.
  const expected = Math.min(expectedHostOutages, drives);
  if (hosts >= expected) return null;
  const [crowded = []] = groupByHost(layout);
  const nodes = crowded.map(({ name }) => name).sort();
  return {
    code: 'host-tolerance-reduced',
    health: 'degraded',
    nodes,
    summary:
      `The tolerated host outages have fallen from ${expected} to ${hosts}: ` +
      `${formatNames(nodes)} share host ${crowded[0]?.machine ?? ''}.`,
    nextStep: `Move ${nodes.at(-1) ?? ''} to another host. See ${PROCEDURE}.`,
  };
}

/** Returns the members of each host, starting with the host that has the most. */
function groupByHost({ members }: Layout): (readonly LayoutMember[])[] {
  return [...Map.groupBy(members, getMachineKey).values()].sort((a, b) => b.length - a.length);
}

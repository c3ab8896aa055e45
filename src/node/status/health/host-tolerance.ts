/** The health check for replicas that Kubernetes has scheduled onto the same host. */
import { getMachineKey } from '../../../common/domain/cluster/domain-survival.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { formatNames } from '../drive-names.ts';
import type { HealthCause } from '../node-service.ts';
import { countPlacedOutages } from './tolerance.ts';

const PROCEDURE = 'docs/operations/kubernetes.md#move-a-pod-to-another-host';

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
  const [crowded = []] = [...Map.groupBy(layout.members, getMachineKey).values()].sort((a, b) => b.length - a.length);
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

/** Words the cluster's tolerance for the CLI and the console. */
import type { ToleranceJson } from '../http/cluster-types.ts';
import { formatRecoveryNote } from '../bodies/erasure-code.ts';

/** Returns phrases such as "2 drives or 1 host". Zones appear only if one can be spared. */
export function describeTolerance({ drives, hosts, zones }: ToleranceJson): Record<'losses' | 'outages', string> {
  const describe = (kind: 'losses' | 'outages'): string =>
    Object.entries({ drive: drives, host: hosts, ...(zones.losses > 0 && { zone: zones }) })
      .map(([unit, spare]) => `${spare[kind]} ${unit}${spare[kind] === 1 ? '' : 's'}`)
      .join(' or ');
  const { losses, outages } = [drives, hosts, zones].find((spare) => spare.losses > spare.outages) ?? drives;
  const note = formatRecoveryNote({ toleratedLosses: losses, toleratedOutages: outages });
  return { losses: describe('losses') + note, outages: describe('outages') };
}

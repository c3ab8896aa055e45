/** A cluster keeps its code when it grows, so `dht server` offers the one that it would choose for the drives now. */
import { getMachineKey } from '../../../common/domain/cluster/domain-survival.ts';
import {
  formatCode,
  getCodeWidth,
  getLayoutCode,
  survivesHostLoss,
  toleratesHostOutage,
  type ErasureCode,
} from '../../../common/domain/bodies/erasure-code.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { quoteConversion, type Volumes } from '../capacity/code-capacity.ts';

/**
 * Returns null until the cluster can be converted, and if that would gain little.
 *
 * @param planned - One data shard means full copies.
 */
export function describeCodeOffer(layout: Layout, planned: ErasureCode, volumes?: Volumes): string | null {
  const current = getLayoutCode(layout);
  if (layout.phase !== 'stable' || layout.members.length < getCodeWidth(planned) || !isBetter(layout, planned))
    return null;
  const setting = current.dataShards === 1 ? `--replicas ${layout.replicas}` : `--code ${formatCode(current)}`;
  const driveCounts = countDrivesPerHost(layout);
  const losesTolerance = toleratesHostOutage(current, driveCounts) && !toleratesHostOutage(planned, driveCounts);
  const command = quoteConversion(formatConversion(planned, current.parityShards), layout, planned, volumes);
  return (
    `The cluster uses ${describeCode(current)}, but a new one on these drives would use ${describeCode(planned)}. ` +
    (losesTolerance ? 'The outage of one host could then fail requests. ' : '') +
    `To convert it while it serves, run ${command}. To keep it as it is, set ${setting} on all hosts.`
  );
}

/** Returns the command that converts a cluster with this parity. */
export function formatConversion(code: ErasureCode, currentParity: number): string {
  const { dataShards, parityShards } = code;
  const change = dataShards === 1 ? `replicas ${getCodeWidth(code)}` : `code ${formatCode(code)}`;
  const needsConfirmation = parityShards < currentParity || (dataShards > 1 && parityShards === 1);
  return `dht topology ${change}${needsConfirmation ? ' --accept-fewer-replicas' : ''}`;
}

function countDrivesPerHost({ members }: Layout): number[] {
  return [...Map.groupBy(members, getMachineKey).values()].map(({ length }) => length);
}

function isBetter(layout: Layout, planned: ErasureCode): boolean {
  const { code, members, replicas } = layout;
  if (code === undefined) return planned.dataShards > 1 || replicas > members.length;
  // A cluster returns from a code to copies only on request.
  if (code.dataShards === 1 || planned.dataShards === 1) return false;
  const driveCounts = countDrivesPerHost(layout);
  // The warning about failure domains names a code of its own.
  if (driveCounts.length > 1 && !survivesHostLoss(code, driveCounts)) return false;
  if (toleratesHostOutage(planned, driveCounts) && !toleratesHostOutage(code, driveCounts)) return true;
  const spendsHalf = code.dataShards === code.parityShards;
  return spendsHalf && planned.dataShards > code.dataShards && planned.parityShards >= code.parityShards;
}

function describeCode(code: ErasureCode): string {
  const width = getCodeWidth(code);
  if (code.dataShards > 1) return `the erasure code ${formatCode(code)}`;
  return width === 1 ? 'one copy' : `${width} copies`;
}

/** Estimates how much object data fits in the cluster, assuming that keys are uniformly distributed over the ring. */
import { isPlacedAsWanted } from '../../../cluster/layout/layout-ranges.ts';
import { getMachineKey } from '../../../cluster/ring/failure-domains.ts';
import { sumShares } from '../../../cluster/ring/shares.ts';
import { aimsForBalance } from '../../../cluster/ring/token-allocation.ts';
import type { RingJson } from '../../../common/domain/http/cluster-types.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../../common/domain/cluster/layout.ts';
import type { MemberDrive } from '../../../common/domain/drives/member-drive.ts';
import {
  getUnusableBytes,
  hasFixedSize,
  MAX_VOLUME_BYTES,
  sumSharing,
  type VolumeSpace,
} from '../../../common/domain/drives/space-level.ts';
import { getVolumeWeight } from '../../../common/domain/cluster/topology.ts';

const MAX_SIZE_TO_WEIGHT_SPREAD = 1.5;
/** Above the 1.08 that a rebalance achieves, so that following the advice ends it. */
const MAX_SHARE_OF_MEAN = 1.1;
/** A member stores a key at most once, so above this share of the keys it can hardly relieve the others. */
const SATURATED_SHARE = 0.95;

type UsableCapacity = NonNullable<RingJson['usableCapacity']>;

export interface VolumeUsage extends VolumeSpace {
  /** Total size of the object replicas and shards on the volume. */
  readonly storedBytes: number;
}

/**
 * Returns the bytes of objects, counted once, that fit until the first node rejects uploads. During a rebalance, the
 * result describes the placement after it. With a code, it assumes that all objects are large enough to be coded.
 *
 * @param volumes - Members without an entry are left out, so the result may then be too high.
 * @returns Null if no volume has a known size.
 */
export function computeUsableCapacity(
  layout: Layout,
  volumes: ReadonlyMap<NodeId, VolumeUsage>,
): UsableCapacity | null {
  const [currentShares, finalShares] = [sumShares(layout, 'old'), sumShares(layout, 'new')];
  let limit: { readonly bytes: number; readonly name: string } | null = null;
  let storedBytes = 0;
  let storedShare = 0;
  for (const { nodeId, name } of layout.members) {
    const volume = volumes.get(nodeId);
    if (volume === undefined || volume.totalBytes === 0) continue;
    storedBytes += volume.storedBytes;
    storedShare += currentShares.get(nodeId) ?? 0;
    const heldBytes = sumSharing(volumes, volume, (id) => volumes.get(id)?.storedBytes ?? 0);
    const share = sumSharing(volumes, volume, (id) => finalShares.get(id) ?? 0);
    // Each node of a file system assumes that the others can reclaim as much as it can, which is true on average.
    const freeBytes =
      sumSharing(volumes, volume, (id) => volumes.get(id)?.freeBytes ?? 0) / sumSharing(volumes, volume, () => 1);
    const roomBytes = Math.max(0, heldBytes + freeBytes - getUnusableBytes(volume));
    const bytes = hasFixedSize(volume.totalBytes) ? roomBytes / share : MAX_VOLUME_BYTES;
    if (finalShares.get(nodeId) && bytes < (limit?.bytes ?? Infinity)) limit = { bytes, name };
  }
  if (limit === null) return null;
  const dataShards = layout.code?.dataShards ?? 1;
  const totalBytes = Math.min(Math.floor(limit.bytes * dataShards), MAX_VOLUME_BYTES);
  const usedBytes = storedShare === 0 ? 0 : Math.round((storedBytes / storedShare) * dataShards);
  return { totalBytes, freeBytes: Math.max(0, totalBytes - usedBytes), limitedBy: limit.name };
}

/** Suggests weights if the volumes differ so much from them that some nodes fill long before the others. */
export function listWeightWarnings(
  layout: Layout,
  volumes: ReadonlyMap<NodeId, VolumeUsage>,
  drives?: ReadonlyMap<NodeId, MemberDrive>,
): string[] {
  // If every node stores everything, weights have no effect.
  if (layout.members.length <= layout.replicas) return [];
  const ratios = layout.members.flatMap(({ nodeId, weight }) => {
    const totalBytes = volumes.get(nodeId)?.totalBytes ?? 0;
    const directoryCount = layout.isWeightedBySize && drives?.get(nodeId)?.directoryCount;
    return hasFixedSize(totalBytes) ? [getVolumeWeight(totalBytes, directoryCount) / weight] : [];
  });
  if (Math.max(...ratios) < MAX_SIZE_TO_WEIGHT_SPREAD * Math.min(...ratios)) return [];
  return ['The node weights do not match the volume sizes. Run "dht topology weights --auto --dry-run".'];
}

/**
 * Suggests a rebalance if a member stores well above the mean for its weight. Zones and hosts of different sizes force
 * different shares, so the member must also stand out among those on hosts like its own that can store more.
 */
export function listBalanceWarnings(layout: Layout): string[] {
  if (!isPlacedAsWanted(layout) || !aimsForBalance(layout)) return [];
  const shares = sumShares(layout, 'new');
  const sumWeights = (members: readonly LayoutMember[]): number => members.reduce((sum, m) => sum + m.weight, 0);
  const getUtilization = (members: readonly LayoutMember[]): number =>
    members.reduce((sum, { nodeId }) => sum + (shares.get(nodeId) ?? 0), 0) / sumWeights(members);
  const mean = getUtilization(layout.members);
  const hosts = Map.groupBy(layout.members, getMachineKey).values();
  const describeHost = (host: readonly LayoutMember[]): string =>
    JSON.stringify([host[0]?.zone, host.map(({ weight }) => weight).sort((a, b) => a - b)]);
  const [fullest] = [...Map.groupBy(hosts, describeHost).values()]
    .flatMap((similarHosts) => {
      const members = similarHosts.flat();
      const unsaturated = members.filter(({ nodeId }) => (shares.get(nodeId) ?? 0) < SATURATED_SHARE);
      if (unsaturated.length === 0) return [];
      const limit = MAX_SHARE_OF_MEAN * Math.max(mean, getUtilization(members), getUtilization(unsaturated));
      return members.filter((member) => getUtilization([member]) > limit);
    })
    .sort((a, b) => getUtilization([b]) - getUtilization([a]));
  if (fullest === undefined) return [];
  return [
    `${fullest.name} stores ${(getUtilization([fullest]) / mean).toFixed(2)} times the mean, and will fill first. ` +
      'Run "dht topology rebalance --dry-run".',
  ];
}

/**
 * Handles a recovery in which no survivor has an intact copy of some system records. The restore waits until the
 * operator accepts the loss, which is recorded by replacing one survivor's copy with what is left of it.
 * Source: protocol#system-records.
 */
import { ZERO_BALLOT } from '../../../common/domain/registers/ballot.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { objectKey } from '../../../common/domain/cluster/hasher.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { AUTH_REQUIRED_NAME } from '../../../common/domain/registers/partition.ts';
import { getSlice } from '../../../common/encoding/system-record-encoding.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import type { SystemCopyFile } from '../../../storage/directory/system-copy-file.ts';
import { buildAuthRequiredRecord } from '../../../common/encoding/auth-fallback.ts';
import { SystemHolder, type HolderContext } from './system-holder.ts';

export const SYSTEM_LOSS_DETAIL =
  'No survivor has an intact copy of the buckets, users and keyring. Bring back another node, or run dht recover ' +
  '--accept-data-loss --accept-system-record-loss to continue without the unreadable records. Authentication may ' +
  'then be required even if it was not before. See docs/operations/recovery.md.';

/** Returns the slice of the record that requires authentication. It must be checked even if it appears to be empty. */
export function getAuthSlice({ keyBits }: Layout): number {
  return getSlice(objectKey(AUTH_REQUIRED_NAME, keyBits));
}

/**
 * Whether some slice is intact in no reachable member's copy. A member that does not reply counts as having no copy.
 *
 * @throws DhtError if this node's copy cannot be read for a transient reason.
 */
export async function isAnySliceLost(
  context: HolderContext,
  view: ClusterView,
  file: SystemCopyFile,
): Promise<boolean> {
  const { layout, self, unreachable } = view;
  const holders = layout.members
    .filter(({ nodeId, state }) => state !== 'lost' && nodeId !== self && !unreachable.has(nodeId))
    .map(({ nodeId }) => new SystemHolder(context, nodeId, 'copy'));
  let damaged = await file.listDamagedSlices(layout.clusterId);
  for (const holder of holders) damaged = await dropIntactSlices(holder, damaged);
  return damaged.length > 0;
}

async function dropIntactSlices(holder: SystemHolder, slices: readonly number[]): Promise<readonly number[]> {
  const damaged: number[] = [];
  try {
    for (const slice of slices) if ((await holder.listSlice(slice)).state !== 'intact') damaged.push(slice);
  } catch (error) {
    if (!(error instanceof DhtError)) throw error;
    return slices;
  }
  return damaged;
}

/**
 * Replaces the unreadable slices of this node's copy with empty ones. If it is then unknown whether the cluster
 * required authentication, the copy says that it did.
 *
 * @throws DhtError if the file cannot be written. The previous copy then stays.
 */
export async function salvageCopy(layout: Layout, file: SystemCopyFile): Promise<void> {
  const { clusterId } = layout;
  await file.replace({
    clusterId,
    // The absence of a lost record must not pass for proof of its deletion.
    watermark: ZERO_BALLOT,
    changedSlices: new Set(await file.listDamagedSlices(clusterId)),
    buildSlice: (slice) => Promise.resolve(slice === getAuthSlice(layout) ? [buildAuthRequiredRecord(layout)] : []),
  });
}

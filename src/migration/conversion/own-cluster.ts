/** Tells the cluster that a conversion has created from any other in .dht. Source: docs/internals/conversion.md. */
import { posix } from 'node:path';
import { listRemoteBuckets } from '../../common/s3-client/listing.ts';
import { listNodeDirectories } from '../../platform/runtime/disk/drive-files.ts';
import { NodeDisk } from '../../platform/runtime/disk/node-disk.ts';
import { listLogs, readIdentity } from '../../storage/directory/identity-file.ts';
import type { Endpoint } from '../copy/endpoint.ts';
import { rejectConversion } from '../sources/minio-volume/volume-refusal.ts';
import { findClusterRefusal, MOVE_ASIDE } from './conversion-rules.ts';
import type { ConversionState } from './conversion-state.ts';
import type { StateFiles } from './state-files.ts';

interface StoredNode {
  readonly directory: string;
  /** Null if the identity file is missing or unreadable. */
  readonly id: string | null;
}

/** Omits the directories that have neither an identity file nor a log. */
export async function listNodes({ dataDirectories }: StateFiles): Promise<readonly StoredNode[]> {
  const disk = new NodeDisk();
  const nodes: StoredNode[] = [];
  for (const parent of dataDirectories)
    for (const name of listNodeDirectories(await disk.list(parent))) {
      const directory = posix.join(parent, name);
      const outcome = await readIdentity(disk, directory).catch(() => null);
      if (outcome?.kind === 'missing' && (await listLogs(disk, directory)).length === 0) continue;
      nodes.push({ directory, id: outcome?.kind === 'identity' ? outcome.identity.nodeId : null });
    }
  return nodes;
}

/**
 * Call it before the cluster starts. The result records the cluster and its new nodes, and must precede the first write
 * and the replay of the journal, whose keys only the recorded cluster has.
 */
export async function prepareBinding(
  files: StateFiles,
  state: ConversionState,
): Promise<(clusterId: string, target: Endpoint) => Promise<ConversionState>> {
  const before = await listNodes(files);
  return async (clusterId, target) => {
    const refusal = findClusterRefusal(state, clusterId);
    if (refusal !== null) rejectConversion(refusal);
    const isNew = state.clusterId === null;
    // A start that was killed before it could record its cluster has left an empty one.
    if (isNew && before.length > 0 && (await listRemoteBuckets(target)).length > 0)
      rejectConversion(
        `the cluster in .dht has buckets that the conversion did not create. To start anew, ${MOVE_ASIDE}`,
      );
    const isOwn = ({ directory }: StoredNode): boolean => isNew || !before.some((it) => it.directory === directory);
    const added = (await listNodes(files)).filter(isOwn).flatMap(({ id }) => id ?? []);
    if (!isNew && added.length === 0) return state;
    return await files.write({ ...state, clusterId, nodeIds: [...state.nodeIds, ...added] });
  };
}

/** @throws DhtError unless the conversion has created every node in .dht. */
export async function requireOwnNodes(files: StateFiles, { nodeIds, phase }: ConversionState): Promise<void> {
  // An interrupted erasure may have taken the identity file first.
  const isOwn = ({ id }: StoredNode): boolean => (id === null ? phase === 'discarding' : nodeIds.includes(id));
  const other = (await listNodes(files)).find((node) => !isOwn(node));
  if (other !== undefined)
    rejectConversion(
      `the conversion must start over, but it did not create ${other.directory}, or cannot tell, and so does not ` +
        `erase it. Move that directory out of .dht, or ${MOVE_ASIDE}`,
    );
}

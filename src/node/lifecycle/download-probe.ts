/** Asks all members whether they are downloading a deleted multipart object. Source: protocol#objects. */
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import type { DeletedUpload } from '../../common/ports/download-probe.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';

const TIMEOUT_MS = 5_000;

/** @see DownloadProbe */
export async function confirmNoDownloads(
  caller: PeerCaller,
  { layout: { members, replicas, code }, unreachable, overload }: ClusterView,
  { name, id: uploadId, isSpread }: DeletedUpload,
): Promise<boolean> {
  // Snapshots taken minutes apart could have the deletion of the parts, but not that of a version on other replicas.
  // With shards, a restore can also undo the overwrite that deleted the version.
  const mayBeRestored = (isSpread && members.length > replicas) || (code?.dataShards ?? 1) > 1;
  if (mayBeRestored && overload.full.size === 0) return false;
  if (members.some(({ nodeId }) => unreachable.has(nodeId))) return false;
  const request = { kind: 'download-lease', name, uploadId } as const;
  const outcomes = await Promise.all(
    members.map((member) => caller.call<'download-lease'>(member, request, TIMEOUT_MS)),
  );
  return outcomes.every(
    (outcome) => outcome.kind === 'reply' && outcome.reply.kind === 'download-lease-reply' && !outcome.reply.isLeased,
  );
}

/** Asks all members whether they are downloading a deleted multipart object. Source: protocol#objects. */
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { findReplicasOfName } from '../../cluster/ring/placement.ts';
import { formatBallot } from '../../common/domain/registers/ballot.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { DeletedUpload } from '../../common/ports/download-probe.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';

const TIMEOUT_MS = 5_000;

/** @see DownloadProbe */
export async function confirmNoDownloads(
  caller: PeerCaller,
  { layout, unreachable, overload }: ClusterView,
  { name, id: uploadId, isSpread, isOverwritten }: DeletedUpload,
): Promise<boolean> {
  const { members, replicas, code } = layout;
  // Snapshots taken minutes apart could have the deletion of the parts, but not that of a version on other replicas.
  // A restore can also undo an overwrite and, with shards, any write that has deleted the version.
  const mayBeRestored =
    (isSpread && members.length > replicas) || (isOverwritten && members.length > 1) || (code?.dataShards ?? 1) > 1;
  if (members.some(({ nodeId }) => unreachable.has(nodeId))) return false;
  const isSpaceShort = members.some(({ nodeId }) => overload.low.has(nodeId) || overload.full.has(nodeId));
  if (!isSpaceShort && (mayBeRestored || !(await isHeadUnanimous(caller, layout, name)))) return false;
  const request = { kind: 'download-lease', name, uploadId } as const;
  const outcomes = await Promise.all(
    members.map((member) => caller.call<'download-lease'>(member, request, TIMEOUT_MS)),
  );
  return outcomes.every((outcome) => getReply(outcome, 'download-lease-reply')?.isLeased === false);
}

/** A majority has the deletion, so then all replicas do, and no snapshot gets the deletion of the parts without it. */
async function isHeadUnanimous(caller: PeerCaller, layout: Layout, name: string): Promise<boolean> {
  const { all } = findReplicasOfName(layout, name);
  const request = { kind: 'ballots', epoch: layout.epoch, keys: [objectKey(name, layout.keyBits)] } as const;
  const replicas = layout.members.filter(({ nodeId }) => all.includes(nodeId));
  const outcomes = await Promise.all(replicas.map((member) => caller.call<'ballots'>(member, request, TIMEOUT_MS)));
  const ballots = outcomes.map((outcome) => {
    const accepted = getReply(outcome, 'ballots-reply')?.accepted[0];
    return accepted ? formatBallot(accepted) : null;
  });
  return ballots.every((ballot) => ballot !== null && ballot === ballots[0]);
}

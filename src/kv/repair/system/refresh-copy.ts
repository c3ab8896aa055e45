/**
 * Brings this node's non-voting copy of the system records up to date with a majority of their replicas, which includes
 * every acknowledged write.
 *
 * Cost: if nothing has changed, one small request per replica and no disk access. Otherwise the keys of the slices that
 * differ are listed, the changed records are fetched, and the file is rewritten.
 */
import { compareBallots, equalBallots, type Ballot } from '../../../common/domain/registers/ballot.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { isLostRecord } from '../../../common/domain/registers/lost-record.ts';
import { SYSTEM_POSITION } from '../../../common/domain/registers/partition.ts';
import type { SliceDigest, SystemRecord } from '../../../common/encoding/system-record-encoding.ts';
import { majoritySize } from '../../../common/domain/cluster/quorum.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { findReplicaSets } from '../../../cluster/ring/placement.ts';
import type { CopySummary, SystemCopyFile } from '../../../storage/directory/system-copy-file.ts';
import { fetchNewestRecords, findNewestEntries, SystemHolder, type HolderContext } from './system-holder.ts';

interface ReplicaSummary extends CopySummary {
  readonly holder: SystemHolder;
}

/**
 * @param rotation - Selects the replicas that are asked first. Change it after a failure.
 * @returns Whether the file was rewritten.
 * @throws DhtError if no majority replies or the file cannot be written. The previous copy then stays.
 */
export async function refreshCopy(
  context: HolderContext,
  view: ClusterView,
  file: SystemCopyFile,
  rotation: number,
): Promise<boolean> {
  const { clusterId } = view.layout;
  const local = await file.summarize(clusterId);
  const replicas = await summarizeMajority(context, view, local.digests, rotation);
  const changedSlices = new Set(replicas.flatMap(({ digests }) => listDifferingSlices(local.digests, digests)));
  // An empty register rejects ballots up to its watermark. If a whole majority does, no such ballot can be chosen.
  const watermark = replicas.map((replica) => replica.watermark).reduce(minBallot);
  const isUnchanged = changedSlices.size === 0 && compareBallots(watermark, local.watermark) <= 0;
  // Even an empty copy is written, so that a recovery can tell that there were no records to lose.
  if (isUnchanged && (await file.exists(clusterId))) return false;
  const holders = replicas.map(({ holder }) => holder);
  await file.replace({
    clusterId,
    watermark,
    changedSlices,
    buildSlice: (slice, previous) => mergeSlice(holders, slice, previous),
  });
  return true;
}

function summarizeMajority(
  context: HolderContext,
  { layout, self, unreachable }: ClusterView,
  known: readonly SliceDigest[],
  rotation: number,
): Promise<ReplicaSummary[]> {
  const { old } = findReplicaSets(layout, SYSTEM_POSITION);
  // Each member starts at a different replica, which spreads the load.
  const start = (layout.members.findIndex(({ nodeId }) => nodeId === self) + rotation) % old.length;
  const candidates = [...old.slice(start), ...old.slice(0, start)].filter((nodeId) => !unreachable.has(nodeId));
  const summarizeNext = async (): Promise<ReplicaSummary> => {
    const nodeId = candidates.shift();
    if (nodeId === undefined) throw new DhtError('DHT_ERR_NO_QUORUM', 'too few replicas replied');
    const holder = new SystemHolder(context, nodeId, 'replica');
    try {
      return { holder, ...(await holder.fetchDigests(known)) };
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
      return await summarizeNext();
    }
  };
  return Promise.all(Array.from({ length: majoritySize(old.length) }, summarizeNext));
}

async function mergeSlice(
  holders: readonly SystemHolder[],
  slice: number,
  previous: readonly SystemRecord[],
): Promise<SystemRecord[]> {
  const newest = findNewestEntries(await Promise.all(holders.map((holder) => holder.listSlice(slice))));
  const ballots = new Map(newest.map(({ key, accepted }) => [key, accepted]));
  const unchanged = previous.filter(({ key, accepted, record }) => {
    const ballot = ballots.get(key);
    return ballot !== undefined && equalBallots(ballot, accepted) && !isLostRecord(record);
  });
  const unchangedKeys = new Set(unchanged.map(({ key }) => key));
  const fetched = await fetchNewestRecords(newest.filter(({ key }) => !unchangedKeys.has(key)));
  return [...unchanged, ...fetched.map((record) => keepReadableValue(record, previous))];
}

/** The previous copy may be the last one that has the value of a lost record. */
function keepReadableValue(fetched: SystemRecord, previous: readonly SystemRecord[]): SystemRecord {
  const known = isLostRecord(fetched.record) ? previous.find(({ key }) => key === fetched.key) : undefined;
  const isSame = known !== undefined && equalBallots(known.record.version, fetched.record.version);
  return isSame ? { ...known, accepted: fetched.accepted } : fetched;
}

function listDifferingSlices(a: readonly SliceDigest[], b: readonly SliceDigest[]): number[] {
  const listMissing = (wanted: readonly SliceDigest[], present: readonly SliceDigest[]): number[] => {
    const digests = new Set(present.map(({ digest }) => digest));
    return wanted.filter(({ digest }) => !digests.has(digest)).map(({ slice }) => slice);
  };
  return a === b ? [] : [...listMissing(a, b), ...listMissing(b, a)];
}

function minBallot(a: Ballot, b: Ballot): Ballot {
  return compareBallots(a, b) <= 0 ? a : b;
}

/**
 * Forced recovery: builds a layout from the surviving members after the voters or a token range have permanently lost
 * their majority, or a coded range has fewer than k shards left. It is the only layout change that bypasses voting, so
 * an operator must request it and accept the data loss, and it is rejected while a normal change is possible.
 *
 * The result is a transitional layout, in which each range is streamed from a source replica set (`old`) to a target
 * set (`new`) that consists of survivors. The source set is the previous replica set, unless that has no majority left:
 *
 * - If some replicas survive, a record may exist on only one of them, so all must be read. The k survivors are padded
 *   with k - 1 lost members, so that a majority can respond only if every survivor does. A range that was gaining
 *   replicas can have too few lost members for that. They never vote, so they are then listed more than once.
 * - If none survives, the source set is all surviving members. They keep any data for the range from earlier layouts,
 *   which they would normally discard, because nothing else is left.
 *
 * If the system records have lost their quorum, the layout also orders their restore from the copies that every node
 * keeps (`restoresSystemRecords`).
 *
 * No surviving data is dropped, and the quorum rules need no special case. A recovery is never aborted. The epoch jumps
 * by a random amount so that independently recovered clusters do not share epochs, and `recoveries` distinguishes them
 * permanently (lineage.ts). A lost member that returns waits for its removal to finish, then rejoins.
 * Source: protocol L12; similar to quorum-loss recovery in etcd and Consul.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutRange, RecoveryRecord } from '../../common/domain/cluster/layout.ts';
import { MIN_CODED_BODY_BYTES } from '../../common/domain/limits.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import { ALL_RULES, type Rules } from '../../common/domain/rules.ts';
import { getAllReplicaSets, findMember, findReplicaSets, isRemoved, type ReplicaSets } from '../ring/placement.ts';
import { getRingSize } from '../../common/domain/cluster/ring-position.ts';
import { isMajority } from '../../common/domain/cluster/quorum.ts';
import { isRecoveryLayout } from './lineage.ts';
import { computeRecoveryRanges } from './layout-ranges.ts';
import { canTakeOver } from './next-layout.ts';
import { chooseInitialVoters } from './voter-selection.ts';

/**
 * A recovery raises the layout epoch by this value plus a random amount. The new epoch thus exceeds any that the lost
 * members may have reached, and is unlikely to equal that of another recovery. After MAX_RECOVERIES such jumps, the
 * epoch still fits in the storage index's 32-bit field.
 */
const MIN_EPOCH_JUMP = 2 ** 16;
const EPOCH_JUMP_RANGE = 2 ** 25;

export function drawRecoveryEpoch({ epoch }: Layout, random: { intBelow(bound: number): number }): number {
  return epoch + MIN_EPOCH_JUMP + random.intBelow(EPOCH_JUMP_RANGE);
}

/** The impact of permanently losing a set of members. */
export interface RecoveryAssessment {
  /** False if the voters and every range still have a majority, and every coded range has k shards. */
  readonly isNeeded: boolean;
  readonly hasVoterQuorum: boolean;
  /** Fraction of the ring with no surviving replica. Its objects are lost, unless a rebalance has copied them. */
  readonly lostShare: number;
  /** Fraction of the ring with surviving replicas but no majority. Its latest writes may be lost. */
  readonly atRiskShare: number;
  /** Fraction of the ring in which fewer than k replicas survive. Its coded objects are lost. */
  readonly undecodableShare: number;
  /** A minimal set of down members whose restart, with their disks, would make recovery unnecessary. */
  readonly membersToRestart: readonly NodeId[];
}

export function assessRecovery(layout: Layout, lostIds: ReadonlySet<NodeId>): RecoveryAssessment {
  const isSurvivor = (nodeId: NodeId): boolean => !lostIds.has(nodeId);
  const shares = { lost: 0, atRisk: 0 };
  for (const sets of getAllReplicaSets(layout)) {
    if (isMajority(sets.old, isSurvivor)) continue;
    shares[sets.old.some(isSurvivor) ? 'atRisk' : 'lost'] += getRingFraction(sets, layout);
  }
  const hasVoterQuorum = isMajority(layout.voters, isSurvivor);
  return {
    isNeeded: needsRecovery(layout, lostIds),
    hasVoterQuorum,
    lostShare: shares.lost,
    atRiskShare: shares.atRisk,
    undecodableShare: getAllReplicaSets(layout)
      .filter((sets) => countMissingShards(layout, sets, lostIds) > 0)
      .reduce((share, sets) => share + getRingFraction(sets, layout), 0),
    membersToRestart: findMembersToRestart(layout, lostIds),
  };
}

/** Whether the nodes that are in `live` but not in `excluded` form a quorum for at least one token range. */
export function hasQuorumWithout(layout: Layout, live: ReadonlySet<NodeId>, excluded: ReadonlySet<NodeId>): boolean {
  const isAvailable = (nodeId: NodeId): boolean => live.has(nodeId) && !excluded.has(nodeId);
  return getAllReplicaSets(layout).some(
    (sets) => isMajority(sets.old, isAvailable) && isMajority(sets.new, isAvailable),
  );
}

/** Builds the recovery layout that removes the `lostIds` members. */
export function buildRecoveryLayout(
  layout: Layout,
  lostIds: ReadonlySet<NodeId>,
  record: RecoveryRecord,
  { recoveryReadsSurvivors }: Pick<Rules, 'recoveryReadsSurvivors'> = ALL_RULES,
): Layout {
  const survivors = layout.members
    .filter((member) => !lostIds.has(member.nodeId))
    .map((member) => ({ ...member, state: 'member' as const }));
  const lost = layout.members
    .filter((member) => lostIds.has(member.nodeId))
    .map((member) => ({ ...member, state: 'lost' as const }));
  const getSourceSet = (sets: ReplicaSets): { readonly old: readonly NodeId[]; readonly skipsDiscard: boolean } => {
    // Even during a rebalance, any majority of the previous replica set includes every acknowledged write.
    if (isMajority(sets.old, (nodeId) => !lostIds.has(nodeId))) return { old: sets.old, skipsDiscard: false };
    const remaining = sets.all.filter((nodeId) => !lostIds.has(nodeId));
    if (remaining.length > 0)
      return {
        old: padWithLostMembers(
          remaining,
          repeatToLength(
            sets.all.filter((nodeId) => lostIds.has(nodeId)),
            remaining.length - 2,
          ),
        ),
        skipsDiscard: false,
      };
    return {
      old: padWithLostMembers(
        survivors.map((member) => member.nodeId),
        lost.map((member) => member.nodeId),
      ),
      skipsDiscard: true,
    };
  };
  const { lostShare } = assessRecovery(layout, lostIds);
  const ranges: LayoutRange[] = computeRecoveryRanges(layout, survivors, record.epoch, getSourceSet);
  return {
    ...layout,
    epoch: record.epoch,
    phase: 'moving',
    members: [...survivors, ...lost].sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1)),
    voters: chooseInitialVoters(survivors, layout.replicas),
    ranges: recoveryReadsSurvivors ? ranges : ranges.map((range) => ({ ...range, old: range.new })),
    recoveries: [...layout.recoveries, { ...record, ...(lostShare > 0 && { lostShare }) }],
    ...(needsSystemRestore(layout, lostIds) && { restoresSystemRecords: true }),
  };
}

/** Pads `remaining` with lost members so that a majority of the result requires all of `remaining`. */
function padWithLostMembers(remaining: readonly NodeId[], lostMembers: readonly NodeId[]): readonly NodeId[] {
  return [...remaining, ...lostMembers.slice(0, remaining.length - 1)];
}

function repeatToLength(nodeIds: readonly NodeId[], minLength: number): readonly NodeId[] {
  return Array.from({ length: Math.ceil(Math.max(1, minLength) / nodeIds.length) }, () => nodeIds).flat();
}

/** A restore that an earlier recovery ordered may not have finished, so it is ordered again. */
export function needsSystemRestore(layout: Layout, lostIds: ReadonlySet<NodeId>): boolean {
  return (
    layout.restoresSystemRecords === true ||
    !isMajority(findReplicaSets(layout, SYSTEM_POSITION).old, (nodeId) => !lostIds.has(nodeId))
  );
}

/** A restore reads the copy of every survivor, so it cannot finish if one of them is lost in turn. */
function countLostRestoreSources(layout: Layout, lostIds: ReadonlySet<NodeId>): number {
  if (layout.restoresSystemRecords !== true) return 0;
  return layout.members.filter(({ nodeId, state }) => state === 'member' && lostIds.has(nodeId)).length;
}

function needsRecovery(layout: Layout, lostIds: ReadonlySet<NodeId>): boolean {
  return (
    countLostRestoreSources(layout, lostIds) > 0 ||
    !isMajority(layout.voters, (nodeId) => !lostIds.has(nodeId)) ||
    !getAllReplicaSets(layout).every(
      (sets) => hasMajorities(layout, sets, lostIds) && countMissingShards(layout, sets, lostIds) === 0,
    )
  );
}

/** The rebalance of a recovery layout cannot be aborted, so it must also be able to complete. */
function hasMajorities(layout: Layout, sets: ReplicaSets, lostIds: ReadonlySet<NodeId>): boolean {
  const isSurvivor = (nodeId: NodeId): boolean => !lostIds.has(nodeId);
  if (!isMajority(sets.old, isSurvivor)) return false;
  if (!isRecoveryLayout(layout)) return true;
  return sets.isMoving ? canTakeOver(layout, sets, isSurvivor) : isMajority(sets.new, isSurvivor);
}

/**
 * Returns how many of the lost replicas must return for the range to have k shards. A rebalance waits for them, even
 * with a majority, so only a recovery can give up the range's coded objects. Removed members are given up already.
 */
function countMissingShards(layout: Layout, { old, slots }: ReplicaSets, lostIds: ReadonlySet<NodeId>): number {
  const dataShards = layout.code?.dataShards ?? 1;
  if (dataShards === 1) return 0;
  const countSlots = (nodeIds: readonly NodeId[]): number => new Set(nodeIds.map((id) => slots?.get(id))).size;
  const members = old.filter((nodeId) => !isRemoved(layout, nodeId));
  return (
    Math.min(dataShards, countSlots(members)) -
    Math.min(dataShards, countSlots(members.filter((id) => !lostIds.has(id))))
  );
}

function getRingFraction(sets: ReplicaSets, layout: Layout): number {
  const size = getRingSize(layout.keyBits);
  return ((sets.end - sets.from + size) % size || size) / size;
}

/**
 * Greedily picks the member whose restart restores the most quorums until all are restored, then drops redundant picks.
 */
function findMembersToRestart(layout: Layout, lostIds: ReadonlySet<NodeId>): readonly NodeId[] {
  const countLostQuorums = (missing: ReadonlySet<NodeId>): number =>
    getAllReplicaSets(layout).filter((sets) => !hasMajorities(layout, sets, missing)).length +
    getAllReplicaSets(layout).reduce((sum, sets) => sum + countMissingShards(layout, sets, missing), 0) +
    countLostRestoreSources(layout, missing) +
    (isMajority(layout.voters, (id) => !missing.has(id)) ? 0 : 1);
  const without = (set: ReadonlySet<NodeId>, nodeId: NodeId): ReadonlySet<NodeId> =>
    new Set([...set].filter((other) => other !== nodeId));
  let missing: ReadonlySet<NodeId> = lostIds;
  const restarted: NodeId[] = [];
  while (needsRecovery(layout, missing) && missing.size > 0) {
    const [best] = [...missing]
      .map((nodeId) => ({ nodeId, lostQuorums: countLostQuorums(without(missing, nodeId)) }))
      .sort((a, b) => a.lostQuorums - b.lostQuorums || (a.nodeId < b.nodeId ? -1 : 1));
    if (best === undefined) break;
    restarted.push(best.nodeId);
    missing = without(missing, best.nodeId);
  }
  return restarted.filter((nodeId, i) => {
    const withoutRestart = new Set([...missing, nodeId]);
    if (i === restarted.length - 1 || needsRecovery(layout, withoutRestart)) return true;
    missing = withoutRestart;
    return false;
  });
}

/** Describes the data loss that a recovery would cause, and the lossless alternative. */
export function describeRecoveryCost(layout: Layout, lostIds: ReadonlySet<NodeId>): string {
  const { hasVoterQuorum, lostShare, atRiskShare, undecodableShare, membersToRestart } = assessRecovery(
    layout,
    lostIds,
  );
  const getName = (nodeId: NodeId): string => findMember(layout, nodeId)?.name ?? nodeId;
  const formatPercent = (share: number): string => `${(share * 100).toFixed(share < 0.1 ? 2 : 1)} %`;
  const sentences = [`Members to remove permanently: ${[...lostIds].map(getName).sort().join(', ')}.`];
  if (lostShare > 0)
    sentences.push(
      `No replica survives for ${formatPercent(lostShare)} of the key space; those objects are lost` +
        (layout.phase === 'moving' ? ', unless the unfinished rebalance has already copied them.' : '.'),
    );
  if (atRiskShare > 0)
    sentences.push(
      `Only a minority of replicas survives for ${formatPercent(atRiskShare)} of the key space; recent ` +
        'acknowledged writes and deletes there may be lost, and older versions may reappear.',
    );
  if (undecodableShare > 0)
    sentences.push(
      `Too few shards survive for ${formatPercent(undecodableShare)} of the key space; every erasure-coded object ` +
        `there is lost, which normally means every object or part from ${MIN_CODED_BODY_BYTES / 1024} KiB. The ` +
        'objects stay listed, and dht fsck names them. Keep the lost disks, because their shards can still complete ' +
        'these objects.',
    );
  if (layout.code !== undefined)
    sentences.push(
      'Even where enough replicas survive, an erasure-coded object may be lost if it was already missing a shard, ' +
        'or still has an earlier code with more data shards.',
    );
  else if (lostShare + atRiskShare === 0)
    sentences.push('No object is lost: every token range has a majority of its replicas.');
  if (needsSystemRestore(layout, lostIds))
    sentences.push(
      "Buckets, users and the keyring will be restored from the survivors' copies; changes since the last refresh of " +
        'those copies may be lost.',
    );
  if (!hasVoterQuorum) sentences.push('The voters have no majority, so the latest layout change may be lost.');
  sentences.push(
    `To avoid data loss, start ${membersToRestart.map(getName).sort().join(' and ')} with ` +
      `${membersToRestart.length === 1 ? 'its disk' : 'their disks'} instead.`,
  );
  return sentences.join(' ');
}

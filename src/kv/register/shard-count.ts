/** How many shards a new coded body is given, and how many it needs before a round may propose it (C1). */
import type { FailureDomain } from '../../common/domain/cluster/domain-survival.ts';
import type { ErasureCode } from '../../common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { JointQuorum, type VotingSets } from './joint-quorum.ts';

/**
 * Returns the k of a new body. Each unusable replica lowers it by one, so that the others still store all the parity
 * of the code. It is at most the number of usable replicas outside each of the `domains`. 1 means full copies.
 */
export function chooseDataShards(
  code: ErasureCode,
  sets: VotingSets,
  isUsable: (nodeId: NodeId) => boolean,
  domains: readonly FailureDomain[] = [],
): number {
  const countUsable = (set: readonly NodeId[]): number => set.filter(isUsable).length;
  const usableCount = Math.min(countUsable(sets.old), sets.isMoving ? countUsable(sets.new) : Infinity);
  const outsideCounts = domains.map(({ outside }) => countUsable(outside));
  return Math.max(1, Math.min(code.dataShards, usableCount - code.parityShards, ...outsideCounts));
}

/** Returns the number of shards with which a body survives the loss of one more. */
export function getRequiredShards(dataShards: number, rules: Rules): number {
  return rules.spareShard ? dataShards + 1 : dataShards;
}

/**
 * Returns the quorum of replicas that must hold a shard, or with one data shard a copy. Their shards are distinct,
 * because their slots are (C5).
 */
export function createShardQuorum(
  sets: VotingSets,
  dataShards: number,
  rules: Rules,
  domains: readonly FailureDomain[] = [],
): JointQuorum {
  const spread = { domains, dataShards };
  if (dataShards === 1) return new JointQuorum(sets, 0, spread);
  const counted = rules.jointCount ? sets : { ...sets, isMoving: false };
  return new JointQuorum(counted, getRequiredShards(dataShards, rules), spread);
}

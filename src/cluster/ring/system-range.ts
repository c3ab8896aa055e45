/**
 * Placement of the system records (buckets, users and the keyring). Almost every request depends on them, so in a
 * cluster of five or more members their position is a token range of its own with additional replicas.
 *
 * The replica list starts with the ordinary preference list of that position. On a small ring, client keys can hash to
 * the position too, and they keep their usual owner and backups. Source: protocol#placement.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import { SYSTEM_POSITION, SYSTEM_REPLICAS } from '../../common/domain/registers/partition.ts';
import { getRingSize, type Position, type TokenRange } from '../../common/domain/cluster/ring-position.ts';
import { chooseGroupSize, MIN_FAULT_TOLERANT_SIZE } from './failure-domains.ts';
import { buildPreferenceList } from './preference-list.ts';
import { buildTokenRing, type TokenOwner } from './token-ring.ts';

/** Returns the token range that consists of SYSTEM_POSITION alone. */
export function getSystemRange(keyBits: number): TokenRange {
  const ringSize = getRingSize(keyBits);
  return { from: ((SYSTEM_POSITION + ringSize - 1) % ringSize) as Position, to: SYSTEM_POSITION };
}

/**
 * Returns the replicas of SYSTEM_POSITION: a longer preference list, unless the additional replicas would make a zone
 * or machine a single point of failure.
 */
export function buildSystemReplicas(members: readonly TokenOwner[], replicationFactor: number): NodeId[] {
  const count =
    members.length < SYSTEM_REPLICAS
      ? replicationFactor
      : chooseGroupSize(members, SYSTEM_REPLICAS, Math.max(replicationFactor, MIN_FAULT_TOLERANT_SIZE));
  return buildPreferenceList(buildTokenRing(members), SYSTEM_POSITION, Math.max(count, replicationFactor));
}

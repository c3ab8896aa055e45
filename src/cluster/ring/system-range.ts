/**
 * Placement of the system records (buckets, users and the keyring). Almost every request depends on them, so in a
 * cluster of five or more members their position is a token range of its own with additional replicas.
 *
 * The replica list starts with the ordinary preference list of that position. On a small ring, client keys can hash to
 * the position too, and they keep their usual owner and backups. Source: protocol#placement.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import { SYSTEM_POSITION, SYSTEM_REPLICAS } from '../../common/domain/partition.ts';
import { getRingSize, type Position, type TokenRange } from '../../common/domain/ring-position.ts';
import { buildPreferenceList } from './preference-list.ts';
import { findTokenIndex, type TokenRing } from './token-ring.ts';

/** Returns the token range that consists of SYSTEM_POSITION alone. */
export function getSystemRange(keyBits: number): TokenRange {
  const ringSize = getRingSize(keyBits);
  return { from: ((SYSTEM_POSITION + ringSize - 1) % ringSize) as Position, to: SYSTEM_POSITION };
}

/**
 * Returns the replicas of SYSTEM_POSITION. Each additional replica is the next node clockwise in a zone with the fewest
 * replicas. A longer preference list would not do: it can put three of five replicas in one of three zones.
 */
export function buildSystemReplicas(ring: TokenRing, replicationFactor: number): NodeId[] {
  const replicas = buildPreferenceList(ring, SYSTEM_POSITION, replicationFactor);
  if (ring.nodeIds.length < SYSTEM_REPLICAS) return replicas;
  const start = findTokenIndex(ring, SYSTEM_POSITION);
  const clockwise = [...new Set([...ring.tokenOwners.slice(start), ...ring.tokenOwners.slice(0, start)])];
  const chosen = replicas.map((nodeId) => ring.nodeIds.indexOf(nodeId));
  const countInZone = (member: number): number =>
    chosen.filter((other) => ring.zones[other] === ring.zones[member]).length;
  while (chosen.length < SYSTEM_REPLICAS) {
    const candidates = clockwise.filter((member) => !chosen.includes(member));
    chosen.push(candidates.reduce((best, member) => (countInZone(member) < countInZone(best) ? member : best)));
  }
  return chosen.map((member) => ring.nodeIds[member] as NodeId);
}

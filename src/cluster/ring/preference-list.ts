/**
 * Computes the preference list: the n distinct nodes that replicate a key, in order.
 *
 * Walks clockwise from the key's position and selects each node not yet seen. While some zone has no replica, nodes in
 * zones that already have one are skipped. Skipped nodes are then appended in the order they were encountered.
 *
 * Invariants: the list is deterministic, has no duplicates and has length min(n, members). Token allocation also relies
 * on two properties: the list depends only on the tokens visited, and a walk that starts at a later token never ends at
 * an earlier one.
 * Cost: O(log T + tokens visited) for T tokens.
 * Rejected alternative: hashing n times with salts, because streaming needs contiguous token ranges.
 * Source: [Dynamo] "Replication", extended with zones; see docs/internals/divergences.md.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Position } from '../../common/domain/ring-position.ts';
import { findTokenIndex, type TokenRing } from './token-ring.ts';

/** Returns the first min(count, members) nodes for the position. */
export function buildPreferenceList(ring: TokenRing, position: Position, count: number): NodeId[] {
  return walkPreferenceList(ring, findTokenIndex(ring, position), count).list.map(
    (memberIndex) => ring.nodeIds[memberIndex] as NodeId,
  );
}

/** Walks the ring from a token index. Returns the selected member indexes and the number of tokens visited. */
export function walkPreferenceList(
  ring: TokenRing,
  from: number,
  count: number,
): { readonly list: number[]; readonly steps: number } {
  const { tokenOwners, zones, zoneCount } = ring;
  const list: number[] = [];
  const skipped: number[] = [];
  const usedZones: number[] = [];
  const targetCount = Math.min(count, ring.nodeIds.length);
  let steps = 0;
  for (; steps < tokenOwners.length && list.length < targetCount; steps++) {
    const memberIndex = tokenOwners[(from + steps) % tokenOwners.length] as number;
    const zone = zones[memberIndex] as number;
    if (list.includes(memberIndex) || skipped.includes(memberIndex)) continue;
    if (usedZones.includes(zone) && usedZones.length < zoneCount) {
      skipped.push(memberIndex);
    } else {
      if (!usedZones.includes(zone)) usedZones.push(zone);
      list.push(memberIndex);
      if (usedZones.length === zoneCount) list.push(...skipped.splice(0, targetCount - list.length));
    }
  }
  return { list, steps };
}

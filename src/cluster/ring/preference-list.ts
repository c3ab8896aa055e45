/**
 * Computes the preference list: the n distinct nodes that replicate a key, in order.
 *
 * Each entry is the first node clockwise from the key's position that keeps the list spread as evenly as possible over
 * zones and then machines. This is `selectSpread` (failure-domains.ts), but it visits only as many tokens as it needs.
 *
 * Invariants: the list is deterministic, has no duplicates and has length min(n, members). Token allocation also relies
 * on two properties: the list depends only on the tokens visited, and a walk that starts at a later token never ends at
 * an earlier one.
 * Cost: O(log T + n² × tokens visited) for T tokens.
 * Rejected alternative: hashing n times with salts, because streaming needs contiguous token ranges.
 * Source: [Dynamo] "Replication", extended with failure domains; see docs/internals/divergences.md.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Position } from '../../common/domain/ring-position.ts';
import { SHARED_ZONE_COST } from './failure-domains.ts';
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
  const { tokenOwners, selectionCosts } = ring;
  const list: number[] = [];
  const targetCount = Math.min(count, ring.nodeIds.length);
  let steps = 0;
  while (list.length < targetCount) {
    const lowestCost = selectionCosts[list.length] as number;
    let step = 0;
    let memberIndex: number;
    do memberIndex = tokenOwners[(from + step++) % tokenOwners.length] as number;
    while (step < tokenOwners.length && getAddedCost(ring, list, memberIndex) > lowestCost);
    list.push(memberIndex);
    steps = Math.max(steps, step);
  }
  return { list, steps };
}

function getAddedCost({ zones, machines }: TokenRing, list: readonly number[], memberIndex: number): number {
  let cost = 0;
  for (const other of list) {
    if (other === memberIndex) return Infinity;
    if (zones[other] === zones[memberIndex]) cost += SHARED_ZONE_COST;
    if (machines[other] === machines[memberIndex]) cost += 1;
  }
  return cost;
}

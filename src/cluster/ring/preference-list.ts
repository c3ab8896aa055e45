/**
 * Computes the preference list: the n distinct nodes that replicate a key, in order.
 *
 * Each entry is the first node clockwise from the key's position that keeps the list spread as evenly as possible over
 * zones and then machines. This is `selectSpread` (failure-domains.ts), but it visits only as many tokens as it needs.
 *
 * Invariants: the list is deterministic, has no duplicates and has length min(n, members). Token allocation also relies
 * on two properties: the list depends only on the tokens visited, and a walk that starts at a later token never ends at
 * an earlier one.
 * Cost: O(log T + tokens visited) for T tokens, times the most replicas that share a zone or machine.
 * Rejected alternative: hashing n times with salts, because streaming needs contiguous token ranges.
 * Source: [Dynamo] "Replication", extended with failure domains; see docs/internals/divergences.md.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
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
  const { tokenOwners, selectionCosts, zones, machines, selected } = ring;
  const list: number[] = [];
  const targetCount = Math.min(count, ring.nodeIds.length);
  const tokenCount = tokenOwners.length;
  let steps = 0;
  let step = 0;
  while (list.length < targetCount) {
    const lowestCost = selectionCosts[list.length] as number;
    // A member's cost never falls, so a skipped token needs another visit only if a higher cost is now acceptable.
    if (list.length > 0 && lowestCost !== selectionCosts[list.length - 1]) step = 0;
    let memberIndex: number;
    do {
      const index = from + step++;
      memberIndex = tokenOwners[index < tokenCount ? index : index % tokenCount] as number;
    } while (step < tokenCount && !isSelectable(ring, memberIndex, lowestCost));
    list.push(memberIndex);
    selected.members[memberIndex] = 1;
    (selected.zones[zones[memberIndex] as number] as number)++;
    (selected.machines[machines[memberIndex] as number] as number)++;
    steps = Math.max(steps, step);
  }
  for (const memberIndex of list) {
    selected.members[memberIndex] = 0;
    selected.zones[zones[memberIndex] as number] = 0;
    selected.machines[machines[memberIndex] as number] = 0;
  }
  return { list, steps };
}

function isSelectable({ zones, machines, zoneCost, selected }: TokenRing, memberIndex: number, cost: number): boolean {
  const inZone = selected.zones[zones[memberIndex] as number] as number;
  const onMachine = selected.machines[machines[memberIndex] as number] as number;
  return inZone * zoneCost + onMachine <= cost && selected.members[memberIndex] === 0;
}

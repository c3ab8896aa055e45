/**
 * The sorted tokens of a set of members, used to compute preference lists.
 *
 * On a small ring, the tokens of two members can collide. Such ties are ordered by nodeId, so the later token owns an
 * empty range. Members are indexed in nodeId order so that lookups need no string comparisons.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import { getMachineKey, listSelectionCosts, SHARED_ZONE_COST } from './failure-domains.ts';

export interface TokenOwner {
  readonly nodeId: NodeId;
  readonly tokens: readonly Position[];
  readonly zone: string;
  readonly machine: string;
}

export interface TokenRing {
  /** Sorted by nodeId. */
  readonly nodeIds: readonly NodeId[];
  /** Zone index of each member. */
  readonly zones: readonly number[];
  /** Machine index of each member. */
  readonly machines: readonly number[];
  /** The cost of sharing a zone (failure-domains.ts), or 0 if all members share one. */
  readonly zoneCost: number;
  /** The cost of each entry of a preference list. */
  readonly selectionCosts: readonly number[];
  /** Scratch space of a walk, zero between walks: the selected members, by zone, machine and member index. */
  readonly selected: Readonly<Record<'zones' | 'machines' | 'members', Uint16Array>>;
  /** Positions of the tokens, ascending. */
  readonly positions: Position[];
  /** Member index of each token. */
  readonly tokenOwners: number[];
}

export function buildTokenRing(members: readonly TokenOwner[]): TokenRing {
  const sorted = [...members].sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1));
  const tokens = sorted.flatMap((member, memberIndex) => member.tokens.map((position) => ({ position, memberIndex })));
  tokens.sort((a, b) => a.position - b.position || a.memberIndex - b.memberIndex);
  const hasZones = sorted.some(({ zone }) => zone !== sorted[0]?.zone);
  const createCounts = (): Uint16Array => new Uint16Array(sorted.length);
  return {
    nodeIds: sorted.map((member) => member.nodeId),
    zones: toIndexes(sorted.map(({ zone }) => zone)),
    machines: toIndexes(sorted.map(getMachineKey)),
    zoneCost: hasZones ? SHARED_ZONE_COST : 0,
    selectionCosts: listSelectionCosts(sorted).map((cost) => (hasZones ? cost : cost % SHARED_ZONE_COST)),
    selected: { zones: createCounts(), machines: createCounts(), members: createCounts() },
    positions: tokens.map((token) => token.position),
    tokenOwners: tokens.map((token) => token.memberIndex),
  };
}

function toIndexes(names: readonly string[]): number[] {
  const indexes = new Map(names.map((name, index) => [name, index]));
  return names.map((name) => indexes.get(name) as number);
}

/** Returns the index of the first token at or after the position, wrapping around. */
export function findTokenIndex(ring: TokenRing, position: Position): number {
  let low = 0;
  let high = ring.positions.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ring.positions[middle] ?? 0) < position) low = middle + 1;
    else high = middle;
  }
  return low === ring.positions.length ? 0 : low;
}

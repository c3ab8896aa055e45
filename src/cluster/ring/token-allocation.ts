/**
 * Allocates tokens for a joining member. The first token is always the hash of its address (its Chord node key). Each
 * further token is chosen from `candidatesPerToken` hashes of the member's name, to minimize the variance of load per
 * unit of weight. Sixteen such tokens balance better than 256 random ones.
 *
 * Load counts all replicas, using the real zone-aware preference lists. Primary ownership adds a small term, which
 * breaks the tie when the cluster is so small that every member stores everything. Tokens are chosen greedily, and
 * later passes choose each one again with the others in place.
 *
 * If the weights differ, the number of tokens is proportional to the weight, and token-balancing.ts corrects the rest.
 *
 * Invariants: the result is deterministic. Only a first token can collide with another token, in which case nodeId
 * breaks the tie. If the ring has too few free positions, the member gets fewer tokens.
 * Rejected: bisecting the widest range, which leaves a node with 1.4 times the mean load in clusters of up to ten
 * nodes; trying more candidates instead of making more passes.
 * Source: [Dynamo] "Ensuring Uniform Load distribution"; [Cassandra] "Token allocation".
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { parseAddress } from '../../common/domain/cluster/node-address.ts';
import { getRingSize, type Position } from '../../common/domain/cluster/ring-position.ts';
import { hasher, computeNodeKey } from '../../common/domain/cluster/hasher.ts';
import type { Steps } from '../../common/domain/steps.ts';
import { walkPreferenceList } from './preference-list.ts';
import { findTokenIndex, buildTokenRing, type TokenOwner, type TokenRing } from './token-ring.ts';

export interface WeightedMember extends TokenOwner {
  readonly weight: number;
}

export interface TokenRequest {
  readonly nodeId: NodeId;
  /** `host:port`. */
  readonly name: string;
  readonly zone: string;
  readonly machine: string;
  readonly weight: number;
}

/** Usually the current layout. */
export interface TokenAllocationOptions extends Partial<Pick<Layout, 'code' | 'ranges'>> {
  readonly keyBits: number;
  /** The replication factor. */
  readonly replicas: number;
  readonly tokensPerNode: number;
  readonly candidatesPerToken: number;
}

/** Optimization passes over all tokens. A fourth pass brought no improvement. */
const PASSES = 3;
/** In a larger cluster, token-balancing.ts achieves more with the time that further passes would take. */
export const MAX_MEMBERS_FOR_PASSES = 40;
/**
 * Weight of primary ownership relative to stored load. A weight of 0.5 is too high: in a 30-node cluster, the fullest
 * node then stores over 1.10 times the mean.
 */
const OWNERSHIP_WEIGHT = 0.2;
/** Hash attempts per candidate before the ring is considered full. */
const ATTEMPTS_PER_CANDIDATE = 8;
/** Below this many key bits, members can have too few tokens because the ring is full. */
const MIN_KEY_BITS_FOR_ALL_TOKENS = 20;

/** Twice the most tokens that a joining node gets by default, so that each of them has a choice. */
const MIN_RETIRED_BOUNDARIES = 128;

export const MAX_TOKENS_PER_MEMBER = 256;
/** An operator who configures fewer tokens wants a simple ring, such as Chord's, more than an even one. */
const MIN_TOKENS_FOR_BALANCE = 8;

/** Weights and balancing add no tokens beyond this total, so that a layout and its successor fit in one frame. */
export function getTokenLimit(memberCount: number): number {
  return Math.min(Math.max(3_000, 32 * memberCount), 18_000);
}

/** Whether the ring has enough tokens and positions for members of equal weight to get equal shares. */
export function aimsForBalance({ tokensPerNode, keyBits }: TokenAllocationOptions): boolean {
  return tokensPerNode >= MIN_TOKENS_FOR_BALANCE && keyBits >= MIN_KEY_BITS_FOR_ALL_TOKENS;
}

/** Whether the members' weights differ, or their token counts show that balancing has changed them. */
export function isWeighted(members: readonly WeightedMember[], options: TokenAllocationOptions): boolean {
  return members.some(
    ({ weight, tokens }) =>
      weight !== members[0]?.weight ||
      (tokens.length !== options.tokensPerNode && options.keyBits >= MIN_KEY_BITS_FOR_ALL_TOKENS),
  );
}

/** Returns the number of tokens that gives a joining node as many per unit of weight as the members have. */
function getTokenCount(weight: number, members: readonly WeightedMember[], options: TokenAllocationOptions): number {
  if (!isWeighted(members, options) && members.every((member) => member.weight === weight))
    return options.tokensPerNode;
  const tokenCount = members.reduce((sum, member) => sum + member.tokens.length, 0);
  const weightSum = members.reduce((sum, member) => sum + member.weight, 0);
  // The search of token-balancing.ts adds more if they help, at a bounded cost.
  const limit = Math.min(
    4 * options.tokensPerNode,
    MAX_TOKENS_PER_MEMBER,
    getTokenLimit(members.length + 1) - tokenCount,
  );
  return Math.max(1, Math.min(Math.round((weight * tokenCount) / weightSum), Math.max(limit, options.tokensPerNode)));
}

/**
 * Returns a function that maps a label to a candidate position.
 *
 * Ranges with different slots cannot merge, so the boundary at a departed member's token remains in a coded layout.
 * Once there are enough of these to choose from, they are the candidates, and the layout stops growing.
 */
export function createCandidateSource(
  members: readonly TokenOwner[],
  { keyBits, code, ranges = [] }: TokenAllocationOptions,
): (label: string) => Position {
  const tokens = new Set(code === undefined ? [] : members.flatMap((member) => member.tokens));
  const retired = code === undefined ? [] : ranges.filter(({ end }) => !tokens.has(end));
  if (retired.length < MIN_RETIRED_BOUNDARIES) return (label) => hasher(label, keyBits);
  return (label) => assertDefined(retired[hasher(label, keyBits) % retired.length], 'retired boundary').end;
}

export function* allocateTokensInSteps(
  joiningNode: TokenRequest,
  existingMembers: readonly WeightedMember[],
  options: TokenAllocationOptions,
): Steps<Position[]> {
  const address = assertDefined(parseAddress(joiningNode.name), `address of ${joiningNode.name}`);
  const tokens = [computeNodeKey(address, options.keyBits)];
  const tokenCount = getTokenCount(joiningNode.weight, existingMembers, options);
  if (tokenCount === 1) return tokens;

  const self: WeightedMember = {
    nodeId: joiningNode.nodeId,
    tokens,
    zone: joiningNode.zone,
    machine: joiningNode.machine,
    weight: joiningNode.weight,
  };
  const score = new BalanceScore([...existingMembers, self], options);
  const getCandidate = createCandidateSource(existingMembers, options);
  const passes = tokenCount > options.tokensPerNode || existingMembers.length > MAX_MEMBERS_FOR_PASSES ? 1 : PASSES;
  for (let pass = 0; pass < passes; pass++) {
    for (let i = 1; i < tokenCount; i++) {
      const previous = tokens[i];
      if (previous !== undefined) score.remove(previous, self.nodeId);
      const best = yield* findBestCandidate(
        score,
        joiningNode,
        (c) => getCandidate(`${joiningNode.name}#${i}.${c}`),
        options,
      );
      // No free candidate means that the ring is too small, so the remaining tokens are omitted.
      if (best === null) return tokens;
      score.insert(best, self.nodeId);
      tokens[i] = best;
    }
  }
  return tokens;
}

function* findBestCandidate(
  score: BalanceScore,
  { nodeId }: TokenRequest,
  getCandidate: (attempt: number) => Position,
  { candidatesPerToken }: TokenAllocationOptions,
): Steps<Position | null> {
  let best: Position | null = null;
  let bestScore = Infinity;
  let freeCandidates = 0;
  for (let c = 0; c < candidatesPerToken * ATTEMPTS_PER_CANDIDATE && freeCandidates < candidatesPerToken; c++) {
    const candidate = getCandidate(c);
    if (score.isTaken(candidate)) continue;
    freeCandidates++;
    const value = score.evaluate('insert', candidate, nodeId, () => score.value());
    yield score.takeMicroseconds();
    if (value < bestScore) {
      best = candidate;
      bestScore = value;
    }
  }
  return best;
}

/**
 * Tracks each member's stored and owned load, in ring positions, as single tokens are inserted and removed. All sums
 * are integers below 2^53, so there is no rounding drift.
 */
export class BalanceScore {
  readonly #ring: TokenRing;
  readonly #replicas: number;
  readonly #ringSize: number;
  readonly #weights: readonly number[];
  #storedLoad: number[];
  #primaryLoad: number[];
  #walkSteps = 0;
  #microseconds: number;

  constructor(members: readonly WeightedMember[], options: TokenAllocationOptions) {
    this.#ring = buildTokenRing(members);
    this.#replicas = Math.min(options.replicas, members.length);
    this.#ringSize = getRingSize(options.keyBits);
    const weights = new Map(members.map((member) => [member.nodeId, member.weight]));
    this.#weights = this.#ring.nodeIds.map((nodeId) => weights.get(nodeId) ?? 1);
    this.#storedLoad = members.map(() => 0);
    this.#primaryLoad = members.map(() => 0);
    this.#microseconds = this.#ring.positions.length / 2;
    this.#addLoad(0, this.#ring.positions.length, 1);
  }

  /** Ring positions that each member replicates, in node ID order. */
  get storedLoad(): readonly number[] {
    return this.#storedLoad;
  }

  /** Tokens visited so far, as a deterministic measure of CPU time. */
  get walkSteps(): number {
    return this.#walkSteps;
  }

  /** Returns the estimated CPU time since the previous call, including one pass over the members by the caller. */
  takeMicroseconds(): number {
    const microseconds = this.#microseconds + this.#weights.length / 15;
    this.#microseconds = 0;
    return microseconds;
  }

  isTaken(position: Position): boolean {
    return this.#ring.positions[findTokenIndex(this.#ring, position)] === position;
  }

  /** Returns the sum of load^2/weight, which is smallest when load is proportional to weight. */
  value(): number {
    let sum = 0;
    for (let i = 0; i < this.#weights.length; i++) {
      const stored = (this.#storedLoad[i] as number) / this.#ringSize;
      const owned = (this.#primaryLoad[i] as number) / this.#ringSize;
      sum += (stored * stored + OWNERSHIP_WEIGHT * owned * owned) / (this.#weights[i] as number);
    }
    return sum;
  }

  insert(position: Position, nodeId: NodeId): void {
    this.#applyTokenChange(position, this.#ring.nodeIds.indexOf(nodeId), 1);
  }

  remove(position: Position, nodeId: NodeId): void {
    this.#applyTokenChange(position, this.#ring.nodeIds.indexOf(nodeId), -1);
  }

  /** Returns what `rate` returns while the change is in effect, and undoes the change. */
  evaluate(kind: 'insert' | 'remove', position: Position, nodeId: NodeId, rate: () => number): number {
    const { nodeIds, positions, tokenOwners } = this.#ring;
    const [storedLoad, primaryLoad] = [this.#storedLoad.slice(), this.#primaryLoad.slice()];
    const memberIndex = nodeIds.indexOf(nodeId);
    const index = this.#applyTokenChange(position, memberIndex, kind === 'insert' ? 1 : -1);
    const value = rate();
    if (kind === 'insert') {
      positions.splice(index, 1);
      tokenOwners.splice(index, 1);
    } else {
      positions.splice(index, 0, position);
      tokenOwners.splice(index, 0, memberIndex);
    }
    [this.#storedLoad, this.#primaryLoad] = [storedLoad, primaryLoad];
    return value;
  }

  /**
   * Inserts or removes a token and recomputes the load of only the affected ranges: the one that ends at the token, the
   * next one, and earlier ones whose preference-list walk reaches the token. Returns the token's index.
   */
  #applyTokenChange(position: Position, memberIndex: number, sign: 1 | -1): number {
    const { positions, tokenOwners } = this.#ring;
    const next = findTokenIndex(this.#ring, position);
    const index = sign === -1 || (positions[next] as number) >= position ? next : positions.length;
    if (sign === 1) {
      positions.splice(index, 0, position);
      tokenOwners.splice(index, 0, memberIndex);
    }
    const affected = this.#countAffectedRanges(index);
    const rangeCount = Math.min(affected + 2, positions.length);
    this.#addLoad(index - affected, rangeCount, sign);
    positions.splice(index, 1);
    tokenOwners.splice(index, 1);
    this.#addLoad(index - affected, rangeCount - 1, sign === 1 ? -1 : 1);
    if (sign === 1) {
      positions.splice(index, 0, position);
      tokenOwners.splice(index, 0, memberIndex);
    }
    return index;
  }

  /**
   * Counts the preceding ranges whose preference-list walk reaches the token. A walk that starts earlier never ends
   * later, which allows a binary search.
   */
  #countAffectedRanges(index: number): number {
    const count = this.#ring.positions.length;
    const reaches = (distance: number): boolean =>
      distance < count &&
      walkPreferenceList(this.#ring, (index - distance + count) % count, this.#replicas).steps > distance;
    let [low, high] = [0, this.#replicas];
    while (reaches(high)) [low, high] = [high, 2 * high];
    while (high - low > 1) {
      const middle = (low + high) >>> 1;
      if (reaches(middle)) low = middle;
      else high = middle;
    }
    return low;
  }

  #addLoad(from: number, rangeCount: number, sign: number): void {
    const { positions } = this.#ring;
    const total = positions.length;
    for (let i = 0; i < rangeCount; i++) {
      const index = (from + i + total) % total;
      const length = this.#getRangeLength(index);
      const { list, steps } = walkPreferenceList(this.#ring, index, this.#replicas);
      this.#walkSteps += steps;
      this.#microseconds += (steps + 2 * list.length) / 45;
      for (const memberIndex of list) (this.#storedLoad[memberIndex] as number) += sign * length;
      (this.#primaryLoad[list[0] as number] as number) += sign * length;
    }
  }

  #getRangeLength(index: number): number {
    const { positions } = this.#ring;
    if (positions.length === 1) return this.#ringSize;
    const before = positions[(index + positions.length - 1) % positions.length] as number;
    const length = (positions[index] as number) - before;
    return length > 0 || (length === 0 && index > 0) ? length : length + this.#ringSize;
  }
}

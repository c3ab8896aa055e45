/**
 * Adds and drops tokens until every member's load is proportional to its weight.
 *
 * Token counts in proportion to the weights are not enough: a member stores a key at most once, so heavy members fall
 * short, and a member with few tokens is at the mercy of their positions. This local search therefore works on the real
 * load. It accepts a step only if the data flows from fuller members to clearly emptier ones, which keeps the movement
 * near the minimum and needs no special case for targets that zones or the replication factor make unreachable.
 *
 * Invariants: the result is deterministic, and every member keeps its first token (its Chord key).
 * Cost: bounded by `MAX_ATTEMPTS_PER_MEMBER`.
 */
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import type { Steps } from '../../common/domain/steps.ts';
import { countMachines, type LocatedMember } from './failure-domains.ts';
import {
  aimsForBalance,
  BalanceScore,
  createCandidateSource,
  getTokenLimit,
  MAX_MEMBERS_FOR_PASSES,
  MAX_TOKENS_PER_MEMBER,
  type TokenAllocationOptions,
  type WeightedMember,
} from './token-allocation.ts';

/** The search ends when the fullest and the emptiest member differ by less than this fraction of the mean. */
const TOLERANCE = 0.08;
/** The least difference in utilization, as a fraction of the mean, that justifies moving data. */
const MIN_GAP = 0.02;
const CANDIDATES_PER_STEP = 48;
/** A member is skipped after this many consecutive attempts without a step. */
const MAX_FAILURES = 3;
/**
 * A skipped member this far from the mean is held there by its failure domain, like the first drive of a new host. A
 * search that is no longer cheap does not go on for its sake.
 */
const MIN_FORCED_ERROR = 0.5;
const MAX_ATTEMPTS_PER_MEMBER = 12;
/** Attempts are cheap in a small cluster, so its search may go on until it has visited this many tokens. */
const MIN_WALK_STEPS = 6_000_000;

interface NamedMember extends WeightedMember {
  readonly name: string;
}

interface MemberState<T> {
  readonly member: T;
  readonly index: number;
  readonly tokens: Position[];
  attempts: number;
  failures: number;
}

interface Step {
  readonly position: Position;
  readonly kind: 'insert' | 'remove';
}

/** Returns the members, in node ID order, with adjusted tokens. */
export function* balanceTokens<T extends NamedMember>(
  members: readonly T[],
  options: TokenAllocationOptions,
): Steps<T[]> {
  return yield* new TokenSearch(members, options).run();
}

export function hasUnequalWeights(members: readonly WeightedMember[]): boolean {
  return members.some(({ weight }) => weight !== members[0]?.weight);
}

/**
 * Whether token allocation alone may leave members of equal weight uneven. It places one member at a time, but each
 * further drive of a host changes the shares of that host's other drives.
 */
export function needsBalancing(members: readonly LocatedMember[], options: TokenAllocationOptions): boolean {
  return aimsForBalance(options) && (hasDrivesOnHosts(members) || members.length > MAX_MEMBERS_FOR_PASSES);
}

/** Whether there are several machines, and one of them has several members. */
export function hasDrivesOnHosts(members: readonly LocatedMember[]): boolean {
  const machineCount = countMachines(members);
  return machineCount > 1 && machineCount < members.length;
}

class TokenSearch<T extends NamedMember> {
  readonly #states: readonly MemberState<T>[];
  readonly #score: BalanceScore;
  readonly #getCandidate: (label: string) => Position;
  /** Load per unit of weight if the load were proportional. */
  readonly #meanUtilization: number;
  readonly #firstTokens: ReadonlySet<Position | undefined>;
  #attempts = 0;

  constructor(members: readonly T[], options: TokenAllocationOptions) {
    this.#states = members
      .toSorted((a, b) => (a.nodeId < b.nodeId ? -1 : 1))
      .map((member, index) => ({ member, index, tokens: [...member.tokens], attempts: 0, failures: 0 }));
    this.#score = new BalanceScore(members, options);
    this.#getCandidate = createCandidateSource(members, options);
    this.#meanUtilization = sum(this.#score.storedLoad) / sum(members.map(({ weight }) => weight));
    this.#firstTokens = new Set(members.map(({ tokens }) => tokens[0]));
  }

  *run(): Steps<T[]> {
    // One member's steps can open up steps for a member that had none.
    while (yield* this.#runRound()) for (const state of this.#states) state.failures = 0;
    return this.#states.map(({ member, tokens }) => ({ ...member, tokens }));
  }

  /** Takes steps until no member finds one. Returns whether there was any. */
  *#runRound(): Steps<boolean> {
    let hasChanged = false;
    for (let state = this.#selectMember(); state !== undefined; state = this.#selectMember()) {
      const step = yield* this.#findBestStep(state);
      yield this.#states.length;
      this.#attempts++;
      state.attempts++;
      state.failures = step === null ? state.failures + 1 : 0;
      if (step === null) continue;
      hasChanged = true;
      this.#score[step.kind](step.position, state.member.nodeId);
      if (step.kind === 'insert') state.tokens.push(step.position);
      else state.tokens.splice(state.tokens.indexOf(step.position), 1);
    }
    return hasChanged;
  }

  /** Returns the member that is farthest from the mean and may still improve, or undefined if the search is over. */
  #selectMember(): MemberState<T> | undefined {
    const getError = (state: MemberState<T>): number => Math.abs(this.#getUtilization(state) - 1);
    const isCheap = this.#score.walkSteps <= MIN_WALK_STEPS;
    const utilizations = this.#states
      .filter((state) => isCheap || state.failures < MAX_FAILURES || getError(state) < MIN_FORCED_ERROR)
      .map((state) => this.#getUtilization(state));
    const isBalanced = Math.max(...utilizations) - Math.min(...utilizations) < TOLERANCE;
    const isExhausted = !isCheap && this.#attempts > MAX_ATTEMPTS_PER_MEMBER * this.#states.length;
    if (isBalanced || isExhausted) return undefined;
    return this.#states.filter(({ failures }) => failures < MAX_FAILURES).sort((a, b) => getError(b) - getError(a))[0];
  }

  /** 1 is the mean. */
  #getUtilization({ member, index }: MemberState<T>): number {
    return (this.#score.storedLoad[index] as number) / member.weight / this.#meanUtilization;
  }

  *#findBestStep(state: MemberState<T>): Steps<Step | null> {
    const before = [...this.#score.storedLoad];
    let best: Step | null = null;
    let bestValue = 0;
    for (const step of this.#listSteps(state)) {
      const value = this.#score.evaluate(step.kind, step.position, state.member.nodeId, () => this.#rateChange(before));
      if (value > bestValue) [best, bestValue] = [step, value];
      yield this.#score.takeMicroseconds();
    }
    return best;
  }

  /** Rates the change from the loads `before` by its gain in balance and its gain per byte moved. 0 rejects it. */
  #rateChange(before: readonly number[]): number {
    let gain = 0;
    let moved = 0;
    for (const { member, index } of this.#states) {
      const [from, to] = [before[index] as number, this.#score.storedLoad[index] as number];
      gain += ((from - to) * (from + to)) / (2 * member.weight * this.#meanUtilization);
      moved += Math.max(0, to - from);
    }
    const gap = moved === 0 ? 0 : gain / moved;
    return gap < MIN_GAP ? 0 : gain * gap;
  }

  /** A full member drops a token. Otherwise, or if that has failed, the member gains one. */
  #listSteps(state: MemberState<T>): Step[] {
    const { member, tokens, attempts, failures } = state;
    if (this.#getUtilization(state) > 1 && failures === 0)
      return tokens.filter((token) => !this.#firstTokens.has(token)).map((position) => ({ position, kind: 'remove' }));
    const total = sum(this.#states.map((other) => other.tokens.length));
    if (tokens.length >= MAX_TOKENS_PER_MEMBER || total >= getTokenLimit(this.#states.length)) return [];
    return Array.from({ length: CANDIDATES_PER_STEP }, (_, i) =>
      this.#getCandidate(`${member.name}#${total}.${attempts}.${i}`),
    )
      .filter((position) => !this.#score.isTaken(position))
      .map((position) => ({ position, kind: 'insert' }));
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

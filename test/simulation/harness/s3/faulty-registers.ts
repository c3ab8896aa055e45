/** In-memory registers with the delays and failures that the contract of `Registers` permits. */
import { maxBallot, ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import { encodeCursor } from '../../../../src/common/domain/registers/list-cursor.ts';
import type {
  Registers,
  StageOutcome,
  UpdateOutcome,
  UpdateRequest,
} from '../../../../src/common/domain/registers/register-update.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import type { ProcessGate } from '../process-gate.ts';
import type { SimClock } from '../sim-clock.ts';
import { between, chance, pick, type SimRandom } from '../sim-random.ts';

/** Probabilities per register operation. */
export interface FaultRates {
  readonly rejection: number;
  readonly unknownOutcome: number;
  /** The request stalls, as if its process were paused. */
  readonly pause: number;
  readonly tombstonePurge: number;
}

export const NO_FAULTS: FaultRates = { rejection: 0, unknownOutcome: 0, pause: 0, tombstonePurge: 0 };
export const MAX_CLOCK_LAG_MS = 900;

const NO_QUORUM = { code: 'DHT_ERR_NO_QUORUM', detail: 'replicas are down' } as const;
const REJECTED = { kind: 'not-applied', ...NO_QUORUM } as const;
const UNKNOWN = { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail: 'replicas are down' } as const;
/** From a listing that reached its deadline while skipping tombstones. The cursor sorts before every name. */
const EMPTY_PAGE = {
  kind: 'page',
  commonPrefixes: [],
  cursor: encodeCursor({ kind: 'name', text: '\0' }),
} as const;

export class FaultyRegisters {
  readonly memory = new MemoryObjects();
  rates = NO_FAULTS;
  readonly #clock: SimClock;
  readonly #random: SimRandom;
  readonly #onChosen: (name: string, version: Ballot) => void;
  /** Writes that only a minority accepted. Calling the function makes one take effect. */
  readonly #undecided = new Map<string, () => void>();
  /** Like a replica's promise, it keeps the ballot of a write that was never chosen from being used again. */
  readonly #promised = new Map<string, Ballot>();
  /** The process that must commit or discard each staged body. */
  readonly #bodyOwners = new Map<BodyId, ProcessGate>();

  constructor(clock: SimClock, random: SimRandom, onChosen: (name: string, version: Ballot) => void) {
    this.#clock = clock;
    this.#random = random;
    this.#onChosen = onChosen;
    this.memory.hasSharedClock = false;
    this.memory.checksFirstSentTime = true;
  }

  /** Returns the registers as one process sees them. @param lagMs - How far the clock of its ballots is behind. */
  connect(gate: ProcessGate, lagMs: number): Registers {
    const { memory } = this;
    const run = async <T, F>(step: () => Promise<T>, failure: F): Promise<T | F> => {
      await this.#delay(gate);
      if (this.#occurs('tombstonePurge')) memory.purgeTombstones((name) => !this.#undecided.has(name));
      const outcome = this.#occurs('rejection') ? failure : await step();
      await this.#delay(gate);
      return outcome;
    };
    const track = (outcome: StageOutcome): StageOutcome => {
      if (outcome.kind === 'staged') this.#bodyOwners.set(outcome.body.descriptor.bodyId, gate);
      return outcome;
    };
    return {
      ...memory.connect(),
      get: (request) => run(() => memory.get(request), { kind: 'unavailable', ...NO_QUORUM } as const),
      list: (request) => {
        const isEmpty = request.cursor === null && !request.from && this.#occurs('rejection');
        return run(async () => (isEmpty ? { ...EMPTY_PAGE, objects: [] } : memory.list(request)), {
          kind: 'failed',
          ...NO_QUORUM,
        } as const);
      },
      stage: (name, data, algorithm) => run(() => memory.stage(name, data, algorithm).then(track), REJECTED),
      copyBody: (request) => run(() => memory.copyBody(request).then(track), REJECTED),
      update: ({ after, ...request }) => {
        const update = (): Promise<UpdateOutcome> => run(() => this.#update(request, lagMs), REJECTED);
        return after === undefined ? update() : after.then(update, update);
      },
    };
  }

  /** Counts staged bodies that are neither committed nor discarded, unless a crash or an unknown outcome excuses it. */
  countLeakedBodies(): number {
    return [...this.memory.stagedBodies.keys()].filter((id) => this.#bodyOwners.get(id)?.isDead() === false).length;
  }

  async #update(request: UpdateRequest, lagMs: number): Promise<UpdateOutcome> {
    const { name, body } = request;
    const { entries } = this.memory;
    // The next Paxos round either finds a write that a minority accepted, or supersedes it.
    if (this.#undecided.has(name) && chance(this.#random, 0.5)) this.#undecided.get(name)?.();
    this.#undecided.delete(name);
    const isUnknown = this.#occurs('unknownOutcome');
    const before = entries.get(name);
    const outcome = await this.#runRound(request, lagMs);
    const after = entries.get(name);
    const isLate = isUnknown && chance(this.#random, 0.6);
    if (after !== undefined && after !== before) {
      const land = (): void => {
        if (this.#undecided.get(name) !== land) return;
        this.#undecided.delete(name);
        entries.set(name, after);
        this.#onChosen(name, after.record.version);
      };
      this.#undecided.set(name, land);
      if (before === undefined) entries.delete(name);
      else entries.set(name, before);
      if (isLate) this.#clock.after(between(this.#random, 0, 1_000), land);
      else land();
    }
    if (!isUnknown && outcome.kind !== 'unknown') return outcome;
    // After a lost reply, the coordinator runs an idempotent change again.
    if (isUnknown && !isLate && request.isIdempotent === true) return await this.#update(request, lagMs);
    if (body) this.#bodyOwners.delete(body.descriptor.bodyId);
    return UNKNOWN;
  }

  #runRound(request: UpdateRequest, lagMs: number): Promise<UpdateOutcome> {
    const { name, above = ZERO_BALLOT, firstSentMs = null } = request;
    this.memory.nowMs = this.#clock.wallNow() - lagMs;
    return this.memory.update({
      ...request,
      firstSentMs: firstSentMs && firstSentMs - MAX_CLOCK_LAG_MS,
      above: maxBallot(above, this.#promised.get(name) ?? ZERO_BALLOT),
      change: (state, ballot) => {
        this.#promised.set(name, ballot);
        return request.change(state, ballot);
      },
    });
  }

  #delay(gate: ProcessGate): Promise<void> {
    const maxMs = this.#occurs('pause') ? pick(this.#random, [200, 200, 1_000, 1_000, 8_000]) : 8;
    return new Promise((resolve) => {
      this.#clock.after(between(this.#random, 0, maxMs), () => gate.deliver(resolve));
    });
  }

  #occurs(fault: keyof FaultRates): boolean {
    return chance(this.#random, this.rates[fault]);
  }
}

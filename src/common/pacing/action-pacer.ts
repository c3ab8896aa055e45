/**
 * An adaptive concurrency limit that gives background writes the capacity that clients leave.
 *
 * Each period begins with a probe at the minimum concurrency, and the rest of it is compared with that probe. Clients
 * that leave spare capacity send at the same rate in both, so the limit grows. Clients that saturate the CPU, a disk or
 * the network are faster during the probe, so it shrinks. It also shrinks if the actions themselves only queue up.
 *
 * Periods follow the wall clock, so that the nodes of a cluster probe at the same time.
 */
import { elapsedMs } from '../domain/instant.ts';
import type { Clock } from '../ports/clock.ts';
import type { TaskScope } from './task-scope.ts';

export interface ActionPacerDeps {
  readonly clock: Clock;
  readonly scope: TaskScope;
  /** Returns the number of client requests that this node has received so far. */
  readonly countRequests: () => number;
  /** Returns the concurrency that the actions get under any load. */
  readonly getMinConcurrency: () => number;
}

/** Not a whole second, so that a client that sends once a second does not hit every probe. */
const PERIOD_MS = 1_700;
/** The time before a probe in which the queues empty. */
const DRAIN_MS = 150;
const PROBE_MS = 250;
/** Group commit shares an fsync among all actions, so a slow disk needs many. */
const MAX_CONCURRENCY = 512;
/** Leaves most of the coordinator's operation slots to clients. */
const MAX_OPERATIONS = 1_024;
/** The fraction of their request rate that clients may lose, beyond what the minimum concurrency costs them. */
const MAX_CLIENT_LOSS = 0.05;
/** The delay that actions may add by queuing, within these multiples of their base latency. Below DRAIN_MS. */
const QUEUING = { targetMs: 50, minFactor: 1 / 4, maxFactor: 2 };
/** Always allowed, because an action costs less CPU time in a larger group commit. */
const MIN_QUEUING_MS = 15;
/** The largest factor by which one period changes the limit. */
const MAX_STEP = 3;
/** After this long without actions, the load may be a different one. */
const RESET_AFTER_MS = 30_000;

type Phase = 'drain' | 'probe' | 'open';

interface Traffic {
  readonly requests: number;
  readonly durationMs: number;
}

export class ActionPacer {
  readonly #deps: ActionPacerDeps;
  readonly #waiters: { readonly operations: number; readonly slots: number; readonly start: () => void }[] = [];
  readonly #roomWaiters: (() => void)[] = [];
  /** Of the actions that started at the minimum concurrency, and above it. */
  readonly #baseLatency = new GeometricMean();
  readonly #latency = new GeometricMean();
  #baseMs: number | null = null;
  #minLimit = 1;
  #limit = 1;
  #usedSlots = 0;
  #operations = 0;
  #waitingOperations = 0;
  #phase: Phase = 'open';
  /** An action has had to wait since the last probe. */
  #isLimiting = false;
  #isControlling = false;
  /** Monotonic milliseconds. */
  #activeAt = -Infinity;

  constructor(deps: ActionPacerDeps) {
    this.#deps = deps;
  }

  /**
   * Runs the action when a slot is free, in FIFO order. The caller must bound the number of waiting actions.
   *
   * @param operations - How many register operations the action may have in flight at once.
   * @param slots - How many ordinary actions cause the same load. It may exceed the limit.
   * @throws Whatever the action throws, or Error if the scope stops before it starts.
   */
  async run<T>(action: () => Promise<T>, operations = 1, slots = 1): Promise<T> {
    const { clock, scope } = this.#deps;
    if (!this.#isControlling) scope.run('action-pacing', () => this.#control());
    await new Promise<void>((start) => {
      this.#waiters.push({ operations, slots, start });
      this.#waitingOperations += operations;
      this.#dispatch();
    });
    const initialLimit = this.#getLimit();
    const latency = initialLimit > this.#minLimit ? this.#latency : this.#baseLatency;
    const isMeasured = this.#phase !== 'drain';
    const startedAt = clock.monotonicNow();
    try {
      if (scope.isStopped) throw new Error('The node is stopping.');
      return await action();
    } finally {
      this.#activeAt = clock.monotonicNow();
      const durationMs = this.#activeAt - startedAt;
      if (isMeasured) latency.add(durationMs);
      // An action that exceeds the limit by itself keeps its slots until it has met the limit on average.
      const pauseMs = durationMs * (slots / Math.max(initialLimit, this.#getLimit()) - 1);
      if (pauseMs >= 1) await scope.wait(Math.min(PERIOD_MS, Math.round(pauseMs)));
      this.#usedSlots -= slots;
      this.#operations -= operations;
      this.#dispatch();
    }
  }

  /**
   * Resolves once fewer operations wait than there are slots. The slots that one group commit frees are thus refilled
   * at once, so the next actions share their reads, frames and log writes too.
   */
  async waitForRoom(): Promise<void> {
    if (!this.#hasRoom())
      await new Promise<void>((resolve) => {
        this.#roomWaiters.push(resolve);
      });
  }

  #hasRoom(): boolean {
    return this.#waitingOperations < this.#getLimit();
  }

  #getLimit(): number {
    return this.#phase === 'open' ? this.#limit : this.#minLimit;
  }

  #dispatch(): void {
    while (this.#operations < MAX_OPERATIONS) {
      const waiter = this.#waiters[0];
      if (waiter === undefined || (this.#usedSlots > 0 && this.#usedSlots + waiter.slots > this.#getLimit())) break;
      this.#waiters.shift();
      this.#usedSlots += waiter.slots;
      this.#operations += waiter.operations;
      this.#waitingOperations -= waiter.operations;
      waiter.start();
    }
    if (this.#waiters.length > 0) this.#isLimiting = true;
    if (this.#hasRoom()) for (const resolve of this.#roomWaiters.splice(0)) resolve();
  }

  /** Ends with the actions, so that an idle node has no timer. */
  async #control(): Promise<void> {
    const { clock, scope, getMinConcurrency } = this.#deps;
    const getIdleMs = (): number => (this.#usedSlots > 0 ? 0 : clock.monotonicNow() - this.#activeAt);
    const getRestMs = (): number => PERIOD_MS - (clock.wallNow() % PERIOD_MS);
    this.#isControlling = true;
    this.#minLimit = getMinConcurrency();
    if (getIdleMs() >= RESET_AFTER_MS) this.#limit = this.#minLimit;
    await this.#runPhase('open', getRestMs());
    // At the minimum, a period would have nothing to compare.
    if (this.#limit === this.#minLimit) this.#adjust(0);
    while (!scope.isStopped && getIdleMs() < PERIOD_MS) {
      await this.#runPhase('drain', DRAIN_MS);
      const probe = await this.#runPhase('probe', PROBE_MS);
      this.#adjust(estimateLoss(probe, await this.#runPhase('open', getRestMs())));
    }
    this.#isControlling = false;
  }

  async #runPhase(phase: Phase, durationMs: number): Promise<Traffic> {
    const { clock, scope, countRequests } = this.#deps;
    const [startedAt, before] = [clock.monotonicNow(), countRequests()];
    this.#phase = phase;
    this.#isLimiting = false;
    this.#dispatch();
    await scope.wait(durationMs);
    return { requests: countRequests() - before, durationMs: Math.max(1, elapsedMs(startedAt, clock.monotonicNow())) };
  }

  #adjust(clientLoss: number): void {
    // Actions that outlast a probe leave no slot for a new measurement.
    this.#baseMs = this.#baseLatency.take() ?? this.#baseMs;
    const latencyMs = this.#latency.take();
    const headroom = latencyMs === null ? Infinity : computeHeadroom(latencyMs, this.#baseMs ?? latencyMs);
    const maxFactor = this.#isLimiting ? MAX_STEP : 1;
    const factor = Math.min(maxFactor, MAX_CLIENT_LOSS / clientLoss, headroom);
    const limit = Math.round(this.#limit * Math.max(1 / MAX_STEP, factor));
    this.#limit = Math.max(this.#minLimit, Math.min(MAX_CONCURRENCY, limit));
  }
}

/** Returns the fraction by which the request rate fell after the probe, beyond one standard deviation of its count. */
function estimateLoss(probe: Traffic, rest: Traffic): number {
  const expected = ((probe.requests - Math.sqrt(probe.requests)) * rest.durationMs) / probe.durationMs;
  return expected > rest.requests ? 1 - rest.requests / expected : 0;
}

/** Returns the factor by which the queuing delay may grow. */
function computeHeadroom(latencyMs: number, baseMs: number): number {
  const allowedMs = Math.min(QUEUING.maxFactor * baseMs, Math.max(QUEUING.minFactor * baseMs, QUEUING.targetMs));
  return Math.max(MIN_QUEUING_MS, allowedMs) / Math.max(0, latencyMs - baseMs);
}

/** Unlike in an arithmetic mean, a few timeouts do not outweigh all other samples. */
class GeometricMean {
  #logSum = 0;
  #count = 0;

  /** Durations below a millisecond count as one. */
  add(durationMs: number): void {
    this.#logSum += Math.log(Math.max(1, durationMs));
    this.#count++;
  }

  /** Returns the mean of the samples since the last call, or null if there are none. */
  take(): number | null {
    const mean = this.#count === 0 ? null : Math.exp(this.#logSum / this.#count);
    this.#logSum = this.#count = 0;
    return mean;
  }
}

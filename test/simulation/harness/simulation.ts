/**
 * Deterministic event loop. Pops one event at a time, advances the clock, runs the event, and drains all microtasks
 * before the next event. Ordinary async code is therefore deterministic as long as it does no real I/O.
 *
 * Each event runs in its own setImmediate callback, because Node.js drains microtasks between those callbacks. Queuing
 * them in batches of 64 reduces the cost per event from 0.9 to 0.18 microseconds.
 *
 * A run ends when its main routine returns. It fails on an invariant violation, an exception in an event, a deadlock,
 * an exceeded time or event limit, or a failed assertion, even if that is caught.
 */
import { poisonFreedChunks } from '../../../src/common/domain/bodies/body-memory.ts';
import { observeAssertions } from './assertion-observer.ts';
import { EventQueue } from './event-queue.ts';
import { SimClock } from './sim-clock.ts';
import { SimRandom } from './sim-random.ts';
import type { TranscriptOptions } from './transcript.ts';
import { Transcript } from './transcript.ts';

poisonFreedChunks();

/** Events per tick of Node's event loop. */
const EVENT_BATCH_SIZE = 64;

export interface SimulationOptions extends TranscriptOptions {
  readonly seed: number;
  /** Virtual milliseconds after which the run fails. */
  readonly durationMsMax: number;
  /** Event limit, which detects livelocks that do not advance time. */
  readonly eventsMax: number;
}

export interface SimulationResult {
  readonly seed: number;
  /** Empty if the run passed. */
  readonly violations: readonly string[];
  readonly digest: string;
  readonly events: number;
  readonly virtualMs: number;
  readonly lines: readonly string[];
}

/** Maximum number of violations recorded per run. */
const MAX_VIOLATIONS = 10;

export class Simulation {
  readonly clock: SimClock;
  readonly seed: number;
  readonly random: SimRandom;
  readonly transcript: Transcript;
  readonly #options: SimulationOptions;
  readonly #queue = new EventQueue();
  readonly #violations: string[] = [];
  #hasEnded = false;
  #resolveCompletion: () => void = () => {};

  constructor(options: SimulationOptions) {
    this.#options = options;
    this.clock = new SimClock(this.#queue);
    this.seed = options.seed;
    this.random = new SimRandom(`seed ${options.seed}`);
    this.transcript = new Transcript(options);
  }

  /** Appends a line to the transcript. */
  note(source: string, text: string): void {
    this.transcript.recordLine(this.clock.nowMs(), source, text);
  }

  /** Records a violation without stopping the run. */
  fail(text: string): void {
    this.note('VIOLATION', text);
    if (this.#violations.length < MAX_VIOLATIONS) this.#violations.push(text);
  }

  hasFailed(): boolean {
    return this.#violations.length > 0;
  }

  /** Polls in virtual time. Returns false on timeout. */
  async waitUntil(condition: () => boolean, timeoutMs: number, pollMs: number): Promise<boolean> {
    const endMs = this.clock.nowMs() + timeoutMs;
    for (;;) {
      if (condition()) return true;
      if (this.clock.nowMs() >= endMs) return false;
      await this.clock.sleep(pollMs);
    }
  }

  /** Runs the simulation until `main` returns. May be called only once. */
  async run(main: () => Promise<void>): Promise<SimulationResult> {
    const completion = new Promise<void>((resolve) => {
      this.#resolveCompletion = resolve;
    });
    this.clock.after(0, () => {
      main().then(
        () => this.#finish(),
        (error: unknown) => this.#abort(`the run's main routine threw ${formatErrorStack(error)}`),
      );
    });
    this.#startBatch();
    await completion;
    return {
      seed: this.#options.seed,
      violations: this.#violations,
      digest: this.transcript.digest(),
      events: this.transcript.getEventCount(),
      virtualMs: this.clock.nowMs(),
      lines: this.transcript.lines(),
    };
  }

  /** Records a violation and stops the run immediately. */
  abort(text: string): void {
    this.#abort(text);
  }

  #startBatch(): void {
    for (let i = 1; i < EVENT_BATCH_SIZE; i++) setImmediate(this.#step);
    setImmediate(() => {
      this.#step();
      if (!this.#hasEnded) this.#startBatch();
    });
  }

  readonly #step = (): void => {
    if (this.#hasEnded) return;
    const event = this.#queue.pop();
    if (event === null) {
      this.#abort('deadlock: no event is left');
      return;
    }
    this.clock.advanceTo(event.atMs);
    this.transcript.recordEvent(event.atMs);
    if (event.atMs > this.#options.durationMsMax)
      this.#abort(`the run exceeded ${this.#options.durationMsMax / 1000} virtual seconds`);
    else if (this.transcript.getEventCount() > this.#options.eventsMax)
      this.#abort(`the run exceeded ${this.#options.eventsMax} events`);
    if (this.#hasEnded) return;
    const run = event.run as () => void;
    event.run = null;
    observeAssertions(this.#onAssertionFailure);
    try {
      run();
    } catch (error) {
      this.#abort(`an event threw ${formatErrorStack(error)}`);
    }
  };

  readonly #onAssertionFailure = (failure: Error): void => {
    this.fail(`an assertion failed: ${formatErrorStack(failure)}`);
  };

  #abort(text: string): void {
    if (this.#hasEnded) return;
    this.fail(text);
    this.#finish();
  }

  #finish(): void {
    this.#hasEnded = true;
    observeAssertions(null);
    this.#resolveCompletion();
  }
}

export function formatErrorStack(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

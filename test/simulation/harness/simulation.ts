/**
 * Runs a world on a seed: takes one event at a time from the queue, moves the clock to it, runs it, and lets every
 * microtask that follows run out before the next. So ordinary async code is deterministic, as long as nothing waits
 * for real work.
 *
 * Microtasks are drained by Node itself between two immediates. Immediates are queued in batches: one turn of the event
 * loop per event costs 0.9 us, a batch of 64 0.18 us an event, with the same drain after each.
 *
 * A run ends when its main routine ends. It fails with the first violation: one that a checker reports, an exception
 * out of an event, a main routine that waits for something that never comes, or one that lasts longer than it may.
 */
import { EventQueue } from './event-queue.ts';
import { SimClock } from './sim-clock.ts';
import { SimRandom } from './sim-random.ts';
import type { TranscriptOptions } from './transcript.ts';
import { Transcript } from './transcript.ts';

/** Events run per turn of Node's event loop. */
const EVENT_BATCH = 64;

export interface SimulationOptions extends TranscriptOptions {
  readonly seed: number;
  /** Virtual milliseconds after which the run fails. */
  readonly durationMsMax: number;
  /** Events after which the run fails: something runs in circles without time passing. */
  readonly eventsMax: number;
}

export interface SimulationResult {
  readonly seed: number;
  /** In words; empty: the run is good. */
  readonly violations: readonly string[];
  readonly digest: string;
  readonly events: number;
  readonly virtualMs: number;
  readonly lines: readonly string[];
}

/** Violations kept of one run: the first one counts, the next few help to understand it. */
const VIOLATIONS_MAX = 10;

export class Simulation {
  readonly clock: SimClock;
  readonly random: SimRandom;
  readonly transcript: Transcript;
  readonly #options: SimulationOptions;
  readonly #queue = new EventQueue();
  readonly #violations: string[] = [];
  #isOver = false;
  #end: () => void = () => {};

  constructor(options: SimulationOptions) {
    this.#options = options;
    this.clock = new SimClock(this.#queue);
    this.random = new SimRandom(`seed ${options.seed}`);
    this.transcript = new Transcript(options);
  }

  /** Writes a line into the transcript. */
  note(who: string, text: string): void {
    this.transcript.line(this.clock.nowMs(), who, text);
  }

  /** Reports a violation. The run goes on to its end unless `isOver` is asked. */
  fail(text: string): void {
    this.note('VIOLATION', text);
    if (this.#violations.length < VIOLATIONS_MAX) this.#violations.push(text);
  }

  hasFailed(): boolean {
    return this.#violations.length > 0;
  }

  /** Polls, in virtual time; false when the deadline passes first. */
  async waitUntil(condition: () => boolean, deadlineMs: number, pollMs: number): Promise<boolean> {
    const endMs = this.clock.nowMs() + deadlineMs;
    for (;;) {
      if (condition()) return true;
      if (this.clock.nowMs() >= endMs) return false;
      await this.clock.sleep(pollMs);
    }
  }

  /** Runs the world until `main` ends. Called once. */
  async run(main: () => Promise<void>): Promise<SimulationResult> {
    const ended = new Promise<void>((resolve) => {
      this.#end = resolve;
    });
    this.clock.after(0, () => {
      main().then(
        () => this.#finish(),
        (error: unknown) => this.#abort(`the run's main routine threw ${describe(error)}`),
      );
    });
    this.#startBatch();
    await ended;
    return {
      seed: this.#options.seed,
      violations: this.#violations,
      digest: this.transcript.digest(),
      events: this.transcript.events(),
      virtualMs: this.clock.nowMs(),
      lines: this.transcript.lines(),
    };
  }

  /** Ends the run at once, with this violation: for errors after which going on means nothing. */
  abort(text: string): void {
    this.#abort(text);
  }

  #startBatch(): void {
    for (let i = 1; i < EVENT_BATCH; i++) setImmediate(this.#step);
    setImmediate(() => {
      this.#step();
      if (!this.#isOver) this.#startBatch();
    });
  }

  readonly #step = (): void => {
    if (this.#isOver) return;
    const event = this.#queue.pop();
    if (event === null) {
      this.#abort('the run waits for something that will never happen: no event is left');
      return;
    }
    this.clock.advanceTo(event.atMs);
    this.transcript.event(event.atMs);
    if (event.atMs > this.#options.durationMsMax)
      this.#abort(`the run lasts longer than ${this.#options.durationMsMax / 1000} virtual seconds`);
    else if (this.transcript.events() > this.#options.eventsMax)
      this.#abort(`the run takes more than ${this.#options.eventsMax} events`);
    if (this.#isOver) return;
    const run = event.run as () => void;
    event.run = null;
    try {
      run();
    } catch (error) {
      this.#abort(`an event threw ${describe(error)}`);
    }
  };

  #abort(text: string): void {
    if (this.#isOver) return;
    this.fail(text);
    this.#finish();
  }

  #finish(): void {
    this.#isOver = true;
    this.#end();
  }
}

export function describe(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

/**
 * How many requests a node works on at a time: fewer while its event loop is late. More of them at a time would end no
 * sooner; each would hold memory for longer, until rounds with the replicas run out of time and begin again. The others
 * wait without having their bodies read, and clients take turns, so one that sends many doesn't hold up one that sends
 * few.
 */
import { elapsedMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';

/** Enough requests to keep the disk and the other nodes busy. */
const LIMIT_MIN = 128;
/** Milliseconds between two measurements of the event loop. */
const MEASURE_MS = 50;
/** Milliseconds by which a timer runs late when the node has too much to do. */
const LATE_MS = 100;
const LOWERED_TO = 0.75;
/** Requests more after each measurement that was in time. */
const RAISED_BY = 8;

export class WorkTurns {
  readonly #clock: Clock;
  /** By client, the one whose turn is next first. */
  readonly #waiting = new Map<string, (() => void)[]>();
  #limit = Infinity;
  #working = 0;
  #isMeasuring = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Null: the request may begin. Otherwise it may once the promise is resolved. Each one calls `end` in the end. */
  begin(client: string): Promise<void> | null {
    if (!this.#isMeasuring) this.#measure();
    if (this.#working < this.#limit) {
      this.#working++;
      return null;
    }
    return new Promise((resolve) => {
      const others = this.#waiting.get(client);
      if (others === undefined) this.#waiting.set(client, [resolve]);
      else others.push(resolve);
    });
  }

  end(): void {
    this.#working--;
    this.#letBegin();
  }

  #letBegin(): void {
    for (const [client, requests] of this.#waiting) {
      if (this.#working >= this.#limit) return;
      this.#working++;
      requests.shift()?.();
      this.#waiting.delete(client);
      if (requests.length > 0) this.#waiting.set(client, requests);
    }
  }

  /** Goes on for as long as there are requests. */
  #measure(): void {
    this.#isMeasuring = true;
    const from = this.#clock.monotonicNow();
    this.#clock.after(MEASURE_MS, () => {
      const lateMs = elapsedMs(from, this.#clock.monotonicNow()) - MEASURE_MS;
      if (lateMs > LATE_MS)
        this.#limit = Math.max(LIMIT_MIN, Math.floor(Math.min(this.#limit, this.#working) * LOWERED_TO));
      else this.#limit += RAISED_BY;
      this.#letBegin();
      if (this.#working > 0) return this.#measure();
      this.#isMeasuring = false;
      this.#limit = Infinity;
    });
  }
}

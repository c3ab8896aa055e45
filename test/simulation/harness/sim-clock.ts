/**
 * Global virtual clock. Time does not advance while code runs; it jumps to the next event. Disks, the network, clients
 * and faults use it directly, and each process wraps it (process-clock.ts).
 */
import type { MonotonicMs, WallMs } from '../../../src/common/domain/instant.ts';
import type { Clock, Timer } from '../../../src/common/ports/clock.ts';
import type { EventQueue } from './event-queue.ts';

/**
 * Event times are rounded up to whole ticks, as with real timers. This keeps time differences exact, so a timer set for
 * a deadline never fires just before it.
 */
const TICKS_PER_MS = 1024;

/** 2026-01-01T00:00Z, the wall time at the start of every run. */
export const WALL_START_MS = 1_767_225_600_000;

export class SimClock implements Clock {
  readonly #queue: EventQueue;
  #nowMs = 0;

  constructor(queue: EventQueue) {
    this.#queue = queue;
  }

  /** Virtual milliseconds since the start of the run. */
  nowMs(): number {
    return this.#nowMs;
  }

  /** Called only by the simulation loop. */
  advanceTo(atMs: number): void {
    this.#nowMs = atMs;
  }

  monotonicNow(): MonotonicMs {
    return this.#nowMs as MonotonicMs;
  }

  wallNow(): WallMs {
    return (WALL_START_MS + Math.floor(this.#nowMs)) as WallMs;
  }

  after(delayMs: number, fn: () => void): Timer {
    const atMs = Math.ceil((this.#nowMs + Math.max(0, delayMs)) * TICKS_PER_MS) / TICKS_PER_MS;
    return this.#queue.push(atMs, fn);
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      this.after(delayMs, resolve);
    });
  }
}

/**
 * Limits the threads that wait for other nodes' drives. An operation on a frozen drive cannot be canceled, so its
 * caller moves on, and the drive gets no further reads until the operation returns.
 */
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Clock } from '../../../common/ports/clock.ts';

/** Half the hedge delay of a cell, which leaves the drive's own node time to reply. */
export const STALL_MS = 100;
const MAX_QUEUED_MS = 500;

interface Job {
  readonly drive: string;
  readonly queuedAt: MonotonicMs;
  /** Never rejects. */
  readonly work: () => Promise<void>;
  /** Null if the job must run, however late. */
  readonly abandon: (() => void) | null;
  isStalled: boolean;
}

export class DriveThreads {
  readonly #clock: Clock;
  readonly #threadsMax: number;
  readonly #running = new Set<Job>();
  readonly #queued = new Set<Job>();

  /** @param threadsMax - For all drives together. One drive gets at most half. */
  constructor(clock: Clock, threadsMax: number) {
    this.#clock = clock;
    this.#threadsMax = threadsMax;
  }

  /**
   * @param work - Does one file operation at a time. Never rejects.
   * @param abandon - Called if `work` is dropped, or has run for `STALL_MS`. If null, `work` is never dropped.
   */
  run(drive: string, work: Job['work'], abandon: Job['abandon']): void {
    this.#queued.add({ drive, queuedAt: this.#clock.monotonicNow(), work, abandon, isStalled: false });
    this.#advance();
  }

  /** Whether a read would wait for a stalled operation. */
  isBlocked(drive: string): boolean {
    let stalledCount = 0;
    for (const job of this.#running) {
      if (job.isStalled && (job.drive === drive || ++stalledCount === this.#threadsMax)) return true;
    }
    return this.#threadsMax === 0;
  }

  #hasThread(drive: string): boolean {
    if (this.#running.size >= this.#threadsMax) return false;
    return [...this.#running].filter((job) => job.drive === drive).length < Math.max(1, this.#threadsMax >> 1);
  }

  #advance(): void {
    const now = this.#clock.monotonicNow();
    for (const job of this.#queued) {
      if (job.abandon !== null && (this.isBlocked(job.drive) || elapsedMs(job.queuedAt, now) >= MAX_QUEUED_MS)) {
        this.#queued.delete(job);
        job.abandon();
      } else if (this.#hasThread(job.drive)) this.#start(job);
    }
  }

  #start(job: Job): void {
    this.#queued.delete(job);
    this.#running.add(job);
    const timer = this.#clock.after(STALL_MS, () => {
      job.isStalled = true;
      job.abandon?.();
      this.#advance();
    });
    void job.work().then(() => {
      timer.cancel();
      this.#running.delete(job);
      this.#advance();
    });
  }
}

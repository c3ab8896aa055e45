/**
 * Bounds the fragments that a coordinator has in flight with PREPARE. Unlike a stream, a PREPARE has no backpressure,
 * and times out behind too many others. Small copies are exempt, because they cost little more than their records.
 */
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import { FairSemaphore } from '../../../common/pacing/fair-semaphore.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';

/**
 * If every node has this many in flight and they fall back to files, each replica has about as many files open, which
 * must stay below its limit of 512 writers.
 */
const MAX_SMALL_FRAGMENTS = 256;
/** Includes the chunks of streams. A hard disk could not write more before a PREPARE times out. Together 16 MiB. */
const MAX_LARGE_FRAGMENTS = 64;
/**
 * How long large fragments are streamed after one has needed a quarter of a PREPARE's timeout to reach its quorum. The
 * pause doubles while that recurs, so that a saturated disk is rarely tried, and a single delay costs little.
 */
const MIN_PAUSE_MS = 5000;
const MAX_PAUSE_MS = 30_000;

export class PrepareBudget {
  readonly #sleeper: Sleeper;
  readonly #callTimeoutMs: number;
  readonly #smallFragments: FairSemaphore;
  #largeFragments = 0;
  #pause: { readonly startedAt: MonotonicMs; readonly durationMs: number } | null = null;

  constructor(sleeper: Sleeper, callTimeoutMs: number) {
    this.#sleeper = sleeper;
    this.#callTimeoutMs = callTimeoutMs;
    this.#smallFragments = new FairSemaphore(sleeper.clock, MAX_SMALL_FRAGMENTS);
  }

  /**
   * Runs the write of a small body once its fragments fit. Such a write holds no upload slot, so a burst is queued
   * instead of rejected. A write that waits for unresponsive replicas gives way to those to other replica sets.
   */
  async queueSmall(fragments: number, write: () => Promise<void>): Promise<void> {
    await this.#smallFragments.run('', fragments, () => this.#sleeper.withTimeout(write(), this.#callTimeoutMs));
  }

  /**
   * Counts the fragments of a large body, which is still arriving, if they fit. The caller must then call `release`.
   *
   * @param streamedChunks - The least that the coordinator's streams have in flight.
   */
  tryReserveLarge(fragments: number, streamedChunks: number): boolean {
    const hasRoom = this.#largeFragments + streamedChunks + fragments <= MAX_LARGE_FRAGMENTS;
    if (!hasRoom || this.#getMsSincePause() < 0) return false;
    this.#largeFragments += fragments;
    return true;
  }

  /** Called when the body has arrived. Its fragments count until `whenSettled`, or until they turn out to be slow. */
  release(fragments: number, whenSettled: Promise<void>): void {
    void this.#sleeper.withTimeout(whenSettled, this.#callTimeoutMs / 4).then((settled) => {
      if (settled === null) this.#startPause();
      this.#largeFragments -= fragments;
    });
  }

  /** Negative during a pause. */
  #getMsSincePause(): number {
    const pause = this.#pause;
    return pause === null
      ? Infinity
      : elapsedMs(pause.startedAt, this.#sleeper.clock.monotonicNow()) - pause.durationMs;
  }

  #startPause(): void {
    const sinceMs = this.#getMsSincePause();
    if (sinceMs < 0) return;
    const previousMs = this.#pause?.durationMs ?? 0;
    const durationMs = sinceMs < previousMs ? Math.min(2 * previousMs, MAX_PAUSE_MS) : MIN_PAUSE_MS;
    this.#pause = { startedAt: this.#sleeper.clock.monotonicNow(), durationMs };
  }
}

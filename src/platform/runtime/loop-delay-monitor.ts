/** How late the event loop runs: what a node must know of itself before it calls others slow. */
import { monitorEventLoopDelay } from 'node:perf_hooks';

/** Milliseconds above the sampling interval itself; 0 when there was no sample. */
export interface LoopDelays {
  readonly medianMs: number;
  readonly p99Ms: number;
}

export class LoopDelayMonitor {
  readonly #sampleMs: number;
  readonly #histogram: ReturnType<typeof monitorEventLoopDelay>;

  /** `sampleMs`: between two samples, each of which wakes the process. A shorter delay may be missed. */
  constructor(sampleMs: number) {
    this.#sampleMs = sampleMs;
    this.#histogram = monitorEventLoopDelay({ resolution: sampleMs });
    this.#histogram.enable();
  }

  /** Since the last call. */
  take(): LoopDelays {
    const delays = { medianMs: this.#percentileMs(50), p99Ms: this.#percentileMs(99) };
    this.#histogram.reset();
    return delays;
  }

  stop(): void {
    this.#histogram.disable();
  }

  #percentileMs(percentile: number): number {
    const histogram = this.#histogram;
    return histogram.count === 0 ? 0 : Math.max(0, histogram.percentile(percentile) / 1e6 - this.#sampleMs);
  }
}

/** Measures event loop delay, so that a node does not mistake its own slowness for a peer failure. */
import { monitorEventLoopDelay } from 'node:perf_hooks';

/** Delay in excess of the sampling interval. 0 if there were no samples. */
export interface LoopDelays {
  readonly medianMs: number;
  readonly p99Ms: number;
}

export class LoopDelayMonitor {
  readonly #sampleMs: number;
  readonly #histogram: ReturnType<typeof monitorEventLoopDelay>;

  /**
   * @param sampleMs - Sampling interval. Each sample wakes the process. Delays shorter than the interval may be missed.
   */
  constructor(sampleMs: number) {
    this.#sampleMs = sampleMs;
    this.#histogram = monitorEventLoopDelay({ resolution: sampleMs });
  }

  /** Returns the delays since the previous call and resets the histogram. The first call starts the sampling. */
  readAndReset(): LoopDelays {
    this.#histogram.enable();
    const delays = { medianMs: this.#getPercentileMs(50), p99Ms: this.#getPercentileMs(99) };
    this.#histogram.reset();
    return delays;
  }

  stop(): void {
    this.#histogram.disable();
  }

  #getPercentileMs(percentile: number): number {
    const histogram = this.#histogram;
    return histogram.count === 0 ? 0 : Math.max(0, histogram.percentile(percentile) / 1e6 - this.#sampleMs);
  }
}

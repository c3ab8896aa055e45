/**
 * Measures client latency against a baseline so that background work can back off. The slowdown is 0 at the baseline
 * and 1 at twice the baseline.
 *
 * Latency is the per-second median, exponentially smoothed. The baseline follows the latency only while the two are
 * close, so background work cannot gradually raise the baseline. If latency stays above twice the baseline for 30
 * seconds, the baseline is reset. Background work has backed off by then, so the cause is client load, which must not
 * throttle repair forever.
 *
 * Latency below `noiseFloorMs` is ignored. Under light load, samples are collected for longer, and the slowdown is
 * unknown until there are enough. After an isolated request on an idle node, the slowdown returns to 0 within seconds.
 * Source: protocol#repair.
 */

export interface LatencyMonitorOptions {
  /** Maximum samples per second. Further samples are dropped. */
  readonly samplesMax: number;
  readonly samplesMin: number;
  /** Latency up to this value never counts as a slowdown. */
  readonly noiseFloorMs: number;
}

/** Per-second smoothing factors for the current latency and the baseline. */
const CURRENT_SMOOTHING = 0.5;
const BASELINE_SMOOTHING = 0.2;
/** The baseline is updated only while the slowdown is at most this value. */
const BASELINE_TOLERANCE = 0.3;
/** Maximum sample collection window. Lighter traffic is treated as idle. */
const MAX_WINDOW_SECONDS = 20;
/** After this long without a sample, an incomplete window is treated as idle. */
const IDLE_SECONDS = 3;
/** Duration of a sustained slowdown after which the baseline is reset. */
const BASELINE_RESET_SECONDS = 30;

export class LatencyMonitor {
  readonly #options: LatencyMonitorOptions;
  #samples: number[] = [];
  /** Null until the first complete window. */
  #baselineMs: number | null = null;
  #currentMs: number | null = null;
  #slowSeconds = 0;
  #idleSeconds = 0;
  /** Whether the last window had enough samples. If so, a few seconds without samples do not count as idle. */
  #hasSteadyTraffic = false;
  /** Age of the current collection window. */
  #windowSeconds = MAX_WINDOW_SECONDS;

  constructor(options: LatencyMonitorOptions) {
    this.#options = options;
  }

  get hasSteadyTraffic(): boolean {
    return this.#hasSteadyTraffic;
  }

  add(durationMs: number): void {
    this.#idleSeconds = 0;
    if (this.#samples.length < this.#options.samplesMax) this.#samples.push(durationMs);
  }

  /** Returns the slowdown, or null if there are too few samples. Call once per second. */
  measureSlowdown(): number | null {
    const samples = this.#samples;
    const isIdle = this.#idleSeconds++ >= IDLE_SECONDS && !this.#hasSteadyTraffic;
    if (samples.length < this.#options.samplesMin && this.#isCollecting()) return isIdle ? 0 : null;
    this.#samples = [];
    this.#hasSteadyTraffic = samples.length >= this.#options.samplesMin;
    if (!this.#hasSteadyTraffic) return 0;
    this.#windowSeconds = 0;
    samples.sort((a, b) => a - b);
    const median = samples[Math.floor(samples.length / 2)] ?? 0;
    const current = interpolate(this.#currentMs ?? median, median, CURRENT_SMOOTHING);
    const baseline = this.#baselineMs ?? median;
    const slowdown = current > this.#options.noiseFloorMs ? Math.max(0, current / baseline - 1) : 0;
    this.#slowSeconds = slowdown > 1 ? this.#slowSeconds + 1 : 0;
    this.#currentMs = current;
    if (this.#slowSeconds >= BASELINE_RESET_SECONDS) this.#baselineMs = current;
    else
      this.#baselineMs = slowdown <= BASELINE_TOLERANCE ? interpolate(baseline, current, BASELINE_SMOOTHING) : baseline;
    return slowdown;
  }

  #isCollecting(): boolean {
    // The first sample after an idle period starts a new window.
    if (this.#windowSeconds >= MAX_WINDOW_SECONDS && this.#samples.length > 0) this.#windowSeconds = 0;
    this.#windowSeconds++;
    return this.#windowSeconds < MAX_WINDOW_SECONDS;
  }
}

function interpolate(from: number, to: number, factor: number): number {
  return from + (to - from) * factor;
}

/**
 * How much longer clients wait than usual, told once a second, so that background work gives way: their *slowdown* is 0
 * when they wait as usual, 1 when they wait twice as long.
 *
 * What counts is the median of a second, smoothed over a few. "Usual" follows it as long as it is near, so that it is
 * what clients mostly see and not their best second. A wait that is clearly longer isn't usual, however long copies
 * cause it; only when it was more than twice the usual for half a minute: copies have given way by then, so it is the
 * clients' own load that lasts, and repair must not be held down by it for ever.
 *
 * Below `noiseMs` a doubling is noise. Where clients do little, their samples are gathered for longer; until there are
 * enough nobody knows how they are. Stray requests after a rest count for a few seconds only.
 * Cost: one number for each sample, at most `samplesMax` a second.
 * Source: protocol#repair.
 */

export interface LatencyWatchOptions {
  /** Samples of one second that are looked at; the rest are left out. */
  readonly samplesMax: number;
  readonly samplesMin: number;
  /** Milliseconds below which a percentile counts as good whatever it was before. */
  readonly noiseMs: number;
}

/** Part of a difference that one second makes up for: in the present latency, and in the usual one. */
const PRESENT_SHARE = 0.5;
const USUAL_SHARE = 0.2;
/** Slowdown up to which a latency is near the usual. */
const NEAR = 0.3;
/** Seconds for which samples are gathered at most: who does less is no client to speak of. */
const GATHERING_SECONDS = 20;
/** Seconds without a sample after which the first few were stray requests. */
const SILENT_SECONDS = 3;
/** Seconds in which background work can have given way. */
const PATIENCE_SECONDS = 30;

export class LatencyWatch {
  readonly #options: LatencyWatchOptions;
  #samples: number[] = [];
  /** Null: the first second tells. */
  #usualMs: number | null = null;
  #presentMs: number | null = null;
  #slowSeconds = 0;
  #silentSeconds = 0;
  /** The last gathering found enough samples: silence is then a pause of busy clients. */
  #hasClients = false;
  /** Since there were enough samples. */
  #gatheringSeconds = GATHERING_SECONDS;

  constructor(options: LatencyWatchOptions) {
    this.#options = options;
  }

  /** It took so long. */
  add(durationMs: number): void {
    this.#silentSeconds = 0;
    if (this.#samples.length < this.#options.samplesMax) this.#samples.push(durationMs);
  }

  /** To be asked once a second. Null: nobody knows yet. */
  slowdown(): number | null {
    const samples = this.#samples;
    const isSilent = this.#silentSeconds++ >= SILENT_SECONDS && !this.#hasClients;
    if (samples.length < this.#options.samplesMin && this.#isGathering()) return isSilent ? 0 : null;
    this.#samples = [];
    this.#hasClients = samples.length >= this.#options.samplesMin;
    if (!this.#hasClients) return 0;
    this.#gatheringSeconds = 0;
    samples.sort((a, b) => a - b);
    const median = samples[Math.floor(samples.length / 2)] ?? 0;
    const present = towards(this.#presentMs ?? median, median, PRESENT_SHARE);
    const usual = this.#usualMs ?? median;
    const slowdown = present > this.#options.noiseMs ? Math.max(0, present / usual - 1) : 0;
    this.#slowSeconds = slowdown > 1 ? this.#slowSeconds + 1 : 0;
    this.#presentMs = present;
    if (this.#slowSeconds >= PATIENCE_SECONDS) this.#usualMs = present;
    else this.#usualMs = slowdown <= NEAR ? towards(usual, present, USUAL_SHARE) : usual;
    return slowdown;
  }

  #isGathering(): boolean {
    // The first sample after a rest.
    if (this.#gatheringSeconds >= GATHERING_SECONDS && this.#samples.length > 0) this.#gatheringSeconds = 0;
    this.#gatheringSeconds++;
    return this.#gatheringSeconds < GATHERING_SECONDS;
  }
}

function towards(from: number, to: number, share: number): number {
  return from + (to - from) * share;
}

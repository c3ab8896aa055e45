/** Object keys and seeded distributions for key choice and body size. A seed yields the same values in k6 and Node. */

/** The first segment of every key. /v1 reads it as the name of a bucket. */
export const KEY_ROOT = 'load';

/** The keys of one run, under `load/<scenario>/<seed>/`, so that runs with different seeds do not collide. */
export class KeySpace {
  readonly prefix: string;

  constructor(scenario: string, seed: number) {
    this.prefix = `${KEY_ROOT}/${scenario}/${seed}/`;
  }

  /** Returns a preloaded key, which is never deleted. */
  getPreloadedKey(index: number): string {
    return `${this.prefix}k${index}`;
  }

  /** Returns a key that only this virtual user writes. */
  getExclusiveKey(user: number, index: number): string {
    return `${this.prefix}u${user}/${index}`;
  }
}

/** A stream of numbers in [0, 1). Source: mulberry32, public domain, Tommy Ettinger. */
export class SeededRandom {
  #state: number;

  constructor(seed: number) {
    this.#state = seed >>> 0;
  }

  next(): number {
    this.#state = (this.#state + 0x6d2b79f5) >>> 0;
    let t = this.#state;
    t = Math.imul(t ^ (t >>> 15), t | 1);
    t ^= t + Math.imul(t ^ (t >>> 7), t | 61);
    return ((t ^ (t >>> 14)) >>> 0) / 4294967296;
  }

  nextInt(count: number): number {
    return Math.floor(this.next() * count);
  }

  /** Returns a standard normal sample. Source: Box-Muller transform. */
  nextGaussian(): number {
    return Math.sqrt(-2 * Math.log(1 - this.next())) * Math.cos(2 * Math.PI * this.next());
  }
}

/** Samples ranks with probability proportional to 1 / rank^exponent, so a few keys get most of the requests. */
export class ZipfRanks {
  readonly #cumulative: Float64Array;

  constructor(count: number, exponent: number) {
    this.#cumulative = new Float64Array(count);
    let sum = 0;
    for (let i = 0; i < count; i++) this.#cumulative[i] = sum += Math.pow(i + 1, -exponent);
  }

  /** Returns a rank, where 0 is the most popular. */
  draw(random: SeededRandom): number {
    const cumulative = this.#cumulative;
    const target = random.next() * (cumulative[cumulative.length - 1] ?? 0);
    let low = 0;
    let high = cumulative.length - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((cumulative[middle] ?? 0) <= target) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

export const MIN_BODY_BYTES = 1024;
export const MAX_BODY_BYTES = 8 * 1024 * 1024;
/** Mean and standard deviation of ln(size). The median size is 32 KiB, and 2.5% of bodies exceed 1.6 MiB. */
const SIZE_LOG_MEAN = Math.log(32 * 1024);
const SIZE_LOG_DEVIATION = 2;

export function sampleLogNormalSize(random: SeededRandom): number {
  const size = Math.round(Math.exp(SIZE_LOG_MEAN + SIZE_LOG_DEVIATION * random.nextGaussian()));
  return Math.min(MAX_BODY_BYTES, Math.max(MIN_BODY_BYTES, size));
}

/** Size classes in the report. Bodies up to 128 KiB are stored inline with their record. */
export const SIZE_CLASSES = ['1k-16k', '16k-128k', '128k-1m', '1m-8m'] as const;
export type SizeClass = (typeof SIZE_CLASSES)[number];

export function getSizeClass(bytes: number): SizeClass {
  if (bytes <= 16 * 1024) return '1k-16k';
  if (bytes <= 128 * 1024) return '16k-128k';
  return bytes <= 1024 * 1024 ? '128k-1m' : '1m-8m';
}

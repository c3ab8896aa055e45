/** How far a conversion has come. It holds only counts, because anonymous clients can see it. */
import { formatBytes } from '../../common/domain/formatting/byte-text.ts';
import { formatDuration } from '../../common/domain/formatting/duration-text.ts';
import type { Clock } from '../../common/ports/clock.ts';

const TITLES = {
  waiting: 'Waiting for MinIO to stop',
  scanning: "Scanning MinIO's volume",
  settings: 'Checking the users and settings',
  sampling: 'Timing the copy of a sample',
  verifying: "Reading all of MinIO's data before deleting any",
  copying: "Converting MinIO's volume",
  checking: "Checking whether MinIO's data has changed",
} as const;
export type Step = keyof typeof TITLES;

/** A version takes about as long as this many bytes of data. */
const VERSION_COST_BYTES = 256 * 1024;
/** Rates cover only the latest samples, because a resumed conversion skips quickly over what it has. */
const MAX_SAMPLES = 12;

interface Amount {
  versions: number;
  bytes: number;
}

export interface ProgressJson {
  readonly step: Step;
  readonly versions: number;
  readonly bytes: number;
  /** The remaining fields are null while they are unknown. */
  readonly totalVersions: number | null;
  readonly totalBytes: number | null;
  readonly percent: number | null;
  readonly versionsPerSecond: number | null;
  readonly bytesPerSecond: number | null;
  readonly secondsLeft: number | null;
}

export class Progress {
  readonly #clock: Pick<Clock, 'monotonicNow'>;
  #step: Step = 'scanning';
  #done: Amount = { versions: 0, bytes: 0 };
  #total: Amount | null = null;
  #samples: (Amount & { readonly atMs: number })[] = [];

  constructor(clock: Pick<Clock, 'monotonicNow'>) {
    this.#clock = clock;
  }

  get title(): string {
    return TITLES[this.#step];
  }

  begin(step: Step, total: Amount | null = null, done: Amount = { versions: 0, bytes: 0 }): void {
    this.#step = step;
    this.#done = { ...done };
    this.#total = total;
    this.#samples = [];
  }

  add(versions: number, bytes: number): void {
    this.#done.versions += versions;
    this.#done.bytes += bytes;
  }

  sample(): void {
    // The nodes start, and the buckets are created, before the first version.
    if (getWork(this.#done) === 0) return;
    this.#samples = [...this.#samples.slice(1 - MAX_SAMPLES), { ...this.#done, atMs: this.#clock.monotonicNow() }];
  }

  toJson(): ProgressJson {
    const [done, total, [first]] = [this.#done, this.#total, this.#samples];
    const seconds = first === undefined ? 0 : (this.#clock.monotonicNow() - first.atMs) / 1000;
    const getRate = (measure: (amount: Amount) => number): number | null =>
      first === undefined || seconds < 1 ? null : Math.max(0, Math.round((measure(done) - measure(first)) / seconds));
    const workPerSecond = getRate(getWork);
    const workLeft = total && Math.max(0, getWork(total) - getWork(done));
    return {
      step: this.#step,
      ...done,
      totalVersions: total?.versions ?? null,
      totalBytes: total?.bytes ?? null,
      percent: total && Math.min(100, Math.floor((100 * getWork(done)) / Math.max(1, getWork(total)))),
      versionsPerSecond: getRate(({ versions }) => versions),
      bytesPerSecond: getRate(({ bytes }) => bytes),
      secondsLeft: workLeft === null || !workPerSecond ? null : Math.ceil(workLeft / workPerSecond),
    };
  }

  /** For example "40%, 4 of 10 versions, 2.0 GiB of 5.0 GiB, 1 versions/s, 80.0 MiB/s, about 38 s left". */
  describe(): string {
    const { versions, bytes, totalVersions, totalBytes, percent, ...rates } = this.toJson();
    if (this.#step === 'waiting') return 'stop MinIO; on Kubernetes, a Deployment needs the strategy Recreate';
    if (this.#step === 'settings') return 'before any object is copied';
    if (totalBytes === null) return `${versions} versions so far`;
    return [
      `${percent ?? 0}%, ${versions} of ${totalVersions ?? 0} versions`,
      `${formatBytes(bytes)} of ${formatBytes(totalBytes)}`,
      ...(rates.bytesPerSecond === null
        ? []
        : [`${rates.versionsPerSecond ?? 0} versions/s, ${formatBytes(rates.bytesPerSecond)}/s`]),
      ...(rates.secondsLeft === null ? [] : [`about ${formatDuration(rates.secondsLeft)} left`]),
    ].join(', ');
  }
}

/** Returns a measure that is roughly proportional to the time of a copy. */
export function getWork({ versions, bytes }: Amount): number {
  return versions * VERSION_COST_BYTES + bytes;
}

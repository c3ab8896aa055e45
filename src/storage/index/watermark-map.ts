/**
 * The watermark of each bucket, kept as runs of buckets with the same watermark: catch-up raises whole arcs at once, so
 * there are few runs, and raising one doesn't touch tens of thousands of buckets. At worst one run a bucket.
 *
 * Run i covers the buckets starts[i] to starts[i + 1] - 1, the last one up to the last bucket; neighbours differ.
 * Source: protocol#registers, L10.
 */
import { equalBallots, maxBallot, ZERO_BALLOT, type Ballot } from '../../common/domain/ballot.ts';
import { must } from '../../common/domain/assert.ts';
import { BUCKET_COUNT, type Span } from './bucket-table.ts';

export class WatermarkMap {
  #starts: number[] = [0];
  #watermarks: Ballot[] = [ZERO_BALLOT];

  get(bucket: number): Ballot {
    return must(this.#watermarks[this.#runOf(bucket)], 'watermark of a bucket');
  }

  highestOf({ first, last }: Span): Ballot {
    let highest = ZERO_BALLOT;
    for (let run = this.#runOf(first); run < this.#starts.length && (this.#starts[run] ?? 0) <= last; run++) {
      highest = maxBallot(highest, this.#watermarks[run] ?? ZERO_BALLOT);
    }
    return highest;
  }

  raise(buckets: Span, watermark: Ballot): void {
    this.#change(buckets, (before) => maxBallot(before, watermark));
  }

  clear(buckets: Span): void {
    this.#change(buckets, () => ZERO_BALLOT);
  }

  /** The first bucket of each run, and its watermark. */
  runs(): readonly (readonly [firstBucket: number, watermark: Ballot])[] {
    return this.#starts.map((start, run) => [start, must(this.#watermarks[run], 'watermark of a run')]);
  }

  /** Runs of a stored map, behind those that came before. */
  load(runs: readonly (readonly [firstBucket: number, watermark: Ballot])[]): void {
    for (const [bucket, watermark] of runs) this.#change({ first: bucket, last: BUCKET_COUNT - 1 }, () => watermark);
  }

  /** The last run that begins at or before the bucket. */
  #runOf(bucket: number): number {
    let low = 0;
    let high = this.#starts.length;
    while (high - low > 1) {
      const middle = (low + high) >>> 1;
      if ((this.#starts[middle] ?? 0) <= bucket) low = middle;
      else high = middle;
    }
    return low;
  }

  /** Makes a run begin at the bucket; its number. */
  #split(bucket: number): number {
    if (bucket >= BUCKET_COUNT) return this.#starts.length;
    const run = this.#runOf(bucket);
    if (this.#starts[run] === bucket) return run;
    this.#starts.splice(run + 1, 0, bucket);
    this.#watermarks.splice(run + 1, 0, must(this.#watermarks[run], 'watermark of a run'));
    return run + 1;
  }

  #change({ first, last }: Span, next: (before: Ballot) => Ballot): void {
    const from = this.#split(first);
    const to = this.#split(last + 1);
    for (let run = from; run < to; run++)
      this.#watermarks[run] = next(must(this.#watermarks[run], 'watermark of a run'));
    for (let run = Math.min(to, this.#starts.length - 1); run >= Math.max(1, from); run--) this.#joinWithBefore(run);
  }

  #joinWithBefore(run: number): void {
    if (
      !equalBallots(
        must(this.#watermarks[run - 1], 'watermark of a run'),
        must(this.#watermarks[run], 'watermark of a run'),
      )
    )
      return;
    this.#starts.splice(run, 1);
    this.#watermarks.splice(run, 1);
  }
}

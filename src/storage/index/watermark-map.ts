/**
 * Run-length encoded map from the key index's hash buckets to their watermarks. A watermark is the minimum Paxos
 * promise of every key in a bucket, including keys that have no index entry. Watermarks are usually raised for entire
 * token ranges, so there are few runs. The worst case is one run per bucket.
 *
 * Run i covers buckets starts[i] to starts[i + 1] - 1, and the last run extends to the last bucket. Adjacent runs have
 * different watermarks.
 *
 * Source: protocol#registers, L10.
 */
import { equalBallots, maxBallot, ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { BUCKET_COUNT, type InclusiveSpan } from './bucket-table.ts';

export class WatermarkMap {
  #starts: number[] = [0];
  #watermarks: Ballot[] = [ZERO_BALLOT];

  get(bucket: number): Ballot {
    return assertDefined(this.#watermarks[this.#findRun(bucket)], 'bucket watermark');
  }

  getMax({ first, last }: InclusiveSpan): Ballot {
    let highest = ZERO_BALLOT;
    for (let run = this.#findRun(first); run < this.#starts.length && (this.#starts[run] ?? 0) <= last; run++) {
      highest = maxBallot(highest, this.#watermarks[run] ?? ZERO_BALLOT);
    }
    return highest;
  }

  raise(buckets: InclusiveSpan, watermark: Ballot): void {
    this.#update(buckets, (current) => maxBallot(current, watermark));
  }

  clear(buckets: InclusiveSpan): void {
    this.#update(buckets, () => ZERO_BALLOT);
  }

  /** Returns the first bucket and watermark of each run. */
  runs(): readonly (readonly [firstBucket: number, watermark: Ballot])[] {
    return this.#starts.map((start, run) => [start, assertDefined(this.#watermarks[run], 'run watermark')]);
  }

  /** Loads runs from a checkpoint, in ascending order. */
  load(runs: readonly (readonly [firstBucket: number, watermark: Ballot])[]): void {
    for (const [bucket, watermark] of runs) this.#update({ first: bucket, last: BUCKET_COUNT - 1 }, () => watermark);
  }

  /** Returns the index of the run that contains the bucket. */
  #findRun(bucket: number): number {
    let low = 0;
    let high = this.#starts.length;
    while (high - low > 1) {
      const middle = (low + high) >>> 1;
      if ((this.#starts[middle] ?? 0) <= bucket) low = middle;
      else high = middle;
    }
    return low;
  }

  /** Ensures that a run starts at the bucket and returns its index. */
  #split(bucket: number): number {
    if (bucket >= BUCKET_COUNT) return this.#starts.length;
    const run = this.#findRun(bucket);
    if (this.#starts[run] === bucket) return run;
    this.#starts.splice(run + 1, 0, bucket);
    this.#watermarks.splice(run + 1, 0, assertDefined(this.#watermarks[run], 'run watermark'));
    return run + 1;
  }

  #update({ first, last }: InclusiveSpan, transform: (current: Ballot) => Ballot): void {
    const from = this.#split(first);
    const to = this.#split(last + 1);
    for (let run = from; run < to; run++)
      this.#watermarks[run] = transform(assertDefined(this.#watermarks[run], 'run watermark'));
    for (let run = Math.min(to, this.#starts.length - 1); run >= Math.max(1, from); run--) this.#mergeWithPrevious(run);
  }

  #mergeWithPrevious(run: number): void {
    if (
      !equalBallots(
        assertDefined(this.#watermarks[run - 1], 'run watermark'),
        assertDefined(this.#watermarks[run], 'run watermark'),
      )
    )
      return;
    this.#starts.splice(run, 1);
    this.#watermarks.splice(run, 1);
  }
}

/** Collects the small versions that concurrent keys of a bucket are about to write, and sends them together. */
import {
  batchResponseSchema,
  encodeBatch,
  MAX_BATCH_BYTES,
  MAX_BATCH_ENTRIES,
  type BatchEntry,
  type BatchResult,
} from '../../common/domain/http/import-batch.ts';
import type { ImportRun } from './run.ts';

/** For a larger version, its own requests cost less than its data does. */
export const MAX_BATCHED_VERSION_BYTES = 128 * 1024;

/** A power of two, so that sums of weights are exact. */
const MIN_KEY_WEIGHT = 1 / 16;
const BYTES_PER_MIN_WEIGHT = 16 * 1024;
const FULL_ENTRY_COUNT = MAX_BATCH_ENTRIES / 2;
/** Leaves room for the entry that exceeds it, and for the names of the headers. */
const FULL_BYTES = MAX_BATCH_BYTES / 2;
/** Delays each version of a key with a long history, so it is short. */
const LINGER_MS = 4;

interface Batch {
  readonly entries: BatchEntry[];
  bytes: number;
  readonly results: PromiseWithResolvers<readonly BatchResult[] | null>;
}

/** Returns how much of `concurrency` a key of this size takes. Batches fill only if many small keys are in flight. */
export function weighKey(bytes: number): number {
  return Math.min(1, MIN_KEY_WEIGHT * Math.max(1, Math.ceil(bytes / BYTES_PER_MIN_WEIGHT)));
}

export class VersionBatches {
  readonly #run: ImportRun;
  readonly #bucket: string;
  #open: Batch | null = null;
  #inFlight = 0;

  constructor(run: ImportRun, bucket: string) {
    this.#run = run;
    this.#bucket = bucket;
  }

  /** Resolves with null if the request has failed, which leaves the outcome unknown. Never rejects. */
  async add(entry: BatchEntry): Promise<BatchResult | null> {
    const batch = (this.#open ??= this.#begin());
    const index = batch.entries.push(entry) - 1;
    batch.bytes += entry.key.length + (entry.data?.length ?? 0);
    for (const value of Object.values(entry.headers)) batch.bytes += value.length;
    if (batch.entries.length >= FULL_ENTRY_COUNT || batch.bytes >= FULL_BYTES) this.#send(batch);
    return (await batch.results.promise)?.[index] ?? null;
  }

  #begin(): Batch {
    const batch: Batch = { entries: [], bytes: 0, results: Promise.withResolvers() };
    // While the cluster is busy, a batch can keep growing.
    const sendIfIdle = (): void => {
      if (this.#open !== batch) return;
      if (this.#inFlight === 0) this.#send(batch);
      else this.#run.clock.after(LINGER_MS, sendIfIdle);
    };
    this.#run.clock.after(LINGER_MS, sendIfIdle);
    return batch;
  }

  #send({ entries, results }: Batch): void {
    this.#open = null;
    this.#inFlight++;
    const body = encodeBatch(entries);
    const chunks = [body];
    const source = { next: () => Promise.resolve(chunks.pop() ?? null) };
    // Unlike `send`, this computes no digest of the body. Each entry has its own.
    void this.#run.target
      .upload({ path: this.#bucket, query: { 'dht-import-batch': '' } }, source, body.length)
      .then((response) => batchResponseSchema.parse(JSON.parse(response.body.toString())))
      .then(results.resolve, () => results.resolve(null))
      .finally(() => this.#inFlight--);
  }
}

/** The keys and bodies that a row writes. */
import { randomBytes } from 'node:crypto';
import type { S3Request } from '../s3-client.ts';
import { MIB, type Feature, type Workload } from './workload.ts';

/** A measurement ends early after writing this much, which bounds disk use on fast machines. */
const MAX_WRITE_BYTES = 1024 * MIB;
const MAX_WRITES = 50_000;
const STRIDE = 8;

export interface ObjectSetOptions {
  readonly id: string;
  readonly label: string;
  readonly bytes: number;
  readonly concurrency: number;
  /** The number of objects that reads cycle through. Every warm-up writes them. */
  readonly readKeys: number;
  readonly warmUpWrites: number;
  readonly requires?: Feature;
}

/** Objects are overlapping windows of one random buffer: this needs no copies, yet defeats deduplication. */
export class ObjectSet {
  readonly options: ObjectSetOptions;
  readonly #maxMeasuredWrites: number;
  readonly #count: number;
  #pool: Buffer | undefined;

  constructor(options: ObjectSetOptions) {
    this.options = options;
    this.#maxMeasuredWrites = Math.min(MAX_WRITES, Math.floor(MAX_WRITE_BYTES / options.bytes));
    this.#count = options.warmUpWrites + this.#maxMeasuredWrites;
  }

  getKey(n: number): string {
    return `${this.options.id}/${n}`;
  }

  getBody(n: number): Buffer {
    this.#pool ??= randomBytes(this.options.bytes + this.#count * STRIDE);
    return this.#pool.subarray(n * STRIDE, n * STRIDE + this.options.bytes);
  }

  buildGet(n: number): S3Request {
    return { method: 'GET', key: this.getKey(n), expected: this.getBody(n), isV1: this.options.requires === 'v1' };
  }

  /**
   * Returns a function whose first call transforms all bodies. A row calls it in `prepare`, so that hashing neither
   * competes with the servers nor delays a run without that row.
   */
  mapBodiesLazily<T>(transform: (body: Buffer) => T): () => readonly T[] {
    let results: T[] | undefined;
    return () => (results ??= Array.from({ length: this.#count }, (_, n) => transform(this.getBody(n))));
  }

  /** Returns the fields that all rows share which write these objects. */
  describeWrites(timeFactor: number): Omit<Workload, 'id' | 'label' | 'operate'> {
    const { concurrency, readKeys, warmUpWrites, requires } = this.options;
    return {
      concurrency,
      requires,
      warmUp: { min: readKeys, max: warmUpWrites, timeFactor },
      maxOperations: this.#maxMeasuredWrites,
      verify: ({ client }, n) => client.send(this.buildGet(n)),
    };
  }
}

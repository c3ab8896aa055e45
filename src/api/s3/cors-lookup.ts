/**
 * Finds the CORS rules for a request that failed before it had read its bucket, so that a script can read the error.
 * Such a request may be unauthenticated and holds no concurrency slot, and the cluster may have no quorum, so the
 * lookups are few and short. They reveal nothing that a preflight request does not.
 */
import type { Clock } from '../../common/ports/clock.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';

const MAX_CONCURRENT_LOOKUPS = 16;
const LOOKUP_TIMEOUT_MS = 1_000;

export class CorsLookup {
  readonly #buckets: Pick<Buckets, 'find' | 'findLastKnown'>;
  readonly #clock: Clock;
  /** By bucket name. An entry outlasts its timeout, until the read has ended. */
  readonly #pending = new Map<string, Promise<Bucket | null | undefined>>();

  constructor(buckets: Pick<Buckets, 'find' | 'findLastKnown'>, clock: Clock) {
    this.#buckets = buckets;
    this.#clock = clock;
  }

  /**
   * Returns the bucket, or its last known settings if it cannot be read now. Never rejects.
   *
   * @returns Null if the bucket does not exist, and undefined if that is unknown.
   */
  async findBucket(name: string): Promise<Bucket | null | undefined> {
    const hasCapacity = this.#pending.size < MAX_CONCURRENT_LOOKUPS;
    const bucket = await (this.#pending.get(name) ?? (hasCapacity ? this.#read(name) : undefined));
    return bucket === undefined ? this.#buckets.findLastKnown(name) : bucket;
  }

  #read(name: string): Promise<Bucket | null | undefined> {
    const result = new Promise<Bucket | null | undefined>((resolve) => {
      const timer = this.#clock.after(LOOKUP_TIMEOUT_MS, () => resolve(undefined));
      const finish = (bucket?: Bucket | null): void => {
        timer.cancel();
        this.#pending.delete(name);
        resolve(bucket);
      };
      this.#buckets.find(name).then(finish, () => finish());
    });
    this.#pending.set(name, result);
    return result;
  }
}

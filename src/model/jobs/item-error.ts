import { LRUCache } from 'lru-cache';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';

/** A task failed because of its own item, for example because a target that is up rejects it. */
export class ItemError extends Error {
  override readonly name = 'ItemError';
}

/** Whether the failure says nothing about other items, which therefore need not back off. */
export function isItemFailure(error: unknown): boolean {
  if (error instanceof DhtError) return error.code === 'DHT_ERR_DATA_LOST' || error.code === 'DHT_ERR_DATA_DAMAGED';
  return error instanceof ItemError;
}

/** Tells an item that a destination rejects from an outage or throttling, which can have the same response. */
export class DeliveryEvidence {
  #successCount = 0;
  /** The number of each destination's last success. */
  readonly #lastSuccess = new LRUCache<string, number>({ max: 1024 });
  /** The number of successes before each item began to fail, by "destination/item". */
  readonly #failingSince = new LRUCache<string, number>({
    maxSize: 2 ** 20,
    sizeCalculation: (_, name) => 64 + name.length,
  });

  recordSuccess(destination: string, item: string): void {
    this.#lastSuccess.set(destination, ++this.#successCount);
    this.#failingSince.delete(`${destination}/${item}`);
  }

  /**
   * Returns true if the item has failed before, and the destination has accepted another one since.
   *
   * @param countsFrom - The failure of the item after which a success counts. With `latest`, the suspicion ends once
   *   the destination accepts nothing.
   */
  recordFailure(destination: string, item: string, countsFrom: 'first' | 'latest' = 'first'): boolean {
    const since = this.#failingSince.get(`${destination}/${item}`) ?? this.#successCount;
    this.#failingSince.set(`${destination}/${item}`, countsFrom === 'first' ? since : this.#successCount);
    return (this.#lastSuccess.get(destination) ?? 0) > since;
  }
}

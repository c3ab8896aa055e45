/**
 * Finds the name of a key whose record is unreadable, by hashing every entry of the name index.
 *
 * Concurrent lookups share one scan, so the event loop runs one batch per turn however many records are corrupt.
 *
 * Cost: about 1 µs per name in the index, per scan.
 */
import { LRUCache } from 'lru-cache';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { NameIndex } from './name-index.ts';

/** Names scanned before yielding to the event loop. */
const SCAN_BATCH_SIZE = 2_000;
const MAX_CACHED_NAMES = 1_000;

type Lookup = PromiseWithResolvers<string | null>;

export class NameFinder {
  readonly #names: NameIndex;
  readonly #clock: Clock;
  readonly #lookups = new Map<ObjectKey, Lookup>();
  /** Spares a retry the scan, which can outlast the timeout of a request. Never stale: a key is its name's hash. */
  readonly #cache = new LRUCache<ObjectKey, string>({ max: MAX_CACHED_NAMES });

  constructor(names: NameIndex, clock: Clock) {
    this.#names = names;
    this.#clock = clock;
  }

  /** Resolves to null if the index has no name for the key. */
  find(key: ObjectKey): Promise<string | null> {
    const cached = this.#cache.get(key);
    if (cached !== undefined) return Promise.resolve(cached);
    const isIdle = this.#lookups.size === 0;
    const lookup = this.#lookups.get(key) ?? Promise.withResolvers<string | null>();
    this.#lookups.set(key, lookup);
    if (isIdle) this.#startScan();
    return lookup.promise;
  }

  #startScan(): void {
    this.#scanBatch(null, new Map(this.#lookups));
  }

  /** @param initialLookups - Those that the scan started with. It may have passed the name of a later one. */
  #scanBatch(after: string | null, initialLookups: ReadonlyMap<ObjectKey, Lookup>): void {
    let last = after;
    let remaining = SCAN_BATCH_SIZE;
    const result = this.#names.scan(
      '',
      after === null ? null : { name: after, isInclusive: false },
      ({ name, key }) => {
        last = name;
        if (this.#lookups.has(key)) this.#resolve(key, name);
        return this.#lookups.size === 0 || --remaining === 0 ? 'stop' : 'continue';
      },
    );
    if (result === 'end') {
      for (const [key, lookup] of initialLookups) if (this.#lookups.get(key) === lookup) this.#resolve(key, null);
    }
    if (this.#lookups.size === 0) return;
    this.#clock.after(0, () => (result === 'end' ? this.#startScan() : this.#scanBatch(last, initialLookups)));
  }

  #resolve(key: ObjectKey, name: string | null): void {
    if (name !== null) this.#cache.set(key, name);
    this.#lookups.get(key)?.resolve(name);
    this.#lookups.delete(key);
  }
}

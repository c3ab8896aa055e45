/**
 * The index entries that are in use, decoded. A key changes only while it is held, and all its holders wait for the
 * same load, so a loaded entry is never stale.
 */
import { assert, assertDefined } from '../../common/domain/errors/assert.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { StoredEntry } from './row-format.ts';

export type Lookup = (key: ObjectKey) => StoredEntry | null;
type Load = (key: ObjectKey) => StoredEntry | null | Promise<StoredEntry | null>;

export interface HeldEntry {
  /** Null if the key has no row. */
  stored: StoredEntry | null;
}

interface Slot extends HeldEntry {
  holders: number;
  isLoaded: boolean;
  loading: Promise<void> | null;
}

/** Per hold, so that a background job with many keys does not fill the disk's queue. */
const MAX_CONCURRENT_LOADS = 8;
const MIN_DELETES_PER_COPY = 64;

export class HeldEntries {
  readonly #load: Load;
  #slots = new Map<ObjectKey, Slot>();
  #deleteCount = 0;
  #fallback: { readonly lookUp: Lookup; readonly entries: Map<ObjectKey, HeldEntry> } | null = null;

  constructor(load: Load) {
    this.#load = load;
  }

  /** See `RegisterStore.hold`. */
  async hold<T>(keys: ObjectKey | readonly ObjectKey[], run: () => T | Promise<T>): Promise<T> {
    const acquired: ObjectKey[] = [];
    const loads: Promise<void>[] = [];
    try {
      for (const key of typeof keys === 'string' ? [keys] : [...keys]) {
        acquired.push(key);
        const loading = this.#acquire(key);
        if (loading !== null && loads.push(loading) === MAX_CONCURRENT_LOADS) await Promise.all(loads.splice(0));
      }
      if (loads.length > 0) await Promise.all(loads);
      const result = run();
      return isThenable(result) ? await result : result;
    } finally {
      for (const key of acquired) this.#release(key);
    }
  }

  has(key: ObjectKey): boolean {
    return this.#slots.get(key)?.isLoaded === true;
  }

  get(key: ObjectKey): HeldEntry {
    const slot = this.#slots.get(key);
    if (slot?.isLoaded === true) return slot;
    assert(this.#fallback !== null, 'the key must be held');
    const { lookUp, entries } = this.#fallback;
    const entry = entries.get(key) ?? { stored: lookUp(key) };
    entries.set(key, entry);
    return entry;
  }

  /** Lets `run` use keys that are not held. */
  runWithLookup<T>(lookUp: Lookup, run: () => T): T {
    const outer = this.#fallback;
    this.#fallback ??= { lookUp, entries: new Map() };
    try {
      return run();
    } finally {
      this.#fallback = outer;
    }
  }

  /** Returns null if the entry is loaded. */
  #acquire(key: ObjectKey): Promise<void> | null {
    const slot = this.#slots.get(key) ?? { stored: null, holders: 0, isLoaded: false, loading: null };
    if (slot.holders++ === 0) this.#slots.set(key, slot);
    if (slot.isLoaded) return null;
    if (slot.loading !== null) return slot.loading;
    const found = this.#load(key);
    if (isThenable(found)) {
      slot.loading = found.then((stored) => fill(slot, stored));
      // The next hold tries again.
      slot.loading.catch(() => (slot.loading = null));
    } else fill(slot, found);
    return slot.loading;
  }

  #release(key: ObjectKey): void {
    if (--assertDefined(this.#slots.get(key), 'held entry').holders > 0) return;
    this.#slots.delete(key);
    if (++this.#deleteCount < MIN_DELETES_PER_COPY + 2 * this.#slots.size) return;
    // An old Map would keep its deleted entries alive until a major collection (common/domain/slot-map.ts).
    this.#slots = new Map(this.#slots);
    this.#deleteCount = 0;
  }
}

function fill(slot: Slot, stored: StoredEntry | null): void {
  slot.stored = stored;
  slot.isLoaded = true;
}

function isThenable<T>(value: T | Promise<T>): value is Promise<T> {
  return typeof (value as Partial<Promise<T>> | null | undefined)?.then === 'function';
}

/**
 * The registers of this node whose record or body is known to be lost: every replica has reported that it has no intact
 * copy. Each replica of a register finds that out for itself, so a cluster-wide view merges the entries by name.
 *
 * The registry is bounded. After a restart, repair verifies its keys again (node/lifecycle/monitoring/lost-keys.ts).
 * Source: protocol#lost-bodies.
 */
import type { ObjectKey } from '../cluster/ring-position.ts';

export interface LostItem {
  readonly key: ObjectKey;
  /** The register's name: a head ("bucket/key") or a row. */
  readonly name: string;
  readonly part: 'record' | 'body';
  /** When this process established the loss, in Unix milliseconds. */
  readonly sinceMs: number;
}

/** At about 300 bytes each. */
export const MAX_LOST_ITEMS = 100_000;

export class LostItems {
  readonly #items = new Map<ObjectKey, LostItem>();
  readonly #itemsMax: number;
  readonly #listeners: ((key: ObjectKey) => void)[] = [];

  constructor(itemsMax = MAX_LOST_ITEMS) {
    this.#itemsMax = itemsMax;
  }

  get count(): number {
    return this.#items.size;
  }

  /** Whether further losses are being left out, so that `count` is a lower bound. */
  get isFull(): boolean {
    return this.#items.size >= this.#itemsMax;
  }

  /** Adds a function that is called after an item has been added or removed. */
  addChangeListener(listener: (key: ObjectKey) => void): void {
    this.#listeners.push(listener);
  }

  /** Adds or updates an item, keeping its `sinceMs`. Returns true if the item is new. */
  report(item: LostItem): boolean {
    const known = this.#items.get(item.key);
    if (known === undefined && this.isFull) return false;
    this.#items.set(item.key, { ...item, sinceMs: known?.sinceMs ?? item.sinceMs });
    if (known === undefined) for (const listener of this.#listeners) listener(item.key);
    return known === undefined;
  }

  /** Removes the key's item, but only if it concerns `part`, when that is given. */
  clear(key: ObjectKey, part?: LostItem['part']): void {
    if ((part === undefined || this.#items.get(key)?.part === part) && this.#items.delete(key))
      for (const listener of this.#listeners) listener(key);
  }

  get(key: ObjectKey): LostItem | null {
    return this.#items.get(key) ?? null;
  }

  /** Returns up to `limit` items, in the order in which they were found. */
  list(limit = Infinity): LostItem[] {
    const items: LostItem[] = [];
    for (const item of this.#items.values()) {
      if (items.length === limit) break;
      items.push(item);
    }
    return items;
  }
}

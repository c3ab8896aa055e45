/**
 * A collection for short-lived entries, such as requests in flight. It assigns each entry an increasing ID. Add, get
 * and delete take constant time and do not allocate.
 *
 * Prefer this class to Map or Set under high churn. When V8 rehashes a Map, the old hash table keeps a pointer to the
 * new one. A table that has been promoted to V8's old generation therefore keeps all later tables and their entries
 * alive through minor GCs.
 */
const MIN_SLOTS = 16;

export class SlotMap<T extends object> {
  /** Indexed by ID modulo the length, which is a power of two. At least half of the slots are empty. */
  #items: (T | undefined)[] = createSlots(MIN_SLOTS);
  #ids: number[] = Array.from({ length: MIN_SLOTS }, () => 0);
  #lastId = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The highest ID assigned so far, or 0. */
  get lastId(): number {
    return this.#lastId;
  }

  add(item: T): number {
    if (2 * this.#size >= this.#items.length) this.#grow();
    const mask = this.#items.length - 1;
    do this.#lastId++;
    while (this.#items[this.#lastId & mask] !== undefined);
    this.#items[this.#lastId & mask] = item;
    this.#ids[this.#lastId & mask] = this.#lastId;
    this.#size++;
    return this.#lastId;
  }

  get(id: number): T | undefined {
    const slot = id & (this.#items.length - 1);
    return this.#ids[slot] === id ? this.#items[slot] : undefined;
  }

  /** Returns false if the ID was not present. */
  delete(id: number): boolean {
    if (this.get(id) === undefined) return false;
    this.#items[id & (this.#items.length - 1)] = undefined;
    this.#size--;
    return true;
  }

  /** Returns all entries, oldest first. */
  values(): readonly T[] {
    if (this.#size === 0) return [];
    const slots = [...this.#items.keys()].filter((slot) => this.#items[slot] !== undefined);
    return slots.sort((a, b) => (this.#ids[a] ?? 0) - (this.#ids[b] ?? 0)).flatMap((slot) => this.#items[slot] ?? []);
  }

  #grow(): void {
    const items = this.#items;
    const ids = this.#ids;
    this.#items = createSlots(2 * items.length);
    this.#ids = Array.from({ length: 2 * items.length }, () => 0);
    items.forEach((item, slot) => {
      const id = ids[slot] ?? 0;
      const newSlot = id & (this.#items.length - 1);
      if (item === undefined) return;
      this.#items[newSlot] = item;
      this.#ids[newSlot] = id;
    });
  }
}

function createSlots<T>(length: number): (T | undefined)[] {
  return Array.from({ length }, () => undefined);
}

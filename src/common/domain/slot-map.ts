/**
 * What comes and goes all the time, such as requests in work, each under a number of its own. Numbers only rise.
 * Adding, finding and deleting take constant time and make no garbage.
 *
 * Use it in place of a Map or Set there. When V8 rebuilds the table of a Map, the old table leads to the new one. Once
 * one of them is in the old generation it keeps all later ones from the garbage collection of the young, with what was
 * in them: of requests in a Set, a seventh of all their memory lived until the next full collection.
 */
const SLOTS_MIN = 16;

export class SlotMap<T extends object> {
  /** At their number modulo the length, which is a power of two; at least half are empty. */
  #items: (T | undefined)[] = emptySlots(SLOTS_MIN);
  #numbers: number[] = Array.from({ length: SLOTS_MIN }, () => 0);
  #last = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The highest number so far; 0: nothing was added yet. */
  get last(): number {
    return this.#last;
  }

  add(item: T): number {
    if (2 * this.#size >= this.#items.length) this.#grow();
    const mask = this.#items.length - 1;
    do this.#last++;
    while (this.#items[this.#last & mask] !== undefined);
    this.#items[this.#last & mask] = item;
    this.#numbers[this.#last & mask] = this.#last;
    this.#size++;
    return this.#last;
  }

  get(number: number): T | undefined {
    const slot = number & (this.#items.length - 1);
    return this.#numbers[slot] === number ? this.#items[slot] : undefined;
  }

  /** False: it wasn't there. */
  delete(number: number): boolean {
    if (this.get(number) === undefined) return false;
    this.#items[number & (this.#items.length - 1)] = undefined;
    this.#size--;
    return true;
  }

  /** All, the oldest first. */
  values(): readonly T[] {
    if (this.#size === 0) return [];
    const slots = [...this.#items.keys()].filter((slot) => this.#items[slot] !== undefined);
    return slots
      .sort((a, b) => (this.#numbers[a] ?? 0) - (this.#numbers[b] ?? 0))
      .flatMap((slot) => this.#items[slot] ?? []);
  }

  #grow(): void {
    const items = this.#items;
    const numbers = this.#numbers;
    this.#items = emptySlots(2 * items.length);
    this.#numbers = Array.from({ length: 2 * items.length }, () => 0);
    items.forEach((item, slot) => {
      const number = numbers[slot] ?? 0;
      const to = number & (this.#items.length - 1);
      if (item === undefined) return;
      this.#items[to] = item;
      this.#numbers[to] = number;
    });
  }
}

function emptySlots<T>(length: number): (T | undefined)[] {
  return Array.from({ length }, () => undefined);
}

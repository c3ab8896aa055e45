/**
 * Interns values for the model checker: each distinct value maps to a small integer, so that a search state is a few
 * integers. Each transition is computed once per (state, event) pair and memoized, which makes it feasible to explore
 * millions of states.
 */
import { assert } from '../../../../src/common/domain/errors/assert.ts';

/** A search state is packed into a string with one UTF-16 code unit per ID. */
export const MAX_INTERNED_ID = 0xffff;

export class Interner<T> {
  readonly #serialize: (value: T) => string;
  readonly #ids = new Map<string, number>();
  readonly #values: T[] = [];

  /** @param serialize - Returns a string that uniquely identifies a value. */
  constructor(serialize: (value: T) => string) {
    this.#serialize = serialize;
  }

  get size(): number {
    return this.#values.length;
  }

  intern(value: T): number {
    const text = this.#serialize(value);
    const cached = this.#ids.get(text);
    if (cached !== undefined) return cached;
    const id = this.#values.length;
    assert(id <= MAX_INTERNED_ID, 'a component of the search has at most 65536 states');
    this.#ids.set(text, id);
    this.#values.push(value);
    return id;
  }

  lookup(id: number): T {
    return this.#values[id] as T;
  }
}

/** Memoizes a function of two integers, the first below 2^20 and the second below 2^16. */
export class Memo<R> {
  readonly #cache = new Map<number, R>();

  get(a: number, b: number, compute: () => R): R {
    const key = a * 65_536 + b;
    const cached = this.#cache.get(key);
    if (cached !== undefined) return cached;
    const result = compute();
    this.#cache.set(key, result);
    return result;
  }
}

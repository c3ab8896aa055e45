/**
 * Lets concurrent callers share an operation, without giving any of them a result from before its call. The operations
 * of one key never overlap.
 */
export class Coalescer<Result, Key = void> {
  readonly #operate: (key: Key) => Promise<Result>;
  /** The operations that have not started yet. */
  readonly #queued = new Map<Key, Promise<Result>>();
  readonly #running = new Map<Key, Promise<Result>>();

  constructor(operate: (key: Key) => Promise<Result>) {
    this.#operate = operate;
  }

  /** Returns the result of an operation that starts after this call. */
  run(key: Key): Promise<Result> {
    return this.#queued.get(key) ?? this.#enqueue(key);
  }

  #enqueue(key: Key): Promise<Result> {
    const previous = this.#running.get(key) ?? Promise.resolve(null);
    const operation = previous
      .catch(() => null)
      .then(() => {
        this.#queued.delete(key);
        this.#running.set(key, operation);
        return this.#operate(key);
      })
      .finally(() => {
        if (this.#running.get(key) === operation) this.#running.delete(key);
      });
    this.#queued.set(key, operation);
    return operation;
  }
}

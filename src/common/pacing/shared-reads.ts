/** Lets concurrent callers share a read, without giving any of them a result from before its call. */
export class SharedReads<T> {
  readonly #load: (name: string) => Promise<T>;
  /** The reads that have not started yet. */
  readonly #queued = new Map<string, Promise<T>>();
  readonly #running = new Map<string, Promise<T>>();

  constructor(load: (name: string) => Promise<T>) {
    this.#load = load;
  }

  /** Returns the result of a read that starts after this call. */
  read(name: string): Promise<T> {
    return this.#queued.get(name) ?? this.#enqueue(name);
  }

  #enqueue(name: string): Promise<T> {
    const previous = this.#running.get(name) ?? Promise.resolve(null);
    const read = previous
      .catch(() => null)
      .then(() => {
        this.#queued.delete(name);
        this.#running.set(name, read);
        return this.#load(name);
      })
      .finally(() => {
        if (this.#running.get(name) === read) this.#running.delete(name);
      });
    this.#queued.set(name, read);
    return read;
  }
}

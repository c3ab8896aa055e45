/** Makes an in-memory index behave like one on disk, whose entries may have to be loaded whenever they are not held. */
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { Clock } from '../../../../src/common/ports/clock.ts';
import type { KeyIndex } from '../../../../src/storage/index/key-index.ts';

export class LoadDelays {
  readonly #index: KeyIndex;
  readonly #clock: Clock;
  readonly #loadMs: () => number;
  /** The holds that wait for each key, in order of arrival. */
  readonly #waiters = new Map<ObjectKey, (() => void)[]>();

  /** @param loadMs - Returns the latency of the next load, or 0 for a cache hit. */
  constructor(index: KeyIndex, clock: Clock, loadMs: () => number) {
    this.#index = index;
    this.#clock = clock;
    this.#loadMs = loadMs;
  }

  hold<T>(keys: ObjectKey | readonly ObjectKey[], run: () => T | Promise<T>): Promise<T> {
    const missing = (typeof keys === 'string' ? [keys] : keys).filter((key) => this.#startLoad(key));
    if (missing.length === 0) return this.#index.hold(keys, run);
    return new Promise((resolve) => {
      let pendingCount = missing.length;
      for (const key of missing)
        this.#waiters.get(key)?.push(() => {
          if (--pendingCount === 0) resolve(this.#index.hold(keys, run));
        });
    });
  }

  /** The state may change both before and after `read` sees it. */
  scan<T>(read: () => T | Promise<T>): Promise<T> {
    return this.#delay(() => {
      const result = read();
      // The caller gets the rejection only after the delay.
      if (result instanceof Promise) result.catch(() => undefined);
      return this.#delay(() => result);
    });
  }

  #delay<T>(run: () => T | Promise<T>): Promise<T> {
    const delayMs = this.#loadMs();
    if (delayMs === 0) return Promise.resolve(run());
    return new Promise<void>((resolve) => void this.#clock.after(delayMs, resolve)).then(run);
  }

  /** Returns false if the entry is in memory. */
  #startLoad(key: ObjectKey): boolean {
    if (this.#index.isHeld(key)) return false;
    if (this.#waiters.has(key)) return true;
    const delayMs = this.#loadMs();
    if (delayMs === 0) return false;
    const waiters: (() => void)[] = [];
    this.#waiters.set(key, waiters);
    this.#clock.after(delayMs, () => {
      this.#waiters.delete(key);
      for (const resume of waiters) resume();
    });
    return true;
  }
}

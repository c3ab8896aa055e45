/** A bounded set of keys, each of which is attempted with exponential backoff until an attempt succeeds. */
import { DhtError } from '../domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../domain/instant.ts';
import type { Timer } from '../ports/clock.ts';
import type { Random } from '../ports/random.ts';
import type { TaskScope } from './task-scope.ts';

export interface RetryQueueDeps<K, Cause> {
  /** Stopping the scope empties the queue. */
  readonly scope: TaskScope;
  /** Resolves to true if the key needs no retry. A DhtError counts as false; any other exception is a bug. */
  readonly attempt: (key: K) => Promise<boolean>;
  /** Called after each attempt, when the queue already reflects its result. */
  readonly onAttempt?: (isDone: boolean, cause: Cause) => void;
  /** Shortens each backoff by up to half. */
  readonly jitter?: Random;
}

export interface RetryQueueOptions {
  readonly pendingMax: number;
  /** Maximum concurrent attempts. Defaults to `pendingMax`. */
  readonly workersMax?: number;
  /** The shortest backoff. It doubles up to `delayMaxMs`. */
  readonly delayMinMs: number;
  readonly delayMaxMs: number;
}

interface Entry<Cause> {
  readonly cause: Cause;
  readonly addedAt: MonotonicMs;
  delayMs: number;
  /** Null while the key is due or being attempted. */
  timer: Timer | null;
  /** The latest `add` since the current attempt started, which that attempt may have missed. */
  addedAgain: { readonly cause: Cause; readonly delayMs: number } | null;
}

/** A short queue can afford frequent retries, and the cluster may not be healthy until it is empty. */
const SHORT_QUEUE_DELAY_MAX_MS = 32_000;
/** Limits a long queue of failing keys to about ten attempts per second. */
const DELAY_MS_PER_KEY = 100;

/** Attempts of one key never overlap. An empty queue has no timer. */
export class RetryQueue<K, Cause = void> {
  readonly #deps: RetryQueueDeps<K, Cause>;
  readonly #options: RetryQueueOptions;
  /** Oldest first. */
  readonly #entries = new Map<K, Entry<Cause>>();
  readonly #due = new Map<K, Entry<Cause>>();
  readonly #countByCause = new Map<Cause, number>();
  #workerCount = 0;

  constructor(deps: RetryQueueDeps<K, Cause>, options: RetryQueueOptions) {
    this.#deps = deps;
    this.#options = options;
    deps.scope.onStop(() => {
      for (const { timer } of this.#entries.values()) timer?.cancel();
      for (const map of [this.#entries, this.#due, this.#countByCause]) map.clear();
    });
  }

  /** Includes the keys that are being attempted. */
  get size(): number {
    return this.#entries.size;
  }

  /** Null if the queue is empty. */
  get oldestAgeMs(): number | null {
    const [oldest] = this.#entries.values();
    return oldest === undefined ? null : elapsedMs(oldest.addedAt, this.#deps.scope.clock.monotonicNow());
  }

  count(cause: Cause): number {
    return this.#countByCause.get(cause) ?? 0;
  }

  has(key: K): boolean {
    return this.#entries.has(key);
  }

  getCause(key: K): Cause | null {
    return this.#entries.get(key)?.cause ?? null;
  }

  keys(): Iterable<K> {
    return this.#entries.keys();
  }

  /**
   * A key that is already waiting keeps its cause and backoff. One that is being attempted gets another attempt.
   *
   * @param delayMs - The delay before the first attempt.
   * @returns False if the queue is full or stopped.
   */
  add(key: K, cause: Cause, delayMs = this.#options.delayMinMs): boolean {
    const { scope } = this.#deps;
    const known = this.#entries.get(key);
    if (known !== undefined) known.addedAgain = { cause, delayMs };
    else if (scope.isStopped || this.size >= this.#options.pendingMax) return false;
    else {
      const entry = { cause, addedAt: scope.clock.monotonicNow(), delayMs, timer: null, addedAgain: null };
      this.#entries.set(key, entry);
      this.#countByCause.set(cause, this.count(cause) + 1);
      this.#schedule(key, entry, delayMs);
    }
    return true;
  }

  /** Declares that the running attempt covers every `add` of its key so far, such as one that it has caused itself. */
  acknowledge(key: K): void {
    const entry = this.#entries.get(key);
    if (entry !== undefined) entry.addedAgain = null;
  }

  /** Restarts the backoff of a key that is waiting, with an attempt after `delayMs`. */
  wake(key: K, delayMs = 0): void {
    const entry = this.#entries.get(key);
    if (!entry?.timer) return;
    entry.timer.cancel();
    entry.delayMs = delayMs;
    this.#schedule(key, entry, delayMs);
  }

  #schedule(key: K, entry: Entry<Cause>, delayMs: number): void {
    const { pendingMax, workersMax = pendingMax } = this.#options;
    const onDue = (): void => {
      entry.timer = null;
      this.#due.set(key, entry);
      if (this.#workerCount < workersMax) void this.#work();
    };
    if (delayMs === 0) onDue();
    else entry.timer = this.#deps.scope.clock.after(delayMs, onDue);
  }

  async #work(): Promise<void> {
    this.#workerCount++;
    for (const [key, entry] of this.#due) {
      this.#due.delete(key);
      entry.addedAgain = null;
      const isDone = await this.#deps.attempt(key).catch((error: unknown) => {
        if (error instanceof DhtError) return false;
        throw error;
      });
      if (this.#deps.scope.isStopped) break;
      if (isDone) this.#remove(key, entry);
      else this.#backOff(key, entry);
      this.#deps.onAttempt?.(isDone, entry.cause);
    }
    this.#workerCount--;
  }

  #remove(key: K, { cause, addedAgain }: Entry<Cause>): void {
    this.#entries.delete(key);
    this.#countByCause.set(cause, this.count(cause) - 1);
    if (addedAgain !== null) this.add(key, addedAgain.cause, addedAgain.delayMs);
  }

  #backOff(key: K, entry: Entry<Cause>): void {
    const { delayMinMs, delayMaxMs } = this.#options;
    const limitMs = Math.min(delayMaxMs, Math.max(SHORT_QUEUE_DELAY_MAX_MS, this.size * DELAY_MS_PER_KEY));
    entry.delayMs = Math.max(delayMinMs, Math.min(2 * entry.delayMs, limitMs));
    this.#schedule(key, entry, entry.delayMs * (1 - (this.#deps.jitter?.float() ?? 0) / 2));
  }
}

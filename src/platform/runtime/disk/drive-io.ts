/**
 * One drive's share of the thread pool, and the files that it has open. An operation on a hung drive cannot be
 * canceled and keeps its thread, so without the limit one drive would stop all others of the process.
 *
 * A quarter of the share stays free of reads. Those of a saturated disk would otherwise queue ahead of every fsync,
 * until the disk monitor took the disk for failed.
 */

export type Callback<T> = (error: Error | null, result: T) => void;
export type IoKind = 'read' | 'other';

/** bin/dht.js or the supervisor sets the size. libuv's default is 4. */
export const POOL_THREADS = Number(process.env.UV_THREADPOOL_SIZE) || 4;

let totalRunning = 0;

/** Whether any drive's operation occupies a thread. */
export function hasPendingIo(): boolean {
  return totalRunning > 0;
}

export class DriveIo {
  readonly #threadsMax: number;
  readonly #readsMax: number;
  readonly #running = { read: 0, other: 0 };
  /** In order of arrival. Callers bound their number. */
  readonly #waiting: Record<IoKind, (() => void)[]> = { read: [], other: [] };
  readonly #releasers = new Set<() => Promise<unknown>>();
  /** Set by `close`. */
  #idle: PromiseWithResolvers<void> | null = null;

  constructor(threadsMax: number) {
    this.#threadsMax = threadsMax;
    this.#readsMax = Math.max(1, Math.floor((threadsMax * 3) / 4));
  }

  /** Runs an operation that needs one thread at a time. It must not wait for another one of this drive. */
  call<T>(kind: IoKind, start: (done: Callback<T>) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      const done: Callback<T> = (error, result) => {
        this.#leave(kind);
        if (this.#idle !== null) return;
        if (error === null) resolve(result);
        else reject(error);
      };
      const begin = (): void => {
        this.#running[kind]++;
        totalRunning++;
        try {
          start(done);
        } catch (error) {
          // Invalid arguments throw without a callback.
          done(error as Error, undefined as T);
        }
      };
      if (this.#idle !== null) return;
      if (this.#hasThread(kind)) begin();
      else this.#waiting[kind].push(begin);
    });
  }

  /** Like `call`, for an operation that returns a promise. */
  run<T>(kind: IoKind, operation: () => Promise<T>): Promise<T> {
    return this.call(kind, (done) => {
      operation().then(
        (result) => done(null, result),
        (error: Error) => done(error, undefined as T),
      );
    });
  }

  /**
   * Has `close` release a descriptor or a lock. Call it before the operation that has opened it is done.
   *
   * @returns A function to call when the owner releases it instead.
   */
  own(release: () => Promise<unknown>): () => void {
    this.#releasers.add(release);
    return () => void this.#releasers.delete(release);
  }

  /**
   * Does to the drive what the end of a process would: no operation starts or settles from now on. Resolves once the
   * running ones have returned, which a hung drive delays, and everything has been released.
   */
  async close(): Promise<void> {
    this.#idle = Promise.withResolvers();
    this.#waiting.read = [];
    this.#waiting.other = [];
    if (this.#running.read + this.#running.other > 0) await this.#idle.promise;
    // One at a time, because a release can hang too. The lock was taken first, and so goes last.
    for (const release of [...this.#releasers].reverse()) await release().catch(() => undefined);
  }

  #hasThread(kind: IoKind): boolean {
    const { read, other } = this.#running;
    return read + other < this.#threadsMax && (kind === 'other' || read < this.#readsMax);
  }

  #leave(kind: IoKind): void {
    this.#running[kind]--;
    totalRunning--;
    if (this.#running.read + this.#running.other === 0) this.#idle?.resolve();
    // Reads go first only if none is running, so that constant writes cannot starve them.
    const { read, other } = this.#waiting;
    const takesRead = read.length > 0 && this.#hasThread('read') && (other.length === 0 || this.#running.read === 0);
    (takesRead ? read : other).shift()?.();
  }
}

/** For a process with one drive, and for files that belong to no node. */
export const PROCESS_IO = new DriveIo(POOL_THREADS);

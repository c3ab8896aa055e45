/**
 * Hashes large bodies in worker threads.
 *
 * Hash state cannot move between threads, so each body is one long piscina task that is fed through its own
 * MessagePort. The bytes are copied into batches, which are transferred to the worker and back. The copy costs a few
 * percent of the hashing, and in return the threads share no memory, so a reused chunk cannot corrupt a digest.
 *
 * Threads start on demand and exit when idle. If one fails, all open streams fail and later bodies are hashed in place.
 */
import { availableParallelism } from 'node:os';
import { extname } from 'node:path';
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import type { Piscina } from 'piscina';
import { freeBuffer } from '../../common/domain/body-memory.ts';
import type { DigestAlgorithm, Digests } from '../../common/domain/digests.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { DigestStream, DigestWorkers } from '../../common/ports/digest-workers.ts';
import type { Log } from '../../common/ports/log.ts';
import type { DigestTask } from './digest-worker.ts';

/** For smaller bodies, setting up the task costs too much of what it saves the main thread. */
export const MIN_WORKER_BODY_BYTES = 4 * 2 ** 20;
/** With the two limits below, a thread's streams buffer at most 12 MiB. */
export const STREAMS_PER_THREAD = 8;
const BATCH_BYTES = 512 * 1024;
const BATCHES_PER_STREAM = 3;
/** The main thread cannot receive and replicate data faster than this many threads hash it. */
const MAX_DEFAULT_THREADS = 2;
const IDLE_TIMEOUT_MS = 5_000;
/** The extension is .js in a build and .ts in tests. */
const WORKER_URL = new URL(`./digest-worker${extname(import.meta.url)}`, import.meta.url);

export interface DigestWorkerPoolOptions {
  /** 0 disables the workers. Null derives the number from the cores. */
  readonly threadsMax: number | null;
  readonly idleTimeoutMs?: number;
  /** Tests substitute a faulty worker. */
  readonly workerUrl?: URL;
}

export class DigestWorkerPool implements DigestWorkers {
  readonly #log: Log;
  readonly #options: DigestWorkerPoolOptions;
  #threadsMax: number;
  #pool: Promise<Piscina<DigestTask, Digests>> | null = null;
  #streamCount = 0;

  constructor(log: Log, options: DigestWorkerPoolOptions) {
    this.#log = log;
    this.#options = options;
    this.#threadsMax = options.threadsMax ?? getDefaultThreadCount();
  }

  open(algorithms: readonly DigestAlgorithm[], size: number): DigestStream | null {
    if (size < MIN_WORKER_BODY_BYTES || this.#streamCount >= this.#threadsMax * STREAMS_PER_THREAD) return null;
    const { port1, port2 } = new MessageChannel();
    return new WorkerDigestStream(port1, this.#run({ algorithms, port: port2 }));
  }

  async countThreads(): Promise<number> {
    return (await this.#pool)?.threads.length ?? 0;
  }

  /** Terminates the threads, which fails all open streams. No further streams are opened. */
  async stop(): Promise<void> {
    this.#threadsMax = 0;
    await this.#pool?.then(
      (pool) => pool.destroy(),
      () => undefined,
    );
  }

  /** Returns null if the worker failed. */
  async #run(task: DigestTask): Promise<Digests | null> {
    this.#streamCount++;
    try {
      const pool = await (this.#pool ??= this.#createPool(this.#threadsMax));
      // piscina derives the type of the list from the wrong overload of postMessage.
      return await pool.run(task, { transferList: [task.port] as never });
    } catch (error) {
      this.#onFailure(error);
      return null;
    } finally {
      this.#streamCount--;
    }
  }

  /** piscina is imported here so that a node without large uploads does not hold it in memory. */
  async #createPool(maxThreads: number): Promise<Piscina<DigestTask, Digests>> {
    const { Piscina } = await import('piscina');
    const pool = new Piscina<DigestTask, Digests>({
      filename: (this.#options.workerUrl ?? WORKER_URL).href,
      name: 'digestStream',
      minThreads: 0,
      maxThreads,
      idleTimeout: this.#options.idleTimeoutMs ?? IDLE_TIMEOUT_MS,
      concurrentTasksPerWorker: STREAMS_PER_THREAD,
      // A thread that blocks in Atomics.wait cannot receive batches.
      atomics: 'disabled',
      recordTiming: false,
      // Null starts another thread. The default balancer would first give one thread all the streams that it can take.
      loadBalancer: (_task, workers) => {
        const [leastBusy] = workers.toSorted((a, b) => a.currentUsage - b.currentUsage);
        return leastBusy?.currentUsage === 0 || workers.length === maxThreads ? (leastBusy ?? null) : null;
      },
    });
    // Emitted if a thread fails to start, in which case its tasks would stay queued forever.
    pool.on('error', (error) => this.#onFailure(error));
    return pool;
  }

  #onFailure(error: unknown): void {
    if (this.#threadsMax === 0) return;
    this.#log.error('Hash worker failed; uploads are hashed on the main thread until the node restarts', {
      error: String(error),
    });
    void this.stop();
  }
}

class WorkerDigestStream implements DigestStream {
  readonly #port: MessagePort;
  readonly #result: Promise<Digests | null>;
  /** Batches that the worker has returned. */
  readonly #freeBatches: Uint8Array<ArrayBuffer>[] = [];
  #batchCount = 0;
  #batch: Uint8Array<ArrayBuffer> | null = null;
  #filledBytes = 0;
  #isClosed = false;
  #wake: (() => void) | null = null;

  constructor(port: MessagePort, result: Promise<Digests | null>) {
    this.#port = port;
    this.#result = result;
    port.on('message', (batch: Uint8Array<ArrayBuffer>) => {
      if (this.#isClosed) return freeBuffer(batch);
      this.#freeBatches.push(batch);
      this.#wake?.();
    });
    void result.then(() => {
      this.close();
      port.close();
    });
  }

  async update(bytes: Uint8Array): Promise<void> {
    for (let offset = 0; offset < bytes.length;) {
      if (this.#isClosed) throw createHashingError();
      this.#batch ??= this.#takeBatch();
      if (this.#batch === null) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
        continue;
      }
      const slice = bytes.subarray(offset, offset + BATCH_BYTES - this.#filledBytes);
      this.#batch.set(slice, this.#filledBytes);
      this.#filledBytes += slice.length;
      offset += slice.length;
      if (this.#filledBytes === BATCH_BYTES) this.#sendBatch();
    }
  }

  async finish(): Promise<Digests> {
    if (this.#isClosed) throw createHashingError();
    this.#sendBatch();
    this.close();
    const digests = await this.#result;
    if (digests === null) throw createHashingError();
    return digests;
  }

  close(): void {
    // Ends the task, once. Closing the port instead would make a task that is still queued impossible to transfer.
    if (!this.#isClosed) this.#port.postMessage(null);
    this.#isClosed = true;
    if (this.#batch !== null) freeBuffer(this.#batch);
    this.#batch = null;
    this.#freeBatches.splice(0).forEach(freeBuffer);
    this.#wake?.();
  }

  /** Returns null if the worker has all of this stream's batches. */
  #takeBatch(): Uint8Array<ArrayBuffer> | null {
    if (this.#freeBatches.length > 0 || this.#batchCount === BATCHES_PER_STREAM) return this.#freeBatches.pop() ?? null;
    this.#batchCount++;
    return Buffer.allocUnsafeSlow(BATCH_BYTES);
  }

  #sendBatch(): void {
    if (this.#batch === null) return;
    this.#port.postMessage(this.#batch.subarray(0, this.#filledBytes), [this.#batch.buffer]);
    this.#batch = null;
    this.#filledBytes = 0;
  }
}

/** The main thread and file I/O already keep two cores busy. There, a worker only adds about 15 MiB of memory. */
function getDefaultThreadCount(): number {
  return Math.max(0, Math.min(availableParallelism() - 2, MAX_DEFAULT_THREADS));
}

function createHashingError(): DhtError {
  return new DhtError('DHT_ERR_INTERNAL', 'the upload could not be hashed and was not stored');
}

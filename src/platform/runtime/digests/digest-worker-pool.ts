/**
 * Hashes, verifies, encrypts and decodes streamed bodies in worker threads. Hash state cannot move between threads, so
 * a stream stays on one.
 *
 * Threads start under load and exit when idle. If one fails, its streams fail and later bodies are hashed in place.
 */
import { availableParallelism } from 'node:os';
import { extname } from 'node:path';
import type { ChunkSigningContext, DigestAlgorithm } from '../../../common/domain/bodies/digests.ts';
import type { ShardSpec } from '../../../common/domain/bodies/erasure-code.ts';
import type {
  DecoderStream,
  DecoderWorkers,
  DigestStream,
  DigestWorkers,
  EncryptorStream,
  VerifierStream,
} from '../../../common/ports/digest-workers.ts';
import type { Log } from '../../../common/ports/log.ts';
import { DigestThread } from './digest-thread.ts';

/**
 * A thread starts once this many bytes found no idle one within the idle timeout. Starting it costs about as much CPU
 * as hashing them.
 */
export const THREAD_START_BYTES = 32 * 2 ** 20;
/** The main thread cannot receive and replicate data faster than this many threads hash it. */
const MAX_DEFAULT_THREADS = 2;
const IDLE_TIMEOUT_MS = 5_000;
/** The extension is .js in a build and .ts in tests. */
const WORKER_URL = new URL(`./digest-worker${extname(import.meta.url)}`, import.meta.url);

export interface DigestWorkerPoolOptions {
  /** Called whenever a thread could start. 0 disables the workers. */
  readonly getThreadsMax: (isRebuild: boolean) => number;
  readonly idleTimeoutMs?: number;
  /** Tests substitute a faulty worker. */
  readonly workerUrl?: URL;
}

/**
 * Returns a node's share of the cores that the main threads leave idle.
 *
 * @param nodeCount - The nodes that share the cores, including this one.
 * @param coreCount - The default respects the CPU affinity and a container's CPU limit.
 */
export function getDefaultThreadCount(nodeCount: number, coreCount = availableParallelism()): number {
  return Math.min(Math.ceil(coreCount / nodeCount) - 1, MAX_DEFAULT_THREADS);
}

export class DigestWorkerPool implements DigestWorkers, DecoderWorkers {
  readonly #log: Log;
  readonly #options: Required<DigestWorkerPoolOptions>;
  readonly #threads = new Set<DigestThread>();
  #demand = { bytes: 0, sinceMs: -Infinity };
  #isStopped = false;

  constructor(log: Log, options: DigestWorkerPoolOptions) {
    this.#log = log;
    this.#options = { idleTimeoutMs: IDLE_TIMEOUT_MS, workerUrl: WORKER_URL, ...options };
  }

  get threadCount(): number {
    return this.#threads.size;
  }

  open(algorithms: readonly DigestAlgorithm[], size: number): DigestStream | null {
    return this.#chooseThread(size, false)?.open(algorithms) ?? null;
  }

  openVerifier(context: ChunkSigningContext, size: number): VerifierStream | null {
    return this.#chooseThread(size, false)?.openVerifier(context) ?? null;
  }

  openEncryptor(key: Uint8Array, algorithms: readonly DigestAlgorithm[], size: number): EncryptorStream | null {
    return this.#chooseThread(size, false)?.openEncryptor(key, algorithms) ?? null;
  }

  openDecoder(spec: ShardSpec): DecoderStream | null {
    return this.#chooseThread(spec.size, true)?.openDecoder(spec) ?? null;
  }

  /** Terminates the threads, which fails all open streams. No further streams are opened. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all([...this.#threads].map((thread) => this.#stopThread(thread)));
  }

  #chooseThread(bytes: number, isRebuild: boolean): DigestThread | undefined {
    if (this.#isStopped) return undefined;
    if (this.#findLeastBusy()?.streamCount !== 0) this.#recordDemand(bytes, isRebuild);
    return this.#findLeastBusy();
  }

  /** Prefers the oldest thread, so that the others exit when the load falls. */
  #findLeastBusy(): DigestThread | undefined {
    return [...this.#threads].sort((a, b) => a.streamCount - b.streamCount)[0];
  }

  #recordDemand(bytes: number, isRebuild: boolean): void {
    const nowMs = performance.now();
    if (nowMs - this.#demand.sinceMs > this.#options.idleTimeoutMs) this.#demand = { bytes: 0, sinceMs: nowMs };
    this.#demand.bytes += bytes;
    if (this.#demand.bytes < THREAD_START_BYTES) return;
    this.#demand = { bytes: 0, sinceMs: nowMs };
    if (this.#threads.size < this.#options.getThreadsMax(isRebuild)) this.#startThread();
  }

  #startThread(): void {
    try {
      const thread: DigestThread = new DigestThread({
        ...this.#options,
        onIdle: () => void this.#stopThread(thread),
        onFailure: (error) => {
          this.#onFailure(error);
          void this.#stopThread(thread);
        },
      });
      this.#threads.add(thread);
    } catch (error) {
      this.#onFailure(error);
    }
  }

  #stopThread(thread: DigestThread): Promise<void> {
    this.#threads.delete(thread);
    return thread.stop();
  }

  #onFailure(error: unknown): void {
    if (this.#isStopped) return;
    this.#log.error('Hash worker failed; uploads are hashed on the main thread until the node restarts', {
      error: String(error),
    });
    // The other threads finish their streams, and then exit as idle.
    this.#isStopped = true;
  }
}

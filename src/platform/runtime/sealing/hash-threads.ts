/**
 * Seals streamed bodies and decodes shards in worker threads. Hash state cannot move between threads, so a stream stays
 * on one.
 *
 * Threads start under load and exit when idle. If one fails, its streams fail and later bodies are sealed in place.
 */
import { availableParallelism } from 'node:os';
import { extname } from 'node:path';
import type { ShardSpec } from '../../../common/domain/bodies/erasure-code.ts';
import type { SealPlan } from '../../../common/domain/bodies/seal-plan.ts';
import { sleep, type Clock } from '../../../common/ports/clock.ts';
import type { Log } from '../../../common/ports/log.ts';
import type { DecoderStream, DecoderWorkers, Sealer, Sealers } from '../../../common/ports/sealers.ts';
import { BodySealer } from '../../../common/seal/body-sealer.ts';
import { NODE_HEAP } from '../process/node-heap.ts';
import { HashThread } from './hash-thread.ts';

/**
 * A thread starts once this many bytes found no idle one within the idle timeout. Starting it costs about as much CPU
 * as hashing them.
 */
export const THREAD_START_BYTES = 32 * 2 ** 20;
/** For a smaller body, the messages would cost the main thread about as much as sealing it. */
export const MIN_THREAD_BODY_BYTES = 512 * 1024;
/** The main thread cannot receive and replicate data faster than this many threads hash it. */
const MAX_DEFAULT_THREADS = 2;
const IDLE_TIMEOUT_MS = 5_000;
/** The extension is .js in a build and .ts in tests. */
const WORKER_URL = new URL(`./hash-worker${extname(import.meta.url)}`, import.meta.url);

export interface HashThreadsOptions {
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

function openInPlace(plan: SealPlan, clock: Clock): Sealer {
  const sealer = new BodySealer(plan);
  return {
    get byteCount() {
      return sealer.byteCount;
    },
    push: (bytes) => sealer.push(bytes),
    take: () => sealer.take(),
    end: () => sealer.end(),
    // By then the replicas' writes have started, and the other uploads of this turn can share the MD5 kernel.
    finish: () => sleep(clock, 0).then(() => sealer.finish()),
    abort: () => sealer.abort(),
  };
}

export class HashThreads implements Sealers, DecoderWorkers {
  readonly #log: Log;
  readonly #clock: Clock;
  readonly #options: Required<HashThreadsOptions>;
  readonly #threads = new Set<HashThread>();
  #demand = { bytes: 0, sinceMs: -Infinity };
  #isStopped = false;

  constructor({ log, clock }: { readonly log: Log; readonly clock: Clock }, options: HashThreadsOptions) {
    this.#clock = clock;
    this.#log = log;
    this.#options = { idleTimeoutMs: IDLE_TIMEOUT_MS, workerUrl: WORKER_URL, ...options };
  }

  get threadCount(): number {
    return this.#threads.size;
  }

  open(plan: SealPlan): Sealer {
    const { size } = plan;
    const thread = size !== null && size >= MIN_THREAD_BODY_BYTES ? this.#chooseThread(size, false) : undefined;
    return thread?.openSealer(plan) ?? openInPlace(plan, this.#clock);
  }

  openDecoder(spec: ShardSpec): DecoderStream | null {
    return this.#chooseThread(spec.size, true)?.openDecoder(spec) ?? null;
  }

  /** Terminates the threads, which fails all open streams. No further streams are opened. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all([...this.#threads].map((thread) => this.#stopThread(thread)));
  }

  #chooseThread(bytes: number, isRebuild: boolean): HashThread | undefined {
    if (this.#isStopped) return undefined;
    if (this.#findLeastBusy()?.streamCount !== 0) this.#recordDemand(bytes, isRebuild);
    return this.#findLeastBusy();
  }

  /** Prefers the oldest thread, so that the others exit when the load falls. */
  #findLeastBusy(): HashThread | undefined {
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
      const thread: HashThread = new HashThread({
        ...this.#options,
        // V8 does not count the thread's pool, which stays resident until the main thread's views are collected.
        onIdle: () => void this.#stopThread(thread).then(() => this.#clock.after(0, () => NODE_HEAP.collectGarbage())),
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

  #stopThread(thread: HashThread): Promise<void> {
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

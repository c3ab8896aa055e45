/**
 * The byte threads of a process. They do the work that grows with the bytes, and every decision stays on the event
 * loop. Where cores are spare, they own TCP connections, with their system calls, TLS, HTTP parsing and sealing.
 * Elsewhere they only seal large uploads and decode shards, because a small request costs more through a thread.
 *
 * A thread starts when it is needed, and exits when it has been unused for a while. If one fails, the process exits,
 * because the state of its pool is unknown. Source: docs/internals/decisions.md#byte-threads.
 */
import { Worker } from 'node:worker_threads';
import type { ShardSpec } from '../../../common/domain/bodies/erasure-code.ts';
import type { Sealing, SealPlan } from '../../../common/domain/bodies/seal-plan.ts';
import type { BodySource } from '../../../common/domain/registers/object-operation.ts';
import type { DecoderStream, DecoderWorkers, Sealers } from '../../../common/ports/byte-workers.ts';
import { attempt } from '../attempt.ts';
import { requestMajorCollection } from '../process/node-heap.ts';
import type { RootCommand, RootReport } from './byte-worker.ts';
import { Links, ROOT_LINK, type Link } from './links.ts';
import { FedSealing } from './sealing/fed-sealing.ts';
import { ThreadDecoder } from './thread-decoders.ts';

/** The event loop cannot keep more than this many busy. */
const MAX_DEFAULT_THREADS = 4;
/** With fewer cores for a process, the kernel and the file system's threads need the one that its loop leaves. */
const MIN_CORES_FOR_CONNECTIONS = 3;
/** For a smaller body, the messages would cost the event loop about as much as sealing it. */
export const MIN_THREAD_BODY_BYTES = 512 * 1024;
/** Bodies start a thread once this many bytes wanted one within the period. That costs as much as hashing them. */
export const DEMAND = { bytes: 32 * 2 ** 20, periodMs: 5_000 };
/** By what the thread was started for. Connections come and go, and each start delays one. */
const IDLE_TIMEOUT_MS = { connections: 60_000, bodies: DEMAND.periodMs };
/** Another thread starts when each has this many users of one kind. Two uploads on one thread share the MD5 kernel. */
const USERS_PER_THREAD = 2;

export type ThreadUser = 'client' | 'peer' | 'sealer' | 'decoder';

export interface ByteThreadsOptions {
  /** A module that calls `runByteWorker`. */
  readonly workerUrl: URL;
  /** Called for each new user. 0 leaves its work on the event loop. */
  readonly getThreadsMax: (user: ThreadUser) => number;
  readonly idleTimeoutMs?: number;
}

/**
 * Returns a process's share of the cores that the event loops leave idle.
 *
 * @param processCount - The processes that share the cores, including this one.
 */
export function getDefaultThreadCount(user: ThreadUser, processCount: number, coreCount: number): number {
  // A rebuild saturates only its own process's event loop.
  const cores = user === 'decoder' ? coreCount : Math.floor(coreCount / processCount);
  if (isConnection(user) && cores < MIN_CORES_FOR_CONNECTIONS) return 0;
  return Math.max(0, Math.min(cores - 1, MAX_DEFAULT_THREADS));
}

function isConnection(user: ThreadUser): boolean {
  return user === 'client' || user === 'peer';
}

export class ByteThread {
  readonly root: Link<RootCommand>;
  readonly userCounts: Record<ThreadUser, number> = { client: 0, peer: 0, sealer: 0, decoder: 0 };
  readonly #worker: Worker;
  readonly #idleTimer: NodeJS.Timeout;

  constructor(workerUrl: URL, idleTimeoutMs: number, onIdle: () => void) {
    // Without a listener for "error", the thread's uncaught exception is one of the event loop too.
    this.#worker = new Worker(workerUrl, { name: 'bytes' });
    const links = new Links(this.#worker, 'loop');
    this.root = links.accept(ROOT_LINK, ({ pool }: RootReport) => (links.pool = pool));
    this.#worker.on('message', links.receive).on('messageerror', (error) => {
      throw error;
    });
    this.#worker.unref();
    this.#idleTimer = setTimeout(() => this.#isUnused && onIdle(), idleTimeoutMs).unref();
  }

  get #isUnused(): boolean {
    return Object.values(this.userCounts).every((count) => count === 0);
  }

  /** Keeps the thread alive until the result is called, which must happen once. */
  addUser(user: ThreadUser): () => void {
    this.userCounts[user]++;
    this.#worker.ref();
    return () => {
      this.userCounts[user]--;
      if (!this.#isUnused) return;
      this.#worker.unref();
      this.#idleTimer.refresh();
    };
  }

  async stop(): Promise<void> {
    clearTimeout(this.#idleTimer);
    await this.#worker.terminate();
  }
}

export class ByteThreads implements Sealers, DecoderWorkers {
  readonly #options: ByteThreadsOptions;
  /** Oldest first. */
  readonly #threads = new Set<ByteThread>();
  #demand = { bytes: 0, sinceMs: -Infinity };

  constructor(options: ByteThreadsOptions) {
    this.#options = options;
  }

  get running(): readonly ByteThread[] {
    return [...this.#threads];
  }

  getThreadsMax(user: ThreadUser): number {
    return this.#options.getThreadsMax(user);
  }

  /**
   * Returns the thread with the fewest such users, or null if the event loop should do the work. The load is no guide,
   * because a client opens its connections before it uses them, and they cannot move later.
   *
   * @param bytes - The size of a body. A connection always justifies a new thread.
   */
  choose(user: ThreadUser, bytes = Infinity): ByteThread | null {
    const max = this.getThreadsMax(user);
    const threads = this.running.slice(0, max);
    const [best] = threads.toSorted((a, b) => a.userCounts[user] - b.userCounts[user]);
    const isShort = best === undefined || best.userCounts[user] >= USERS_PER_THREAD;
    const mayStart = isShort && threads.length < max && this.#isInDemand(bytes);
    // A container's limit on processes may allow no further thread. Nothing has been given to it yet.
    return (mayStart ? attempt(() => this.#start(user)) : null) ?? best ?? null;
  }

  openSealing(source: BodySource, plan: SealPlan): Sealing | null {
    const thread = plan.size !== null && plan.size >= MIN_THREAD_BODY_BYTES ? this.choose('sealer', plan.size) : null;
    return thread && new FedSealing(thread, source, plan);
  }

  openDecoder(spec: ShardSpec): DecoderStream | null {
    const thread = this.choose('decoder', spec.size);
    return thread && new ThreadDecoder(thread.root, spec, thread.addUser('decoder'));
  }

  /** Terminates the threads, which must have no users. */
  async stop(): Promise<void> {
    await Promise.all(this.running.map((thread) => this.#stop(thread)));
  }

  #isInDemand(bytes: number): boolean {
    const nowMs = performance.now();
    if (nowMs - this.#demand.sinceMs > DEMAND.periodMs) this.#demand = { bytes: 0, sinceMs: nowMs };
    if ((this.#demand.bytes += bytes) < DEMAND.bytes) return false;
    this.#demand = { bytes: 0, sinceMs: nowMs };
    return true;
  }

  #start(user: ThreadUser): ByteThread {
    const { workerUrl, idleTimeoutMs = IDLE_TIMEOUT_MS[isConnection(user) ? 'connections' : 'bodies'] } = this.#options;
    // V8 does not count the thread's pool, which stays resident until the event loop's views are collected.
    const onIdle = (): void => void this.#stop(thread).then(() => setImmediate(requestMajorCollection));
    const thread = new ByteThread(workerUrl, idleTimeoutMs, onIdle);
    this.#threads.add(thread);
    return thread;
  }

  #stop(thread: ByteThread): Promise<void> {
    this.#threads.delete(thread);
    return thread.stop();
  }
}

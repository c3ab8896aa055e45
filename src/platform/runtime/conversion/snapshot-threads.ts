/** Runs snapshot-worker.ts. A thread takes 20 MiB, so all drives share one unless it is stuck on a slow drive. */
import { extname } from 'node:path';
import { Worker } from 'node:worker_threads';
import type { SnapshotReply, SnapshotRequest } from './snapshot-worker.ts';

const WORKER_URL = new URL(`./snapshot-worker${extname(import.meta.url)}`, import.meta.url);
const STALL_MS = 2_000;
const IDLE_MS = 5_000;

interface Job {
  readonly root: string;
  readonly request: SnapshotRequest;
  readonly resolve: (reply: SnapshotReply) => void;
}

interface Thread {
  readonly worker: Worker;
  job: Job | null;
  isStalled: boolean;
  timer?: NodeJS.Timeout;
}

export class SnapshotThreads {
  readonly #workerUrl: URL;
  readonly #stallMs: number;
  readonly #threads = new Set<Thread>();
  readonly #queue: Job[] = [];

  constructor(workerUrl = WORKER_URL, stallMs = STALL_MS) {
    this.#workerUrl = workerUrl;
    this.#stallMs = stallMs;
  }

  /** Runs one request for each root at a time. Returns no snapshots if the thread fails. */
  run(root: string, request: SnapshotRequest): Promise<SnapshotReply> {
    return new Promise((resolve) => {
      this.#queue.push({ root, request, resolve });
      this.#dispatch();
    });
  }

  #dispatch(): void {
    for (const job of [...this.#queue]) {
      const threads = [...this.#threads];
      const idle = threads.find((thread) => thread.job === null);
      if (idle === undefined && !threads.every(({ isStalled }) => isStalled)) return;
      if (threads.some((thread) => thread.job?.root === job.root)) continue;
      this.#queue.splice(this.#queue.indexOf(job), 1);
      try {
        this.#assign(idle ?? this.#start(), job);
      } catch {
        job.resolve([]);
      }
    }
  }

  #assign(thread: Thread, job: Job | null): void {
    Object.assign(thread, { job, isStalled: false });
    clearTimeout(thread.timer);
    if (job === null) {
      thread.worker.unref();
      thread.timer = setTimeout(() => this.#stop(thread), IDLE_MS).unref();
      return;
    }
    thread.worker.ref();
    thread.worker.postMessage(job.request);
    thread.timer = setTimeout(() => {
      thread.isStalled = true;
      this.#dispatch();
    }, this.#stallMs).unref();
  }

  #start(): Thread {
    const thread: Thread = { worker: new Worker(this.#workerUrl, { name: 'snapshot' }), job: null, isStalled: false };
    thread.worker
      .on('message', (reply: SnapshotReply) => {
        thread.job?.resolve(reply);
        this.#assign(thread, null);
        this.#dispatch();
      })
      .on('error', () => this.#stop(thread));
    this.#threads.add(thread);
    return thread;
  }

  #stop(thread: Thread): void {
    this.#threads.delete(thread);
    clearTimeout(thread.timer);
    thread.job?.resolve([]);
    void thread.worker.terminate();
    this.#dispatch();
  }
}

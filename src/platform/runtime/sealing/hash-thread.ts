/** One worker thread, which seals any number of uploads and decodes any number of shards. */
import { Worker } from 'node:worker_threads';
import type { ShardSpec } from '../../../common/domain/bodies/erasure-code.ts';
import type { SealPlan } from '../../../common/domain/bodies/seal-plan.ts';
import type { DecoderStream, Sealer } from '../../../common/ports/sealers.ts';
import { ThreadDecoders, type StripeReply } from './thread-decoders.ts';
import { ThreadSealers } from './thread-sealers.ts';
import type { SealerReply } from './worker-sealers.ts';

export interface HashThreadOptions {
  readonly workerUrl: URL;
  readonly idleTimeoutMs: number;
  /** Called once the thread has had no stream for `idleTimeoutMs`. */
  readonly onIdle: () => void;
  readonly onFailure: (error: unknown) => void;
}

export class HashThread {
  readonly #worker: Worker;
  readonly #idleTimer: NodeJS.Timeout;
  readonly #sealers: ThreadSealers;
  readonly #decoders: ThreadDecoders;

  /** @throws If the thread cannot be created. */
  constructor({ workerUrl, idleTimeoutMs, onIdle, onFailure }: HashThreadOptions) {
    this.#worker = new Worker(workerUrl, { name: 'hash' })
      .on('message', (reply: SealerReply | StripeReply) =>
        'decoderId' in reply ? this.#decoders.onReply(reply) : this.#sealers.onReply(reply),
      )
      .on('messageerror', onFailure)
      .on('error', onFailure);
    this.#sealers = new ThreadSealers(this.#worker, () => this.#unrefIfIdle());
    this.#decoders = new ThreadDecoders(this.#worker, () => this.#unrefIfIdle());
    this.#idleTimer = setTimeout(() => {
      if (this.streamCount === 0) onIdle();
    }, idleTimeoutMs).unref();
  }

  get streamCount(): number {
    return this.#sealers.size + this.#decoders.size;
  }

  /** Must not be called after `stop`. */
  openSealer(plan: SealPlan): Sealer {
    this.#worker.ref();
    return this.#sealers.open(plan);
  }

  /** Must not be called after `stop`. */
  openDecoder(spec: ShardSpec): DecoderStream {
    this.#worker.ref();
    return this.#decoders.open(spec);
  }

  /** Terminates the thread, which fails its open streams. */
  async stop(): Promise<void> {
    this.#worker.removeAllListeners('message');
    this.#sealers.stop();
    this.#decoders.stop();
    clearTimeout(this.#idleTimer);
    await this.#worker.terminate();
  }

  #unrefIfIdle(): void {
    if (this.streamCount > 0) return;
    this.#worker.unref();
    this.#idleTimer.refresh();
  }
}

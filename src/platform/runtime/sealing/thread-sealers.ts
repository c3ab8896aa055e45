/**
 * The main thread's end of the sealers that run on a thread of hash-thread.ts. Input is copied into buffers that are
 * transferred to the worker and back. Each sealer may always have one in flight, so none can starve another.
 */
import type { Worker } from 'node:worker_threads';
import { freeBody, freeBuffer, importChunk } from '../../../common/domain/bodies/body-memory.ts';
import type {
  PlaintextSummary,
  SealedStripe,
  SealPlan,
  StoredSummary,
} from '../../../common/domain/bodies/seal-plan.ts';
import { assertDefined } from '../../../common/domain/errors/assert.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../../common/domain/errors/model-error.ts';
import { CHUNK_BYTES } from '../../../common/domain/limits.ts';
import { rememberChecksums } from '../../../common/encoding/checksum.ts';
import type { Sealer } from '../../../common/ports/sealers.ts';
import type { InputReply, SealerReply, SealerRequest } from './worker-sealers.ts';

const INPUT_BYTES = CHUNK_BYTES;
/** Also bounds the stripes that wait for an upload whose replicas have stalled. */
const MAX_INPUTS_PER_SEALER = 6;
/** With this many in flight, the worker has about 10 ms of work. It also bounds the buffers that are kept for reuse. */
const MAX_INPUTS_PER_THREAD = 16;

/** What the sealers of one thread share. */
interface Link {
  readonly worker: Worker;
  readonly freeBuffers: ArrayBuffer[];
  inputsInFlight: number;
  readonly onClose: (sealerId: number) => void;
}

export class ThreadSealers {
  readonly #link: Link;
  readonly #sealers = new Map<number, ThreadSealer>();
  #pool: ArrayBufferLike | null = null;
  #nextId = 0;

  constructor(worker: Worker, onClose: () => void) {
    const remove = (sealerId: number): void => {
      if (this.#sealers.delete(sealerId)) onClose();
    };
    this.#link = { worker, freeBuffers: [], inputsInFlight: 0, onClose: remove };
  }

  get size(): number {
    return this.#sealers.size;
  }

  open(plan: SealPlan): Sealer {
    const sealerId = this.#nextId++;
    const sealer = new ThreadSealer(this.#link, sealerId);
    this.#sealers.set(sealerId, sealer);
    this.#link.worker.postMessage({ sealerId, kind: 'open', plan } satisfies SealerRequest);
    return sealer;
  }

  onReply(reply: SealerReply): void {
    const sealer = this.#sealers.get(reply.sealerId);
    if (reply.kind === 'pool') this.#pool = reply.pool;
    else if (reply.kind === 'finished') sealer?.onFinished(reply.plaintext);
    else {
      this.#link.inputsInFlight--;
      recycle(this.#link, reply.buffer);
      const stripes = reply.stripes.map((stripe) =>
        stripe.map(({ chunk, checksums }) => rememberChecksums(importChunk(this.#pool, chunk), checksums)),
      );
      if (sealer === undefined) stripes.flat().forEach(freeBody);
      else sealer.onSealed(reply, stripes);
    }
  }

  /** Fails the open sealers. */
  stop(): void {
    for (const sealer of this.#sealers.values()) sealer.abort();
    this.#pool = null;
    for (const buffer of this.#link.freeBuffers.splice(0)) freeBuffer(new Uint8Array(buffer));
  }
}

class ThreadSealer implements Sealer {
  byteCount = 0;
  readonly #link: Link;
  readonly #id: number;
  #input: Buffer<ArrayBuffer> | null = null;
  #inputBytes = 0;
  #inputsInFlight = 0;
  readonly #stripes: SealedStripe[] = [];
  #stored: StoredSummary | undefined;
  #plaintext: PlaintextSummary | undefined;
  #error: Error | null = null;
  #wake: (() => void) | null = null;

  constructor(link: Link, id: number) {
    this.#link = link;
    this.#id = id;
  }

  async push(bytes: Buffer): Promise<number> {
    for (let offset = 0; offset < bytes.length;) {
      if (this.#error !== null) throw this.#error;
      const copied = bytes.copy(this.#getInput(), this.#inputBytes, offset);
      offset += copied;
      if ((this.#inputBytes += copied) === INPUT_BYTES) await this.#sendInput(false);
    }
    return bytes.length;
  }

  take(): SealedStripe[] {
    return this.#stripes.splice(0);
  }

  async end(): Promise<StoredSummary> {
    await this.#sendInput(true);
    await this.#waitUntil(() => this.#stored !== undefined);
    return assertDefined(this.#stored, 'the stored summary');
  }

  async finish(): Promise<PlaintextSummary> {
    await this.#waitUntil(() => this.#plaintext !== undefined);
    return assertDefined(this.#plaintext, 'the plaintext summary');
  }

  abort(): void {
    this.#fail(new DhtError('DHT_ERR_INTERNAL', 'the upload could not be hashed and was not stored'));
  }

  onSealed({ byteCount = this.byteCount, stored, error }: InputReply, stripes: readonly SealedStripe[]): void {
    this.#inputsInFlight--;
    this.#stripes.push(...stripes);
    this.byteCount = byteCount;
    this.#stored = stored;
    if (error !== undefined) this.#fail(new ModelError(error.code, error.message));
    this.#wake?.();
  }

  onFinished(plaintext: PlaintextSummary): void {
    this.#plaintext = plaintext;
    this.#link.onClose(this.#id);
    this.#wake?.();
  }

  #fail(error: Error): void {
    if (this.#error !== null) return;
    this.#error = error;
    this.take().flat().forEach(freeBody);
    if (this.#input !== null) recycle(this.#link, this.#input.buffer);
    this.#input = null;
    this.#link.worker.postMessage({ sealerId: this.#id, kind: 'abort' } satisfies SealerRequest);
    this.#link.onClose(this.#id);
    this.#wake?.();
  }

  #getInput(): Buffer<ArrayBuffer> {
    return (this.#input ??= Buffer.from(this.#link.freeBuffers.pop() ?? new ArrayBuffer(INPUT_BYTES)));
  }

  async #sendInput(isEnd: boolean): Promise<void> {
    const link = this.#link;
    const getLimit = (): number => (link.inputsInFlight < MAX_INPUTS_PER_THREAD ? MAX_INPUTS_PER_SEALER : 1);
    await this.#waitUntil(() => this.#inputsInFlight < getLimit());
    const { buffer } = this.#getInput();
    const request: SealerRequest = { sealerId: this.#id, kind: 'input', buffer, length: this.#inputBytes, isEnd };
    link.worker.postMessage(request, [buffer]);
    link.inputsInFlight++;
    this.#inputsInFlight++;
    this.#input = null;
    this.#inputBytes = 0;
  }

  async #waitUntil(isDone: () => boolean): Promise<void> {
    while (this.#error === null && !isDone())
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    if (this.#error !== null) throw this.#error;
  }
}

function recycle({ freeBuffers }: Link, buffer: ArrayBuffer): void {
  if (freeBuffers.length < MAX_INPUTS_PER_THREAD) freeBuffers.push(buffer);
  else freeBuffer(new Uint8Array(buffer));
}

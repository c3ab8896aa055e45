/**
 * One worker thread, which hashes, verifies or encrypts any number of streams.
 *
 * The bytes of all streams are copied into the same batches, in order of arrival. A stream therefore needs no setup and
 * no input buffer of its own, and none can starve another. Each batch is transferred to the worker and back, so the
 * threads share no memory and a reused buffer cannot corrupt a digest.
 */
import { Worker } from 'node:worker_threads';
import { freeBuffer } from '../../../common/domain/bodies/body-memory.ts';
import type {
  ChunkSignature,
  ChunkSigningContext,
  DigestAlgorithm,
  Digests,
} from '../../../common/domain/bodies/digests.ts';
import type { ShardSpec } from '../../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { PLAINTEXT_CHUNK_BYTES } from '../../../common/encoding/chunk-encryptor.ts';
import type {
  DecoderStream,
  DigestStream,
  EncryptorStream,
  VerifierStream,
} from '../../../common/ports/digest-workers.ts';
import type { Batch, BatchReply, StreamResult, StreamSpec } from './digest-worker.ts';
import { ThreadDecoders, type StripeReply } from './thread-decoders.ts';

const BATCH_BYTES = 512 * 1024;
/** A thread buffers at most 4 MiB, which takes about 10 ms to hash. */
const MAX_BATCHES = 8;
/** The client chooses the sizes of its chunks, and so could fill a batch with one-byte segments. */
const MAX_BATCH_SEGMENTS = 256;
/**
 * Limits the ciphertext that a stalled upload retains. It exceeds one batch plus the chunk that the worker holds back,
 * so a stream that waits always has a batch in flight.
 */
const MAX_ENCRYPTING_BYTES = 2 * BATCH_BYTES;
const EMPTY = new Uint8Array(0);

export interface DigestThreadOptions {
  readonly workerUrl: URL;
  readonly idleTimeoutMs: number;
  /** Called once the thread has had no stream for `idleTimeoutMs`. */
  readonly onIdle: () => void;
  readonly onFailure: (error: unknown) => void;
}

interface Stream {
  readonly id: number;
  readonly spec: StreamSpec;
  /** Resolves to null if the thread stopped. */
  readonly result: PromiseWithResolvers<StreamResult | null>;
  isEnded: boolean;
  hasMismatch: boolean;
  /** Chunks that the worker has returned and the caller has not taken. */
  readonly ciphertext: Buffer[];
  /** Called when ciphertext arrives or the stream ends. */
  wake: (() => void) | null;
}

/** Bytes that wait for space in a batch. */
interface PendingWrite {
  readonly stream: Stream;
  bytes: Uint8Array;
  readonly signature?: ChunkSignature | undefined;
  /** Null for the write that ends the stream. */
  readonly copied: Pick<PromiseWithResolvers<void>, 'resolve' | 'reject'> | null;
}

export class DigestThread {
  readonly #worker: Worker;
  readonly #idleTimer: NodeJS.Timeout;
  /** The streams for which the worker has not yet returned a result. */
  readonly #streams = new Map<number, Stream>();
  readonly #decoders: ThreadDecoders;
  #nextStreamId = 0;
  /** At most one per stream. */
  readonly #writes: PendingWrite[] = [];
  readonly #freeBuffers: ArrayBuffer[] = [];
  #batch: Batch | null = null;
  #filledBytes = 0;
  #hasLastSegment = false;
  #batchesInFlight = 0;

  /** @throws If the thread cannot be created. */
  constructor({ workerUrl, idleTimeoutMs, onIdle, onFailure }: DigestThreadOptions) {
    this.#worker = new Worker(workerUrl, { name: 'digest' })
      .on('message', (reply: BatchReply | StripeReply) =>
        'decoderId' in reply ? this.#decoders.onReply(reply) : this.#onReply(reply),
      )
      .on('messageerror', onFailure)
      .on('error', onFailure);
    this.#decoders = new ThreadDecoders(this.#worker, () => this.#unrefIfIdle());
    this.#idleTimer = setTimeout(() => {
      if (this.streamCount === 0) onIdle();
    }, idleTimeoutMs).unref();
  }

  get streamCount(): number {
    return this.#streams.size + this.#decoders.size;
  }

  /** Must not be called after `stop`. */
  open(algorithms: readonly DigestAlgorithm[]): DigestStream {
    const stream = this.#openStream({ kind: 'hash', algorithms });
    return {
      update: (bytes) => this.#write(stream, bytes),
      finish: async () => (await this.#finish(stream)) as Digests,
      close: () => this.#end(stream),
    };
  }

  /** Must not be called after `stop`. */
  openVerifier(context: ChunkSigningContext): VerifierStream {
    const stream = this.#openStream({ kind: 'verify', context });
    return {
      update: (bytes, signature) => this.#write(stream, bytes, signature).then(() => !stream.hasMismatch),
      finish: async () => (await this.#finish(stream)) === true,
      close: () => this.#end(stream),
    };
  }

  /** Must not be called after `stop`. */
  openEncryptor(key: Uint8Array, algorithms: readonly DigestAlgorithm[]): EncryptorStream {
    const stream = this.#openStream({ kind: 'encrypt', key, algorithms });
    let encryptingBytes = 0;
    return {
      update: async (bytes) => {
        encryptingBytes += bytes.length;
        await this.#write(stream, bytes);
        while (encryptingBytes - stream.ciphertext.length * PLAINTEXT_CHUNK_BYTES > MAX_ENCRYPTING_BYTES) {
          if (stream.isEnded) throw createHashingError();
          await new Promise<void>((resolve) => {
            stream.wake = resolve;
          });
        }
        encryptingBytes -= stream.ciphertext.length * PLAINTEXT_CHUNK_BYTES;
        return stream.ciphertext.splice(0);
      },
      finish: async () => {
        const digests = (await this.#finish(stream)) as Digests;
        return { chunks: stream.ciphertext.splice(0), digests };
      },
      close: () => this.#end(stream),
    };
  }

  /** Must not be called after `stop`. */
  openDecoder(spec: ShardSpec): DecoderStream {
    this.#worker.ref();
    return this.#decoders.open(spec);
  }

  /** Terminates the thread, which fails its open streams. */
  async stop(): Promise<void> {
    clearTimeout(this.#idleTimer);
    this.#worker.removeAllListeners('message');
    this.#decoders.stop();
    for (const { copied } of this.#writes.splice(0)) copied?.reject(createHashingError());
    for (const stream of this.#streams.values()) {
      stream.isEnded = true;
      stream.wake?.();
      stream.result.resolve(null);
    }
    for (const buffer of this.#freeBuffers.splice(0)) freeBuffer(new Uint8Array(buffer));
    await this.#worker.terminate();
  }

  #openStream(spec: StreamSpec): Stream {
    const id = this.#nextStreamId++;
    const stream: Stream = {
      id,
      spec,
      result: Promise.withResolvers(),
      isEnded: false,
      hasMismatch: false,
      ciphertext: [],
      wake: null,
    };
    if (this.#streams.size === 0) this.#worker.ref();
    this.#streams.set(id, stream);
    return stream;
  }

  #write(stream: Stream, bytes: Uint8Array, signature?: ChunkSignature): Promise<void> {
    return new Promise((resolve, reject) => {
      if (stream.isEnded) throw createHashingError();
      this.#writes.push({ stream, bytes, signature, copied: { resolve, reject } });
      this.#fillBatches();
    });
  }

  async #finish(stream: Stream): Promise<StreamResult> {
    if (stream.isEnded) throw createHashingError();
    this.#end(stream);
    const result = await stream.result.promise;
    if (result === null) throw createHashingError();
    return result;
  }

  /** An aborted stream ends like any other, so that the worker drops its state. */
  #end(stream: Stream): void {
    if (stream.isEnded) return;
    stream.isEnded = true;
    stream.wake?.();
    const index = this.#writes.findIndex((write) => write.stream === stream);
    if (index >= 0) {
      this.#writes.splice(index, 1)[0]?.copied?.reject(createHashingError());
      // The worker's digests lack those bytes.
      stream.result.resolve(null);
    }
    this.#writes.push({ stream, bytes: EMPTY, copied: null });
    this.#fillBatches();
  }

  #fillBatches(): void {
    while (this.#writes[0] !== undefined && this.#batchesInFlight < MAX_BATCHES) {
      const write = this.#writes[0];
      const { stream, bytes, copied } = write;
      const batch = (this.#batch ??= { buffer: this.#freeBuffers.pop() ?? new ArrayBuffer(BATCH_BYTES), segments: [] });
      const length = Math.min(bytes.length, BATCH_BYTES - this.#filledBytes);
      const isLast = copied === null;
      new Uint8Array(batch.buffer).set(length === bytes.length ? bytes : bytes.subarray(0, length), this.#filledBytes);
      const signature = length === bytes.length ? write.signature : undefined;
      batch.segments.push({ streamId: stream.id, spec: stream.spec, length, signature, isLast });
      this.#filledBytes += length;
      this.#hasLastSegment ||= isLast;
      if (length < bytes.length) write.bytes = bytes.subarray(length);
      else this.#writes.shift()?.copied?.resolve();
      if (this.#filledBytes === BATCH_BYTES || batch.segments.length === MAX_BATCH_SEGMENTS) this.#sendBatch();
    }
    // A caller waits for this batch. If the worker has a backlog, sending it before it is full would gain nothing.
    if (this.#hasLastSegment && this.#batchesInFlight < MAX_BATCHES / 2) this.#sendBatch();
  }

  #sendBatch(): void {
    if (this.#batch === null) return;
    this.#worker.postMessage(this.#batch, [this.#batch.buffer]);
    this.#batchesInFlight++;
    this.#batch = null;
    this.#filledBytes = 0;
    this.#hasLastSegment = false;
  }

  #onReply({ buffer, results, mismatches, ciphertexts }: BatchReply): void {
    this.#batchesInFlight--;
    this.#freeBuffers.push(buffer);
    for (const streamId of mismatches) {
      const stream = this.#streams.get(streamId);
      if (stream !== undefined) stream.hasMismatch = true;
    }
    for (const [streamId, chunk] of ciphertexts) {
      const stream = this.#streams.get(streamId);
      stream?.ciphertext.push(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length));
      stream?.wake?.();
    }
    for (const [streamId, result] of results) {
      this.#streams.get(streamId)?.result.resolve(result);
      this.#streams.delete(streamId);
    }
    this.#fillBatches();
    this.#unrefIfIdle();
  }

  #unrefIfIdle(): void {
    if (this.streamCount > 0) return;
    this.#worker.unref();
    this.#idleTimer.refresh();
  }
}

function createHashingError(): DhtError {
  return new DhtError('DHT_ERR_INTERNAL', 'the upload could not be hashed and was not stored');
}

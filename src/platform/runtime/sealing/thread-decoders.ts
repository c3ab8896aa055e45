/**
 * Both ends of the shard decoders that run on a thread of hash-thread.ts. Each stripe is copied into a buffer that is
 * transferred to the worker, and returns with the shard's cell behind the others.
 */
import type { Worker } from 'node:worker_threads';
import { freeBuffer } from '../../../common/domain/bodies/body-memory.ts';
import type { ShardSpec } from '../../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { CHUNK_BYTES } from '../../../common/domain/limits.ts';
import { checkCodec, type Cell } from '../../../common/encoding/reed-solomon.ts';
import { ShardDecoder } from '../../../common/encoding/shard-decoder.ts';
import type { DecoderStream } from '../../../common/ports/sealers.ts';

interface Stripe {
  readonly spec: ShardSpec;
  /** The shard number of each cell in `buffer`. */
  readonly indexes: readonly number[];
  readonly cellBytes: number;
  readonly buffer: ArrayBuffer;
}

export interface DecoderRequest {
  readonly decoderId: number;
  /** Null closes the decoder. */
  readonly stripe: Stripe | null;
}

export interface StripeReply {
  readonly decoderId: number;
  readonly buffer: ArrayBuffer;
  readonly isIntact: boolean;
}

export class ThreadDecoders {
  readonly #worker: Worker;
  readonly #onClose: () => void;
  /** The open decoders, each with the receiver of its next reply. That gets null if none will come. */
  readonly #decoders = new Map<number, ((reply: StripeReply | null) => void) | null>();
  /** At most as many as stripes have been in flight together. */
  readonly #freeBuffers: ArrayBuffer[] = [];
  #nextId = 0;

  constructor(worker: Worker, onClose: () => void) {
    this.#worker = worker;
    this.#onClose = onClose;
  }

  get size(): number {
    return this.#decoders.size;
  }

  open(spec: ShardSpec): DecoderStream {
    const decoderId = this.#nextId++;
    this.#decoders.set(decoderId, null);
    return {
      decode: (cells, output) => this.#decode(decoderId, spec, cells, output),
      close: () => {
        this.#decoders.get(decoderId)?.(null);
        if (!this.#decoders.delete(decoderId)) return;
        this.#worker.postMessage({ decoderId, stripe: null } satisfies DecoderRequest);
        this.#onClose();
      },
    };
  }

  onReply(reply: StripeReply): void {
    this.#decoders.get(reply.decoderId)?.(reply);
  }

  stop(): void {
    for (const receive of this.#decoders.values()) receive?.(null);
    this.#decoders.clear();
    for (const buffer of this.#freeBuffers.splice(0)) freeBuffer(new Uint8Array(buffer));
  }

  async #decode(decoderId: number, spec: ShardSpec, cells: readonly Cell[], output: Buffer): Promise<boolean> {
    if (!this.#decoders.has(decoderId)) throw createDecodingError();
    const cellBytes = output.length;
    const buffer = this.#takeBuffer((cells.length + 1) * Math.max(cellBytes, CHUNK_BYTES));
    for (const [i, { bytes }] of cells.entries()) getCell(buffer, i, cellBytes).set(bytes);
    const stripe = { spec, indexes: cells.map(({ index }) => index), cellBytes, buffer };
    this.#worker.postMessage({ decoderId, stripe } satisfies DecoderRequest, [buffer]);
    const reply = await new Promise<StripeReply | null>((resolve) => {
      this.#decoders.set(decoderId, resolve);
    });
    if (reply === null) throw createDecodingError();
    output.set(getCell(reply.buffer, cells.length, cellBytes));
    this.#freeBuffers.push(reply.buffer);
    return reply.isIntact;
  }

  #takeBuffer(bytes: number): ArrayBuffer {
    const buffer = this.#freeBuffers.pop();
    return buffer !== undefined && buffer.byteLength >= bytes ? buffer : new ArrayBuffer(bytes);
  }
}

const workerDecoders = new Map<number, ShardDecoder>();
let isCodecChecked = false;

/** Runs in the worker. Returns null if the request has no reply. */
export function handleDecoderRequest({ decoderId, stripe }: DecoderRequest): StripeReply | null {
  if (stripe === null) {
    workerDecoders.delete(decoderId);
    return null;
  }
  // Each thread has its own kernel.
  if (!isCodecChecked) checkCodec();
  isCodecChecked = true;
  const { spec, indexes, cellBytes, buffer } = stripe;
  const decoder = workerDecoders.get(decoderId) ?? new ShardDecoder(spec);
  workerDecoders.set(decoderId, decoder);
  const cells = indexes.map((index, i) => ({ index, bytes: getCell(buffer, i, cellBytes) }));
  return { decoderId, buffer, isIntact: decoder.decode(cells, getCell(buffer, indexes.length, cellBytes)) };
}

function getCell(buffer: ArrayBuffer, position: number, cellBytes: number): Buffer {
  return Buffer.from(buffer, position * cellBytes, cellBytes);
}

function createDecodingError(): DhtError {
  return new DhtError('DHT_ERR_INTERNAL', 'the shard could not be decoded');
}

/**
 * Drives a sealer: reads a source as far as its consumer needs stripes, and so passes backpressure to the client.
 *
 * The request knows the encoding, the digests and the key, but only the coordinator knows the shape of the stripes. So
 * the sealer starts when that calls `open`. Any other consumer reads the stored bytes as a plain `BodySource`.
 */
import { freeBody } from '../domain/bodies/body-memory.ts';
import type {
  PlaintextSummary,
  SealedStripe,
  SealRequest,
  StoredSummary,
  StripeShape,
} from '../domain/bodies/seal-plan.ts';
import { assert, assertDefined } from '../domain/errors/assert.ts';
import { CHUNK_BYTES } from '../domain/limits.ts';
import type { BodySource } from '../domain/registers/object-operation.ts';
import { getCiphertextSize } from '../encoding/chunk-cipher.ts';
import type { Sealer, Sealers } from '../ports/sealers.ts';
import { BodySealer } from './body-sealer.ts';

/** The declared size comes from the source. By default, the bytes are neither decoded, hashed nor encrypted. */
export interface SealOptions extends Partial<Omit<SealRequest, 'size'>> {
  readonly sealers?: Sealers | undefined;
  /** Yields to the event loop, given the bytes of very small aws-chunked chunks that remain to be decoded. */
  readonly pace?: ((restBytes: number) => Promise<void>) | undefined;
  /** Receives each increase of `Sealer.byteCount`, before those bytes are handed out. A rejection fails the read. */
  readonly onPlaintext?: ((bytes: number) => Promise<void>) | undefined;
}

const PLAIN_CHUNKS: StripeShape = { dataShards: 1, parityIndexes: [], cellBytes: CHUNK_BYTES, needsChecksums: false };

export class SealedSource implements BodySource {
  /** Of the stored bytes. */
  readonly size: number | null;
  readonly free = freeBody;
  /** The error with which a read rejected, if any. */
  error: Error | null = null;
  readonly #source: BodySource;
  readonly #options: SealOptions;
  #sealer: Sealer | null = null;
  /** The source's latest chunk, until the sealer has consumed it. */
  #input: Buffer | null = null;
  #inputOffset = 0;
  #reportedBytes = 0;
  #stripes: SealedStripe[] = [];
  #end: { readonly stored: StoredSummary; readonly plaintext: Promise<PlaintextSummary> } | null = null;

  /** The caller must call `close`. */
  constructor(source: BodySource, options: SealOptions) {
    const size = source.size ?? null;
    this.size = size !== null && options.key ? getCiphertextSize(size) : size;
    this.#source = source;
    this.#options = options;
  }

  /** Whether it is already known that the next read returns null. */
  get isDrained(): boolean {
    return this.#end !== null && this.#stripes.length === 0;
  }

  /** Available after the last read. */
  get stored(): StoredSummary {
    return assertDefined(this.#end?.stored, 'the end of the body');
  }

  /** Available after the last read. It may resolve later, and rejects if the sealer's thread fails. */
  get plaintext(): Promise<PlaintextSummary> {
    return assertDefined(this.#end?.plaintext, 'the end of the body');
  }

  readonly getDigest = (): string =>
    assertDefined(this.stored.digest ?? this.#source.getDigest?.(), 'the digest of the stored bytes');

  open(shape: StripeShape): void {
    assert(this.#sealer === null, 'a body is sealed once');
    const { awsChunked = null, algorithms = [], key = null, storedAlgorithm = null, sealers } = this.#options;
    const plan = { size: this.#source.size ?? null, awsChunked, algorithms, key, storedAlgorithm, ...shape };
    this.#sealer = sealers?.open(plan) ?? new BodySealer(plan);
  }

  /** Follows `open`. Returns null at the end. Rejects with the source's error or the sealer's. */
  async nextStripe(): Promise<SealedStripe | null> {
    const sealer = assertDefined(this.#sealer, 'the sealer');
    try {
      while (this.#stripes.length === 0 && this.#end === null) {
        await this.#advance(sealer);
        this.#stripes = sealer.take();
      }
    } catch (error) {
      this.error = error as Error;
      throw error;
    }
    return this.#stripes.shift() ?? null;
  }

  async next(): Promise<Buffer | null> {
    if (this.#sealer === null) this.open(PLAIN_CHUNKS);
    return (await this.nextStripe())?.[0] ?? null;
  }

  /** Frees what has not been read. A body that has ended still gets its `plaintext`. No read may be pending. */
  close(): void {
    if (this.#end === null) this.#sealer?.abort();
    for (const cell of this.#stripes.splice(0).flat()) freeBody(cell);
  }

  /** Passes on at most one chunk of input, which bounds both the time and the stripes of a step. */
  async #advance(sealer: Sealer): Promise<void> {
    const input = (this.#input ??= await this.#source.next());
    if (input === null) {
      const stored = await sealer.end();
      const plaintext = Promise.resolve(sealer.finish());
      // If the upload fails, it is never requested.
      plaintext.catch(() => undefined);
      this.#end = { stored, plaintext };
      return;
    }
    const { pace, onPlaintext } = this.#options;
    const bytes = input.subarray(this.#inputOffset, this.#inputOffset + CHUNK_BYTES);
    const consumed = await sealer.push(bytes);
    if (consumed < bytes.length) await pace?.(bytes.length - consumed);
    if ((this.#inputOffset += consumed) === input.length) {
      this.#input = null;
      this.#inputOffset = 0;
      this.#source.free?.(input);
    }
    const addedBytes = sealer.byteCount - this.#reportedBytes;
    this.#reportedBytes += addedBytes;
    if (onPlaintext !== undefined) await onPlaintext(addedBytes);
  }
}

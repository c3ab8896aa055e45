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
  Sealing,
  SealProgress,
  SealRequest,
  StoredSummary,
  StripeShape,
} from '../domain/bodies/seal-plan.ts';
import { assert, assertDefined } from '../domain/errors/assert.ts';
import { CHUNK_BYTES } from '../domain/limits.ts';
import type { BodySource } from '../domain/registers/object-operation.ts';
import { getCiphertextSize } from '../encoding/chunk-cipher.ts';
import type { Sealers } from '../ports/byte-workers.ts';
import { SourceSealing } from './source-sealing.ts';

/** The declared size comes from the source. By default, the bytes are neither decoded, hashed nor encrypted. */
export interface SealOptions extends Partial<Omit<SealRequest, 'size'>> {
  readonly sealers?: Sealers | undefined;
  /** Receives each increase of the plaintext's length, before the bytes are handed out. A rejection fails the read. */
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
  #sealing: Sealing | null = null;
  #reportedBytes = 0;
  #stripes: SealedStripe[] = [];
  #end: SealProgress['end'] = null;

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

  /** Available after the last read. It may resolve later. */
  get plaintext(): Promise<PlaintextSummary> {
    return assertDefined(this.#end?.plaintext, 'the end of the body');
  }

  readonly getDigest = (): string =>
    assertDefined(this.stored.digest ?? this.#source.getDigest?.(), 'the digest of the stored bytes');

  open(shape: StripeShape): void {
    assert(this.#sealing === null, 'a body is sealed once');
    const { awsChunked = null, algorithms = [], key = null, storedAlgorithm = null, sealers } = this.#options;
    const plan = { size: this.#source.size ?? null, awsChunked, algorithms, key, storedAlgorithm, ...shape };
    const source = this.#source;
    this.#sealing = source.seal?.(plan) ?? sealers?.openSealing(source, plan) ?? new SourceSealing(source, plan);
  }

  /** Follows `open`. Returns null at the end. Rejects with the source's error or the sealer's. */
  async nextStripe(): Promise<SealedStripe | null> {
    const sealing = assertDefined(this.#sealing, 'the sealer');
    try {
      while (this.#stripes.length === 0 && this.#end === null) await this.#advance(sealing);
    } catch (error) {
      this.error = error as Error;
      for (const cell of this.#stripes.splice(0).flat()) freeBody(cell);
      throw error;
    }
    return this.#stripes.shift() ?? null;
  }

  async next(): Promise<Buffer | null> {
    if (this.#sealing === null) this.open(PLAIN_CHUNKS);
    return (await this.nextStripe())?.[0] ?? null;
  }

  /** Frees what has not been read. A body that has ended still gets its `plaintext`. No read may be pending. */
  close(): void {
    this.#sealing?.abort();
    for (const cell of this.#stripes.splice(0).flat()) freeBody(cell);
  }

  async #advance(sealing: Sealing): Promise<void> {
    const { stripes, plaintextBytes, end } = await sealing.advance();
    const { onPlaintext } = this.#options;
    const addedBytes = plaintextBytes - this.#reportedBytes;
    this.#reportedBytes = plaintextBytes;
    this.#stripes = stripes;
    if (onPlaintext !== undefined && (end === null || addedBytes > 0)) await onPlaintext(addedBytes);
    this.#end = end;
  }
}

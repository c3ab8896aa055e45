/**
 * Every pass that the coordinator makes over the bytes of a streamed body, in one synchronous class:
 *
 *   decode aws-chunked -> [hash the plaintext, encrypt] -> copy into cells -> hash -> encode parity -> checksum
 *
 * The passes after the copy work on whole cells, which are aligned and still in the processor's cache.
 * Source: docs/internals/erasure-coding.md#format.
 */
import { allocateCell, allocateChunk, freeBody, freeBuffer } from '../domain/bodies/body-memory.ts';
import { getShardSize } from '../domain/bodies/erasure-code.ts';
import type { PlaintextSummary, SealedStripe, SealPlan, StoredSummary } from '../domain/bodies/seal-plan.ts';
import { CHUNK_BYTES } from '../domain/limits.ts';
import { BodyHasher, getDigestHex } from '../encoding/body-digest.ts';
import { sumLengths } from '../encoding/bytes.ts';
import { getRunningChecksums } from '../encoding/checksum.ts';
import { createNonce, encryptChunk, PLAINTEXT_CHUNK_BYTES } from '../encoding/chunk-cipher.ts';
import { DigestSet } from '../encoding/digest-set.ts';
import { computeCell } from '../encoding/reed-solomon.ts';
import { AwsChunkedDecoder } from './aws-chunked.ts';
import { checkBodyLength } from './body-length.ts';
import { CellFiller } from './cell-filler.ts';
import { startMd5, type Md5 } from './md5-lanes.ts';

export class BodySealer {
  /** The plaintext bytes so far. */
  byteCount = 0;
  readonly #plan: SealPlan;
  readonly #decoder: AwsChunkedDecoder | null;
  readonly #md5: Md5 | null;
  /** The other digests of the plaintext, except for one that `#storedHasher` yields too. */
  readonly #digests: DigestSet;
  readonly #storedHasher: BodyHasher | null;
  /** Used only with a key. It waits until it is known whether it ends the body, which its last nonce states. */
  readonly #plaintext = new CellFiller(CHUNK_BYTES);
  #encryptedChunkCount = 0;
  readonly #stored: CellFiller;
  #storedBytes = 0;
  /** The data cells of the incomplete stripe. */
  #cells: Buffer[] = [];
  readonly #stripes: SealedStripe[] = [];

  constructor(plan: SealPlan) {
    const { awsChunked, algorithms, key, storedAlgorithm } = plan;
    this.#plan = plan;
    this.#decoder = awsChunked && new AwsChunkedDecoder(awsChunked.signing);
    this.#md5 = algorithms.includes('MD5') ? startMd5(plan.size) : null;
    this.#digests = new DigestSet(
      algorithms.filter((name) => name !== 'MD5' && (key !== null || name !== storedAlgorithm)),
    );
    this.#storedHasher = storedAlgorithm && BodyHasher.start(storedAlgorithm);
    this.#stored = new CellFiller(plan.cellBytes);
  }

  /**
   * Appends input, which the caller may free afterward, and may change unless it is a chunk of the pool.
   *
   * @returns The number of bytes consumed. If that is not all, push the rest after yielding to the event loop.
   * @throws ModelError IncompleteBody or SignatureDoesNotMatch. The caller must then abort.
   */
  push(bytes: Buffer): number {
    if (this.#decoder !== null) return this.#decoder.push(bytes, this.#appendPlaintext);
    this.#appendPlaintext(bytes);
    return bytes.length;
  }

  /** Returns the stripes that have been completed. They are unverified until `end` has returned. */
  take(): SealedStripe[] {
    return this.#stripes.splice(0);
  }

  /** Ends the input, which completes the last stripe. @throws ModelError IncompleteBody */
  end(): StoredSummary {
    this.#decoder?.end();
    checkBodyLength(this.byteCount, this.#plan.size, true);
    if (this.#plan.key !== null) this.#encrypt(this.#plan.key, true);
    if (!this.#stored.isEmpty) this.#completeCell();
    if (this.#cells.length > 0) this.#completeStripe(splitEvenly(this.#cells.splice(0), this.#plan.dataShards));
    return { size: this.#storedBytes, digest: this.#storedHasher?.digest() ?? null };
  }

  /** Follows `end`. It is a separate step so that the last of the MD5 can run while the replicas sync. */
  finish(): PlaintextSummary {
    const { key, storedAlgorithm } = this.#plan;
    const digests = { ...this.#digests.finish() };
    if (this.#md5 !== null) digests.MD5 = this.#md5.finish();
    if (key === null && storedAlgorithm !== null && this.#storedHasher !== null)
      digests[storedAlgorithm] = getDigestHex(this.#storedHasher.digest());
    return { size: this.byteCount, digests, trailers: this.#decoder?.trailers ?? new Map() };
  }

  /** Frees the cells that have not been taken. No other call may follow. */
  abort(): void {
    this.#md5?.abort();
    for (const filler of [this.#plaintext, this.#stored]) if (!filler.isEmpty) freeBody(filler.take());
    for (const cell of [...this.#cells.splice(0), ...this.take().flat()]) freeBody(cell);
  }

  readonly #appendPlaintext = (bytes: Buffer): void => {
    const { key, size } = this.#plan;
    checkBodyLength((this.byteCount += bytes.length), size, false);
    if (key === null) return this.#appendStored(bytes);
    for (let offset = 0; offset < bytes.length; offset += this.#plaintext.fill(bytes, offset))
      if (this.#plaintext.isFull) this.#encrypt(key, false);
  };

  #hashPlaintext(cell: Buffer): void {
    this.#digests.update(cell);
    this.#md5?.update(cell);
  }

  /** An empty body becomes one empty chunk with its tag. */
  #encrypt(key: Uint8Array, isEnd: boolean): void {
    const cell = this.#plaintext.take();
    let offset = 0;
    do {
      const plaintext = cell.subarray(offset, (offset += PLAINTEXT_CHUNK_BYTES));
      const nonce = createNonce(this.#encryptedChunkCount++, isEnd && offset >= cell.length);
      const [ciphertext, tag] = encryptChunk(key, nonce, plaintext);
      this.#appendStored(ciphertext);
      this.#appendStored(tag);
      freeBuffer(ciphertext);
    } while (offset < cell.length);
    this.#hashPlaintext(cell);
    freeBody(cell);
  }

  #appendStored(bytes: Buffer): void {
    for (let offset = 0; offset < bytes.length;) {
      offset += this.#stored.fill(bytes, offset);
      if (!this.#stored.isFull) continue;
      this.#completeCell();
      if (this.#cells.length === this.#plan.dataShards) this.#completeStripe(this.#cells.splice(0));
    }
  }

  #completeCell(): void {
    const cell = this.#stored.take();
    this.#storedBytes += cell.length;
    this.#storedHasher?.update(cell);
    if (this.#plan.key === null) this.#hashPlaintext(cell);
    this.#cells.push(cell);
  }

  #completeStripe(dataCells: readonly Buffer[]): void {
    const data = dataCells.map((bytes, index) => ({ index, bytes }));
    const cellBytes = (dataCells[0] as Buffer).length;
    const parity = this.#plan.parityIndexes.map((index) => computeCell(data, index, allocateCell(cellBytes)));
    const stripe = [...dataCells, ...parity];
    // The frames and the file find these in the cache of checksum.ts.
    if (this.#plan.needsChecksums) for (const cell of stripe) getRunningChecksums(cell);
    this.#stripes.push(stripe);
  }
}

/** Turns the chunks of the last stripe into `count` cells of equal length, padded with zeros, and frees them. */
function splitEvenly(chunks: readonly Buffer[], count: number): readonly Buffer[] {
  if (count === 1) return chunks;
  const cellBytes = getShardSize(sumLengths(chunks), count);
  // An unaligned copy within a worker's pool would be ten times slower than one that leaves the pool.
  const cells = Array.from({ length: count }, () => allocateChunk(cellBytes));
  let position = 0;
  for (const chunk of chunks) {
    for (let offset = 0; offset < chunk.length;) {
      const copied = chunk.copy(cells[Math.floor(position / cellBytes)] as Buffer, position % cellBytes, offset);
      offset += copied;
      position += copied;
    }
    freeBody(chunk);
  }
  for (const [i, cell] of cells.entries()) cell.fill(0, Math.max(0, Math.min(cellBytes, position - i * cellBytes)));
  return cells;
}

/**
 * The stored format of an encrypted body: the STREAM construction with AES-256-GCM. Each 64 KiB of plaintext becomes a
 * chunk of ciphertext followed by its 16-byte tag, and an empty body is one empty chunk. The nonce holds the chunk's
 * index and a flag that marks the final chunk, so reordering and truncation are detected like any other modification.
 * Nonces repeat between bodies, so a key must encrypt only one body.
 *
 * @see Hoang et al., "Online Authenticated-Encryption and its Nonce-Reuse Misuse-Resistance", section 7
 */
import { createDecipheriv } from 'node:crypto';
import { freeBuffer } from '../../common/domain/bodies/body-memory.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodyReader, BodySource, ByteRange } from '../../common/domain/registers/object-operation.ts';
import {
  CIPHER_ALGORITHM,
  countChunks,
  createNonce,
  encryptChunk,
  getCiphertextSize,
  PLAINTEXT_CHUNK_BYTES,
  TAG_BYTES,
} from '../../common/encoding/chunk-cipher.ts';

const CIPHERTEXT_CHUNK_BYTES = PLAINTEXT_CHUNK_BYTES + TAG_BYTES;

/** The inverse of `getCiphertextSize`. */
export function getPlaintextSize(size: number): number {
  return Math.max(0, size - countChunks(size, CIPHERTEXT_CHUNK_BYTES) * TAG_BYTES);
}

export function encryptBytes(key: Buffer, plaintext: Buffer): Buffer {
  return mapChunks(plaintext, PLAINTEXT_CHUNK_BYTES, (chunk, nonce) => encryptChunk(key, nonce, chunk));
}

/** @throws DhtError DHT_ERR_DATA_DAMAGED */
export function decryptBytes(key: Buffer, ciphertext: Buffer): Buffer {
  return mapChunks(ciphertext, CIPHERTEXT_CHUNK_BYTES, (chunk, nonce) => [decryptChunk(key, nonce, chunk)]);
}

/**
 * Reads a range of the plaintext. Only the chunks that overlap the range are fetched, and each is authenticated before
 * any of its bytes are returned. The reader rejects with DHT_ERR_DATA_DAMAGED otherwise.
 *
 * @param open - Opens a range of the ciphertext.
 * @param size - Length of the whole plaintext in bytes.
 */
export function decryptRange(
  key: Buffer,
  open: (range: ByteRange) => BodyReader,
  size: number,
  range: ByteRange,
): BodyReader {
  if (range.length === 0 && size > 0) return { next: () => Promise.resolve(null), cancel: () => undefined };
  return new DecryptingReader(key, open, size, range);
}

class DecryptingReader implements BodyReader {
  /** Left to the garbage collector, the plaintext of many concurrent downloads takes hundreds of MiB. */
  readonly free = freeBuffer;
  readonly #key: Buffer;
  readonly #size: number;
  readonly #range: ByteRange;
  readonly #reader: BodyReader;
  readonly #input: BufferedSource;
  readonly #endIndex: number;
  #index: number;
  #failure: Error | null = null;

  constructor(key: Buffer, open: (range: ByteRange) => BodyReader, size: number, range: ByteRange) {
    this.#key = key;
    this.#size = size;
    this.#range = range;
    this.#index = Math.floor(range.offset / PLAINTEXT_CHUNK_BYTES);
    this.#endIndex = countChunks(range.offset + range.length, PLAINTEXT_CHUNK_BYTES);
    const offset = this.#index * CIPHERTEXT_CHUNK_BYTES;
    const end = Math.min(this.#endIndex * CIPHERTEXT_CHUNK_BYTES, getCiphertextSize(size));
    this.#reader = open({ offset, length: end - offset });
    this.#input = new BufferedSource(this.#reader);
  }

  async next(): Promise<Buffer | null> {
    if (this.#failure !== null) throw this.#failure;
    if (this.#index === this.#endIndex) return null;
    try {
      const plaintext = await this.#readChunk(this.#index++);
      return plaintext.length === 0 ? null : plaintext;
    } catch (error) {
      throw this.#fail(error as Error);
    }
  }

  cancel(): void {
    this.#fail(new Error('The read was canceled.'));
  }

  async #readChunk(index: number): Promise<Buffer> {
    const start = index * PLAINTEXT_CHUNK_BYTES;
    const length = Math.min(PLAINTEXT_CHUNK_BYTES, this.#size - start);
    const chunk = await this.#input.read(length + TAG_BYTES);
    // Reading to the end lets the underlying reader release its resources.
    const isLast = index + 1 === this.#endIndex;
    if (chunk.length < length + TAG_BYTES || (isLast && !(await this.#input.isAtEnd()))) throw createTamperingError();
    const plaintext = decryptChunk(this.#key, createNonce(index, start + length === this.#size), chunk);
    if (isLast) this.#input.close();
    const { offset, length: rangeLength } = this.#range;
    return plaintext.subarray(Math.max(offset - start, 0), offset + rangeLength - start);
  }

  /** Returns the first failure, which every later `next` repeats, so that no chunk can be skipped. */
  #fail(error: Error): Error {
    if (this.#failure !== null) return this.#failure;
    this.#failure = error;
    this.#reader.cancel();
    this.#input.close();
    return error;
  }
}

/** Reads exact lengths from a source, whose chunks may have any length, and frees them once they are consumed. */
class BufferedSource {
  readonly #source: BodySource;
  #buffer = Buffer.alloc(0);
  #chunk: Buffer | null = null;
  #offset = 0;
  #isEnded = false;

  constructor(source: BodySource) {
    this.#source = source;
  }

  /** Returns `length` bytes, or fewer at the end. They are valid until the next `read` or `close`. */
  async read(length: number): Promise<Buffer> {
    if (this.#buffer.length < length) this.#buffer = Buffer.allocUnsafeSlow(length);
    let filled = 0;
    while (filled < length) {
      const chunk = await this.#peek();
      if (chunk === null) break;
      const copied = chunk.copy(this.#buffer, filled, this.#offset, this.#offset + length - filled);
      filled += copied;
      this.#offset += copied;
      if (this.#offset === chunk.length) this.#freeChunk();
    }
    return this.#buffer.subarray(0, filled);
  }

  async isAtEnd(): Promise<boolean> {
    return (await this.#peek()) === null;
  }

  /** Frees all memory. A pending `read` returns early. */
  close(): void {
    this.#isEnded = true;
    this.#freeChunk();
    freeBuffer(this.#buffer);
    this.#buffer = Buffer.alloc(0);
  }

  async #peek(): Promise<Buffer | null> {
    while (this.#chunk === null && !this.#isEnded) {
      this.#chunk = await this.#source.next();
      this.#isEnded ||= this.#chunk === null;
      if (this.#isEnded || this.#chunk?.length === 0) this.#freeChunk();
    }
    return this.#chunk;
  }

  #freeChunk(): void {
    if (this.#chunk !== null) this.#source.free?.(this.#chunk);
    this.#chunk = null;
    this.#offset = 0;
  }
}

function mapChunks(bytes: Buffer, chunkBytes: number, convert: (chunk: Buffer, nonce: Buffer) => Buffer[]): Buffer {
  const count = countChunks(bytes.length, chunkBytes);
  const chunks = Array.from({ length: count }, (_, i) =>
    convert(bytes.subarray(i * chunkBytes, (i + 1) * chunkBytes), createNonce(i, i === count - 1)),
  ).flat();
  if (chunks.length === 1) return chunks[0] as Buffer;
  const result = Buffer.concat(chunks);
  chunks.forEach(freeBuffer);
  return result;
}

function decryptChunk(key: Buffer, nonce: Buffer, chunk: Buffer): Buffer {
  if (chunk.length < TAG_BYTES) throw createTamperingError();
  const decipher = createDecipheriv(CIPHER_ALGORITHM, key, nonce, { authTagLength: TAG_BYTES });
  const plaintext = decipher.setAuthTag(chunk.subarray(-TAG_BYTES)).update(chunk.subarray(0, -TAG_BYTES));
  try {
    decipher.final();
  } catch {
    throw createTamperingError();
  }
  return plaintext;
}

function createTamperingError(): DhtError {
  return new DhtError('DHT_ERR_DATA_DAMAGED', 'The encrypted data failed authentication: it is corrupt or modified.');
}

/**
 * The stored format of an encrypted body: the STREAM construction with AES-256-GCM. Each 64 KiB of plaintext becomes a
 * chunk of ciphertext followed by its 16-byte tag, and an empty body is one empty chunk. The nonce holds the chunk's
 * index and a flag that marks the final chunk, so reordering and truncation are detected like any other modification.
 * Nonces repeat between bodies, so a key must encrypt only one body.
 *
 * @see Hoang et al., "Online Authenticated-Encryption and its Nonce-Reuse Misuse-Resistance", section 7
 */
import { createDecipheriv } from 'node:crypto';
import { allocateBuffer, allowMove, freeBody, freeBuffer } from '../../common/domain/bodies/body-memory.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodyReader, ByteRange } from '../../common/domain/registers/object-operation.ts';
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

/**
 * Returns one buffer for each buffer of the source, because a socket write for every chunk costs more than the
 * decryption. The plaintext replaces the ciphertext, which is freed at once, so the source's memory budget covers it.
 */
class DecryptingReader implements BodyReader {
  /** Left to the garbage collector, the plaintext of many concurrent downloads takes hundreds of MiB. */
  readonly free = freeBody;
  readonly #key: Buffer;
  readonly #size: number;
  readonly #range: ByteRange;
  readonly #reader: BodyReader;
  /** In the ciphertext. */
  readonly #end: number;
  #offset: number;
  /** Collects a chunk that spans several buffers of the source. */
  #splitChunk: Buffer | null = null;
  #failure: Error | null = null;

  constructor(key: Buffer, open: (range: ByteRange) => BodyReader, size: number, range: ByteRange) {
    this.#key = key;
    this.#size = size;
    this.#range = range;
    const endIndex = countChunks(range.offset + range.length, PLAINTEXT_CHUNK_BYTES);
    this.#offset = Math.floor(range.offset / PLAINTEXT_CHUNK_BYTES) * CIPHERTEXT_CHUNK_BYTES;
    this.#end = Math.min(endIndex * CIPHERTEXT_CHUNK_BYTES, getCiphertextSize(size));
    this.#reader = open({ offset: this.#offset, length: this.#end - this.#offset });
  }

  async next(): Promise<Buffer | null> {
    while (this.#failure === null) {
      let ciphertext: Buffer | null = null;
      try {
        ciphertext = await this.#reader.next();
        if (this.#failure !== null) break;
        if (ciphertext === null && this.#offset === this.#end) return null;
        if (ciphertext === null || this.#offset + ciphertext.length > this.#end) throw createTamperingError();
        const plaintext = this.#decrypt(ciphertext);
        if (plaintext.length > 0) return allowMove(plaintext);
      } catch (error) {
        this.#fail(error as Error);
      } finally {
        if (ciphertext !== null) this.#reader.free?.(ciphertext);
      }
    }
    throw this.#failure;
  }

  cancel(): void {
    this.#fail(new Error('The read was canceled.'));
  }

  /** Returns the plaintext, within the range, of the chunks that `ciphertext` completes. */
  #decrypt(ciphertext: Buffer): Buffer {
    const first = Math.floor(this.#offset / CIPHERTEXT_CHUNK_BYTES);
    const isLast = this.#offset + ciphertext.length === this.#end;
    const endIndex = isLast ? Infinity : Math.floor((this.#offset + ciphertext.length) / CIPHERTEXT_CHUNK_BYTES);
    const start = Math.max(first * PLAINTEXT_CHUNK_BYTES, this.#range.offset);
    const end = Math.min(endIndex * PLAINTEXT_CHUNK_BYTES, this.#range.offset + this.#range.length);
    const output = allocateBuffer(Math.max(0, end - start));
    let filled = 0;
    for (let index = first, rest = ciphertext; rest.length > 0; index++) {
      const before = this.#offset;
      const chunk = this.#takeChunk(index, rest);
      rest = rest.subarray(this.#offset - before);
      if (chunk === null) break;
      const isFinal = index + 1 === countChunks(this.#size, PLAINTEXT_CHUNK_BYTES);
      const plaintext = decryptChunk(this.#key, createNonce(index, isFinal), chunk);
      filled += plaintext.copy(output, filled, Math.max(0, start - index * PLAINTEXT_CHUNK_BYTES));
      freeBuffer(plaintext);
    }
    if (isLast && this.#splitChunk !== null) freeBuffer(this.#splitChunk);
    return output.subarray(0, filled);
  }

  /** Consumes the part of chunk `index` with which `bytes` starts. Returns the chunk once it is complete. */
  #takeChunk(index: number, bytes: Buffer): Buffer | null {
    const start = index * CIPHERTEXT_CHUNK_BYTES;
    const length = Math.min(CIPHERTEXT_CHUNK_BYTES, this.#end - start);
    const heldBytes = this.#offset - start;
    const part = bytes.subarray(0, length - heldBytes);
    this.#offset += part.length;
    if (part.length === length) return part;
    part.copy((this.#splitChunk ??= Buffer.allocUnsafeSlow(CIPHERTEXT_CHUNK_BYTES)), heldBytes);
    return heldBytes + part.length === length ? this.#splitChunk.subarray(0, length) : null;
  }

  /** Every later `next` repeats the first failure, so that no chunk can be skipped. */
  #fail(error: Error): void {
    if (this.#failure !== null) return;
    this.#failure = error;
    this.#reader.cancel();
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

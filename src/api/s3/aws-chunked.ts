/**
 * Decodes the aws-chunked content encoding and verifies chunk and trailer signatures.
 *
 *   10000;chunk-signature=ab..  CRLF  data  CRLF  ...  0;chunk-signature=cd..  CRLF  x-amz-checksum-crc32:..  2 CRLF
 *
 * Source: [S3] "Signature Calculations for the Authorization Header: Transferring Payload in Multiple Chunks".
 */
import type { ChunkSignature } from '../../common/domain/bodies/digests.ts';
import type { ChunkVerifier } from '../../common/encoding/chunk-verifier.ts';
import type { VerifierStream } from '../../common/ports/digest-workers.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import type { ChunkQueue } from '../http/bodies/chunk-queue.ts';
import { trimHeaderValue } from '../http/request/header-values.ts';

const MAX_LINE_BYTES = 8 * 1024;
/** Lines after the final chunk, including blank ones. */
const MAX_TRAILER_LINES = 16;
/** About a millisecond, if the chunks are signed. Each chunk has two lines. */
const MAX_LINES_PER_PUSH = 256;
const TRAILER_SIGNATURE = 'x-amz-trailer-signature';
const CHUNK_HEADER = /^([0-9a-f]{1,12})(?:;chunk-signature=([0-9a-f]{64}))?$/i;
const LINE_FEED = 0x0a;
const NO_BYTES = Buffer.alloc(0);

export class AwsChunkedDecoder {
  readonly #verifier: ChunkVerifier | VerifierStream | null;
  /** Keyed by lowercase name. Verified once `isComplete` is true. The caller must check for missing trailers. */
  readonly trailers = new Map<string, string>();
  #state: 'header' | 'data' | 'data-end' | 'trailers' | 'complete' = 'header';
  #partialLine = '';
  #bytesLeft = 0;
  #chunkSignature = '';
  #trailerLineCount = 0;
  #isAfterBareLineFeed = false;

  /** @param verifier - Null if the chunks are unsigned. The caller must close a stream. */
  constructor(verifier: ChunkVerifier | VerifierStream | null) {
    this.#verifier = verifier;
  }

  /** Whether the whole body has been decoded, and every signature has matched. */
  get isComplete(): boolean {
    return this.#state === 'complete';
  }

  /**
   * Decodes the next bytes of the body. Calls must not overlap.
   *
   * @param decoded - Receives the object data, which shares memory with `bytes`. It is unverified until `isComplete`.
   * @returns The bytes to push again after yielding to the event loop. Empty unless the chunks are very small.
   * @throws S3Error IncompleteBody or SignatureDoesNotMatch; DhtError DHT_ERR_INTERNAL if the worker failed.
   */
  async push(bytes: Buffer, decoded: ChunkQueue): Promise<Buffer> {
    let offset = 0;
    for (let lineCount = 0; offset < bytes.length;) {
      if (this.#state === 'data') {
        const data = bytes.subarray(offset, offset + this.#bytesLeft);
        await this.#verify(data);
        decoded.push(data);
        offset += data.length;
        this.#bytesLeft -= data.length;
        if (this.#bytesLeft === 0) this.#state = 'data-end';
        continue;
      }
      if (++lineCount > MAX_LINES_PER_PUSH) return bytes.subarray(offset);
      const end = bytes.indexOf(LINE_FEED, offset);
      const line = this.#partialLine + bytes.toString('latin1', offset, end < 0 ? bytes.length : end);
      if (line.length > MAX_LINE_BYTES) throw malformedChunkError('line too long');
      if (this.#state === 'complete' && line !== '' && line !== '\r')
        throw malformedChunkError('data after the final chunk');
      this.#partialLine = end < 0 ? line : '';
      if (end < 0) break;
      offset = end + 1;
      const hasCarriageReturn = line.endsWith('\r');
      await this.#parseLine(hasCarriageReturn ? line.slice(0, -1) : line);
      this.#isAfterBareLineFeed = !hasCarriageReturn;
    }
    return NO_BYTES;
  }

  async #parseLine(line: string): Promise<void> {
    if (this.#state === 'header') return await this.#parseChunkHeader(line);
    if (this.#state === 'data-end') {
      if (line !== '') throw malformedChunkError('chunk longer than its declared size');
      await this.#verifyChunk();
      this.#state = 'header';
      return;
    }
    if (++this.#trailerLineCount > MAX_TRAILER_LINES) throw malformedChunkError('too many lines after the final chunk');
    if (this.#state === 'complete') return;
    if (line !== '') return this.#parseTrailer(line);
    // minio-go ends its checksum trailer with LF CRLF, which looks like a blank line before the trailer signature.
    const isSignaturePending =
      this.#verifier !== null && this.trailers.size > 0 && !this.trailers.has(TRAILER_SIGNATURE);
    if (this.#isAfterBareLineFeed && isSignaturePending) return;
    await this.#verifyTrailers();
    if ((await this.#verifier?.finish()) === false) throw signatureMismatchError();
    this.#state = 'complete';
  }

  async #parseChunkHeader(line: string): Promise<void> {
    const [, size, signature = ''] = CHUNK_HEADER.exec(line) ?? [];
    if (size === undefined) throw malformedChunkError('invalid chunk header');
    this.#bytesLeft = parseInt(size, 16);
    this.#chunkSignature = signature;
    if (this.#bytesLeft === 0) await this.#verifyChunk();
    this.#state = this.#bytesLeft === 0 ? 'trailers' : 'data';
  }

  #parseTrailer(line: string): void {
    const offset = line.indexOf(':');
    if (offset < 0) throw malformedChunkError('invalid trailer');
    const name = trimHeaderValue(line.slice(0, offset)).toLowerCase();
    if (this.trailers.has(name)) throw malformedChunkError('repeated trailer');
    this.trailers.set(name, trimHeaderValue(line.slice(offset + 1)));
  }

  #verifyChunk(): Promise<void> {
    return this.#verify(NO_BYTES, { kind: 'PAYLOAD', value: this.#chunkSignature });
  }

  async #verifyTrailers(): Promise<void> {
    const signature = this.trailers.get(TRAILER_SIGNATURE) ?? '';
    this.trailers.delete(TRAILER_SIGNATURE);
    if (this.trailers.size === 0) return;
    const text = [...this.trailers].map(([name, value]) => `${name}:${value}\n`).join('');
    await this.#verify(Buffer.from(text), { kind: 'TRAILER', value: signature });
  }

  async #verify(bytes: Buffer, signature?: ChunkSignature): Promise<void> {
    if ((await this.#verifier?.update(bytes, signature)) === false) throw signatureMismatchError();
  }
}

function signatureMismatchError(): S3Error {
  return new S3Error('SignatureDoesNotMatch', 'A chunk or trailer signature does not match.');
}

function malformedChunkError(detail: string): S3Error {
  return new S3Error('IncompleteBody', `Invalid aws-chunked encoding: ${detail}.`);
}

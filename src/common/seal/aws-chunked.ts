/**
 * Decodes the aws-chunked content encoding and verifies chunk and trailer signatures.
 *
 *   10000;chunk-signature=ab..  CRLF  data  CRLF  ...  0;chunk-signature=cd..  CRLF  x-amz-checksum-crc32:..  2 CRLF
 *
 * Source: [S3] "Signature Calculations for the Authorization Header: Transferring Payload in Multiple Chunks".
 */
import type { ChunkSigningContext } from '../domain/bodies/digests.ts';
import { ModelError } from '../domain/errors/model-error.ts';
import { trimHeaderValue } from '../domain/http/header-text.ts';
import { ChunkVerifier } from './chunk-verifier.ts';

const MAX_LINE_BYTES = 8 * 1024;
/** Lines after the final chunk, including blank ones. */
const MAX_TRAILER_LINES = 16;
/** About a millisecond, if the chunks are signed. Each chunk has two lines. */
const MAX_LINES_PER_PUSH = 256;
const TRAILER_SIGNATURE = 'x-amz-trailer-signature';
const CHUNK_HEADER = /^([0-9a-f]{1,12})(?:;chunk-signature=([0-9a-f]{64}))?$/i;
const LINE_FEED = 0x0a;

export class AwsChunkedDecoder {
  readonly #verifier: ChunkVerifier | null;
  /** Keyed by lowercase name. Verified once `end` has returned. The caller must check for missing trailers. */
  readonly trailers = new Map<string, string>();
  #state: 'header' | 'data' | 'data-end' | 'trailers' | 'complete' = 'header';
  #partialLine = '';
  #bytesLeft = 0;
  #chunkSignature = '';
  #trailerLineCount = 0;
  #isAfterBareLineFeed = false;

  /** @param signing - Null if the chunks are unsigned. */
  constructor(signing: ChunkSigningContext | null) {
    this.#verifier = signing && new ChunkVerifier(signing);
  }

  /**
   * Decodes the next bytes of the body.
   *
   * @param onData - Receives the object data, which shares memory with `bytes`. It is unverified until `end` returns.
   * @returns The number of bytes consumed, which is all of them unless the chunks are very small. Push the rest after
   *   yielding to the event loop.
   * @throws ModelError IncompleteBody or SignatureDoesNotMatch.
   */
  push(bytes: Buffer, onData: (data: Buffer) => void): number {
    let offset = 0;
    for (let lineCount = 0; offset < bytes.length;) {
      if (this.#state === 'data') {
        const data = bytes.subarray(offset, offset + this.#bytesLeft);
        this.#verifier?.update(data);
        onData(data);
        offset += data.length;
        this.#bytesLeft -= data.length;
        if (this.#bytesLeft === 0) this.#state = 'data-end';
        continue;
      }
      if (++lineCount > MAX_LINES_PER_PUSH) return offset;
      const end = bytes.indexOf(LINE_FEED, offset);
      const line = this.#partialLine + bytes.toString('latin1', offset, end < 0 ? bytes.length : end);
      if (line.length > MAX_LINE_BYTES) throw malformedChunkError('line too long');
      if (this.#state === 'complete' && line !== '' && line !== '\r')
        throw malformedChunkError('data after the final chunk');
      this.#partialLine = end < 0 ? line : '';
      if (end < 0) break;
      offset = end + 1;
      const hasCarriageReturn = line.endsWith('\r');
      this.#parseLine(hasCarriageReturn ? line.slice(0, -1) : line);
      this.#isAfterBareLineFeed = !hasCarriageReturn;
    }
    return bytes.length;
  }

  /** @throws ModelError IncompleteBody unless the final chunk and the trailers have arrived. */
  end(): void {
    if (this.#state !== 'complete') throw new ModelError('IncompleteBody', 'The body ended before the final chunk.');
  }

  #parseLine(line: string): void {
    if (this.#state === 'header') return this.#parseChunkHeader(line);
    if (this.#state === 'data-end') {
      if (line !== '') throw malformedChunkError('chunk longer than its declared size');
      this.#verifier?.verify('PAYLOAD', this.#chunkSignature);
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
    this.#verifyTrailers();
    this.#state = 'complete';
  }

  #parseChunkHeader(line: string): void {
    const [, size, signature = ''] = CHUNK_HEADER.exec(line) ?? [];
    if (size === undefined) throw malformedChunkError('invalid chunk header');
    this.#bytesLeft = parseInt(size, 16);
    this.#chunkSignature = signature;
    if (this.#bytesLeft === 0) this.#verifier?.verify('PAYLOAD', this.#chunkSignature);
    this.#state = this.#bytesLeft === 0 ? 'trailers' : 'data';
  }

  #parseTrailer(line: string): void {
    const offset = line.indexOf(':');
    if (offset < 0) throw malformedChunkError('invalid trailer');
    const name = trimHeaderValue(line.slice(0, offset)).toLowerCase();
    if (this.trailers.has(name)) throw malformedChunkError('repeated trailer');
    this.trailers.set(name, trimHeaderValue(line.slice(offset + 1)));
  }

  #verifyTrailers(): void {
    const signature = this.trailers.get(TRAILER_SIGNATURE) ?? '';
    this.trailers.delete(TRAILER_SIGNATURE);
    if (this.trailers.size === 0) return;
    const text = [...this.trailers].map(([name, value]) => `${name}:${value}\n`).join('');
    this.#verifier?.update(Buffer.from(text));
    this.#verifier?.verify('TRAILER', signature);
  }
}

function malformedChunkError(detail: string): ModelError {
  return new ModelError('IncompleteBody', `Invalid aws-chunked encoding: ${detail}.`);
}

/**
 * Decodes the aws-chunked content encoding and verifies chunk and trailer signatures.
 *
 *   10000;chunk-signature=ab..  CRLF  data  CRLF  ...  0;chunk-signature=cd..  CRLF  x-amz-checksum-crc32:..  2 CRLF
 *
 * Source: [S3] "Signature Calculations for the Authorization Header: Transferring Payload in Multiple Chunks".
 */
import { createHash, createHmac, hash, type Hash } from 'node:crypto';
import { S3Error } from '../http/errors/s3-error.ts';
import type { ChunkQueue } from '../http/bodies/chunk-queue.ts';
import { trimHeaderValue } from '../http/request/header-values.ts';
import { constantTimeEqual, type ChunkSigningContext } from '../http/auth/signature.ts';

const MAX_LINE_BYTES = 8 * 1024;
/** Lines after the final chunk, including blank ones. */
const MAX_TRAILER_LINES = 16;
/** About a millisecond, if the chunks are signed. Each chunk has two lines. */
const MAX_LINES_PER_PUSH = 256;
const TRAILER_SIGNATURE = 'x-amz-trailer-signature';
const EMPTY_SHA256 = hash('sha256', '', 'hex');
const CHUNK_HEADER = /^([0-9a-f]{1,12})(?:;chunk-signature=([0-9a-f]{64}))?$/i;
const LINE_FEED = 0x0a;
const NO_BYTES = Buffer.alloc(0);

export class AwsChunkedDecoder {
  readonly #signingContext: ChunkSigningContext | null;
  /** Keyed by lowercase name. Verified once `isComplete` is true. The caller must check for missing trailers. */
  readonly trailers = new Map<string, string>();
  #state: 'header' | 'data' | 'data-end' | 'trailers' | 'complete' = 'header';
  #partialLine = '';
  #bytesLeft = 0;
  #previousSignature: string;
  #chunkSignature = '';
  #digest: Hash | null = null;
  #trailerLineCount = 0;
  #isAfterBareLineFeed = false;

  /** @param signingContext - Null if the chunks are unsigned. */
  constructor(signingContext: ChunkSigningContext | null) {
    this.#signingContext = signingContext;
    this.#previousSignature = signingContext?.signature ?? '';
  }

  get isComplete(): boolean {
    return this.#state === 'complete';
  }

  /**
   * Decodes the next bytes of the body.
   *
   * @param decoded - Receives the object data, which shares memory with `bytes`.
   * @returns The bytes to push again after yielding to the event loop. Empty unless the chunks are very small.
   * @throws S3Error IncompleteBody or SignatureDoesNotMatch.
   */
  push(bytes: Buffer, decoded: ChunkQueue): Buffer {
    let offset = 0;
    for (let lineCount = 0; offset < bytes.length;) {
      if (this.#state === 'data') {
        const data = bytes.subarray(offset, offset + this.#bytesLeft);
        this.#digest?.update(data);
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
      this.#parseLine(hasCarriageReturn ? line.slice(0, -1) : line);
      this.#isAfterBareLineFeed = !hasCarriageReturn;
    }
    return NO_BYTES;
  }

  #parseLine(line: string): void {
    if (this.#state === 'header') return this.#parseChunkHeader(line);
    if (this.#state === 'data-end') {
      if (line !== '') throw malformedChunkError('chunk longer than its declared size');
      this.#verifyChunk();
      this.#state = 'header';
      return;
    }
    if (++this.#trailerLineCount > MAX_TRAILER_LINES) throw malformedChunkError('too many lines after the final chunk');
    if (this.#state === 'complete') return;
    if (line !== '') return this.#parseTrailer(line);
    // minio-go ends its checksum trailer with LF CRLF, which looks like a blank line before the trailer signature.
    const isSignaturePending =
      this.#signingContext !== null && this.trailers.size > 0 && !this.trailers.has(TRAILER_SIGNATURE);
    if (this.#isAfterBareLineFeed && isSignaturePending) return;
    this.#verifyTrailers();
    this.#state = 'complete';
  }

  #parseChunkHeader(line: string): void {
    const [, size, signature = ''] = CHUNK_HEADER.exec(line) ?? [];
    if (size === undefined) throw malformedChunkError('invalid chunk header');
    this.#bytesLeft = parseInt(size, 16);
    this.#chunkSignature = signature;
    this.#digest = this.#signingContext === null ? null : createHash('sha256');
    if (this.#bytesLeft === 0) this.#verifyChunk();
    this.#state = this.#bytesLeft === 0 ? 'trailers' : 'data';
  }

  #parseTrailer(line: string): void {
    const offset = line.indexOf(':');
    if (offset < 0) throw malformedChunkError('invalid trailer');
    const name = trimHeaderValue(line.slice(0, offset)).toLowerCase();
    if (this.trailers.has(name)) throw malformedChunkError('repeated trailer');
    this.trailers.set(name, trimHeaderValue(line.slice(offset + 1)));
  }

  #verifyChunk(): void {
    if (this.#digest === null) return;
    this.#verifySignature('AWS4-HMAC-SHA256-PAYLOAD', [EMPTY_SHA256, this.#digest.digest('hex')], this.#chunkSignature);
  }

  #verifyTrailers(): void {
    const signature = this.trailers.get(TRAILER_SIGNATURE) ?? '';
    this.trailers.delete(TRAILER_SIGNATURE);
    if (this.trailers.size === 0) return;
    const text = [...this.trailers].map(([name, value]) => `${name}:${value}\n`).join('');
    this.#verifySignature('AWS4-HMAC-SHA256-TRAILER', [hash('sha256', text, 'hex')], signature);
  }

  #verifySignature(algorithm: string, digests: readonly string[], signature: string): void {
    if (this.#signingContext === null) return;
    const { key, timestamp, scope } = this.#signingContext;
    const text = [algorithm, timestamp, scope, this.#previousSignature, ...digests].join('\n');
    this.#previousSignature = createHmac('sha256', key).update(text).digest('hex');
    if (!constantTimeEqual(this.#previousSignature, signature))
      throw new S3Error('SignatureDoesNotMatch', 'A chunk or trailer signature does not match.');
  }
}

function malformedChunkError(detail: string): S3Error {
  return new S3Error('IncompleteBody', `Invalid aws-chunked encoding: ${detail}.`);
}

/**
 * Verifies the signature chain of an aws-chunked body on the calling thread.
 * Source: [S3] "Signature Calculations for the Authorization Header: Transferring Payload in Multiple Chunks".
 */
import { createHash, createHmac } from 'node:crypto';
import { EMPTY_SHA256, type ChunkSignature, type ChunkSigningContext } from '../domain/bodies/digests.ts';
import { constantTimeEqual } from './constant-time.ts';

export class ChunkVerifier {
  readonly #context: ChunkSigningContext;
  #previousSignature: string;
  #digest = createHash('sha256');
  #isValid = true;

  constructor(context: ChunkSigningContext) {
    this.#context = context;
    this.#previousSignature = context.signature;
  }

  /**
   * Appends bytes to the current chunk or trailer.
   *
   * @param signature - If given, ends the chunk or trailer after these bytes.
   * @returns Whether every signature so far has matched.
   */
  update(bytes: Uint8Array, signature?: ChunkSignature): boolean {
    this.#digest.update(bytes);
    if (signature !== undefined) this.#isValid &&= this.#verify(signature);
    return this.#isValid;
  }

  /** Returns whether every signature has matched. */
  finish(): boolean {
    return this.#isValid;
  }

  #verify({ kind, value }: ChunkSignature): boolean {
    const { key, timestamp, scope } = this.#context;
    const digest = this.#digest.digest('hex');
    this.#digest = createHash('sha256');
    const digests = kind === 'PAYLOAD' ? [EMPTY_SHA256, digest] : [digest];
    const text = [`AWS4-HMAC-SHA256-${kind}`, timestamp, scope, this.#previousSignature, ...digests].join('\n');
    this.#previousSignature = createHmac('sha256', key).update(text).digest('hex');
    return constantTimeEqual(value, this.#previousSignature);
  }
}

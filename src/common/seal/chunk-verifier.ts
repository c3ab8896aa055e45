/**
 * Verifies the signature chain of an aws-chunked body.
 * Source: [S3] "Signature Calculations for the Authorization Header: Transferring Payload in Multiple Chunks".
 */
import { createHash, createHmac } from 'node:crypto';
import { EMPTY_SHA256, type ChunkSigningContext } from '../domain/bodies/digests.ts';
import { ModelError } from '../domain/errors/model-error.ts';
import { constantTimeEqual } from '../encoding/constant-time.ts';

export class ChunkVerifier {
  readonly #context: ChunkSigningContext;
  #previousSignature: string;
  #digest = createHash('sha256');

  constructor(context: ChunkSigningContext) {
    this.#context = context;
    this.#previousSignature = context.signature;
  }

  /** Appends bytes to the current chunk or trailer. */
  update(bytes: Uint8Array): void {
    this.#digest.update(bytes);
  }

  /** Ends the current chunk or trailer. @throws ModelError SignatureDoesNotMatch */
  verify(kind: 'PAYLOAD' | 'TRAILER', signature: string): void {
    const { key, timestamp, scope } = this.#context;
    const digest = this.#digest.digest('hex');
    this.#digest = createHash('sha256');
    const digests = kind === 'PAYLOAD' ? [EMPTY_SHA256, digest] : [digest];
    const text = [`AWS4-HMAC-SHA256-${kind}`, timestamp, scope, this.#previousSignature, ...digests].join('\n');
    this.#previousSignature = createHmac('sha256', key).update(text).digest('hex');
    if (!constantTimeEqual(signature, this.#previousSignature))
      throw new ModelError('SignatureDoesNotMatch', 'A chunk or trailer signature does not match.');
  }
}

/** Moves the per-byte work of large uploads and of rebuilds off the main thread. The simulator does it in place. */
import type { ChunkSignature, ChunkSigningContext, DigestAlgorithm, Digests } from '../domain/bodies/digests.ts';
import type { ShardSpec } from '../domain/bodies/erasure-code.ts';

/** The running digests of one body. Calls must not overlap. */
export interface DigestStream {
  /**
   * Appends bytes, waiting while the worker is behind. The caller may reuse them once this resolves.
   *
   * @throws DhtError DHT_ERR_INTERNAL if the worker failed or the stream was closed.
   */
  update(bytes: Uint8Array): Promise<void>;
  /** @throws DhtError DHT_ERR_INTERNAL if the worker failed or the stream was closed. */
  finish(): Promise<Digests>;
  /** Frees the stream's state in the worker. Must be called, whether or not the stream finished. */
  close(): void;
}

/** A `ChunkVerifier` in a worker, with the flow control and errors of a `DigestStream`. Calls must not overlap. */
export interface VerifierStream {
  /** Resolves to false once a mismatch is known, which may be several MiB after it. True proves nothing. */
  update(bytes: Uint8Array, signature?: ChunkSignature): Promise<boolean>;
  /** Resolves to whether every signature has matched. */
  finish(): Promise<boolean>;
  /** Frees the stream's state in the worker. Must be called, whether or not the stream finished. */
  close(): void;
}

/** A `ChunkEncryptor` in a worker, with the flow control and errors of a `DigestStream`. Calls must not overlap. */
export interface EncryptorStream {
  /** Resolves to the chunks of ciphertext that have become ready, which trail the plaintext by at most 1 MiB. */
  update(bytes: Uint8Array): Promise<Buffer[]>;
  /** Resolves to the remaining chunks, and the digests of the whole ciphertext. */
  finish(): Promise<{ chunks: Buffer[]; digests: Digests }>;
  /** Frees the stream's state in the worker. Must be called, whether or not the stream finished. */
  close(): void;
}

export interface DigestWorkers {
  /**
   * @param size - Length of the body in bytes.
   * @returns Null if the caller should hash in place, because no worker runs and the load does not justify one.
   */
  open(algorithms: readonly DigestAlgorithm[], size: number): DigestStream | null;
  /** Like `open`, for the signatures of an aws-chunked body. */
  openVerifier(context: ChunkSigningContext, size: number): VerifierStream | null;
  /** Like `open`, for encrypting a body with `key`. The digests are those of the ciphertext. */
  openEncryptor(key: Uint8Array, algorithms: readonly DigestAlgorithm[], size: number): EncryptorStream | null;
}

/** A `ShardDecoder` in a worker. Calls must not overlap. */
export interface DecoderStream {
  /** @throws DhtError DHT_ERR_INTERNAL if the worker failed or the stream was closed. */
  decode(stripe: readonly { readonly index: number; readonly bytes: Buffer }[], output: Buffer): Promise<boolean>;
  /** Frees the stream's state in the worker. Must be called. */
  close(): void;
}

export interface DecoderWorkers {
  /** Returns null if the caller should decode in place. */
  openDecoder(spec: ShardSpec): DecoderStream | null;
}

/** The input and the results of sealing, which turns an upload into the cells that its replicas store. */
import type { BodyAlgorithm, ChunkSigningContext, DigestAlgorithm, Digests } from './digests.ts';

/** What the request asks for. */
export interface SealRequest {
  /** The declared length of the plaintext in bytes, or null if there is none. */
  readonly size: number | null;
  /** Null unless the input is aws-chunked. `signing` is null if its chunks are unsigned. */
  readonly awsChunked: { readonly signing: ChunkSigningContext | null } | null;
  /** The digests of the plaintext. */
  readonly algorithms: readonly DigestAlgorithm[];
  /** Null stores the plaintext. */
  readonly key: Uint8Array | null;
  /** For the digest of the stored bytes. Null if it is known already. */
  readonly storedAlgorithm: BodyAlgorithm | null;
}

/** What the replicas need. */
export interface StripeShape {
  /** 1 for full copies. */
  readonly dataShards: number;
  /** The shard numbers of the parity cells. */
  readonly parityIndexes: readonly number[];
  readonly cellBytes: number;
  /** Whether the cells will be sent or stored as they are, which needs their CRCs. */
  readonly needsChecksums: boolean;
}

export type SealPlan = SealRequest & StripeShape;

/** The data cells, followed by the parity cells. The receiver must free each with `freeBody`. */
export type SealedStripe = readonly Buffer[];

/** Describes the stored bytes. */
export interface StoredSummary {
  readonly size: number;
  /** Null without a `storedAlgorithm`. */
  readonly digest: string | null;
}

/** Describes what the client sent. */
export interface PlaintextSummary {
  readonly size: number;
  readonly digests: Digests;
  /** Of an aws-chunked body, by lowercase name. */
  readonly trailers: ReadonlyMap<string, string>;
}

/** What a sealer has produced. The counts are totals. */
export interface SealProgress {
  /** Those since the previous progress. They are unverified until the body has ended. */
  readonly stripes: SealedStripe[];
  /** Including the framing of aws-chunked. */
  readonly inputBytes: number;
  readonly plaintextBytes: number;
  /** `plaintext` follows later, so that the last of the MD5 can run while the replicas sync. */
  readonly end: { readonly stored: StoredSummary; readonly plaintext: Promise<PlaintextSummary> } | null;
}

/** One body that is being sealed, on any thread. It reads its input only as far as `advance` requires. */
export interface Sealing {
  /**
   * Calls must not overlap, or follow the end or an error.
   *
   * @throws ModelError IncompleteBody or SignatureDoesNotMatch, or the error of the input. The caller must then abort.
   */
  advance(): Promise<SealProgress>;
  /** Frees the cells that `advance` has not returned. A body whose end it has returned still gets its `plaintext`. */
  abort(): void;
}

/** How an upload that is sealed on the event loop takes turns with the other requests. */
export interface SealPacing {
  /** Yields if it is due, given the bytes of very small aws-chunked chunks that remain to be decoded. */
  waitToParse(restBytes: number): Promise<void>;
  waitForNextTurn(): Promise<void>;
}

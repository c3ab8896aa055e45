/** Entry point of the threads of digest-thread.ts. */
import { parentPort } from 'node:worker_threads';
import type {
  ChunkSignature,
  ChunkSigningContext,
  DigestAlgorithm,
  Digests,
} from '../../../common/domain/bodies/digests.ts';
import { ChunkVerifier } from '../../../common/encoding/chunk-verifier.ts';
import { DigestSet } from '../../../common/encoding/digest-set.ts';
import { handleDecoderRequest, type DecoderRequest } from './thread-decoders.ts';

/** A stream either computes digests or verifies chunk signatures. */
export type StreamSpec =
  { readonly algorithms: readonly DigestAlgorithm[] } | { readonly context: ChunkSigningContext };

/** The digests, or whether every signature has matched. */
export type StreamResult = Digests | boolean;

/** The next bytes of one stream. */
export interface StreamSegment {
  readonly streamId: number;
  readonly spec: StreamSpec;
  readonly length: number;
  /** Ends a signed chunk or trailer after these bytes. */
  readonly signature: ChunkSignature | undefined;
  readonly isLast: boolean;
}

export interface Batch {
  /** Starts with the bytes of all segments, in order. */
  readonly buffer: ArrayBuffer;
  readonly segments: StreamSegment[];
}

export interface BatchReply {
  /** The batch's buffer, for reuse. */
  readonly buffer: ArrayBuffer;
  /** The streams whose last segment was in the batch. */
  readonly results: readonly (readonly [streamId: number, result: StreamResult])[];
  /** The streams in the batch that have had a wrong signature. */
  readonly mismatches: ReadonlySet<number>;
}

const streams = new Map<number, DigestSet | ChunkVerifier>();

parentPort?.on('message', (message: Batch | DecoderRequest) => {
  if (!('decoderId' in message)) return hashBatch(message);
  const reply = handleDecoderRequest(message);
  if (reply !== null) parentPort?.postMessage(reply, [reply.buffer]);
});

function hashBatch({ buffer, segments }: Batch): void {
  const results: [number, StreamResult][] = [];
  const mismatches = new Set<number>();
  let offset = 0;
  for (const { streamId, spec, length, signature, isLast } of segments) {
    const stream =
      streams.get(streamId) ?? ('context' in spec ? new ChunkVerifier(spec.context) : new DigestSet(spec.algorithms));
    const bytes = new Uint8Array(buffer, offset, length);
    if (stream instanceof DigestSet) stream.update(bytes);
    else if (!stream.update(bytes, signature)) mismatches.add(streamId);
    offset += length;
    if (isLast) {
      streams.delete(streamId);
      results.push([streamId, stream.finish()]);
    } else {
      streams.set(streamId, stream);
    }
  }
  parentPort?.postMessage({ buffer, results, mismatches } satisfies BatchReply, [buffer]);
}

// Skipping a batch would yield wrong digests.
parentPort?.on('messageerror', (error) => {
  throw error;
});

/** Entry point of the threads of digest-thread.ts. */
import { parentPort } from 'node:worker_threads';
import type {
  ChunkSignature,
  ChunkSigningContext,
  DigestAlgorithm,
  Digests,
} from '../../../common/domain/bodies/digests.ts';
import { ChunkEncryptor } from '../../../common/encoding/chunk-encryptor.ts';
import { ChunkVerifier } from '../../../common/encoding/chunk-verifier.ts';
import { DigestSet } from '../../../common/encoding/digest-set.ts';
import { handleDecoderRequest, type DecoderRequest } from './thread-decoders.ts';

export type StreamSpec =
  | { readonly kind: 'hash'; readonly algorithms: readonly DigestAlgorithm[] }
  | { readonly kind: 'verify'; readonly context: ChunkSigningContext }
  | { readonly kind: 'encrypt'; readonly key: Uint8Array; readonly algorithms: readonly DigestAlgorithm[] };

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
  readonly results: [streamId: number, result: StreamResult][];
  /** The streams in the batch that have had a wrong signature. */
  readonly mismatches: Set<number>;
  /** The chunks of ciphertext that the batch completed, in order. */
  readonly ciphertexts: [streamId: number, chunk: Uint8Array][];
}

type Processor = DigestSet | ChunkVerifier | ChunkEncryptor;

const streams = new Map<number, Processor>();

parentPort?.on('message', (message: Batch | DecoderRequest) => {
  if (!('decoderId' in message)) return processBatch(message);
  const reply = handleDecoderRequest(message);
  if (reply !== null) parentPort?.postMessage(reply, [reply.buffer]);
});

function processBatch({ buffer, segments }: Batch): void {
  const reply: BatchReply = { buffer, results: [], mismatches: new Set(), ciphertexts: [] };
  let offset = 0;
  for (const segment of segments) {
    processSegment(segment, new Uint8Array(buffer, offset, segment.length), reply);
    offset += segment.length;
  }
  const ciphertexts = reply.ciphertexts.map(([, chunk]) => chunk.buffer as ArrayBuffer);
  parentPort?.postMessage(reply, [buffer, ...ciphertexts]);
}

function processSegment(
  { streamId, spec, signature, isLast }: StreamSegment,
  bytes: Uint8Array,
  reply: BatchReply,
): void {
  const processor = streams.get(streamId) ?? createProcessor(spec);
  if (isLast) streams.delete(streamId);
  else streams.set(streamId, processor);
  if (processor instanceof ChunkEncryptor) {
    for (const chunk of processor.update(bytes)) reply.ciphertexts.push([streamId, chunk]);
    if (!isLast) return;
    const { chunks, digests } = processor.finish();
    // The final chunk may be a slice of Node's buffer pool, which cannot be transferred.
    for (const chunk of chunks) reply.ciphertexts.push([streamId, new Uint8Array(chunk)]);
    reply.results.push([streamId, digests]);
    return;
  }
  if (processor instanceof DigestSet) processor.update(bytes);
  else if (!processor.update(bytes, signature)) reply.mismatches.add(streamId);
  if (isLast) reply.results.push([streamId, processor.finish()]);
}

function createProcessor(spec: StreamSpec): Processor {
  if (spec.kind === 'verify') return new ChunkVerifier(spec.context);
  return spec.kind === 'hash' ? new DigestSet(spec.algorithms) : new ChunkEncryptor(spec.key, spec.algorithms);
}

// Skipping a batch would yield wrong digests.
parentPort?.on('messageerror', (error) => {
  throw error;
});

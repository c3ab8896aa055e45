/** Entry point of the threads of digest-thread.ts. */
import { parentPort } from 'node:worker_threads';
import type { DigestAlgorithm, Digests } from '../../../common/domain/bodies/digests.ts';
import { DigestSet } from '../../../common/encoding/digest-set.ts';
import { handleDecoderRequest, type DecoderRequest } from './thread-decoders.ts';

/** The next bytes of one stream. */
export interface StreamSegment {
  readonly streamId: number;
  readonly algorithms: readonly DigestAlgorithm[];
  readonly length: number;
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
  readonly results: readonly (readonly [streamId: number, digests: Digests])[];
}

const streams = new Map<number, DigestSet>();

parentPort?.on('message', (message: Batch | DecoderRequest) => {
  if (!('decoderId' in message)) return hashBatch(message);
  const reply = handleDecoderRequest(message);
  if (reply !== null) parentPort?.postMessage(reply, [reply.buffer]);
});

function hashBatch({ buffer, segments }: Batch): void {
  const results: [number, Digests][] = [];
  let offset = 0;
  for (const { streamId, algorithms, length, isLast } of segments) {
    const digests = streams.get(streamId) ?? new DigestSet(algorithms);
    digests.update(new Uint8Array(buffer, offset, length));
    offset += length;
    if (isLast) {
      streams.delete(streamId);
      results.push([streamId, digests.finish()]);
    } else {
      streams.set(streamId, digests);
    }
  }
  parentPort?.postMessage({ buffer, results } satisfies BatchReply, [buffer]);
}

// Skipping a batch would yield wrong digests.
parentPort?.on('messageerror', (error) => {
  throw error;
});

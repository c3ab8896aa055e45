/**
 * Streams bodies to their replicas. All uploads share one memory budget for lagging replicas, so with more concurrent
 * uploads, a lagging replica is dropped sooner. Source: protocol#large-bodies.
 */
import type { BodyAlgorithm } from '../../../common/domain/bodies/digests.ts';
import { createFileBodyId, type NodeId } from '../../../common/domain/ids.ts';
import { CHUNK_BYTES, MAX_FRAME_BODY_BYTES } from '../../../common/domain/limits.ts';
import type { BodySource } from '../../../common/domain/registers/object-operation.ts';
import type { RecordBody } from '../../../common/domain/registers/stored-object.ts';
import { findReplicasOfName } from '../../../cluster/ring/placement.ts';
import type { BodyContext } from '../body-context.ts';
import { NOT_READY, type WriteRejection } from '../rejection.ts';
import type { BodyHolds } from './body-holds.ts';
import { UploadFanOut, type UploadFanOutOptions } from './upload-fan-out.ts';
import { planUpload, type UploadRequest } from './write-plan.ts';

export interface UploaderOptions {
  /** Maximum concurrent uploads. Further ones are rejected with DHT_ERR_OVERLOADED. */
  readonly fanOutsMax: number;
  /** Total bytes buffered for lagging replicas across all uploads. Each upload gets at most `lagBytesMax`. */
  readonly fanOutBytesMax: number;
  /** A replica is dropped from an upload if sends to it keep failing for this long. */
  readonly senderRetryTimeoutMs: number;
  /** Delay between attempts to resume sending to a replica. */
  readonly senderRetryMs: number;
}

/** A body on the replicas of the register `name`. */
export interface StoredBody {
  readonly name: string;
  readonly body: RecordBody;
  /** Grows as slower replicas finish. */
  readonly holders: readonly NodeId[];
}

export interface Upload extends StoredBody {
  /** See `FanOutResult`. */
  readonly hasSpareShard: boolean;
  /** @param wasOffered - Whether a PREPARE may have been sent. */
  readonly discard: (wasOffered: boolean) => void;
}

/** A coded upload buffers at least one chunk per replica, and an upload of copies about this many in total. */
const MIN_CHUNKS_PER_UPLOAD = 3;
const MAX_BATCH_CHUNKS = MAX_FRAME_BODY_BYTES / CHUNK_BYTES;

/** Returns how many times an upload counts toward `fanOutsMax`. */
export function getUploadWeight(dataShards: number, replicaCount: number): number {
  return dataShards === 1 ? 1 : Math.ceil(replicaCount / MIN_CHUNKS_PER_UPLOAD);
}

export class Uploader {
  readonly #context: BodyContext;
  readonly #options: UploaderOptions;
  readonly #holds: BodyHolds;
  readonly #fastReplicas = new Set<NodeId | null>();
  /** An upload with a wide code counts as several. */
  #uploadCount = 0;

  constructor(context: BodyContext, options: UploaderOptions, holds: BodyHolds) {
    this.#context = context;
    this.#options = options;
    this.#holds = holds;
  }

  get minChunksInFlight(): number {
    return this.#uploadCount * MIN_CHUNKS_PER_UPLOAD;
  }

  /** Never rejects. On success, the new body is held. */
  async upload(
    request: UploadRequest,
    data: Buffer | BodySource,
    algorithm: BodyAlgorithm,
  ): Promise<Upload | WriteRejection> {
    const { views, caller, largeBodies, random, rules, options } = this.#context;
    // A small body needs no buffers beyond its own size, so it does not count toward `fanOutsMax`.
    const isSmall = Buffer.isBuffer(data) && data.length <= options.bodies.inlineBytesMax;
    const { name, purpose, freesSpace } = request;
    const view = views.current();
    if (view === null) return NOT_READY;
    // Restaging completes a request that was already admitted.
    if (!isSmall && this.#uploadCount >= this.#options.fanOutsMax * (purpose === 'restage' ? 2 : 1))
      return { code: 'DHT_ERR_OVERLOADED', detail: 'too many concurrent large uploads' };
    const { layout } = view;
    const sets = findReplicasOfName(view.layout, name);
    const isRecode = purpose === 'recode';
    const plan = planUpload(view, sets, request, rules);
    const { dataShards } = plan;
    if (isRecode && dataShards !== request.maxDataShards)
      return { code: 'DHT_ERR_NO_QUORUM', detail: 'too few replicas are available for the code' };
    const weight = isSmall ? 0 : getUploadWeight(dataShards, sets.old.length);
    this.#uploadCount += weight;
    const bodyId = createFileBodyId(largeBodies.sleeper.clock.wallNow(), random.hex(16));
    const fanOut = new UploadFanOut(
      { caller, sleeper: largeBodies.sleeper, rules, fastReplicas: this.#fastReplicas },
      this.#getFanOutOptions(dataShards, weight),
      { layout, sets, name, bodyId, ...plan, freesSpace, isRecode },
    );
    const result = await this.#holds.holdDuring(
      name,
      { bodyId },
      () => fanOut.run(Buffer.isBuffer(data) ? toSource(data) : data, algorithm),
      ({ kind }) => kind === 'rejected',
    );
    this.#uploadCount -= weight;
    if (result.kind === 'rejected') return { code: result.code, detail: result.detail };
    if (purpose !== 'upload') this.#context.onRewrite?.(purpose);
    return { ...result, name, discard: () => fanOut.abort() };
  }

  #getFanOutOptions(dataShards: number, weight: number): UploadFanOutOptions {
    const { chunkBytes, lagBytesMax, progressTimeoutMs } = this.#context.options.bodies;
    const { fanOutBytesMax, senderRetryTimeoutMs, senderRetryMs } = this.#options;
    const budgetBytes = Math.min(lagBytesMax, (weight * fanOutBytesMax) / Math.max(1, this.#uploadCount));
    const lagBytes = Math.max(2 * chunkBytes, Math.floor(budgetBytes / dataShards));
    const windowBytes = lagBytes / 2;
    return {
      chunkBytes,
      lagBytes,
      windowBytes,
      // One batch fills while another is in flight.
      batchChunks: Math.max(1, Math.min(MAX_BATCH_CHUNKS, Math.floor(windowBytes / chunkBytes / 2))),
      callTimeoutMs: progressTimeoutMs,
      retryTimeoutMs: senderRetryTimeoutMs,
      retryMs: senderRetryMs,
    };
  }
}

function toSource(bytes: Buffer): BodySource {
  const chunks = [bytes];
  return { next: () => Promise.resolve(chunks.shift() ?? null), size: bytes.length };
}

/**
 * Stages large object bodies: streams each body to its replicas (a fan-out) before the write is committed. All uploads
 * share one memory budget for lagging replicas. With more concurrent uploads, a lagging replica is dropped sooner.
 */
import type { BodyId } from '../../common/domain/ids.ts';
import type { PutStreamRequest } from '../../common/domain/object-operation.ts';
import { getNamePosition } from '../../common/domain/hasher.ts';
import { findReplicaSets } from '../../cluster/ring/placement.ts';
import { UploadFanOut, type FanOutResult } from '../bodies/upload-fan-out.ts';
import type { OperationContext } from './operation-context.ts';
import type { WriteRejection } from '../bodies/rejection.ts';

export interface BodyStagerOptions {
  /** Maximum concurrent uploads. Further ones are rejected with DHT_ERR_OVERLOADED. */
  readonly fanOutsMax: number;
  /** Total bytes buffered for lagging replicas across all uploads. Each upload gets at most `lagBytesMax`. */
  readonly fanOutBytesMax: number;
  /** A replica is dropped from an upload if sends to it keep failing for this long. */
  readonly senderRetryTimeoutMs: number;
  /** Delay between attempts to resume sending to a replica. */
  readonly senderRetryMs: number;
}

export class BodyStager {
  readonly #context: OperationContext;
  readonly #options: BodyStagerOptions;
  #inFlight = 0;

  constructor(context: OperationContext, options: BodyStagerOptions) {
    this.#context = context;
    this.#options = options;
  }

  /** Stages the body on a quorum of the key's replicas, or resolves to a rejection. */
  async stage(request: PutStreamRequest): Promise<FanOutResult> {
    const { name, source } = request;
    const {
      views,
      caller,
      largeBodies,
      random,
      options: { bodies },
    } = this.#context;
    const { fanOutsMax, fanOutBytesMax, senderRetryTimeoutMs, senderRetryMs } = this.#options;
    const view = views.current();
    if (view === null)
      return { kind: 'rejected', code: 'DHT_ERR_NOT_READY', detail: 'this node has not joined a cluster yet' };
    if (this.#inFlight >= fanOutsMax)
      return { kind: 'rejected', code: 'DHT_ERR_OVERLOADED', detail: 'too many concurrent large uploads' };
    this.#inFlight++;
    const lagBytes = Math.max(
      2 * bodies.chunkBytes,
      Math.min(bodies.lagBytesMax, Math.floor(fanOutBytesMax / this.#inFlight)),
    );
    const fanOut = new UploadFanOut(
      { caller, sleeper: largeBodies.sleeper },
      {
        chunkBytes: bodies.chunkBytes,
        lagBytes,
        windowBytes: Math.max(bodies.chunkBytes, lagBytes / 2),
        callTimeoutMs: bodies.progressTimeoutMs,
        retryTimeoutMs: senderRetryTimeoutMs,
        retryMs: senderRetryMs,
      },
      view,
      findReplicaSets(view.layout, getNamePosition(name, view.layout.keyBits)),
      name,
      random.hex(16) as BodyId,
    );
    const result = await fanOut.run(source, (size, sha256) => validateBody(request, size, sha256));
    this.#inFlight--;
    return result;
  }
}

/** Validates the size and checksums of a complete body before it is committed. Returns null if they are valid. */
export function validateBody(
  { expectedSize, verify }: PutStreamRequest,
  size: number,
  sha256: () => string,
): WriteRejection | null {
  if (expectedSize === null || expectedSize === size) return verify(sha256);
  return { code: 'DHT_ERR_REQUEST_INVALID', detail: `expected ${expectedSize} bytes but received ${size}` };
}

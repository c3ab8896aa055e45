/**
 * Generates and uploads object bodies for simulated clients. The content depends on the operation ID and the offset, so
 * a reader can detect bytes that belong to another version or another offset.
 */
import type { BodySource } from '../../../src/common/domain/registers/object-operation.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import type { SimClock } from './sim-clock.ts';
import { chance } from './sim-random.ts';

/** Distance in bytes between the markers that record their own offset in the body. */
const OFFSET_MARKER_INTERVAL = 64;

export function generateBody(operationId: string, size: number): Buffer {
  const body = Buffer.alloc(size, operationId);
  for (let offset = 0; offset + 4 <= size; offset += OFFSET_MARKER_INTERVAL) body.writeUInt32LE(offset, offset);
  return body;
}

/** How an upload ends. The server may store only a complete upload. */
export type UploadKind = 'complete' | 'aborted' | 'rejected' | 'truncated';

export interface UploadDeps {
  readonly clock: SimClock;
  readonly random: Random;
  /**
   * Runs a callback in the simulated node. The callback is deferred while the node is paused, and dropped if it
   * crashed.
   */
  readonly deliver: (run: () => void) => void;
}

/** One upload attempt, with random chunk sizes and optional delays between chunks. */
export class Upload implements BodySource {
  readonly #deps: UploadDeps;
  readonly #body: Buffer;
  readonly #endOffset: number;
  readonly #shouldAbort: boolean;
  readonly #maxDelayMs: number;
  readonly #maxChunkBytes: number;
  #sentBytes = 0;

  constructor(deps: UploadDeps, body: Buffer, kind: UploadKind) {
    const { random } = deps;
    this.#deps = deps;
    this.#body = body;
    this.#endOffset = kind === 'aborted' || kind === 'truncated' ? random.intBelow(body.length) : body.length;
    this.#maxDelayMs = chance(random, 0.4) ? 400 : 0;
    this.#maxChunkBytes = 1 + Math.ceil(body.length / (1 + random.intBelow(8)));
    this.#shouldAbort = kind === 'aborted';
  }

  async next(): Promise<Buffer | null> {
    const { clock, random, deliver } = this.#deps;
    await clock.sleep(random.float() * this.#maxDelayMs);
    await new Promise<void>(deliver);
    if (this.#sentBytes === this.#endOffset) {
      if (this.#shouldAbort) throw new Error('client disconnected');
      return null;
    }
    const end = Math.min(this.#endOffset, this.#sentBytes + 1 + random.intBelow(this.#maxChunkBytes));
    const chunk = Buffer.from(this.#body.subarray(this.#sentBytes, end));
    this.#sentBytes = end;
    return chunk;
  }
}

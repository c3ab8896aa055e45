/**
 * Generates and uploads client bodies. Content is derived from the operation ID and the offset, so bytes from another
 * version or offset are detected anywhere in the body.
 */
import type { BodySource } from '../../../src/common/domain/object-operation.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import type { SimClock } from './sim-clock.ts';
import { chance } from './sim-random.ts';

/** Interval at which a body embeds its own offset. */
const OFFSET_MARKER_INTERVAL = 64;

export function generateBody(tag: string, size: number): Buffer {
  const body = Buffer.alloc(size, tag);
  for (let at = 0; at + 4 <= size; at += OFFSET_MARKER_INTERVAL) body.writeUInt32LE(at, at);
  return body;
}

/** How an upload ends. Only `whole` may be stored. */
export type UploadKind = 'whole' | 'aborted' | 'rejected' | 'truncated';

export interface UploadDeps {
  readonly clock: SimClock;
  readonly random: Random;
  /** Runs a callback in the node's process. Deferred while the process is paused, dropped if it is dead. */
  readonly deliver: (run: () => void) => void;
}

/** One upload attempt, with random chunk sizes and optional delays between chunks. */
export class Upload implements BodySource {
  readonly #deps: UploadDeps;
  readonly #body: Buffer;
  readonly #endOffset: number;
  readonly #aborts: boolean;
  readonly #maxDelayMs: number;
  readonly #maxChunkBytes: number;
  #sentBytes = 0;

  constructor(deps: UploadDeps, body: Buffer, kind: UploadKind) {
    const { random } = deps;
    this.#deps = deps;
    this.#body = body;
    this.#endOffset = kind === 'aborted' || kind === 'truncated' ? random.below(body.length) : body.length;
    this.#maxDelayMs = chance(random, 0.4) ? 400 : 0;
    this.#maxChunkBytes = 1 + Math.ceil(body.length / (1 + random.below(8)));
    this.#aborts = kind === 'aborted';
  }

  async next(): Promise<Buffer | null> {
    const { clock, random, deliver } = this.#deps;
    await clock.sleep(random.float() * this.#maxDelayMs);
    await new Promise<void>(deliver);
    if (this.#sentBytes === this.#endOffset) {
      if (this.#aborts) throw new Error('client disconnected');
      return null;
    }
    const end = Math.min(this.#endOffset, this.#sentBytes + 1 + random.below(this.#maxChunkBytes));
    const chunk = Buffer.from(this.#body.subarray(this.#sentBytes, end));
    this.#sentBytes = end;
    return chunk;
  }
}

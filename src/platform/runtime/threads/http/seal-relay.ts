/** Seals a request body on the byte thread that receives it, as far ahead of the event loop as a window allows. */
import type { IncomingMessage } from 'node:http';
import { freeBuffer } from '../../../../common/domain/bodies/body-memory.ts';
import type { SealPlan, StoredSummary } from '../../../../common/domain/bodies/seal-plan.ts';
import { ModelError } from '../../../../common/domain/errors/model-error.ts';
import { getRunningChecksums } from '../../../../common/encoding/checksum.ts';
import { BodySealer } from '../../../../common/seal/body-sealer.ts';
import type { Link } from '../links.ts';
import type { SealReport } from './messages.ts';

/** The input whose stripes may wait for the event loop. Input that yields no stripe is reported in such steps too. */
const WINDOW_BYTES = 2 ** 20;
/** Beyond this total, an upload gets no further than one report. Each can always make that, so none starves another. */
const THREAD_WINDOW_BYTES = 12 * 2 ** 20;

let totalUnacknowledgedBytes = 0;

export class SealRelay {
  readonly #req: IncomingMessage;
  readonly #link: Pick<Link<SealReport>, 'send'>;
  readonly #sealer: BodySealer;
  #state: 'reading' | 'ended' | 'closed' = 'reading';
  /** Whether the rest of a read waits for the next turn. */
  #isYielding = false;
  #inputBytes = 0;
  #reportedBytes = 0;
  #acknowledgedBytes = 0;

  constructor(req: IncomingMessage, plan: SealPlan, link: Pick<Link<SealReport>, 'send'>) {
    this.#req = req;
    this.#link = link;
    this.#sealer = new BodySealer(plan);
    req.on('data', this.#push).on('end', this.#end);
  }

  acknowledge(inputBytes: number): void {
    if (this.#state === 'closed') return;
    totalUnacknowledgedBytes -= inputBytes - this.#acknowledgedBytes;
    this.#acknowledgedBytes = inputBytes;
    if (this.#state === 'reading') this.#regulate();
  }

  /** Sends the digests of a body that has ended, and otherwise aborts. The request is left paused. */
  close(): void {
    if (this.#state === 'closed') return;
    if (this.#state === 'ended') this.#link.send({ kind: 'digests', plaintext: this.#sealer.finish() });
    else this.#sealer.abort();
    this.#state = 'closed';
    totalUnacknowledgedBytes -= this.#reportedBytes - this.#acknowledgedBytes;
    this.#req.off('data', this.#push).off('end', this.#end).pause();
  }

  readonly #push = (bytes: Buffer): void =>
    this.#attempt(() => {
      const consumed = this.#sealer.push(bytes);
      this.#inputBytes += consumed;
      // A body of very small aws-chunked chunks takes turns with the others.
      this.#isYielding = consumed < bytes.length;
      if (this.#isYielding) setImmediate(this.#push, bytes.subarray(consumed));
      else freeBuffer(bytes);
      this.#report(null);
      if (this.#req.readableEnded) this.#end();
      else this.#regulate();
    });

  readonly #end = (): void =>
    this.#attempt(() => {
      if (this.#isYielding) return;
      this.#report(this.#sealer.end());
      this.#state = 'ended';
      // By then the replicas' writes have started, and the other uploads of this turn can share the MD5 kernel.
      setImmediate(() => this.close());
    });

  #attempt(step: () => void): void {
    try {
      if (this.#state === 'reading') step();
    } catch (error) {
      if (!(error instanceof ModelError)) throw error;
      this.#link.send({ kind: 'rejected', code: error.code, message: error.message });
      this.close();
    }
  }

  #report(stored: StoredSummary | null): void {
    const cells = this.#sealer.take().flat();
    const inputBytes = this.#inputBytes;
    if (cells.length === 0 && stored === null && inputBytes - this.#reportedBytes < WINDOW_BYTES) return;
    totalUnacknowledgedBytes += inputBytes - this.#reportedBytes;
    this.#reportedBytes = inputBytes;
    const checksums = cells.map(getRunningChecksums);
    this.#link.send({ kind: 'sealed', checksums, inputBytes, plaintextBytes: this.#sealer.byteCount, stored }, cells);
  }

  #regulate(): void {
    const windowBytes = totalUnacknowledgedBytes < THREAD_WINDOW_BYTES ? WINDOW_BYTES : 1;
    if (this.#isYielding || this.#reportedBytes - this.#acknowledgedBytes >= windowBytes) this.#req.pause();
    else this.#req.resume();
  }
}

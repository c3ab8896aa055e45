/** Seals a body on a byte thread, as far ahead of the event loop as a window allows. */
import type { Readable } from 'node:stream';
import type { PlaintextSummary, SealPlan, StoredSummary } from '../../../../common/domain/bodies/seal-plan.ts';
import { ModelError } from '../../../../common/domain/errors/model-error.ts';
import { getRunningChecksums } from '../../../../common/encoding/checksum.ts';
import { BodySealer } from '../../../../common/seal/body-sealer.ts';
import type { Link } from '../links.ts';

export type SealCommand =
  | { readonly kind: 'seal'; readonly plan: SealPlan }
  /** Acknowledges the stripes up to this much input. */
  | { readonly kind: 'consumed'; readonly inputBytes: number }
  | { readonly kind: 'abort-sealing' };

export type SealReport =
  /** The cells of whole stripes are attached. */
  | {
      readonly kind: 'sealed';
      readonly checksums: readonly (readonly number[])[];
      readonly inputBytes: number;
      readonly plaintextBytes: number;
      /** Set at the end of the body. "digests" is then certain to follow. */
      readonly stored: StoredSummary | null;
    }
  | { readonly kind: 'digests'; readonly plaintext: PlaintextSummary }
  | ({ readonly kind: 'rejected' } & Pick<ModelError, 'code' | 'message'>);

/** The input whose stripes may wait for the event loop. */
const WINDOW_BYTES = 2 ** 20;
/** This much input is reported even if it has completed no stripe. */
export const REPORT_BYTES = WINDOW_BYTES / 2;
/** Beyond this total, an upload gets no further than one report. Each can always make that, so none starves another. */
const THREAD_WINDOW_BYTES = 12 * 2 ** 20;

let totalUnacknowledgedBytes = 0;

export class SealRelay {
  readonly #input: Readable;
  readonly #link: Pick<Link<SealReport>, 'send'>;
  readonly #free: (chunk: Buffer) => void;
  readonly #sealer: BodySealer;
  #state: 'reading' | 'ended' | 'closed' = 'reading';
  /** Whether the rest of a read waits for the next turn. */
  #isYielding = false;
  #inputBytes = 0;
  #reportedBytes = 0;
  #acknowledgedBytes = 0;

  /** @param free - Gets each chunk of the input once it has been consumed. */
  constructor(input: Readable, free: (chunk: Buffer) => void, plan: SealPlan, link: Pick<Link<SealReport>, 'send'>) {
    this.#input = input;
    this.#free = free;
    this.#link = link;
    this.#sealer = new BodySealer(plan);
    input.on('data', this.#push).on('end', this.#end);
  }

  acknowledge(inputBytes: number): void {
    if (this.#state === 'closed') return;
    totalUnacknowledgedBytes -= inputBytes - this.#acknowledgedBytes;
    this.#acknowledgedBytes = inputBytes;
    if (this.#state === 'reading') this.#regulate();
  }

  /** Sends the digests of a body that has ended, and otherwise aborts. The input is left paused. */
  close(): void {
    if (this.#state === 'closed') return;
    if (this.#state === 'ended') this.#link.send({ kind: 'digests', plaintext: this.#sealer.finish() });
    else this.#sealer.abort();
    this.#state = 'closed';
    totalUnacknowledgedBytes -= this.#reportedBytes - this.#acknowledgedBytes;
    this.#input.off('data', this.#push).off('end', this.#end).pause();
  }

  readonly #push = (bytes: Buffer, offset = 0): void => {
    this.#isYielding = false;
    this.#attempt(() => {
      const consumed = this.#sealer.push(offset === 0 ? bytes : bytes.subarray(offset));
      this.#inputBytes += consumed;
      // A body of very small aws-chunked chunks takes turns with the others.
      this.#isYielding = offset + consumed < bytes.length;
      if (this.#isYielding) setImmediate(this.#push, bytes, offset + consumed);
      this.#report(null);
      if (this.#input.readableEnded) this.#end();
      else this.#regulate();
    });
    if (!this.#isYielding) this.#free(bytes);
  };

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
    if (cells.length === 0 && stored === null && inputBytes - this.#reportedBytes < REPORT_BYTES) return;
    totalUnacknowledgedBytes += inputBytes - this.#reportedBytes;
    this.#reportedBytes = inputBytes;
    const checksums = cells.map(getRunningChecksums);
    this.#link.send({ kind: 'sealed', checksums, inputBytes, plaintextBytes: this.#sealer.byteCount, stored }, cells);
  }

  #regulate(): void {
    const windowBytes = totalUnacknowledgedBytes < THREAD_WINDOW_BYTES ? WINDOW_BYTES : 1;
    if (this.#isYielding || this.#reportedBytes - this.#acknowledgedBytes >= windowBytes) this.#input.pause();
    else this.#input.resume();
  }
}

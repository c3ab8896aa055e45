/** Seals a body on the calling thread, while reading it from a source. */
import type { Sealing, SealPlan, SealProgress } from '../domain/bodies/seal-plan.ts';
import { CHUNK_BYTES } from '../domain/limits.ts';
import type { BodySource } from '../domain/registers/object-operation.ts';
import { BodySealer } from './body-sealer.ts';

export class SourceSealing implements Sealing {
  readonly #source: BodySource;
  readonly #sealer: BodySealer;
  /** The source's latest chunk, until the sealer has consumed it. */
  #input: Buffer | null = null;
  #inputOffset = 0;
  #inputBytes = 0;
  #hasEnded = false;

  constructor(source: BodySource, plan: SealPlan) {
    this.#source = source;
    this.#sealer = new BodySealer(plan);
  }

  /** Passes on at most one chunk of input, which bounds both the time and the stripes of a step. */
  async advance(): Promise<SealProgress> {
    const input = (this.#input ??= await this.#source.next());
    if (input === null) return this.#getProgress(this.#end());
    const bytes = input.subarray(this.#inputOffset, this.#inputOffset + CHUNK_BYTES);
    const consumed = this.#sealer.push(bytes);
    if (consumed < bytes.length) await this.#source.pacing?.waitToParse(bytes.length - consumed);
    this.#inputBytes += consumed;
    if ((this.#inputOffset += consumed) === input.length) {
      this.#input = null;
      this.#inputOffset = 0;
      this.#source.free?.(input);
    }
    return this.#getProgress(null);
  }

  abort(): void {
    if (!this.#hasEnded) this.#sealer.abort();
  }

  #end(): SealProgress['end'] {
    const sealer = this.#sealer;
    const stored = sealer.end();
    this.#hasEnded = true;
    const { pacing } = this.#source;
    if (pacing === undefined) return { stored, plaintext: Promise.resolve(sealer.finish()) };
    // By then the replicas' writes have started, and the other uploads of this turn can share the MD5 kernel.
    return { stored, plaintext: pacing.waitForNextTurn().then(() => sealer.finish()) };
  }

  #getProgress(end: SealProgress['end']): SealProgress {
    return { stripes: this.#sealer.take(), inputBytes: this.#inputBytes, plaintextBytes: this.#sealer.byteCount, end };
  }
}

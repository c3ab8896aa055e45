/** The event loop's end of seal-relay.ts. */
import { freeBody } from '../../../../common/domain/bodies/body-memory.ts';
import type { PlaintextSummary, Sealing, SealPlan, SealProgress } from '../../../../common/domain/bodies/seal-plan.ts';
import { DhtError } from '../../../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../../../common/domain/errors/model-error.ts';
import { rememberChecksums } from '../../../../common/encoding/checksum.ts';
import type { Link } from '../links.ts';
import type { SealCommand, SealReport } from './seal-relay.ts';

export class ProxySealing implements Sealing {
  readonly #link: Pick<Link<SealCommand>, 'send'>;
  readonly #plan: SealPlan;
  readonly #plaintext = Promise.withResolvers<PlaintextSummary>();
  /** What `advance` has yet to return. */
  #progress: SealProgress | null = null;
  /** The input up to the progress that it has returned last, or null before the first call. */
  #returnedBytes: number | null = null;
  #isRequested = false;
  #hasEnded = false;
  #error: Error | null = null;
  #wake: (() => void) | null = null;

  constructor(link: Pick<Link<SealCommand>, 'send'>, plan: SealPlan) {
    this.#link = link;
    this.#plan = plan;
  }

  get isWaiting(): boolean {
    return this.#wake !== null;
  }

  /** Whether `advance` would not wait. */
  get isReady(): boolean {
    return this.#progress !== null || this.#error !== null;
  }

  /** Starts the sealer, or tells it that the caller has consumed the previous stripes. */
  request(): void {
    if (this.#isRequested || this.#error !== null) return;
    this.#isRequested = true;
    if (this.#returnedBytes === null) this.#link.send({ kind: 'seal', plan: this.#plan });
    else if (!this.#hasEnded) this.#link.send({ kind: 'consumed', inputBytes: this.#returnedBytes });
  }

  async advance(): Promise<SealProgress> {
    this.request();
    if (!this.isReady)
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    const progress = this.#progress;
    if (progress === null) throw this.#error ?? createAbortError();
    this.#progress = null;
    this.#isRequested = false;
    this.#returnedBytes = progress.inputBytes;
    return progress;
  }

  abort(): void {
    if (this.#hasEnded && this.#progress === null) return;
    if (this.#error === null) this.#link.send({ kind: 'abort-sealing' });
    this.#fail(createAbortError());
  }

  onReport(report: SealReport, cells: readonly Buffer[]): void {
    if (report.kind === 'digests') return this.#plaintext.resolve(report.plaintext);
    if (report.kind === 'rejected') return this.#fail(new ModelError(report.code, report.message));
    if (this.#error !== null) return cells.forEach(freeBody);
    const { checksums, inputBytes, plaintextBytes, stored } = report;
    const width = this.#plan.dataShards + this.#plan.parityIndexes.length;
    const stripes = this.#progress?.stripes ?? [];
    for (const [i, cell] of cells.entries()) rememberChecksums(cell, checksums[i] as readonly number[]);
    for (let i = 0; i < cells.length; i += width) stripes.push(cells.slice(i, i + width));
    const end = stored && { stored, plaintext: this.#plaintext.promise };
    this.#progress = { stripes, inputBytes, plaintextBytes, end };
    this.#hasEnded = end !== null;
    this.#notify();
  }

  #fail(error: Error): void {
    this.#error ??= error;
    this.#progress?.stripes.flat().forEach(freeBody);
    this.#progress = null;
    this.#notify();
  }

  #notify(): void {
    this.#wake?.();
    this.#wake = null;
  }
}

function createAbortError(): DhtError {
  return new DhtError('DHT_ERR_REQUEST_INVALID', 'The upload was aborted.');
}

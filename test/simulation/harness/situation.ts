/** Detects whether a full-node run reaches the situation that a regression case is about. */
import type { RunObserver } from './full-node-run.ts';
import { formatFrame } from './message-chart.ts';
import type { SimCluster } from './sim-cluster.ts';

/**
 * An event or a state. A pattern matches a transcript line (`node:1: power failure`) or a delivered message
 * (`node:1 > node:2: prepare ...`), with the text that `npm run sim -- --chart` prints. A function is evaluated at each
 * such event.
 */
export type Step = RegExp | ((cluster: SimCluster, event: string) => boolean);

export class SituationObserver implements RunObserver {
  readonly #cluster: SimCluster;
  readonly #steps: readonly Step[];
  #reachedCount = 0;

  /** @param steps - Must occur in this order. */
  constructor(cluster: SimCluster, steps: readonly Step[]) {
    this.#cluster = cluster;
    this.#steps = steps;
  }

  /** The first step that has not occurred, or null if all have. */
  get missingStep(): Step | null {
    return this.#steps[this.#reachedCount] ?? null;
  }

  addFrame(_atMs: number, from: string, to: string, bytes: Buffer): void {
    if (this.missingStep !== null) this.#advance(`${from} > ${to}: ${formatFrame(bytes) ?? ''}`);
  }

  addLine(_atMs: number, source: string, text: string): void {
    this.#advance(`${source}: ${text}`);
  }

  #advance(event: string): void {
    const step = this.missingStep;
    if (step === null) return;
    const hasOccurred = step instanceof RegExp ? step.test(event) : step(this.#cluster, event);
    if (hasOccurred) this.#reachedCount++;
  }
}

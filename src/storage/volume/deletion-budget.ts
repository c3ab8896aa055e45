/**
 * Keeps deletes from taking the space that compaction and merges need in order to free any. A delete writes log records
 * and index rows first, so on a full volume it could otherwise block the log for good.
 *
 * Changes may take only a fraction of what is left, and then wait until reclamation has caught up, however slow it is.
 * If it keeps freeing less than the changes take, as with tiny objects that have long names, the budget shrinks to a
 * trickle, which is enough to delete large objects one by one.
 */
export interface BudgetSample {
  /** The size of the log and the index. */
  readonly usedBytes: number;
  /** Free space and ballast. */
  readonly availableBytes: number;
  /** While this much is available, every sample renews the budget. */
  readonly marginBytes: number;
}

/**
 * - `low`: changes are admitted, but their replies wait for reclamation.
 * - `spent`: changes are rejected until `renew`.
 * - `exhausted`: changes are rejected until space is freed in another way, apart from the trickle.
 */
export type BudgetState = 'ample' | 'low' | 'spent' | 'exhausted';

/** The fraction of the available space that changes may take between two renewals. The second half counts as `low`. */
const STEP_FRACTION = 1 / 4;
/** The same between two samples, once the budget is exhausted. */
const TRICKLE_FRACTION = 1 / 512;
/** The budget is exhausted, and the trickle ends, once these fractions of the net loss are available. */
const EXHAUSTED_FRACTION = 1 / 2;
const FINAL_FRACTION = 1 / 16;

export class DeletionBudget {
  #maxUsedBytes = Infinity;
  #stepBytes = 0;
  /** The net loss is the growth from here: the lowest use since the last sample above the margin. */
  #baseBytes = Infinity;
  #isExhausted = false;

  getState(usedBytes: number): BudgetState {
    const leftBytes = this.#maxUsedBytes - usedBytes;
    if (this.#isExhausted) return leftBytes < 0 ? 'exhausted' : 'ample';
    if (leftBytes < 0) return 'spent';
    return leftBytes < this.#stepBytes / 2 ? 'low' : 'ample';
  }

  recordSample({ usedBytes, availableBytes, marginBytes }: BudgetSample): void {
    this.#stepBytes = STEP_FRACTION * availableBytes;
    if (availableBytes >= marginBytes) this.#baseBytes = this.#maxUsedBytes = Infinity;
    this.#baseBytes = Math.min(this.#baseBytes, usedBytes);
    const lostBytes = usedBytes - this.#baseBytes;
    this.#isExhausted &&= availableBytes < EXHAUSTED_FRACTION * lostBytes;
    this.#maxUsedBytes = this.#isExhausted
      ? usedBytes + TRICKLE_FRACTION * (availableBytes - FINAL_FRACTION * lostBytes)
      : Math.min(this.#maxUsedBytes, usedBytes + this.#stepBytes);
  }

  /** Reclamation has freed what it can. Only now does a sample show a loss, rather than copies in progress. */
  renew(sample: BudgetSample): void {
    this.#maxUsedBytes = Infinity;
    this.#isExhausted = true;
    this.recordSample(sample);
  }
}

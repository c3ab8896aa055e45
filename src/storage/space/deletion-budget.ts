/**
 * Keeps deletes from taking the space that compaction and merges need in order to free any. A delete writes log records
 * and index rows first, so on a full volume it could otherwise block the log permanently.
 *
 * Changes may take only a fraction of what is left, and then wait until reclamation has caught up, however slow it is.
 * If it keeps freeing less than the changes take, as with tiny objects that have long names, they stop at the floor.
 * Changes with priority, such as deletes of larger objects, have a lower floor. No state needs to survive a restart.
 */
export interface BudgetSample {
  /** The size of the log and the index. */
  readonly usedBytes: number;
  /** Free space and ballast. */
  readonly availableBytes: number;
  /** While this much is available, every sample renews the budget. */
  readonly marginBytes: number;
  readonly floorBytes: number;
}

/**
 * - `low`: changes are admitted, but their replies wait for reclamation.
 * - `spent`: changes are rejected until `renew`.
 * - `exhausted`: changes are rejected until space is freed in another way.
 */
export type BudgetState = 'ample' | 'low' | 'spent' | 'exhausted';

/** The fraction of the available space that changes may take between two renewals. The second half counts as `low`. */
const STEP_FRACTION = 1 / 4;
/** Changes that have priority must leave this fraction of the floor. */
const LAST_FRACTION = 1 / 4;

/** The floor is this fraction of the ballast. */
const FLOOR_FRACTION = 1 / 16;
/** That would not hold a checkpoint on a small volume, whose floor is up to this much. */
const SMALL_FLOOR = { fraction: 1 / 4, maxBytes: 2 * 2 ** 20 };

export function computeFloorBytes(ballastBytes: number): number {
  return Math.max(FLOOR_FRACTION * ballastBytes, Math.min(SMALL_FLOOR.fraction * ballastBytes, SMALL_FLOOR.maxBytes));
}

export class DeletionBudget {
  #sample: BudgetSample;
  /** Where the current step ends, in `usedBytes`. */
  #stepEndBytes = Infinity;
  /** The most that has been available since the last renewal. */
  #peakBytes = Infinity;

  constructor(sample: BudgetSample) {
    this.#sample = sample;
    this.recordSample(sample);
  }

  getState(usedBytes: number, hasPriority: boolean): BudgetState {
    const sample = this.#sample;
    const floorBytes = sample.floorBytes * (hasPriority ? LAST_FRACTION : 1);
    if (this.#peakBytes < floorBytes) return 'exhausted';
    const stepLeftBytes = this.#stepEndBytes - usedBytes;
    if (stepLeftBytes < 0 || sample.availableBytes - (usedBytes - sample.usedBytes) < floorBytes) return 'spent';
    return stepLeftBytes < (STEP_FRACTION * sample.availableBytes) / 2 ? 'low' : 'ample';
  }

  recordSample(sample: BudgetSample): void {
    const { usedBytes, availableBytes, marginBytes } = sample;
    const stepEndBytes = usedBytes + STEP_FRACTION * availableBytes;
    this.#sample = sample;
    this.#stepEndBytes = availableBytes >= marginBytes ? stepEndBytes : Math.min(this.#stepEndBytes, stepEndBytes);
    this.#peakBytes = Math.max(this.#peakBytes, availableBytes);
  }

  /** Reclamation has freed what it can. Only now is a shortage more than that of copies in progress. */
  renew(sample: BudgetSample): void {
    this.#stepEndBytes = Infinity;
    this.#peakBytes = 0;
    this.recordSample(sample);
  }
}

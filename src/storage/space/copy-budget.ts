/**
 * Limits the inline bodies that deletions copy, such as that of the version that becomes current. These copies can
 * outgrow the reserve, and once the ballast is gone too, neither a delete nor compaction can free anything.
 *
 * Copies must leave the floor, or as much as they have taken if that is less. The latter keeps deletes working after
 * another program has taken most of the ballast.
 */
export interface CopySpace {
  /** Free space and ballast, less the headroom of compaction. */
  readonly availableBytes: number;
  /** The part of it that is kept for logging deletes. */
  readonly floorBytes: number;
  readonly isUnderPressure: boolean;
}

export class CopyBudget {
  #space: CopySpace = { availableBytes: Infinity, floorBytes: 0, isUnderPressure: false };
  /** Admitted since the last sample, in the interval before it, and since the volume came under pressure. */
  #copiedBytes = { current: 0, previous: 0, total: 0 };

  /** Whether the last sample found no more than the floor. */
  get isExhausted(): boolean {
    return this.#space.availableBytes <= this.#space.floorBytes;
  }

  recordSample(space: CopySpace): void {
    const { current, total } = this.#copiedBytes;
    this.#space = space;
    this.#copiedBytes = { current: 0, previous: current, total: space.isUnderPressure ? total : 0 };
  }

  /** Charges a copy to the budget. Returns false, and charges nothing, if it does not fit. */
  tryTake(bytes: number): boolean {
    const { current, previous, total } = this.#copiedBytes;
    // The sample may have missed the writes of the interval before it.
    const leftBytes = this.#space.availableBytes - previous - current - bytes;
    if (leftBytes < Math.min(this.#space.floorBytes, total + bytes)) return false;
    this.#copiedBytes = { current: current + bytes, previous, total: total + bytes };
    return true;
  }
}

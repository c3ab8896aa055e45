/**
 * Divides the free space of a volume. One rule admits every write: the sampled space, less the open grants and what the
 * store has written since the sample, must stay above the floor of the write's purpose (floors.ts).
 *
 * A delete writes log records and index rows before it frees anything, so deletes could reach their floor although
 * compaction would make room. Near the floor they therefore advance in *steps*: they may take a fraction of what is
 * left, and then wait until reclamation has caught up, however slow it is.
 *
 * The ledger does no I/O, and none of its state needs to survive a restart. SpaceGuard supplies the samples.
 */
import { computeFloor, type DeletePurpose, type FloorInputs, type Purpose } from './floors.ts';

/** What the store takes and needs now, in bytes. */
export interface StoreUsage {
  readonly appendedPosition: number;
  readonly durablePosition: number;
  /** The size of the log and the index, and of the index alone, after the next checkpoint. */
  readonly usedBytes: number;
  readonly indexBytes: number;
  /** The size of the stored objects. */
  readonly storedBytes: number;
  /** The deleted data that is expected to be freed on demand. */
  readonly reclaimableBytes: number;
  /** Whether freeing it would abort a backup. */
  readonly isHeldByBackup: boolean;
  /** What the next checkpoint writes. */
  readonly checkpointBytes: number;
  /** What the index needs before compaction can free anything. */
  readonly headroomBytes: number;
  /** What full merges take before they free as much. */
  readonly mergeBytes: number;
  /** What a mass deletion takes beyond the headroom, until merges and compaction catch up. */
  readonly backlogBytes: number;
  /** What deleting every key would write. */
  readonly deletionBytes: number;
}

export interface SpaceSample {
  /** Infinity if the volume does not tell. */
  readonly freeBytes: number;
  readonly reserveBytes: number;
  readonly ballastBytes: number;
  /** The largest ballast for this volume. */
  readonly ballastTargetBytes: number;
  /** The result of `markWrites` before the volume was asked. */
  readonly writeMark: number;
  readonly isUnderPressure: boolean;
}

/** Space that is kept for one job. */
export interface Grant {
  /** Whether the remainder still fits. Other programs and nodes do not respect the grant. */
  isCovered(): boolean;
  /** Returns bytes that the job has appended to the log, where they count as written. */
  consume(bytes: number): void;
  /** Returns the remainder. */
  release(): void;
}

/**
 * - `low`: admitted, but the reply waits for reclamation.
 * - `spent`: rejected until `renewStep`.
 * - `exhausted`: rejected until space is freed in another way.
 */
export type DeleteAllowance = 'ample' | 'low' | 'spent' | 'exhausted';

/** The fraction of the available space that deletes may take in one step. The second half counts as `low`. */
const STEP_FRACTION = 1 / 4;
/** Deletes need no steps above this multiple of the space for a checkpoint and a merge. */
const MARGIN_FACTOR = 3;

/** The part of their floors that uploads may borrow against garbage. */
const CREDIT_FRACTION = 1 / 2;

/** What body files may write between two checks for a shortage, while space is ample. */
export const FILE_STEP_BYTES = 16 * 2 ** 20;

const NO_USAGE: StoreUsage = {
  appendedPosition: 0,
  durablePosition: 0,
  usedBytes: 0,
  indexBytes: 0,
  storedBytes: 0,
  reclaimableBytes: 0,
  isHeldByBackup: false,
  checkpointBytes: 0,
  headroomBytes: 0,
  mergeBytes: 0,
  backlogBytes: 0,
  deletionBytes: 0,
};

export class SpaceLedger {
  readonly nodeCount: number;
  #usage = NO_USAGE;
  #sample: SpaceSample;
  #committedBytes = 0;
  #grantedBytes = 0;
  /** Cumulative. */
  #fileBytes = 0;
  #copiedBytes = 0;
  /** Where the step of body files ends, in `unsampledBytes`. */
  #fileStepEnd = -Infinity;
  /** Where the step of deletes ends, in `usedBytes`. */
  #stepEndBytes = Infinity;
  /** The most that deletes have had since reclamation last caught up. */
  #peakBytes = 0;

  /** @param nodeCount - The nodes on the file system. They hold about as many keys each, and fill it together. */
  constructor(nodeCount: number, sample: SpaceSample) {
    this.nodeCount = nodeCount;
    this.#sample = sample;
    this.recordSample(sample);
  }

  get usage(): StoreUsage {
    return this.#usage;
  }

  /** Must be called before the store writes. */
  connect(usage: StoreUsage): void {
    this.#usage = usage;
    this.#sample = { ...this.#sample, writeMark: this.markWrites() };
    this.renewStep();
  }

  /** Returns a count of the writes that a sample will include if it starts now. */
  markWrites(): number {
    return this.#usage.durablePosition + this.#fileBytes;
  }

  recordSample(sample: SpaceSample): void {
    const { usedBytes, headroomBytes, backlogBytes, mergeBytes } = this.#usage;
    this.#sample = sample;
    this.#fileStepEnd = -Infinity;
    // With many objects, the index outgrows its half of the reserve.
    const indexBytes = this.nodeCount * (headroomBytes + backlogBytes) - sample.reserveBytes / 2;
    this.#committedBytes = Math.max(0, sample.ballastTargetBytes - sample.ballastBytes) + Math.max(0, indexBytes);
    if (!sample.isUnderPressure) this.#copiedBytes = this.#peakBytes = 0;
    const availableBytes = this.#deleteBytes;
    const stepEndBytes = usedBytes + STEP_FRACTION * availableBytes;
    const hasMargin = !sample.isUnderPressure || availableBytes >= MARGIN_FACTOR * (headroomBytes + mergeBytes);
    this.#stepEndBytes = hasMargin ? stepEndBytes : Math.min(this.#stepEndBytes, stepEndBytes);
    this.#peakBytes = Math.max(this.#peakBytes, availableBytes);
  }

  /**
   * Counts bytes that have been written to a body file. Returns false if the writer must check for a shortage. A step
   * of writes needs no such check if it leaves twice the floors, even if the other nodes of the volume write as much.
   */
  recordFileWrite(bytes: number): boolean {
    this.#fileBytes += bytes;
    if (this.unsampledBytes <= this.#fileStepEnd) return true;
    const stepEnd = this.unsampledBytes + FILE_STEP_BYTES;
    const floorBytes = Math.max(this.#getFloor('upload'), this.#getFloor('transfer') + FILE_STEP_BYTES);
    const leftBytes = this.#sample.freeBytes - this.#grantedBytes - this.nodeCount * stepEnd;
    if (leftBytes >= 2 * floorBytes) this.#fileStepEnd = stepEnd;
    return false;
  }

  /** Counts an `inline-copy`, which raises the floor of later ones. */
  recordInlineCopy(bytes: number): void {
    this.#copiedBytes += bytes;
  }

  /** What the store has written since the last sample began. */
  get unsampledBytes(): number {
    return this.#usage.appendedPosition + this.#fileBytes - this.#sample.writeMark;
  }

  /** See `FloorInputs`. */
  get committedBytes(): number {
    return this.#committedBytes;
  }

  /** See `FloorInputs`. */
  get neededBallastBytes(): number {
    return Math.min(this.#sample.ballastTargetBytes, this.#usage.deletionBytes);
  }

  /** Whether only the space that deletes and compaction need is left, as of the last sample. */
  get isReserveExhausted(): boolean {
    return this.#deleteBytes <= this.#getFloor('inline-copy', { copiedBytes: Infinity });
  }

  getFloor(purpose: Purpose): number {
    return this.#getFloor(purpose);
  }

  /** What the nodes of the volume can free now, assuming that the others can free as much as this one. */
  get reclaimableBytes(): number {
    return this.#usage.isHeldByBackup ? 0 : this.nodeCount * this.#usage.reclaimableBytes;
  }

  /** Returns how far uploads may go below a floor, because they are waiting for compaction to restore it. */
  getCredit(purpose: 'upload' | 'transfer'): number {
    return Math.min(this.#usage.reclaimableBytes, CREDIT_FRACTION * this.#getFloor(purpose));
  }

  /**
   * Returns the bytes that the purpose may write. They are negative below its floor.
   *
   * @param releasedBytes - Assumes that this much has been freed.
   */
  getSpareBytes(purpose: Exclude<Purpose, DeletePurpose>, releasedBytes = 0): number {
    const freeBytes = this.#sample.freeBytes + releasedBytes - this.unsampledBytes;
    // A checkpoint cannot wait for compaction, which depends on it, and which stops if its grant is not covered.
    const grantedBytes = purpose === 'checkpoint' ? 0 : this.#grantedBytes;
    return freeBytes - grantedBytes - this.#getFloor(purpose, { freeBytes: Math.max(0, freeBytes) });
  }

  /** Keeps space for compaction. Returns null if it does not fit. */
  tryReserve(bytes: number): Grant | null {
    if (bytes > Math.max(0, this.getSpareBytes('reclaim'))) return null;
    let remainingBytes = bytes;
    const consume = (writtenBytes: number): void => {
      const returnedBytes = Math.min(writtenBytes, remainingBytes);
      remainingBytes -= returnedBytes;
      this.#grantedBytes -= returnedBytes;
    };
    this.#grantedBytes += bytes;
    this.#fileStepEnd = -Infinity;
    return { isCovered: () => this.getSpareBytes('reclaim') >= 0, consume, release: () => consume(Infinity) };
  }

  /** @param copyBytes - The size of an `inline-copy`. */
  getDeleteAllowance(purpose: DeletePurpose, copyBytes = 0): DeleteAllowance {
    const neededBytes = this.#getFloor(purpose, { copiedBytes: this.#copiedBytes + copyBytes }) + copyBytes;
    if (this.#peakBytes < neededBytes) return 'exhausted';
    const stepLeftBytes = this.#stepEndBytes - this.#usage.usedBytes;
    if (stepLeftBytes < 0 || this.#deleteBytes - this.unsampledBytes - this.#grantedBytes < neededBytes) return 'spent';
    return stepLeftBytes < (STEP_FRACTION * this.#deleteBytes) / 2 ? 'low' : 'ample';
  }

  /** Reclamation has freed what it can. Only now is a shortage more than that of copies in progress. */
  renewStep(): void {
    this.#stepEndBytes = Infinity;
    this.#peakBytes = 0;
    this.recordSample(this.#sample);
  }

  /** The ballast, and this node's share of the free bytes. */
  get #deleteBytes(): number {
    return this.#sample.freeBytes / this.nodeCount + this.#sample.ballastBytes;
  }

  #getFloor(purpose: Purpose, assumed?: Partial<FloorInputs>): number {
    const { freeBytes, reserveBytes } = this.#sample;
    const { checkpointBytes, headroomBytes } = this.#usage;
    return computeFloor(purpose, {
      freeBytes,
      reserveBytes,
      committedBytes: this.#committedBytes,
      neededBallastBytes: this.neededBallastBytes,
      checkpointBytes,
      headroomBytes,
      copiedBytes: this.#copiedBytes,
      ...assumed,
    });
  }
}

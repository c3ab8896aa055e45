/**
 * The free space that each kind of write must leave. The less a write helps to free space, the higher is its floor.
 * docs/internals/storage.md has a diagram.
 */
import { getLendableBytes, MIN_RESERVE_BYTES } from '../../common/domain/drives/space-level.ts';

/**
 * - `upload`: new data from a client.
 * - `scan`: the temporary files of a bulk read.
 * - `transfer`: the file of a repair, or of an upload that has been admitted.
 * - `file-copy`: a file that a delete writes, such as that of the version that becomes current.
 * - `reclaim`: compaction, and merges and repairs of the index.
 */
export type Purpose = 'upload' | 'scan' | 'transfer' | 'file-copy' | 'reclaim' | 'checkpoint' | DeletePurpose;

/**
 * The log records of deletes. Only their floors count the ballast as available.
 *
 * - `inline-copy`: like `file-copy`, for a small body.
 * - `delete`: the first step of a delete, which may take more space than it frees.
 * - `priority-delete`: a later step, so that nothing stays half done, or a delete that frees much more than it takes.
 */
export type DeletePurpose = 'inline-copy' | 'delete' | 'priority-delete';

/** All in bytes. */
export interface FloorInputs {
  readonly freeBytes: number;
  /** See `computeReserveBytes`. */
  readonly reserveBytes: number;
  /** Free space that the unwritten ballast or a large index will need. */
  readonly committedBytes: number;
  /** The part of the full ballast that deleting the stored keys could need. */
  readonly neededBallastBytes: number;
  /** See `StoreUsage`. */
  readonly checkpointBytes: number;
  readonly headroomBytes: number;
  /** The inline copies since the volume came under pressure. */
  readonly copiedBytes: number;
}

/** The part of the reserve that a scan leaves. Unlike repair, it can do without files. */
const SCAN_FRACTION = 1 / 2;
/** The part of the free space that checkpoints and compaction leave to concurrent deletes. */
const CONCURRENT_DELETE_FRACTION = 1 / 8;
/** The parts of the needed ballast that deletes leave. */
const BALLAST_FRACTION = { inlineCopy: 1 / 2, delete: 1 / 16 };
/** That would not hold a checkpoint on a small volume, where deletes leave up to this much. */
const SMALL_DELETE_FLOOR = { fraction: 1 / 4, maxBytes: 2 * 2 ** 20 };
/** Of the floor of `delete`. */
const PRIORITY_FRACTION = 1 / 4;

export function computeFloor(purpose: Purpose, inputs: FloorInputs): number {
  const { freeBytes, reserveBytes, committedBytes, neededBallastBytes } = inputs;
  switch (purpose) {
    case 'upload':
      return reserveBytes + committedBytes;
    case 'scan':
      return SCAN_FRACTION * (reserveBytes + committedBytes);
    case 'transfer':
      return Math.max(MIN_RESERVE_BYTES, reserveBytes - getLendableBytes(reserveBytes) + committedBytes);
    case 'file-copy':
      return MIN_RESERVE_BYTES;
    case 'reclaim':
      // Only a checkpoint frees what has been copied.
      return computeFloor('checkpoint', inputs) + inputs.checkpointBytes;
    case 'checkpoint':
      return Number.isFinite(freeBytes) ? CONCURRENT_DELETE_FRACTION * freeBytes : 0;
    case 'inline-copy':
      // If another program has taken most of the ballast, copies still get half of what is left.
      return inputs.headroomBytes + Math.min(BALLAST_FRACTION.inlineCopy * neededBallastBytes, inputs.copiedBytes);
    case 'delete':
      return Math.max(
        BALLAST_FRACTION.delete * neededBallastBytes,
        Math.min(SMALL_DELETE_FLOOR.fraction * neededBallastBytes, SMALL_DELETE_FLOOR.maxBytes),
      );
    case 'priority-delete':
      return PRIORITY_FRACTION * computeFloor('delete', inputs);
  }
}

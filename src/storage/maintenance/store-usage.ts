/** Estimates for the space ledger. See `StoreUsage` for their meaning. */
import type { KeyIndex } from '../index/key-index.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import type { StoreUsage } from '../space/space-ledger.ts';
import type { Checkpointer } from './checkpointer.ts';

/** Deleting a version logs several records, and copies an inline body if another version becomes current. */
const DELETION_LOG_FACTOR = 4;
/** Both copies of full memtables take at most about as much as this many segments. */
const FLUSH_SEGMENTS = 2;
/** A delete adds index rows and log records at once. They pile up to about this fraction of the index. */
const BACKLOG_FRACTION = 1 / 2;
/** Deleting a version leaves two tombstones. With their records, they add up to this multiple of its index rows. */
const TOMBSTONE_GROWTH_FACTOR = 3 / 2;

/** The result follows the store. */
export function trackUsage(
  log: WriteAheadLog,
  { tables, totals }: KeyIndex,
  checkpointer: Checkpointer,
  maintenance: Pick<StoreUsage, 'reclaimableBytes' | 'isHeldByBackup'>,
): StoreUsage {
  const getIndexBytes = (): number => tables.diskBytes + tables.estimateFlushBytes();
  return {
    get appendedPosition() {
      return log.appendedPosition;
    },
    get durablePosition() {
      return log.durablePosition;
    },
    get usedBytes() {
      return log.bytes + getIndexBytes();
    },
    get indexBytes() {
      return getIndexBytes();
    },
    get storedBytes() {
      return totals.bodyBytes;
    },
    get reclaimableBytes() {
      return maintenance.reclaimableBytes;
    },
    get isHeldByBackup() {
      return maintenance.isHeldByBackup;
    },
    get checkpointBytes() {
      return checkpointer.estimateBytes();
    },
    get headroomBytes() {
      // The deletes that make something reclaimable enlarge the checkpoint.
      return checkpointer.estimateBytes() + Math.min(getIndexBytes(), FLUSH_SEGMENTS * log.segmentBytes);
    },
    get mergeBytes() {
      return tables.estimateMergeBytes();
    },
    get backlogBytes() {
      const deletableFraction = 1 - totals.tombstones / Math.max(1, totals.registers);
      // With long names and tiny bodies, the tombstones take more space than the objects did.
      const growthBytes = TOMBSTONE_GROWTH_FACTOR * getIndexBytes() - totals.logBytes;
      const bytes = Math.max(BACKLOG_FRACTION * getIndexBytes(), growthBytes);
      return deletableFraction * bytes + tables.estimateMergeBytes();
    },
    get deletionBytes() {
      return DELETION_LOG_FACTOR * totals.logBytes;
    },
  };
}

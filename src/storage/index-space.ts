/**
 * Predicts the disk space that an index build needs. It reads the checkpoint file and the log after it, because their
 * sizes say little: names are prefix-compressed, and the log includes bodies.
 */
import { DhtError } from '../common/domain/errors/error-catalog.ts';
import type { BinaryReader } from '../common/encoding/binary-reader.ts';
import type { Disk } from '../common/ports/disk.ts';
import { listLegacyCheckpoints, readLegacyCheckpoint, type LoadedCheckpoint } from './checkpoint/checkpoint-reader.ts';
import type { BlockKind } from './checkpoint/checkpoint-format.ts';
import { measureNameBlocks } from './checkpoint/legacy-index.ts';
import { getIndexDirectory } from './index/index-tables.ts';
import { listRecordKeys, type LogRecord } from './log/log-record.ts';
import { recoverLog, type LogRecoveryOptions } from './log/log-recovery.ts';
import { sumFileSizes } from './volume/file-sizes.ts';
import { readIdentity } from './volume/identity-file.ts';

const MIB = 2 ** 20;
/** The longest row, without its name. */
const ROW_BYTES = 110;
/** Two copies, each with row headers, fences, filters and partly filled blocks. */
const DISK_BYTES_PER_BYTE = 2 * 1.4;
/** The rest is the reserve for deletes and merges. Without it, the node would reject uploads, or fail to delete. */
const RESERVE_FACTOR = 2.5;
/** For the hash tree and the manifests. */
const FIXED_BYTES = 3 * MIB;

/**
 * Returns a generous estimate in bytes for the index and its reserve, less the files of an interrupted build.
 * Unreadable data does not count.
 */
export async function estimateIndexBytes(disk: Disk, options: LogRecoveryOptions): Promise<number> {
  const deps = { disk, retryDelay: () => Promise.resolve() };
  let bytes = 0;
  let start: LoadedCheckpoint | null = null;
  for (const file of await listLegacyCheckpoints(disk, options.directory)) {
    const outcome = await readLegacyCheckpoint(deps, file, options, (kind, block) => {
      bytes += measureBlock(kind, block);
    });
    if (outcome.kind !== 'valid') continue;
    start = outcome;
    break;
  }
  const log = await recoverLog(deps, options, start, (record) => void (bytes += measureRecord(record)));
  if (log.kind === 'recovered') await log.segments.close();
  const builtBytes = await sumFileSizes(disk, [getIndexDirectory(options.directory)]);
  return FIXED_BYTES + RESERVE_FACTOR * DISK_BYTES_PER_BYTE * bytes - builtBytes;
}

/**
 * Checks that all of a host's directories of release 0.5.0 can be converted. If only some were, neither release could
 * serve the host. Passes once one has been converted, and ignores what it cannot read, which the nodes report.
 *
 * @param volumes - The node directories, grouped by file system.
 * @param onMeasure - Called if there is something to convert.
 * @throws DHT_ERR_DISK_FULL
 */
export async function checkIndexSpace(
  disk: Disk,
  volumes: readonly (readonly string[])[],
  onMeasure: () => void,
): Promise<void> {
  const logs = new Map<string, LogRecoveryOptions>();
  for (const path of volumes.flat()) {
    const outcome = await readIdentity(disk, path).catch(() => null);
    if (outcome?.kind !== 'identity') continue;
    const { hasIndexTables, logName, keyBits, logSalt } = outcome.identity;
    if (hasIndexTables === true) return;
    logs.set(path, { directory: `${path}/${logName}`, keyBits, salt: Buffer.from(logSalt, 'hex') });
  }
  if (logs.size > 0) onMeasure();
  const groups = volumes.map((paths) => paths.flatMap((path) => logs.get(path) ?? []));
  const results = await Promise.all(groups.map((group) => findShortage(disk, group).catch(() => null)));
  const shortages = results.filter((shortage) => shortage !== null);
  if (shortages.length > 0) throw toShortageError(shortages);
}

interface Shortage {
  readonly directories: readonly string[];
  readonly neededBytes: number;
  readonly freeBytes: number;
}

export function toShortageError(shortages: readonly Shortage[]): DhtError {
  const details = shortages.map(
    ({ directories, neededBytes, freeBytes }) =>
      `building the index in ${directories.join(', ')} needs ${Math.ceil(neededBytes / MIB)} MiB of free space, but ` +
      `the volume has ${Math.floor(freeBytes / MIB)} MiB`,
  );
  const message = `${details.join('; ')}. The data is unchanged, and the release that wrote it can still open it`;
  return new DhtError('DHT_ERR_DISK_FULL', message);
}

async function findShortage(disk: Disk, logs: readonly LogRecoveryOptions[]): Promise<Shortage | null> {
  const directories = logs.map(({ directory }) => directory);
  if (directories[0] === undefined) return null;
  let neededBytes = 0;
  for (const log of logs) neededBytes += await estimateIndexBytes(disk, log);
  const { totalBytes, freeBytes } = await disk.getSpace(directories[0]);
  return totalBytes > 0 && freeBytes < neededBytes ? { directories, neededBytes, freeBytes } : null;
}

/** Both tables have every entry and name, but only the name table compresses names. */
function measureBlock(kind: BlockKind, block: BinaryReader): number {
  const blockBytes = block.remaining;
  if (kind !== 'name-blocks' && kind !== 'work-names') return 2 * blockBytes;
  const { count, nameBytes } = measureNameBlocks(block);
  return blockBytes + nameBytes + (kind === 'work-names' ? count * ROW_BYTES : 0);
}

function measureRecord(record: LogRecord): number {
  if (record.kind !== 'accept' && record.kind !== 'move-record') return ROW_BYTES * listRecordKeys(record).length;
  return 2 * (ROW_BYTES + Buffer.byteLength(record.name));
}

/** Reads a directory with checkpoint files before its conversion, without a lock, a write or an index. */
import type { Disk } from '../../common/ports/disk.ts';
import type { Identity } from '../../storage/directory/identity-file.ts';
import { recoverLog, type ApplyRecord, type ReplayStart } from '../../storage/directory/log-recovery.ts';
import { toReadOnlyDisk } from '../../storage/directory/salvage/corrections.ts';
import type { LogRecord } from '../../storage/log/log-record.ts';
import { listCheckpointFiles, readCheckpointFile, readRecords, type VisitBlock } from './checkpoint-file.ts';

interface OlderLogVisitor {
  /** Called before each checkpoint file. What an earlier one has yielded is invalid. */
  readonly onCheckpoint?: () => void;
  readonly onBlock: VisitBlock;
  readonly onRecord: ApplyRecord;
}

/** Visits the newest valid checkpoint and the log after it, up to any damage. Disk errors propagate. */
export async function scanOlderLog(
  disk: Disk,
  directory: string,
  { logName, keyBits, logSalt }: Identity,
  visitor: OlderLogVisitor,
): Promise<void> {
  const deps = { disk: toReadOnlyDisk(disk, new Map()), retryDelay: () => Promise.resolve() };
  const options = { directory: `${directory}/${logName}`, keyBits, salt: Buffer.from(logSalt, 'hex') };
  let start: ReplayStart | null = null;
  for (const file of await listCheckpointFiles(disk, options.directory)) {
    visitor.onCheckpoint?.();
    const outcome = await readCheckpointFile(deps, file, options, visitor.onBlock);
    if (outcome.kind !== 'valid') continue;
    start = outcome;
    break;
  }
  const log = await recoverLog(deps, options, start, visitor.onRecord);
  if (log.kind === 'recovered') await log.segments.close();
}

/**
 * Returns the advertised addresses of the cluster's members, including the node's own. If the identity file lacks them,
 * only the layouts in the log have them. Disk errors propagate.
 */
export async function readOlderMembers(disk: Disk, directory: string, identity: Identity): Promise<readonly string[]> {
  let members = identity.members ?? identity.rejoinSeeds;
  if (identity.members !== undefined || identity.olderFormat === undefined) return members;
  const onRecord = (record: LogRecord): void => {
    if (record.kind === 'adopt-layout') members = record.layout.members.map(({ advertise }) => advertise);
  };
  const onBlock: VisitBlock = (kind, block) => {
    if (kind === 'records') for (const record of readRecords(block)) onRecord(record);
  };
  await scanOlderLog(disk, directory, identity, { onBlock, onRecord });
  return members;
}

/** Mutants for `dht backup` and its restore. Each entry is [the injected bug, the original code, its replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const DISK_TESTS = ['test/unit/storage/backup/retaining-disk.test.ts'];
const STORE_TESTS = ['test/unit/storage/backup/local-backup.test.ts'];
const SELECTION_TESTS = ['test/unit/common/domain/cluster/backup.test.ts'];
const CLUSTER_TESTS = ['test/simulation/cluster/recovery/file-backup.slow.test.ts'];
const BUSY_TESTS = ['test/simulation/cluster/recovery/busy-backup.slow.test.ts'];
const REMOVAL_TESTS = ['test/unit/cluster/layout/automatic-removal.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/storage/backup/retaining-disk.ts', DISK_TESTS, [
    ['a retained file is listed', 'if (this.#retained.size === 0)', 'if (true)'],
    ['a retained file can be opened', 'if (!this.#retained.has(path)) return use();', 'return use();'],
    ['a release deletes a newer file', 'this.#retained.has(path) ? this.release(path).then(use) : use()', 'use()'],
    ['a removal at the end is postponed', 'bytes === null || this.retains?.(path) !== true', 'bytes === null'],
  ]),
  ...createMutants('src/storage/local-store.ts', STORE_TESTS, [
    ['index files are not retained', 'StoreDirectoryDeps = { ...deps, disk,', 'StoreDirectoryDeps = { ...deps,'],
  ]),
  ...createMutants('src/storage/backup/local-backup.ts', STORE_TESTS, [
    ['nothing is retained', 'disk.retains = selectDataFiles(directory);', ''],
    ['retained files are never deleted', 'this.#queue.run(() => this.#releaseFiles())', 'labelRemoval'],
    ['a backup never expires', "() => this.abort('expired')", '() => undefined'],
    ['a failed backup counts as good', '...(isGood && {', '...(true && {'],
    ['retained files fill the drive', 'heldBytes >= MIN_USEFUL_BYTES', 'false'],
    ['a full drive has no backup', 'heldBytes >= MIN_USEFUL_BYTES', 'true'],
  ]),
  ...createMutants('src/storage/maintenance/log-maintenance.ts', STORE_TESTS, [
    [
      'log garbage fills the drive',
      'if (space.shortfallBytes > 0 && this.#compactableBytes > 0) backup.giveWay();',
      '',
    ],
  ]),
  ...createMutants('src/storage/log/write-ahead-log.ts', STORE_TESTS, [
    ['a closed segment keeps its size', 'await file.truncate(usedBytes);', ''],
  ]),
  ...createMutants('src/storage/backup/backup-copy.ts', STORE_TESTS, [
    [
      'the rewind keeps the later index',
      'await replaceManifests(disk, getIndexDirectory(logDirectory), label.manifest);',
      '',
    ],
    ['the rewind keeps the later batches', 'await file.truncate(SEGMENT_HEADER_BYTES + last.end - last.position);', ''],
    ['an interrupted rewind is not resumed', 'identity.backup.restorePoint ?? (await', '(await'],
    ['the original is taken for a copy', 'isCopy ? deps.selectRestorePoint : undefined', 'deps.selectRestorePoint'],
  ]),
  ...createMutants('src/common/domain/cluster/backup.ts', SELECTION_TESTS, [
    ['different backups are mixed', "backupId !== '' && backupId !== backup.id", 'false'],
    ['members decide differently', 'decided ?? (', '('],
    ['a slow copy counts as snapshots', '<= MAX_SNAPSHOT_GAP_MS', '<= Infinity'],
    ['a member that was down causes a rewind', 'peer.latest.position >= position || ', ''],
    ['a drive without a label joins a rewind', "all.every(({ backupId }) => backupId !== '')", 'true'],
    ['busy: an unreadable latest state is preferred', '!(areLabeled && mayBeUnreadable(all))', 'true'],
    ['busy: snapshots without a label are refused', 'areLabeled && mayBeUnreadable', 'mayBeUnreadable'],
  ]),
  ...createMutants('src/storage/backup/irreversible-changes.ts', BUSY_TESTS, [
    ['busy: early releases go unnoticed', 'lastBusyMs ?? 0', '0'],
    ['busy: a new encryption key goes unnoticed', 'this.#holdsKey(record.name)', 'false'],
  ]),
  ...createMutants('src/kv/replication/shard-sweeper.ts', BUSY_TESTS, [
    ['busy: pins are released between the labels', 'store.backup?.minPinAgeMs ?? 0', '0'],
  ]),
  ...createMutants('src/storage/backup/local-backup.ts', BUSY_TESTS, [
    ['busy: a skipped pin goes unnoticed', 'if (hasSkippedPins)', 'if (false)'],
  ]),
  ...createMutants('src/node/lifecycle/node-assembly.ts', BUSY_TESTS, [
    ['busy: parts are freed early during a good backup', '&& store.backup.isRunning', '&& false'],
  ]),
  ...createMutants('src/cluster/layout/automatic-removal.ts', REMOVAL_TESTS, [
    ['busy: a removal voids a backup', 'input.backupAgeMs ?? 0', '0'],
    ['busy: a later backup delays a removal', 'input.backupAgeMs ?? 0', 'input.backupAgeMs ? Infinity : 0'],
    ['busy: a removal waits without a limit', '?? 0, MAX_BACKUP_WAIT_MS)', '?? 0)'],
  ]),
  ...createMutants('src/storage/backup/backup-copy.ts', CLUSTER_TESTS, [
    ['a copy without its new bodies counts as complete', 'isComplete = footer !== null;', ''],
    ['the log of the original continues a copy', 'record.epoch === END_OF_BACKUP.epoch', 'false'],
  ]),
  ...createMutants('src/storage/backup/local-backup.ts', CLUSTER_TESTS, [
    ['a layout change goes unnoticed', 'this.#backup !== null && !hasSamePlacement', 'false && !hasSamePlacement'],
    ['pinned shards fill the drive', 'state.staged.getPinTotals().pinnedBytes', '0'],
  ]),
  ...createMutants('src/node/lifecycle/startup/restore-point.ts', CLUSTER_TESTS, [
    ['a copy starts without --restore', '(await copy.findLatestState(check)) !== null', 'true'],
    ['a used restore ID rewinds', ' || findRestore(layout, id) !== null', ''],
    ['a copy without its log is rewound', 'await rejectIfFilesAreMissing(context, copy);', ''],
  ]),
  ...createMutants('src/node/lifecycle/administration/backup-service.ts', CLUSTER_TESTS, [
    ['a late label counts', "preparing: 'not ready in time'", 'preparing: null'],
    ['an aborted backup counts', 'aborted: failure', 'aborted: null'],
    ['a restarted member counts', "return 'down at the start, or restarted since';", 'return null;'],
    ['too few copies are restorable', 'lostShare + atRiskShare + undecodableShare > 0', 'false'],
    ['a missed end blocks the next backup', "await this.#send({ action: 'cancel', id: endedId });", ';'],
    ['a hook ends the backup of a wrapper', 'newest?.isManual === true', 'newest !== undefined'],
  ]),
];

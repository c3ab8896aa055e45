/**
 * This store's part in a backup. Beginning one writes a label (backup-label.ts) and postpones all deletions
 * (retaining-disk.ts). It copies nothing and takes no checkpoint. The store comes first: the backup ends when it
 * expires, when clients need the space that it holds, when the placement changes, and with the process.
 *
 * Source: protocol#backup.
 */
import { BACKUP_HEARTBEAT_MS, type BackupState } from '../../common/domain/cluster/backup.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import { elapsedMs, isAtOrAfter, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { parseBodyFileName } from '../bodies/body-format.ts';
import type { IdentityWriter } from '../directory/identity-writer.ts';
import type { StoreState } from '../index/store-state.ts';
import { formatDiskError } from '../io/disk-errors.ts';
import { NO_OP_RECORD, type LogRecord } from '../log/log-record.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import type { BackupHold } from '../maintenance/log-maintenance.ts';
import type { SpaceGuard } from '../space/space-guard.ts';
import { END_OF_BACKUP, hasSamePlacement, listMissingFiles, removeLabels, writeLabel } from './backup-label.ts';
import type { RetainingDisk } from './retaining-disk.ts';

export interface LocalBackupDeps {
  readonly disk: RetainingDisk;
  readonly clock: Clock;
  readonly operatorLog: Log;
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  readonly space: SpaceGuard;
  readonly identity: IdentityWriter;
  /** The node's data directory. */
  readonly directory: string;
  readonly onBodyUnlinked: (bodyId: BodyId) => void;
}

/** The backup that is running, or else the last one of this process. */
export interface Backup {
  readonly id: string;
  readonly beganAtMs: number;
  /** Whether it may be ended without its ID. */
  readonly isManual: boolean;
  readonly layout: Layout;
  state: BackupState;
  /** Why it was aborted, or ''. */
  failure: string;
}

/** Their paths take about 100 MiB. */
const MAX_RETAINED_FILES = 500_000;
/** Less would not help a full volume, which needs its backup too. */
const MIN_USEFUL_BYTES = 2 ** 20;
/** Far above the size of a usual label. */
const LABEL_ROOM_BYTES = 256 * 1024;
/** rsync takes a file for unchanged if its size is, and its modification time is within the same second. */
const MIN_INTERVAL_MS = 1_100;
const CHECK_INTERVAL_MS = 1_000;

/** Log segments, index files, bodies and displaced shards. No name is ever reused for other data. */
const DATA_FILE_PATTERN = /^\/(?:log[^/]*\/(?:\d+\.seg|index[^/]*\/\d+\.[ab])$|bodies\/|repair\/.*\.shard-)/;

/**
 * Files that are newer than the backup are retained too. Backup tools fail on a file that vanishes, and a restore can
 * then tell that a directory is complete from its log alone (backup-copy.ts).
 */
export function selectDataFiles(directory: string): (path: string) => boolean {
  return (path) => DATA_FILE_PATTERN.test(path.slice(directory.length));
}

export class LocalBackup implements BackupHold {
  release: Promise<void> | null = null;
  readonly #deps: LocalBackupDeps;
  readonly #sleeper: Sleeper;
  /** Serializes the changes of the label and the identity file. */
  readonly #queue = new SerialQueue();
  #backup: Backup | null = null;
  #beganAt: MonotonicMs | null = null;
  #endedAt: MonotonicMs | null = null;
  #expiryTimer: Timer | null = null;
  /** Set from the announcement of a backup until this store has its label. */
  #announcement: { readonly at: MonotonicMs; readonly skippedPins: number; expiresAt: MonotonicMs } | null = null;

  constructor(deps: LocalBackupDeps) {
    this.#deps = deps;
    this.#sleeper = new Sleeper(deps.clock);
  }

  get current(): Readonly<Backup> | null {
    return this.#backup;
  }

  get isRunning(): boolean {
    return this.#backup?.state === 'preparing' || this.#backup?.state === 'running';
  }

  /** The age of the running backup, or null. */
  get runningMs(): number | null {
    return this.isRunning && this.#beganAt !== null ? elapsedMs(this.#beganAt, this.#deps.clock.monotonicNow()) : null;
  }

  get retainedBytes(): number {
    return this.#deps.disk.retainedBytes;
  }

  /** When the last good backup of the cluster began, in Unix milliseconds, or 0. */
  get lastGoodMs(): number {
    return this.#deps.identity.current.lastBackupMs ?? 0;
  }

  /** Pins that are younger must stay, because they may follow the label of another member, and precede this one's. */
  get minPinAgeMs(): number {
    const now = this.#deps.clock.monotonicNow();
    const announcement = this.#announcement;
    return announcement === null || isAtOrAfter(now, announcement.expiresAt) ? 0 : elapsedMs(announcement.at, now);
  }

  /** Must precede the label of every member. Of concurrent announcements, the first one counts. */
  announce(durationMs: number): void {
    const { clock, state } = this.#deps;
    const at = clock.monotonicNow();
    const expiresAt = plusMs(at, durationMs);
    if (this.#announcement !== null && !isAtOrAfter(at, this.#announcement.expiresAt))
      this.#announcement.expiresAt = expiresAt;
    else this.#announcement = { at, skippedPins: state.skippedPins, expiresAt };
  }

  /** Resolves when the files may be copied, or the backup has been aborted. None may be running. Never rejects. */
  async begin(request: Omit<Backup, 'state' | 'failure'>, durationMs: number): Promise<void> {
    const backup: Backup = { ...request, state: 'preparing', failure: '' };
    this.#backup = backup;
    this.#beganAt = this.#deps.clock.monotonicNow();
    this.#expireAfter(durationMs);
    await this.#queue
      .run(() => this.#prepare(backup))
      .catch((error: unknown) => this.#backup === backup && this.abort(`cannot begin: ${formatDiskError(error)}`));
    void this.#monitor(backup);
  }

  /** Records that the label was written before the copy began. */
  confirm(durationMs: number): void {
    if (this.#backup?.state !== 'preparing') return;
    this.#backup.state = 'running';
    this.#deps.operatorLog.info('Backup began', { id: this.#backup.id });
    this.renew(durationMs);
  }

  renew(durationMs: number): void {
    if (this.#backup?.state === 'running') this.#expireAfter(durationMs);
  }

  /** Resolves when the label is gone. The retained files are deleted in the background. Never rejects. */
  async end(isGood: boolean): Promise<void> {
    const backup = this.#backup;
    if (backup === null) return;
    const { identity, operatorLog, disk, directory, clock, space } = this.#deps;
    const wasRunning = this.isRunning;
    backup.state = 'ended';
    this.#expiryTimer?.cancel();
    if (!wasRunning || this.#sleeper.isStopped) return;
    this.#endedAt = clock.monotonicNow();
    operatorLog.info('Backup ended', { id: backup.id, isGood });
    const labelRemoval = this.#queue.run(async () => {
      // A snapshot that has the label must have the retained files too.
      await identity
        .update({ backup: undefined, ...(isGood && { lastBackupMs: backup.beganAtMs }) })
        .then(() => removeLabels(disk, directory))
        .then(() => space.waitUnlessStalled(this.#commit(END_OF_BACKUP)))
        .catch((error: unknown) => operatorLog.warn('Failed to remove a backup label', { detail: String(error) }));
      disk.retains = null;
    });
    const release = this.#queue.run(() => this.#releaseFiles());
    this.release = release;
    void release.then(() => this.release === release && (this.release = null));
    await labelRemoval;
  }

  abort(reason: string): void {
    const backup = this.#backup;
    if (backup === null || !this.isRunning) return;
    this.#deps.operatorLog.warn('Backup aborted', { id: backup.id, detail: reason });
    void this.end(false);
    backup.state = 'aborted';
    backup.failure = reason;
  }

  /** A restore could not tell which members a directory with both a label and a later placement belongs with. */
  onLayoutAdopted(): void {
    if (this.#backup !== null && !hasSamePlacement(this.#backup.layout, this.#deps.state.node.layout))
      this.abort('aborted, because the layout of the cluster changed');
  }

  giveWay(): void {
    this.abort('aborted, because the drive ran short of space');
  }

  giveWayIfShort(): void {
    if (!this.isRunning) return;
    const { disk, space, state } = this.#deps;
    if (disk.retainedCount > MAX_RETAINED_FILES)
      return this.abort(`aborted, because over ${MAX_RETAINED_FILES} files were deleted`);
    const { level, limitingResource, totalInodes, freeInodes } = space.view();
    // Without the backup, a volume that is low would release its pins too (shard-sweeper.ts).
    const heldBytes = disk.retainedBytes + (level === 'ample' ? 0 : state.staged.getPinTotals().pinnedBytes);
    // Deleting takes time, so the more there is to delete, the earlier it starts.
    const marginBytes = Math.min(heldBytes, space.ledger.getFloor('upload'));
    const lacksBytes =
      heldBytes >= MIN_USEFUL_BYTES &&
      (space.ledger.getSpareBytes('upload') < marginBytes || space.requestRoom('file'));
    const spareInodes = level !== 'ample' && limitingResource === 'inodes' ? 0 : freeInodes;
    const lacksInodes = totalInodes > 0 && disk.retainedCount > spareInodes;
    if (lacksBytes || lacksInodes || space.isStalled) this.giveWay();
  }

  /** Leaves the label and the retained files, so that a copy in progress stays restorable until the next start. */
  async close(): Promise<void> {
    this.#sleeper.stop();
    this.#expiryTimer?.cancel();
    await this.#queue.drain();
  }

  async #prepare(backup: Backup): Promise<void> {
    const { disk, clock, log, state, space, identity, directory } = this.#deps;
    const pauseMs = this.#endedAt === null ? 0 : MIN_INTERVAL_MS - elapsedMs(this.#endedAt, clock.monotonicNow());
    if (pauseMs > 0) await this.#sleeper.wait(pauseMs);
    if (this.#sleeper.isStopped) throw new DhtError('DHT_ERR_NOT_READY', 'the store is closed');
    const hasSkippedPins = this.minPinAgeMs > 0 && this.#announcement?.skippedPins !== state.skippedPins;
    this.#announcement = null;
    if (hasSkippedPins) return this.abort('cannot begin: too many objects are being overwritten');
    // The files of the current manifest and segments exist now, and are retained from this step on.
    disk.retains = selectDataFiles(directory);
    const { position, sequence } = log.durableEnd;
    const segments = log.segments
      .all()
      .filter((segment) => segment.position < position)
      .map((segment) => ({ number: segment.number, position: segment.position, end: segment.end ?? position }));
    const files = { segments, manifest: state.index.tables.manifestBytes };
    const damagedFiles = await listMissingFiles(disk, directory, identity.current, files);
    await space.makeRoom((bytes) => space.ledger.getSpareBytes('checkpoint', bytes) >= LABEL_ROOM_BYTES);
    await removeLabels(disk, directory);
    const labelFileId = await writeLabel(disk, directory, { ...backup, ...files, position, sequence, damagedFiles });
    await identity.update({ backup: { id: backup.id, labelFileId } });
    await space.waitUnlessStalled(this.#writeHeartbeat());
  }

  /** Dates the end of the log, by which a restore tells whether the directories of a cluster are equally old. */
  #writeHeartbeat(): Promise<void> {
    return this.#commit(NO_OP_RECORD);
  }

  /** For a record that changes no state. */
  #commit(record: LogRecord): Promise<void> {
    this.#deps.log.append(record, null, 'none');
    return this.#deps.log.commit();
  }

  async #monitor(backup: Backup): Promise<void> {
    for (let checks = 1; ; checks++) {
      await this.#sleeper.wait(CHECK_INTERVAL_MS);
      if (this.#backup !== backup || !this.isRunning || this.#sleeper.isStopped) return;
      this.giveWayIfShort();
      if (backup.layout.members.length > 1 && checks % (BACKUP_HEARTBEAT_MS / CHECK_INTERVAL_MS) === 0)
        this.#writeHeartbeat().catch(() => undefined);
    }
  }

  #expireAfter(durationMs: number): void {
    this.#expiryTimer?.cancel();
    if (!this.#sleeper.isStopped) this.#expiryTimer = this.#deps.clock.after(durationMs, () => this.abort('expired'));
  }

  /** Leaves the rest to the next backup's end if that begins meanwhile. Never rejects. */
  async #releaseFiles(): Promise<void> {
    const { disk, operatorLog, onBodyUnlinked } = this.#deps;
    for (const path of disk.listRetained()) {
      if (this.isRunning || this.#sleeper.isStopped) return;
      await disk.release(path).catch((error: unknown) => {
        operatorLog.warn('Failed to remove a file after a backup', { file: path, detail: formatDiskError(error) });
      });
      const bodyId = parseBodyFileName(path.slice(path.lastIndexOf('/') + 1));
      if (bodyId !== null) onBodyUnlinked(bodyId);
    }
  }
}

/**
 * Wraps a Disk to monitor fsync latency and detect stalls.
 *
 *   slow     an fsync exceeded `slowMs`; clears after `recoveryMs` without another
 *   stalled  operations are pending and none has completed for `stallMs`, or one fsync has been the oldest that long
 *   fatal    an fsync exceeded `syncTimeoutMs`, or a stall lasted `stallTimeoutMs`, or the directory has
 *            disappeared; the process exits
 *
 * A timeout is fatal only while other replicas can serve in the node's place. Otherwise the node waits for its disk.
 *
 * Any completed operation counts as progress, so a long recovery is not mistaken for a stall. Reads have only a share
 * of the threads, which hung files can use up while writes go on, so a stall of all reads is fatal too. One hung read
 * is not, because the ownership check keeps reading.
 *
 * An fsync's duration includes its wait for a thread. A burst of uploads can make that queue long on a healthy disk, so
 * an overdue fsync is fatal only once it has been the oldest for `stallMs`.
 *
 * The node reports a slow disk in its pings, so that peers prefer other replicas. An idle disk is probed with a 4 KiB
 * write and fsync, to detect failures before a client does. If the periodic check itself runs late, the process was
 * paused, so the timers of pending operations restart.
 *
 * During standby there are no probes, and the timers start only once the drive has had SPIN_UP_MS to spin up.
 *
 * Cost: a periodic timer while operations are in flight, and one small fsync per idle `probeMs`. Once several probes in
 * a row were fast and the only fsyncs, they become rarer.
 *
 * Source: protocol#overload.
 */
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { elapsedMs, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { SlotMap } from '../../common/domain/slot-map.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Disk, DiskFile, DiskLock, DiskSpace, OpenHints, FileIdScope } from '../../common/ports/disk.ts';
import { isTransientDiskError, openIfExists } from '../io/disk-errors.ts';
import { assertDirectoryPresent } from './identity-file.ts';

export interface DiskMonitorDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Called after every fsync, successful or not. */
  readonly onSync: (durationMs: number, isOk: boolean) => void;
  /** Called once, when the disk times out or a probe fails. The process must exit. */
  readonly onFailure: (error: unknown) => void;
  /** Called when the disk stalls, and with null when it recovers. */
  readonly onStall: (stall: DiskStall | null) => void;
  /** Whether the cluster stays available without this node. */
  readonly isDispensable: () => boolean;
}

export interface DiskStall {
  /** Path of the oldest pending operation. */
  readonly path: string;
  readonly durationMs: number;
}

export interface DiskMonitorOptions {
  /** An fsync that takes longer than this marks the disk as slow. */
  readonly slowMs: number;
  /** Time without a slow fsync after which the slow flag clears. */
  readonly recoveryMs: number;
  /** An fsync that takes longer than this is fatal, unless it is waiting in a queue that moves. */
  readonly syncTimeoutMs: number;
  /** Interval between checks of pending operations. */
  readonly checkIntervalMs: number;
  /** Time without an fsync after which the disk is probed. */
  readonly probeMs: number;
  /** Time without progress on pending operations after which a stall is reported. */
  readonly stallMs: number;
  /** Stall duration that is fatal. A higher value tolerates longer file server outages but delays the restart. */
  readonly stallTimeoutMs: number;
}

interface PendingSync {
  readonly isProbe: boolean;
  startedAt: MonotonicMs;
  /** When a check first found no older fsync pending. */
  oldestSince?: MonotonicMs;
}

interface PendingOperation {
  readonly path: string;
}

const PROBE_BYTES = 4096;
/** A file system may refuse to allocate its last few blocks. */
const MIN_FREE_BYTES = 64 * PROBE_BYTES;
/** After this many fast probes without another fsync, their interval is multiplied by the same number. */
const PROBE_BACKOFF = 6;
/** If a check runs this many intervals late, the process was paused, so that time does not count against the disk. */
const PAUSE_DETECTION_INTERVALS = 4;
const SPIN_UP_MS = 30_000;
/** Covers the unlinks and unsynced writes that follow an fsync. */
const FLUSH_DELAY_MS = 15_000;

export class DiskMonitor {
  readonly disk: Disk;
  readonly #deps: DiskMonitorDeps;
  readonly #options: DiskMonitorOptions;
  readonly #pendingSyncs = new SlotMap<PendingSync>();
  /** All pending operations, oldest first. */
  readonly #pendingOperations = new SlotMap<PendingOperation>();
  /** When an operation last completed, or was started on an idle disk. */
  #lastProgressAt: MonotonicMs;
  #pendingReadCount = 0;
  /** Like `#lastProgressAt`, for reads only. */
  #lastReadProgressAt: MonotonicMs;
  #isStalled = false;
  /** `waking` lasts from the end of a standby until an fsync has completed. */
  #power: 'awake' | 'standby' | 'waking' = 'awake';
  /** Since when every check has found operations pending on a drive that may have spun down. */
  #spinUpSince: MonotonicMs | null = null;
  #lastSlowAt: MonotonicMs | null = null;
  #lastSyncAt: MonotonicMs;
  #nextCheckAt: MonotonicMs;
  /** Fast probes since the last other fsync. */
  #probeCount = 0;
  #probe: { readonly directory: string; file: DiskFile | null; running: Promise<void> | null } | null = null;
  #timer: Timer;
  #flushTimer: Timer | null = null;
  #isFlushing = false;
  #isStopped = false;

  constructor(deps: DiskMonitorDeps, options: DiskMonitorOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#lastSyncAt = deps.clock.monotonicNow();
    this.#nextCheckAt = this.#lastSyncAt;
    this.#lastProgressAt = this.#lastReadProgressAt = this.#lastSyncAt;
    this.disk = new TimedDisk(deps.disk, {
      time: (sync) => this.#timeSync(sync),
      track: (path, operation, kind) => this.#trackOperation(path, operation, kind === 'read'),
      verifyPresence: () => this.#verifyPresence(),
    });
    this.#timer = this.#scheduleNextCheck();
  }

  get isSlow(): boolean {
    if (this.#isStalled) return true;
    return (
      this.#lastSlowAt !== null &&
      elapsedMs(this.#lastSlowAt, this.#deps.clock.monotonicNow()) < this.#options.recoveryMs
    );
  }

  /** The current stall, or null if the disk is responsive or idle. */
  get stall(): DiskStall | null {
    if (!this.#isStalled) return null;
    const [oldest] = this.#pendingOperations.values();
    const durationMs = this.#measureStallMs(this.#deps.clock.monotonicNow());
    return { path: oldest?.path ?? this.#probe?.directory ?? '', durationMs };
  }

  /** Enables idle probing with a file in the given directory. */
  enableProbe(directory: string): void {
    this.#probe = { directory, file: null, running: null };
  }

  /** The end of a standby starts a probe, which spins the drive up and finds out whether it has failed meanwhile. */
  setStandby(isStandby: boolean): void {
    this.#power = isStandby ? 'standby' : 'waking';
    if (!isStandby) this.#startProbe();
    this.#scheduleFlush();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer.cancel();
    this.#flushTimer?.cancel();
    const probe = this.#probe;
    this.#probe = null;
    await probe?.running;
    await probe?.file?.close();
  }

  /** Open files outlive an unmount or a rename, so the log would keep working while every body seemed to be lost. */
  async #verifyPresence(): Promise<void> {
    if (this.#probe === null) return;
    await assertDirectoryPresent(this.disk, this.#probe.directory).catch((error: unknown) => {
      if (getErrnoCode(error) === 'DHT_ERR_DISK_FAILED') this.#fail(error);
      throw error;
    });
  }

  #trackOperation<T>(path: string, operation: () => Promise<T>, isRead: boolean): Promise<T> {
    if (this.#pendingOperations.size === 0) this.#lastProgressAt = this.#deps.clock.monotonicNow();
    if (isRead && this.#pendingReadCount++ === 0) this.#lastReadProgressAt = this.#deps.clock.monotonicNow();
    const slot = this.#pendingOperations.add({ path });
    this.#ensureCheckWithin(this.#options.stallMs);
    const result = operation();
    const onSettled = (): void => {
      this.#pendingOperations.delete(slot);
      this.#lastProgressAt = this.#deps.clock.monotonicNow();
      if (!isRead) return;
      this.#pendingReadCount--;
      this.#lastReadProgressAt = this.#lastProgressAt;
    };
    result.then(onSettled, onSettled);
    return result;
  }

  async #timeSync(sync: () => Promise<void>, { isProbe = false } = {}): Promise<void> {
    const { clock } = this.#deps;
    const pendingSync: PendingSync = { isProbe, startedAt: clock.monotonicNow() };
    const slot = this.#pendingSyncs.add(pendingSync);
    this.#ensureCheckWithin(this.#options.checkIntervalMs);
    let isOk = false;
    try {
      await sync();
      isOk = true;
    } finally {
      this.#pendingSyncs.delete(slot);
      const now = clock.monotonicNow();
      const durationMs = elapsedMs(pendingSync.startedAt, now);
      this.#lastSyncAt = now;
      if (this.#power === 'waking') this.#power = 'awake';
      if (this.#power === 'standby') this.#scheduleFlush();
      this.#probeCount = isProbe && isOk && durationMs <= this.#options.slowMs ? this.#probeCount + 1 : 0;
      if (durationMs > this.#options.slowMs) this.#lastSlowAt = now;
      this.#deps.onSync(durationMs, isOk);
    }
  }

  get #probeIntervalMs(): number {
    return this.#options.probeMs * (this.#probeCount < PROBE_BACKOFF ? 1 : PROBE_BACKOFF);
  }

  /** Schedules the next check. On an idle disk, that is when the probe is due. */
  #scheduleNextCheck(): Timer {
    const { checkIntervalMs } = this.#options;
    const isIdle = this.#pendingOperations.size === 0 && this.#pendingSyncs.size === 0 && !this.#isStalled;
    const idleMs = this.#power === 'standby' ? 0 : elapsedMs(this.#lastSyncAt, this.#deps.clock.monotonicNow());
    return this.#scheduleCheck(isIdle ? Math.max(checkIntervalMs, this.#probeIntervalMs - idleMs) : checkIntervalMs);
  }

  #ensureCheckWithin(delayMs: number): void {
    if (this.#isStopped || elapsedMs(this.#deps.clock.monotonicNow(), this.#nextCheckAt) <= delayMs) return;
    this.#timer.cancel();
    this.#timer = this.#scheduleCheck(delayMs);
  }

  #scheduleCheck(delayMs: number): Timer {
    this.#nextCheckAt = plusMs(this.#deps.clock.monotonicNow(), delayMs);
    return this.#deps.clock.after(delayMs, () => {
      this.#check();
      if (!this.#isStopped) this.#timer = this.#scheduleNextCheck();
    });
  }

  #check(): void {
    const { slowMs, checkIntervalMs, stallMs } = this.#options;
    const now = this.#deps.clock.monotonicNow();
    const wasPaused =
      this.#trackSpinUp(now) || elapsedMs(this.#nextCheckAt, now) > PAUSE_DETECTION_INTERVALS * checkIntervalMs;
    const syncs = this.#pendingSyncs.values();
    if (wasPaused) {
      for (const sync of syncs) sync.startedAt = now;
      this.#lastProgressAt = this.#lastReadProgressAt = now;
    }
    const [oldest] = syncs;
    if (oldest !== undefined) {
      if (wasPaused || oldest.oldestSince === undefined) oldest.oldestSince = now;
      if (elapsedMs(oldest.startedAt, now) > slowMs) this.#lastSlowAt = now;
    }
    if (this.#measureStallMs(now) >= stallMs !== this.#isStalled) {
      this.#isStalled = !this.#isStalled;
      this.#deps.onStall(this.stall);
    }
    const timeout = this.#describeTimeout(now);
    if (timeout !== null && this.#deps.isDispensable()) this.#fail(new Error(timeout));
    if (this.#pendingSyncs.size === 0 && elapsedMs(this.#lastSyncAt, now) >= this.#probeIntervalMs) this.#startProbe();
  }

  /** A host tuned to save power delays its writeback for many minutes, by which time the drive has spun down. */
  #scheduleFlush(): void {
    const { disk, clock } = this.#deps;
    this.#flushTimer?.cancel();
    if (this.#power !== 'standby' || this.#isStopped) return;
    this.#flushTimer = clock.after(FLUSH_DELAY_MS, () => {
      if (this.#probe === null || disk.flushVolume === undefined) return;
      if (this.#isFlushing) return this.#scheduleFlush();
      this.#isFlushing = true;
      void disk
        .flushVolume(this.#probe.directory)
        .catch(() => undefined)
        .finally(() => (this.#isFlushing = false));
    });
  }

  /** Returns whether the pending operations may still be waiting for the drive to spin up. */
  #trackSpinUp(now: MonotonicMs): boolean {
    const isPending = this.#pendingOperations.size + this.#pendingSyncs.size > 0;
    this.#spinUpSince = isPending && this.#power !== 'awake' ? (this.#spinUpSince ?? now) : null;
    return this.#spinUpSince !== null && !this.#isStalled && elapsedMs(this.#spinUpSince, now) < SPIN_UP_MS;
  }

  #measureStallMs(now: MonotonicMs): number {
    // A frozen file system still completes reads.
    const [oldestSync] = this.#pendingSyncs.values();
    return Math.max(
      this.#pendingOperations.size === 0 ? 0 : elapsedMs(this.#lastProgressAt, now),
      elapsedMs(oldestSync?.oldestSince ?? now, now),
      this.#areReadsOverdue(now) ? elapsedMs(this.#lastReadProgressAt, now) : 0,
    );
  }

  #areReadsOverdue(now: MonotonicMs): boolean {
    return this.#pendingReadCount > 0 && elapsedMs(this.#lastReadProgressAt, now) >= this.#options.stallTimeoutMs;
  }

  #describeTimeout(now: MonotonicMs): string | null {
    const { syncTimeoutMs, stallTimeoutMs } = this.#options;
    const { stall } = this;
    if (stall === null) return null;
    // A probe gets the longer timeout, within which idle peers on the same device report that they are stalled too.
    const sync = this.#pendingSyncs.values().find(({ isProbe }) => !isProbe);
    const ageMs = elapsedMs(sync?.startedAt ?? now, now);
    if (ageMs > syncTimeoutMs) return `fsync timed out after ${Math.round(ageMs / 1000)} s`;
    if (this.#areReadsOverdue(now)) return `no disk read has completed for ${Math.round(stallTimeoutMs / 1000)} s`;
    if (stall.durationMs < stallTimeoutMs) return null;
    return `disk I/O stalled for ${Math.round(stall.durationMs / 1000)} s (oldest operation: ${stall.path})`;
  }

  #startProbe(): void {
    const probe = this.#probe;
    if (probe === null || probe.running !== null || this.#isStopped || this.#power === 'standby') return;
    // Time the whole probe, because the disk may hang before the fsync is reached.
    probe.running = this.#timeSync(() => this.#writeProbe(probe), { isProbe: true })
      .catch(async (error: unknown) => {
        if (!isTransientDiskError(error) && !(await this.#isFull(probe.directory))) this.#fail(error);
      })
      .finally(() => {
        probe.running = null;
      });
  }

  /** sshfs reports a full volume as EIO or EPERM. The probe holds no data, so its failure has lost nothing. */
  async #isFull(directory: string): Promise<boolean> {
    const space = await this.disk.getSpace(directory).catch(() => null);
    return space !== null && space.totalBytes > 0 && space.freeBytes < MIN_FREE_BYTES;
  }

  async #writeProbe(probe: { readonly directory: string; file: DiskFile | null }): Promise<void> {
    const path = `${probe.directory}/probe`;
    const { disk } = this.#deps;
    probe.file ??= (await openIfExists(disk, path, 'update')) ?? (await disk.open(path, 'create'));
    await probe.file.write(0, [Buffer.alloc(PROBE_BYTES, 1)]);
    await probe.file.sync();
  }

  #fail(error: unknown): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#timer.cancel();
    this.#deps.onFailure(error);
  }
}

interface DiskHooks {
  /** Measures the latency of an fsync. */
  time(sync: () => Promise<void>): Promise<void>;
  /** Tracks an operation as pending until it settles. */
  track<T>(path: string, operation: () => Promise<T>, kind?: 'read'): Promise<T>;
  /** Rejects if the node's whole directory is missing. */
  verifyPresence(): Promise<void>;
}

class TimedDisk implements Disk {
  readonly #disk: Disk;
  readonly #hooks: DiskHooks;

  constructor(disk: Disk, hooks: DiskHooks) {
    this.#disk = disk;
    this.#hooks = hooks;
  }

  makeDirectory(path: string, apartFrom?: readonly string[]): Promise<void> {
    return this.#hooks.track(path, () => this.#disk.makeDirectory(path, apartFrom));
  }
  list(path: string): Promise<string[]> {
    return this.#hooks.track(path, () => this.#disk.list(path));
  }
  async open(path: string, mode: 'create' | 'read' | 'update', hints?: OpenHints): Promise<DiskFile> {
    const open = (): Promise<DiskFile> => this.#disk.open(path, mode, hints);
    const opening = this.#hooks.track(path, open, mode === 'read' ? mode : undefined);
    try {
      return new TimedFile(path, await opening, this.#hooks);
    } catch (error) {
      if (mode === 'read' && getErrnoCode(error) === 'ENOENT') await this.#hooks.verifyPresence();
      throw error;
    }
  }
  readFile(path: string): Promise<Buffer> {
    return this.#hooks.track(path, () => this.#disk.readFile(path), 'read');
  }
  rename(from: string, to: string): Promise<void> {
    return this.#hooks.track(to, () => this.#disk.rename(from, to));
  }
  async link(from: string, to: string): Promise<void> {
    try {
      await this.#hooks.track(to, () => this.#disk.link(from, to));
    } catch (error) {
      if (getErrnoCode(error) === 'ENOENT') await this.#hooks.verifyPresence();
      throw error;
    }
  }
  getFileId(path: string, scope?: FileIdScope): Promise<string> {
    return this.#hooks.track(path, () => this.#disk.getFileId(path, scope));
  }
  remove(path: string): Promise<void> {
    return this.#hooks.track(path, () => this.#disk.remove(path));
  }
  removeDirectory(path: string): Promise<void> {
    return this.#hooks.track(path, () => this.#disk.removeDirectory(path));
  }
  syncDirectory(path: string): Promise<void> {
    return this.#hooks.time(() => this.#hooks.track(path, () => this.#disk.syncDirectory(path)));
  }
  getSpace(path: string): Promise<DiskSpace> {
    return this.#hooks.track(path, () => this.#disk.getSpace(path));
  }
  lock(directory: string): Promise<DiskLock> {
    return this.#hooks.track(directory, () => this.#disk.lock(directory));
  }
}

class TimedFile implements DiskFile {
  readonly #path: string;
  readonly #file: DiskFile;
  readonly #hooks: DiskHooks;

  constructor(path: string, file: DiskFile, hooks: DiskHooks) {
    this.#path = path;
    this.#file = file;
    this.#hooks = hooks;
  }

  read(position: number, length: number): Promise<Buffer> {
    return this.#hooks.track(this.#path, () => this.#file.read(position, length), 'read');
  }
  write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#hooks.track(this.#path, () => this.#file.write(position, chunks));
  }
  writeDurably(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#hooks.time(() => this.#hooks.track(this.#path, () => this.#file.writeDurably(position, chunks)));
  }
  sync(): Promise<void> {
    return this.#hooks.time(() => this.#hooks.track(this.#path, () => this.#file.sync()));
  }
  truncate(length: number): Promise<void> {
    return this.#hooks.track(this.#path, () => this.#file.truncate(length));
  }
  size(): Promise<number> {
    return this.#hooks.track(this.#path, () => this.#file.size());
  }
  close(): Promise<void> {
    return this.#hooks.track(this.#path, () => this.#file.close());
  }
}

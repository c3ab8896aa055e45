/** One drive of the supervisor: its files, its node and its restart backoff. */
import { dirname, resolve as resolvePath } from 'node:path';
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import type { NodeSettings } from '../../config/settings.ts';
import type { DriveRequest, SupervisedDrive } from '../../common/domain/drives/drive-control.ts';
import { formatAddress } from '../../common/domain/cluster/node-address.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import { encryptSecret } from '../../iam/identity/secret-encryption.ts';
import { getNodeDirectory } from '../../node/lifecycle/node-storage.ts';
import type { DriveContents } from '../../platform/runtime/disk/drive-files.ts';
import { withFileTimeout } from '../../platform/runtime/settings/read-timeout.ts';
import type { Connection } from '../../platform/runtime/process/supervised-process.ts';
import { releaseIfConfirmed, type EnrollmentGrant } from '../enrollment/enrollment-rules.ts';
import type { Inspection } from './drive-plan.ts';
import { DRIVE_PLATFORM, type DrivePlatform } from './drive-platform.ts';
import {
  assessMembership,
  assessNode,
  getRestartDelayMs,
  HEARTBEAT_LATE_MS,
  listDriveFaults,
  listDriveWarnings,
  UNRESPONSIVE_MS,
  type DriveOutcome,
  type DriveStatus,
  type NodeCommand,
  type NodeReport,
  type PublicPorts,
  type RootKeyReply,
} from './drive-state.ts';
import type { NodeExit, NodeRun, SharedProcess } from './shared-process.ts';

export const DRIVE_TIMEOUT_MS = 5_000;
/** Interval between inspections of a drive that cannot be used. */
const RECHECK_MS = 2_000;
/** How long connections wait for a silent node. */
const HANDOFF_TIMEOUT_MS = 15_000;
/** Loading the program is slow when all nodes start at once on a busy host. */
const STARTUP_TIMEOUT_FACTOR = 5;
const ROOT_KEY_CHECK_TIMEOUT_MS = 3_000;
const OFFLINE_REASON =
  'it was taken offline. Run "dht drive replace" for a new drive, or "dht drive online" for the same one';

export interface DriveDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly platform?: DrivePlatform | undefined;
  readonly process: Pick<SharedProcess, 'start'>;
  readonly proxyToken: string;
  readonly socketDirectory?: string | null | undefined;
  /** Set if the command is `dht server`. */
  readonly minio?: ServerOptions | undefined;
  readonly onReport: (report: NodeReport) => void;
  readonly onExit: () => void;
  /** Called when `isHealthy` may have become false. */
  readonly onUnhealthy?: () => void;
  /** Never rejects. */
  readonly onDriveRequest?: (request: DriveRequest) => Promise<DriveOutcome>;
}

export class Drive {
  readonly directory: string;
  readonly #deps: DriveDeps;
  readonly #platform: DrivePlatform;
  #run: NodeRun | null = null;
  /** Killed processes that are blocked in the kernel, and still have the drive's files open. */
  #blockedProcessCount = 0;
  #report: NodeReport | null = null;
  #heardAtMs = 0;
  /** Null once the heartbeat is late. */
  #heartbeatTimer: Timer | null = null;
  #checkedAtMs = Infinity;
  #name: string | null = null;
  #failure: string | null = null;
  #sentWarnings = '';
  #sentSiblings = '';
  #nodeDirectory = '';
  #dueAtMs = 0;
  #restartDelayMs = 0;
  #starts = 0;
  #exitCode: number | null = null;
  #isKilled = false;
  #isStopping = false;
  #isOffline = false;
  #killAtMs = Infinity;
  #hasPendingIo = false;
  #secret: string | null = null;
  readonly #rootKeyChecks = new Map<number, (reply: RootKeyReply) => void>();
  #nextCheckId = 0;

  constructor(directory: string, deps: DriveDeps) {
    this.directory = directory;
    this.#deps = deps;
    this.#platform = deps.platform ?? DRIVE_PLATFORM;
  }

  /** False for a killed node, which may never exit if it is blocked on its drive. */
  get isRunning(): boolean {
    return this.#run !== null && !this.#isKilled;
  }

  /** How the previous node exited. Null if none has, or if a signal killed it. */
  get exitCode(): number | null {
    return this.#exitCode;
  }

  /** Whether it is time to try starting the node. */
  get isDue(): boolean {
    if (this.#run !== null || this.#isOffline || this.#report?.state === 'left') return false;
    return this.#deps.clock.monotonicNow() >= this.#dueAtMs;
  }

  /** The absolute path that the operator gave. */
  get path(): string {
    return resolvePath(this.#deps.minio === undefined ? this.directory : dirname(this.directory));
  }

  /** `offline` only once neither the node nor the supervisor can have a file open. */
  get serviceState(): SupervisedDrive['state'] {
    const isInUse = this.#run !== null || this.#blockedProcessCount > 0 || this.#hasPendingIo;
    if (this.#isOffline) return isInUse ? 'stopping' : 'offline';
    return this.isRunning ? 'running' : 'stopped';
  }

  /** Stops the node, kills it after `timeoutMs`, and keeps it stopped. */
  takeOffline(timeoutMs: number): void {
    this.#isOffline = true;
    this.#killAtMs = this.#deps.clock.monotonicNow() + timeoutMs;
    this.send({ kind: 'stop' });
    this.#deps.onUnhealthy?.();
  }

  /** Makes the node due, as soon as any previous one has exited. */
  resume(): void {
    this.#isOffline = false;
    this.#killAtMs = Infinity;
    this.#dueAtMs = 0;
    this.#restartDelayMs = 0;
    this.#report = null;
    this.#failure = null;
  }

  /** Whether the node is on its way to taking its directory lock. */
  get isOpening(): boolean {
    return !['failed', 'offline', 'left'].includes(this.state) && assessMembership(this.#report).kind === 'unknown';
  }

  /** True after an operation has timed out, until the drive responds. */
  get hasPendingIo(): boolean {
    return this.#hasPendingIo;
  }

  /** Whether the node is running and has no cluster. */
  get isEmpty(): boolean {
    return this.state === 'waiting' && assessMembership(this.#report).kind === 'empty';
  }

  /** Null unless the node is running and ready to serve its cluster. */
  get servedClusterId(): string | null {
    const membership = assessMembership(this.#report);
    return this.isRunning && membership.kind === 'serving' ? membership.clusterId : null;
  }

  get state(): DriveStatus['state'] {
    return this.#assess().state;
  }

  /** Whether the node is ready, and its heartbeat is not late. */
  get isHealthy(): boolean {
    return this.#heartbeatTimer !== null && this.state === 'ready';
  }

  getStatus(): DriveStatus {
    return {
      directory: this.directory,
      name: this.#name,
      restarts: Math.max(0, this.#starts - 1),
      ...this.#assess(),
      adminPort: this.#run === null ? null : (this.#report?.adminPort ?? null),
    };
  }

  #assess(): Pick<DriveStatus, 'state' | 'reason'> {
    if (this.#isOffline) return { state: 'offline', reason: OFFLINE_REASON };
    if (this.#run !== null) return assessNode(this.#report, this.#getSilentMs());
    if (this.#report?.state === 'left') return assessNode(this.#report, 0);
    return this.#failure === null ? assessNode(null, 0) : { state: 'failed', reason: this.#failure };
  }

  /** Does not touch an offline drive, which would make an unmount fail. Never rejects. */
  async inspect(): Promise<Inspection> {
    const { directory } = this;
    return this.#isOffline ? { directory, kind: 'unreadable', detail: OFFLINE_REASON } : await this.read();
  }

  /** Like `inspect`, but also for an offline drive. */
  async read(): Promise<Inspection> {
    const { directory } = this;
    const read = this.#deps.minio === undefined ? this.#platform.readDrive : this.#platform.readVolumeDrive;
    try {
      return { directory, kind: 'readable', ...(await this.#access(() => read(directory))) };
    } catch (error) {
      const isMissing = getErrnoCode(error) === 'ENOENT';
      const detail = isMissing
        ? 'the directory does not exist. Mount the drive, or create the directory if the drive is new'
        : String(error);
      return { directory, kind: 'unreadable', detail };
    }
  }

  write(directoryId: string, manifestText: string, secret: string | null): Promise<void> {
    return this.#access(() => this.#platform.writeDrive(this.directory, directoryId, manifestText, secret));
  }

  renameNode(directoryId: string, from: string, to: string): Promise<void> {
    return this.#access(() => this.#platform.renameNodeDirectory(this.directory, directoryId, from, to));
  }

  /** Never rejects. The node itself reports a directory that cannot be read. */
  readMembers(name: string): Promise<readonly string[]> {
    return this.#access(() => this.#platform.readMembers(`${this.directory}/${name}`)).catch(() => []);
  }

  /** Never rejects. Resolves to false if that is unknown; the node still takes its own lock. */
  isNodeLocked(name: string): Promise<boolean> {
    return this.#access(() => this.#platform.isDirectoryLocked(`${this.directory}/${name}`)).catch(() => false);
  }

  setUp(contents: DriveContents): Promise<void> {
    return this.#access(() => this.#platform.setUpDrive(this.directory, contents));
  }

  /** Returns the node's cluster secret only if a quorum confirms now that the node's root key is the current one. */
  async requestGrant(): Promise<EnrollmentGrant> {
    const [id, secret] = [this.#nextCheckId++, this.#secret];
    const { promise, resolve } = Promise.withResolvers<RootKeyReply>();
    this.#rootKeyChecks.set(id, resolve);
    this.send({ kind: 'check-root-key', id });
    const report = await new Sleeper(this.#deps.clock).withTimeout(promise, ROOT_KEY_CHECK_TIMEOUT_MS);
    this.#rootKeyChecks.delete(id);
    const { verdict = 'unknown', kmsKey } = report?.rootKeyCheck ?? {};
    // The node may have encrypted its file since it started, and the new host must not store the plaintext.
    const key = report?.isSecretEncrypted === true ? this.#deps.minio?.kmsKey : null;
    const text = secret !== null && key ? encryptSecret(secret, key) : secret;
    const offer = { secret: text ?? undefined, seed: this.#name ?? undefined, parity: report?.parity, kmsKey };
    return releaseIfConfirmed(verdict, offer);
  }

  /** Names a node that has not run since the supervisor started. */
  setName(name: string | null): void {
    this.#name ??= name;
  }

  /** Records why the node cannot start. */
  block(reason: string, name: string | null): void {
    this.setName(name);
    if (reason !== this.#failure) this.#deps.log.error('Drive is unusable', { drive: this.directory, detail: reason });
    this.#failure = reason;
    this.#dueAtMs = this.#deps.clock.monotonicNow() + RECHECK_MS;
  }

  start(settings: NodeSettings, directoryId: string, ports: PublicPorts): void {
    try {
      this.#spawn(settings, directoryId, ports);
    } catch (error) {
      // Node.js throws some spawn errors, such as ENOMEM. They must not stop the other drives.
      this.block(String(error), formatAddress(settings));
    }
  }

  #spawn(settings: NodeSettings, directoryId: string, ports: PublicPorts): void {
    const { clock, log, proxyToken, socketDirectory = null, minio = null, onReport } = this.#deps;
    const startedAtMs = clock.monotonicNow();
    const run = this.#deps.process.start((report) => {
      if (this.#run !== run) return;
      this.#recordReport(report);
      if ('rootKeyCheck' in report) this.#rootKeyChecks.get(report.rootKeyCheck.id)?.(report);
      else if ('driveRequest' in report) {
        const { id, ...request } = report.driveRequest;
        void this.#deps.onDriveRequest?.(request).then((outcome) => run.send({ kind: 'drive-reply', id, outcome }));
      }
      onReport(report);
    });
    this.#run = run;
    this.#report = null;
    this.#heardAtMs = startedAtMs;
    this.#name = formatAddress(settings);
    this.#secret = settings.storedSecret ?? null;
    this.#isKilled = false;
    this.#isStopping = false;
    this.#sentWarnings = '';
    this.#sentSiblings = '';
    this.#nodeDirectory = resolvePath(getNodeDirectory(this.directory, settings));
    this.#starts++;
    run.send({ kind: 'start', settings, minio, directoryId, ports, proxyToken, socketDirectory });
    log.info('Started the node of a drive', { drive: this.directory, node: this.#name, pid: run.pid });
    void run.exited.then((exit) => this.#handleExit(exit, clock.monotonicNow() - startedAtMs));
  }

  #recordReport(report: NodeReport): void {
    const { clock, onUnhealthy } = this.#deps;
    const wasReady = this.#report?.state === 'ready';
    this.#report = report;
    this.#heardAtMs = clock.monotonicNow();
    this.#heartbeatTimer?.cancel();
    this.#heartbeatTimer = clock.after(HEARTBEAT_LATE_MS, () => {
      this.#heartbeatTimer = null;
      onUnhealthy?.();
    });
    if (wasReady && report.state !== 'ready') onUnhealthy?.();
  }

  send(command: NodeCommand, connection?: Connection): void {
    if (command.kind === 'stop') this.#isStopping = true;
    this.#run?.send(command, connection);
  }

  /** Sends only changes, and none to an unresponsive node, for which they would accumulate. */
  sendFaults(drives: readonly DriveStatus[]): void {
    const warnings = listDriveWarnings(drives);
    if (warnings.join() === this.#sentWarnings || this.state === 'unresponsive') return;
    this.#sentWarnings = warnings.join();
    this.send({ kind: 'faults', warnings, faults: listDriveFaults(drives, this.#deps.minio !== undefined) });
  }

  /** Tells the node whose files it may read, and whom it need not ping. Like `sendFaults`, it sends only changes. */
  sendSiblings(drives: readonly Drive[]): void {
    const serving = drives.filter((drive) => drive.state === 'ready');
    const directories = serving.map((drive) => [drive.#name ?? '', drive.#nodeDirectory] as const);
    const heartbeats = serving.filter(({ isHealthy }) => isHealthy).map((drive) => drive.#name ?? '');
    const text = JSON.stringify([directories, heartbeats]);
    if (text === this.#sentSiblings || this.state === 'unresponsive') return;
    this.#sentSiblings = text;
    this.send({ kind: 'siblings', directories, heartbeats });
  }

  /** Kills the node if it has sent no heartbeat for `timeoutMs`, or is overdue to go offline. */
  checkHeartbeat(timeoutMs: number): void {
    const nowMs = this.#deps.clock.monotonicNow();
    // The supervisor was paused too, as when a laptop sleeps.
    if (nowMs - this.#checkedAtMs > HANDOFF_TIMEOUT_MS) this.#heardAtMs = nowMs;
    this.#checkedAtMs = nowMs;
    if (this.#getSilentMs() > UNRESPONSIVE_MS) this.#run?.checkIfKilled();
    if (this.#getSilentMs() > HANDOFF_TIMEOUT_MS) this.#run?.dropQueuedConnections();
    const limitMs = this.#report === null ? STARTUP_TIMEOUT_FACTOR * timeoutMs : timeoutMs;
    if (this.#getSilentMs() > limitMs || nowMs > this.#killAtMs) this.kill();
  }

  /** Does nothing unless the node is running. */
  kill(): void {
    if (!this.isRunning) return;
    this.#deps.log.error('Killing the unresponsive node of a drive', { drive: this.directory, node: this.#name });
    this.#isKilled = true;
    this.#run?.kill();
  }

  #getSilentMs(): number {
    return this.#deps.clock.monotonicNow() - this.#heardAtMs;
  }

  #handleExit(exit: NodeExit, uptimeMs: number): void {
    const { clock, log, onExit } = this.#deps;
    this.#run = null;
    if (exit.whenReleased !== undefined) this.#blockedProcessCount++;
    void exit.whenReleased?.then(() => this.#blockedProcessCount--);
    this.#exitCode = exit.code;
    this.#failure = this.#report?.state === 'failed' ? this.#report.reason : `the node exited (${exit.description})`;
    this.#restartDelayMs = getRestartDelayMs(this.#restartDelayMs, uptimeMs);
    this.#dueAtMs = clock.monotonicNow() + this.#restartDelayMs;
    const fields = { drive: this.directory, node: this.#name };
    if (this.#report?.state === 'left') log.info('Drive can be removed from the drive list', fields);
    else if (!this.#isStopping)
      log.error('The node of a drive exited', { ...fields, detail: this.#failure, restartInMs: this.#restartDelayMs });
    this.#heartbeatTimer?.cancel();
    this.#deps.onUnhealthy?.();
    onExit();
  }

  /** Allows one operation at a time, because each one on a hung drive occupies a thread of the pool. */
  async #access<T>(operation: () => Promise<T>): Promise<T> {
    if (this.#hasPendingIo) throw new Error('I/O on the drive is stalled');
    this.#hasPendingIo = true;
    const result = operation().finally(() => (this.#hasPendingIo = false));
    return await withFileTimeout(result, this.#deps.clock, DRIVE_TIMEOUT_MS, `Cannot access ${this.directory}`);
  }
}

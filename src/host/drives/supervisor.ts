/** Runs one node per drive, restarts those that fail, and hands each connection to one that can serve it. */
import { resolve } from 'node:path';
import { EXIT } from '../../common/domain/errors/exit-codes.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import { findDirectoryOverlap, listDataDirectories } from '../../config/data-directories.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { DriveRequest } from '../../common/domain/drives/drive-control.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { LOCK_WAIT_REASON } from '../../common/domain/drives/lock-files.ts';
import { formatAddress } from '../../common/domain/cluster/node-address.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import type { HostList } from '../../compat/minio/server/server-drives.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import { selectVolume } from '../../compat/minio/server/server-plan.ts';
import { decryptSecret, type StaticKey } from '../../iam/identity/secret-encryption.ts';
import { identifyKey } from '../../model/encryption/external-key.ts';
import { planMemory } from '../../platform/runtime/process/memory-limit.ts';
import type { Connection } from '../../platform/runtime/process/supervised-process.ts';
import type { GrantedSecret, EnrollmentGrant } from '../enrollment/enrollment-rules.ts';
import type { EnrollingDrives, EnrollmentOptions } from '../enrollment/enrollment.ts';
import { checkKmsKey, checkParity } from '../refusal.ts';
import { StartupLock } from '../startup-lock.ts';
import { generateStoredSecret } from '../stored-secret.ts';
import { Drive, DRIVE_TIMEOUT_MS } from './drive.ts';
import { findOnlineProblem, findReplacementProblem } from './drive-checks.ts';
import {
  deriveNodeSettings,
  findSharedDevices,
  findStoredSecret,
  formatNodeDirectory,
  hasDataDrive,
  isUnusedHost,
  listFirstStartProblems,
  listOfflineDirectories,
  markBootstrapped,
  planDrives,
  recordOffline,
  recordSeed,
  type DriveDecision,
  type Inspection,
  type DriveManifest,
  type NodeRecord,
} from './drive-plan.ts';
import { DRIVE_PLATFORM, type DrivePlatform } from './drive-platform.ts';
import {
  assessHost,
  listDriveWarnings,
  listRoutable,
  selectPrimary,
  type DriveOutcome,
  type DriveStatus,
  type NodeCommand,
  type PublicPorts,
} from './drive-state.ts';
import { getProcessCount } from './process-messages.ts';
import { findNamesake, findRenameId, planRename, type HostRename } from './host-rename.ts';

const TICK_MS = 250;
/** While all drives are healthy. Must stay below the gap that `Drive.checkHeartbeat` takes for a pause. */
const HEALTHY_TICK_MS = 10_000;
const POLL_MS = 20;
/** Far above any garbage collection pause. A node detects a stalled drive by itself. */
const HEARTBEAT_TIMEOUT_MS = 60_000;
/** Time that each step of a shutdown waits for a node, in addition to --http-drain. */
const STOP_TIMEOUT_MS = 10_000;
/** Time that a drive command waits for a reconciliation or another command. */
const COMMAND_WAIT_MS = 12_000;
const PROXY_TOKEN_BYTES = 32;
const RENAME_ID_BYTES = 8;

const FAILURES = {
  offline: (path: string) => `Cannot take ${path} offline`,
  online: (path: string) => `Cannot bring ${path} online`,
  replace: (path: string) => `Cannot accept ${path} as a new drive`,
};

type NodeLocation = Pick<HostRename['nodes'][number], 'directory' | 'name'>;

export interface SupervisorDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly exit: (code: number) => void;
  readonly platform?: DrivePlatform;
  /** For the Unix sockets between the nodes. */
  readonly socketDirectory?: string | null;
  /** Set if the command is `dht server`. */
  readonly minio?: ServerOptions | undefined;
  /** Set if the arguments of `dht server` are URLs. */
  readonly hostList?: HostList | null | undefined;
  /** Set if the cluster secret is shared with other hosts. */
  readonly enroll?: Enroll | undefined;
  /** Called, possibly many times, if the nodes cannot start yet because of another server or slow drives. */
  readonly onWait?: () => void;
}

/** Resolves to the cluster secret, or to null if the scope stops first. */
export type Enroll = (
  scope: TaskScope,
  drives: EnrollingDrives,
  found: Pick<EnrollmentOptions, 'storedSecret' | 'isUnused' | 'renameId' | 'pendingRename' | 'kmsKey'>,
) => Promise<GrantedSecret | null>;

export class Supervisor implements EnrollingDrives {
  readonly proxyToken: string;
  readonly #settings: NodeSettings;
  readonly #deps: SupervisorDeps;
  readonly #drives: readonly Drive[];
  /** The data directories of each node process. */
  readonly #processDirectories: readonly (readonly string[])[];
  #manifest: DriveManifest | null = null;
  #secret: string | null = null;
  #seed: string | null = null;
  #primary: string | null = null;
  #connectionCount = 0;
  #hasMember = false;
  #hasCluster = false;
  #hasDataDrive = false;
  #isProvisioned = false;
  #hasFatalFailure = false;
  /** Whether a reconciliation or a drive command is running. They exclude each other. */
  #isBusy = false;
  #waitingCommands = 0;
  #wake: (() => void) | null = null;
  readonly #scope: TaskScope;
  readonly #startupLock: StartupLock;

  constructor(settings: NodeSettings, deps: SupervisorDeps) {
    this.#settings = settings;
    this.#deps = deps;
    this.#scope = new TaskScope(deps.clock, deps.log);
    const { log, platform = DRIVE_PLATFORM, onWait = () => undefined } = deps;
    this.#startupLock = new StartupLock({ scope: this.#scope, log, platform, onWait });
    this.proxyToken = deps.random.hex(PROXY_TOKEN_BYTES);
    const directories = listDataDirectories(settings.dataDir);
    const count = getProcessCount(settings.driveProcesses, directories.length, platform.getProcessLimits());
    this.#processDirectories = [...Map.groupBy(directories, (_, index) => index % count).values()];
    const processes = this.#processDirectories.map(platform.openProcess);
    this.#drives = directories.map(
      (directory, index) =>
        new Drive(directory, {
          ...deps,
          process: assertDefined(processes[index % count], 'the process of a drive'),
          minio: deps.minio && selectVolume(deps.minio, directory),
          proxyToken: this.proxyToken,
          onReport: (report) => {
            const { isMember, clusterId = null, isProvisioned = false } = report;
            this.#hasMember ||= isMember;
            this.#hasCluster ||= clusterId !== null;
            this.#isProvisioned ||= isProvisioned;
            this.#hasFatalFailure ||= 'isFatal' in report && report.isFatal;
            this.#exitIfClustersDiffer();
          },
          onExit: () => this.#handleExit(),
          onUnhealthy: () => this.#handleUnhealthyDrive(),
          onDriveRequest: (request) => this.#controlDrive(request),
        }),
    );
  }

  get isStopping(): boolean {
    return this.#scope.isStopped;
  }

  /** Whether the nodes cannot start until another host provides the cluster secret. */
  get isEnrolling(): boolean {
    return this.#deps.enroll !== undefined && this.#secret === null;
  }

  get hasSeenCluster(): boolean {
    return this.#hasCluster || this.#manifest?.initialPorts.length === 0;
  }

  get areNodesEmpty(): boolean {
    return this.#drives.every(({ isEmpty }) => isEmpty);
  }

  async requestGrant(): Promise<EnrollmentGrant> {
    const drive = this.#selectNext();
    return drive?.state === 'ready' ? { ...(await drive.requestGrant()), hasDataDrive: this.#hasDataDrive } : {};
  }

  listStatuses(): readonly DriveStatus[] {
    return this.#drives.map((drive) => drive.getStatus());
  }

  /** Returns the node that serves the console and the admin API. */
  getPrimary(): DriveStatus | undefined {
    return this.#selectPrimary()?.getStatus();
  }

  /** Gateway and website connections go to the nodes in turn. Closes the connection if no node can respond. */
  route(server: 'gateway' | 'console' | 'website', connection: Connection): void {
    const drive = server === 'console' ? this.#selectPrimary() : this.#selectNext();
    if (drive === undefined) connection.destroy();
    else drive.send({ kind: 'connection', server }, connection);
  }

  /** @throws DhtError if the directories overlap or none is usable. */
  async start(ports: PublicPorts): Promise<void> {
    const inspections = await this.#inspectWhenResponsive();
    if (this.isStopping) return;
    const overlap = findDirectoryOverlap(
      inspections.map((it) => (it.kind === 'readable' ? it.realPath : it.directory)),
    );
    if (overlap !== null) throw new DhtError('DHT_ERR_SETTING_INVALID', overlap);
    for (const group of findSharedDevices(inspections))
      this.#deps.log.warn('Data directories share a device, so their replicas fail together', {
        drives: group.join(', '),
      });
    const prepared = this.#deps.minio === undefined ? inspections : await this.#prepareServer(inspections);
    if (prepared === null) return;
    await this.#startupLock.acquire(this.#listLockable(prepared), isUnusedHost(prepared));
    // Another server may have changed the drives.
    const current = await this.#inspectWhenUnlocked();
    await this.#checkConversionSpace(current);
    if (this.#scope.isStopped) return;
    await this.#reconcile(this.#restoreOffline(current), ports);
    if (this.#drives.every(({ state, hasPendingIo }) => state === 'offline' || (state === 'failed' && !hasPendingIo))) {
      await this.#releaseStartupLock();
      const warnings = listDriveWarnings(this.listStatuses());
      throw new DhtError('DHT_ERR_DISK_FAILED', `no drive is usable. ${warnings.join('. ')}`);
    }
    this.#scope.every(TICK_MS, 'supervision', () => this.#supervise(ports), { startsNow: true });
  }

  /** Waits until a node is ready, and the root key and buckets exist. Returns false if the supervisor stops first. */
  waitUntilServing(): Promise<boolean> {
    return this.#scope.waitUntil(() => this.#isProvisioned && assessHost(this.listStatuses()).isOk, TICK_MS);
  }

  /**
   * Stops the nodes only after all gateways have closed, because a request in flight on one node needs the others.
   *
   * @param closeListeners - Called after the drain delay.
   */
  async stop(closeListeners: () => void): Promise<void> {
    const { drainDelay, httpDrain } = this.#settings;
    this.#scope.stop();
    this.#broadcast({ kind: 'drain' });
    await this.#waitUntil(() => false, drainDelay * 1000);
    closeListeners();
    this.#broadcast({ kind: 'close-gateway' });
    const isOpen = ({ state }: DriveStatus): boolean => state === 'ready' || state === 'waiting';
    await this.#waitUntil(() => !this.listStatuses().some(isOpen), httpDrain * 1000 + STOP_TIMEOUT_MS);
    this.#broadcast({ kind: 'stop' });
    await this.#waitUntil(() => !this.#drives.some(({ isRunning }) => isRunning), STOP_TIMEOUT_MS);
    for (const drive of this.#drives) drive.kill();
    await this.#releaseStartupLock();
  }

  /** Returns the data directories that exist and are about to get a node. All others stay untouched. */
  #listLockable(inspections: readonly Inspection[]): readonly string[] {
    const { decisions } = planDrives(this.#settings, inspections, this.#manifest);
    const offline = listOfflineDirectories(inspections);
    return inspections
      .filter((_, index) => decisions[index]?.kind === 'run')
      .filter((it) => it.kind === 'readable' && (it.volume?.existing ?? it.directory) === it.directory)
      .map(({ directory }) => directory)
      .filter((directory) => !offline.includes(directory));
  }

  async #checkConversionSpace(inspections: readonly Inspection[]): Promise<void> {
    const { platform = DRIVE_PLATFORM, onWait = () => undefined } = this.#deps;
    const starting = this.isStopping ? [] : this.#listLockable(inspections);
    const drives = inspections.filter((it) => it.kind === 'readable').filter((it) => starting.includes(it.directory));
    const volumes = [...Map.groupBy(drives, ({ device }) => device).values()].map((group) =>
      group.flatMap(({ directory, nodeDirectories }) => nodeDirectories.map((name) => `${directory}/${name}`)),
    );
    await platform.checkConversionSpace(volumes, this.#settings.diskReserve, onWait).catch(async (error: unknown) => {
      await this.#releaseStartupLock();
      throw error;
    });
  }

  async #releaseStartupLock(): Promise<void> {
    await new Sleeper(this.#deps.clock).withTimeout(this.#startupLock.release(), DRIVE_TIMEOUT_MS);
  }

  /**
   * Waits while another server runs on the drives. Nodes that waited separately would take each drive that it releases
   * for a moment. A minority of locks may belong to processes stuck on hung drives, and must not stop the host.
   */
  async #inspectWhenUnlocked(): Promise<readonly Inspection[]> {
    for (;;) {
      const inspections = await this.#inspectWhenResponsive();
      const lockable = this.#listLockable(inspections);
      const nodes = inspections
        .filter((it) => it.kind === 'readable')
        .filter(({ directory }) => lockable.includes(directory))
        .flatMap(({ directory, nodeDirectories }) => nodeDirectories.map((name) => ({ directory, name })));
      if (!(await this.#waitWhileLocked(nodes, Math.max(1, nodes.length / 2)))) return inspections;
    }
  }

  /** Waits while at least `lockedMin` of the nodes are locked. Returns whether it has waited, unless it is stopped. */
  async #waitWhileLocked(nodes: readonly NodeLocation[], lockedMin: number): Promise<boolean> {
    for (let polls = 0; !this.#scope.isStopped; polls++) {
      const locks = await Promise.all(nodes.map((node) => this.#getDrive(node).isNodeLocked(node.name)));
      if (locks.filter(Boolean).length < lockedMin) return polls > 0;
      if (polls === 0)
        this.#deps.log.warn('Waiting for another server on these drives to stop', { detail: LOCK_WAIT_REASON });
      this.#deps.onWait?.();
      await this.#scope.wait(TICK_MS);
    }
    return false;
  }

  #getDrive({ directory }: NodeLocation): Drive {
    return assertDefined(
      this.#drives.find((drive) => drive.directory === directory),
      'the drive of a node',
    );
  }

  /** A hung drive must not delay the others, but without any other, a pause is no reason to give up. */
  async #inspectWhenResponsive(): Promise<readonly Inspection[]> {
    for (;;) {
      const inspections = await this.#inspect();
      const stalled = this.#drives.filter(({ hasPendingIo }) => hasPendingIo);
      if (stalled.length === 0 || inspections.some(({ kind }) => kind === 'readable')) return inspections;
      if (!(await this.#waitForAnyDrive(stalled))) return inspections;
    }
  }

  /** Returns false if the supervisor stops first. */
  #waitForAnyDrive(stalled: readonly Drive[]): Promise<boolean> {
    this.#deps.log.warn('Drive I/O is stalled; waiting', { drives: stalled.map(({ path }) => path).join(', ') });
    this.#deps.onWait?.();
    return this.#scope.waitUntil(() => stalled.some(({ hasPendingIo }) => !hasPendingIo), TICK_MS);
  }

  /** Obtains the cluster secret, and only then writes to unused drives. Returns null if the supervisor stops first. */
  async #prepareServer(initial: readonly Inspection[]): Promise<readonly Inspection[] | null> {
    const { enroll, hostList = null, random, log } = this.#deps;
    const isUnused = this.#checkFirstStart(initial);
    this.#hasDataDrive = hasDataDrive(initial);
    const kmsKey = this.#kmsKey;
    const storedSecret = findStoredSecret(initial, kmsKey);
    // Without the KMS key, fail before anything is written.
    if (storedSecret !== null && this.#usesStoredSecret) decryptSecret(storedSecret, kmsKey);
    const rename = planRename(this.#settings, initial, { hasUrls: hostList !== null, id: random.hex(RENAME_ID_BYTES) });
    const pendingRename = rename === null ? undefined : await this.#checkRename(rename);
    const renameId = rename?.manifest.rename?.id ?? findRenameId(initial);
    const admission = await enroll?.(this.#scope, this, { storedSecret, isUnused, renameId, pendingRename, kmsKey });
    if (admission === null || this.#scope.isStopped) return null;
    if (admission !== undefined) this.#acceptAdmission(admission);
    if (rename !== null) {
      this.#manifest = rename.manifest;
      log.info('Renaming the drives of this host', { from: rename.previousHost, to: this.#settings.host });
    }
    if (!isUnused && storedSecret !== null) return initial;
    return await this.#setUpUnusedHost(admission?.hasDataDrive);
  }

  /** Inspects the drives again, because enrollment may have taken long. Returns null if the supervisor stops first. */
  async #setUpUnusedHost(expectsDataDrive?: boolean): Promise<readonly Inspection[] | null> {
    const inspections = await this.#inspectWhenResponsive();
    if (this.#scope.isStopped) return null;
    if (!this.#checkFirstStart(inspections, expectsDataDrive)) return inspections;
    for (const [index, drive] of this.#drives.entries()) {
      const inspection = inspections[index];
      try {
        if (inspection?.kind === 'readable') await drive.setUp(inspection);
      } catch (error) {
        if (!drive.hasPendingIo) throw error;
        if (!(await this.#waitForAnyDrive([drive]))) return null;
      }
    }
    return await this.#inspectWhenResponsive();
  }

  /** Waits until no other server runs on the drives. @throws RefusalError if they cannot take this host's name. */
  async #checkRename(rename: HostRename): Promise<EnrollmentOptions['pendingRename']> {
    const { hostList = null, enroll } = this.#deps;
    // Unlike a start, a rename needs every node directory.
    await this.#waitWhileLocked(rename.nodes, 1);
    const memberLists = await Promise.all(rename.nodes.map((node) => this.#getDrive(node).readMembers(node.name)));
    const namesake = findNamesake(rename, memberLists, hostList, enroll !== undefined);
    return { namesake, previousId: rename.previousId };
  }

  /** @throws DhtError if the cluster has too little parity or needs another KMS key. The drives stay untouched. */
  #acceptAdmission({ secret, seed, parity, kmsKey }: GrantedSecret): void {
    const { minio, log } = this.#deps;
    const required = minio?.parity ?? null;
    const refusal =
      checkKmsKey(minio?.kmsKey ? identifyKey(minio.kmsKey) : null, kmsKey ?? null) ??
      (required === null || parity === undefined ? null : checkParity(required, parity, log));
    if (refusal !== null) throw refusal;
    decryptSecret(secret, this.#kmsKey);
    this.#secret = secret;
    if (seed !== undefined && !this.#settings.join.map(formatAddress).includes(seed)) this.#seed = seed;
  }

  /** Returns whether the host is unused. @throws DhtError if it is, and a drive is not usable. */
  #checkFirstStart(inspections: readonly Inspection[], expectsDataDrive?: boolean): boolean {
    if (!isUnusedHost(inspections)) return false;
    const problems = listFirstStartProblems(this.#settings, inspections, expectsDataDrive);
    if (problems.length === 0) return true;
    throw new DhtError(
      'DHT_ERR_DISK_FAILED',
      `no readable drive has data, and starting empty needs all drives. ${problems.join('. ')}`,
    );
  }

  #selectPrimary(): Drive | undefined {
    const primary = selectPrimary(this.#drives, this.#primary);
    this.#primary = primary?.directory ?? null;
    return primary;
  }

  #selectNext(): Drive | undefined {
    const routable = listRoutable(this.#drives);
    return routable[this.#connectionCount++ % routable.length];
  }

  /** Returns the pause before the next call. */
  async #supervise(ports: PublicPorts): Promise<number> {
    this.#tick(ports);
    if (this.#isBusy || !this.#drives.every(({ isHealthy }) => isHealthy)) return TICK_MS;
    const woken = new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
    await this.#scope.withTimeout(woken, HEALTHY_TICK_MS);
    return 0;
  }

  #tick(ports: PublicPorts): void {
    // The lock would keep a failed or offline drive from being unmounted.
    const locked = this.#drives.find(({ directory }) => directory === this.#startupLock.directory);
    if (locked?.state === 'failed' || locked?.state === 'offline' || !this.#drives.some(({ isOpening }) => isOpening))
      void this.#startupLock.release();
    for (const drive of this.#drives) drive.checkHeartbeat(HEARTBEAT_TIMEOUT_MS);
    const statuses = this.listStatuses();
    for (const drive of this.#drives) drive.sendFaults(statuses);
    for (const drive of this.#drives) drive.sendSiblings(this.#drives);
    const isManifestStale = this.#hasMember && this.#manifest?.initialPorts.length !== 0;
    if (this.#isBusy || this.#waitingCommands > 0) return;
    if (!isManifestStale && !this.#drives.some(({ isDue }) => isDue)) return;
    this.#isBusy = true;
    void this.#inspect()
      .then((inspections) => this.#reconcile(inspections, ports))
      .then(() => (this.#isBusy = false));
  }

  /** Keeps the drives offline that were so before this start. Returns the inspections with theirs masked. */
  #restoreOffline(inspections: readonly Inspection[]): readonly Inspection[] {
    const offline = listOfflineDirectories(inspections);
    for (const drive of this.#drives) if (offline.includes(drive.directory)) drive.takeOffline(0);
    return inspections.map((it) =>
      offline.includes(it.directory) ? { directory: it.directory, kind: 'unreadable', detail: 'offline' } : it,
    );
  }

  /** Never rejects. Source: protocol#drive-service. */
  async #controlDrive({ action, drive: name }: DriveRequest): Promise<DriveOutcome> {
    const drive = this.#drives.find((it) =>
      name.startsWith('/') ? [it.path, it.directory].includes(resolve(name)) : this.#getMemberName(it) === name,
    );
    if (drive === undefined) return { drive: null };
    if (action !== 'find') {
      this.#waitingCommands++;
      const isIdle = await this.#lock();
      this.#waitingCommands--;
      if (!isIdle) return { code: 'DHT_ERR_NOT_READY', detail: 'The drive supervisor is busy or stopping. Try again.' };
      const running = action === 'offline' ? this.#takeOffline(drive) : this.#resume(drive, action);
      const problem = await running.catch(String);
      this.#isBusy = false;
      if (problem !== null) return { code: 'DHT_ERR_CONFLICT', detail: `${FAILURES[action](drive.path)}: ${problem}.` };
      this.#deps.log.info('Drive command accepted', { drive: drive.directory, action });
    }
    return { drive: { path: drive.path, member: this.#getMemberName(drive), state: drive.serviceState } };
  }

  /** Resolves to whether it has set `#isBusy`. */
  async #lock(): Promise<boolean> {
    let isLocked = false;
    const tryLock = (): boolean => {
      if (!this.#isBusy && !this.#scope.isStopped) this.#isBusy = isLocked = true;
      return isLocked;
    };
    await this.#waitUntil(tryLock, COMMAND_WAIT_MS);
    return isLocked;
  }

  /** Resolves to the reason for a rejection, or to null. */
  async #takeOffline(drive: Drive): Promise<string | null> {
    if (drive.state === 'offline') return null;
    // No node would be left to receive the command that brings a drive back.
    if (!this.#drives.some((other) => other !== drive && other.serviceState === 'running'))
      return 'it is the only running drive of its host. Stop the server on that host instead';
    const others = await this.#inspect(drive);
    const problem = await this.#saveOffline([...this.#listOffline(), drive.directory], others);
    if (problem !== null) return problem;
    drive.takeOffline(this.#settings.httpDrain * 1000 + STOP_TIMEOUT_MS);
    return null;
  }

  /** Resolves to the reason for a rejection, or to null. The next tick starts the node. */
  async #resume(drive: Drive, action: 'online' | 'replace'): Promise<string | null> {
    if (drive.serviceState === 'running')
      return action === 'online' ? null : 'it is in service. Run "dht drive offline" first';
    if (drive.serviceState === 'stopping') return 'a process still uses the old drive. Wait for it to exit';
    const [inspection, others] = await Promise.all([drive.read(), this.#inspect(drive)]);
    const record = this.#findRecord(drive);
    const held = inspection.kind === 'readable' ? inspection.nodeDirectories : [];
    const alias = held.find((name) => record?.aliases?.includes(name));
    const own = alias ?? (record === undefined ? null : formatNodeDirectory({ ...this.#settings, port: record.port }));
    const problem =
      action === 'online' ? findOnlineProblem(inspection, own) : findReplacementProblem(inspection, others, own);
    if (problem !== null || inspection.kind !== 'readable') return problem;
    if (action === 'replace') await drive.setUp(inspection);
    const offline = this.#listOffline().filter((directory) => directory !== drive.directory);
    const saveProblem = drive.state === 'offline' ? await this.#saveOffline(offline, others) : null;
    if (saveProblem === null) drive.resume();
    return saveProblem;
  }

  /** Writes the manifest to the drives of running nodes. Resolves to null if it is durable on any of them. */
  async #saveOffline(offline: readonly string[], inspections: readonly Inspection[]): Promise<string | null> {
    if (this.#manifest === null) return 'the host has not started yet';
    const manifest = recordOffline(this.#manifest, offline);
    // Even after a failure, some copy may have this generation, so the next one must be higher.
    this.#manifest = manifest;
    const writes = inspections.flatMap((it) => {
      const drive = this.#drives.find(({ directory }) => directory === it.directory);
      const isMounted = it.kind === 'readable' && it.hasNodeData && drive?.isRunning === true;
      return isMounted ? [drive.write(it.directoryId, `${JSON.stringify(manifest)}\n`, null)] : [];
    });
    const isSaved = (await Promise.allSettled(writes)).some(({ status }) => status === 'fulfilled');
    return isSaved ? null : 'no other drive of its host could record that. Free some space, or stop the server instead';
  }

  #listOffline(): readonly string[] {
    return this.#drives.filter(({ state }) => state === 'offline').map(({ directory }) => directory);
  }

  #findRecord({ directory }: Drive): NodeRecord | undefined {
    return this.#manifest?.nodes.find((node) => node.directory === directory);
  }

  #getMemberName(drive: Drive): string | null {
    const port = this.#findRecord(drive)?.port;
    return port === undefined ? null : formatAddress({ host: this.#settings.host, port });
  }

  #inspect(except?: Drive): Promise<readonly Inspection[]> {
    return Promise.all(this.#drives.filter((drive) => drive !== except).map((drive) => drive.inspect()));
  }

  /** Updates the manifest on every usable drive, and starts the nodes that are due. */
  async #reconcile(inspections: readonly Inspection[], ports: PublicPorts): Promise<void> {
    const { decisions, manifest: planned } = planDrives(this.#settings, inspections, this.#manifest);
    const seeded = planned !== null && this.#seed !== null ? recordSeed(planned, this.#seed) : planned;
    const manifest = seeded && recordOffline(seeded, this.#listOffline());
    this.#manifest = manifest !== null && this.#hasMember ? markBootstrapped(manifest) : manifest;
    this.#secret = this.#findLocalSecret(inspections, decisions);
    // After a crash, a new drive that is in the manifest of another, but not set up, would look unmounted.
    await Promise.all(this.#drives.map((drive, index) => this.#setUp(drive, inspections[index], decisions[index])));
    const shared = findSharedDevices(inspections.filter((_, index) => decisions[index]?.kind === 'run'));
    const runningPorts = decisions.flatMap((decision, index) =>
      decision.kind === 'run' && this.#drives[index]?.state !== 'offline' ? decision.port : [],
    );
    await Promise.all(
      this.#drives.map((drive, index) => {
        const directoryCount = shared.find((group) => group.includes(drive.directory))?.length ?? 1;
        return this.#apply(drive, inspections[index], decisions[index], { ports, directoryCount, runningPorts });
      }),
    );
  }

  async #setUp(drive: Drive, inspection: Inspection | undefined, decision: DriveDecision | undefined): Promise<void> {
    if (decision?.kind !== 'run' || inspection?.kind !== 'readable' || inspection.volume?.needsSetUp !== true) return;
    await drive.setUp(inspection).catch((error: unknown) => {
      if (drive.isDue && inspection.nodeDirectories.length === 0)
        drive.block(String(error), this.#getMemberName(drive));
    });
  }

  async #apply(
    drive: Drive,
    inspection: Inspection | undefined,
    decision: DriveDecision | undefined,
    { ports, directoryCount, runningPorts }: { ports: PublicPorts; directoryCount: number; runningPorts: number[] },
  ): Promise<void> {
    const { directory, isDue } = drive;
    const manifest = this.#manifest;
    const block = (reason: string): void => {
      if (isDue) drive.block(reason, this.#getMemberName(drive));
    };
    if (drive.state === 'offline') return drive.setName(this.#getMemberName(drive));
    if (decision?.kind === 'blocked') return block(decision.reason);
    if (decision === undefined || manifest === null || inspection?.kind !== 'readable') return;
    // The next tick inspects the new directory. A node on a full drive starts even if the setup has failed.
    if (inspection.volume?.needsSetUp === true && inspection.nodeDirectories.length === 0) return;
    const { directoryId } = inspection;
    const text = `${JSON.stringify(manifest)}\n`;
    const missingSecret = inspection.secret === null ? this.#secret : null;
    try {
      // After a crash, a host with a secret does not enroll again, and only enrollment tells it the seed.
      if (missingSecret !== null && manifest.seed !== undefined) await drive.write(directoryId, text, null);
      if (text !== inspection.manifestText || missingSecret !== null)
        await drive.write(directoryId, text, missingSecret);
    } catch (error) {
      // A node on a full drive can still serve reads and deletes.
      if (inspection.nodeDirectories.length === 0) return block(String(error));
    }
    if (!isDue || this.#scope.isStopped) return;
    // The next tick finds the new name, and removes the aliases from the manifest before the node starts.
    if (decision.alias !== undefined) {
      const name = formatNodeDirectory({ host: this.#settings.host, port: decision.port });
      return await drive.renameNode(directoryId, decision.alias, name).catch((error: unknown) => block(String(error)));
    }
    const driveCount = this.#drives.length;
    const { cacheMib } = planMemory({ indexMemory: this.#settings.indexMemory, driveCount });
    const assignment = { directory, port: decision.port, manifest, driveCount, runningPorts, cacheMib };
    // A node that found no secret file would listen on the network without authentication.
    const secret = this.#deps.enroll && { storedSecret: inspection.secret ?? this.#secret };
    const sharing = {
      directoryCount,
      processCount: this.#processDirectories.length,
      drivesInProcess: this.#processDirectories.find((group) => group.includes(directory))?.length ?? 1,
    };
    drive.start({ ...deriveNodeSettings(this.#settings, assignment), ...secret, ...sharing }, directoryId, ports);
  }

  get #kmsKey(): StaticKey | null {
    return this.#deps.minio?.kmsKey ?? null;
  }

  get #usesStoredSecret(): boolean {
    const { clusterSecret, clusterSecretFile, insecureTransport } = this.#settings;
    return (clusterSecret ?? clusterSecretFile) === null && !insecureTransport;
  }

  /** Returns the default cluster secret (local-secret.ts) that every drive needs a copy of, or null. */
  #findLocalSecret(inspections: readonly Inspection[], decisions: readonly DriveDecision[]): string | null {
    const { join } = this.#settings;
    if (!this.#usesStoredSecret) return null;
    const readable = inspections.filter((drive) => drive.kind === 'readable');
    // The files come first, because the operator may have rotated or repaired them since the start.
    const stored = findStoredSecret(inspections, this.#kmsKey) ?? this.#secret;
    if (stored !== null) return stored;
    const isNew = readable.every(({ nodeDirectories }) => nodeDirectories.length === 0);
    const mayGenerate = isNew && join.length === 0 && decisions.some(({ kind }) => kind === 'run');
    return mayGenerate ? generateStoredSecret(this.#deps.random, this.#kmsKey) : null;
  }

  /** Clients would reach the clusters in turn. A misplaced drive without a quorum never serves, so it fails alone. */
  #exitIfClustersDiffer(): void {
    const [first, ...others] = this.#drives.filter(({ servedClusterId }) => servedClusterId !== null);
    const other = others.find(({ servedClusterId }) => servedClusterId !== first?.servedClusterId);
    if (first === undefined || other === undefined) return;
    this.#deps.log.error('The drives belong to different clusters', {
      detail: `${first.directory} and ${other.directory} cannot be served together. Remove one cluster's drives`,
    });
    this.#deps.exit(EXIT.USAGE);
  }

  #handleUnhealthyDrive(): void {
    if (this.#scope.isStopped) return;
    // The nodes' failure detection must not wait for a tick, and they must close the files of an offline drive.
    for (const drive of this.#drives) drive.sendSiblings(this.#drives);
    this.#wake?.();
  }

  #handleExit(): void {
    if (this.#scope.isStopped) return;
    // A restart cannot fix an invalid setting. One node alone may have rejected its own file system or secret file.
    const started = this.#drives.filter(({ isRunning, exitCode }) => isRunning || exitCode !== null);
    const isRejected = started.length > 0 && started.every(({ exitCode }) => exitCode === EXIT.USAGE);
    if (this.#hasFatalFailure || (isRejected && !this.#hasMember)) this.#deps.exit(EXIT.USAGE);
    else if (this.#drives.every((drive) => !drive.isRunning && drive.state === 'left')) this.#deps.exit(EXIT.OK);
  }

  #broadcast(command: NodeCommand): void {
    for (const drive of this.#drives) drive.send(command);
  }

  async #waitUntil(isDone: () => boolean, timeoutMs: number): Promise<void> {
    const { clock } = this.#deps;
    const deadlineMs = clock.monotonicNow() + timeoutMs;
    const sleeper = new Sleeper(clock);
    while (!isDone() && clock.monotonicNow() < deadlineMs) await sleeper.wait(POLL_MS);
  }
}

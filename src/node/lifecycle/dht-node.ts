/**
 * A storage node. Owns the lifecycle and exposes storage, membership, replication and repair as one `NodeService`. It
 * implements no protocol rules itself.
 *
 * - Start: the node opens its store, listens for peers and starts its timers. With an empty store, it bootstraps a
 *   cluster or joins one through the seeds. Otherwise, it serves once a majority confirms that its log is intact (R16).
 * - Leave: the node is removed from the layout (the cluster map). It terminates as `left` once the new replicas have
 *   acknowledged all of its data (R15).
 * - Stop: the node announces a planned restart and terminates as `stopped`.
 * - A disk failure terminates the node as `failed`.
 * - If its log has lost acknowledged writes, the node terminates as `identity-lost` and needs a new node ID.
 */
import { getWantedVersion } from '../../common/domain/bodies/body-limits.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { DriveServiceJson } from '../../common/domain/http/drive-types.ts';
import type { UnusedSpaceJson } from '../../common/domain/http/fsck-types.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { DependencyOutage } from '../../common/domain/status/dependency.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Epoch } from '../../common/domain/ids.ts';
import type { Layout, RecoveryRecord } from '../../common/domain/cluster/layout.ts';
import { assertLimits } from '../../common/domain/limits.ts';
import { parseAddress, isSameHost } from '../../common/domain/cluster/node-address.ts';
import type { S3Profile } from '../../common/domain/cluster/s3-profile.ts';
import type { ByteRange } from '../../common/domain/registers/object-operation.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import type { Random } from '../../common/ports/random.ts';
import type { ReplicaReport, ShardCheck } from '../../common/ports/replica-checker.ts';
import { getUploadWeight } from '../../kv/bodies/write/uploader.ts';
import type { Store } from '../../storage/io/store.ts';
import { renewIdentity } from '../../storage/directory/identity-renewal.ts';
import type {
  BackupCoordinator,
  CapacityView,
  ChangePreview,
  DriveServiceRequest,
  ExplainView,
  FilesPage,
  HealthView,
  JoinOutcome,
  LeaveOutcome,
  NodeService,
  NodeView,
  RecoverOutcome,
  RepairView,
  RingEventSource,
  RingView,
  ChangeRequest,
  TopologyChange,
  TopologyRequest,
} from '../status/node-service.ts';
import { indexReports } from '../status/report-collector.ts';
import type { StopSafety } from '../status/health/stop-safety.ts';
import type { SpaceCheck } from '../status/previews/change-preview.ts';
import { listCrowdedMembers } from '../status/health/host-tolerance.ts';
import { countPlacedOutages } from '../status/health/tolerance.ts';
import { registerRepairGauges } from '../status/health/repair-gauges.ts';
import { registerClockMetrics } from '../status/health/clock-report.ts';
import { createClientOperations } from './client-operations.ts';
import type { FsckSource, NoticeSource } from './monitoring/local-report.ts';
import { isSoleMember, MembershipCommands } from './administration/membership-commands.ts';
import { DriveNames } from '../status/drive-names.ts';
import { fetchChanges } from '../status/events/changes.ts';
import type { ChangeFetcher, FeedMember } from '../../common/domain/targets/change-feed.ts';
import type { LostItems } from '../../common/domain/status/lost-items.ts';
import type { CachePeers } from '../../common/ports/cache-invalidation.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import type { DownloadProbe } from '../../common/ports/download-probe.ts';
import type { QuotaPeers } from '../../common/ports/quota-peers.ts';
import { fetchReclaimableBytes, fetchUnusedSpace } from '../status/capacity/unused-space.ts';
import { fetchActivity, type ClusterActivity } from '../status/events/activity.ts';
import { fetchLostItems, type LostItemPage } from '../status/objects/lost-item-pages.ts';
import { confirmNoDownloads } from './download-probe.ts';
import { createQuotaPeers } from './quota-peers.ts';
import { BackupService } from './administration/backup-service.ts';
import { serviceDrive } from './administration/drive-service.ts';
import { assembleNode, type NodeComponents } from './node-assembly.ts';
import type { NodeContext } from './node-context.ts';
import { registerNodeCounters, type NodeCounters } from './metrics/node-counters.ts';
import type { NodeEvents } from './node-events.ts';
import { registerNodeGauges } from './metrics/node-gauges.ts';
import { IndexGapMonitor } from './monitoring/index-gap-monitor.ts';
import { NodeMonitor } from './monitoring/node-monitor.ts';
import type { NodeDeps, NodeTermination, NodeOptions } from './node-options.ts';
import { NodeReplica } from './node-replica.ts';
import { getNodeDirectory } from './node-storage.ts';
import { NodeVersionGate } from './administration/node-version-gate.ts';
import { setS3Profile } from './administration/s3-profile-change.ts';
import { confirmTime } from './administration/time-confirmation.ts';
import { findUnfinishedRestore } from './startup/pending-restore.ts';
import { registerBackupMetrics } from './metrics/backup-metrics.ts';
import { JoinAndLayoutMetrics } from './metrics/join-and-layout-metrics.ts';
import { StatusReporter } from './monitoring/status-reporter.ts';
import { registerMaintenanceMetrics } from './metrics/maintenance-metrics.ts';
import type { HostStandby } from './host-standby.ts';

export class DhtNode implements NodeService {
  readonly objects: Registers;
  /** Resolves when the node terminates. */
  readonly whenTerminated: Promise<NodeTermination>;
  readonly #deps: NodeDeps;
  readonly #options: NodeOptions;
  readonly #counters: NodeCounters;
  readonly #layoutMetrics: JoinAndLayoutMetrics;
  readonly #status: StatusReporter;
  readonly #commands: MembershipCommands;
  readonly #monitor: NodeMonitor;
  /** Null during startup. */
  #componentsOrNull: NodeComponents | null = null;
  readonly #resolveTermination: (termination: NodeTermination) => void;
  #termination: NodeTermination | null = null;
  #localReplica: LocalReplica | null = null;
  #versionGate: NodeVersionGate | null = null;
  #backups: BackupCoordinator | null = null;
  #driveRandom: Random | null = null;
  #stopPromise: Promise<void> | null = null;
  #hasChangedHost = false;
  #ports: Pick<NodeView, 'httpPort' | 'adminPort'> = { httpPort: null, adminPort: null };

  private constructor(deps: NodeDeps, options: NodeOptions) {
    this.#deps = deps;
    this.#options = options;
    const { promise, resolve } = Promise.withResolvers<NodeTermination>();
    this.whenTerminated = promise;
    this.#resolveTermination = resolve;
    const context: NodeContext = {
      deps,
      options,
      getComponents: () => this.#components,
      getTermination: () => this.#termination,
    };
    this.#status = new StatusReporter(context, () => this.#commands.isLeaving);
    this.objects = createClientOperations(context, this.#status);
    this.#commands = new MembershipCommands(context, this.#status, () => {
      this.#terminate({ kind: 'left' });
    });
    const { meter, clock } = deps;
    const readIfStarted = <T>(read: (components: NodeComponents) => T): (() => T | null) => {
      return () => (this.#componentsOrNull === null ? null : read(this.#componentsOrNull));
    };
    registerRepairGauges(
      meter,
      readIfStarted(() => this.repair()),
    );
    registerMaintenanceMetrics(
      meter,
      readIfStarted(({ store }) => store.maintenance.report()),
    );
    registerBackupMetrics(
      meter,
      readIfStarted(({ store }) => store.backup),
    );
    registerClockMetrics(
      meter,
      readIfStarted(({ clockMonitor }) => clockMonitor),
    );
    this.#layoutMetrics = new JoinAndLayoutMetrics(
      meter,
      clock,
      () => this.#componentsOrNull?.member.driver.current() ?? null,
    );
    this.#counters = registerNodeCounters(meter);
    const startedAtMs = clock.wallNow();
    registerNodeGauges(
      meter,
      readIfStarted(({ store }) => ({
        node: this.view(),
        ring: this.ring(),
        space: this.#status.getStorageView(),
        disk: store.space.view(),
        totals: store.totals(),
        diskUsedBytes: store.diskBytes(),
        startedAtMs,
      })),
    );
    const indexGaps = new IndexGapMonitor(context, () => {
      this.#terminate({ kind: 'identity-lost', detail: 'part of the index is lost', isRolledBack: true });
    });
    this.#monitor = new NodeMonitor(context, this.#status, this.#counters, this.#layoutMetrics, indexGaps);
  }

  /**
   * Opens the store, listens for peers, and starts joining or rejoining the cluster. Resolves before the node is ready
   * to serve; see `readiness`.
   *
   * @param onBlocked - Called with the reason when startup is blocked, and with null when it resumes.
   * @param onStartupWait - Likewise, while the node waits for the directory lock, builds its index or merges
   *   snapshots.
   * @throws DhtError if the data directory is corrupt, in a newer format or owned by another node, if the port
   * is in use, or if the disk fails.
   */
  static async start(
    deps: NodeDeps,
    options: NodeOptions,
    onBlocked: (detail: string | null) => void = () => {},
    onStartupWait: (detail: string | null) => void = () => {},
  ): Promise<DhtNode> {
    assertLimits();
    const node = new DhtNode(deps, options);
    const failure = node.whenTerminated.then((termination) => {
      const code = termination.kind === 'failed' ? termination.code : 'DHT_ERR_DISK_FAILED';
      throw new DhtError(code, 'detail' in termination ? termination.detail : termination.kind);
    });
    const events = { ...node.#createEventHandlers(onBlocked), onStartupWait };
    node.#componentsOrNull = await Promise.race([failure, assembleNode(deps, options, node.#counters, events)]);
    const { store } = node.#componentsOrNull;
    const member = store.node.layout()?.members.find(({ nodeId }) => nodeId === store.node.nodeId);
    node.#hasChangedHost = member !== undefined && member.machine !== options.machine;
    node.#startComponents();
    return node;
  }

  #createEventHandlers(onBlocked: (detail: string | null) => void): Omit<NodeEvents, 'onStartupWait'> {
    return {
      onStartupBlocked: onBlocked,
      isDispensable: () => this.#componentsOrNull !== null && this.#status.isDispensable(),
      onTerminated: (termination) => {
        this.#terminate(termination);
      },
      onLayout: (layout) => {
        this.#onLayout(layout);
      },
      onView: () => {
        this.#monitor.publishChanges();
        this.#components.collector.onView();
        this.#components.coordinator.onView();
      },
      onJoinAttempted: (result) => {
        this.#layoutMetrics.recordJoinAttempt(result);
      },
      onJoined: () => {
        this.#commands.settleJoin({ kind: 'joined' });
      },
      onJoinFailed: (code, detail) => {
        this.#commands.settleJoin({ kind: 'failed', code, detail });
      },
      onLeft: () => {
        this.#commands.onRemovedFromLayout();
      },
      onIdentityLost: (detail, isRolledBack) => {
        this.#terminate({ kind: 'identity-lost', detail, isRolledBack });
      },
      onDiskFailed: (error) => {
        this.#terminate({ kind: 'failed', code: 'DHT_ERR_DISK_FAILED', detail: String(error) });
      },
      onRecovered: ({ epoch }) => {
        this.#commands.settleRecover({ kind: 'recovered', epoch });
      },
      onRecoveryRejected: (detail) => {
        this.#commands.settleRecover({ kind: 'failed', code: 'DHT_ERR_CONFLICT', detail });
      },
      onCleanupDone: () => {
        this.#commands.finishLeaveIfDone();
      },
    };
  }

  get #components(): NodeComponents {
    return assertDefined(this.#componentsOrNull, 'node components');
  }

  #startComponents(): void {
    const { member, scrub, systemRecords, store, repair, discovery } = this.#components;
    this.#components.conflicts.start();
    discovery.start();
    member.start();
    this.#components.clockMonitor.start();
    scrub.start();
    systemRecords.start();
    this.#components.lostKeys.start();
    this.#components.drives?.start();
    const layout = store.node.layout();
    this.#commands.joinAtStartup(layout);
    if (layout !== null) repair.resume(layout);
    if (layout !== null) this.#raiseMinVersion();
    this.standby.wake();
    this.#monitor.start();
  }

  /** The local store, exposed for the simulator's invariant checkers. */
  get store(): Store {
    return this.#components.store;
  }

  /** @param names - The members whose heartbeats reach this node's supervisor on time. Call on every change. */
  recordHeartbeats(names: readonly string[]): void {
    this.#components.member.driver.dispatch({ kind: 'heartbeats', names });
  }

  /** See `SystemRecords.isQuietSince`. */
  readonly isQuietSince = (at: MonotonicMs): boolean => this.#components.systemRecords.isQuietSince(at);

  get lostItems(): LostItems {
    return this.#components.lostItems;
  }

  get standby(): HostStandby {
    return this.#components.standby;
  }

  get clusterTime(): ClusterTime {
    return this.#components.clockMonitor;
  }

  get cachePeers(): CachePeers {
    return this.#components.cacheInvalidator;
  }

  get versionGate(): NodeVersionGate {
    const { member, transfers, caller } = this.#components;
    return (this.#versionGate ??= new NodeVersionGate({ driver: member.driver, sleeper: transfers.sleeper, caller }));
  }

  get backups(): BackupCoordinator {
    const { member, caller, drives } = this.#components;
    return (this.#backups ??= new BackupService({
      caller,
      clock: this.#deps.clock,
      random: this.#deps.random.fork('backups'),
      getView: () => member.driver.current(),
      listDrives: () => drives?.list(),
    }));
  }

  /** This node's own registers, for the object model's background jobs. */
  get localReplica(): LocalReplica {
    const { store, member, address, collector } = this.#components;
    return (this.#localReplica ??= new NodeReplica({
      store,
      collector,
      getView: () => (this.#termination === null ? member.driver.current() : null),
      disk: this.#components.guard.wrap(this.#deps.disk),
      directory: getNodeDirectory(this.#options.dataDirectory, address),
    }));
  }

  /** The restore from snapshots that the object model has yet to complete. Until then, no client may be served. */
  get unfinishedRestore(): RecoveryRecord | null {
    return findUnfinishedRestore(this.#components.store);
  }

  /** Never rejects. After a failure, the next start finds that the restore is complete. */
  finishRestore(): Promise<void> {
    return this.#components.store.node.saveRestoreProgress(null).catch(() => undefined);
  }

  /** Cluster events observed since this process started. */
  get events(): RingEventSource {
    return this.#components.eventLog;
  }

  /** Returns the subset of `view()` that is cheap to compute. */
  summary(): Pick<NodeView, 'nodeId' | 'state' | 'epoch'> {
    const { store, member } = this.#components;
    return {
      nodeId: store.node.nodeId,
      state: this.#status.state().state,
      epoch: member.driver.current()?.layout.epoch ?? 0,
    };
  }

  /** Records the gateway and admin ports once they are bound. */
  setPorts(ports: Pick<NodeView, 'httpPort' | 'adminPort'>): void {
    this.#ports = ports;
  }

  /** Reports why this node cannot unwrap the keyring, in the log and the cluster status. Null clears the report. */
  setKeyringFailure(reason: string | null): void {
    this.#components.configuration.setKeyringFailure(reason);
  }

  /** Reports why this node does not use its key service, in the log and the cluster status. Null clears the report. */
  setKeyServiceProblem(problem: string | null): void {
    this.#components.configuration.setKeyServiceProblem(problem);
  }

  /** Reports why the cluster rejects all clients, such as a restore from snapshots. Null clears the report. */
  setMaintenanceReason(reason: string | null): void {
    this.#status.setMaintenanceReason(reason);
  }

  /** Warns in the log and the cluster status that a proxy may be hiding the clients' addresses. */
  reportUnknownClientAddress(): void {
    this.#components.configuration.reportUnknownClientAddress();
  }

  /** Includes the stored results of `dht fsck` in the health verdict. */
  setFsckSource(getResults: FsckSource): void {
    this.#components.reporter.setFsckSource(getResults);
  }

  /** Includes this node's unavailable dependencies in the health verdict. */
  setOutageSource(listOutages: () => readonly DependencyOutage[]): void {
    this.#components.reporter.setOutageSource(listOutages);
  }

  /** Shows in every member's status whether this node is open, or is not ready for clients. */
  setNoticeSource(notices: NoticeSource): void {
    this.#components.reporter.setNoticeSource(notices);
  }

  get hasPeerMismatch(): boolean {
    return this.#components.configuration.describeMismatch() !== null;
  }

  get nodeId(): string {
    return this.#components.store.node.nodeId;
  }

  /** Null until the node has bootstrapped or joined a cluster. It is the node ID of the bootstrap node. */
  get clusterId(): string | null {
    return this.#components.member.driver.current()?.layout.clusterId ?? null;
  }

  /** Whether this node is the only member of its cluster. */
  get isSingleNode(): boolean {
    const layout = this.#components.member.driver.current()?.layout;
    return layout !== undefined && isSoleMember(layout, this.#components.store.node.nodeId);
  }

  /** Returns the names of this node and of all members, or null unless it is one of several. */
  getMemberNames(): { readonly self: string; readonly all: readonly string[]; readonly isOneHost: boolean } | null {
    const members = this.#components.member.driver.current()?.layout.members ?? [];
    const self = members.find(({ nodeId }) => nodeId === this.#components.store.node.nodeId);
    if (self === undefined || members.length === 1) return null;
    // Servers that share a host name differ in their machine labels.
    const isOneHost = members.every(
      ({ name, machine }) => machine !== '' && machine === self.machine && isSameHost(name, self.name),
    );
    return { self: self.name, all: members.map(({ name }) => name), isOneHost };
  }

  /** How many times a large upload counts toward the limit on concurrent ones. */
  get uploadWeight(): number {
    const layout = this.#components.member.driver.current()?.layout;
    return layout?.code === undefined ? 1 : getUploadWeight(layout.code.dataShards, layout.replicas);
  }

  /** Null until the node has a cluster, and until an upgraded cluster has stored one. */
  get s3Profile(): S3Profile | null {
    return this.#components.member.driver.current()?.layout.s3Profile ?? null;
  }

  /** See `ProfileUpgrade.hasConflict`. */
  get hasProfileConflict(): boolean {
    return this.#components.profileUpgrade?.hasConflict === true;
  }

  /** The epoch of the latest forced recovery or snapshot restore, or 0. */
  get recoveryEpoch(): number {
    return this.#components.member.driver.current()?.layout.recoveries.at(-1)?.epoch ?? 0;
  }

  view(): NodeView {
    return this.#status.getNodeView(this.#ports);
  }

  files(cursor: string | null, limit: number): Promise<FilesPage> {
    return this.#status.listFiles(cursor, limit);
  }

  ring(): RingView {
    return this.#status.getRingView();
  }

  refreshReports(purpose?: 'scrape'): Promise<void> {
    return this.#status.refreshReports(purpose);
  }

  repair(): RepairView {
    return this.#status.getRepairView();
  }

  explainPlacement(name: string): Promise<ExplainView> {
    return this.#status.explain(name);
  }

  checkReplicas(name: string, record: LiveRecord, range: ByteRange): Promise<readonly ReplicaReport[]> {
    return this.#status.checkReplicas({ name, record, range });
  }

  checkShards(name: string, record: LiveRecord, range: ByteRange | null): Promise<ShardCheck> {
    return this.#status.checkShards({ name, record, range });
  }

  async fetchActivity(): Promise<ClusterActivity> {
    const { member, caller } = this.#components;
    const view = member.driver.current();
    if (view === null) throw new DhtError('DHT_ERR_NOT_READY', 'The node has not joined a cluster.');
    return await fetchActivity(caller, view);
  }

  async fetchLostItems(after: string, limit: number): Promise<LostItemPage> {
    const { member, caller } = this.#components;
    const view = member.driver.current();
    if (view === null) throw new DhtError('DHT_ERR_NOT_READY', 'The node has not joined a cluster.');
    return await fetchLostItems(caller, view, after, limit);
  }

  async fetchUnusedSpace(): Promise<UnusedSpaceJson> {
    const { member, caller } = this.#components;
    const view = member.driver.current();
    if (view === null) throw new DhtError('DHT_ERR_NOT_READY', 'The node has not joined a cluster.');
    return await fetchUnusedSpace(caller, view);
  }

  async fetchReclaimableBytes(): Promise<number> {
    const { member, caller } = this.#components;
    const view = member.driver.current();
    return view === null ? 0 : await fetchReclaimableBytes(caller, view);
  }

  readonly confirmNoDownloads: DownloadProbe = async (upload) => {
    const { member, caller } = this.#components;
    const view = member.driver.current();
    return view !== null && (await confirmNoDownloads(caller, view, upload));
  };

  getQuotaPeers(): QuotaPeers | null {
    const { member, caller } = this.#components;
    const view = member.driver.current();
    return view && createQuotaPeers(caller, view, member.membership.outages);
  }

  /** Returns the members that `fetchChanges` polls, each named by its current address. */
  listMembers(): readonly FeedMember[] {
    const layout = this.#components.member.driver.current()?.layout;
    if (layout === undefined) return [];
    const names = new DriveNames({ layout, reports: new Map(), drives: this.#components.drives?.list() });
    return layout.members.map(({ nodeId, name, advertise }) => {
      const { host, name: drive } = names.locate(name);
      return { nodeId, name: advertise || name, host, ...(drive !== name && { drive }) };
    });
  }

  readonly fetchChanges: ChangeFetcher = async (feed, cursors) => {
    const { member, caller } = this.#components;
    const view = member.driver.current();
    if (view === null) throw new DhtError('DHT_ERR_NOT_READY', 'The node has not joined a cluster.');
    return await fetchChanges(caller, view, feed, cursors);
  };

  capacity(): Promise<CapacityView> {
    return this.#status.capacity();
  }

  previewChange(request: ChangeRequest): Promise<ChangePreview> {
    return this.#status.preview(request).then((preview) => this.#status.adaptPreview(preview));
  }

  readiness(): HealthView {
    return this.#status.readiness();
  }

  startup(): HealthView {
    return this.#status.getStartupHealth();
  }

  /** Whether every token range has enough live replicas for this node to hand off its data. Needs no reports. */
  hasLiveReplicas(): boolean {
    return this.#status.hasLiveReplicas();
  }

  clusterHealth(): HealthView {
    return this.#status.clusterHealth();
  }

  join(seeds: readonly string[]): Promise<JoinOutcome> {
    return this.#commands.join(seeds);
  }

  /** Stops asking to join, for the rest of this process. A pending request expires within seconds. */
  withdrawJoin(): void {
    this.#components.member.driver.dispatch({ kind: 'withdraw-join' });
  }

  leave(): Promise<LeaveOutcome> {
    return this.#commands.leave();
  }

  /** Stops asking to leave. A handoff that has started continues until `cancelRebalance` ends it. */
  withdrawLeave(): void {
    this.#commands.withdrawLeave();
  }

  /** Aborts the rebalance of this epoch. It takes effect only on a voter, so call it on every node. */
  cancelRebalance(epoch: Epoch): void {
    this.#components.member.driver.dispatch({ kind: 'cancel-rebalance', epoch });
  }

  /**
   * Checks whether the data fits if the selected members leave together.
   *
   * @throws DhtError DHT_ERR_NOT_READY if the node has not joined a cluster.
   */
  checkRemovalSpace(isLeaving: (name: string) => boolean): Promise<SpaceCheck> {
    return this.#status.checkRemovalSpace(isLeaving);
  }

  changeTopology(request: TopologyRequest): Promise<TopologyChange> {
    return this.#commands.changeTopology(request).then((change) => this.#status.adaptPreview(change));
  }

  setS3Profile(profile: S3Profile): Promise<void> {
    const { member, transfers } = this.#components;
    return setS3Profile({ driver: member.driver, sleeper: transfers.sleeper }, this.versionGate, profile);
  }

  async confirmTime(): Promise<number> {
    const { caller, clockMonitor } = this.#components;
    return await confirmTime(caller, this.#status.requireClusterView(), clockMonitor.getMajorityTime());
  }

  remove(name?: string, acceptDataLoss?: boolean): Promise<LeaveOutcome> {
    return this.#commands.remove(name, acceptDataLoss);
  }

  serviceDrive(request: DriveServiceRequest): Promise<DriveServiceJson> {
    const { caller, collector, transfers } = this.#components;
    const fetchReports = () => collector.refresh().then(() => indexReports(collector.reports));
    const getView = () => this.#status.requireClusterView();
    const random = (this.#driveRandom ??= this.#deps.random.fork('drive-service'));
    return serviceDrive({ caller, sleeper: transfers.sleeper, random, getView, fetchReports }, request);
  }

  recover(acceptDataLoss: boolean, acceptSystemRecordLoss = false): Promise<RecoverOutcome> {
    return this.#commands.recover(acceptDataLoss, acceptSystemRecordLoss);
  }

  /**
   * Shuts down gracefully: announces a planned restart to peers and closes connections and the store. If the node
   * has lost its identity, also generates a new one for the next start. Idempotent.
   */
  stop(): Promise<void> {
    this.#stopPromise ??= this.#stop();
    return this.#stopPromise;
  }

  async #stop(): Promise<void> {
    if (this.#termination === null) {
      this.#components.member.driver.dispatch({ kind: 'stopping' });
      await new Promise<void>((resolve) => {
        this.#deps.clock.after(this.#options.tuning.restartAnnounceMs, resolve);
      });
    }
    this.#terminate({ kind: 'stopped' });
    const peerAddresses = this.#components.addressBook.listMemberAddresses();
    const loss = this.#termination?.kind === 'identity-lost' ? this.#termination : null;
    // If all volumes were rolled back, every node would discard its data. The next start decides (open-store.ts).
    if (loss?.isRolledBack === true)
      await this.#components.store.node.markRolledBack(this.#options.restore?.id ?? '').catch((error: unknown) => {
        this.#deps.log.error('Failed to record the rollback; the next start checks again', { detail: String(error) });
      });
    await this.#components.close();
    if (loss === null || loss.isRolledBack) return;
    const { disk, random, log } = this.#deps;
    const directory = getNodeDirectory(this.#options.dataDirectory, this.#components.address);
    await renewIdentity({ disk, random: random.fork('renewal') }, directory, peerAddresses).catch((error: unknown) => {
      log.error('Failed to renew the node identity; will retry on the next start', {
        directory,
        detail: String(error),
      });
    });
  }

  /** Lists all members with their downtime (null if not down), for comparison with the orchestrator's state. */
  listMemberDowntimes(): readonly { readonly host: string; readonly name: string; readonly downMs: number | null }[] {
    const { driver, membership } = this.#components.member;
    const down = membership.downMembers;
    return (driver.current()?.layout.members ?? []).map(({ nodeId, name }) => ({
      host: parseAddress(name)?.host ?? name,
      name,
      downMs: down.get(nodeId)?.downForMs ?? null,
    }));
  }

  /** Reports orphans: members that are down and that the orchestrator will not restart. */
  reportOrphans(names: readonly string[]): void {
    this.#components.member.driver.dispatch({ kind: 'orphans', names });
  }

  /** Sets the source of the orchestrator's desired member count (null if unknown). It is read on each scrape. */
  setExpectedMembers(getCount: () => number | null): void {
    this.#layoutMetrics.setExpectedMembers(getCount);
  }

  /** Fetches the members' reports. Returns null unless the node is running and has joined a cluster. */
  fetchStopSafety(): Promise<StopSafety | null> {
    return this.#status.fetchStopSafety();
  }

  /** Replaces the warnings that the orchestrator adds to this node's cluster status. */
  setPlatformWarnings(warnings: readonly string[]): void {
    this.#status.platformWarnings = warnings;
  }

  /** Returns the host outages that the placement tolerates, or null unless the layout is stable. */
  countPlacedHostOutages(): number | null {
    const layout = this.#components.member.driver.current()?.layout;
    return layout?.phase === 'stable' ? countPlacedOutages(layout).hosts : null;
  }

  /** Whether this node has started on another host than the layout recorded for it. */
  get hasChangedHost(): boolean {
    return this.#hasChangedHost;
  }

  /** Returns the sorted names of the members on the host that reduces the host tolerance, if one does. */
  listCrowdedMembers(): readonly string[] {
    const layout = this.#components.member.driver.current()?.layout;
    return layout ? listCrowdedMembers(layout, this.#status.expectedHostOutages) : [];
  }

  /** The health is degraded while the placement tolerates fewer host outages than this. */
  setExpectedHostOutages(count: number): void {
    this.#status.expectedHostOutages = count;
  }

  #onLayout(layout: Layout): void {
    this.#counters.onLayout(layout);
    this.#layoutMetrics.recordLayoutChange();
    this.#deps.log.info('Adopted layout', {
      epoch: layout.epoch,
      phase: layout.phase,
      members: layout.members.length,
      voters: layout.voters.length,
    });
    this.#components.cacheInvalidator.onLayout(layout);
    this.#components.conflicts.onLayout(layout);
    this.#components.server.rejectForeignPeers();
    this.#components.repair.onLayout(layout);
    this.#components.systemRecords.onLayout();
    this.#components.reporter.onLayout(layout);
    this.#commands.onLayout(layout);
    this.#components.discovery.onLayoutChanged();
    this.#components.clockMonitor.onLayout();
    this.#components.drives?.onLayout();
    this.#raiseMinVersion();
    this.#monitor.onLayout();
    this.standby.wake();
  }

  /** Two requests, because a member that lacks the newer version must not hold up the older one. */
  #raiseMinVersion(): void {
    const { versions, tuning } = this.#options;
    this.versionGate.enableEventually(versions.min);
    this.versionGate.enableEventually(getWantedVersion(tuning.bodies, versions));
  }

  #terminate(termination: NodeTermination): void {
    if (this.#termination !== null) return;
    this.#termination = termination;
    this.#monitor.stop();
    this.#commands.settleJoin({ kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: 'the node has terminated' });
    this.#commands.settleRecover({ kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: 'the node has terminated' });
    this.#componentsOrNull?.halt();
    this.#componentsOrNull?.discovery.stop();
    this.#componentsOrNull?.systemRecords.stop();
    this.#resolveTermination(termination);
  }
}

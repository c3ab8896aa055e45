/**
 * Connects the node core (the protocol components) to on-disk storage and peer connections. The core sends requests
 * through the peer client, which passes requests for the local node back to the core. To break this cycle, the
 * reference to the core is resolved lazily.
 */
import { getMinCodedBytes } from '../../common/domain/bodies/body-limits.ts';
import { hasFixedSize } from '../../common/domain/drives/space-level.ts';
import { getVolumeWeight } from '../../common/domain/cluster/topology.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { NodeAddress } from '../../common/domain/cluster/node-address.ts';
import type { RingMember, RingMemberOptions } from '../../cluster/membership/driver/ring-member.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import { replaceWallTime } from '../../common/ports/cluster-time.ts';
import type { PeerCaller, RequestHandler } from '../../rpc/peer/peer-caller.ts';
import { PeerMeters } from '../../rpc/peer/peer-meters.ts';
import type { CapacitySample } from '../../rpc/protocol/message.ts';
import { BodySweeper } from '../../kv/bodies/repair/body-sweeper.ts';
import { Recoder, type RecoderDeps } from '../../kv/repair/recoder.ts';
import { SystemRecords, type SystemRecordsDeps } from '../../kv/repair/system/system-records.ts';
import type { Coordinator } from '../../kv/replication/coordinator.ts';
import { buildCapacityReply } from '../status/capacity/capacity.ts';
import { CapacityHistory } from '../status/capacity/capacity-history.ts';
import { EventLog } from '../status/events/event-log.ts';
import { selectPage } from '../status/objects/lost-item-pages.ts';
import { ReportCollector } from '../status/report-collector.ts';
import { RecordChecker } from '../status/objects/record-checker.ts';
import { checkShards, createScanCache } from '../status/objects/shard-check.ts';
import type { LocalStore } from '../../storage/local-store.ts';
import { Scrub } from '../../storage/maintenance/scrub.ts';
import { SystemCopyFile } from '../../storage/directory/system-copy-file.ts';
import type { DirectoryGuard } from '../../storage/directory/directory-guard.ts';
import type { DiskMonitor } from '../../storage/directory/disk-monitor.ts';
import { handleBackupRequest } from './administration/backup-service.ts';
import { ConfigurationCheck } from './monitoring/configuration-check.ts';
import { LocalReporter } from './monitoring/local-report.ts';
import { MemberDrives, type MemberDrivesDeps } from './monitoring/member-drives.ts';
import { TimeKeeper } from './monitoring/time-keeper.ts';
import { findLastRunMs } from './legacy/last-run.ts';
import { buildCore, type NodeCore } from './node-core.ts';
import type { NodeEvents } from './node-events.ts';
import { LostKeys } from './monitoring/lost-keys.ts';
import { NodeReplica } from './node-replica.ts';
import type { NodeCounters } from './metrics/node-counters.ts';
import type { NodeDeps, NodeOptions } from './node-options.ts';
import { createNodePeers, type NodePeers } from './node-peers.ts';
import { findUnfinishedRestore } from './startup/pending-restore.ts';
import { restoreFromSnapshots } from './startup/snapshot-restore.ts';
import { withKeyBits } from './startup/open-store.ts';
import type { HealthService } from './request-router.ts';
import { openStorage, type NodeStorage } from './node-storage.ts';
import { HostStandby } from './host-standby.ts';

export interface NodeComponents
  extends
    Omit<NodeCore, 'replication' | 'router'>,
    Pick<NodePeers, 'addressBook' | 'discovery' | 'conflicts' | 'profileUpgrade' | 'server'> {
  readonly address: NodeAddress;
  readonly store: LocalStore;
  readonly diskMonitor: DiskMonitor;
  readonly guard: DirectoryGuard;
  readonly scrub: Scrub;
  readonly standby: HostStandby;
  readonly lostKeys: LostKeys;
  readonly recoder: Recoder;
  readonly systemRecords: SystemRecords;
  readonly coordinator: Coordinator;
  readonly caller: PeerCaller;
  readonly eventLog: EventLog;
  readonly configuration: ConfigurationCheck;
  readonly history: CapacityHistory;
  readonly drives: MemberDrives | null;
  readonly reporter: LocalReporter;
  readonly collector: ReportCollector;
  /** Closes all connections and the store. */
  readonly close: () => Promise<void>;
}

type Maintenance = Pick<NodeComponents, 'systemRecords' | 'lostKeys'> & { readonly sweeper: BodySweeper };
type Monitoring = Pick<NodeComponents, 'configuration' | 'scrub' | 'reporter' | 'collector'>;

/** What the steps of the assembly share, once the store is open. */
interface Assembly extends NodeStorage {
  readonly deps: NodeDeps;
  readonly options: NodeOptions;
  readonly address: NodeAddress;
  readonly meters: PeerMeters;
  /** The components that those of earlier steps call back. All are set before the node listens. */
  readonly late: { core?: NodeCore; maintenance?: Maintenance; monitoring?: Monitoring };
  readonly onCorrupt: (key: ObjectKey) => void;
  readonly isRestoring: () => boolean;
}

export async function assembleNode(
  deps: NodeDeps,
  requested: NodeOptions,
  counters: NodeCounters,
  events: NodeEvents,
): Promise<NodeComponents> {
  const assembly = await openNodeStorage(deps, requested, counters, events);
  const { options, address, names, directory, meters, store, diskMonitor, guard, late, isRestoring } = assembly;
  const closeAndRethrow = async (error: unknown): Promise<never> => {
    await closeStorage(assembly);
    throw error;
  };
  const restoreContext = { deps, options, names, port: address.port, store, meters };
  await restoreFromSnapshots({ ...restoreContext, onProgress: events.onStartupWait }).catch(closeAndRethrow);

  const files = new NodeReplica({ store, getView: () => null, disk: guard.disk, directory });
  const peers = connectPeers(assembly, files);
  const { caller, addressBook, discovery, conflicts, server } = peers;
  const { history, drives, scope } = createDriveRecords(assembly, caller);
  const standby = createStandby(assembly, caller, history);
  const timeKeeper = new TimeKeeper({ ...deps, files, standby });
  late.core = createCore(assembly, peers, { history, drives, standby }, timeKeeper, events);
  late.maintenance = createMaintenance(assembly, late.core, caller, files);
  const { sweeper, systemRecords, lostKeys } = late.maintenance;
  late.monitoring = createMonitoring(assembly, { ...late.core, systemRecords, standby }, peers, counters);
  const { core, monitoring } = late;
  const { replication, repair } = core;
  const { scrub } = monitoring;

  await Promise.all([conflicts.load(), timeKeeper.load(() => findLastRunMs(store, history, deps.clock))]);
  await server.listen(options.listenHost, address.port).catch(closeAndRethrow);
  repair.start();
  void sweeper.run();
  return {
    ...core,
    ...monitoring,
    address,
    store,
    diskMonitor,
    guard,
    standby,
    systemRecords,
    lostKeys,
    recoder: createRecoder({ ...deps, store, caller, standby, isRestoring }, core, options),
    caller,
    addressBook,
    discovery,
    conflicts,
    profileUpgrade: peers.profileUpgrade,
    server,
    coordinator: replication.coordinator,
    eventLog: new EventLog(store.node.bootCount),
    history,
    drives,
    halt: () => {
      core.halt();
      scope.stop();
      standby.stop();
    },
    close: async () => {
      // On a full volume, the components stopped below may be blocked on a log write.
      await store.abortSpaceWaits();
      await Promise.all([peers.close(), replication.close(), timeKeeper.close()]);
      await Promise.all([scrub.stop(), history.close(), drives?.close(), systemRecords.close(), lostKeys.close()]);
      await closeStorage(assembly);
    },
  };
}

async function openNodeStorage(
  deps: NodeDeps,
  requested: NodeOptions,
  counters: NodeCounters,
  events: NodeEvents,
): Promise<Assembly> {
  const address = await resolveAddress(deps, requested);
  const meters = new PeerMeters(deps.meter);
  const late: Assembly['late'] = {};
  const onCorrupt = (key: ObjectKey, cause?: 'body'): void => {
    late.core?.repair.add(key, cause ?? 'corrupt');
    late.maintenance?.systemRecords.onCorruption(key);
  };
  // The promise ceiling must follow the same clock as the ballots.
  const clock = replaceWallTime(deps.clock, () => late.core?.clockMonitor.getEstimate() ?? deps.clock.wallNow());
  const storage = await openStorage({ ...deps, clock }, requested, address, {
    counters,
    events,
    meters,
    onCorrupt,
    onInventoryComplete: () => late.core?.repair.onInventoryComplete(),
    onBodyDamaged: (bodyId) => late.core?.transfers.lostBodies.forget(bodyId),
  });
  const { store } = storage;
  const options = withKeyBits(requested, store.node.layout()?.keyBits ?? requested.ring.keyBits);
  const isRestoring = (): boolean => findUnfinishedRestore(store) !== null;
  return { ...storage, deps, options, address, meters, late, onCorrupt, isRestoring };
}

function connectPeers({ deps, options, names, meters, store, late }: Assembly, files: NodeReplica): NodePeers {
  const handler: RequestHandler = {
    handle: (from, request, remainingMs, epoch) =>
      assertDefined(late.core, 'node core').router.handle(from, request, remainingMs, epoch),
  };
  const getMember = (): RingMember | null => late.core?.member ?? null;
  const onFenced = (): void => late.monitoring?.configuration.logNewProblems();
  return createNodePeers(deps, options, names, { meters, store, handler, member: getMember, files, onFenced });
}

function createDriveRecords(
  { deps, options, directory, store, guard, late }: Assembly,
  caller: PeerCaller,
): Pick<NodeComponents, 'history' | 'drives'> & { readonly scope: TaskScope } {
  const measureUsage = (): Omit<CapacitySample, 'atMs'> => {
    const { totalBytes, netFreeBytes } = store.space.view();
    return { usedBytes: totalBytes - netFreeBytes, bodyBytes: store.totals().bodyBytes };
  };
  const disk = guard.wrap(deps.disk);
  const history = new CapacityHistory({ clock: deps.clock, disk, directory, measure: measureUsage });
  const scope = new TaskScope(deps.clock, deps.log);
  const drives = createMemberDrives(
    { disk, scope, caller, directory },
    options,
    store,
    () => late.core?.member ?? null,
  );
  return { history, drives, scope };
}

function createStandby(
  { deps, diskMonitor, guard, store, late }: Assembly,
  caller: PeerCaller,
  history: CapacityHistory,
): HostStandby {
  return new HostStandby({
    clock: deps.clock,
    caller,
    getView: () => late.core?.member.driver.current() ?? null,
    isLocalVolume: guard.isLocalVolume,
    onChange: (isActive) => {
      for (const component of [diskMonitor, guard, store, history]) component.setStandby(isActive);
    },
  });
}

function createCore(
  { deps, options, names, store, operations, guard, late, isRestoring }: Assembly,
  { caller, listPeers, server }: NodePeers,
  { history, drives, standby }: Pick<NodeComponents, 'history' | 'drives' | 'standby'>,
  timeKeeper: TimeKeeper,
  events: NodeEvents,
): NodeCore {
  const getMaintenance = (): Maintenance => assertDefined(late.maintenance, 'the maintenance components');
  const getMonitoring = (): Monitoring => assertDefined(late.monitoring, 'the monitoring components');
  const health: HealthService = {
    syncDrives: drives?.handle.bind(drives),
    report: (startsSync) => getMonitoring().reporter.report(startsSync),
    collect: (isScrape: boolean) => getMonitoring().collector.collect(isScrape),
    listLost: (after, limit) => selectPage(core.lostItems.list(), after, limit),
  };
  const core: NodeCore = buildCore(
    {
      ...deps,
      store,
      operations,
      caller,
      events,
      onCleanupDone: events.onCleanupDone,
      getSystemRecords: () => getMaintenance().systemRecords,
      capacity: () =>
        buildCapacityReply(
          store,
          core.repair,
          history,
          core.member.membership.isNewcomer ? (options.listPlannedNodes?.() ?? []) : null,
        ),
      health,
      standby,
      timeKeeper,
      handleBackup: (request) => handleBackupRequest(store, request),
      getBackupAgeMs: () => store.backup.runningMs,
      isDownloading: async (name, uploadId) => {
        const view = core.member.driver.current();
        // The collector is about to delete parts that a restore may need (download-probe.ts).
        if (view !== null && view.layout.members.length > 1 && store.backup.isRunning) {
          if (view.overload.full.size === 0) return true;
          store.backup.abort('aborted, because a full drive needs the space of deleted objects');
        }
        return (await deps.isDownloading?.(name, uploadId)) ?? false;
      },
      listPeers,
      dialBack: (...args) => server.dialBack(...args),
      getSweeper: () => getMaintenance().sweeper,
      getStoreBarrier: () => guard.getBarrier(),
      isRestoring,
    },
    { ...options, ...describeWeight(options, store), getDrives: drives?.list.bind(drives) },
    names,
  );
  return core;
}

function createMaintenance(assembly: Assembly, core: NodeCore, caller: PeerCaller, files: NodeReplica): Maintenance {
  const { deps, options, directory, store, guard, isRestoring } = assembly;
  const { replication, repair } = core;
  const { holds } = replication.coordinator;
  const sweeper = new BodySweeper(
    {
      store,
      holds,
      caller,
      views: core.member.driver,
      sleeper: core.transfers.sleeper,
      isRestoring,
      rules: deps.rules,
    },
    options.tuning.bodySweeper,
  );
  const file = new SystemCopyFile({ disk: guard.disk, log: deps.log }, directory);
  const systemRecords = createSystemRecords({ ...deps, caller, store, file }, core, options);
  const { lostItems, transfers } = core;
  const lostKeys = new LostKeys({ ...deps, files, lostItems, repair, sleeper: transfers.sleeper });
  store.registers.setAcceptListener((key, name) => {
    systemRecords.onAccepted(key, name);
    repair.onAccepted(key);
  });
  return { sweeper, systemRecords, lostKeys };
}

function createMonitoring(
  { deps, options, names, directory, store, guard, onCorrupt }: Assembly,
  core: NodeCore & Pick<NodeComponents, 'systemRecords' | 'standby'>,
  peers: NodePeers,
  counters: NodeCounters,
): Monitoring {
  const { caller, conflicts } = peers;
  const configuration = createConfigurationCheck(deps, options, names.name, { ...peers, member: core.member }, store);
  const scrub = new Scrub(
    { disk: guard.disk, clock: deps.clock, store, standby: core.standby, onVerified: counters.onScrubbed, onCorrupt },
    { ...options.tuning.scrub, directory },
  );
  const reporter = new LocalReporter(deps.clock, {
    ...core,
    store,
    scrub,
    isStandby: () => core.standby.isActive(),
    configuration,
    dials: deps.rules.reportFailedDials ? caller : null,
    conflicts,
    countStuckDeliveries: deps.countStuckDeliveries,
    listDriveFaults: deps.listDriveFaults,
  });
  const collector = new ReportCollector({ clock: deps.clock, caller, views: core.member.driver });
  return { configuration, scrub, reporter, collector };
}

function describeWeight(
  { weight: policy, drive }: NodeOptions,
  store: LocalStore,
): Pick<RingMemberOptions, 'weight' | 'weightRequest'> {
  if (typeof policy === 'number') return { weight: policy };
  const { totalBytes } = store.space.view();
  const directoryCount = drive?.directoryCount ?? 1;
  const weight = policy === 'auto' && hasFixedSize(totalBytes) ? getVolumeWeight(totalBytes, directoryCount) : 1;
  return { weight, weightRequest: { policy, totalBytes, directoryCount } };
}

function createMemberDrives(
  deps: Pick<MemberDrivesDeps, 'disk' | 'scope' | 'caller' | 'directory'>,
  { drive }: NodeOptions,
  store: LocalStore,
  getMember: () => RingMember | null,
): MemberDrives | null {
  if (drive === undefined) return null;
  return new MemberDrives({
    ...deps,
    self: store.node.nodeId,
    getView: () => getMember()?.driver.current() ?? null,
    isQuiet: () => getMember()?.driver.isQuietSince(deps.scope.clock.monotonicNow()) === true,
    describeOwnDrive: () => ({ ...drive, totalBytes: store.space.view().totalBytes }),
  });
}

function createSystemRecords(
  deps: Omit<SystemRecordsDeps, 'views' | 'lostItems' | 'queueRepair' | 'onRepaired'> & Pick<NodeStorage, 'store'>,
  { member, lostItems, repair, transfers }: NodeCore,
  { tuning }: NodeOptions,
): SystemRecords {
  const onRepaired = (key: ObjectKey, name: string): void => {
    transfers.lostBodies.refresh(key, name);
    // Recovery must not replay the corrupt data.
    deps.store.maintenance.requestCheckpoint();
  };
  const views = member.driver;
  const queueRepair = (key: ObjectKey): void => repair.add(key, 'corrupt');
  return new SystemRecords({ ...deps, views, lostItems, queueRepair, onRepaired }, tuning);
}

function createRecoder(
  deps: Pick<RecoderDeps, 'store' | 'log' | 'rules' | 'standby' | 'isRestoring'> & { readonly caller: PeerCaller },
  { member, replication, lostItems, transfers: { sleeper, rate, lostBodies } }: NodeCore,
  { tuning }: NodeOptions,
): Recoder {
  const throttle = rate.throttleReceive;
  const records = new RecordChecker(sleeper.clock, () => deps.caller);
  const auditShards: RecoderDeps['auditShards'] = async (name, record) => {
    const view = member.driver.current();
    if (view === null) return;
    const { chunkBytes } = tuning.bodies;
    const checkDeps = {
      caller: deps.caller,
      records,
      clock: sleeper.clock,
      view,
      chunkBytes,
      scans: createScanCache(),
    };
    await checkShards(checkDeps, { name, record, range: { offset: 0, length: record.body.size } });
  };
  const registers = replication.coordinator;
  return new Recoder(
    { ...deps, registers, views: member.driver, lostItems, lostBodies, sleeper, throttle, auditShards },
    { ...tuning.recoder, codedBytesMin: getMinCodedBytes(tuning.bodies) },
  );
}

function createConfigurationCheck(
  { clock, log }: NodeDeps,
  { explicitRing, plannedCode }: NodeOptions,
  name: string,
  { member, caller, addressBook, discovery, conflicts, profileUpgrade }: NodePeers & { readonly member: RingMember },
  { retention }: LocalStore,
): ConfigurationCheck {
  const getLayout = (): Layout | null => member.driver.current()?.layout ?? null;
  const getJoinFailure = (): string | null => {
    const { kind, detail } = member.membership.state;
    return kind === 'failed' ? detail : null;
  };
  const getPeerAddresses = (): readonly string[] => [
    ...addressBook.listMemberAddresses(),
    ...(addressBook.hasMoved ? addressBook.seeds : []),
  ];
  const getAddressProblem = (): string | null => discovery.describeProblem();
  return new ConfigurationCheck(
    {
      clock,
      log,
      getLayout,
      getJoinFailure,
      listObstacles: () => [...member.membership.obstacles, ...(retention?.listWarnings() ?? [])],
      listHandshakeFailures: (code) => caller.listHandshakeFailures(code),
      getPeerAddresses,
      getAddressProblem,
      conflicts,
      profileUpgrade,
      plannedCode,
    },
    name,
    explicitRing,
  );
}

async function closeStorage({ store, diskMonitor }: NodeStorage): Promise<void> {
  await store.close();
  await diskMonitor.stop();
}

/** Resolves port 0 to a free port. The port is part of the node name, which is needed to open the store. */
async function resolveAddress({ network }: NodeDeps, { address, listenHost }: NodeOptions): Promise<NodeAddress> {
  if (address.port !== 0) return address;
  const probe = await network.listen(listenHost, 0, (stream) => {
    stream.destroy();
  });
  await probe.close();
  return { host: address.host, port: probe.port };
}

/**
 * Connects the node core (the protocol components) to on-disk storage and peer connections. The core sends requests
 * through the peer client, which passes requests for the local node back to the core. To break this cycle, the
 * reference to the core is resolved lazily.
 */
import { getMinCodedBytes } from '../../common/domain/body-limits.ts';
import { getVolumeWeight } from '../../common/domain/topology.ts';
import { assertDefined } from '../../common/domain/assert.ts';
import type { Layout } from '../../common/domain/layout.ts';
import { formatAddress, type NodeAddress } from '../../common/domain/node-address.ts';
import type { RingMember, RingMemberOptions } from '../../cluster/membership/driver/ring-member.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import { replaceWallTime } from '../../common/ports/cluster-time.ts';
import type { PeerCaller, RequestHandler } from '../../rpc/peer/peer-caller.ts';
import { PeerMeters } from '../../rpc/peer/peer-meters.ts';
import type { CapacityReply, CapacitySample } from '../../rpc/protocol/message.ts';
import { BodySweeper } from '../../kv/bodies/body-sweeper.ts';
import { Recoder, type RecoderDeps } from '../../kv/repair/recoder.ts';
import { SystemRecords, type SystemRecordsDeps } from '../../kv/repair/system/system-records.ts';
import type { Coordinator } from '../../kv/replication/coordinator.ts';
import { buildCapacityReply } from '../status/capacity.ts';
import { CapacityHistory } from '../status/capacity-history.ts';
import { EventLog } from '../status/event-log.ts';
import { selectPage } from '../status/lost-item-pages.ts';
import { ReportCollector } from '../status/report-collector.ts';
import { checkShards, createScanCache } from '../status/shard-check.ts';
import type { LocalStore } from '../../storage/local-store.ts';
import { Scrub } from '../../storage/scrub.ts';
import { SystemCopyFile } from '../../storage/system-copy-file.ts';
import type { DirectoryGuard } from '../../storage/volume/directory-guard.ts';
import type { DiskMonitor } from '../../storage/volume/disk-monitor.ts';
import { ConfigurationCheck } from './configuration-check.ts';
import { LocalReporter } from './local-report.ts';
import { MemberDrives, type MemberDrivesDeps } from './member-drives.ts';
import { buildCore, type NodeCore } from './node-core.ts';
import type { NodeEvents } from './node-events.ts';
import { LostKeys } from './lost-keys.ts';
import { NodeReplica } from './node-replica.ts';
import type { NodeCounters } from './node-counters.ts';
import type { NodeDeps, NodeOptions } from './node-options.ts';
import { createNodePeers, type NodePeers } from './node-peers.ts';
import { findUnfinishedRestore } from './pending-restore.ts';
import { restoreFromSnapshots } from './snapshot-restore.ts';
import { withKeyBits } from './open-store.ts';
import type { HealthService } from './request-router.ts';
import { getNodeDirectory, openStorage, type NodeStorage } from './node-storage.ts';

export interface NodeComponents
  extends
    Omit<NodeCore, 'replication' | 'router'>,
    Pick<NodePeers, 'addressBook' | 'discovery' | 'conflicts' | 'server'> {
  readonly address: NodeAddress;
  readonly store: LocalStore;
  readonly diskMonitor: DiskMonitor;
  readonly guard: DirectoryGuard;
  readonly scrub: Scrub;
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

export async function assembleNode(
  deps: NodeDeps,
  requested: NodeOptions,
  counters: NodeCounters,
  events: NodeEvents,
): Promise<NodeComponents> {
  const address = await resolveAddress(deps, requested);
  const names = { name: formatAddress(address), advertise: requested.advertise ?? formatAddress(address) };
  const meters = new PeerMeters(deps.meter);
  const coreRef: { core?: NodeCore; systemRecords?: SystemRecords } = {};

  const onCorrupt = (key: ObjectKey): void => {
    coreRef.core?.repair.add(key, 'corrupt');
    coreRef.systemRecords?.onCorruption(key);
  };
  // The promise ceiling must follow the same clock as the ballots.
  const clock = replaceWallTime(deps.clock, () => coreRef.core?.clockMonitor.getEstimate() ?? deps.clock.wallNow());
  const storage = await openStorage({ ...deps, clock }, requested, address, {
    counters,
    events,
    meters,
    onCorrupt,
    onBodyDamaged: (bodyId) => coreRef.core?.transfers.lostBodies.forget(bodyId),
  });
  const { store, diskMonitor, guard, operations } = storage;
  const options = withKeyBits(requested, store.layout()?.keyBits ?? requested.ring.keyBits);
  const closeAndRethrow = async (error: unknown): Promise<never> => {
    await closeStorage(storage);
    throw error;
  };
  const restoreContext = { deps, options, names, port: address.port, store, meters };
  await restoreFromSnapshots({ ...restoreContext, onProgress: events.onStartupWait }).catch(closeAndRethrow);
  const handler: RequestHandler = {
    handle: (from, request, remainingMs, epoch) =>
      assertDefined(coreRef.core ?? null, 'node core').router.handle(from, request, remainingMs, epoch),
  };
  const getMember = (): RingMember | null => coreRef.core?.member ?? null;
  const directory = getNodeDirectory(options.dataDirectory, address);
  const files = new NodeReplica({ store, getView: () => null, disk: guard.disk, directory });
  const onFenced = (): void => configuration.logNewProblems();
  const peers = createNodePeers(deps, options, names, { meters, store, handler, member: getMember, files, onFenced });
  const { caller, addressBook, discovery, listPeers, conflicts, server } = peers;
  const { onCleanupDone } = events;
  const measureUsage = (): Omit<CapacitySample, 'atMs'> => {
    const { totalBytes, freeBytes } = store.spaceView();
    return { usedBytes: totalBytes - freeBytes, bodyBytes: store.totals().bodyBytes };
  };
  const disk = guard.wrap(deps.disk);
  const history = new CapacityHistory({ clock: deps.clock, disk, directory, measure: measureUsage });
  const getCapacity = (): Promise<CapacityReply> =>
    buildCapacityReply(store, assertDefined(coreRef.core ?? null, 'node core').repair, history);
  const getSystemRecords = (): SystemRecords => systemRecords;
  const scope = new TaskScope(deps.clock, deps.log);
  const drives = createMemberDrives({ disk, scope, caller, directory }, options, store, getMember);
  const health: HealthService = {
    syncDrives: drives?.handle.bind(drives),
    report: (startsSync) => reporter.report(startsSync),
    collect: (isScrape: boolean) => collector.collect(isScrape),
    listLost: (after, limit) => selectPage(core.lostItems.list(), after, limit),
  };
  const isRestoring = (): boolean => findUnfinishedRestore(store) !== null;
  const core = buildCore(
    {
      ...deps,
      store,
      operations,
      caller,
      events,
      onCleanupDone,
      getSystemRecords,
      capacity: getCapacity,
      health,
      listPeers,
      dialBack: (...args) => server.dialBack(...args),
      getSweeper: () => sweeper,
      getStoreBarrier: () => guard.getBarrier(),
      isRestoring,
    },
    { ...options, ...describeWeight(options, store), getDrives: drives?.list.bind(drives) },
    names,
  );
  coreRef.core = core;
  const { replication, repair } = core;
  const { holds } = replication.coordinator;
  const sweeper: BodySweeper = new BodySweeper(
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
  coreRef.systemRecords = systemRecords;
  const { lostItems, transfers } = core;
  const lostKeys = new LostKeys({ ...deps, files, lostItems, repair, sleeper: transfers.sleeper });
  store.setAcceptListener((key, name) => {
    systemRecords.onAccepted(key, name);
    repair.onAccepted(key);
  });
  const configuration = createConfigurationCheck(deps, options, names.name, { ...peers, member: core.member });
  const scrub = new Scrub(
    { disk: guard.disk, clock: deps.clock, store, onVerified: counters.onScrubbed, onCorrupt },
    { ...options.tuning.scrub, directory },
  );
  const reporter = new LocalReporter(deps.clock, {
    ...core,
    store,
    scrub,
    systemRecords,
    configuration,
    dials: deps.rules.reportFailedDials ? caller : null,
    conflicts,
    countStuckDeliveries: deps.countStuckDeliveries,
    listDriveFaults: deps.listDriveFaults,
  });
  const collector = new ReportCollector({ clock: deps.clock, caller, views: core.member.driver });

  await conflicts.load();
  await server.listen(options.listenHost, address.port).catch(closeAndRethrow);
  repair.start();
  void sweeper.run();
  return {
    ...core,
    address,
    store,
    diskMonitor,
    guard,
    scrub,
    systemRecords,
    lostKeys,
    recoder: createRecoder({ ...deps, store, caller, isRestoring }, core, options),
    caller,
    addressBook,
    discovery,
    conflicts,
    server,
    coordinator: replication.coordinator,
    eventLog: new EventLog(store.bootCount),
    configuration,
    reporter,
    collector,
    history,
    drives,
    halt: () => {
      core.halt();
      scope.stop();
    },
    close: async () => {
      // On a full volume, the components stopped below may be blocked on a log write.
      await store.abortSpaceWaits();
      await Promise.all([peers.close(), replication.close()]);
      await Promise.all([scrub.stop(), history.close(), drives?.close(), systemRecords.close(), lostKeys.close()]);
      await closeStorage(storage);
    },
  };
}

function describeWeight(
  { weight: policy, drive }: NodeOptions,
  store: LocalStore,
): Pick<RingMemberOptions, 'weight' | 'weightRequest'> {
  if (typeof policy === 'number') return { weight: policy };
  const { totalBytes } = store.spaceView();
  const directoryCount = drive?.directoryCount ?? 1;
  const weight = policy === 'auto' ? getVolumeWeight(totalBytes, directoryCount) : 1;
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
    self: store.nodeId,
    getView: () => getMember()?.driver.current() ?? null,
    describeOwnDrive: () => ({ ...drive, totalBytes: store.spaceView().totalBytes }),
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
    deps.store.requestCheckpoint();
  };
  const views = member.driver;
  const queueRepair = (key: ObjectKey): void => repair.add(key, 'corrupt');
  return new SystemRecords({ ...deps, views, lostItems, queueRepair, onRepaired }, tuning);
}

function createRecoder(
  deps: Pick<RecoderDeps, 'store' | 'log' | 'rules' | 'isRestoring'> & { readonly caller: PeerCaller },
  { member, replication, lostItems, transfers: { sleeper, rate, lostBodies } }: NodeCore,
  { tuning }: NodeOptions,
): Recoder {
  const throttle = rate.throttleReceive;
  const auditShards: RecoderDeps['auditShards'] = async (name, record) => {
    const view = member.driver.current();
    if (view === null) return;
    const { chunkBytes } = tuning.bodies;
    const checkDeps = { caller: deps.caller, clock: sleeper.clock, view, chunkBytes, scans: createScanCache() };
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
  { member, caller, addressBook, discovery, conflicts }: NodePeers & { readonly member: RingMember },
): ConfigurationCheck {
  const getLayout = (): Layout | null => member.driver.current()?.layout ?? null;
  const getJoinFailure = (): string | null => {
    const { kind, detail } = member.membership.state;
    return kind === 'failed' ? detail : null;
  };
  const getSecretMismatches = (): readonly string[] => caller.secretMismatches;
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
      getSecretMismatches,
      getPeerAddresses,
      getAddressProblem,
      conflicts,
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

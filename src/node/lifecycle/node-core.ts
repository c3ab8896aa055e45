/**
 * The protocol components of a node, independent of how storage and transport are implemented. Production uses the
 * on-disk log and TCP connections; simulations may use in-memory versions of both.
 */
import type { NodeActivity } from '../../common/domain/status/activity.ts';
import type { ChangeReader } from '../../common/domain/targets/change-feed.ts';
import type { InvalidationHandler } from '../../common/ports/cache-invalidation.ts';
import type { DownloadCheck } from '../../common/ports/download-probe.ts';
import type { QuotaResponder } from '../../common/ports/quota-peers.ts';
import type { DecoderWorkers } from '../../common/ports/byte-workers.ts';
import type { DriveControl } from '../../common/domain/drives/drive-control.ts';
import { LostItems } from '../../common/domain/status/lost-items.ts';
import type { BodySweeper } from '../../kv/bodies/repair/body-sweeper.ts';
import { Transfers } from '../../kv/bodies/repair/transfers.ts';
import type { PeerIdentity } from '../../common/domain/cluster/peer-identity.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import { replaceWallTime } from '../../common/ports/cluster-time.ts';
import type { SiblingDrives } from '../../common/ports/sibling-drives.ts';
import {
  RingMember,
  type RingMemberDeps,
  type RingMemberOptions,
} from '../../cluster/membership/driver/ring-member.ts';
import { Repair, type RepairDeps, type RepairStore } from '../../kv/repair/repair.ts';
import type { SystemRecordService } from '../../kv/repair/system/system-records.ts';
import { ShardSweeper } from '../../kv/replication/shard-sweeper.ts';
import { Replication } from '../../kv/replication/replication.ts';
import type { CapacityReply, PeersReply } from '../../rpc/protocol/message.ts';
import type { StoreOperationMetrics } from '../../storage/io/store-operations.ts';
import { CacheInvalidator } from './cache-invalidator.ts';
import { ClockMonitor } from './monitoring/clock-monitor.ts';
import type { TimeKeeper } from './monitoring/time-keeper.ts';
import { DriveAgent } from './administration/drive-agent.ts';
import type { NodeTuning } from './node-tuning.ts';
import { RequestRouter, type HealthService, type RequestRouterDeps } from './request-router.ts';
import type { HostStandby } from './host-standby.ts';

export interface NodeCoreDeps extends Omit<RingMemberDeps, 'prepareJoin'> {
  readonly store: RepairStore;
  readonly operations: StoreOperationMetrics;
  readonly timeKeeper: TimeKeeper;
  readonly onCleanupDone: () => void;
  /** Whether a restore from snapshots is unfinished. */
  readonly isRestoring?: () => boolean;
  readonly getSystemRecords: () => SystemRecordService;
  /** Reports on the layers above the node. Absent if there are none. */
  readonly getActivity?: () => NodeActivity;
  readonly readChanges?: ChangeReader;
  readonly isDownloading?: DownloadCheck;
  readonly quotas?: QuotaResponder;
  readonly invalidateCaches?: InvalidationHandler | undefined;
  readonly controlDrive?: DriveControl | undefined;
  readonly siblingDrives?: SiblingDrives | undefined;
  readonly decoderWorkers?: DecoderWorkers | undefined;
  /** Absent if the store has no disk. */
  readonly standby?: HostStandby;
  /** Likewise. */
  readonly handleBackup?: RequestRouterDeps['handleBackup'];
  /** Absent if the store has no body sweeper. */
  readonly getSweeper?: () => BodySweeper;
  /** Returns this node's reply to a `capacity` request. */
  readonly capacity: () => Promise<CapacityReply>;
  readonly health: HealthService;
  /** Returns this node's reply to a `peers` request. */
  readonly listPeers: (from: PeerIdentity) => PeersReply;
  readonly dialBack: RequestRouterDeps['dialBack'];
}

export interface NodeCoreOptions extends RingMemberOptions {
  readonly tuning: NodeTuning;
}

export interface NodeCore {
  readonly member: RingMember;
  readonly clockMonitor: ClockMonitor;
  readonly cacheInvalidator: CacheInvalidator;
  readonly transfers: Transfers;
  readonly replication: Replication;
  readonly repair: Repair;
  readonly lostItems: LostItems;
  /** Handles incoming peer requests. */
  readonly router: RequestRouter;
  /** Stops all timers and background tasks. Requests in flight may still complete. */
  readonly halt: () => void;
}

/**
 * Builds the core. Replication and repair depend on each other: replication reports stale replicas to repair, and
 * repair runs consensus rounds through the coordinator.
 */
export function buildCore(
  deps: NodeCoreDeps,
  options: NodeCoreOptions,
  names: Pick<PeerIdentity, 'name' | 'advertise'>,
): NodeCore {
  const { getSweeper } = deps;
  const { clock, meter, rules, log, random, caller, store, operations, onCleanupDone, getSystemRecords, capacity } =
    deps;
  const { tuning } = options;
  const { health } = deps;
  const member = new RingMember({ ...deps, prepareJoin: () => repair.recordHandover.offer() }, options, names);
  const lostItems = new LostItems();
  const sharedDeps = { clock, log, meter, rules, caller, store, views: member.driver, lostItems };
  const clockMonitor = new ClockMonitor({ ...sharedDeps, timeKeeper: deps.timeKeeper });
  const ballotClock = replaceWallTime(clock, () => clockMonitor.getEstimate());
  const transfers = new Transfers({ ...sharedDeps, decoderWorkers: deps.decoderWorkers }, tuning);
  const replication = new Replication(
    {
      ...sharedDeps,
      clock: ballotClock,
      caller: clockMonitor.wrapCaller(caller),
      random: random.fork('coordinator'),
      operations,
      transfers,
      siblingDrives: deps.siblingDrives,
      getRepairListener: () => repair,
    },
    tuning,
  );
  const { coordinator } = replication;
  const onCaughtUp: RepairDeps['onCaughtUp'] = (epoch, rangeEnds) => {
    member.driver.dispatch({ kind: 'caught-up', epoch, rangeEnds });
  };
  const isRestorePending = (): boolean => getSystemRecords().isRestorePending();
  const isRestoring = (): boolean => deps.isRestoring?.() === true;
  const repair: Repair = new Repair(
    {
      ...sharedDeps,
      clusterTime: clockMonitor,
      standby: deps.standby,
      random,
      transfers,
      coordinator,
      onCleanupDone,
      keepLinked: getSweeper && ((...args) => getSweeper().keepLinked(...args)),
      onCaughtUp,
      isRestorePending,
      isRestoring,
    },
    tuning,
  );
  const scope = new TaskScope(clock, log);
  new ShardSweeper({ ...sharedDeps, coordinator, scope, isRestoring }, tuning.shardSweeper).start();
  const cacheInvalidator = new CacheInvalidator(
    { ...sharedDeps, sleeper: transfers.sleeper, invalidateCaches: deps.invalidateCaches },
    store.node.layout(),
  );
  const router = new RequestRouter({
    clockMonitor,
    cacheInvalidator,
    member,
    getActivity: deps.getActivity,
    readChanges: deps.readChanges,
    isDownloading: deps.isDownloading,
    quotas: deps.quotas,
    replication,
    repair,
    getSystemRecords,
    capacity,
    health,
    drives: new DriveAgent(clock, deps.controlDrive),
    standby: deps.standby,
    handleBackup: deps.handleBackup,
    isInMaintenance: () => isRestoring() || store.node.hasOlderObjects,
    getSweeper,
    listPeers: deps.listPeers,
    dialBack: deps.dialBack,
  });
  const halt = (): void => {
    for (const component of [transfers.sleeper, scope, clockMonitor, repair, member, replication]) component.stop();
  };
  return { member, clockMonitor, cacheInvalidator, transfers, replication, repair, lostItems, router, halt };
}

/** Builds this node's status report, from which every node derives the cluster's health. Source: protocol#health. */
import { findReplicasOf, getAllReplicaSets, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { filterRanges } from '../../../cluster/ring/replicated-ranges.ts';
import { getRangeShare } from '../../../cluster/ring/shares.ts';
import type { FsckResultsJson } from '../../../common/domain/http/fsck-types.ts';
import type { DependencyOutage } from '../../../common/domain/status/dependency.ts';
import type { Epoch, NodeId } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Layout, LayoutMember } from '../../../common/domain/cluster/layout.ts';
import { SYSTEM_POSITION } from '../../../common/domain/registers/partition.ts';
import {
  getKeyPosition,
  getRingSize,
  isInTokenRange,
  type ObjectKey,
  type Position,
  type TokenRange,
} from '../../../common/domain/cluster/ring-position.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { AwaitedBody } from '../../../kv/bodies/repair/download.ts';
import type { SystemRecords } from '../../../kv/repair/system/system-records.ts';
import type { PeerClient } from '../../../rpc/peer/peer-client.ts';
import {
  MAX_REPORT_LIST_LENGTH,
  type BodyState,
  type DriveFault,
  type ReportDetails,
} from '../../../rpc/protocol/health-messages.ts';
import type { MemberReport } from '../../../rpc/protocol/message.ts';
import type { LocalStore } from '../../../storage/local-store.ts';
import type { Scrub } from '../../../storage/maintenance/scrub.ts';
import { findCountedRanges } from '../../status/health/affected-objects.ts';
import { formatOutageWarning } from '../../status/health/dependency-health.ts';
import { getWholeRingGap, summarizeGaps, toGaps } from '../../status/health/gaps.ts';
import { formatNotices, type MemberNotice } from '../../status/health/member-notices.ts';
import { sampleLostItems } from '../../status/objects/lost-item-pages.ts';
import { sumRebuildShare } from '../../status/health/shard-health.ts';
import { listBodyCounts } from './body-counts.ts';
import type { ClusterConflicts } from './cluster-conflicts.ts';
import type { ConfigurationCheck } from './configuration-check.ts';
import { ObjectCounter } from './object-counter.ts';
import type { NodeCore } from '../node-core.ts';

interface Components extends Pick<
  NodeCore,
  'member' | 'clockMonitor' | 'lostItems' | 'repair' | 'replication' | 'transfers'
> {
  readonly store: LocalStore;
  readonly scrub: Scrub;
  readonly isStandby: () => boolean;
  readonly systemRecords: SystemRecords;
  readonly configuration: ConfigurationCheck;
  readonly dials: Pick<PeerClient, 'hasFailedDial' | 'redial' | 'isRedialing'> | null;
  readonly conflicts: ClusterConflicts;
  readonly countStuckDeliveries?: (() => number) | undefined;
  readonly listDriveFaults?: (() => readonly DriveFault[]) | undefined;
}

/** Returns the stored results of `dht fsck`, or null until it has read them. */
export type FsckSource = () => Pick<FsckResultsJson, 'damaged' | 'lastRun'> | null;

export interface NoticeSource {
  readonly get: () => Partial<Record<MemberNotice, boolean>>;
  /** Brings the notices up to date for a report. Never rejects. Returns null if they already are. */
  readonly refresh: () => Promise<unknown> | null;
}

/** Hints and key repairs also arise under normal load, but then they are few and complete well within this time. */
const REPAIR_GRACE_MS = 5_000;
const REPAIR_GRACE_KEYS = 1_000;
/**
 * A write that does not survive a host gets no grace. Its coordinator reports the replica that lacks it, until first
 * the hint and then the key's repair would be overdue.
 */
const UNPROTECTED_WRITE_MS = 2 * REPAIR_GRACE_MS + 1_000;
/** A rebuild this short is normal: an ACCEPT can overtake the upload or link of its shard. */
const REBUILD_GRACE_MS = 500;
/** How long a reply waits for a requested anti-entropy pass or the first read of the fsck results. Both are quick. */
const REPLY_WAIT_MS = 500;
const REPLY_POLL_MS = 20;
/** How long a reply waits for the object counts that it has started. After that, it has estimates. */
const COUNT_WAIT_MS = 100;
const NOTICE_WAIT_MS = 200;
const NEVER_MS = 2 ** 48;

const COUNT_KINDS = ['system', 'owned', 'degraded'] as const;
type CountKind = (typeof COUNT_KINDS)[number];

export class LocalReporter {
  /** For all local ranges that have a down replica. In reports, only one replica counts each of them. */
  readonly underReplicated: ObjectCounter;
  readonly #counters: Record<CountKind, ObjectCounter>;
  /** The keys whose index entries are being loaded for a report. */
  readonly #loadingKeys = new Set<ObjectKey>();
  readonly #clock: Clock;
  readonly #components: Components;
  /** When this node started or last adopted a layout. */
  #layoutAt: MonotonicMs;
  /** When this node started, or a layout may have ended a rebalance. The hints of a removed member are lost with it. */
  #hintsVoidedAt: MonotonicMs | null;
  #epoch: Epoch;
  /** When this node adopted the first layout of the current rebalance. Null if it started during the rebalance. */
  #movingSince: MonotonicMs | null = null;
  #isMoving: boolean;
  #getFsckResults: FsckSource = () => ({ damaged: 0, lastRun: null });
  #listOutages: () => readonly DependencyOutage[] = () => [];
  #notices: NoticeSource | null = null;

  constructor(clock: Clock, components: Components) {
    this.#clock = clock;
    this.#components = components;
    const createCounter = (): ObjectCounter => new ObjectCounter({ ...components, clock });
    this.underReplicated = createCounter();
    this.#counters = { system: createCounter(), owned: createCounter(), degraded: createCounter() };
    this.#layoutAt = clock.monotonicNow();
    this.#hintsVoidedAt = this.#layoutAt;
    this.#epoch = components.store.node.layout()?.epoch ?? 0;
    this.#isMoving = components.store.node.layout()?.phase === 'moving';
  }

  onLayout({ phase, epoch, code }: Layout): void {
    this.#layoutAt = this.#clock.monotonicNow();
    // The successor of a stable layout keeps every member and replica, so it cannot lose a shard or a hint.
    const followsStable = !this.#isMoving && epoch === this.#epoch + 1;
    if (code === undefined || !followsStable) this.#hintsVoidedAt = this.#layoutAt;
    // A node that joins has never had hints.
    if (this.#epoch === 0 && phase === 'moving') this.#hintsVoidedAt = null;
    this.#epoch = epoch;
    if (!this.#isMoving) this.#movingSince = this.#layoutAt;
    this.#isMoving = phase === 'moving';
  }

  setFsckSource(getResults: FsckSource): void {
    this.#getFsckResults = getResults;
  }

  setOutageSource(listOutages: () => readonly DependencyOutage[]): void {
    this.#listOutages = listOutages;
  }

  setNoticeSource(notices: NoticeSource): void {
    this.#notices = notices;
  }

  /** @param startsSync - Starts an anti-entropy pass, after any that is running but began too early. */
  async report(startsSync: boolean): Promise<MemberReport> {
    const { member, repair, transfers, dials } = this.#components;
    const undialable = this.#listUndialable();
    for (const peer of undialable) dials?.redial(peer);
    const { antiEntropy } = repair;
    const requestedAt = this.#clock.monotonicNow();
    const isSyncPending = (): boolean => {
      const isDue = startsSync && (this.#syncedAt ?? -Infinity) < requestedAt;
      if (isDue && !antiEntropy.isAwaitingQuorum) antiEntropy.startAfterOutage(true);
      return isDue;
    };
    const isPending = (): boolean =>
      isSyncPending() ||
      undialable.some((peer) => dials?.isRedialing(peer)) ||
      // Only members are asked, so a node without a layout is about to adopt one.
      member.driver.current() === null ||
      (this.#isServing && this.#getFsckResults() === null);
    // On a busy node, each sleep takes much longer than requested.
    const hasTimeLeft = (): boolean => elapsedMs(requestedAt, this.#clock.monotonicNow()) < REPLY_WAIT_MS;
    while (!transfers.sleeper.isStopped && isPending() && hasTimeLeft()) await transfers.sleeper.wait(REPLY_POLL_MS);
    await this.#refreshCounts();
    const refresh = this.#notices?.refresh();
    if (refresh) await transfers.sleeper.withTimeout(refresh, NOTICE_WAIT_MS);
    return this.buildReport();
  }

  async #refreshCounts(): Promise<void> {
    const { member, transfers } = this.#components;
    const view = member.driver.current();
    if (view === null) return;
    const ranges = this.#findRangesToCount(view);
    const counts = COUNT_KINDS.flatMap((kind) => this.#counters[kind].refresh(ranges[kind]) ?? []);
    if (counts.length > 0) await transfers.sleeper.withTimeout(Promise.all(counts), COUNT_WAIT_MS);
  }

  buildReport(): MemberReport {
    const { store, member, repair, configuration, systemRecords } = this.#components;
    const view = member.driver.current();
    const { corruptCount, lostCount } = repair.getUnrepaired();
    const fsck = this.#isServing ? this.#getFsckResults() : null;
    const outages = this.#listOutages().map(formatOutageWarning);
    const notices = formatNotices(this.#notices?.get() ?? {});
    const unreachable = [...this.#listUndialable().map(({ nodeId }) => nodeId), ...(view?.unreachable ?? [])];
    return {
      nodeId: store.node.nodeId,
      isServing: this.#isServing,
      ...this.#describeSpace(),
      fileSystemId: store.space.view().fileSystemId ?? 0,
      storedBytes: store.totals().bodyBytes,
      isIndexFull: false,
      corruptCount,
      ...(store.hasIndexGap && { hasIndexGap: true, corruptCount: corruptCount + 1 }),
      ...this.#describeRepair(),
      isCatchingUp: repair.antiEntropy.followsOutage || systemRecords.isRestorePending() || fsck === null,
      ...(store.bodies.inventoryStatus && { inventory: store.bodies.inventoryStatus }),
      fsck: {
        damagedVersions: fsck?.damaged ?? 0,
        finishedAtMs: fsck?.lastRun ? Date.parse(fsck.lastRun.finishedAt) : 0,
      },
      unreachable: unreachable.slice(0, MAX_REPORT_LIST_LENGTH),
      hasKeyringFailure: configuration.hasKeyringFailure,
      hasSplitBrain: member.membership.fork !== null || this.#components.conflicts.conflict !== null,
      settingWarnings: [...outages, ...notices, ...configuration.listSettingWarnings()].slice(
        0,
        MAX_REPORT_LIST_LENGTH,
      ),
      clockSkewMs: Math.abs(this.#components.clockMonitor.skewMs),
      isClockAhead: this.#components.clockMonitor.skewMs > 0,
      lostCount,
      lostSample: sampleLostItems(this.#components.lostItems),
      stuckDeliveries: this.#components.countStuckDeliveries?.() ?? 0,
      bodies: this.#describeBodies(view),
      ...(view === null ? { gaps: [] } : { ...this.#describeGaps(view), details: this.#describeDetails(view) }),
    };
  }

  #describeSpace(): Pick<MemberReport, 'totalBytes' | 'freeBytes' | 'reserveBytes' | 'space' | 'isReserveExhausted'> {
    const { store } = this.#components;
    const { totalBytes, netFreeBytes, reserveBytes, netLevel, isStalled } = store.space.view();
    const space = isStalled ? 'read-only' : netLevel;
    return {
      totalBytes,
      freeBytes: netFreeBytes,
      reserveBytes,
      space,
      ...(store.space.isReserveExhausted && { isReserveExhausted: true }),
    };
  }

  readonly #isUp = (nodeId: NodeId): boolean =>
    nodeId === this.#components.store.node.nodeId ||
    this.#components.member.membership.memberLiveness(nodeId) === 'alive';

  #findRangesToCount({ layout, self }: ClusterView): Record<CountKind, readonly TokenRange[]> {
    const ringSize = getRingSize(layout.keyBits);
    return {
      system: [{ from: ((SYSTEM_POSITION + ringSize - 1) % ringSize) as Position, to: SYSTEM_POSITION }],
      // Until the cleanup is done, the store can also hold incoming and former ranges.
      owned: this.#components.repair.cleanup.isDone ? [] : filterRanges(layout, ({ old }) => old.includes(self)),
      degraded: findCountedRanges(layout, self, this.#isUp),
    };
  }

  #describeDetails(view: ClusterView): ReportDetails {
    const { store, repair, listDriveFaults } = this.#components;
    const { layout, self } = view;
    const { system, owned, degraded } = this.#findRangesToCount(view);
    const gained = repair.catchUp.findGainedRanges(self);
    // Users, buckets and the like would make the count exceed the objects that the operator knows.
    const systemRecords = this.#counters.system.getLast(system) ?? 0;
    const countsSystem = degraded.some(({ from, to }) => isInTokenRange(SYSTEM_POSITION, from, to));
    const lagging = this.#listOverdueHintTargets().filter(this.#isUp);
    const objects = repair.cleanup.isDone ? store.totals().objects : this.#counters.owned.estimate(owned);
    return {
      objects: Math.max(0, objects - systemRecords),
      degradedObjects: Math.max(0, this.#counters.degraded.estimate(degraded) - (countsSystem ? systemRecords : 0)),
      overdueHints: lagging.reduce((sum, nodeId) => sum + repair.hints.countForNode(nodeId), 0),
      rebuildShare: gained.size === 0 ? 0 : sumRebuildShare(layout, self, gained),
      rebuild: gained.size === 0 ? null : this.#describeRebuild(layout, self, gained),
      faults: listDriveFaults?.() ?? [],
      scrubSeconds: this.#components.scrub.view().projectedSeconds,
    };
  }

  #describeRebuild(layout: Layout, self: NodeId, gained: ReadonlySet<Position>): ReportDetails['rebuild'] {
    const { bytesLeft = 0, estimatedSeconds = null } = this.#components.repair.catchUp.progress() ?? {};
    const sumShare = (ranges: readonly ReplicaSets[]): number =>
      ranges.reduce((sum, sets) => sum + getRangeShare(sets, layout.keyBits), 0);
    const own = getAllReplicaSets(layout).filter(({ end, all }) => gained.has(end) || all.includes(self));
    const progress = sumShare(own.filter(({ end }) => !gained.has(end))) / sumShare(own) || 0;
    return { progress, bytesLeft, estimatedSeconds: estimatedSeconds === null ? null : Math.ceil(estimatedSeconds) };
  }

  #listOverdueHintTargets(): readonly NodeId[] {
    const { hints } = this.#components.repair;
    const now = this.#clock.wallNow();
    return hints.nodes().filter((id) => isBacklog(hints.countForNode(id), now - (hints.getOldestAt(id) ?? now)));
  }

  /** Lists the members that the failure detector takes for reachable, but to which a dial has failed. */
  #listUndialable(): readonly LayoutMember[] {
    const { member, dials } = this.#components;
    const view = member.driver.current();
    if (view === null || dials === null) return [];
    return view.layout.members.filter(
      (peer) => peer.nodeId !== view.self && !view.unreachable.has(peer.nodeId) && dials.hasFailedDial(peer),
    );
  }

  #describeGaps(view: ClusterView): Pick<MemberReport, 'gaps' | 'gapBitmap' | 'awaitsBody'> {
    const { store, repair, lostItems } = this.#components;
    const { layout, self } = view;
    const { keyBits } = layout;
    // No other member may be stopped on the assumption that this one has a key.
    if (store.hasIndexGap && layout.members.length > 1) return { gaps: [getWholeRingGap(keyBits)] };
    const damaged = repair.listDamagedKeys();
    // The repair queues are bounded, and are still filling after a restart.
    if (damaged === null || store.totals().missingShards > damaged.length + lostItems.count)
      return { gaps: [getWholeRingGap(keyBits)] };
    const awaited = this.#listOverdueBodies(view).filter((key) => lostItems.get(key) === null);
    const lacking = new Set(awaited.filter((key) => this.#mayLackBody(key)));
    const positions = [...damaged, ...lacking]
      .filter((key) => findReplicasOf(layout, key).old.includes(self))
      .map((key) => getKeyPosition(key, keyBits));
    // A majority has the full copies of a gained range, as it has every write.
    const gained = layout.code === undefined ? new Set() : repair.catchUp.findGainedRanges(self);
    const ranges = getAllReplicaSets(layout).filter(({ end, old }) => gained.has(end) && old.includes(self));
    const gaps = [
      ...positions.map((position) => ({ first: position, last: position })),
      ...ranges.flatMap(({ from, end }) => toGaps({ from, to: end }, keyBits)),
    ];
    // A write that this node has not accepted is no gap: its acknowledgment did not rely on this node.
    const isMissedWrite = (key: ObjectKey): boolean =>
      !lacking.has(key) && !gained.has(findReplicasOf(layout, key).end);
    const awaitsBody = repair.hasFailedDownloads || awaited.some(isMissedWrite);
    return { ...summarizeGaps(layout, self, gaps), ...(awaitsBody && { awaitsBody }) };
  }

  /** A report cannot wait for the disk, so it assumes the worst of an entry that has yet to be loaded. */
  #mayLackBody(key: ObjectKey): boolean {
    const { store } = this.#components;
    if (this.#loadingKeys.has(key)) return true;
    let mayLack = true;
    this.#loadingKeys.add(key);
    const check = (): void => {
      this.#loadingKeys.delete(key);
      const bodyId = store.registers.getSummary(key)?.bodyId ?? null;
      mayLack = bodyId !== null && !store.bodies.hasBody(key, bodyId);
    };
    store.registers.hold(key, check).catch(() => this.#loadingKeys.delete(key));
    return mayLack;
  }

  #describeBodies(view: ClusterView | null): BodyState {
    const { store, repair } = this.#components;
    const { fileBodies, missingShards } = store.totals();
    const isCoded = view?.layout.code !== undefined;
    const seconds = repair.catchUp.progress()?.estimatedSeconds ?? null;
    return {
      byCode: listBodyCounts(fileBodies, view?.layout.code?.dataShards ?? 1),
      pinnedBytes: store.unreferenced.pinnedBytes,
      // The counts overlap, for example while a corrupt shard is being rebuilt.
      missingShards: isCoded
        ? Math.max(missingShards, repair.getUnrepaired().missingBodyCount, this.#listOverdueBodies(view).length)
        : 0,
      rebuildShare: isCoded ? sumRebuildShare(view.layout, view.self, repair.catchUp.findGainedRanges(view.self)) : 0,
      rebuildSeconds: seconds === null ? null : Math.ceil(seconds),
      hasLostRepairs: this.#hasLostRepairs(),
    };
  }

  /** No other node tracks these: a replica that replies `body-downloading` gets no hint. */
  #listOverdueBodies({ layout, self }: ClusterView): readonly ObjectKey[] {
    const { transfers, replication } = this.#components;
    const now = this.#clock.monotonicNow();
    const listOverdue = (bodies: readonly AwaitedBody[], graceMs: number): readonly AwaitedBody[] =>
      bodies.filter(({ since }) => elapsedMs(since, now) > graceMs);
    const rebuilds = transfers.downloads.listAwaited().filter(({ body }) => (body.dataShards ?? 1) > 1);
    const overdue = [
      ...listOverdue(rebuilds, REBUILD_GRACE_MS),
      ...listOverdue(replication.listAwaitedBodies(), REPAIR_GRACE_MS),
    ];
    // A newcomer's shard is still on its predecessor, or else part of `rebuildShare`.
    const own = overdue.filter(({ key }) => findReplicasOf(layout, key).old.includes(self));
    return [...new Set(own.map(({ key }) => key))];
  }

  #hasLostRepairs(): boolean {
    const { repair } = this.#components;
    const since = this.#movingSince;
    const isLoss = (at: MonotonicMs | null): boolean => since === null || (at !== null && at >= since);
    return this.#isMoving && (isLoss(repair.hintLostAt) || isLoss(repair.getUnrepaired().overflowedAt));
  }

  /** An outage voids earlier passes, so that a collector asks for another. With a code, so does a full repair queue. */
  get #syncedAt(): MonotonicMs | null {
    const { member, repair } = this.#components;
    const { syncedAt, followsOutage } = repair.antiEntropy;
    if (followsOutage) return null;
    // A pass skips moving ranges, and one on a node that learns late of a rebalance's end would seem to follow it.
    if (member.driver.current()?.layout.code === undefined)
      return this.#isMoving || (syncedAt ?? -Infinity) < this.#layoutAt ? null : syncedAt;
    const { overflowedAt } = repair.getUnrepaired();
    return syncedAt !== null && overflowedAt !== null && overflowedAt >= syncedAt ? null : syncedAt;
  }

  get #isServing(): boolean {
    const { driver, confirmation } = this.#components.member;
    return driver.current() !== null && (driver.layoutBarrier() === null || confirmation.isConfirmed);
  }

  #describeRepair(): Pick<
    MemberReport,
    'overdueKeys' | 'overdueHintTargets' | 'syncAgeMs' | 'hintLossAgeMs' | 'rebalanceIdleMs'
  > {
    const { repair } = this.#components;
    const { catchUp } = repair;
    const keys = repair.getUnrepaired();
    const syncedAt = this.#syncedAt;
    const now = this.#clock.monotonicNow();
    const getAgeMs = (at: MonotonicMs): number => Math.round(elapsedMs(at, now));
    const targets = new Set([
      ...repair.listUnprotectedTargets(UNPROTECTED_WRITE_MS),
      ...this.#listOverdueHintTargets(),
    ]);
    return {
      overdueKeys: isBacklog(keys.pendingCount, keys.oldestAgeMs ?? 0) ? keys.pendingCount : 0,
      overdueHintTargets: [...targets].slice(0, MAX_REPORT_LIST_LENGTH),
      syncAgeMs: syncedAt === null ? null : getAgeMs(syncedAt),
      hintLossAgeMs: Math.min(
        ...[this.#hintsVoidedAt, repair.hintLostAt].map((at) => (at === null ? NEVER_MS : getAgeMs(at))),
      ),
      rebalanceIdleMs: Math.min(getAgeMs(this.#layoutAt), getAgeMs(catchUp.progressedAt ?? this.#layoutAt)),
    };
  }
}

function isBacklog(count: number, ageMs: number): boolean {
  return count > REPAIR_GRACE_KEYS || ageMs > REPAIR_GRACE_MS;
}

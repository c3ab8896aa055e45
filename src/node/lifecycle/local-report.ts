/** Builds this node's status report, from which every node derives the cluster's health. Source: protocol#health. */
import type { FsckResultsJson } from '../../common/domain/api-types.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { SystemRecords } from '../../kv/repair/system/system-records.ts';
import { MAX_REPORT_LIST_LENGTH } from '../../rpc/protocol/health-messages.ts';
import type { MemberReport } from '../../rpc/protocol/message.ts';
import type { LocalStore } from '../../storage/local-store.ts';
import { sampleLostItems } from '../status/lost-item-pages.ts';
import type { ConfigurationCheck } from './configuration-check.ts';
import type { NodeCore } from './node-core.ts';

interface Components extends Pick<NodeCore, 'member' | 'clockMonitor' | 'lostItems' | 'repair' | 'transfers'> {
  readonly store: LocalStore;
  readonly systemRecords: SystemRecords;
  readonly configuration: ConfigurationCheck;
  readonly countStuckDeliveries?: (() => number) | undefined;
}

/** Returns the stored results of `dht fsck`, or null until it has read them. */
export type FsckSource = () => Pick<FsckResultsJson, 'damaged' | 'lastRun'> | null;

/** Hints and key repairs also arise under normal load, but then they are few and complete well within this time. */
const REPAIR_GRACE_MS = 5_000;
const REPAIR_GRACE_KEYS = 1_000;
/** How long a reply waits for a requested anti-entropy pass or the first read of the fsck results. Both are quick. */
const REPLY_WAIT_MS = 500;
const REPLY_POLL_MS = 20;

export class LocalReporter {
  readonly #clock: Clock;
  readonly #components: Components;
  /** When this node started or last adopted a layout. The hints of a removed member are lost with it. */
  #layoutAt: MonotonicMs;
  #getFsckResults: FsckSource = () => ({ damaged: 0, lastRun: null });

  constructor(clock: Clock, components: Components) {
    this.#clock = clock;
    this.#components = components;
    this.#layoutAt = clock.monotonicNow();
  }

  onLayout(): void {
    this.#layoutAt = this.#clock.monotonicNow();
  }

  setFsckSource(getResults: FsckSource): void {
    this.#getFsckResults = getResults;
  }

  /** @param startsSync - Starts an anti-entropy pass, unless one is already running after an outage. */
  async report(startsSync: boolean): Promise<MemberReport> {
    const { repair, transfers } = this.#components;
    if (startsSync && repair.antiEntropy.progress() === null) repair.antiEntropy.startAfterOutage();
    const isPending = (): boolean =>
      (startsSync && repair.antiEntropy.progress() !== null) || (this.#isServing && this.#getFsckResults() === null);
    for (let waitedMs = 0; waitedMs < REPLY_WAIT_MS && isPending(); waitedMs += REPLY_POLL_MS)
      await transfers.sleeper.wait(REPLY_POLL_MS);
    return this.buildReport();
  }

  buildReport(): MemberReport {
    const { store, member, repair, configuration, systemRecords } = this.#components;
    const { totalBytes, freeBytes, level, isStalled } = store.spaceView();
    const view = member.driver.current();
    const fsck = this.#isServing ? this.#getFsckResults() : null;
    return {
      nodeId: store.nodeId,
      isServing: this.#isServing,
      totalBytes,
      freeBytes,
      storedBytes: store.totals().bodyBytes,
      space: isStalled ? 'read-only' : level,
      isIndexFull: store.indexMemory().isFull,
      corruptCount: repair.corruptions.pendingCount,
      ...this.#describeRepair(),
      isCatchingUp: repair.antiEntropy.progress() !== null || systemRecords.isRestorePending() || fsck === null,
      fsck: {
        damagedVersions: fsck?.damaged ?? 0,
        finishedAtMs: fsck?.lastRun ? Date.parse(fsck.lastRun.finishedAt) : 0,
      },
      unreachable: [...(view?.unreachable ?? [])].slice(0, MAX_REPORT_LIST_LENGTH),
      hasKeyringFailure: configuration.hasKeyringFailure,
      hasSplitBrain: member.membership.fork !== null,
      settingWarnings: configuration.listSettingWarnings().slice(0, MAX_REPORT_LIST_LENGTH),
      extension: {
        clockSkewMs: Math.abs(this.#components.clockMonitor.skewMs),
        isClockAhead: this.#components.clockMonitor.skewMs > 0,
        lostCount: this.#components.lostItems.count,
        lostSample: sampleLostItems(this.#components.lostItems),
        stuckDeliveries: this.#components.countStuckDeliveries?.() ?? 0,
      },
    };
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
    const { keys, hints, antiEntropy, catchUp } = repair;
    const now = this.#clock.monotonicNow();
    const getAgeMs = (at: MonotonicMs): number => Math.round(elapsedMs(at, now));
    const isBacklog = (count: number, ageMs: number): boolean => count > REPAIR_GRACE_KEYS || ageMs > REPAIR_GRACE_MS;
    const wallNow = this.#clock.wallNow();
    return {
      overdueKeys: isBacklog(keys.pendingCount, keys.oldestAgeMs ?? 0) ? keys.pendingCount : 0,
      overdueHintTargets: hints
        .nodes()
        .filter((nodeId) => isBacklog(hints.countForNode(nodeId), wallNow - (hints.getOldestAt(nodeId) ?? wallNow)))
        .slice(0, MAX_REPORT_LIST_LENGTH),
      syncAgeMs: antiEntropy.syncedAt === null ? null : getAgeMs(antiEntropy.syncedAt),
      hintLossAgeMs: Math.min(getAgeMs(this.#layoutAt), getAgeMs(repair.hintLostAt ?? this.#layoutAt)),
      rebalanceIdleMs: Math.min(getAgeMs(this.#layoutAt), getAgeMs(catchUp.progressedAt ?? this.#layoutAt)),
    };
  }
}

/** Builds this node's status report, from which every node derives the cluster's health. Source: protocol#health. */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { SystemRecords } from '../../kv/repair/system/system-records.ts';
import { MAX_REPORT_LIST_LENGTH } from '../../rpc/protocol/health-messages.ts';
import type { MemberReport } from '../../rpc/protocol/message.ts';
import type { LocalStore } from '../../storage/local-store.ts';
import type { ConfigurationCheck } from './configuration-check.ts';
import type { NodeCore } from './node-core.ts';

interface Components extends Pick<NodeCore, 'member' | 'repair' | 'transfers'> {
  readonly store: LocalStore;
  readonly systemRecords: SystemRecords;
  readonly configuration: ConfigurationCheck;
}

/** Hints and key repairs also arise under normal load, but then they are few and complete well within this time. */
const REPAIR_GRACE_MS = 5_000;
const REPAIR_GRACE_KEYS = 1_000;
/** How long a reply waits for a requested anti-entropy pass. Between identical replicas, it takes milliseconds. */
const SYNC_WAIT_MS = 500;
const SYNC_POLL_MS = 20;

export class LocalReporter {
  readonly #clock: Clock;
  readonly #components: Components;
  /** When this node started or last adopted a layout. The hints of a removed member are lost with it. */
  #layoutAt: MonotonicMs;

  constructor(clock: Clock, components: Components) {
    this.#clock = clock;
    this.#components = components;
    this.#layoutAt = clock.monotonicNow();
  }

  onLayout(): void {
    this.#layoutAt = this.#clock.monotonicNow();
  }

  async report(startsSync: boolean): Promise<MemberReport> {
    if (startsSync) await this.#sync();
    return this.buildReport();
  }

  /** Runs an anti-entropy pass, unless one is already running after an outage, and waits briefly for it. */
  async #sync(): Promise<void> {
    const { repair, transfers } = this.#components;
    if (repair.antiEntropy.progress() === null) repair.antiEntropy.startAfterOutage();
    for (let waitedMs = 0; waitedMs < SYNC_WAIT_MS && repair.antiEntropy.progress() !== null; waitedMs += SYNC_POLL_MS)
      await transfers.sleeper.wait(SYNC_POLL_MS);
  }

  buildReport(): MemberReport {
    const { store, member, repair, configuration } = this.#components;
    const { totalBytes, freeBytes, level, isStalled } = store.spaceView();
    const view = member.driver.current();
    return {
      nodeId: store.nodeId,
      isServing: view !== null && (member.driver.layoutBarrier() === null || member.confirmation.isConfirmed),
      totalBytes,
      freeBytes,
      storedBytes: store.totals().bodyBytes,
      space: isStalled ? 'read-only' : level,
      isIndexFull: store.indexMemory().isFull,
      corruptCount: repair.corruptions.pendingCount,
      ...this.#describeRepair(),
      unreachable: [...(view?.unreachable ?? [])].slice(0, MAX_REPORT_LIST_LENGTH),
      hasKeyringFailure: configuration.hasKeyringFailure,
      hasSplitBrain: member.membership.fork !== null,
      settingWarnings: configuration.listSettingWarnings().slice(0, MAX_REPORT_LIST_LENGTH),
    };
  }

  #describeRepair(): Pick<
    MemberReport,
    'overdueKeys' | 'isCatchingUp' | 'overdueHintTargets' | 'syncAgeMs' | 'hintLossAgeMs' | 'rebalanceIdleMs'
  > {
    const { repair, systemRecords } = this.#components;
    const { keys, hints, antiEntropy, catchUp } = repair;
    const now = this.#clock.monotonicNow();
    const getAgeMs = (at: MonotonicMs): number => Math.round(elapsedMs(at, now));
    const isBacklog = (count: number, ageMs: number): boolean => count > REPAIR_GRACE_KEYS || ageMs > REPAIR_GRACE_MS;
    const wallNow = this.#clock.wallNow();
    return {
      overdueKeys: isBacklog(keys.pendingCount, keys.oldestAgeMs ?? 0) ? keys.pendingCount : 0,
      isCatchingUp: antiEntropy.progress() !== null || systemRecords.isRestorePending(),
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

import { EMPTY_UPDATE } from '../../../cluster/layout/layout-update.ts';
import { SOLE_MEMBER_TICK_MS } from '../../../cluster/membership/membership-options.ts';
import { isFarAhead } from '../../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import { acceptsRepairs, computeByteLevel, MIN_RESERVE_BYTES } from '../../../common/domain/drives/space-level.ts';
import { alignDelay, type Timer } from '../../../common/ports/clock.ts';
import { NO_CONFIRMED_TIME } from '../../../common/ports/cluster-time.ts';
import type { DiskHealth } from '../../../rpc/protocol/message.ts';
import { EMPTY_CLUSTER_SNAPSHOT, diffSnapshots, type ClusterSnapshot } from '../../status/events/ring-events.ts';
import { narrowIfRecoded } from '../administration/narrowing.ts';
import type { NodeComponents } from '../node-assembly.ts';
import type { NodeContext } from '../node-context.ts';
import type { NodeCounters } from '../metrics/node-counters.ts';
import type { JoinAndLayoutMetrics } from '../metrics/join-and-layout-metrics.ts';
import type { IndexGapMonitor } from './index-gap-monitor.ts';
import type { StatusReporter } from './status-reporter.ts';

const TICK_INTERVAL_MS = 1_000;

/**
 * Runs the node's periodic tasks: adjusts the background rate limit, resends member removal requests, samples disk
 * usage, starts anti-entropy after an outage, drives conversions, publishes cluster events, and reports local health
 * for gossip.
 */
export class NodeMonitor {
  readonly #node: NodeContext;
  readonly #status: StatusReporter;
  readonly #counters: NodeCounters;
  readonly #layoutMetrics: JoinAndLayoutMetrics;
  readonly #indexGaps: IndexGapMonitor;
  #snapshot: ClusterSnapshot = EMPTY_CLUSTER_SNAPSHOT;
  #timer: Timer | null = null;
  #lastTickAt: MonotonicMs;
  #lastRunAt: MonotonicMs;
  #intervalMs = TICK_INTERVAL_MS;
  #wasPartitioned = false;
  #wasFull = false;

  constructor(
    node: NodeContext,
    status: StatusReporter,
    counters: NodeCounters,
    layoutMetrics: JoinAndLayoutMetrics,
    indexGaps: IndexGapMonitor,
  ) {
    this.#node = node;
    this.#status = status;
    this.#counters = counters;
    this.#layoutMetrics = layoutMetrics;
    this.#indexGaps = indexGaps;
    this.#lastTickAt = node.deps.clock.monotonicNow();
    this.#lastRunAt = this.#lastTickAt;
  }

  start(): void {
    this.#lastTickAt = this.#node.deps.clock.monotonicNow();
    this.#endEpochIfBallotsAreAhead();
    this.#scheduleTick();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  /** Ends the long interval of an idle sole member. */
  onLayout(): void {
    if (this.#timer === null || this.#intervalMs === TICK_INTERVAL_MS) return;
    this.#timer.cancel();
    this.#lastTickAt = this.#node.deps.clock.monotonicNow();
    this.#scheduleTick();
  }

  /** Takes a cluster snapshot and publishes the changes since the previous one as events. */
  publishChanges(): void {
    if (this.#status.state().state === 'serving') this.#layoutMetrics.recordReady();
    const layout = this.#components.member.driver.current()?.layout ?? null;
    // `comparisonsLeft` is the API's field name for pending anti-entropy comparisons.
    const { underReplicatedObjects, comparisonsLeft } = this.#status.getRepairView();
    const snapshot: ClusterSnapshot = {
      layout,
      liveness: new Map(layout?.members.map(({ nodeId }) => [nodeId, this.#status.liveness(nodeId)])),
      unrepaired: underReplicatedObjects + comparisonsLeft,
    };
    const isUp = (nodeId: NodeId): boolean => snapshot.liveness.get(nodeId) === 'alive';
    this.#counters.underReplicationTimer.sample(
      { self: this.#components.store.node.nodeId, layout, isUp, underReplicatedObjects },
      this.#lastTickAt,
    );
    const previous = this.#snapshot;
    this.#snapshot = snapshot;
    for (const change of diffSnapshots(previous, snapshot))
      this.#components.eventLog.add(change, this.#node.deps.clock.wallNow());
  }

  #scheduleTick(intervalMs = TICK_INTERVAL_MS): void {
    this.#intervalMs = intervalMs;
    const { clock } = this.#node.deps;
    this.#timer = clock.after(alignDelay(clock, intervalMs), () => {
      this.#tick();
    });
  }

  #tick(): void {
    const { clock } = this.#node.deps;
    const now = clock.monotonicNow();
    const wasProcessPaused = elapsedMs(this.#lastTickAt, now) > this.#intervalMs + this.#node.options.tuning.stallMs;
    this.#lastTickAt = now;
    const slowdown = this.#components.transfers.rate.adjust(
      this.#components.member.membership.getNeighborSlowdown(now),
    );
    if (!wasProcessPaused && this.#canSkipTasks(now)) return this.#scheduleTick();
    this.#lastRunAt = now;
    this.#components.history.sampleIfDue();
    this.#components.configuration.logNewProblems();
    const view = this.#components.member.driver.current();
    const isPartitioned = view !== null && view.unreachable.size >= view.layout.members.length / 2;
    // After a process pause or a healed partition, this node may have missed writes.
    if (wasProcessPaused || (this.#wasPartitioned && !isPartitioned))
      this.#components.repair.antiEntropy.startAfterOutage();
    this.#wasPartitioned = isPartitioned;
    this.#retryRepairsIfSpaceFreed();
    this.#endEpochIfBallotsAreAhead();
    this.#components.recoder.runIfDue();
    this.#indexGaps.checkIfDue(now);
    this.#components.profileUpgrade?.storeIfAgreed(this.#components.member.driver, this.#components.caller);
    void narrowIfRecoded(this.#components.member.driver, this.#components.collector);
    this.publishChanges();
    const isAlone = view?.layout.members.length === 1;
    const disk = this.#getDiskHealth();
    const isBusy = !this.#components.transfers.rate.isIdle;
    this.#components.member.driver.dispatch({ kind: 'health', slowdown, disk, isBusy });
    const isIdle = isAlone && !isBusy && disk.space === 'ample' && !disk.isDiskSlow;
    this.#scheduleTick(isIdle ? SOLE_MEMBER_TICK_MS : TICK_INTERVAL_MS);
  }

  /** On a quiet host, the tasks run as seldom as on a sole member. The ticks in between only check for news. */
  #canSkipTasks(now: MonotonicMs): boolean {
    const { member, transfers, diskMonitor } = this.#components;
    if (elapsedMs(this.#lastRunAt, now) >= SOLE_MEMBER_TICK_MS) return false;
    return member.driver.isQuietSince(this.#lastRunAt) && transfers.rate.isIdle && !diskMonitor.isSlow;
  }

  /**
   * A clock that was ahead leaves promises that force later ballots ahead too. They cannot be lowered, but any ballot
   * of the next epoch outranks them. Source: protocol#time.
   */
  #endEpochIfBallotsAreAhead(): void {
    const { member, store, repair, clockMonitor } = this.#components;
    const layout = member.driver.current()?.layout;
    if (layout?.voters.includes(store.node.nodeId) !== true || clockMonitor.getConfirmed() === NO_CONFIRMED_TIME)
      return;
    const { epoch } = layout;
    const ceiling = store.registers.recoveredPromiseCeiling;
    const isCeilingAhead = ceiling.epoch === epoch && isFarAhead(ceiling, clockMonitor.getTimestamp());
    if (isCeilingAhead || repair.tombstoneGc.blockedEpoch === epoch)
      member.driver.dispatch({ kind: 'update', epoch, update: { ...EMPTY_UPDATE, isForced: true } });
  }

  /** Repairs that failed for lack of space have backed off for up to ten minutes. */
  #retryRepairsIfSpaceFreed(): void {
    const { store, repair } = this.#components;
    const isFull = !acceptsRepairs(store.space.view().level);
    if (this.#wasFull && !isFull) repair.onSpaceAvailable();
    this.#wasFull = isFull;
  }

  #getDiskHealth(): DiskHealth {
    const { totalBytes, netFreeBytes, netLevel, lastRejection } = this.#components.store.space.view();
    // On a small volume, body files have a higher floor than the reserve.
    const fileLevel = computeByteLevel({ totalBytes, freeBytes: netFreeBytes, reserveBytes: MIN_RESERVE_BYTES });
    return {
      diskUsed: totalBytes === 0 ? 0 : 1 - netFreeBytes / totalBytes,
      // Peers delete the parts of deleted objects early for a node that is low (download-probe.ts).
      space: netLevel === 'ample' && (fileLevel !== 'ample' || lastRejection !== null) ? 'low' : netLevel,
      isDiskSlow: this.#components.diskMonitor.isSlow,
    };
  }

  get #components(): NodeComponents {
    return this.#node.getComponents();
  }
}

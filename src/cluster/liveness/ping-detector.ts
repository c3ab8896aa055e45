/**
 * Direct failure detection for the neighbors that this node pings.
 *
 * Each target is pinged once per period. After two consecutive misses, other nodes probe the target indirectly. After
 * three, this node treats the target as unreachable. If an indirect probe succeeds, only the link is faulty and nothing
 * is gossiped. Otherwise the target becomes a suspect.
 *
 * This class does no I/O: the caller sends pings and reports the results. Pings that were in flight while this process
 * was stalled are ignored. Cost: O(1) per event and O(targets) per tick; there are typically three targets. Source:
 * [SWIM] "SWIM Failure Detector".
 */
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';

export interface PingDetectorOptions {
  readonly periodMs: number;
  /** Consecutive misses after which a node is unreachable. */
  readonly missesMax: number;
  /** Consecutive misses before indirect probing, which repeats every `missesMax` further misses. */
  readonly probeAfterMisses: number;
}

/**
 * `up`: fewer than `missesMax` misses. `indirectly-reachable`: direct pings fail but an indirect probe succeeded.
 * `unconfirmed`: indirect probes are pending. `unresponsive`: direct pings and indirect probes both failed.
 */
export type PingStatus = 'up' | 'indirectly-reachable' | 'unconfirmed' | 'unresponsive';

/** Timers can fire slightly early. A ping due within this margin is sent now instead of on the next tick. */
const TIMER_SLACK_MS = 5;

interface TargetState {
  lastPingAt: MonotonicMs | null;
  isPingInFlight: boolean;
  misses: number;
  /** The latest indirect probe round. Results of older rounds are ignored. */
  probeRound: number;
  probe: 'none' | 'pending' | 'acked' | 'failed';
}

export class PingDetector {
  readonly #options: PingDetectorOptions;
  readonly #targets = new Map<NodeId, TargetState>();
  /** When this process last stalled. A missed ping that was sent before that time is not counted. */
  #lastStallAt: MonotonicMs | null = null;

  constructor(options: PingDetectorOptions) {
    this.#options = options;
  }

  /** Replaces the set of monitored nodes, keeping the state of those that remain. */
  setTargets(targets: readonly NodeId[]): void {
    const targetIds = new Set(targets);
    for (const id of this.#targets.keys()) if (!targetIds.has(id)) this.#targets.delete(id);
    for (const id of targets) {
      if (!this.#targets.has(id)) {
        this.#targets.set(id, { lastPingAt: null, isPingInFlight: false, misses: 0, probeRound: 0, probe: 'none' });
      }
    }
  }

  /**
   * Returns the nodes to ping now and marks them as pinged. When one ping is due, every node that is at least halfway
   * through its period is pinged too, so that an idle process wakes up less often.
   *
   * @param earlyMs - Pings that become due within this time count as due.
   */
  takeDueTargets(now: MonotonicMs, earlyMs = 0): readonly NodeId[] {
    const getMsSinceLastPing = ({ lastPingAt }: TargetState): number =>
      lastPingAt === null ? Infinity : elapsedMs(lastPingAt, now) + earlyMs;
    const idleTargets = [...this.#targets].filter(([, target]) => !target.isPingInFlight);
    const { periodMs } = this.#options;
    if (!idleTargets.some(([, target]) => getMsSinceLastPing(target) >= periodMs - TIMER_SLACK_MS)) return [];
    const dueTargets = idleTargets.filter(([, target]) => getMsSinceLastPing(target) >= periodMs / 2);
    for (const [, target] of dueTargets) {
      target.lastPingAt = now;
      target.isPingInFlight = true;
    }
    return dueTargets.map(([id]) => id);
  }

  /** Milliseconds until the next ping is due. */
  getMsUntilNextPing(now: MonotonicMs): number {
    const { periodMs } = this.#options;
    let dueMs = periodMs;
    for (const { lastPingAt } of this.#targets.values())
      dueMs = Math.min(dueMs, lastPingAt === null ? 0 : periodMs - elapsedMs(lastPingAt, now));
    return Math.max(0, dueMs);
  }

  recordAck(id: NodeId): void {
    const target = this.#targets.get(id);
    if (target === undefined) return;
    target.isPingInFlight = false;
    target.misses = 0;
    target.probe = 'none';
  }

  /** Records a missed ping. Returns the number of the indirect probe round to start, or null. */
  recordMiss(id: NodeId, sentAt: MonotonicMs): number | null {
    const target = this.#targets.get(id);
    if (target === undefined || target.lastPingAt !== sentAt) return null;
    target.isPingInFlight = false;
    if (this.#lastStallAt !== null && sentAt < this.#lastStallAt) return null;
    target.misses += 1;
    return this.#startProbeIfDue(target);
  }

  #startProbeIfDue(target: TargetState): number | null {
    const extraMisses = target.misses - this.#options.probeAfterMisses;
    if (extraMisses < 0 || extraMisses % this.#options.missesMax !== 0) return null;
    target.probeRound += 1;
    if (target.probe !== 'acked') target.probe = 'pending';
    return target.probeRound;
  }

  /**
   * Counts the pings that a node would have missed during `silentMs`, had they been sent. The last miss is always that
   * of a new ping, which becomes due now. Returns the number of the indirect probe round to start, or null.
   */
  recordSilence(id: NodeId, silentMs: number): number | null {
    const { periodMs, probeAfterMisses } = this.#options;
    const target = this.#targets.get(id);
    const misses = Math.min(probeAfterMisses, Math.floor(silentMs / periodMs));
    if (target === undefined || misses <= target.misses) return null;
    target.misses = misses;
    target.lastPingAt = null;
    target.isPingInFlight = false;
    return this.#startProbeIfDue(target);
  }

  /** Records the result of an indirect probe round. */
  recordProbeResult(id: NodeId, round: number, isReachable: boolean): void {
    const target = this.#targets.get(id);
    if (target === undefined || target.probeRound !== round || target.misses === 0) return;
    target.probe = isReachable ? 'acked' : 'failed';
  }

  /** Resets a node that restarted. Earlier misses and pings in flight refer to its previous process. */
  recordRestart(id: NodeId): void {
    const target = this.#targets.get(id);
    if (target !== undefined)
      this.#targets.set(id, { ...target, lastPingAt: null, isPingInFlight: false, misses: 0, probe: 'none' });
  }

  /**
   * Discards indirect probe failures after the target refutes a suspicion. The target still counts as unreachable until
   * it acks a ping, and it is suspected again only if new probes fail.
   */
  recordRefutation(id: NodeId): void {
    const target = this.#targets.get(id);
    if (target === undefined || target.probe === 'none' || target.probe === 'acked') return;
    target.probe = 'none';
    target.probeRound += 1;
  }

  /** Invalidates the pings in flight after a local stall. */
  recordStall(now: MonotonicMs): void {
    this.#lastStallAt = now;
  }

  getStatus(id: NodeId): PingStatus {
    const target = this.#targets.get(id);
    if (target === undefined || target.misses < this.#options.missesMax) return 'up';
    switch (target.probe) {
      case 'acked':
        return 'indirectly-reachable';
      case 'failed':
        return 'unresponsive';
      case 'none':
      case 'pending':
        return 'unconfirmed';
    }
  }

  /** Returns the number of consecutive misses, or 0 for an unmonitored node. */
  getMissCount(id: NodeId): number {
    return this.#targets.get(id)?.misses ?? 0;
  }

  /** The monitored nodes, in the order they were added. */
  get targetIds(): readonly NodeId[] {
    return [...this.#targets.keys()];
  }
}

/**
 * Estimates how long each member takes to supply a cell, and limits hedged requests. Both are relative to the other
 * members, because hedging only adds load if all of them are slow. Source:
 * docs/internals/erasure-coding/reads.md#slow-nodes; [TailAtScale] "Hedged requests", "Latency-induced probation".
 */
import type { NodeId } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Clock } from '../../../common/ports/clock.ts';

interface Estimate {
  /** Null until the first reply. */
  latencyMs: number | null;
  /** A request has been hedged, and no reply has arrived since. */
  isOverdue: boolean;
  sampledAt: MonotonicMs;
  /** When the estimate was last updated, or a request was sent in order to update it. */
  checkedAt: MonotonicMs;
}

interface Summary {
  readonly at: MonotonicMs;
  readonly hedgeDelayMs: number;
  readonly slow: ReadonlyMap<NodeId, number>;
  readonly verySlow: ReadonlyMap<NodeId, number>;
}

const SMOOTHING = 0.25;
/** A slow member is measured this often. A sample replaces an estimate of this age. */
const REFRESH_MS = 1000;
const EXPIRY_MS = 60_000;
/** A member is slow if it takes more than `SLOW_FACTOR` times the median, plus a few seeks. */
const SLOW_FACTOR = 3;
const SLOW_MARGIN_MS = 50;
/** The queues of saturated disks differ by more than `SLOW_FACTOR`, and additional reads would lengthen all of them. */
const VERY_SLOW_FACTOR = 12;
/** Longer than the hedge delay for records, because a cell queues behind the reader's own read-ahead. */
const MIN_HEDGE_DELAY_MS = 200;
/** Stays below 10% even with the burst, which every node spends at once when the disks become saturated. */
const HEDGES_PER_READ = 0.04;
const HEDGE_BURST = 4;

export class PeerLatencies {
  readonly #clock: Clock;
  readonly #estimates = new Map<NodeId, Estimate>();
  #hedgeTokens = HEDGE_BURST;
  /** Null if an estimate has changed since. */
  #summary: Summary | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get canHedge(): boolean {
    return this.#hedgeTokens >= 1;
  }

  getHedgeDelayMs(): number {
    return this.#summarize().hedgeDelayMs;
  }

  /**
   * Returns the slow members with their latency in milliseconds, which is infinite while a request is overdue.
   *
   * @param addsReads - Whether avoiding a member takes more reads than asking it.
   */
  listSlow(addsReads = false): ReadonlyMap<NodeId, number> {
    return addsReads ? this.#summarize().verySlow : this.#summarize().slow;
  }

  /** @param isProbe - A probe reads no data, and so can only show that the estimate is too low. */
  recordReply(nodeId: NodeId, latencyMs: number, isProbe: boolean): void {
    const now = this.#clock.monotonicNow();
    if (!isProbe) this.#hedgeTokens = Math.min(HEDGE_BURST, this.#hedgeTokens + HEDGES_PER_READ);
    else if (latencyMs <= Math.max(SLOW_MARGIN_MS, this.#estimates.get(nodeId)?.latencyMs ?? 0)) return;
    const estimate = this.#update(nodeId, now);
    const previousMs = elapsedMs(estimate.sampledAt, now) < REFRESH_MS ? (estimate.latencyMs ?? latencyMs) : latencyMs;
    estimate.latencyMs = previousMs + SMOOTHING * (latencyMs - previousMs);
    estimate.isOverdue = false;
    estimate.sampledAt = now;
  }

  recordOverdue(nodeId: NodeId): void {
    this.#update(nodeId, this.#clock.monotonicNow()).isOverdue = true;
  }

  recordHedges(count: number): void {
    this.#hedgeTokens = Math.max(-HEDGE_BURST, this.#hedgeTokens - count * (1 + HEDGES_PER_READ));
  }

  /** Whether to send a slow member a request that no reader waits for. If so, it counts as a hedge. */
  tryRefresh(nodeId: NodeId): boolean {
    const now = this.#clock.monotonicNow();
    const estimate = this.#estimates.get(nodeId);
    if (estimate === undefined || elapsedMs(estimate.checkedAt, now) < REFRESH_MS || !this.canHedge) return false;
    estimate.checkedAt = now;
    this.recordHedges(1);
    return true;
  }

  #update(nodeId: NodeId, now: MonotonicMs): Estimate {
    const estimate = this.#estimates.get(nodeId) ?? {
      latencyMs: null,
      isOverdue: false,
      sampledAt: now,
      checkedAt: now,
    };
    estimate.checkedAt = now;
    this.#estimates.set(nodeId, estimate);
    this.#summary = null;
    return estimate;
  }

  /** Also removes the expired estimates. */
  #summarize(): Summary {
    const now = this.#clock.monotonicNow();
    if (this.#summary !== null && elapsedMs(this.#summary.at, now) < REFRESH_MS) return this.#summary;
    for (const [nodeId, { checkedAt }] of this.#estimates)
      if (elapsedMs(checkedAt, now) >= EXPIRY_MS) this.#estimates.delete(nodeId);
    // The estimates of unused members date from another load. A comparison needs two.
    const latencies = [...this.#estimates.values()]
      .filter(({ latencyMs }) => latencyMs !== null)
      .sort((a, b) => b.sampledAt - a.sampledAt)
      .filter(({ sampledAt }, i) => i < 2 || elapsedMs(sampledAt, now) < REFRESH_MS)
      .map(({ latencyMs }) => latencyMs ?? 0);
    latencies.sort((a, b) => a - b);
    const getQuantileMs = (share: number): number => latencies[Math.floor(share * (latencies.length - 1))] ?? 0;
    const listAbove = (baseMs: number): ReadonlyMap<NodeId, number> => {
      const slow = new Map<NodeId, number>();
      for (const [nodeId, { latencyMs, isOverdue }] of this.#estimates) {
        const ms = isOverdue ? Infinity : (latencyMs ?? 0);
        if (ms > baseMs + SLOW_MARGIN_MS) slow.set(nodeId, ms);
      }
      return slow;
    };
    // Whatever adds reads depends on the upper quartile, which is high as soon as several disks are saturated.
    return (this.#summary = {
      at: now,
      hedgeDelayMs: Math.max(MIN_HEDGE_DELAY_MS, SLOW_FACTOR * getQuantileMs(0.75)),
      slow: listAbove(SLOW_FACTOR * getQuantileMs(0.5)),
      verySlow: listAbove(VERY_SLOW_FACTOR * getQuantileMs(0.75)),
    });
  }
}

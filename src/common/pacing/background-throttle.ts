/**
 * Throttles incoming and outgoing background transfers. They run at full speed while client latency is at its baseline,
 * and otherwise slow down to keep the latency below twice the baseline. "Slowdown" is the relative increase in latency
 * over the baseline. A joining node has no clients yet but streams from nodes that do, so the receive rate also
 * responds to the slowdown on neighboring nodes.
 * Source: protocol#repair.
 */
import { BytePacer, type BytePacerOptions } from './byte-pacer.ts';
import { LatencyMonitor, type LatencyMonitorOptions } from './latency-monitor.ts';
import type { Sleeper } from './sleeper.ts';
import { RateLimit } from './rate-limit.ts';

export type ClientOperation = 'read' | 'write';

export interface BackgroundRateOptions {
  /** Applied separately to receiving and sending. */
  readonly pacing: BytePacerOptions & {
    /** Maximum delay per chunk. Must be well below the timeout of the call that waits for it. */
    readonly waitMsMax: number;
  };
  readonly clientLatency: LatencyMonitorOptions;
}

export class BackgroundThrottle {
  readonly #receiving: RateLimit;
  readonly #sending: RateLimit;
  /** Tracked separately, because a combined median would jump when the read/write mix changes. */
  readonly #latencyMonitors: Readonly<Record<ClientOperation, LatencyMonitor>>;
  #slowdown = 0;

  constructor(sleeper: Sleeper, { pacing, clientLatency }: BackgroundRateOptions) {
    const createLimit = (): RateLimit =>
      new RateLimit(new BytePacer(pacing, sleeper.clock.monotonicNow()), sleeper, pacing.waitMsMax);
    this.#receiving = createLimit();
    this.#sending = createLimit();
    this.#latencyMonitors = { read: new LatencyMonitor(clientLatency), write: new LatencyMonitor(clientLatency) };
  }

  /** The current receive rate limit. */
  get bytesPerSecond(): number {
    return this.#receiving.rate;
  }

  /** Whether there are too few client requests to measure a slowdown. Until then, `adjust` may be called less often. */
  get isIdle(): boolean {
    return !this.#latencyMonitors.read.hasSteadyTraffic && !this.#latencyMonitors.write.hasSteadyTraffic;
  }

  /** Call after receiving a chunk. Resolves when the next one may be requested. */
  readonly throttleReceive = (bytes: number): Promise<void> => this.#receiving.spend(bytes);

  /** Call before sending a chunk. Resolves when it may be sent. */
  readonly throttleSend = (bytes: number): Promise<void> => this.#sending.spend(bytes);

  recordClientLatency(operation: ClientOperation, durationMs: number): void {
    this.#latencyMonitors[operation].add(durationMs);
  }

  /**
   * Adjusts the rates. Call once per second.
   *
   * @param neighborSlowdown - The highest slowdown among the neighbors.
   * @returns This node's own slowdown.
   */
  adjust(neighborSlowdown: number): number {
    const slowdowns = [this.#latencyMonitors.read.measureSlowdown(), this.#latencyMonitors.write.measureSlowdown()];
    const slowdown = Math.max(...slowdowns.map((value) => value ?? 0));
    // Leave the rates unchanged while there are too few latency samples.
    const isSlowdownKnown = slowdown > 0 || !slowdowns.includes(null);
    if (isSlowdownKnown) this.#slowdown = slowdown;
    if (isSlowdownKnown) this.#sending.adjust(slowdown);
    if (isSlowdownKnown || neighborSlowdown > 0) this.#receiving.adjust(Math.max(slowdown, neighborSlowdown));
    return this.#slowdown;
  }
}

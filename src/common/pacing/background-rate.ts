/**
 * How fast background copies may move bytes, in each direction: as fast as the machines can while no client waits
 * longer than usual, otherwise as fast as leaves their latency below twice the usual. A node that joins has no clients
 * yet and takes its copies from others that do, so it also heeds how much those wait.
 * Source: protocol#repair.
 */
import { BytePacer, type BytePacerOptions } from './byte-pacer.ts';
import { LatencyWatch, type LatencyWatchOptions } from './latency-watch.ts';
import type { Pauses } from './pauses.ts';
import { RateLimit } from './rate-limit.ts';

export type ClientOperation = 'read' | 'write';

export interface BackgroundRateOptions {
  /** Bytes a second, once for what this node receives and once for what it sends. */
  readonly pacing: BytePacerOptions & {
    /** Milliseconds that one piece may be held up: well below the time-out of the call that waits for it. */
    readonly waitMsMax: number;
  };
  readonly clientLatency: LatencyWatchOptions;
}

export class BackgroundRate {
  readonly #receiving: RateLimit;
  readonly #sending: RateLimit;
  /** One for each: a median of both would jump when their shares change. */
  readonly #clients: Readonly<Record<ClientOperation, LatencyWatch>>;
  #slowdown = 0;

  constructor(pauses: Pauses, { pacing, clientLatency }: BackgroundRateOptions) {
    const limit = (): RateLimit =>
      new RateLimit(new BytePacer(pacing, pauses.clock.monotonicNow()), pauses, pacing.waitMsMax);
    this.#receiving = limit();
    this.#sending = limit();
    this.#clients = { read: new LatencyWatch(clientLatency), write: new LatencyWatch(clientLatency) };
  }

  /** Bytes a second that one direction may move now. */
  get bytesPerSecond(): number {
    return this.#receiving.rate;
  }

  /** Call it after receiving so many bytes; resolves when the next piece may be requested. */
  readonly mayReceive = (bytes: number): Promise<void> => this.#receiving.spend(bytes);

  /** Call it before sending so many bytes; resolves when they may go. */
  readonly maySend = (bytes: number): Promise<void> => this.#sending.spend(bytes);

  /** A client's operation took so long. */
  clientWaited(operation: ClientOperation, durationMs: number): void {
    this.#clients[operation].add(durationMs);
  }

  /** Once a second. `neighbourSlowdown`: of the neighbour whose clients wait longest. Returns this node's own. */
  adjust(neighbourSlowdown: number): number {
    const slowdowns = [this.#clients.read.slowdown(), this.#clients.write.slowdown()];
    const slowdown = Math.max(...slowdowns.map((known) => known ?? 0));
    // While nobody knows how some clients are, the rates stay as they are.
    const isKnown = slowdown > 0 || !slowdowns.includes(null);
    if (isKnown) this.#slowdown = slowdown;
    if (isKnown) this.#sending.follow(slowdown);
    if (isKnown || neighbourSlowdown > 0) this.#receiving.follow(Math.max(slowdown, neighbourSlowdown));
    return this.#slowdown;
  }
}

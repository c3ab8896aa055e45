/**
 * Resolves writes with an unknown outcome in the background. Such a write may have been accepted by a minority of
 * replicas and could otherwise become visible days later. The resolver runs a write-back (a Paxos round that
 * re-proposes the current value) and retries it with backoff until some value is chosen.
 *
 * At most `pendingMax` keys are tracked. Any other key is resolved by its next read or write. Source: protocol#writes.
 */
import type { Clock, Timer } from '../../common/ports/clock.ts';

export interface OutcomeResolverOptions {
  readonly pendingMax: number;
  /** Delay before the first attempt. Doubles up to `delayMaxMs`. */
  readonly delayMinMs: number;
  readonly delayMaxMs: number;
}

export class OutcomeResolver {
  readonly #clock: Clock;
  readonly #writeBack: (name: string) => Promise<boolean>;
  readonly #options: OutcomeResolverOptions;
  /** The timer is null while an attempt is running. */
  readonly #pending = new Map<string, Timer | null>();
  #isStopped = false;

  constructor(clock: Clock, writeBack: (name: string) => Promise<boolean>, options: OutcomeResolverOptions) {
    this.#clock = clock;
    this.#writeBack = writeBack;
    this.#options = options;
  }

  get pendingCount(): number {
    return this.#pending.size;
  }

  add(name: string): void {
    if (this.#isStopped || this.#pending.has(name) || this.#pending.size >= this.#options.pendingMax) return;
    this.#schedule(name, this.#options.delayMinMs);
  }

  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#pending.values()) timer?.cancel();
    this.#pending.clear();
  }

  #schedule(name: string, delayMs: number): void {
    this.#pending.set(
      name,
      this.#clock.after(delayMs, () => {
        this.#pending.set(name, null);
        void this.#writeBack(name).then((isChosen) => {
          if (this.#isStopped) return;
          if (isChosen) this.#pending.delete(name);
          else this.#schedule(name, Math.min(delayMs * 2, this.#options.delayMaxMs));
        });
      }),
    );
  }
}

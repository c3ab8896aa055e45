/**
 * Hybrid logical clock that supplies the timestamps of a node's Paxos ballots. It follows wall time, never repeats a
 * value, and advances past any conflicting ballot. If that ballot is more than MAX_HLC_SKEW_MS ahead, `next` returns a
 * higher timestamp but does not advance the clock. One node's clock skew therefore does not spread to other nodes.
 *
 * The clock starts over after a restart, and if wall time is set back by more than FAR_AHEAD_MS. Reusing a ballot is
 * harmless, because acceptors require a PREPARE to be strictly above their promise (see acceptor.ts).
 * Source: [HLC] "Hybrid Logical Clocks"; protocol R2.
 */
import { FAR_AHEAD_MS, HLC_STEPS_PER_MS } from '../../common/domain/registers/ballot.ts';
import { MAX_HLC_SKEW_MS } from '../../common/domain/limits.ts';

export class HybridClock {
  #last = 0;

  /** Returns a timestamp above the previous ones and above `conflictingHlc` (0 if there was no conflict). */
  next(wallMs: number, conflictingHlc: number): number {
    const now = Math.floor(wallMs) * HLC_STEPS_PER_MS;
    if (this.#last > now + FAR_AHEAD_MS * HLC_STEPS_PER_MS) this.#last = 0;
    if (conflictingHlc <= now + MAX_HLC_SKEW_MS * HLC_STEPS_PER_MS) {
      this.#last = Math.max(now, this.#last + 1, conflictingHlc + 1);
      return this.#last;
    }
    this.#last = Math.max(now, this.#last + 1);
    return conflictingHlc + 1;
  }
}

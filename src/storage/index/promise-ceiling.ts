/**
 * Lets a Paxos acceptor reply to PREPARE without waiting for an fsync. The node logs a "ceiling" ballot in advance, and
 * may acknowledge any promise up to the ceiling before that promise is durable. After a crash, the node treats every
 * ballot up to the logged ceiling as promised.
 *
 * Ballots contain a hybrid logical clock (HLC) timestamp. Each group commit to the log (a batch) may advance the
 * ceiling to CEILING_LEAD_MS ahead of the clock. Under load, no PREPARE waits for an fsync; after an idle period, the
 * first PREPARE does. If the clock is set back, the next batch lowers the ceiling. A promise therefore skips the fsync
 * only if its ballot is covered by both the durable ceiling and the ceiling being written.
 *
 * The ceiling record is the last in its batch, and only one batch is in flight at a time.
 *
 * Source: protocol R1.
 */
import {
  toUpperBoundBallot,
  compareBallots,
  equalBallots,
  HLC_STEPS_PER_MS,
  maxBallot,
  type Ballot,
} from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { NodeState } from './node-state.ts';

/** A higher value means fewer ceiling records but a longer wait after a crash. */
export const CEILING_LEAD_MS = 1000;

export class PromiseCeiling {
  readonly #state: NodeState;
  readonly #self: NodeId;
  #durableCeiling: Ballot;
  #isClosed = false;

  constructor(state: NodeState, self: NodeId) {
    this.#state = state;
    this.#self = self;
    this.#durableCeiling = state.promiseCeiling;
    state.recoveredPromiseCeiling = state.promiseCeiling;
  }

  covers(ballot: Ballot): boolean {
    return [this.#durableCeiling, this.#state.promiseCeiling].every(
      (ceiling) => ceiling.epoch === ballot.epoch && compareBallots(ballot, ceiling) <= 0,
    );
  }

  /** Returns the ceiling to log in the current batch, or null if it is unchanged or this node is not a member. */
  getNextCeiling(wallMs: number): Ballot | null {
    const { layout, promiseCeiling: ceiling, recoveredPromiseCeiling } = this.#state;
    if (this.#isClosed || layout?.members.some(({ nodeId }) => nodeId === this.#self) !== true) return null;
    const leadMs = ceiling.epoch === layout.epoch ? ceiling.hlc / HLC_STEPS_PER_MS - wallMs : 0;
    if (leadMs > CEILING_LEAD_MS / 2 && leadMs <= CEILING_LEAD_MS) return null;
    const hlc = Math.floor(wallMs + CEILING_LEAD_MS) * HLC_STEPS_PER_MS;
    const nextCeiling = maxBallot(recoveredPromiseCeiling, toUpperBoundBallot({ epoch: layout.epoch, hlc }));
    return equalBallots(nextCeiling, ceiling) ? null : nextCeiling;
  }

  /** Must be called when a batch becomes durable. */
  onDurable(): void {
    this.#durableCeiling = this.#state.promiseCeiling;
  }

  /**
   * Returns the ceiling to log at a clean shutdown, or null if it is unchanged. All promises are durable by then, so
   * the ceiling drops to the one recovered at startup.
   */
  close(): Ballot | null {
    this.#isClosed = true;
    const { promiseCeiling: ceiling, recoveredPromiseCeiling } = this.#state;
    return equalBallots(recoveredPromiseCeiling, ceiling) ? null : recoveredPromiseCeiling;
  }
}

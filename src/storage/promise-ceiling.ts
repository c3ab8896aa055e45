/**
 * Lets a Paxos acceptor reply to PREPARE without waiting for an fsync. The node logs a "ceiling" ballot in advance, and
 * may acknowledge any promise up to the ceiling before that promise is durable. After a crash, the node treats every
 * ballot up to the logged ceiling as promised. That recovered ceiling is called the floor.
 *
 * Ballots contain a timestamp, and regular log batches keep the ceiling up to CEILING_LEAD_MS ahead of the clock. Under
 * load, no PREPARE waits for an fsync; after an idle period, the first one does. If the clock is set back, the next
 * batch lowers the ceiling. A promise therefore skips the fsync only if its ballot exceeds neither the durable ceiling
 * nor the one being written.
 *
 * The ceiling record is the last in its batch, and only one batch is in flight at a time.
 *
 * Source: protocol R1.
 */
import {
  toCeilingBallot,
  compareBallots,
  equalBallots,
  HLC_STEPS_PER_MS,
  maxBallot,
  type Ballot,
} from '../common/domain/ballot.ts';
import type { NodeId } from '../common/domain/ids.ts';
import type { NodeState } from './node-state.ts';

/** A higher value means fewer ceiling records but a longer wait after a crash. */
export const CEILING_LEAD_MS = 1000;

export class PromiseCeiling {
  readonly #state: NodeState;
  readonly #self: NodeId;
  #durable: Ballot;
  #isClosed = false;

  constructor(state: NodeState, self: NodeId) {
    this.#state = state;
    this.#self = self;
    this.#durable = state.ceiling;
    state.floor = state.ceiling;
  }

  covers(ballot: Ballot): boolean {
    return [this.#durable, this.#state.ceiling].every(
      (ceiling) => ceiling.epoch === ballot.epoch && compareBallots(ballot, ceiling) <= 0,
    );
  }

  /** Returns the ceiling to log in the batch being sealed, or null if it is unchanged or this node is not a member. */
  next(wallMs: number): Ballot | null {
    const { layout, ceiling, floor } = this.#state;
    if (this.#isClosed || layout?.members.some(({ nodeId }) => nodeId === this.#self) !== true) return null;
    const leadMs = ceiling.epoch === layout.epoch ? ceiling.hlc / HLC_STEPS_PER_MS - wallMs : 0;
    if (leadMs > CEILING_LEAD_MS / 2 && leadMs <= CEILING_LEAD_MS) return null;
    const hlc = Math.floor(wallMs + CEILING_LEAD_MS) * HLC_STEPS_PER_MS;
    const next = maxBallot(floor, toCeilingBallot({ epoch: layout.epoch, hlc }));
    return equalBallots(next, ceiling) ? null : next;
  }

  /** Must be called when a batch becomes durable. */
  onDurable(): void {
    this.#durable = this.#state.ceiling;
  }

  /**
   * Returns the ceiling to log at a clean shutdown, or null if it is unchanged. All promises are durable by then, so
   * the ceiling drops to the floor.
   */
  close(): Ballot | null {
    this.#isClosed = true;
    const { ceiling, floor } = this.#state;
    return equalBallots(floor, ceiling) ? null : floor;
  }
}

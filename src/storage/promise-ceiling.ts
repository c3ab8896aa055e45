/**
 * Tracks the promise ceiling: the highest ballot for which this node may reply to PREPARE before the promise is
 * durable. The ceiling is logged first, so after a crash the node treats every ballot up to it as promised (the store's
 * `promiseFloor`).
 *
 * The ceiling is raised as part of regular log batches and leads the clock by at most CEILING_LEAD_MS. Under load, no
 * PREPARE waits for an fsync; after an idle period, the first one does. If the clock is set back, the ceiling is
 * lowered, by which time earlier promises are durable. A promise must therefore be covered by both the durable ceiling
 * and the one being written.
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
   * On clean shutdown all promises are logged, so the ceiling can drop to the floor. Returns null if it is already
   * there.
   */
  close(): Ballot | null {
    this.#isClosed = true;
    const { ceiling, floor } = this.#state;
    return equalBallots(floor, ceiling) ? null : floor;
  }
}

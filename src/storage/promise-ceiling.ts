/**
 * Up to which ballot this node may answer PREPARE before the promise is durable. The log says it first. So a start
 * knows which promises a crash may have taken, and keeps to all of them (`promiseFloor` of the store).
 *
 * The ceiling rises with batches that are written anyway and is at most CEILING_LEAD_MS ahead of the clock. While a
 * store is at work no PREPARE waits for the disk; after a pause the first one does. The ceiling may come down too, when
 * the clock was set back: what was promised before is durable by then. A promise therefore has to be below the ceiling
 * that is durable and below the one that is being written.
 *
 * The record of the ceiling is the last one of its batch, and one batch is under way at a time.
 * Source: protocol R1.
 */
import {
  ceilingOf,
  compareBallots,
  equalBallots,
  HLC_STEPS_PER_MS,
  maxBallot,
  type Ballot,
} from '../common/domain/ballot.ts';
import type { NodeId } from '../common/domain/ids.ts';
import type { NodeState } from './node-state.ts';

/** Milliseconds. Higher: fewer records, and a longer start after a crash. */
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

  /** What the batch that ends now has to say; null: nothing new. Only replicas promise. */
  next(wallMs: number): Ballot | null {
    const { layout, ceiling, floor } = this.#state;
    if (this.#isClosed || layout?.members.some(({ nodeId }) => nodeId === this.#self) !== true) return null;
    const leadMs = ceiling.epoch === layout.epoch ? ceiling.hlc / HLC_STEPS_PER_MS - wallMs : 0;
    if (leadMs > CEILING_LEAD_MS / 2 && leadMs <= CEILING_LEAD_MS) return null;
    const hlc = Math.floor(wallMs + CEILING_LEAD_MS) * HLC_STEPS_PER_MS;
    const next = maxBallot(floor, ceilingOf({ epoch: layout.epoch, hlc }));
    return equalBallots(next, ceiling) ? null : next;
  }

  /** The batch is durable. */
  synced(): void {
    this.#durable = this.#state.ceiling;
  }

  /** The log ends with everything that was promised: what it has to say of this; null: nothing new. */
  close(): Ballot | null {
    this.#isClosed = true;
    const { ceiling, floor } = this.#state;
    return equalBallots(floor, ceiling) ? null : floor;
  }
}

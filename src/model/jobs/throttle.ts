import type { TaskScope } from '../../common/pacing/task-scope.ts';

/**
 * Resolves when the caller may go on. The unit of `cost` is reading one record from the local disk.
 *
 * @param pausesNow - Take the pause that is owed so far, because the caller has been blocking the event loop.
 */
export type Throttle = (cost: number, pausesNow?: boolean) => Promise<void>;

export const UNTHROTTLED: Throttle = () => Promise.resolve();
/** The cost of a name that is served from memory. */
export const NAME_COST = 1 / 32;

/** Returns a throttle that pauses for `pauseMs` after each `budget` of cost. A pause of 0 still yields. */
export function createThrottle(scope: TaskScope, budget: number, pauseMs: number | (() => number)): Throttle {
  let spent = 0;
  return async (cost, pausesNow = false) => {
    spent += cost;
    if (spent < budget && !pausesNow) return;
    const delayMs = (spent / budget) * (typeof pauseMs === 'number' ? pauseMs : pauseMs());
    spent = 0;
    await scope.wait(delayMs);
  };
}

/** The cost that each removal pays for. Under a retention of 30 days, a daily scan reads 30 records for each. */
const CREDIT_PER_REMOVAL = 64;
const CREDIT_SPEEDUP = 16;

/** Speeds up the reads of a scan in proportion to what it removes, so that its throttle does not limit expiry. */
export class ReadCredit {
  #balance = 0;
  #earned = 0;
  #spent = 0;

  earn(removals: number): void {
    this.#balance += removals * CREDIT_PER_REMOVAL;
    this.#earned += removals * CREDIT_PER_REMOVAL;
  }

  discount(throttle: Throttle): Throttle {
    return (cost, pausesNow) => {
      const covered = Math.min(cost, this.#balance);
      this.#balance -= covered;
      this.#spent += cost;
      return throttle(cost - covered + covered / CREDIT_SPEEDUP, pausesNow);
    };
  }

  /** Returns whether the scan paid for all its reads. The next one inherits its credit, to reach its first removal. */
  endScan(): boolean {
    const isPaid = this.#earned > this.#spent;
    this.#balance = Math.min(this.#balance, this.#earned);
    this.#earned = this.#spent = 0;
    return isPaid;
  }
}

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

/** Returns a throttle that pauses for `pauseMs` after each `budget` of cost. */
export function createThrottle(scope: TaskScope, budget: number, pauseMs: number): Throttle {
  let spent = 0;
  return async (cost, pausesNow = false) => {
    spent += cost;
    if (spent < budget && !pausesNow) return;
    const delayMs = (spent / budget) * pauseMs;
    spent = 0;
    await scope.wait(delayMs);
  };
}

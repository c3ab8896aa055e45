/** Bounds the memory of concurrent listings. Excess listings wait their turn, round-robin by client. */
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { OperationContext } from './operation-context.ts';

/** A waiting listing holds little more than its request. */
const MAX_WAITING_LISTINGS = 16_384;
/** Limit on records being loaded. With user metadata, each takes up to 100 KiB of heap. */
const MAX_LOADING_RECORDS = 2000;

export class ListQueue {
  /** Weighted by the number of records. Only a running listing may acquire it. */
  readonly recordLoads: FairSemaphore;
  readonly #timers: OperationContext['timers'];
  readonly #slots: FairSemaphore;
  #waitingCount = 0;

  /** @param slotCount - Maximum running listings. One client gets at most half of the slots. */
  constructor({ clock, timers }: Pick<OperationContext, 'clock' | 'timers'>, slotCount: number) {
    this.recordLoads = new FairSemaphore(clock, MAX_LOADING_RECORDS);
    this.#timers = timers;
    this.#slots = new FairSemaphore(clock, slotCount, slotCount / 2);
  }

  /** Runs `work` in a slot. Resolves to null without running it if the queue is full or the wait times out. */
  run<T>(client: string, timeoutMs: number, work: () => Promise<T>): Promise<T | null> {
    if (this.#waitingCount >= MAX_WAITING_LISTINGS) return Promise.resolve(null);
    this.#waitingCount++;
    return new Promise((resolve, reject) => {
      let hasTimedOut = false;
      const timer = this.#timers.after(timeoutMs, () => {
        hasTimedOut = true;
        resolve(null);
      });
      const start = async (): Promise<void> => {
        this.#waitingCount--;
        if (hasTimedOut) return;
        timer.cancel();
        resolve(await work());
      };
      this.#slots.run(client, 1, start).catch(reject);
    });
  }
}

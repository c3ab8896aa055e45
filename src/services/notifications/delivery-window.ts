/** Limits the deliveries that one node runs concurrently for one webhook. Source: protocol#outbox. */

/** A receiver that responds sooner has no queue worth coordinating with other nodes. */
const FAST_MS = 1_000;
/** A response that takes longer shrinks the window, and a delivery that takes longer may free its slot. */
export const OVERDUE_MS = 5_000;
/** Each can be one more request in the queue of a single worker, which must reach the last before it times out. */
export const MAX_OVERDUE = 3;
const MAX_SIZE = 64;

export interface WindowSlot {
  markOverdue(): void;
  /** May be called more than once. */
  release(): void;
}

export class DeliveryWindow {
  readonly #waiting: (() => void)[] = [];
  readonly #running = new Set<WindowSlot>();
  readonly #overdue = new Set<WindowSlot>();
  #size = 1;
  #isFast = false;

  /** Whether the latest request succeeded quickly. */
  get isFast(): boolean {
    return this.#isFast;
  }

  get isMinimal(): boolean {
    return this.#size < 2;
  }

  /** Serves callers in order. The caller must bound their number. */
  acquire(): Promise<WindowSlot> {
    const slot: WindowSlot = {
      markOverdue: () => {
        if (!this.#running.has(slot)) return;
        this.#overdue.add(slot);
        this.shrink();
        this.#startWaiting();
      },
      release: () => {
        this.#running.delete(slot);
        this.#overdue.delete(slot);
        this.#startWaiting();
      },
    };
    return new Promise((resolve) => {
      this.#waiting.push(() => {
        this.#running.add(slot);
        resolve(slot);
      });
      this.#startWaiting();
    });
  }

  /**
   * A response that is not overdue adds one slot, so the window doubles per round trip unless the receiver queues the
   * requests. A queue grows only until its responses are overdue.
   */
  recordSuccess(latencyMs: number): void {
    if (latencyMs >= OVERDUE_MS) return this.shrink();
    this.#isFast = latencyMs < FAST_MS;
    // Slots that nothing has used say nothing about the receiver, and would let the next burst flood it.
    const demand = Math.max(1, this.#running.size + this.#waiting.length);
    this.#size = Math.min(MAX_SIZE, demand, this.#size + 1);
    this.#startWaiting();
  }

  shrink(): void {
    this.#isFast = false;
    this.#size = Math.max(1, this.#size / 2);
  }

  #startWaiting(): void {
    const limit = Math.floor(this.#size) + Math.min(MAX_OVERDUE, this.#overdue.size);
    while (this.#waiting.length > 0 && this.#running.size < limit) this.#waiting.shift()?.();
  }
}

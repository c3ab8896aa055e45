/**
 * Serializes the Paxos rounds of each key on one coordinator, so that they do not preempt each other's ballots.
 * Source: protocol#writes.
 */
export class KeyQueue {
  readonly #maxQueueLength: number;
  /** Null means that one write is running and none are queued. */
  readonly #queues = new Map<string, (() => void)[] | null>();

  constructor(maxQueueLength: number) {
    this.#maxQueueLength = maxQueueLength;
  }

  /**
   * Runs the callback now or after the key's earlier writes. The callback must call `leave` when done.
   *
   * @returns False if the queue is full.
   */
  enter(key: string, run: () => void): boolean {
    const queue = this.#queues.get(key);
    if (queue === undefined) {
      this.#queues.set(key, null);
      run();
      return true;
    }
    if (queue === null) {
      this.#queues.set(key, [run]);
      return true;
    }
    if (queue.length >= this.#maxQueueLength) return false;
    queue.push(run);
    return true;
  }

  leave(key: string): void {
    const next = this.#queues.get(key)?.shift();
    if (next === undefined) this.#queues.delete(key);
    else next();
  }
}

interface Batch {
  /** Emptied when the batch starts. */
  readonly tasks: (() => Promise<void>)[];
  readonly results: Promise<readonly PromiseSettledResult<void>[]>;
}

/**
 * Group commit for independent tasks. Those that arrive during a batch form the next one, in which they start together
 * and settle together. A single task is not delayed. The caller must bound the number of waiting tasks.
 */
export class BatchQueue {
  readonly #maxBatchSize: number;
  #last: Batch = { tasks: [], results: Promise.resolve([]) };

  constructor(maxBatchSize: number) {
    this.#maxBatchSize = maxBatchSize;
  }

  /** Settles like `task`, which must not throw synchronously, once its whole batch has settled. */
  async run(task: () => Promise<void>): Promise<void> {
    if (this.#last.tasks.length === 0 || this.#last.tasks.length === this.#maxBatchSize) {
      const tasks: Batch['tasks'] = [];
      const results = this.#last.results.then(() => Promise.allSettled(tasks.splice(0).map((start) => start())));
      this.#last = { tasks, results };
    }
    const index = this.#last.tasks.push(task) - 1;
    const result = (await this.#last.results)[index];
    if (result?.status === 'rejected') throw result.reason;
  }
}

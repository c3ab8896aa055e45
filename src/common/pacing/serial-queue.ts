/** Runs tasks one at a time, in order. A failure affects only its own task. */
export class SerialQueue {
  #tail: Promise<unknown> = Promise.resolve();

  run<T>(task: () => Promise<T>): Promise<T> {
    const result = this.#tail.then(task);
    this.#tail = result.catch(() => undefined);
    return result;
  }

  async drain(): Promise<void> {
    await this.#tail;
  }
}

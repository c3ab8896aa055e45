/** Generates request IDs from a random per-process prefix and a counter. */
import type { Random } from '../../../common/ports/random.ts';

export class RequestIds {
  readonly #prefix: string;
  #count = 0;

  constructor(random: Random) {
    this.#prefix = random.hex(6);
  }

  next(): string {
    this.#count++;
    return `${this.#prefix}-${this.#count.toString(36)}`;
  }
}

import { hash } from 'node:crypto';
import type { Fields, Request, Result } from './endpoint.ts';

export const toXml = (name: string, content: string | number): string => `<${name}>${content}</${name}>`;

export class SeededRandom {
  readonly #seed: number;
  #drawCount = 0;

  constructor(seed: number) {
    this.#seed = seed;
  }

  protected randomInt(limit: number): number {
    return hash('sha256', `${this.#seed} ${this.#drawCount++}`, 'buffer').readUInt32BE() % limit;
  }

  protected pick<T>(choices: readonly T[]): T {
    return choices[this.randomInt(choices.length)] as T;
  }

  protected pickSome<T>(choices: readonly T[], max: number): T[] {
    return [...new Set(Array.from({ length: 1 + this.randomInt(max) }, () => this.pick(choices)))];
  }

  /** Returns the fields with probability 1/`oneIn`, otherwise an empty object. */
  protected pickOptional(oneIn: number, fields: Fields): Fields {
    return this.randomInt(oneIn) === 0 ? fields : {};
  }
}

/** A sequence of requests for one bucket, which depends only on its seed and on the responses. */
export abstract class SeededWorkload extends SeededRandom {
  /** Whether versioning has ever been enabled. */
  get isVersioned(): boolean {
    return false;
  }

  /** @param count - The number of random steps, each of which has one or more requests. */
  abstract requests(count: number): Generator<Request>;

  /** Called before the next request is generated. */
  abstract recordResponse(request: Request, ours: Result, minio: Result): void;
}

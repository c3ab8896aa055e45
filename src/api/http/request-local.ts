import type { IncomingMessage } from 'node:http';

/**
 * A value attached to a request, visible only to the owner of this object. It is stored under a private symbol, because
 * a WeakMap that is written on every request slows down each minor garbage collection.
 */
export class RequestLocal<T> {
  readonly #key = Symbol();

  get(req: IncomingMessage): T | undefined {
    return (req as Holder<T>)[this.#key];
  }

  set(req: IncomingMessage, value: T | undefined): void {
    (req as Holder<T>)[this.#key] = value;
  }
}

type Holder<T> = IncomingMessage & Record<symbol, T | undefined>;

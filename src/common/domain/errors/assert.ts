/**
 * Assertions stay enabled in production. A broken invariant terminates the process, because a node with invalid state
 * could corrupt data on its peers. Expected failures are returned as unions, never asserted.
 * Source: [TigerStyle] "Safety".
 */
export class AssertionFailure extends Error {
  override readonly name = 'AssertionFailure';
}

export function assert(condition: unknown, message: string): asserts condition {
  if (condition !== true) throw new AssertionFailure(message);
}

/** Exhaustiveness check for a switch over a union. */
export function assertNever(value: never): never {
  throw new AssertionFailure(`unexpected value ${JSON.stringify(value)}`);
}

/** Returns the value, asserting that it is neither null nor undefined. */
export function assertDefined<T>(value: T | undefined | null, description: string): T {
  if (value === undefined || value === null) throw new AssertionFailure(`${description} is missing`);
  return value;
}

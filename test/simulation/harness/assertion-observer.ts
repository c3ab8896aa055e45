/** Lets a test see every failed assertion, even one that is then caught. */
import { AssertionFailure } from '../../../src/common/domain/errors/assert.ts';

let observer: ((failure: Error) => void) | null = null;

class ObservedError extends Error {
  constructor(message: string) {
    super(message);
    observer?.(this);
  }
}

// A derived class looks up its parent constructor on every call.
Object.setPrototypeOf(AssertionFailure, ObservedError);

export function observeAssertions(listener: typeof observer): void {
  observer = listener;
}

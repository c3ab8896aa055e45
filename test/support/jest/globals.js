/** Stands in for `@jest/globals`. Helpers outlive a test file, so these bindings follow the file that is running. */
export let afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test;

export function bindGlobals(globals) {
  ({ afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } = globals);
}

import { test } from '@jest/globals';
import { isCommandSet } from './kube-client.ts';

/**
 * Defines a test that controls a host through `DHT_TEST_NODE_*` hooks. If one is not set, Jest lists the test as
 * "todo", and `.ci/run` recognizes the title's suffix and reports it as not run.
 */
export function testWithHooks(title: string, hooks: readonly string[], run: () => Promise<void>): void {
  const missing = hooks.filter((name) => !isCommandSet(name));
  if (missing.length === 0) test(title, run);
  else test.todo(`${title} (not run: needs ${missing.join(' and ')})`);
}

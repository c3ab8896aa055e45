import { TaskScope } from '../../src/common/pacing/task-scope.ts';
import type { Clock } from '../../src/common/ports/clock.ts';
import type { Log } from '../../src/common/ports/log.ts';

const STRICT_LOG: Log = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: (message, fields) => {
    throw new Error(`${message}: ${String(fields?.['task'])}: ${String(fields?.['detail'])}`);
  },
  child: () => STRICT_LOG,
};

/** Returns a scope in which a task's unexpected failure is an unhandled rejection, which fails the test. */
export function createTestScope(clock: Clock): TaskScope {
  return new TaskScope(clock, STRICT_LOG);
}

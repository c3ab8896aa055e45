/**
 * Creates an operating system error. Runs produce thousands of these, and omitting the stack trace is ten times faster.
 */
export function systemError(code: string, detail: string): Error {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    return Object.assign(new Error(`${code}: ${detail}`), { code });
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

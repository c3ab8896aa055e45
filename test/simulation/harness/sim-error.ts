/**
 * Creates a simulated OS error. Omits the stack trace, because a simulation creates thousands of errors and capturing
 * traces is ten times slower.
 */
export function createSystemError(code: string, detail: string): Error {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    return Object.assign(new Error(`${code}: ${detail}`), { code });
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/** Creates an operating system error without a stack trace, which is ten times faster. Runs create thousands. */
export function systemError(code: string, detail: string): Error {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    return Object.assign(new Error(`${code}: ${detail}`), { code });
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

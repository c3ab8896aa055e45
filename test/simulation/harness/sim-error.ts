/**
 * Errors as the operating system gives them to a process. They are answers, not accidents, and come by the thousand in
 * a run: without the stack they cost a tenth.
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

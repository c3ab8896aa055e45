/** Returns the `code` of a system error, such as "ENOENT", or undefined if it has none. */
export function getErrnoCode(error: unknown): unknown {
  return typeof error === 'object' && error !== null && 'code' in error ? error.code : undefined;
}

/** Process exit codes. Scripts depend on these values; see docs/reference/cli.md. */
export const EXIT = {
  OK: 0,
  /** Any error without a more specific code. */
  ERROR: 1,
  /** Invalid arguments or settings. */
  USAGE: 2,
  /** A precondition failed, or the node's state does not allow the operation. */
  CONFLICT: 3,
  /** The object, bucket or user does not exist. */
  ABSENT: 4,
  /** No response or no quorum. Nothing was changed, and a retry may succeed. */
  UNAVAILABLE: 5,
  /** A write may or may not have been applied. */
  UNKNOWN: 6,
  /** A bug in this program. */
  INTERNAL: 70,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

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

/** The failure of one file or object in a batch. */
export interface ItemFailure {
  readonly name: string;
  readonly message: string;
  readonly code: string | null;
}

/** An expected error that terminates a command with a message and an exit code. */
export class CommandFailure extends Error {
  readonly exitCode: ExitCode;
  /** The `DHT_ERR_*` code, if the node returned one. */
  readonly code: string | null;
  readonly isRetryable: boolean;
  readonly failures: readonly ItemFailure[];

  constructor(
    exitCode: ExitCode,
    message: string,
    code: string | null = null,
    isRetryable = false,
    failures: readonly ItemFailure[] = [],
  ) {
    super(message);
    this.failures = failures;
    this.exitCode = exitCode;
    this.code = code;
    this.isRetryable = isRetryable;
  }
}

/** A failure that the command's own output describes, so `--json` must not print a second document. */
export class ReportedFailure extends CommandFailure {}

export function createUsageError(message: string): CommandFailure {
  return new CommandFailure(EXIT.USAGE, `${message} (see "dht help")`);
}

export function getErrorMessage(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

import { EXIT, type ExitCode } from '../../common/domain/errors/exit-codes.ts';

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

/** No local server is recorded, and the user has named neither a URL nor a port. */
export class NoServerFailure extends CommandFailure {}

export function createUsageError(message: string): CommandFailure {
  return new CommandFailure(EXIT.USAGE, `${message} (see "dht help")`);
}

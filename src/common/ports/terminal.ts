/** Interface for CLI output and termination signals. */
export interface Terminal {
  /** Writes to stdout. */
  print(content: string): void;
  /** Writes a chunk to stdout and resolves when stdout can accept more data. */
  writeChunk(bytes: Uint8Array): Promise<void>;
  /** Writes messages and progress to stderr. */
  printToStderr(text: string): void;
  /** Whether stderr is a TTY and can show live progress. */
  readonly isInteractive: boolean;
  /** Terminal width in characters. */
  readonly columns: number;
  /** Calls `fn` on each interrupt or termination signal. */
  onStop(fn: () => void): void;
}

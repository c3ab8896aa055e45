/** Implements Terminal on stdout and stderr. If stdout is a closed pipe (`| head`), the process exits silently. */
import type { Terminal } from '../../../common/ports/terminal.ts';
import { onCommandStop } from './process-signals.ts';

const DEFAULT_COLUMNS = 80;
/** The shell's exit code for SIGPIPE. It is nonzero because the command may not have completed. */
const SIGPIPE_EXIT_CODE = 128 + 13;

export class ProcessTerminal implements Terminal {
  readonly isInteractive = process.stderr.isTTY;
  readonly columns = process.stderr.columns ?? DEFAULT_COLUMNS;

  constructor() {
    process.stdout.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'EPIPE') process.exit(SIGPIPE_EXIT_CODE);
      process.stderr.write(`dht: cannot write output: ${error.message}\n`);
      process.exit(1);
    });
    // A closed stderr must not abort the command.
    process.stderr.on('error', () => undefined);
  }

  print(content: string): void {
    process.stdout.write(content);
  }

  writeChunk(bytes: Uint8Array): Promise<void> {
    return new Promise((resolve) => {
      if (process.stdout.write(bytes)) resolve();
      else process.stdout.once('drain', resolve);
    });
  }

  printToStderr(text: string): void {
    process.stderr.write(text);
  }

  onStop(fn: () => void): void {
    onCommandStop(fn);
  }
}

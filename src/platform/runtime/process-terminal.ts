/** The Terminal port on this process. A reader that went away (`| head`) ends the program quietly, as others end. */
import type { Terminal } from '../../common/ports/terminal.ts';
import { onCommandStop } from './process-signals.ts';

const COLUMNS_WHEN_UNKNOWN = 80;
/** What a shell shows of a program that SIGPIPE ended: what it was asked for may not be done. */
const SIGPIPE_EXIT_CODE = 128 + 13;

export class ProcessTerminal implements Terminal {
  readonly isInteractive = process.stderr.isTTY;
  readonly columns = process.stderr.columns ?? COLUMNS_WHEN_UNKNOWN;

  constructor() {
    process.stdout.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'EPIPE') process.exit(SIGPIPE_EXIT_CODE);
      process.stderr.write(`dht: the output can't be written: ${error.message}\n`);
      process.exit(1);
    });
    // Notes that nobody can read any more, at a terminal that was closed, are no reason to end.
    process.stderr.on('error', () => undefined);
  }

  print(content: string): void {
    process.stdout.write(content);
  }

  pour(bytes: Uint8Array): Promise<void> {
    return new Promise((resolve) => {
      if (process.stdout.write(bytes)) resolve();
      else process.stdout.once('drain', resolve);
    });
  }

  note(text: string): void {
    process.stderr.write(text);
  }

  onStop(fn: () => void): void {
    onCommandStop(fn);
  }
}

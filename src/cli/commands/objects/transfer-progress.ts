import cliProgress from 'cli-progress';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { CommandDeps } from '../command-context.ts';
import { CLEAR_LINE, escapeControlCharacters } from '../output.ts';

/** A single progress bar for all transfers of a command. It is displayed only if stderr is a terminal. */
export class TransferProgress {
  readonly #deps: CommandDeps;
  readonly #startedAt: MonotonicMs;
  // Use MultiBar even for one bar. SingleBar resets the cursor when it stops, and would overwrite printed lines.
  #display: cliProgress.MultiBar | null = null;
  #bar: cliProgress.SingleBar | null = null;
  #totalBytes = 0;
  #transferredBytes = 0;

  constructor(deps: CommandDeps) {
    this.#deps = deps;
    this.#startedAt = deps.clock.monotonicNow();
  }

  addToTotal(bytes: number): void {
    this.#totalBytes += bytes;
  }

  /** @param bytes - Negative if a transfer restarts. */
  advance(bytes: number, name: string): void {
    if (!this.#deps.terminal.isInteractive) return;
    this.#transferredBytes += bytes;
    const seconds = elapsedMs(this.#startedAt, this.#deps.clock.monotonicNow()) / 1000;
    const rate = formatBytes(seconds > 0 ? this.#transferredBytes / seconds : 0);
    const payload = { rate, name: escapeControlCharacters(name) };
    if (this.#bar === null) {
      this.#display = this.#createDisplay();
      this.#bar = this.#display.create(this.#totalBytes, this.#transferredBytes, payload);
      this.#display.update();
    }
    this.#bar.setTotal(this.#totalBytes);
    this.#bar.update(this.#transferredBytes, payload);
  }

  /** Prints to stdout above the bar. */
  print(text: string): void {
    if (this.#bar !== null) this.#deps.terminal.printToStderr(CLEAR_LINE);
    this.#deps.terminal.print(text);
  }

  stop(): void {
    this.#display?.stop();
    this.#display = this.#bar = null;
  }

  #createDisplay(): cliProgress.MultiBar {
    const { terminal } = this.#deps;
    const stream = {
      isTTY: true,
      columns: terminal.columns - 1,
      write: (text: string) => terminal.printToStderr(text),
    };
    return new cliProgress.MultiBar({
      stream: stream as unknown as NodeJS.WritableStream,
      format: '[{bar}] {percentage}%  {rate}/s  ETA {eta_formatted}  {name}',
      formatTime: (seconds, ...rest) =>
        Number.isFinite(seconds) ? cliProgress.Format.TimeFormat(seconds, ...rest) : '?',
      barsize: 30,
      etaBuffer: 1000,
      // In cli-progress, `true` truncates long lines. The default turns off the terminal's line wrapping, which would
      // stay off after Ctrl-C.
      linewrap: true,
      forceRedraw: true,
      clearOnComplete: true,
    });
  }
}

import { formatBytes } from '../../common/domain/formatting/byte-text.ts';
import type { Terminal } from '../../common/ports/terminal.ts';
import type { CommandContext } from './command-context.ts';

export const CLEAR_LINE = '\r\x1b[2K';

/** Prints `value` as JSON if `--json` is set. Otherwise prints `lines`, with control characters escaped. */
export function printResult({ flags, deps }: CommandContext, value: unknown, lines: readonly string[]): void {
  const text = flags.json ? [JSON.stringify(value)] : lines.map(escapeControlCharacters);
  deps.terminal.print(text.map((line) => `${line}\n`).join(''));
}

/** Prints a line to stderr, overwriting the progress bar if one is displayed. */
export function printNotice(terminal: Terminal, message: string): void {
  terminal.printToStderr(`${terminal.isInteractive ? CLEAR_LINE : ''}dht: ${escapeControlCharacters(message)}\n`);
}

/**
 * Lists the remaining work of a rebalance, such as "7 token ranges and 2.0 KiB", or returns null if none is known.
 * Zeros are omitted, because a node reports 0 bytes until its first range completes and gives it an estimate.
 *
 * @param counts - Counts by their singular unit.
 */
export function formatRemainingWork(counts: Readonly<Record<string, number>>, bytes: number): string | null {
  const parts = Object.entries(counts).flatMap(([unit, count]) => (count > 0 ? [formatCount(count, unit)] : []));
  if (bytes > 0) parts.push(formatBytes(bytes));
  return parts.length === 0 ? null : new Intl.ListFormat('en-GB').format(parts);
}

export function formatObjectCount(count: number): string {
  return formatCount(count, 'object');
}

function formatCount(count: number, unit: string): string {
  return `${count} ${unit}${count === 1 ? '' : 's'}`;
}

/** Returns one line per row, with each column padded to its widest cell. */
export function formatTable(rows: readonly (readonly string[])[]): string[] {
  const widths = rows[0]?.map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0))) ?? [];
  return rows.map((row) =>
    row
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('  ')
      .trimEnd(),
  );
}

/** Prevents untrusted text, such as an object key, from injecting terminal escape sequences. */
export function escapeControlCharacters(text: string): string {
  return text.replaceAll(
    /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu,
    (character) => `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`,
  );
}

/** Streams results as text lines, as one JSON value per line, or as a JSON array that need not fit in memory. */
export class ResultWriter {
  readonly #output: Pick<Terminal, 'print'>;
  readonly #format: 'text' | 'json-lines' | 'json-array';
  #count = 0;

  constructor(output: Pick<Terminal, 'print'>, isJson: boolean | undefined, isArray: boolean) {
    this.#output = output;
    this.#format = isJson ? (isArray ? 'json-array' : 'json-lines') : 'text';
  }

  write(value: unknown, line: string): void {
    if (this.#format === 'json-array')
      this.#output.print(`${this.#count++ === 0 ? '[' : ',\n'}${JSON.stringify(value)}`);
    else this.#output.print(`${this.#format === 'text' ? escapeControlCharacters(line) : JSON.stringify(value)}\n`);
  }

  /** Closes the array. Call this on failure too, so that the output remains valid JSON. */
  end(): void {
    if (this.#format === 'json-array') this.#output.print(this.#count === 0 ? '[]\n' : ']\n');
  }
}

/** Formats a fraction of the ring as a percentage. */
export function formatShare(share: number): string {
  return share > 0 && share < 0.001 ? '<0.1%' : `${(share * 100).toFixed(1)}%`;
}

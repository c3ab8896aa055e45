/**
 * Records a simulation run as readable lines and as a digest of every event time and line. Two runs of the same seed
 * must produce the same digest, even in different processes; a mismatch indicates nondeterminism.
 *
 * Lines beyond the limit are hashed but not stored.
 */
import { createHash } from 'node:crypto';

export interface TranscriptOptions {
  /** Maximum lines to keep. */
  readonly linesMax: number;
}

/** Size of the buffer that batches hash updates. */
const BATCH_BYTES = 64 * 1024;
const TIME_BYTES = 8;
const MAX_UTF8_BYTES_PER_CHAR = 3;

export class Transcript {
  readonly #linesMax: number;
  readonly #hash = createHash('sha256');
  readonly #batch = Buffer.alloc(BATCH_BYTES);
  readonly #view = new DataView(this.#batch.buffer, this.#batch.byteOffset);
  #batchBytes = 0;
  readonly #lines: string[] = [];
  readonly #watchers: ((atMs: number, source: string, text: string) => void)[] = [];
  #omittedLineCount = 0;
  #eventCount = 0;

  constructor(options: TranscriptOptions) {
    this.#linesMax = options.linesMax;
  }

  /** Adds an event time to the digest. */
  recordEvent(atMs: number): void {
    if (this.#batchBytes + TIME_BYTES > BATCH_BYTES) this.#flush();
    this.#view.setFloat64(this.#batchBytes, atMs, true);
    this.#batchBytes += TIME_BYTES;
    this.#eventCount++;
  }

  /** Calls the watcher for every new line. */
  watch(watcher: (atMs: number, source: string, text: string) => void): void {
    this.#watchers.push(watcher);
  }

  recordLine(atMs: number, source: string, text: string): void {
    for (const watcher of this.#watchers) watcher(atMs, source, text);
    this.#hashLine(`${source}\t${text}\n`);
    if (this.#lines.length < this.#linesMax)
      this.#lines.push(`${(atMs / 1000).toFixed(3).padStart(9)}  ${source.padEnd(10)}  ${text}`);
    else this.#omittedLineCount++;
  }

  getEventCount(): number {
    return this.#eventCount;
  }

  lines(): readonly string[] {
    return this.#omittedLineCount === 0 || this.#linesMax === 0
      ? this.#lines
      : [...this.#lines, `... ${this.#omittedLineCount} more lines`];
  }

  /** Returns the hex digest so far, without ending the transcript. */
  digest(): string {
    this.#flush();
    return this.#hash.copy().digest('hex');
  }

  #hashLine(line: string): void {
    if (this.#batchBytes + MAX_UTF8_BYTES_PER_CHAR * line.length > BATCH_BYTES) this.#flush();
    if (MAX_UTF8_BYTES_PER_CHAR * line.length > BATCH_BYTES) this.#hash.update(line);
    else this.#batchBytes += this.#batch.write(line, this.#batchBytes);
  }

  #flush(): void {
    this.#hash.update(this.#batch.subarray(0, this.#batchBytes));
    this.#batchBytes = 0;
  }
}

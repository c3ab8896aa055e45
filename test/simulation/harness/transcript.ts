/**
 * What happened, twice: as lines to read, and as a digest of everything (the time of each event, each line, readable
 * or not). Two runs of one seed have to give the same digest, also in two processes; where they don't, some code looked
 * at something that isn't the seed's.
 *
 * Lines beyond the bound are counted in the digest and no longer kept, so a long run stays small.
 */
import { createHash } from 'node:crypto';

export interface TranscriptOptions {
  /** Readable lines kept; 0 keeps none (a swarm keeps lines only when it repeats a failing seed). */
  readonly linesMax: number;
}

/** What is hashed at once. */
const BATCH_BYTES = 64 * 1024;
const TIME_BYTES = 8;
const UTF8_BYTES_MAX = 3;

export class Transcript {
  readonly #linesMax: number;
  readonly #hash = createHash('sha256');
  readonly #batch = Buffer.alloc(BATCH_BYTES);
  readonly #view = new DataView(this.#batch.buffer, this.#batch.byteOffset);
  #batchBytes = 0;
  readonly #lines: string[] = [];
  #watcher: ((atMs: number, who: string, text: string) => void) | null = null;
  #omitted = 0;
  #events = 0;

  constructor(options: TranscriptOptions) {
    this.#linesMax = options.linesMax;
  }

  /** Counts one event into the digest. */
  event(atMs: number): void {
    if (this.#batchBytes + TIME_BYTES > BATCH_BYTES) this.#flush();
    this.#view.setFloat64(this.#batchBytes, atMs, true);
    this.#batchBytes += TIME_BYTES;
    this.#events++;
  }

  /** Tells of every line as it is written. */
  watch(watcher: (atMs: number, who: string, text: string) => void): void {
    this.#watcher = watcher;
  }

  line(atMs: number, who: string, text: string): void {
    this.#watcher?.(atMs, who, text);
    this.#add(`${who}\t${text}\n`);
    if (this.#lines.length < this.#linesMax)
      this.#lines.push(`${(atMs / 1000).toFixed(3).padStart(9)}  ${who.padEnd(10)}  ${text}`);
    else this.#omitted++;
  }

  events(): number {
    return this.#events;
  }

  lines(): readonly string[] {
    return this.#omitted === 0 || this.#linesMax === 0
      ? this.#lines
      : [...this.#lines, `... ${this.#omitted} more lines`];
  }

  /** Hex; the transcript goes on afterwards. */
  digest(): string {
    this.#flush();
    return this.#hash.copy().digest('hex');
  }

  #add(line: string): void {
    if (this.#batchBytes + UTF8_BYTES_MAX * line.length > BATCH_BYTES) this.#flush();
    if (UTF8_BYTES_MAX * line.length > BATCH_BYTES) this.#hash.update(line);
    else this.#batchBytes += this.#batch.write(line, this.#batchBytes);
  }

  #flush(): void {
    this.#hash.update(this.#batch.subarray(0, this.#batchBytes));
    this.#batchBytes = 0;
  }
}

import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { isDataLost } from '../../common/domain/registers/lost-record.ts';
import type { BodyReader, ByteRange } from '../../common/domain/registers/object-operation.ts';
import type { ManifestPart } from './upload-records.ts';

export interface PartSlice {
  readonly part: ManifestPart;
  /** Relative to the start of the part. */
  readonly range: ByteRange;
}

export interface PartSource {
  /** Returns the first few slices of a range of the object. */
  readonly locate: (range: ByteRange) => Promise<PartSlice[]>;
  readonly open: (slice: PartSlice) => Promise<BodyReader>;
  readonly onLost: (part: ManifestPart) => void;
  /** Called whenever the consumer asks for a chunk. */
  readonly onRead: () => void;
  /** Called once, after the last chunk or on cancellation. */
  readonly onEnd: () => void;
}

/** Reads a byte range part by part, opening the next part while the current one is read. */
export class PartsReader implements BodyReader {
  readonly #source: PartSource;
  #unopened: ByteRange;
  /** The first parts of `#unopened`. */
  #window: PartSlice[] = [];
  readonly #readers = new Map<Buffer, BodyReader>();
  #current: BodyReader | null = null;
  #next: Promise<BodyReader> | null = null;
  #isCancelled = false;
  #isEnded = false;

  constructor(source: PartSource, range: ByteRange) {
    this.#source = source;
    this.#unopened = range;
  }

  async next(): Promise<Buffer | null> {
    this.#source.onRead();
    for (;;) {
      if (this.#current === null) {
        const next = this.#next ?? this.#openNext();
        if (next === null) {
          this.#end();
          return null;
        }
        this.#current = await next;
        this.#next = this.#openNext();
        // A rejection is handled when this part is awaited.
        this.#next?.catch(() => undefined);
      }
      if (this.#isCancelled) {
        this.cancel();
        return null;
      }
      const chunk = await this.#current.next();
      if (chunk !== null) {
        this.#readers.set(chunk, this.#current);
        return chunk;
      }
      this.#current = null;
    }
  }

  free(chunk: Buffer): void {
    this.#readers.get(chunk)?.free?.(chunk);
    this.#readers.delete(chunk);
  }

  cancel(): void {
    this.#isCancelled = true;
    this.#end();
    this.#current?.cancel();
    void this.#next?.then(
      (reader) => reader.cancel(),
      () => undefined,
    );
  }

  #end(): void {
    if (!this.#isEnded) this.#source.onEnd();
    this.#isEnded = true;
  }

  #openNext(): Promise<BodyReader> | null {
    return this.#isCancelled || this.#unopened.length === 0 ? null : this.#open();
  }

  async #open(): Promise<BodyReader> {
    if (this.#window.length === 0) this.#window = await this.#source.locate(this.#unopened);
    const slice = this.#window.shift();
    if (slice === undefined) throw new DhtError('DHT_ERR_DATA_DAMAGED', 'The parts are shorter than the object.');
    const { length } = slice.range;
    this.#unopened = { offset: this.#unopened.offset + length, length: this.#unopened.length - length };
    const report = (error: unknown): never => {
      if (isDataLost(error)) this.#source.onLost(slice.part);
      throw error;
    };
    const reader = await this.#source.open(slice).catch(report);
    return {
      next: () => reader.next().catch(report),
      free: (chunk) => reader.free?.(chunk),
      cancel: () => reader.cancel(),
    };
  }
}

import type { OpenFile } from '../../../common/ports/local-files.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure } from '../command-failure.ts';

const MAX_BUFFERED_BYTES = 8 * 1024 * 1024;

/** Buffers the beginning of stdin, so that an upload that fails early can be retried. */
export class ReplayableStdin {
  readonly #chunks: AsyncGenerator<Uint8Array, void>;
  readonly #reads: Promise<Buffer | null>[] = [];
  #activeReader: symbol | null = null;
  #bytesRead = 0;

  constructor(openStdin: () => AsyncIterable<Uint8Array>) {
    // The generator defers opening stdin until the first read.
    this.#chunks = (async function* () {
      yield* openStdin();
    })();
  }

  /**
   * Returns a reader positioned at the first byte.
   *
   * @throws CommandFailure if an earlier reader consumed more than the buffer holds.
   */
  open(): OpenFile {
    if (this.#bytesRead > MAX_BUFFERED_BYTES)
      throw new CommandFailure(EXIT.ERROR, 'cannot rewind stdin to retry the upload; upload from a file instead');
    const reader = Symbol();
    this.#activeReader = reader;
    let index = 0;
    return {
      size: null,
      next: async () => {
        if (this.#activeReader !== reader) throw new Error('stdin was reopened by a later upload attempt');
        if (index < this.#reads.length) return await (this.#reads[index++] ?? null);
        const read = this.#readChunk();
        // Store the pending read, not its result. A retry can start while the failed attempt is waiting for input.
        if (this.#bytesRead <= MAX_BUFFERED_BYTES) this.#reads.push(read);
        index = this.#reads.length;
        return await read;
      },
      close: () => Promise.resolve(),
    };
  }

  async #readChunk(): Promise<Buffer | null> {
    const { value, done } = await this.#chunks.next();
    if (done === true) return null;
    this.#bytesRead += value.length;
    return Buffer.from(value);
  }
}

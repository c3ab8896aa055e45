import type { OpenFile } from '../../common/ports/local-files.ts';
import { CommandFailure, EXIT } from './exit-code.ts';

const MAX_BUFFERED_BYTES = 8 * 1024 * 1024;

/** Buffers the beginning of stdin, so that an upload that fails early can be retried. */
export class ReplayableStdin {
  readonly #chunks: AsyncGenerator<Uint8Array, void>;
  #buffer: Buffer[] = [];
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
    let index = 0;
    return {
      size: null,
      next: async () => {
        const buffered = this.#buffer[index++];
        if (buffered !== undefined) return buffered;
        const { value, done } = await this.#chunks.next();
        if (done === true) return null;
        const chunk = Buffer.from(value);
        this.#bytesRead += chunk.length;
        if (this.#bytesRead <= MAX_BUFFERED_BYTES) this.#buffer.push(chunk);
        else this.#buffer = [];
        return chunk;
      },
      close: () => Promise.resolve(),
    };
  }
}

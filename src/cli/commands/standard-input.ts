/** What comes on the standard input, which can be read once only: its beginning is kept for another attempt. */
import type { OpenFile } from '../../common/ports/local-files.ts';
import { CommandFailure, EXIT } from './exit-code.ts';

/** Bytes that are kept. */
const KEPT_BYTES_MAX = 8 * 1024 * 1024;

export class StandardInput {
  readonly #pieces: AsyncIterator<Uint8Array>;
  #kept: Buffer[] = [];
  #bytes = 0;

  constructor(input: () => AsyncIterable<Uint8Array>) {
    // Begun when it is first read: a command for files leaves the input alone.
    this.#pieces = (async function* () {
      yield* input();
    })();
  }

  open(): OpenFile {
    if (this.#bytes > KEPT_BYTES_MAX)
      throw new CommandFailure(
        EXIT.ERROR,
        'the standard input can not be read again for another try: store it from a file',
      );
    let at = 0;
    return {
      size: null,
      next: async () => {
        const kept = this.#kept[at++];
        if (kept !== undefined) return kept;
        const { value, done } = (await this.#pieces.next()) as IteratorResult<Uint8Array, undefined>;
        if (done === true) return null;
        const piece = Buffer.from(value);
        this.#bytes += piece.length;
        if (this.#bytes <= KEPT_BYTES_MAX) this.#kept.push(piece);
        else this.#kept = [];
        return piece;
      },
      close: () => Promise.resolve(),
    };
  }
}

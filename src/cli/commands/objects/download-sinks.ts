import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import type { FileTarget, OpenFile, PartialFile } from '../../../common/ports/local-files.ts';
import type { DownloadSink } from './download.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure } from '../command-failure.ts';

/** Smaller partial files are deleted on failure, because downloading them again is cheap. */
const MIN_RESUMABLE_BYTES = 1024 * 1024;

/** Writes to a partial file that replaces the target on success. A later command can resume a partial file. */
export class FileSink implements DownloadSink {
  readonly #target: FileTarget;
  #partial: PartialFile | null = null;
  #size = 0;

  constructor(target: FileTarget) {
    this.#target = target;
  }

  resume(): Promise<{ readonly version: string; readonly file: OpenFile } | null> {
    return wrapSaveErrors(async () => {
      const version = await this.#target.findPartialVersion();
      if (version === null) return null;
      this.#partial = await this.#target.openPartial(version);
      this.#size = this.#partial.size;
      const file = await this.#partial.openExisting();
      const next = () => file.next().catch(throwSaveError);
      return {
        version,
        file: { size: file.size, next, close: () => file.close().catch(throwSaveError) },
      };
    });
  }

  begin(version: string): Promise<void> {
    return wrapSaveErrors(async () => {
      await this.#partial?.abandon('drop');
      this.#partial = null;
      let partial = await this.#target.openPartial(version);
      if (partial.size > 0) {
        await partial.abandon('drop');
        partial = await this.#target.openPartial(version);
      }
      this.#partial = partial;
      this.#size = 0;
    });
  }

  async append(bytes: Buffer): Promise<void> {
    await this.#partial?.append(bytes).catch(throwSaveError);
    this.#size += bytes.length;
  }

  async finish(): Promise<void> {
    const partial = this.#partial;
    this.#partial = null;
    await partial?.finish().catch(throwSaveError);
  }

  async abort(partialData: 'keep' | 'drop'): Promise<void> {
    const partial = this.#partial;
    this.#partial = null;
    await partial?.abandon(this.#size < MIN_RESUMABLE_BYTES ? 'drop' : partialData).catch(() => undefined);
  }
}

/** Writes to a pipe or device. A stream cannot be rewound, so the download cannot restart after the first write. */
export class StreamSink implements DownloadSink {
  readonly #write: (bytes: Buffer) => Promise<void>;
  #hasWritten = false;

  constructor(write: (bytes: Buffer) => Promise<void>) {
    this.#write = write;
  }

  resume(): Promise<null> {
    return Promise.resolve(null);
  }

  begin(): Promise<void> {
    return this.#hasWritten
      ? Promise.reject(new CommandFailure(EXIT.CONFLICT, 'the object was overwritten during the download'))
      : Promise.resolve();
  }

  append(bytes: Buffer): Promise<void> {
    this.#hasWritten = true;
    return wrapSaveErrors(() => this.#write(bytes));
  }

  finish(): Promise<void> {
    return Promise.resolve();
  }

  abort(): Promise<void> {
    return Promise.resolve();
  }
}

export function throwSaveError(error: unknown): never {
  throw new CommandFailure(EXIT.ERROR, `cannot save the download: ${getErrorMessage(error)}`);
}

async function wrapSaveErrors<T>(operation: () => Promise<T>): Promise<T> {
  try {
    return await operation();
  } catch (error) {
    return throwSaveError(error);
  }
}

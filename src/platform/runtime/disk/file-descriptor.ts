/**
 * An open file, on the callback API of `node:fs`. A `FileHandle` allocates two typed arrays and a native promise for
 * every call, and is itself a weak native object, which together cost more than a cached read.
 *
 * The kernel reuses descriptor numbers, so a late call could reach another file. `close` therefore waits for the calls
 * in flight, and later calls fail with EBADF.
 */
import * as fs from 'node:fs';

type Callback<T> = (error: Error | null, result: T) => void;

export class FileDescriptor {
  readonly #fd: number;
  #callsInFlight = 0;
  #closing: Promise<void> | null = null;
  #onIdle: (() => void) | null = null;

  static open(path: string, flags: number, mode?: number): Promise<FileDescriptor> {
    return new Promise((resolve, reject) => {
      fs.open(path, flags, mode, (error, fd) => (error === null ? resolve(new FileDescriptor(fd)) : reject(error)));
    });
  }

  private constructor(fd: number) {
    this.#fd = fd;
  }

  /** Reads into `buffer` from `offset` to its end. Resolves to the number of bytes read, which may be lower. */
  read(buffer: Buffer, offset: number, position: number): Promise<number> {
    return this.#call((done) => fs.read(this.#fd, buffer, offset, buffer.length - offset, position, done));
  }

  /** Like `read`, for several buffers. */
  readVectored(buffers: readonly Buffer[], position: number): Promise<number> {
    return this.#call((done) => fs.readv(this.#fd, buffers, position, done));
  }

  /** Resolves to the number of bytes written, which may be fewer than given. */
  write(chunks: readonly Uint8Array[], position: number): Promise<number> {
    return this.#call((done) => fs.writev(this.#fd, chunks, position, done));
  }

  datasync(): Promise<void> {
    return this.#call((done) => fs.fdatasync(this.#fd, done));
  }

  sync(): Promise<void> {
    return this.#call((done) => fs.fsync(this.#fd, done));
  }

  truncate(length: number): Promise<void> {
    return this.#call((done) => fs.ftruncate(this.#fd, length, done));
  }

  stat(): Promise<fs.Stats> {
    return this.#call((done) => fs.fstat(this.#fd, done));
  }

  /** Idempotent. */
  close(): Promise<void> {
    return (this.#closing ??= new Promise((resolve, reject) => {
      this.#onIdle = () => fs.close(this.#fd, (error) => (error === null ? resolve() : reject(error)));
      if (this.#callsInFlight === 0) this.#onIdle();
    }));
  }

  #call<T>(start: (done: Callback<T>) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#closing !== null) throw Object.assign(new Error('EBADF: the file is closed'), { code: 'EBADF' });
      start((error, result) => {
        if (--this.#callsInFlight === 0) this.#onIdle?.();
        if (error === null) resolve(result);
        else reject(error);
      });
      // Not earlier, because invalid arguments throw without a callback.
      this.#callsInFlight++;
    });
  }
}

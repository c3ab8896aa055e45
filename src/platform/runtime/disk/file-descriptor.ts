/**
 * An open file, on the callback API of `node:fs`. A `FileHandle` allocates two typed arrays and a native promise for
 * every call, and is itself a weak native object, which together cost more than a cached read.
 *
 * The kernel reuses descriptor numbers, so a late call could reach another file. `close` therefore waits for the calls
 * in flight, and later calls fail with EBADF.
 */
import * as fs from 'node:fs';
import { promisify } from 'node:util';
import type { Callback, DriveIo, IoKind } from './drive-io.ts';

/** An fsync may be waiting for a file that is opened with any of these. */
const URGENT_FLAGS = fs.constants.O_WRONLY | fs.constants.O_RDWR | fs.constants.O_DIRECTORY;
const closeDescriptor = promisify(fs.close);

export class FileDescriptor {
  readonly #io: DriveIo;
  readonly #fd: number;
  readonly #disown: () => void;
  /** Includes those that wait for a thread. */
  #callsInFlight = 0;
  #closing: Promise<void> | null = null;
  #onIdle: (() => void) | null = null;

  static open(io: DriveIo, path: string, flags: number, mode?: number): Promise<FileDescriptor> {
    return io.call((flags & URGENT_FLAGS) === 0 ? 'read' : 'other', (done) => {
      fs.open(path, flags, mode, (error, fd) => done(error, (error ?? new FileDescriptor(io, fd)) as FileDescriptor));
    });
  }

  private constructor(io: DriveIo, fd: number) {
    this.#io = io;
    this.#fd = fd;
    this.#disown = io.own(() => closeDescriptor(fd));
  }

  /** Reads into `buffer` from `offset` to its end. Resolves to the number of bytes read, which may be lower. */
  read(buffer: Buffer, offset: number, position: number): Promise<number> {
    return this.#call('read', (done) => fs.read(this.#fd, buffer, offset, buffer.length - offset, position, done));
  }

  /** Like `read`, for several buffers. */
  readVectored(buffers: readonly Buffer[], position: number): Promise<number> {
    return this.#call('read', (done) => fs.readv(this.#fd, buffers, position, done));
  }

  /** Resolves to the number of bytes written, which may be fewer than given. */
  write(chunks: readonly Uint8Array[], position: number): Promise<number> {
    return this.#call('other', (done) => fs.writev(this.#fd, chunks, position, done));
  }

  datasync(): Promise<void> {
    return this.#call('other', (done) => fs.fdatasync(this.#fd, done));
  }

  sync(): Promise<void> {
    return this.#call('other', (done) => fs.fsync(this.#fd, done));
  }

  truncate(length: number): Promise<void> {
    return this.#call('other', (done) => fs.ftruncate(this.#fd, length, done));
  }

  stat(): Promise<fs.Stats> {
    return this.#call('other', (done) => fs.fstat(this.#fd, done));
  }

  /** Idempotent. */
  close(): Promise<void> {
    return (this.#closing ??= new Promise((resolve) => {
      const close = (done: Callback<void>): void => {
        this.#disown();
        fs.close(this.#fd, done);
      };
      this.#onIdle = () => resolve(this.#io.call('other', close));
      if (this.#callsInFlight === 0) this.#onIdle();
    }));
  }

  #call<T>(kind: IoKind, start: (done: Callback<T>) => void): Promise<T> {
    if (this.#closing !== null)
      return Promise.reject(Object.assign(new Error('EBADF: the file is closed'), { code: 'EBADF' }));
    this.#callsInFlight++;
    const result = this.#io.call(kind, start);
    result.then(this.#onSettled, this.#onSettled);
    return result;
  }

  readonly #onSettled = (): void => {
    if (--this.#callsInFlight === 0) this.#onIdle?.();
  };
}

/** The Unix socket of a directory lock. It accepts connections only from its own machine. */
import { once } from 'node:events';
import * as fs from 'node:fs/promises';
import * as net from 'node:net';
import * as path from 'node:path';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { createInUseError, LOCK_FILES } from '../../../common/domain/drives/lock-files.ts';

/** A socket path length that all platforms support. */
const MAX_SOCKET_PATH_BYTES = 100;
const STALE_CODES: readonly unknown[] = ['ECONNREFUSED', 'ENOENT', 'ENOTSOCK'];

export class LockSocket {
  readonly #directory: string;
  readonly #handle: fs.FileHandle;
  /** Undefined if every path to the socket is too long. */
  readonly #address: string | undefined;
  #server: net.Server | null = null;
  #isPinned = false;

  static async open(directory: string): Promise<LockSocket> {
    return new LockSocket(directory, await fs.open(directory, 'r'));
  }

  private constructor(directory: string, handle: fs.FileHandle) {
    this.#directory = directory;
    this.#handle = handle;
    const alias = process.platform === 'linux' ? `/proc/self/fd/${handle.fd}` : path.relative('.', directory);
    this.#address = [directory, alias]
      .map((parent) => path.join(parent, LOCK_FILES.socket))
      .find((address) => Buffer.byteLength(address) <= MAX_SOCKET_PATH_BYTES);
  }

  /** The kernel accepts the connection, so this also detects a paused process. */
  async isListening(): Promise<boolean> {
    return (await this.#probe()) !== 'stale';
  }

  /** @throws DhtError DHT_ERR_DATA_DIR_IN_USE, or DHT_ERR_SETTING_INVALID if this user may not connect. */
  async rejectIfListening(): Promise<void> {
    const state = await this.#probe();
    if (state === 'listening') throw createInUseError(this.#directory);
    if (state === 'denied')
      throw new DhtError(
        'DHT_ERR_SETTING_INVALID',
        `the lock of ${this.#directory} belongs to another user. Stop that user's server, if it still runs, and ` +
          'give the data directory to this user with chown -R',
      );
  }

  async #probe(): Promise<'listening' | 'stale' | 'denied'> {
    if (this.#address === undefined) return 'stale';
    const stream = net.connect(this.#address);
    try {
      await once(stream, 'connect');
      return 'listening';
    } catch (error) {
      if (getErrnoCode(error) === 'EACCES') return 'denied';
      return STALE_CODES.includes(getErrnoCode(error)) ? 'stale' : 'listening';
    } finally {
      stream.destroy();
    }
  }

  /**
   * Replaces any stale socket. Returns false if the file system cannot hold one.
   *
   * @throws DhtError DHT_ERR_DATA_DIR_IN_USE if another process is listening.
   */
  async listen(): Promise<boolean> {
    await this.rejectIfListening();
    await this.#unlink();
    if (this.#address === undefined) return false;
    const server = net.createServer((stream) => stream.destroy());
    try {
      await once(server.listen(this.#address), 'listening');
    } catch (error) {
      if (getErrnoCode(error) === 'EADDRINUSE') throw createInUseError(this.#directory);
      // exfat-fuse leaves a regular file.
      await this.#unlink();
      return false;
    }
    // A failed accept must not crash the process.
    this.#server = server.on('error', () => undefined).unref();
    return true;
  }

  /** @see LOCK_FILES.pin */
  async pin(): Promise<void> {
    await fs.mkdir(path.join(this.#directory, LOCK_FILES.pin)).catch((error: unknown) => {
      if (getErrnoCode(error) !== 'EEXIST') throw error;
    });
    this.#isPinned = true;
  }

  async close(): Promise<void> {
    // Closing deletes the socket synchronously, which would block the event loop if the drive were frozen.
    if (this.#server !== null) await this.#unlink().catch(() => undefined);
    await this.#server?.[Symbol.asyncDispose]();
    this.#server = null;
    if (this.#isPinned) await fs.rmdir(path.join(this.#directory, LOCK_FILES.pin)).catch(() => undefined);
    await this.#handle.close();
  }

  async #unlink(): Promise<void> {
    await fs.unlink(path.join(this.#directory, LOCK_FILES.socket)).catch((error: unknown) => {
      if (getErrnoCode(error) !== 'ENOENT') throw error;
    });
  }
}

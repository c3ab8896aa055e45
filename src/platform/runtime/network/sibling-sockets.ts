/**
 * Unix sockets between the nodes of one supervisor, which cost less CPU time than TLS over TCP. They lie in a directory
 * that only their user can enter, and that replaces the handshake. Whenever they are unavailable, the nodes use TCP.
 *
 * Source: protocol#encryption.
 */
import { lstatSync, mkdtempSync, rmSync } from 'node:fs';
import * as net from 'node:net';
import { tmpdir } from 'node:os';
import * as path from 'node:path';
import type { ByteStream } from '../../../common/ports/byte-network.ts';
import { NodeStream } from './node-stream.ts';

/** A longer path may be truncated, and so lead outside the directory. */
const MAX_SOCKET_PATH_BYTES = 100;
const GROUP_AND_OTHER_PERMISSIONS = 0o077;

/** Creates the directory, and removes it when this process exits. Returns null if there is no place for it. */
export function createSocketDirectory(): string | null {
  try {
    const directory = mkdtempSync(path.resolve(tmpdir(), 'dht-sockets-'));
    process.once('exit', () => removeQuietly(directory));
    return directory;
  } catch {
    return null;
  }
}

function removeQuietly(target: string): void {
  try {
    rmSync(target, { recursive: true, force: true });
  } catch {
    // A leftover socket accepts no connections.
  }
}

export class SiblingSockets {
  readonly #directory: string;
  readonly #keyIdentity: string;
  readonly #createStream: (socket: net.Socket) => NodeStream;

  /** @param keyIdentity - Part of each name, so that nodes with different secrets meet in a TLS handshake instead. */
  constructor(directory: string, keyIdentity: string, createStream: (socket: net.Socket) => NodeStream) {
    this.#createStream = createStream;
    this.#directory = directory;
    this.#keyIdentity = keyIdentity;
  }

  /** Connects to the sibling with this TCP port. Resolves to null if it does not listen here. Never waits for it. */
  dial(port: number): Promise<ByteStream | null> {
    const socketPath = this.#findPath(port);
    if (socketPath === null) return Promise.resolve(null);
    return new Promise((resolve) => {
      let stream: NodeStream | null = null;
      const socket = net.connect({ path: socketPath, onread: NodeStream.createReader(() => stream) });
      socket.once('error', () => resolve(null));
      socket.once('connect', () => resolve((stream = this.#createStream(socket))));
    });
  }

  /**
   * Listens if possible, and returns a function that stops it.
   *
   * @param port - The caller has bound this TCP port, so any existing socket is that of a dead process.
   */
  listen(port: number, onStream: (stream: ByteStream) => void): () => void {
    const socketPath = this.#findPath(port);
    if (socketPath === null) return () => undefined;
    removeQuietly(socketPath);
    const server = net.createServer((socket) => onStream(this.#createStream(socket)));
    server.on('error', () => undefined).listen(socketPath);
    return () => void server.close();
  }

  /** Checks the directory each time, because another user could recreate it after a cleanup of temporary files. */
  #findPath(port: number): string | null {
    const socketPath = path.join(this.#directory, `${port}-${this.#keyIdentity}`);
    try {
      const stats = lstatSync(this.#directory);
      const isPrivate = stats.uid === process.geteuid?.() && (stats.mode & GROUP_AND_OTHER_PERMISSIONS) === 0;
      const isUsable = stats.isDirectory() && Buffer.byteLength(socketPath) <= MAX_SOCKET_PATH_BYTES;
      return isPrivate && isUsable ? socketPath : null;
    } catch {
      return null;
    }
  }
}

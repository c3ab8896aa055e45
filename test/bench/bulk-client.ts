/**
 * Minimal HTTP/1.1 client for large bodies. It uses one socket and one reused receive buffer to keep its own overhead
 * low. Supports one request at a time, and only responses with a Content-Length.
 */
import { connect, type Socket } from 'node:net';

const RECEIVE_BYTES = 1024 * 1024;

export class BulkClient {
  readonly #socket: Socket;
  #head = '';
  #status = 0;
  #bodyBytesLeft = -1;
  #bodyBytes = 0;
  #pending: { readonly resolve: (response: BulkResponse) => void; readonly reject: (error: Error) => void } | null =
    null;

  private constructor(socket: Socket) {
    this.#socket = socket;
  }

  static open(port: number): Promise<BulkClient> {
    return new Promise((resolve, reject) => {
      const holder: { client: BulkClient | null } = { client: null };
      const onread = {
        buffer: Buffer.allocUnsafe(RECEIVE_BYTES),
        callback: (bytes: number, buffer: Uint8Array): boolean => {
          holder.client?.onBytes(Buffer.from(buffer.buffer, buffer.byteOffset, bytes));
          return true;
        },
      };
      const socket = connect({ port, host: '127.0.0.1', onread });
      holder.client = new BulkClient(socket);
      socket.setNoDelay(true);
      socket.once('connect', () => {
        resolve(holder.client as BulkClient);
      });
      socket.once('error', reject);
      socket.on('error', (error) => {
        holder.client?.fail(error);
      });
      socket.on('close', () => {
        holder.client?.fail(new Error('Connection closed'));
      });
    });
  }

  /** Sends the chunks as one body, respecting backpressure. */
  async put(path: string, chunks: readonly Buffer[]): Promise<BulkResponse> {
    const length = chunks.reduce((sum, chunk) => sum + chunk.length, 0);
    const response = this.#expectResponse();
    this.#socket.write(
      `PUT ${path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/octet-stream\r\ncontent-length: ` +
        `${length}\r\n\r\n`,
    );
    for (const chunk of chunks) {
      if (this.#pending === null) break;
      if (!this.#socket.write(chunk))
        await Promise.race([
          new Promise<void>((resolve) => {
            this.#socket.once('drain', resolve);
          }),
          response,
        ]);
    }
    return await response;
  }

  async get(path: string): Promise<BulkResponse> {
    const response = this.#expectResponse();
    this.#socket.write(`GET ${path} HTTP/1.1\r\nhost: localhost\r\n\r\n`);
    return await response;
  }

  close(): void {
    this.#pending = null;
    this.#socket.destroy();
  }

  onBytes(bytes: Buffer): void {
    let body = bytes.length;
    if (this.#bodyBytesLeft < 0) {
      this.#head += bytes.toString('latin1');
      const end = this.#head.indexOf('\r\n\r\n');
      if (end < 0) return;
      this.#status = Number(this.#head.slice(9, 12));
      this.#bodyBytesLeft = Number(/\r\ncontent-length: *(\d+)/i.exec(this.#head)?.[1] ?? 0);
      body = this.#head.length - end - 4;
    }
    this.#bodyBytesLeft -= body;
    this.#bodyBytes += body;
    if (this.#bodyBytesLeft > 0) return;
    const pending = this.#pending;
    this.#pending = null;
    pending?.resolve({ status: this.#status, bytes: this.#bodyBytes });
  }

  fail(error: Error): void {
    this.#pending?.reject(error);
    this.#pending = null;
  }

  #expectResponse(): Promise<BulkResponse> {
    this.#head = '';
    this.#bodyBytesLeft = -1;
    this.#bodyBytes = 0;
    return new Promise((resolve, reject) => {
      this.#pending = { resolve, reject };
    });
  }
}

export interface BulkResponse {
  readonly status: number;
  /** Body length. */
  readonly bytes: number;
}

/**
 * Minimal HTTP/1.1 client for large bodies. It uses one socket and one reused receive buffer to keep its own overhead
 * low. Supports one request at a time, and only responses with a Content-Length.
 */
import { connect, type Socket } from 'node:net';

const RECEIVE_BUFFER_BYTES = 1024 * 1024;

export class BulkClient {
  readonly #socket: Socket;
  #headerText = '';
  #status = 0;
  #bodyBytesLeft = -1;
  #bodyBytes = 0;
  #pendingResponse: {
    readonly resolve: (response: BulkResponse) => void;
    readonly reject: (error: Error) => void;
  } | null = null;

  private constructor(socket: Socket) {
    this.#socket = socket;
  }

  static open(port: number): Promise<BulkClient> {
    return new Promise((resolve, reject) => {
      const clientRef: { client: BulkClient | null } = { client: null };
      const onread = {
        buffer: Buffer.allocUnsafe(RECEIVE_BUFFER_BYTES),
        callback: (bytes: number, buffer: Uint8Array): boolean => {
          clientRef.client?.onBytes(Buffer.from(buffer.buffer, buffer.byteOffset, bytes));
          return true;
        },
      };
      const socket = connect({ port, host: '127.0.0.1', onread });
      clientRef.client = new BulkClient(socket);
      socket.setNoDelay(true);
      socket.once('connect', () => {
        resolve(clientRef.client as BulkClient);
      });
      socket.once('error', reject);
      socket.on('error', (error) => {
        clientRef.client?.fail(error);
      });
      socket.on('close', () => {
        clientRef.client?.fail(new Error('Connection closed'));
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
      if (this.#pendingResponse === null) break;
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
    this.#pendingResponse = null;
    this.#socket.destroy();
  }

  onBytes(bytes: Buffer): void {
    let body = bytes.length;
    if (this.#bodyBytesLeft < 0) {
      this.#headerText += bytes.toString('latin1');
      const end = this.#headerText.indexOf('\r\n\r\n');
      if (end < 0) return;
      this.#status = Number(this.#headerText.slice(9, 12));
      this.#bodyBytesLeft = Number(/\r\ncontent-length: *(\d+)/i.exec(this.#headerText)?.[1] ?? 0);
      body = this.#headerText.length - end - 4;
    }
    this.#bodyBytesLeft -= body;
    this.#bodyBytes += body;
    if (this.#bodyBytesLeft > 0) return;
    const pending = this.#pendingResponse;
    this.#pendingResponse = null;
    pending?.resolve({ status: this.#status, bytes: this.#bodyBytes });
  }

  fail(error: Error): void {
    this.#pendingResponse?.reject(error);
    this.#pendingResponse = null;
  }

  #expectResponse(): Promise<BulkResponse> {
    this.#headerText = '';
    this.#bodyBytesLeft = -1;
    this.#bodyBytes = 0;
    return new Promise((resolve, reject) => {
      this.#pendingResponse = { resolve, reject };
    });
  }
}

export interface BulkResponse {
  readonly status: number;
  /** Body length. */
  readonly bytes: number;
}

/** Sends HTTP requests byte for byte, including those that node:http and the AWS SDK would normalize or reject. */
import { connect } from 'node:net';

export interface RawRequest {
  readonly method: string;
  readonly target: string;
  /** Values are Latin-1. An array is sent as repeated header lines. */
  readonly headers: Readonly<Record<string, string | readonly string[]>>;
  readonly body?: Buffer | string;
  /** Sends the body with Transfer-Encoding: chunked, in chunks of this many bytes. */
  readonly chunkBytes?: number;
  /** The source address, in 127.0.0.0/8. */
  readonly localAddress?: string;
}

export interface RawResponse {
  /** 0 if the server closed the connection without a response. */
  readonly status: number;
  /** The status line and headers, decoded as Latin-1. */
  readonly headerText: string;
  readonly text: string;
  /** The S3 or /v1 error code, or null. */
  readonly code: string | null;
}

export function encodeRequest({ method, target, headers, body = '', chunkBytes }: RawRequest): Buffer {
  const data = Buffer.from(body).toString('latin1');
  const framing = chunkBytes === undefined ? `content-length:${data.length}` : 'transfer-encoding:chunked';
  const lines = Object.entries(headers).flatMap(([name, values]) => [values].flat().map((value) => `${name}:${value}`));
  const head = [`${method} ${target} HTTP/1.1`, ...lines, framing, 'connection:close', '', ''].join('\r\n');
  return Buffer.from(head + (chunkBytes === undefined ? data : `${encodeChunks(data, chunkBytes)}\r\n`), 'latin1');
}

/** Encodes `data` with chunked framing, for HTTP or unsigned aws-chunked. Omits the trailers and the final CRLF. */
export function encodeChunks(data: string, chunkBytes: number): string {
  const chunks: string[] = [];
  for (let offset = 0; offset < data.length; offset += chunkBytes) {
    const chunk = data.slice(offset, offset + chunkBytes);
    chunks.push(`${chunk.length.toString(16)}\r\n${chunk}\r\n`);
  }
  return `${chunks.join('')}0\r\n`;
}

export function sendRaw(port: number, request: RawRequest): Promise<RawResponse> {
  return new Promise((resolve) => {
    const chunks: Buffer[] = [];
    const socket = connect({ host: '127.0.0.1', port, localAddress: request.localAddress ?? '127.0.0.1' });
    socket.on('data', (chunk: Buffer) => chunks.push(chunk)).on('error', () => undefined);
    socket.on('close', () => {
      const bytes = Buffer.concat(chunks);
      const end = Math.max(0, bytes.indexOf('\r\n\r\n'));
      const head = bytes.toString('latin1', 0, end);
      const text = bytes.toString('utf8', end + 4);
      const code = /(?:<Error><Code>|"code": ?")(\w+)/.exec(text)?.[1] ?? null;
      resolve({ status: Number(head.slice(9, 12)), headerText: head, text, code });
    });
    socket.write(encodeRequest(request));
  });
}

export const FORM_TYPE = 'multipart/form-data; boundary=b';

/** Returns a form of the type `FORM_TYPE` whose last part is the field "file". */
export function encodeForm(fields: readonly (readonly [string, string])[], filename = 'f', content = 'x'): string {
  const part = (parameters: string, value: string): string =>
    `--b\r\nContent-Disposition: form-data; ${parameters}\r\n\r\n${value}\r\n`;
  const parts = fields.map(([name, value]) => part(`name="${name}"`, value));
  return `${parts.join('')}${part(`name="file"; filename="${filename}"`, content)}--b--\r\n`;
}

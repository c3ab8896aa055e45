import { constants, openSync } from 'node:fs';
import { Socket } from 'node:net';

/**
 * Reads a pipe until EOF or until at least `length` bytes have arrived. Uses a nonblocking socket, because a file read
 * would block a pool thread and prevent the process from exiting.
 */
export async function readPipe(file: string, length: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let count = 0;
  const fd = openSync(file, constants.O_RDONLY | constants.O_NONBLOCK);
  for await (const chunk of new Socket({ fd, readable: true, writable: false }) as AsyncIterable<Buffer>) {
    chunks.push(chunk);
    count += chunk.length;
    if (count >= length) break;
  }
  return Buffer.concat(chunks);
}

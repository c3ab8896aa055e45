import { constants, openSync } from 'node:fs';
import { Socket } from 'node:net';

/**
 * What comes out of a pipe until its writers close it, `length` bytes or somewhat more at most. It is read as a socket,
 * because a thread that waits for a writer would keep the process from ending.
 */
export async function readPipe(file: string, length: number): Promise<Buffer> {
  const pieces: Buffer[] = [];
  let count = 0;
  const fd = openSync(file, constants.O_RDONLY | constants.O_NONBLOCK);
  for await (const piece of new Socket({ fd, readable: true, writable: false }) as AsyncIterable<Buffer>) {
    pieces.push(piece);
    count += piece.length;
    if (count >= length) break;
  }
  return Buffer.concat(pieces);
}

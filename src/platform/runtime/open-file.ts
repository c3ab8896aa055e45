/** Local files read in order, in large pieces: 256 KiB take a tenth of the calls that a stream's 64 KiB would. */
import { open, type FileHandle } from 'node:fs/promises';
import type { OpenFile } from '../../common/ports/local-files.ts';

export const PIECE_BYTES = 256 * 1024;

/** The first `size` bytes of the file; it ends earlier when the file does. */
export async function openForReading(file: string, size: number): Promise<OpenFile> {
  const handle = await open(file, 'r');
  let at = 0;
  return {
    size,
    next: async () => {
      const piece = await readPiece(handle, at, Math.min(PIECE_BYTES, size - at));
      at += piece.length;
      return piece.length === 0 ? null : piece;
    },
    close: () => handle.close(),
  };
}

/** `length` bytes, or less at the end of the file. Position null: behind the last ones that were read. */
export async function readPiece(handle: FileHandle, position: number | null, length: number): Promise<Buffer> {
  const piece = Buffer.allocUnsafe(length);
  let count = 0;
  while (count < length) {
    const { bytesRead } = await handle.read(piece, count, length - count, position === null ? null : position + count);
    if (bytesRead === 0) break;
    count += bytesRead;
  }
  return piece.subarray(0, count);
}

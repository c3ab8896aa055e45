/** Reads local files sequentially in 256 KiB chunks, which needs far fewer calls than a 64 KiB stream. */
import { open, type FileHandle } from 'node:fs/promises';
import type { OpenFile } from '../../../common/ports/local-files.ts';

export const FILE_CHUNK_BYTES = 256 * 1024;

/** Opens the first `size` bytes of a file for reading. The stream ends early if the file is shorter. */
export async function openForReading(file: string, size: number): Promise<OpenFile> {
  const handle = await open(file, 'r');
  let offset = 0;
  return {
    size,
    next: async () => {
      const chunk = await readFileChunk(handle, offset, Math.min(FILE_CHUNK_BYTES, size - offset));
      offset += chunk.length;
      return chunk.length === 0 ? null : chunk;
    },
    close: () => handle.close(),
  };
}

/** Reads `length` bytes, or fewer at end of file. A null position reads from the current file offset. */
export async function readFileChunk(handle: FileHandle, position: number | null, length: number): Promise<Buffer> {
  const chunk = Buffer.allocUnsafe(length);
  let count = 0;
  while (count < length) {
    const { bytesRead } = await handle.read(chunk, count, length - count, position === null ? null : position + count);
    if (bytesRead === 0) break;
    count += bytesRead;
  }
  return chunk.subarray(0, count);
}

import type { BodyReader, BodySource, ByteRange } from '../../../../src/common/domain/registers/object-operation.ts';

/** Returns copies of `bytes` in chunks. Freeing a chunk overwrites it, which exposes any use after free. */
export function createReader(bytes: Buffer, chunkBytes = 256 * 1024): BodyReader {
  let offset = 0;
  const next = (): Promise<Buffer | null> => {
    const chunk = bytes.subarray(offset, (offset += chunkBytes));
    return Promise.resolve(chunk.length === 0 ? null : Buffer.from(chunk));
  };
  return { next, free: (chunk) => chunk.fill(0), cancel: () => undefined };
}

export function slice(bytes: Buffer, { offset, length }: ByteRange): Buffer {
  return bytes.subarray(offset, offset + length);
}

export function createOpener(bytes: Buffer, chunkBytes?: number): (range: ByteRange) => BodyReader {
  return (range) => createReader(slice(bytes, range), chunkBytes);
}

/** @param chunks - Receives the chunks, also if the read fails. */
export async function readAll(source: BodySource, chunks: Buffer[] = []): Promise<Buffer> {
  for (let chunk = await source.next(); chunk !== null; chunk = await source.next()) {
    chunks.push(Buffer.from(chunk));
    source.free?.(chunk);
  }
  return Buffer.concat(chunks);
}

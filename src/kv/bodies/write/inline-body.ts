/**
 * Result of buffering the start of an object body. A small body fits within the limit for inline storage in the log. A
 * large body is returned as a source that replays the buffered chunks first, so nothing is copied or read twice.
 */
import { isPooled } from '../../../common/domain/bodies/body-memory.ts';
import type { BodySource } from '../../../common/domain/registers/object-operation.ts';

export type CollectedBody =
  | { readonly kind: 'small'; readonly bytes: Buffer }
  | { readonly kind: 'large'; readonly source: BodySource }
  /** The client aborted the upload. */
  | { readonly kind: 'aborted' };

export async function readInline(source: BodySource, inlineBytesMax: number): Promise<CollectedBody> {
  const chunks: Buffer[] = [];
  let size = 0;
  while (size <= inlineBytesMax) {
    const chunk = await source.next().catch(() => 'aborted' as const);
    if (chunk === 'aborted') return { kind: 'aborted' };
    if (chunk === null) {
      const only = chunks.length === 1 ? chunks[0] : undefined;
      // Slices of the body can outlive it in a socket or disk queue, and the pool would reuse their memory.
      if (only !== undefined && !isPooled(only)) return { kind: 'small', bytes: only };
      const bytes = Buffer.concat(chunks);
      for (const copied of chunks) source.free?.(copied);
      return { kind: 'small', bytes };
    }
    chunks.push(chunk);
    size += chunk.length;
  }
  return {
    kind: 'large',
    source: {
      next: () => {
        const chunk = chunks.shift();
        return chunk === undefined ? source.next() : Promise.resolve(chunk);
      },
      free: (chunk) => source.free?.(chunk),
      size: source.size ?? null,
      ...(source.getDigest && { getDigest: source.getDigest }),
    },
  };
}

/**
 * Buffer pool for the chunks of large bodies. Chunks are freed explicitly, because V8 counts them against its small
 * heap and would otherwise collect garbage dozens of times per second.
 *
 * The pool is one page-aligned block, as required for direct I/O. If it is exhausted or unavailable, ordinary buffers
 * are used.
 *
 * Ownership:
 * - Upload, coordinator: bodies/upload-fan-out.ts frees a chunk once all replicas have written it, and a socket buffer
 *   once it is split into chunks.
 * - Upload, replica: protocol/frame.ts allocates the chunk; peer/server-connection.ts frees it after the reply.
 * - Download: api/http/bodies/response-body.ts frees a chunk after the socket write, bodies/download.ts after the disk
 *   write.
 * - Download, replica: peer/frame-stream.ts frees the body of a fetch reply after the socket write.
 * - Aborted download: response-body.ts frees the chunk being sent, and bodies/body-reader.ts the undelivered ones.
 * - Other failures: a chunk returns to the pool when its Buffer is garbage collected. Code that holds a slice must
 *   therefore also hold the Buffer.
 */
import { CHUNK_BYTES } from '../limits.ts';

/** TypeScript declares WebAssembly only in its DOM library. */
declare const WebAssembly: {
  readonly Memory: new (pages: { readonly initial: number; readonly maximum: number }) => WasmMemory;
};

interface WasmMemory {
  readonly buffer: ArrayBuffer;
}

/** Bodies of at least this size never share their backing buffer, so they can be freed explicitly. */
export const MIN_UNSHARED_BUFFER_BYTES = 32 * 1024;
/** Alignment of addresses, offsets and lengths for direct I/O. */
export const PAGE_BYTES = 4096;
/** 32 MiB, shared by coordinated uploads and chunks received as a replica. */
const POOL_CHUNKS = 128;
/** Limit on freed buffers kept for reuse. Each is at most `MAX_SPARE_BYTES`. */
const MAX_SPARES = 16;
const MAX_SPARE_BYTES = 4 * CHUNK_BYTES + PAGE_BYTES;
const WASM_PAGE_BYTES = 65_536;
/** The start of the WebAssembly page behind the chunks, which belongs to encoding/reed-solomon.ts. */
export const POOL_SCRATCH_OFFSET = POOL_CHUNKS * CHUNK_BYTES;

/** WebAssembly memory is the only way to get a page-aligned address in Node. Null if the allocation failed. */
export const poolMemory = allocatePool();
const pool = poolMemory?.buffer ?? null;
const freeChunks = Array.from({ length: pool === null ? 0 : POOL_CHUNKS }, (_, i) => i);
const chunkIndexes = new WeakMap<Uint8Array, number>();
const finalizer = new FinalizationRegistry<number>((chunk) => freeChunks.push(chunk));
/** Freed buffers, oldest first. Held weakly, so that a full garbage collection releases them. */
let spares = new WeakRef<ArrayBuffer[]>([]);

function allocatePool(): WasmMemory | null {
  const pages = POOL_SCRATCH_OFFSET / WASM_PAGE_BYTES + 1;
  try {
    return new WebAssembly.Memory({ initial: pages, maximum: pages });
  } catch {
    return null;
  }
}

/** Allocates an uninitialized chunk. Release it with `freeBody`. */
export function allocateChunk(bytes: number): Buffer {
  const chunk = bytes === CHUNK_BYTES ? freeChunks.pop() : undefined;
  if (chunk === undefined || pool === null) return Buffer.allocUnsafeSlow(bytes);
  const memory = Buffer.from(pool, chunk * CHUNK_BYTES, CHUNK_BYTES);
  chunkIndexes.set(memory, chunk);
  finalizer.register(memory, chunk, memory);
  return memory;
}

/**
 * Allocates an uninitialized buffer outside the pool. Reuses the memory of a freed body if possible, because the page
 * faults of new memory cost about as much as reading a cached file into it. The backing store of a large buffer is
 * therefore rounded up to whole chunks, plus a page for a file's trailer.
 */
export function allocateBuffer(bytes: number): Buffer {
  if (!isSpareSize(bytes)) return Buffer.allocUnsafe(bytes);
  const capacity = Math.ceil((bytes - PAGE_BYTES) / CHUNK_BYTES) * CHUNK_BYTES + PAGE_BYTES;
  const buffers = spares.deref();
  const index = buffers?.findLastIndex(({ byteLength }) => byteLength >= bytes && byteLength <= capacity) ?? -1;
  const spare = index < 0 ? undefined : buffers?.splice(index, 1)[0];
  return Buffer.from(spare ?? Buffer.allocUnsafeSlow(capacity).buffer, 0, bytes);
}

export function countAllocatedChunks(): number {
  return POOL_CHUNKS - freeChunks.length;
}

export function isPageAligned(bytes: Uint8Array): boolean {
  return bytes.buffer === pool && bytes.byteOffset % PAGE_BYTES === 0 && bytes.length % PAGE_BYTES === 0;
}

/**
 * Frees a body that was received from a peer or read from disk. It must no longer be in use, including by pending I/O.
 * Small bodies may share a backing buffer and are left to the garbage collector.
 */
export function freeBody(body: Uint8Array): void {
  const chunk = chunkIndexes.get(body);
  if (chunk !== undefined) {
    chunkIndexes.delete(body);
    finalizer.unregister(body);
    freeChunks.push(chunk);
  } else if (body.length >= MIN_UNSHARED_BUFFER_BYTES) {
    detach(body);
  }
}

/** Frees a buffer that spans its whole backing store. Slices are left alone. */
export function freeBuffer(bytes: Uint8Array): void {
  if (bytes.length === bytes.buffer.byteLength) detach(bytes);
}

function detach({ buffer }: Uint8Array): void {
  if (buffer === pool || !(buffer instanceof ArrayBuffer)) return;
  // Either transfer empties every view of the buffer, so a stale slice never sees the next owner's data.
  if (isSpareSize(buffer.byteLength)) keepSpare(buffer.transfer());
  else buffer.transfer(0);
}

function isSpareSize(bytes: number): boolean {
  return bytes > CHUNK_BYTES / 2 + PAGE_BYTES && bytes <= MAX_SPARE_BYTES;
}

function keepSpare(buffer: ArrayBuffer): void {
  const buffers = spares.deref();
  if (buffers === undefined) spares = new WeakRef([buffer]);
  else if (buffers.push(buffer) > MAX_SPARES) buffers.shift()?.transfer(0);
}

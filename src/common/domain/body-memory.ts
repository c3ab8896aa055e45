/**
 * Memory for the chunks of large bodies, given back by hand as soon as nobody uses them. Left to the garbage collector
 * they make it run dozens of times a second, because V8 weighs them against its own small heap.
 *
 * Chunks lie in one block of memory, page by page, so that files can be written past the system's cache. When it is
 * used up, or the system gives none, ordinary buffers do as well.
 *
 * Who frees what:
 * - upload, at the coordinator: bodies/upload-fan-out.ts frees a chunk once all replicas have written it, and the
 *   socket's piece once it is cut into chunks;
 * - upload, at a replica: protocol/frame.ts allocates the chunk, peer/server-connection.ts frees it after the reply;
 * - download: v1/objects/response-body.ts frees a piece once the socket took it, bodies/download.ts once the disk
 *   took it;
 * - aborted download: response-body.ts frees the chunk being sent, bodies/body-reader.ts those not yet delivered;
 * - other failures: the garbage collector. A chunk is used again once its Buffer is garbage, so whoever uses a part of
 *   it keeps the Buffer itself, too.
 */
import { CHUNK_BYTES } from './limits.ts';

/** Of TypeScript's types only those for browsers have it. */
declare const WebAssembly: {
  readonly Memory: new (pages: { readonly initial: number; readonly maximum: number }) => {
    readonly buffer: ArrayBuffer;
  };
};

/** Bytes from which a body that was received or read shares its memory with nothing. */
export const OWN_MEMORY_BYTES_MIN = 32 * 1024;
/** Bytes that addresses, positions and lengths must be multiples of to be written past the system's cache. */
export const PAGE_BYTES = 4096;
/** Chunks in the block: 32 MiB, for uploads through this node and for chunks that it receives as a replica. */
const CHUNKS = 128;
const WASM_PAGE_BYTES = 65_536;

/** The base of a WebAssembly memory is the only address in Node that begins a page. Null: the system gave none. */
const block = newBlock();
const freeChunks = Array.from({ length: block === null ? 0 : CHUNKS }, (_, i) => i);
const chunkOf = new WeakMap<Uint8Array, number>();
const forgotten = new FinalizationRegistry<number>((chunk) => freeChunks.push(chunk));

function newBlock(): ArrayBuffer | null {
  const pages = (CHUNKS * CHUNK_BYTES) / WASM_PAGE_BYTES;
  try {
    return new WebAssembly.Memory({ initial: pages, maximum: pages }).buffer;
  } catch {
    return null;
  }
}

/** Memory with any content for a chunk that somebody will free. */
export function chunkMemory(bytes: number): Buffer {
  const chunk = bytes === CHUNK_BYTES ? freeChunks.pop() : undefined;
  if (chunk === undefined || block === null) return Buffer.allocUnsafeSlow(bytes);
  const memory = Buffer.from(block, chunk * CHUNK_BYTES, CHUNK_BYTES);
  chunkOf.set(memory, chunk);
  forgotten.register(memory, chunk, memory);
  return memory;
}

/** Chunks of the block that aren't free. */
export function chunksInUse(): number {
  return CHUNKS - freeChunks.length;
}

/** Whether the bytes fill whole pages of memory. */
export function fillsPages(bytes: Uint8Array): boolean {
  return bytes.buffer === block && bytes.byteOffset % PAGE_BYTES === 0 && bytes.length % PAGE_BYTES === 0;
}

/**
 * Frees a body that was received or read, and that nobody uses any more, reads and writes of the system included. Small
 * ones may lie beside others and stay.
 */
export function freeBody(body: Uint8Array): void {
  const chunk = chunkOf.get(body);
  if (chunk !== undefined) {
    chunkOf.delete(body);
    forgotten.unregister(body);
    freeChunks.push(chunk);
  } else if (body.length >= OWN_MEMORY_BYTES_MIN) {
    detach(body);
  }
}

/** Frees a buffer that was given away as a whole; parts of one stay. */
export function freeBuffer(bytes: Uint8Array): void {
  if (bytes.length === bytes.buffer.byteLength) detach(bytes);
}

function detach({ buffer }: Uint8Array): void {
  if (buffer !== block && buffer instanceof ArrayBuffer) buffer.transfer(0);
}

/**
 * Buffer pool for the chunks of large bodies. Chunks are freed explicitly, because V8 counts them against its small
 * heap and would otherwise collect garbage dozens of times per second.
 *
 * Each thread has one pool: a page-aligned block, which suits direct I/O and the WebAssembly kernels. If it is
 * exhausted or unavailable, ordinary buffers are used. A worker's pool is shared memory, so that it can pass chunks by
 * address. The main thread's is not, because a socket that reads into shared memory (`onread`) throws in Node 26.
 *
 * Each Buffer that this module returns is one reference to its chunk, and belongs to one owner. The chunk is reused
 * once every reference has been freed or garbage collected. Code that holds a slice must also hold the Buffer.
 *
 * Ownership:
 * - Upload, coordinator: seal/body-sealer.ts allocates the cells; write/upload-fan-out.ts frees one once all replicas
 *   have written it. seal/md5-lanes.ts has its own reference.
 * - Upload, replica: protocol/frame.ts allocates the chunk; peer/server-connection.ts frees it after the reply.
 * - Download: api/http/bodies/response-body.ts frees a chunk after the socket write, repair/download.ts after the disk
 *   write.
 * - Download, replica: peer/frame-stream.ts frees the body of a fetch reply after the socket write.
 * - Between a byte thread and the event loop: see platform/runtime/threads/links.ts.
 * - Aborted download: response-body.ts frees the chunk being sent, and read/body-reader.ts the undelivered ones.
 */
import { isMainThread } from 'node:worker_threads';
import { assertDefined } from '../errors/assert.ts';
import { CHUNK_BYTES } from '../limits.ts';

/** TypeScript declares WebAssembly only in its DOM library. */
declare const WebAssembly: {
  readonly Memory: new (pages: { initial: number; maximum: number; shared: boolean }) => WasmMemory;
};

interface WasmMemory {
  readonly buffer: ArrayBufferLike;
}

/** A pool, represented by the reference count of each chunk. It can be sent to another thread if it is shared. */
export type Pool = Int32Array;

/** One reference to a chunk. */
interface Reference {
  readonly counts: Pool;
  readonly slot: number;
}

/** A chunk on its way to another thread: a reference into the worker's pool, or the bytes themselves. */
export type ExportedChunk = { readonly slot: number; readonly length: number } | Uint8Array;

/** Bodies of at least this size never share their backing buffer, so they can be freed explicitly. */
export const MIN_UNSHARED_BUFFER_BYTES = 32 * 1024;
/** Alignment of addresses, offsets and lengths for direct I/O. */
export const PAGE_BYTES = 4096;
/** 40 MiB: 12 for the chunks that wait for MD5, and the rest for those on their way to a socket or a file. */
const POOL_CHUNKS = 160;
/** Limit on freed buffers kept for reuse. Each is at most `MAX_SPARE_BYTES`. */
const MAX_SPARES = 16;
const MAX_SPARE_BYTES = 4 * CHUNK_BYTES + PAGE_BYTES;
const WASM_PAGE_BYTES = 65_536;
const POISON_BYTE = 0xdb;

/** The scratch areas come first, because the MD5 kernel has their addresses built in. This one has 64 KiB. */
export const MD5_SCRATCH_ADDRESS = 0;
/** 320 KiB. */
export const CODEC_SCRATCH_ADDRESS = WASM_PAGE_BYTES;
const COUNTS_ADDRESS = CODEC_SCRATCH_ADDRESS + 5 * WASM_PAGE_BYTES;
const CHUNKS_ADDRESS = COUNTS_ADDRESS + WASM_PAGE_BYTES;
const POOL_PAGES = (CHUNKS_ADDRESS + POOL_CHUNKS * CHUNK_BYTES) / WASM_PAGE_BYTES;

/** WebAssembly memory is the only way to get a page-aligned address in Node. Null if the allocation failed. */
export const poolMemory = allocatePool();
export const ownPool = poolMemory && new Int32Array(poolMemory.buffer, COUNTS_ADDRESS, POOL_CHUNKS);
const references = new WeakMap<Uint8Array, Reference>();
const finalizer = new FinalizationRegistry<Reference>(release);
/** Freed buffers, oldest first. Held weakly, so that a full garbage collection releases them. */
let spares = new WeakRef<ArrayBuffer[]>([]);
const movable = new WeakSet<Uint8Array>();
let isPoisoning = false;

function allocatePool(): WasmMemory | null {
  try {
    return new WebAssembly.Memory({ initial: POOL_PAGES, maximum: POOL_PAGES, shared: !isMainThread });
  } catch {
    return null;
  }
}

/** Returns the Buffer that owns a reference which has already been counted. */
function createView(reference: Reference, length: number): Buffer {
  const view = Buffer.from(reference.counts.buffer, CHUNKS_ADDRESS + reference.slot * CHUNK_BYTES, length);
  references.set(view, reference);
  finalizer.register(view, reference, view);
  return view;
}

/** Takes the reference away from its Buffer, which must no longer be used. */
function takeReference(chunk: Uint8Array): Reference | undefined {
  const reference = references.get(chunk);
  if (references.delete(chunk)) finalizer.unregister(chunk);
  return reference;
}

function release({ counts, slot }: Reference): void {
  Atomics.sub(counts, slot, 1);
}

/** Allocates an uninitialized chunk, in the pool if it is a whole one. Release it with `freeBody`. */
export function allocateChunk(bytes: number): Buffer {
  return bytes === CHUNK_BYTES ? allocateCell(bytes) : Buffer.allocUnsafeSlow(bytes);
}

/**
 * Like `allocateChunk`, but uses the pool for any length up to a chunk.
 *
 * @param pool - A worker's pool. Defaults to that of this thread.
 */
export function allocateCell(bytes: number, pool: Pool | null = ownPool): Buffer {
  for (let slot; pool !== null && bytes <= CHUNK_BYTES && (slot = pool.indexOf(0)) >= 0;)
    if (Atomics.compareExchange(pool, slot, 0, 1) === 0) return createView({ counts: pool, slot }, bytes);
  return Buffer.allocUnsafeSlow(bytes);
}

/** Returns the start of a chunk, which replaces the chunk. */
export function truncateChunk(chunk: Buffer, length: number): Buffer {
  if (length === chunk.length) return chunk;
  const reference = takeReference(chunk);
  return reference === undefined ? chunk.subarray(0, length) : createView(reference, length);
}

/** Returns another reference to a chunk, or null if it is not in this thread's pool. */
export function retainChunk(chunk: Uint8Array): Buffer | null {
  const reference = references.get(chunk);
  if (reference === undefined || reference.counts !== ownPool) return null;
  Atomics.add(reference.counts, reference.slot, 1);
  return createView(reference, chunk.length);
}

/**
 * Gives up a chunk of a worker's pool, or a buffer outside any pool. The other thread must pass the result to
 * `importChunk`, once.
 */
export function exportChunk(chunk: Buffer): ExportedChunk {
  const reference = takeReference(chunk);
  return reference === undefined ? chunk : { slot: reference.slot, length: chunk.length };
}

/** @param pool - That of the worker, whichever side has exported the chunk. */
export function importChunk(pool: Pool | null, chunk: ExportedChunk): Buffer {
  if (chunk instanceof Uint8Array) return Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
  return createView({ counts: assertDefined(pool, 'the pool'), slot: chunk.slot }, chunk.length);
}

/** Declares that the receiver of a chunk, who would free it with `freeBody`, may move it to another thread instead. */
export function allowMove(chunk: Buffer): Buffer {
  if (chunk.length >= MIN_UNSHARED_BUFFER_BYTES && !isPooled(chunk)) movable.add(chunk);
  return chunk;
}

export function isMovable(chunk: Buffer): boolean {
  return movable.has(chunk);
}

/** For tests: overwrites each chunk when its last reference is freed, so that any later use shows. */
export function poisonFreedChunks(): void {
  isPoisoning = true;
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
  return ownPool?.filter((count) => count > 0).length ?? 0;
}

/** Whether the bytes are in the pool of any thread. */
export function isPooled(bytes: Uint8Array): boolean {
  return bytes.buffer === poolMemory?.buffer || bytes.buffer instanceof SharedArrayBuffer;
}

export function isPageAligned(bytes: Uint8Array): boolean {
  return isPooled(bytes) && bytes.byteOffset % PAGE_BYTES === 0 && bytes.length % PAGE_BYTES === 0;
}

/**
 * Frees a body that was received from a peer or read from disk. It must no longer be in use, including by pending I/O.
 * Small bodies may share a backing buffer and are left to the garbage collector.
 */
export function freeBody(body: Uint8Array): void {
  const reference = takeReference(body);
  if (reference !== undefined) {
    if (isPoisoning && reference.counts[reference.slot] === 1) body.fill(POISON_BYTE);
    release(reference);
  } else if (body.length >= MIN_UNSHARED_BUFFER_BYTES) {
    detach(body);
  }
}

/** Frees a buffer that spans its whole backing store. Slices are left alone. */
export function freeBuffer(bytes: Uint8Array): void {
  if (bytes.length === bytes.buffer.byteLength) detach(bytes);
}

function detach({ buffer }: Uint8Array): void {
  if (buffer === poolMemory?.buffer || !(buffer instanceof ArrayBuffer)) return;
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

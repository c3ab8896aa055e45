/**
 * MD5 for the concurrent uploads of one thread. A kernel that advances eight hashes (lanes) together takes less than
 * twice as long as one hash.
 *
 * A stream therefore hashes late: it only queues references to its chunks. The kernel runs once a stream needs its
 * digest or too many chunks are queued, and takes along the other streams that have any. No stream waits for another,
 * and no timer is involved.
 */
import { createHash, hash } from 'node:crypto';
import { freeBody, retainChunk } from '../domain/bodies/body-memory.ts';
import { loadPoolKernel, type PoolKernel } from '../encoding/kernel-loader.ts';
import { KERNEL_BASE64 } from './md5-kernel.ts';
import { MD5_SCRATCH, MD5_SINES } from './md5-scratch.ts';

export interface Md5 {
  /** A chunk of the pool must not change afterward, but the caller may free it. */
  update(bytes: Buffer): void;
  /** Returns the hex digest. May be called only once. */
  finish(): string;
  /** Releases the queued chunks of a stream that will not be finished. */
  abort(): void;
}

/** Each function hashes `length` bytes in that many lanes. See scripts/generate/md5-kernel.ts. */
type Kernel = PoolKernel<Record<`hash${1 | 2 | 4 | 8}`, (length: number) => void>>;

/** Whole blocks of a chunk that have not been hashed. */
interface Range {
  readonly chunk: Buffer;
  address: number;
  length: number;
}

const BLOCK_BYTES = 64;
/** 2 MiB, which is as much as one turn of the event loop reads from a socket. */
const MAX_STREAM_CHUNKS = 8;
const MAX_TOTAL_CHUNKS = 48;
/** On some processors, one lane is far slower than OpenSSL. A smaller body gains more from being hashed late. */
const MIN_LONE_BYTES = 4 * 2 ** 20;

/** Loaded on first use. Null if the kernel is unavailable or faulty. */
let lanes: Lanes | null | undefined;

/** The streams that have been neither finished nor aborted. */
let openCount = 0;

/** @param size - In bytes, if it is known. */
export function startMd5(size: number | null = null): Md5 {
  if (lanes === undefined) lanes = loadLanes();
  const isAlone = openCount === 0 && size !== null && size >= MIN_LONE_BYTES;
  const inner = lanes === null || isAlone ? startOpenSsl() : new Md5Stream(lanes);
  let isOpen = true;
  const close = <T>(result: T): T => {
    if (isOpen) openCount--;
    isOpen = false;
    return result;
  };
  openCount++;
  return {
    update: (bytes) => inner.update(bytes),
    finish: () => close(inner.finish()),
    abort: () => close(inner.abort()),
  };
}

function startOpenSsl(): Md5 {
  const state = createHash('md5');
  return { update: (bytes) => void state.update(bytes), finish: () => state.digest('hex'), abort: () => undefined };
}

function loadLanes(): Lanes | null {
  const kernel: Kernel | null = loadPoolKernel(KERNEL_BASE64);
  const loaded = kernel && new Lanes(kernel);
  return loaded?.isCorrect() === true ? loaded : null;
}

class Lanes {
  readonly memory: Buffer;
  readonly #kernel: Kernel['exports'];
  readonly #words: Int32Array;
  /** The streams that have queued chunks, longest waiting first. */
  readonly #waiting = new Set<Md5Stream>();
  #chunkCount = 0;

  constructor({ exports, memory }: Kernel) {
    this.memory = memory;
    this.#kernel = exports;
    this.#words = new Int32Array(memory.buffer);
    for (const [step, sine] of MD5_SINES.entries())
      this.#words.fill(sine, MD5_SCRATCH.sines / 4 + 4 * step, MD5_SCRATCH.sines / 4 + 4 * step + 4);
  }

  /** Compares every lane of every function with OpenSSL, because a wrong ETag would be stored permanently. */
  isCorrect(): boolean {
    const block = MD5_SCRATCH.input + MD5_SCRATCH.inputBytes / 2;
    const addresses = Array.from({ length: MD5_SCRATCH.maxLanes }, (_, lane) => block + lane);
    this.memory.fill('a known vector', block, block + 2 * BLOCK_BYTES);
    return [1, 2, 4, 8].every((count) => {
      const streams = Array.from({ length: count }, () => new Md5Stream(this));
      this.run(streams, addresses, BLOCK_BYTES);
      return streams.every((stream, lane) => {
        stream.byteCount = BLOCK_BYTES;
        return stream.finish() === hash('md5', this.memory.subarray(block + lane, block + lane + BLOCK_BYTES));
      });
    });
  }

  enqueue(stream: Md5Stream, range: Range): void {
    stream.queue.push(range);
    this.#waiting.add(stream);
    this.#chunkCount++;
    while (stream.queue.length > MAX_STREAM_CHUNKS || this.#chunkCount > MAX_TOTAL_CHUNKS) this.#advance(stream);
  }

  drain(stream: Md5Stream): void {
    while (stream.queue.length > 0) this.#advance(stream);
  }

  /** Frees the oldest chunk of a stream. */
  dequeue(stream: Md5Stream): void {
    freeBody((stream.queue.shift() as Range).chunk);
    this.#chunkCount--;
    this.#waiting.delete(stream);
    if (stream.queue.length > 0) this.#waiting.add(stream);
  }

  /** Hashes `length` bytes, a positive multiple of the block size, at each stream's address. */
  run(streams: readonly Md5Stream[], addresses: readonly number[], length: number): void {
    const words = this.#words;
    const getStateIndex = (lane: number, word: number): number =>
      MD5_SCRATCH.states / 4 + MD5_SCRATCH.maxLanes * word + lane;
    // A spare lane reads the input of the first one, and its result is ignored.
    for (let lane = 0; lane < MD5_SCRATCH.maxLanes; lane++)
      words[MD5_SCRATCH.addresses / 4 + lane] = (addresses[lane] ?? addresses[0]) as number;
    for (const [lane, { state }] of streams.entries())
      for (let word = 0; word < 4; word++) words[getStateIndex(lane, word)] = state[word] as number;
    const { hash1, hash2, hash4, hash8 } = this.#kernel;
    const count = streams.length;
    (count > 4 ? hash8 : count > 2 ? hash4 : count > 1 ? hash2 : hash1)(length);
    for (const [lane, { state }] of streams.entries())
      for (let word = 0; word < 4; word++) state[word] = words[getStateIndex(lane, word)] as number;
  }

  /** Advances `first` and the longest waiting streams, until one of them reaches the end of a chunk. */
  #advance(first: Md5Stream): void {
    const selected = new Set(first.queue.length > 0 ? [first] : []);
    for (const stream of this.#waiting) if (selected.add(stream).size === MD5_SCRATCH.maxLanes) break;
    const streams = [...selected];
    const ranges = streams.map(({ queue }) => queue[0] as Range);
    const length = Math.min(...ranges.map((range) => range.length));
    const addresses = ranges.map(({ address }) => address);
    this.run(streams, addresses, length);
    for (const [lane, range] of ranges.entries()) {
      range.address += length;
      range.length -= length;
      if (range.length === 0) this.dequeue(streams[lane] as Md5Stream);
    }
  }
}

class Md5Stream implements Md5 {
  readonly state = Int32Array.of(0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476);
  readonly queue: Range[] = [];
  byteCount = 0;
  readonly #lanes: Lanes;
  /** The bytes after the last whole block, which follow those in the queue. */
  readonly #tail = Buffer.alloc(BLOCK_BYTES);

  constructor(owner: Lanes) {
    this.#lanes = owner;
  }

  update(bytes: Buffer): void {
    const chunk = this.byteCount % BLOCK_BYTES === 0 && bytes.length >= BLOCK_BYTES ? retainChunk(bytes) : null;
    if (chunk === null) return this.#hashCopy(bytes);
    const length = bytes.length - (bytes.length % BLOCK_BYTES);
    bytes.copy(this.#tail, 0, length);
    this.byteCount += bytes.length;
    this.#lanes.enqueue(this, { chunk, address: chunk.byteOffset, length });
  }

  finish(): string {
    const padding = Buffer.alloc(BLOCK_BYTES - ((this.byteCount + 8) % BLOCK_BYTES) + 8);
    padding[0] = 0x80;
    padding.writeBigUInt64LE(8n * BigInt(this.byteCount), padding.length - 8);
    this.#hashCopy(padding);
    return Buffer.from(this.state.buffer).toString('hex');
  }

  abort(): void {
    while (this.queue.length > 0) this.#lanes.dequeue(this);
  }

  /** Hashes bytes at once, through the scratch area. */
  #hashCopy(bytes: Buffer): void {
    const { input, inputBytes } = MD5_SCRATCH;
    const { memory } = this.#lanes;
    this.#lanes.drain(this);
    for (let offset = 0; offset < bytes.length;) {
      const tailBytes = this.#tail.copy(memory, input, 0, this.byteCount % BLOCK_BYTES);
      const copied = bytes.copy(memory, input + tailBytes, offset, offset + inputBytes - tailBytes);
      const length = tailBytes + copied - ((tailBytes + copied) % BLOCK_BYTES);
      if (length > 0) this.#lanes.run([this], [input], length);
      memory.copy(this.#tail, 0, input + length, input + tailBytes + copied);
      this.byteCount += copied;
      offset += copied;
    }
  }
}

/**
 * A systematic Reed-Solomon code over GF(256) with the polynomial 0x11d. Parity shard i has the Cauchy coefficients
 * 1 / (i xor j) for data shard j. They do not depend on the number of shards, and any k shards determine all others.
 *
 * Source: docs/internals/erasure-coding.md#format.
 */
import { hash } from 'node:crypto';
import { assert } from '../domain/errors/assert.ts';
import { CODEC_SCRATCH_ADDRESS } from '../domain/bodies/body-memory.ts';
import { MAX_CODE_WIDTH } from '../domain/bodies/erasure-code.ts';
import { loadPoolKernel, type PoolKernel } from './kernel-loader.ts';
import { KERNEL_BASE64 } from './reed-solomon-kernel.ts';

/** One shard's part of a stripe, or the same byte range of it. */
export interface Cell {
  /** The shard number. */
  readonly index: number;
  readonly bytes: Buffer;
}

/** See reed-solomon-kernel.wat. */
type Kernel = PoolKernel<{ combine(target: number, length: number, terms: number, termCount: number): void }>;

interface Codec {
  /** For each coefficient, its products with the 16 low nibbles and then with the 16 high nibbles. */
  readonly tables: Uint8Array;
  /** Null without WebAssembly SIMD. */
  kernel: Kernel | null;
}

const POLYNOMIAL = 0x11d;
const VECTOR_BYTES = 16;
const TABLE_BYTES = 2 * VECTOR_BYTES;
/** The kernel computes this many bytes in each iteration. */
const STEP_BYTES = 4 * VECTOR_BYTES;
/** Buffers outside the pool are copied through the scratch area in blocks of this size. */
const BLOCK_BYTES = 16 * 1024;
const SOURCES_ADDRESS = CODEC_SCRATCH_ADDRESS;
const OUTPUT_ADDRESS = SOURCES_ADDRESS + MAX_CODE_WIDTH * BLOCK_BYTES;
const TABLES_ADDRESS = OUTPUT_ADDRESS + BLOCK_BYTES;
const TERMS_ADDRESS = TABLES_ADDRESS + 256 * TABLE_BYTES;
const MAX_CACHED_SOLUTIONS = 4096;
/** The SHA-256 of shard 5 of the stripe in `matchesKnownVector`. */
const KNOWN_DIGEST = 'eb818c9a443409ecf7d0f49f29669c2acc84c72fb1d3a13c1b8d7854cbb9c28c';

/** Loaded on first use. */
let codec: Codec | undefined;
const solutions = new Map<string, readonly number[]>();

/** Multiplies in GF(256), where addition is XOR. */
export function multiply(a: number, b: number): number {
  let product = 0;
  for (; b > 0; b >>= 1, a = a & 0x80 ? (a << 1) ^ POLYNOMIAL : a << 1) if (b & 1) product ^= a;
  return product;
}

/** The multiplicative group has 255 elements, so the inverse is the 254th power: a^2 * a^4 * ... * a^128. */
export function invert(a: number): number {
  let inverse = 1;
  for (let i = 0; i < 7; i++) inverse = multiply(inverse, (a = multiply(a, a)));
  return inverse;
}

/** Returns the coefficients that give the shard from the data shards. */
function getRow(dataShards: number, index: number): number[] {
  return Array.from({ length: dataShards }, (_, j) => (index < dataShards ? Number(index === j) : invert(index ^ j)));
}

/** Returns the coefficients that give shard `target` from the shards `sources`, by Gauss-Jordan elimination. */
function solve(sources: readonly number[], target: number): number[] {
  const k = sources.length;
  const columns = [...sources, target].map((index) => getRow(k, index));
  const rows = Array.from({ length: k }, (_, j) => columns.map((column) => column[j] as number));
  for (let i = 0; i < k; i++) {
    const pivotAt = rows.findIndex((row, j) => j >= i && row[i] !== 0);
    assert(pivotAt >= 0, 'the source shards must be distinct');
    const [found] = rows.splice(pivotAt, 1) as [number[]];
    const inverse = invert(found[i] as number);
    const pivot = found.map((value) => multiply(value, inverse));
    for (const [j, row] of rows.entries())
      rows[j] = row.map((value, column) => value ^ multiply(row[i] as number, pivot[column] as number));
    rows.splice(i, 0, pivot);
  }
  return rows.map((row) => row[k] as number);
}

/** Returns the factor of each source in the cell of shard `target`. */
export function getCoefficients(sources: readonly Cell[], target: number): readonly number[] {
  const indexes = sources.map(({ index }) => index);
  const key = String.fromCharCode(target, ...indexes);
  let coefficients = solutions.get(key);
  if (coefficients === undefined) {
    if (solutions.size === MAX_CACHED_SOLUTIONS) solutions.clear();
    solutions.set(key, (coefficients = solve(indexes, target)));
  }
  return coefficients;
}

function loadCodec(): Codec {
  const tables = new Uint8Array(256 * TABLE_BYTES).map((_, at) =>
    multiply(Math.floor(at / TABLE_BYTES), (at % VECTOR_BYTES) << (at & VECTOR_BYTES ? 4 : 0)),
  );
  const kernel: Kernel | null = loadPoolKernel(KERNEL_BASE64);
  kernel?.memory.set(tables, TABLES_ADDRESS);
  return { tables, kernel };
}

/** Computes the bytes before `end`, a multiple of `STEP_BYTES`. */
function combineVectors(
  { exports, memory }: Kernel,
  sources: readonly Cell[],
  coefficients: readonly number[],
  output: Buffer,
  end: number,
): void {
  const pool = memory.buffer;
  for (let at = 0; at < end; at += BLOCK_BYTES) {
    const length = Math.min(BLOCK_BYTES, end - at);
    for (const [i, { bytes }] of sources.entries()) {
      const source = bytes.buffer === pool ? bytes.byteOffset + at : SOURCES_ADDRESS + i * BLOCK_BYTES;
      if (bytes.buffer !== pool) bytes.copy(memory, source, at, at + length);
      memory.writeUInt32LE(source, TERMS_ADDRESS + 8 * i);
      memory.writeUInt32LE(TABLES_ADDRESS + TABLE_BYTES * (coefficients[i] as number), TERMS_ADDRESS + 8 * i + 4);
    }
    const target = output.buffer === pool ? output.byteOffset + at : OUTPUT_ADDRESS;
    exports.combine(target, length, TERMS_ADDRESS, sources.length);
    if (target === OUTPUT_ADDRESS) memory.copy(output, at, target, target + length);
  }
}

/** Computes the bytes from `start` on. */
function combineBytes(
  tables: Uint8Array,
  sources: readonly Cell[],
  coefficients: readonly number[],
  output: Buffer,
  start: number,
): void {
  for (const [i, { bytes }] of sources.entries()) {
    const low = TABLE_BYTES * (coefficients[i] as number);
    for (let at = start; at < output.length; at++) {
      const byte = bytes[at] as number;
      const product = (tables[low + (byte & 0x0f)] as number) ^ (tables[low + VECTOR_BYTES + (byte >> 4)] as number);
      output[at] = i === 0 ? product : (output[at] as number) ^ product;
    }
  }
}

/**
 * Computes the cell of shard `target`. This one function encodes, decodes and rebuilds. It is fastest on the buffers
 * of `allocateChunk`, which it need not copy.
 *
 * @param sources - Exactly k cells of equal length, from distinct shards.
 * @param output - As long as a source, and not overlapping any. It need not be initialized.
 * @returns `output`.
 */
export function computeCell(sources: readonly Cell[], target: number, output: Buffer): Buffer {
  return combineCells(sources, getCoefficients(sources, target), output);
}

/** Like `computeCell`, for any linear code over this field. */
export function combineCells(sources: readonly Cell[], coefficients: readonly number[], output: Buffer): Buffer {
  const { length } = output;
  assert(
    sources.every(({ bytes }) => bytes.length === length),
    'the cells of a stripe must have equal lengths',
  );
  assert(sources.length <= MAX_CODE_WIDTH, 'a stripe must fit in the scratch area');
  const { tables, kernel } = (codec ??= loadCodec());
  const vectorEnd = kernel === null ? 0 : length - (length % STEP_BYTES);
  if (kernel !== null) combineVectors(kernel, sources, coefficients, output, vectorEnd);
  combineBytes(tables, sources, coefficients, output, vectorEnd);
  return output;
}

/**
 * Returns the body's bytes in a stripe, in order and without padding. Each buffer is a data cell or a slice of one;
 * only those that are not among `sources` are computed.
 *
 * @param sources - Exactly k whole cells, from distinct shards.
 * @param length - The stripe's `length`.
 */
export function decodeStripe(sources: readonly Cell[], length: number): Buffer[] {
  const cellBytes = sources[0]?.bytes.length ?? 0;
  return Array.from({ length: Math.ceil(length / cellBytes) }, (_, target) => {
    const bytes =
      sources.find(({ index }) => index === target)?.bytes ??
      computeCell(sources, target, Buffer.allocUnsafe(cellBytes));
    const rest = length - target * cellBytes;
    return rest < cellBytes ? bytes.subarray(0, rest) : bytes;
  });
}

/** The stripe covers every byte value, several blocks and an incomplete vector. */
function matchesKnownVector(): boolean {
  const length = BLOCK_BYTES + 263;
  const sources = [0, 1, 2, 3].map((index) => {
    const pattern = Uint8Array.from({ length: 257 }, (_, at) => at * (2 * index + 1) + index);
    return { index, bytes: Buffer.alloc(length, pattern) };
  });
  return hash('sha256', computeCell(sources, 5, Buffer.alloc(length)), 'hex') === KNOWN_DIGEST;
}

/**
 * Computes a known vector, because wrong parity would go unnoticed until it is needed. Disables a kernel that fails.
 *
 * @returns The implementation that is now in use. `scalar` is about ten times slower.
 */
export function checkCodec(): 'simd' | 'scalar' {
  codec ??= loadCodec();
  if (codec.kernel !== null && matchesKnownVector()) return 'simd';
  codec.kernel = null;
  assert(matchesKnownVector(), 'the Reed-Solomon code must reproduce its known vector');
  return 'scalar';
}

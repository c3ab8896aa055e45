/**
 * A systematic Reed-Solomon code over GF(256) with the polynomial 0x11d. Parity shard i has the Cauchy coefficients
 * 1 / (i xor j) for data shard j. They do not depend on the number of shards, and any k shards determine all others.
 *
 * Source: docs/internals/erasure-coding.md#format.
 */
import { assert } from '../domain/assert.ts';

/** One shard's part of a stripe, or the same byte range of it. */
export interface Piece {
  /** The shard number. */
  readonly index: number;
  readonly bytes: Buffer;
}

const POLYNOMIAL = 0x11d;

function multiply(a: number, b: number): number {
  let product = 0;
  for (; b > 0; b >>= 1, a = a & 0x80 ? (a << 1) ^ POLYNOMIAL : a << 1) if (b & 1) product ^= a;
  return product;
}

const PRODUCTS = Array.from({ length: 256 }, (_, a) => Uint8Array.from({ length: 256 }, (__, b) => multiply(a, b)));

function invert(a: number): number {
  return (PRODUCTS[a] as Uint8Array).indexOf(1);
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
    const pivot = found.map((value) => multiply(value, invert(found[i] as number)));
    for (const [j, row] of rows.entries())
      rows[j] = row.map((value, column) => value ^ multiply(row[i] as number, pivot[column] as number));
    rows.splice(i, 0, pivot);
  }
  return rows.map((row) => row[k] as number);
}

/**
 * Computes the piece of shard `target`. This one function encodes, decodes and rebuilds.
 *
 * @param sources - Exactly k pieces of equal length, from distinct shards.
 * @param output - As long as a source, and not overlapping any. It need not be initialized.
 * @returns `output`.
 */
export function computePiece(sources: readonly Piece[], target: number, output: Buffer): Buffer {
  const coefficients = solve(
    sources.map(({ index }) => index),
    target,
  );
  output.fill(0);
  for (const [i, { bytes }] of sources.entries()) {
    assert(bytes.length === output.length, 'the pieces of a stripe must have equal lengths');
    const products = PRODUCTS[coefficients[i] as number] as Uint8Array;
    for (let at = 0; at < output.length; at++)
      output[at] = (output[at] as number) ^ (products[bytes[at] as number] as number);
  }
  return output;
}
